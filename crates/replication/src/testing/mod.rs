//! A deterministic in-memory cluster with a faulty network and Raft invariant checks.
//!
//! - [`hostile`]: messages that no correct replica sends.
//! - [`memory_log`]: an in-memory WAL that separates durable from unsynced records.
//! - [`random`]: the generator behind every choice.
//! - [`cluster`]: replicas, messages and faults; `links`: network partitions; `churn`: membership changes;
//!   `time`: ticks; `damage`: mid-log corruption.
//! - [`checks`]: invariants checked after every step; [`written`]: log inspection for checkers.
//!
//! The `sim` crate runs the real WAL, tables and partitions.

pub mod checks;
mod churn;
pub mod cluster;
mod damage;
pub mod hostile;
mod links;
pub mod memory_log;
pub mod random;
mod time;
pub mod written;

pub use checks::{Checks, Violation};
pub use cluster::{Cluster, Faults, WITNESS};
pub use memory_log::MemoryLog;
pub use random::Random;
pub use time::SLOWLY;
