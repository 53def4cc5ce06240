//! A toy world for groups: a log in memory, a network that misbehaves, and the checks that Raft
//! must pass in it. One seed, one run.
//!
//! - [`hostile`]: messages that no correct replica sends.
//! - [`memory_log`]: what a WAL keeps, with a line between durable and not.
//! - [`random`]: the generator behind every choice.
//! - [`cluster`]: replicas, messages and faults; `links`: cut and mended; `churn`: members that come and go;
//!   `time`: how it passes; `damage`: logs that rot before their end.
//! - [`checks`]: what must hold after every step; [`written`]: what a log says to those who check it.
//!
//! Not here: the real WAL, tables and partitions; crate `sim` runs those.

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
