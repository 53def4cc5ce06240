//! HTTP: the API under `/api/v1`, that of Durable Functions, `/metrics`, `/healthz` and `/readyz`.
//!
//! A request passes `guard` (hosts, headers, counting), is parsed in `extract`, handled in `routes`
//! and answered with a shape of `model` or a `problem`. `functions` serves the paths of Durable
//! Functions. `backend` is what is needed of a node, `openapi` describes our own API.
//!
//! Not here: deciding anything. A handler turns a request into a command or a query, and an answer
//! into JSON.

mod access;
mod backend;
mod cluster;
mod convert;
mod cursor;
mod entities;
mod extract;
mod feed;
mod functions;
mod guard;
mod leases;
mod listing;
mod node;
#[cfg(test)]
mod node_tests;
mod openapi;
pub(crate) mod permits;
mod problem;
mod queued;
mod route_table;
mod routes;
mod schedules;
mod serve;
mod server_errors;
mod singletons;
mod specification;
mod stale_reads;
mod status;
#[cfg(test)]
mod tests;
mod waiting;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use api::Instance;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::{from_fn, from_fn_with_state};
use engine::catalog;
use engine::id::InstanceId;
use server::auth::{Action, Principal, Resource, authorize};
use server::config;
use server::node::Node;
use server::node::access::{audited, barred, deed};
use server::node::credentials::AuthError;
use server::observe::codes;
use server::observe::metrics::Metrics;

use crate::auth::{Authenticator, ListenerAuth};

pub use backend::{Answer, Backend, Filter, Page, StatusFilter};
pub use entities::{EntityFilter, EntityPage};
pub use node::{Addresses, NodeApi};
pub use openapi::document;
pub use problem::Problem;
pub use serve::serve;

/// What every handler has.
#[derive(Clone)]
struct App {
    backend: Arc<dyn Backend>,
    metrics: Arc<Metrics>,
    http: Arc<config::Http>,
    /// Where callers must prove who they are.
    authenticator: Option<Arc<Authenticator>>,
}

tokio::task_local! {
    /// Who makes the request that this task is about, where callers must prove it. Not an argument: a
    /// handler that could forget it would let everybody in, and one that has none lets nobody in.
    static CALLER: Principal;
}

impl App {
    /// The running node. Fails while it is starting or stopping.
    fn node(&self) -> Result<&Arc<Node>, Problem> {
        self.backend.node()
    }

    /// Asks whether the caller may; every handler but those about health and documentation does.
    fn allow(&self, action: Action, resource: Resource<'_>) -> Result<(), Problem> {
        Ok(authorize(&self.caller()?, action, resource)?)
    }

    /// Who makes this request.
    fn caller(&self) -> Result<Principal, Problem> {
        if self.authenticator.is_none() {
            return Ok(Principal::Local);
        }
        let nobody = |_| Problem::new(&codes::NOT_AUTHENTICATED, AuthError::Missing.to_string());
        CALLER.try_with(Principal::clone).map_err(nobody)
    }

    /// Waits for an instance's end, and no longer than the caller's credential lasts.
    async fn wait(
        &self,
        hub: String,
        id: InstanceId,
        timeout: Duration,
    ) -> Result<Option<Instance>, Problem> {
        let found = self.backend.wait(hub, id, timeout);
        let (Some(authenticator), Principal::Known(known)) = (&self.authenticator, self.caller()?) else {
            return found.await;
        };
        tokio::select! {
            biased;
            () = authenticator.until_over(&known) => {
                Err(Problem::new(&codes::NOT_AUTHENTICATED, "the credential was revoked, or has expired"))
            }
            found = found => found,
        }
    }

    /// Writes down what the caller is about to do, or what came of it.
    async fn note(&self, verb: &str, on: &str, detail: String) -> Result<(), Problem> {
        let noting = catalog::Command::RecordAuditEvent(deed(verb, on, &detail));
        match self.backend.change_access(audited(self.caller()?.name(), noting)).await? {
            catalog::Reply::Noted => Ok(()),
            catalog::Reply::Refused(refusal) => Err(Problem::new(barred(refusal), refusal.to_string())),
            _ => Err(Problem::new(&codes::OUTCOME_UNKNOWN, "the audit log did not take it")),
        }
    }
}

impl fmt::Debug for App {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("App").field("http", &self.http).finish_non_exhaustive()
    }
}

/// Everything that is served over HTTP.
pub fn router(
    backend: Arc<dyn Backend>,
    metrics: Arc<Metrics>,
    settings: &config::Http,
    auth: &ListenerAuth,
) -> Router {
    let authenticator = match auth {
        ListenerAuth::Open => None,
        ListenerAuth::Proof(authenticator) => Some(Arc::clone(authenticator)),
    };
    let app = App { backend, metrics, http: Arc::new(settings.clone()), authenticator };
    let routed = Router::new()
        .merge(routes::TABLE.router.clone())
        .merge(functions::TABLE.router.clone())
        .fallback(|| async { Problem::new(&codes::ROUTE_NOT_FOUND, "nothing is at this path") })
        .method_not_allowed_fallback(|| async {
            Problem::new(&codes::METHOD_NOT_ALLOWED, "the resource at this path has no such method")
        })
        .layer(DefaultBodyLimit::max(settings.body_bytes_max))
        .layer(from_fn_with_state(app.clone(), queued::middleware))
        .layer(from_fn(guard::response_budget))
        .layer(from_fn(guard::reject_unused_input))
        .layer(from_fn_with_state(app.clone(), guard::guard))
        .with_state(app);
    // A router's own layers come after it has chosen a route.
    Router::new()
        .fallback_service(routed)
        .layer(axum::middleware::map_request(functions::spelling::as_routed))
}
