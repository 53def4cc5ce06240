//! Moves the contents of a task hub into a new one, which may have other partitions. From cluster version 7.
//!
//! [`read`] turns a partition's rows into [`Record`]s, and [`Install`] writes records into the partitions of an
//! *incoming* hub. Export, import and resize differ only in what lies between the two. Rows are not copied: their keys
//! and payload counts are local to a partition.
//!
//! An instance keeps its execution id and history. Its activities and timers get new keys, so running activities run
//! again. The link between a parent and a child names a position in the old log, which [`read`] moves to term 0, where
//! it cannot collide with one of the new log.

mod check;
mod entity;
mod feed;
pub(crate) mod install;
mod instance;
mod parts;
mod read;
mod record;
mod source;
mod visit;

pub use install::{Install, Installer};
pub use parts::split;
pub use read::{Scope, Selection, Summary, read, summary};
pub use record::*;
pub use source::{Source, Stop};

/// The first cluster version with exports, imports and resizes.
pub const TRANSFER_SINCE: u32 = 7;
