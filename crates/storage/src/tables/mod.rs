//! A replica's tables: committed rows in one file, each checksummed together with its key.
//!
//! A `Buffered` store is visible at once and durable after the next `Checkpoint`. After a crash, the rest is
//! replayed from the log.

mod backend;
mod file;
mod pieces;
mod reader;
mod rewrite;
mod row;
mod shrink;
pub mod snapshot;
mod write_back;
mod writer;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;

pub use file::Tables;
pub use reader::RowReader;
pub use rewrite::Rewritten;

/// Settings of one table file.
#[derive(Debug, Clone)]
pub struct Options {
    /// Bytes of pages kept in memory.
    pub cache_bytes: usize,
    /// A file up to this size is verified page by page when it is opened; a larger one by `scrub`.
    pub verify_bytes_max: u64,
    /// A store is refused as `Full` where it would leave less than this free.
    pub free_bytes_min: u64,
    /// Files below this size are never shrunk.
    pub shrink_bytes_min: u64,
    /// See [`Tables::allow_split_rows`]. Clones share it, so it covers a replica's snapshots too.
    pub splits_rows: Arc<AtomicBool>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            cache_bytes: 1 << 20,
            verify_bytes_max: 32 << 20,
            free_bytes_min: 1 << 20,
            shrink_bytes_min: 16 << 20,
            splits_rows: Arc::default(),
        }
    }
}

/// The log position that the rows reflect.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied {
    /// Index of the newest entry whose writes are in the table.
    pub index: u64,
    /// The `term` of its log position.
    pub term: u64,
    /// Opaque to storage.
    pub meta: Bytes,
}

/// The writes of one atomic store.
#[derive(Debug, Clone, Default)]
pub struct Batch {
    /// Key and new value; no value removes the key. Key order is fastest and takes the least space.
    pub writes: Vec<(Bytes, Option<Bytes>)>,
    /// The log position that these writes bring the table to.
    pub applied: Applied,
}

/// When a store must survive a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// With the next checkpoint.
    Buffered,
    /// Before the call returns, together with everything buffered before.
    Checkpoint,
}
