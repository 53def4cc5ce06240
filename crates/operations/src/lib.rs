//! What operators ask of a cluster: backups, links, recoveries, upgrades, hosted services and drills.
//!
//! Nothing here is on the path of an orchestration.

pub mod admin;
pub mod backup;
pub mod faults;
pub mod founding;
pub mod hosting;
#[cfg(test)]
mod layering_tests;
pub mod offline;
pub mod prediction;
pub mod rebuild;
pub mod recovery;
pub mod unattended;
pub mod upgrade;

pub use procedures::OperationError;
