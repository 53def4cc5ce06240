//! Recovers a cluster whose catalog has permanently lost its quorum, from stopped data directories.
//!
//! [`inspect`] reads one directory into a [`Report`]. [`plan`] turns the reports of all survivors into a [`Plan`], which
//! contains the complete new catalog. [`apply`] installs it in one directory. After the restart, [`announce`] records the
//! recovery in the backup stores. See `docs/internals/cluster-recovery.md`.

pub mod announce;
mod apply;
mod catalog;
mod diagnosis;
mod document;
mod files;
mod inspection;
mod lost_cluster;
mod merged;
mod partitions;
mod planner;
mod recovery_plan;
mod roster;
#[cfg(test)]
mod tests;

pub use apply::{Progress, apply, check};
pub use diagnosis::Inquiry;
pub use inspection::{ReplicaSummary, Report, inspect};
pub use lost_cluster::LostCluster;
pub use planner::{Encryption, Request, plan};
pub use recovery_plan::{DeadNode, GroupOutcome, Plan, Summary};
