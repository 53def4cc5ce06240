//! The HTTP server: `/api/v1`, the Durable Functions API, `/ui/`, `/metrics`, `/healthz` and `/readyz`.
//!
//! The `api` crate declares the admin operations. A request passes `guard` and `adapter`, and reaches a handler, which
//! returns the declared response or a `Problem`. Handlers translate; `operations::admin` makes the decisions.

mod access;
mod adapter;
mod admission;
mod backup;
mod body_shape;
mod clock;
mod cluster;
mod collections;
mod convert;
mod cursor;
mod data_loss;
mod entities;
mod extract;
mod faults;
mod feed;
mod functions;
mod guard;
mod id_parameter;
mod instance_filter;
mod leases;
mod links;
mod listing;
mod node_api;
mod openapi;
mod problem;
mod queued;
mod recoveries;
mod route_table;
mod routes;
mod schedules;
mod serve;
mod server_errors;
mod services;
mod session;
mod singletons;
mod specification;
mod stale_reads;
mod status;
#[cfg(test)]
mod tests;
mod ui;
mod upgrade;
mod waiting;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use api::Instance;
use axum::Router;
use axum::middleware::{from_fn, from_fn_with_state};
use engine::catalog;
use engine::catalog::AdminOp;
use engine::id::InstanceId;
use engine::partition::command::Command;
use ingress::auth::ListenerAuth;
use ingress::auth::refusals::RecentRefusals;
use node::Node;
use node::catalog::access::{audit_event, audited, barred};
use node::catalog::credentials::AuthError;
use operations::admin;
use runtime::auth::{Action, Principal, Resource, authorize};
use runtime::config;
use runtime::observe::codes;
use runtime::observe::metrics::Metrics;

pub use adapter::permits::PERMITS;
pub use entities::{EntityFilter, EntityPage};
pub use instance_filter::{Filter, Page, StatusFilter};
pub use node_api::{Addresses, Answer, NodeApi};
pub use openapi::document;
pub use problem::Problem;
pub use serve::serve;

/// State shared by all handlers.
#[derive(Clone)]
struct App {
    api: Arc<NodeApi>,
    metrics: Arc<Metrics>,
    http: Arc<config::Http>,
    auth: ListenerAuth,
    refusals: Arc<RecentRefusals>,
    admission: Arc<admission::Admission>,
}

tokio::task_local! {
    /// The authenticated caller. It is task-local so that authorization fails closed if it is missing.
    static CALLER: Principal;
}

/// Names the caller of the current request in a command.
fn signed(command: Command) -> Command {
    CALLER.try_with(Principal::clone).unwrap_or(Principal::Local).sign(command)
}

impl App {
    /// The running node. Fails while it is starting or stopping.
    fn node(&self) -> Result<&Arc<Node>, Problem> {
        self.api.node()
    }

    /// Opens an existing hub.
    fn hub<'a>(&'a self, name: &'a str) -> Answer<'a, Arc<node::Hub>> {
        self.api.hub(name)
    }

    /// Authorizes the caller for more than the route's own permission, where the input calls for it.
    fn allow(&self, action: Action, resource: Resource<'_>) -> Result<(), Problem> {
        Ok(authorize(&self.caller()?, action, resource)?)
    }

    /// The caller of the current request.
    fn caller(&self) -> Result<Principal, Problem> {
        if matches!(self.auth, ListenerAuth::Open) {
            return Ok(Principal::Local);
        }
        let unauthenticated = |_| Problem::new(&codes::NOT_AUTHENTICATED, AuthError::Missing.to_string());
        CALLER.try_with(Principal::clone).map_err(unauthenticated)
    }

    /// Waits for an instance to finish. Ends early if the caller's credential expires or is revoked.
    async fn wait(
        &self,
        hub: String,
        id: InstanceId,
        timeout: Duration,
    ) -> Result<Option<Instance>, Problem> {
        let Some(_permit) = self.admission.admit_waiter() else {
            let found = self.api.wait(hub, id, Duration::ZERO).await?;
            let must_wait = !timeout.is_zero() && found.as_ref().is_some_and(|it| !it.status.is_final());
            return if must_wait { Err(admission::too_many_waiters()) } else { Ok(found) };
        };
        self.while_authenticated(self.api.wait(hub, id, timeout)).await
    }

    /// How long a request waits.
    fn wait_timeout(&self, query: &api::WaitQuery) -> Result<Duration, Problem> {
        /// Largest `timeout` that parses.
        const READABLE: Duration = Duration::from_secs(1_000_000);
        let timeout = match &query.timeout {
            Some(text) => admin::convert::parse_span("timeout", text, READABLE)?,
            None => Duration::from_secs(30),
        };
        Ok(timeout.min(self.http.wait_max))
    }

    /// Ends a wait when the caller's credential does.
    async fn while_authenticated<T>(
        &self,
        found: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let (Some(verifier), Principal::Known(known)) = (self.auth.verifier(), self.caller()?) else {
            return found.await;
        };
        tokio::select! {
            biased;
            () = verifier.until_over(&known) => {
                Err(Problem::new(&codes::NOT_AUTHENTICATED, "the credential was revoked, or has expired"))
            }
            found = found => found,
        }
    }

    /// Like [`Self::note`], for operations that must work without the catalog: falls back to the node's log.
    ///
    /// One that needs two-person approval has no fallback.
    async fn note_or_log(&self, operation: AdminOp, hub: &str, what: &str) -> Result<(), Problem> {
        const AUDIT_WAIT: Duration = Duration::from_secs(1);
        let (rules, settings) = (operation.rules(), self.node()?.catalog().cached().cluster_settings);
        let recording = self.note(operation, hub, what.to_owned());
        if settings.needs_approval && rules.approval.applies(settings.cluster_version()) {
            return recording.await;
        }
        match tokio::time::timeout(AUDIT_WAIT, recording).await {
            Ok(Ok(())) => {}
            Ok(Err(refusal)) if *refusal.code() == codes::APPROVAL_MISSING => return Err(refusal),
            Ok(Err(_)) | Err(_) => {
                let (code, by) = (codes::CATALOG_SILENT.id, self.caller()?.name().to_owned());
                tracing::warn!(
                    code,
                    by,
                    deed = rules.verb,
                    hub,
                    what,
                    "could not confirm this event in the audit log"
                );
            }
        }
        Ok(())
    }

    /// See [`admin::check_lock`].
    async fn check_lock(&self, operation: AdminOp, on: &str, dry_run: bool) -> Result<(), Problem> {
        let caller = self.caller()?;
        Ok(admin::check_lock(self.node()?, operation, on, (!dry_run).then(|| caller.name())).await?)
    }

    /// Records an audit event under the caller's name. Fails if the operation's policy forbids it.
    async fn note(&self, operation: AdminOp, on: &str, detail: String) -> Result<(), Problem> {
        let record = catalog::Command::RecordAuditEvent(audit_event(operation, on, &detail));
        match self.api.change_access(audited(self.caller()?.name(), record)).await? {
            catalog::Reply::Noted => Ok(()),
            catalog::Reply::Refused(refusal) => Err(Problem::new(barred(refusal), refusal.to_string())),
            _ => Err(Problem::new(&codes::OUTCOME_UNKNOWN, "the audit log did not confirm the event")),
        }
    }
}

impl fmt::Debug for App {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("App").field("http", &self.http).finish_non_exhaustive()
    }
}

/// Builds the router of one listener.
pub fn router(
    api: Arc<NodeApi>,
    metrics: Arc<Metrics>,
    settings: &config::Http,
    auth: &ListenerAuth,
) -> Router {
    let (http, auth) = (Arc::new(settings.clone()), auth.clone());
    router_of(App { api, metrics, http, auth, refusals: Arc::default(), admission: Arc::default() })
}

fn router_of(app: App) -> Router {
    let routed = Router::new()
        .merge(routes::TABLE.router.clone())
        .merge(functions::TABLE.router.clone())
        .fallback(|| async { Problem::new(&codes::ROUTE_NOT_FOUND, "no route matches this path") })
        .method_not_allowed_fallback(|| async {
            Problem::new(&codes::METHOD_NOT_ALLOWED, "this path does not support the method")
        })
        .layer(from_fn_with_state(app.clone(), queued::middleware))
        .layer(from_fn_with_state(app.clone(), guard::fail_fast))
        .layer(from_fn(guard::response_budget))
        .layer(from_fn_with_state(app.clone(), guard::limit))
        .layer(from_fn_with_state(app.clone(), guard::guard))
        .with_state(app.clone());
    // Layers run after routing, so rewriting the path needs an outer router.
    ui::mount(app, routed)
        .layer(axum::middleware::map_request(id_parameter::move_into_path))
        .layer(axum::middleware::map_request(functions::spelling::as_routed))
}
