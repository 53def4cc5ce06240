//! Recovery of partitions that have permanently lost their quorum, while the catalog has one.
//!
//! `plan` forecasts a recovery and records it in the catalog. `runner` executes this node's share of every job, with
//! `staging` for the tables. `receipt` describes jobs, and `parked` resolves the messages that they leave in doubt.
//! The job's state machine is `engine::catalog::recovery`.

mod parked;
mod plan;
mod receipt;
mod runner;
mod staging;

pub use parked::{parked_messages, resolve_parked};
pub use plan::{Plan, plan, start};
pub use receipt::receipt;
pub use runner::run;
