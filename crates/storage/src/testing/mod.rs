//! Contract suites for the WAL and the tables, run on every disk implementation.
//!
//! - [`model`]: a reference model of a log's groups.
//! - [`corruption`]: finds where corruption would look like a torn write.
//! - [`log`]: the suite for the WAL. [`tables`]: the suite for tables.
//!
//! Fault injection needs the simulated disk and has separate tests.

pub mod corruption;
pub mod log;
pub mod model;
pub mod tables;
