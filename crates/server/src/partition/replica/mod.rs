//! A replica among others: who takes part, what replicas say to each other, whether they hold the same, how
//! old they can be, and when one acts as their leader.
//!
//! Not here: the consensus itself (`replication`), and sessions between nodes (`peers`).

mod agreement;
#[cfg(test)]
mod agreement_tests;
pub mod backpressure;
pub(super) mod committing;
pub mod freshness;
pub mod looking;
mod members;
mod office;
mod seat;
pub(super) mod timeline;
pub(super) mod tuning;

pub use self::members::{MembersWanted, Pace};
pub use self::seat::Seat;
pub use office::ASIDE_TICKS;
