//! Derives the router, the OpenAPI paths and the permission table from one declaration per route.

use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::on;
use futures_util::future::BoxFuture;
use http::Method;
pub(super) use route_macros::route;
#[cfg(test)]
use {utoipa::Modify, utoipa::openapi::OpenApi, utoipa_axum::router::OpenApiRouter};

use super::App;
use super::permits::Need;

/// A handler with its OpenAPI entry, and the permission it requires.
pub(super) struct Route {
    /// Method and path template.
    pub(super) endpoint: (&'static str, &'static str),
    pub(super) handler: ErasedHandler,
    pub(super) need: Need,
    #[cfg(test)]
    pub(super) describe: fn(ErasedHandler) -> utoipa_axum::router::UtoipaMethodRouter<App>,
}

/// Lists `handler => permission` pairs. Method and path come from the handler's `#[route]`.
macro_rules! declare_routes {
    ($($handler:ident => $need:expr),* $(,)?) => {
        vec![$(
            $crate::route_table::Route {
                endpoint: route_macros::endpoint!($handler),
                handler: $crate::route_table::ErasedHandler(|request, app| {
                    axum::handler::Handler::call($handler, request, app)
                }),
                need: $need,
                #[cfg(test)]
                describe: |$handler| utoipa_axum::routes!($handler),
            }
        ),*]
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
    #[cfg(test)]
    routes: Vec<Route>,
}

impl RouteTable {
    pub(super) fn new(modules: impl IntoIterator<Item = Vec<Route>>) -> Self {
        let routes: Vec<Route> = modules.into_iter().flatten().collect();
        let (mut router, mut permits) = (Router::new(), Vec::new());
        for route in &routes {
            let (method, path) = route.endpoint;
            let filter = method.parse::<Method>().ok().and_then(|it| it.try_into().ok());
            router = router.route(path, on(filter.expect("routes use standard methods"), route.handler));
            permits.push((method, path.to_owned(), route.need));
        }
        Self {
            router,
            permits,
            #[cfg(test)]
            routes,
        }
    }

    /// Adds the routes and their schemas to `document`, then applies the modifiers.
    #[cfg(test)]
    pub(super) fn describe(&self, mut document: OpenApi, modifiers: &[&dyn Modify]) -> OpenApi {
        let entries = self.routes.iter().map(|route| (route.describe)(route.handler));
        document.merge(entries.fold(OpenApiRouter::<App>::new(), OpenApiRouter::routes).into_openapi());
        for modifier in modifiers {
            modifier.modify(&mut document);
        }
        document
    }
}
