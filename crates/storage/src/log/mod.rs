//! The write-ahead log (WAL), shared by all Raft groups of a node.
//!
//! - [`types`]: records, options and recovery results.
//! - `wal`: [`Wal`], with append, sync and close. `index`: its in-memory state.
//! - `scan`, `survey`, `open`: reading the log at startup. `read_back`: reading one group later.
//! - `recovery`: the decision table for gaps. `replay`: rebuilding each group's log.
//! - `salvage`: recovering groups that lost only obsolete records.
//! - `segment`, `recycle`: creating and reclaiming files.
//!
//! The server's log thread decides when to sync. See `docs/internals/storage.md` for layout and durability
//! rules.

mod erase;
mod extents;
mod index;
mod open;
mod read_back;
mod recovery;
mod recycle;
mod replay;
mod salvage;
mod scan;
mod segment;
mod survey;
pub mod types;
mod wal;

pub use open::persist_cluster_version;
pub use survey::check_cluster_version;
pub(crate) use survey::unmarked_append;
pub use types::{
    Damage, GroupKey, GroupLog, Options, Record, Recovered, Roster, SurvivingTail, Tail, TailReport, Usage,
};
pub use wal::Wal;
