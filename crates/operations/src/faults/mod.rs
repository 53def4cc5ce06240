//! Fault injection, and the cluster's part in drills.
//!
//! - `plan` turns a request into one effect per node; `coordinator` checks, records, delivers and stops it.
//! - `agent` applies effects on each node, and ends them by that node's monotonic clock.
//! - [`drills`] records drills; `cleanup` removes what they leave behind.

mod agent;
mod cleanup;
mod coordinator;
pub mod drills;
mod plan;

use std::sync::Arc;

use engine::catalog::drills::DrillStep;
use engine::catalog::{Refusal, Reply};
use node::access::audited;
use node::{HubError, Node};

pub use self::coordinator::{list, start, stop};
use crate::backup::{BackupError, ObjectStores};

/// Serves fault injection and cleans up after drills until `stop`. `grpc` holds the URLs of this node's listeners.
pub async fn run(stores: Arc<ObjectStores>, grpc: Vec<String>, stop: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = stop => {}
        () = Box::pin(agent::serve(stores.node(), grpc)) => {}
        () = Box::pin(cleanup::run(&stores)) => {}
    }
}

/// Commits a step. Returns `false` if another change has overtaken it.
async fn record(node: &Node, step: DrillStep, by: &str) -> Result<bool, BackupError> {
    let is_audited = step.audit_text().is_some();
    let command = if is_audited { audited(by, step.into()) } else { step.into() };
    match Box::pin(node.change_layout(command)).await? {
        Reply::Refused(Refusal::PlanOutdated | Refusal::NotFound) => return Ok(false),
        Reply::Refused(why) => return Err(HubError::Barred(why).into()),
        _ if is_audited => node.catalog_moved(),
        _ => {}
    }
    Ok(true)
}
