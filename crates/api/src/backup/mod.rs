//! Backup, restore and freeze.
//!
//! Restore points are RFC 3339 times without rounding, so that they can be passed back. Requests also accept a
//! relative time such as `10m ago`, which the server resolves with the cluster's clock.

mod config;
mod history;
mod instances;
mod replay;
mod restores;
mod tasks;

pub use config::*;
pub use history::*;
pub use instances::*;
pub use replay::*;
pub use restores::*;
pub use tasks::*;
