//! Derives the router, the OpenAPI paths and the permission table from one declaration per route.

use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use futures_util::future::BoxFuture;
use utoipa::Modify;
use utoipa::openapi::OpenApi;
use utoipa::openapi::path::{Operation, PathItem};
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};

use super::App;
use super::permits::Need;

/// A handler with its OpenAPI entry, and the permission it requires.
pub(super) type Route = (UtoipaMethodRouter<App>, Need);

/// Lists `handler => permission` pairs. Method and path come from the handler's `#[utoipa::path]`.
macro_rules! declare_routes {
    ($($handler:ident => $need:expr),* $(,)?) => {
        vec![$({
            let $handler = $crate::http::route_table::ErasedHandler(|request, app| {
                axum::handler::Handler::call($handler, request, app)
            });
            (utoipa_axum::routes!($handler), $need)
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
    openapi: OpenApi,
}

impl RouteTable {
    pub(super) fn new(modules: impl IntoIterator<Item = Vec<Route>>) -> Self {
        let (mut router, mut permits) = (OpenApiRouter::new(), Vec::new());
        for ((schemas, paths, handler), need) in modules.into_iter().flatten() {
            for (path, item) in &paths.paths {
                permits.extend(operations(item).map(|(method, _)| (method, path.clone(), need)));
            }
            router = router.routes((schemas, paths, handler));
        }
        let (router, openapi) = router.split_for_parts();
        Self { router, permits, openapi }
    }

    /// Adds the routes and their schemas to `document`, then applies the modifiers.
    pub(super) fn describe(&self, mut document: OpenApi, modifiers: &[&dyn Modify]) -> OpenApi {
        document.merge(self.openapi.clone());
        for modifier in modifiers {
            modifier.modify(&mut document);
        }
        document
    }
}

/// The operations at a path, with their methods.
pub(super) fn operations(item: &PathItem) -> impl Iterator<Item = (&'static str, &Operation)> {
    let all = [("GET", &item.get), ("POST", &item.post), ("PUT", &item.put), ("DELETE", &item.delete)];
    all.into_iter().filter_map(|(method, operation)| Some((method, operation.as_ref()?)))
}
