//! Recovery of partitions that have permanently lost their quorum, while the catalog has one.
//!
//! `plan` forecasts a recovery and records it in the catalog. `runner` executes this node's share of every job, through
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

pub use dead_nodes::spawn;
pub use decision::decide;
pub(crate) use missed::Recovered;
pub use missed::missed;
pub use parked::{parked_messages, resolve_parked};
pub use plan::{Plan, plan, start};
pub use policy::{describe_policy, plan_policies, set_policy};
pub use receipt::receipt;
pub use relations::broken_relations;
