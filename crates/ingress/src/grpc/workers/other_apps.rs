//! A worker comes to a hub that another app owns, or is there when another app gets it: both are named to each other.
//!
//! The worker reads it in its own log, since SDKs show the text of a status that is not UNAVAILABLE, and try
//! again. The hub's operators have it in the node's log, the metrics, the events and `outlast hub show`. Not
//! here: who may stay (`dispatch`).

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{Lease, Party};
use platform::Clock;
use server::dispatch::{Worker, WorkerAdmission};
use server::events::lease::tell_of_refused;
use server::node::Hub;
use server::observe::codes;
use tonic::{Code, Status};

use crate::grpc::status;

/// Lets a worker in, or says why not.
pub(super) fn receive(hub: &Arc<Hub>, worker: &Worker, now: Duration) -> Result<(), Status> {
    // Who is let in before the lease is known here gets no work either, unless it is the owner's.
    let Some(lease) = hub.lease().borrow().clone() else { return Ok(()) };
    let welcome = WorkerAdmission::of(&lease, &worker.app);
    if welcome == WorkerAdmission::Works {
        return Ok(());
    }
    let (code, told) = (codes::WORKER_OF_ANOTHER_APP.id, named(hub.name(), &lease, worker));
    if welcome == WorkerAdmission::StandsBy {
        tracing::info!(code, "a worker is on standby: {told}");
        return Ok(());
    }
    hub.metrics().workers_refused.inc();
    if hub.strangers().sent_away((&worker.site, &worker.app), now) {
        tracing::warn!(code, "a worker was refused: {told}");
        tokio::spawn(tell_of_refused(Arc::clone(hub), lease, (worker.site.clone(), worker.app.clone())));
    }
    Err(status::coded(&codes::WORKER_OF_ANOTHER_APP, Code::FailedPrecondition, told))
}

/// A worker that was let in. Its hub may be another app's later.
pub(super) struct AdmittedWorker {
    /// The hub.
    pub(super) hub: Arc<Hub>,
    /// What it said.
    pub(super) worker: Worker,
    /// When somebody was refused is measured by it.
    pub(super) clock: Arc<dyn Clock>,
}

impl AdmittedWorker {
    /// Whether it may be here no more. What it has would be done again elsewhere, so it stays until that is nothing.
    pub(super) fn is_refused(&self) -> bool {
        let lease = self.hub.lease();
        lease
            .borrow()
            .as_ref()
            .is_some_and(|lease| WorkerAdmission::of(lease, &self.worker.app) == WorkerAdmission::Refused)
    }

    /// Lets it in once more, or says why not.
    pub(super) fn receive(&self) -> Result<(), Status> {
        receive(&self.hub, &self.worker, self.clock.monotonic())
    }
}

fn named(hub: &str, lease: &Lease, worker: &Worker) -> String {
    let owner = lease.party();
    match worker.app.as_str() {
        "" => format!("task hub {hub:?} is owned by {owner}, but this worker names no app"),
        app => {
            let party = Party { site: &worker.site, app };
            format!("task hub {hub:?} is owned by {owner}, but this worker belongs to {party}")
        }
    }
}
