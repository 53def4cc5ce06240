//! Derives the router, the OpenAPI paths and the permission table from one declaration per route.

use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::on;
use futures_util::future::BoxFuture;
use utoipa::Modify;
use utoipa::openapi::OpenApi;
use utoipa::openapi::path::{HttpMethod, Operation, PathItem};
use utoipa_axum::PathItemExt as _;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};

use super::App;
use super::permits::Need;

/// A handler with its OpenAPI entry, and the permission it requires.
pub(super) struct Route {
    pub(super) methods: Vec<HttpMethod>,
    pub(super) path: String,
    pub(super) handler: ErasedHandler,
    pub(super) need: Need,
    /// Builds the OpenAPI entry on demand, since all entries together take megabytes.
    pub(super) describe: fn(ErasedHandler) -> UtoipaMethodRouter<App>,
}

/// Lists `handler => permission` pairs. Method and path come from the handler's `#[utoipa::path]`.
macro_rules! declare_routes {
    ($($handler:ident => $need:expr),* $(,)?) => {
        vec![$({
            utoipa_axum::paste! { type Declared = [<__path_ $handler>]; }
            $crate::http::route_table::Route {
                methods: <Declared as utoipa::Path>::methods(),
                path: <Declared as utoipa::Path>::path(),
                handler: $crate::http::route_table::ErasedHandler(|request, app| {
                    axum::handler::Handler::call($handler, request, app)
                }),
                need: $need,
                describe: |$handler| utoipa_axum::routes!($handler),
            }
        }),*]
    };
}
pub(super) use declare_routes;

/// Gives all handlers one type. Otherwise rustc compiles axum's service stack once per route, and proves again for
/// each of its functions that the handler's future is `Send`.
#[derive(Clone, Copy)]
pub(super) struct ErasedHandler(pub(super) fn(Request, App) -> BoxFuture<'static, Response>);

impl Handler<(), App> for ErasedHandler {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, app: App) -> Self::Future {
        (self.0)(request, app)
    }
}

/// The routes of one API.
pub(super) struct RouteTable {
    pub(super) router: Router<App>,
    /// Method, path template and required permission, in declaration order.
    pub(super) permits: Vec<(&'static str, String, Need)>,
    routes: Vec<Route>,
}

impl RouteTable {
    pub(super) fn new(modules: impl IntoIterator<Item = Vec<Route>>) -> Self {
        let routes: Vec<Route> = modules.into_iter().flatten().collect();
        let (mut router, mut permits) = (Router::new(), Vec::new());
        for route in &routes {
            for method in &route.methods {
                router = router.route(&route.path, on(method.to_method_filter(), route.handler));
                permits.push((method_name(method), route.path.clone(), route.need));
            }
        }
        Self { router, permits, routes }
    }

    /// Adds the routes and their schemas to `document`, then applies the modifiers.
    pub(super) fn describe(&self, mut document: OpenApi, modifiers: &[&dyn Modify]) -> OpenApi {
        let entries = self.routes.iter().map(|route| (route.describe)(route.handler));
        document.merge(entries.fold(OpenApiRouter::<App>::new(), OpenApiRouter::routes).into_openapi());
        for modifier in modifiers {
            modifier.modify(&mut document);
        }
        document
    }
}

fn method_name(method: &HttpMethod) -> &'static str {
    match method {
        HttpMethod::Get => "GET",
        HttpMethod::Post => "POST",
        HttpMethod::Put => "PUT",
        HttpMethod::Delete => "DELETE",
        HttpMethod::Options => "OPTIONS",
        HttpMethod::Head => "HEAD",
        HttpMethod::Patch => "PATCH",
        HttpMethod::Trace => "TRACE",
    }
}

/// The operations at a path, with their methods.
pub(super) fn operations(item: &PathItem) -> impl Iterator<Item = (&'static str, &Operation)> {
    let all = [("GET", &item.get), ("POST", &item.post), ("PUT", &item.put), ("DELETE", &item.delete)];
    all.into_iter().filter_map(|(method, operation)| Some((method, operation.as_ref()?)))
}
