//! The routes of one API, from which its router, permission check and OpenAPI paths are derived.

use std::sync::Arc;

use api::Need;
use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::on;
use futures_util::future::BoxFuture;
use http::Method;
#[cfg(test)]
use utoipa::{Modify, openapi::OpenApi};

use super::App;

/// A handler with its permission and OpenAPI entry. `adapter::route` makes that of an admin operation.
pub(super) struct Route {
    pub(super) method: Method,
    /// Path template.
    pub(super) path: &'static str,
    pub(super) need: Need,
    /// See [`api::Declaration::ends_instances`].
    pub(super) ends_instances: bool,
    pub(super) handler: ErasedHandler,
    #[cfg(test)]
    pub(super) describe: fn(&mut OpenApi),
}

impl Route {
    pub(super) fn new(method: &str, path: &'static str, need: Need, handler: ErasedHandler) -> Self {
        Self {
            method: method.to_ascii_uppercase().parse().expect("routes use standard methods"),
            path,
            need,
            ends_instances: false,
            handler,
            #[cfg(test)]
            describe: |_| (),
        }
    }
}

/// Defines `endpoints()`: routes whose format others have fixed, such as probes and the Durable Functions API.
///
/// Their handlers are axum's. `(ends_instances)` after a path sets that field. What follows `need` are arguments of
/// `utoipa::path`, which only the test that writes the OpenAPI documents compiles.
macro_rules! endpoints {
    ($(
        $(#[$($doc:tt)*])*
        $handler:ident = $method:ident $path:literal $(($flag:ident))? {
            need: $need:expr,
            $($description:tt)*
        }
    )*) => {
        pub(super) fn endpoints() -> Vec<$crate::route_table::Route> {
            use $crate::route_table::{ErasedHandler, Route};
            vec![$({
                #[cfg(test)]
                $(#[$($doc)*])*
                #[utoipa::path($method, path = $path, $($description)*)]
                #[expect(dead_code, reason = "carries the OpenAPI entry")]
                fn described() {}

                #[cfg(test)]
                #[derive(utoipa::OpenApi)]
                #[openapi(paths(described))]
                struct Entry;

                let handler = ErasedHandler::new(|request, app| axum::handler::Handler::call($handler, request, app));
                Route {
                    $($flag: true,)?
                    #[cfg(test)]
                    describe: |document| document.merge(<Entry as utoipa::OpenApi>::openapi()),
                    ..Route::new(stringify!($method), $path, $need, handler)
                }
            }),*]
        }
    };
}
pub(super) use endpoints;

/// Gives all handlers one type. Otherwise rustc compiles axum's service stack once per route, and proves again for
/// each of its functions that the handler's future is `Send`.
#[derive(Clone)]
pub(super) struct ErasedHandler(Arc<dyn Fn(Request, App) -> BoxFuture<'static, Response> + Send + Sync>);

impl ErasedHandler {
    pub(super) fn new(
        handler: impl Fn(Request, App) -> BoxFuture<'static, Response> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(handler))
    }
}

impl Handler<(), App> for ErasedHandler {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, app: App) -> Self::Future {
        (self.0)(request, app)
    }
}

/// The routes of one API.
pub(super) struct RouteTable {
    pub(super) router: Router<App>,
    /// In the order of their registration.
    pub(super) routes: Vec<Route>,
}

impl RouteTable {
    pub(super) fn new(modules: impl IntoIterator<Item = Vec<Route>>) -> Self {
        let routes: Vec<Route> = modules.into_iter().flatten().collect();
        let router = routes.iter().fold(Router::new(), |router, route| {
            let filter = route.method.clone().try_into().expect("routes use standard methods");
            router.route(route.path, on(filter, route.handler.clone()))
        });
        Self { router, routes }
    }

    /// Adds the routes and their schemas to `document`, then applies the modifiers.
    #[cfg(test)]
    pub(super) fn describe(&self, mut document: OpenApi, modifiers: &[&dyn Modify]) -> OpenApi {
        for route in &self.routes {
            (route.describe)(&mut document);
        }
        for modifier in modifiers {
            modifier.modify(&mut document);
        }
        document
    }
}
