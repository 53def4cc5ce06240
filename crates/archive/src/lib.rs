//! Backup archives: snapshots and committed log entries in an object store.
//!
//! [`writer`] uploads, [`Timeline`] finds consistent cuts, [`stage`] rebuilds tables from a cut, and [`retention`]
//! deletes what no restore point needs. The crate has no clock, runtime or network: all I/O goes through [`Store`] and
//! `platform::Disk`, so the simulator runs the same code as the server.

#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod catalogs;
pub mod chain;
mod concurrency;
pub mod damage;
mod download;
pub mod erasure;
mod error;
pub mod export;
mod findings;
pub mod fork;
pub mod frame;
pub mod frontier;
pub mod history;
pub mod identity;
mod layout;
pub mod link;
mod listing;
mod meter;
pub mod mutants;
pub mod objects;
mod partition_log;
pub mod restarts;
pub mod retention;
pub mod skews;
pub mod stage;
mod store;
mod time_pairs;
mod timeline;
pub mod writer;

pub use catalogs::FoundCatalog;
pub use error::{Error, show_time};
pub use findings::Findings;
pub use layout::{Archive, Bucket, FOLDERS, descriptor_of};
pub use meter::Meter;
pub use store::{ListPage, Listed, Store};
pub use timeline::{Cut, RestoreRange, Timeline};
