//! Moves one instance or entity from a backup into a live partition.
//!
//! [`export`] reads a staged table, and [`ImportInstance`] writes the result in a single entry, so a failed
//! import leaves nothing behind. Rows are not copied: their keys and payload counts are local to a partition.
//!
//! The history is kept whole, so workers replay it as they did before. The execution id is new, which makes
//! every late result of the original stale. An unfinished instance returns suspended, and its open activities
//! are scheduled only when it is resumed.

pub(crate) mod apply;
mod command;
mod export;

pub use command::*;
pub use export::{NotExportable, export};
