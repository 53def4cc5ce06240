//! The contract of the WAL and the tables as suites, for every disk they must run on.
//!
//! - [`model`]: what the groups of a log must look like, by plain rules.
//! - [`corruption`]: where damage is hardest to tell from an unfinished write.
//! - [`log`]: the suite for the WAL. [`tables`]: the suite for tables.
//!
//! Not here: accidents, which only a simulated disk can have; they are tested beside the code.

pub mod corruption;
pub mod log;
pub mod model;
pub mod tables;
