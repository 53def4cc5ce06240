//! A replica among others: who takes part, what replicas say to each other, whether they hold the same, how
//! old they can be, and when one acts as their leader.
//!
//! Not here: the consensus itself (`replication`), and sessions between nodes (`peers`).

mod consistency;
#[cfg(test)]
mod consistency_tests;
pub mod backpressure;
pub(super) mod committing;
pub mod freshness;
pub mod stale_reads;
mod members;
mod leadership;
mod handle;
pub(super) mod timeline;
pub(super) mod tuning;

pub use self::members::{MembersWanted, Pace};
pub use self::handle::ReplicaHandle;
pub use leadership::ASIDE_TICKS;
