//! Rejects workers whose app does not own the task hub, on connection or after a handover.
//!
//! The error names both apps. SDKs log any status other than UNAVAILABLE and retry, so it appears in the
//! worker's log. Operators see it in the node's log, metrics, events and `outlast hub show`. The policy is in
//! `dispatch`.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{Lease, LeaseOwner};
use node::Hub;
use node::events::lease::publish_rejected_worker;
use partition::dispatch::{Worker, WorkerAdmission};
use platform::Clock;
use runtime::observe::codes;
use tonic::{Code, Status};

use crate::grpc::status;

/// Admits a worker, or returns the reason for rejecting it.
fn receive(hub: &Arc<Hub>, worker: &Worker, now: Duration, refusal: Code) -> Result<(), Status> {
    // Safe to admit before the lease is known: only the owner's workers get work.
    let Some(lease) = hub.lease().borrow().clone() else { return Ok(()) };
    let welcome = WorkerAdmission::of(&lease, &worker.app);
    if welcome == WorkerAdmission::Works {
        return Ok(());
    }
    let (code, message) = (codes::WORKER_OF_ANOTHER_APP.id, named(hub.name(), &lease, worker));
    if welcome == WorkerAdmission::StandsBy {
        tracing::info!(code, "a worker is on standby: {message}");
        return Ok(());
    }
    hub.metrics().workers_refused.inc();
    if hub.other_app_workers().record_rejection((&worker.site, &worker.app), now) {
        tracing::warn!(code, "a worker was refused: {message}");
        tokio::spawn(publish_rejected_worker(
            Arc::clone(hub),
            lease,
            (worker.site.clone(), worker.app.clone()),
        ));
    }
    Err(status::coded(&codes::WORKER_OF_ANOTHER_APP, refusal, message))
}

/// An admitted worker, which may be rejected later if the hub changes owner.
pub(super) struct AdmittedWorker {
    pub(super) hub: Arc<Hub>,
    /// The parameters that it connected with.
    pub(super) worker: Worker,
    /// Timestamps rejections.
    pub(super) clock: Arc<dyn Clock>,
    /// A status that the worker's SDK logs and retries.
    pub(super) refusal: Code,
}

impl AdmittedWorker {
    /// Whether the worker must be disconnected. It stays while it holds items, which would otherwise run
    /// twice.
    pub(super) fn is_refused(&self) -> bool {
        let lease = self.hub.lease();
        lease
            .borrow()
            .as_ref()
            .is_some_and(|lease| WorkerAdmission::of(lease, &self.worker.app) == WorkerAdmission::Refused)
    }

    /// Checks its admission.
    pub(super) fn receive(&self) -> Result<(), Status> {
        receive(&self.hub, &self.worker, self.clock.monotonic(), self.refusal)
    }
}

fn named(hub: &str, lease: &Lease, worker: &Worker) -> String {
    let owner = lease.lease_owner();
    match worker.app.as_str() {
        "" => format!("task hub {hub:?} is owned by {owner}, but this worker names no app"),
        app => {
            let requester = LeaseOwner { site: &worker.site, app };
            format!("task hub {hub:?} is owned by {owner}, but this worker belongs to {requester}")
        }
    }
}
