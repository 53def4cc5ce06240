//! The public interface of entities.
//!
//! - `command`: requests and messages
//! - `view`: queries
//! - `waits`: deadlock detection
//! - `invariants`: row checks
//!
//! Rows are in `state::entities` and command handlers in `apply::entities`.

pub(crate) mod command;
pub(crate) mod invariants;
pub mod signals;
pub(crate) mod view;
pub mod waits;
