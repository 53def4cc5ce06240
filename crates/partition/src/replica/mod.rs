//! A replica's role in its group: membership, messaging, consistency checks, staleness and
//! leadership.
//!
//! Raft itself is in `replication`.

pub mod backpressure;
pub(super) mod commit_backlog;
mod consistency;
#[cfg(test)]
mod consistency_tests;
mod earlier_terms;
pub mod freshness;
mod handle;
mod leadership;
mod members;
mod send_queue;
pub mod stale_reads;
pub(super) mod timeline;
pub(super) mod tuning;

pub use self::handle::ReplicaHandle;
pub use self::members::{MembersWanted, Pace};
pub use leadership::LEADER_PAUSE_TICKS;
