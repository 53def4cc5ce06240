//! The steps of backup uploads, restores, recoveries and resizes.
//!
//! The crate uses no async runtime. All I/O and timers go through host traits, which both `operations` and the
//! simulator implement, so the simulator tests the code that a node runs.

#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod error;
mod error_record;
pub mod fork;
mod host;
pub mod recovery;
pub mod restore;
pub mod transfer;
pub mod uploader;

pub use error::OperationError;
pub use host::{Host, LOCATION_WAIT, Progress, Work};
