//! Fault injection, and the cluster's part in drills.
//!
//! - `plan` turns a request into one effect per node; `coordinator` checks, records, delivers and stops it.
//! - `agent` applies effects on each node, and ends them by that node's monotonic clock.
//! - [`drills`] records drills; `guard` aborts those that stop a real hub.
//! - `cleanup` removes what they leave behind; `failback` returns real hubs to their sites.

mod agent;
mod cleanup;
mod coordinator;
pub mod drills;
mod failback;
mod guard;
mod plan;

use std::sync::Arc;

use engine::catalog::Refusal;
use engine::catalog::drills::DrillStep;
use node::{HubError, Node};
use procedures::OperationError;
use runtime::tasks::Supervisor;

pub use self::coordinator::{list, start, stop};
use crate::backup::ObjectStores;

/// Starts serving fault injection and cleaning up after drills. `grpc` holds the URLs of this node's listeners.
pub fn spawn(stores: &Arc<ObjectStores>, grpc: Vec<String>, tasks: &Supervisor) {
    agent::spawn(stores.node(), grpc, tasks);
    cleanup::spawn(stores, tasks);
}

/// Commits a step. Returns `false` if another change has overtaken it.
async fn record(node: &Node, step: DrillStep, by: &str) -> Result<bool, OperationError> {
    let audit_as = step.audit_text().map(|_| by);
    match node.catalog().commit_step(step.into(), audit_as).await? {
        None => Ok(true),
        Some(Refusal::PlanOutdated | Refusal::NotFound) => Ok(false),
        Some(why) => Err(HubError::Barred(why).into()),
    }
}
