//! Mounts the explorer at `/ui/`.
//!
//! Its routes need no permission, because it reaches the node only through the API's router. Those calls carry
//! the browser's connection and credential, and are authenticated, authorized and audited like any other.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use http::{HeaderValue, header};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use ingress::auth::ClientConnection;
use ingress::auth::loopback::is_forwarded;
use runtime::oidc::{Provider, Providers};
use runtime::values::time::Time;

use super::{App, NodeApi, admission, guard};

pub(super) const ROUTES: [&str; 4] = ["/", "/ui", "/ui/", "/ui/{page}"];
const FORM_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
struct InProcessHost {
    api: Router,
    node: Arc<NodeApi>,
    connection: Option<Arc<ClientConnection>>,
    /// Whether the browser's request came through a proxy.
    is_forwarded: bool,
}

/// Serves the explorer, and passes all other paths to `api`.
pub(super) fn mount(app: App, api: Router) -> Router {
    let host =
        InProcessHost { api: api.clone(), node: Arc::clone(&app.api), connection: None, is_forwarded: false };
    let [root, without_slash, index, pages] = ROUTES;
    // Relative, so that it works behind a path prefix.
    let redirect = get(|| async { Redirect::temporary("ui/") });
    Router::new()
        .route(root, redirect.clone())
        .route(without_slash, redirect)
        .route(index, get(serve))
        .route(pages, get(serve).post(serve))
        .route_layer(from_fn(guard::response_budget))
        .route_layer(from_fn_with_state(app, guard::guard))
        .with_state(host)
        .fallback_service(api)
}

async fn serve(State(host): State<InProcessHost>, request: Request) -> Response {
    let host = InProcessHost {
        connection: request.extensions().get().cloned(),
        is_forwarded: is_forwarded(request.headers()),
        ..host
    };
    let (head, body) = request.into_parts();
    let form = tokio::time::timeout(FORM_TIMEOUT, to_bytes(body, explorer::FORM_BYTES_MAX)).await;
    let Ok(form) = form else {
        return admission::late("the form did not arrive within", FORM_TIMEOUT).into_response();
    };
    explorer::respond(&host, Request::from_parts(head, form.ok())).await.map(Body::from)
}

impl InProcessHost {
    fn oidc(&self) -> Result<&Provider, &'static str> {
        let provider = self
            .connection
            .as_ref()
            .filter(|it| it.is_encrypted())
            .and_then(|it| it.verifier.access.oidc.get());
        provider.map(Providers::for_explorer).ok_or("OIDC is not configured for this address")
    }
}

impl explorer::Host for InProcessHost {
    fn send(&self, mut request: Request<String>) -> explorer::PendingResponse<'_> {
        // The guard has already checked the browser's `Host`.
        request.headers_mut().insert(header::HOST, HeaderValue::from_static("localhost"));
        if self.is_forwarded {
            request.headers_mut().insert(header::VIA, HeaderValue::from_static("1.1 explorer"));
        }
        if let Some(connection) = &self.connection {
            request.extensions_mut().insert(Arc::clone(connection));
        }
        let response = TowerToHyperService::new(self.api.clone()).call(request.map(Body::from));
        Box::pin(async {
            let Ok(response) = response.await;
            let (head, body) = response.into_parts();
            // API responses are already buffered, so reading cannot fail.
            Response::from_parts(head, to_bytes(body, usize::MAX).await.unwrap_or_default())
        })
    }

    fn now(&self) -> Duration {
        self.node.clock().wall()
    }

    fn fresh_id(&self) -> String {
        self.node.fresh_id()
    }

    fn lacks_zone(&self, time: &str) -> bool {
        matches!(Time::parse(time), Ok(Time::AssumedUtc(_)))
    }

    fn offers_single_sign_on(&self) -> bool {
        self.oidc().is_ok_and(Provider::offers_sign_in)
    }

    fn authorization_url<'a>(&'a self, state: &'a str, verifier: &'a str) -> explorer::PendingText<'a> {
        Box::pin(async move { self.oidc()?.authorization_url(state, verifier).await })
    }

    fn redeem_code<'a>(&'a self, code: &'a str, verifier: &'a str) -> explorer::PendingText<'a> {
        Box::pin(async move { self.oidc()?.redeem(code, verifier).await })
    }
}
