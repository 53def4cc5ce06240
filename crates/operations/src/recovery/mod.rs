//! Recovery of partitions that have permanently lost their quorum, while the catalog has one.
//!
//! `plan` forecasts a recovery and records it in the catalog. [`crate::founding`] runs every job, through
//! `host` and `sealed_logs`. `receipt` describes jobs, and `parked` resolves the messages that they leave in doubt.
//! `decision`, `relations` and `effects` deal with data loss. `automatic` applies a hub's `policy` and asks its `handler`.
//! The job's state machine is `engine::catalog::recovery`.

mod automatic;
mod dead_nodes;
mod decision;
mod effects;
mod handler;
mod host;
mod missed;
mod parked;
mod plan;
mod policy;
mod receipt;
mod relations;
mod sealed_logs;
mod volatile;

use runtime::tasks::Supervisor;

use crate::backup::JobHost;

pub(crate) use dead_nodes::remove_dead_nodes;
pub use decision::decide;
pub(crate) use missed::RecoveredCatalog;
pub use missed::missed;
pub use parked::{parked_messages, resolve_parked};
pub use plan::{Plan, plan, start};
pub use policy::{describe_policy, plan_policies, set_policy};
pub use receipt::receipt;
pub use relations::broken_relations;

/// Starts the recovery policies, and serves this node's sealed logs to founders.
pub fn spawn(host: &JobHost, tasks: &Supervisor) {
    tasks.spawn("sealed log server", &host.node, |node, _| async move { sealed_logs::serve(&node).await });
    automatic::spawn(host, tasks);
}
