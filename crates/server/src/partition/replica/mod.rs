//! A replica among others: who takes part, what replicas say to each other, whether they hold the same, how
//! old they can be, and when one acts as their leader.
//!
//! Not here: the consensus itself (`replication`), and sessions between nodes (`peers`).

pub mod backpressure;
pub(super) mod committing;
mod consistency;
#[cfg(test)]
mod consistency_tests;
pub mod freshness;
mod handle;
mod leadership;
mod members;
pub mod stale_reads;
pub(super) mod timeline;
pub(super) mod tuning;

pub use self::handle::ReplicaHandle;
pub use self::members::{MembersWanted, Pace};
pub use leadership::ASIDE_TICKS;
