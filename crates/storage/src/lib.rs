//! Durable storage on one node: write-ahead log (WAL), tables, crash recovery and scrubbing.
//!
//! - [`log`]: [`Wal`], one per node, with the entries and state of all Raft groups. One sync covers them all.
//! - [`tables`]: [`Tables`], one file per replica, with checksummed committed rows.
//! - [`scrub`]: the result of verifying a table file.
//! - [`error`]: errors, grouped by how the caller reacts.
//!
//! This crate does not interpret the data, and never returns corrupt data as valid.

mod checksum;
mod directory;
pub mod error;
mod format;
pub mod log;
pub mod mutants;
pub mod scrub;
pub mod tables;
pub mod testing;

pub use error::Error;
pub use log::{Damage, GroupKey, GroupLog, Record, Recovered, Roster, SurvivingTail, TailReport, Usage, Wal};
pub use scrub::ScrubReport;
pub use tables::{Applied, Batch, Durability, Tables};
