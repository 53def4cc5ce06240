//! The node log: one per node, for the entries and states of all its groups.
//!
//! - [`types`]: what goes in and comes out.
//! - `wal`: [`Wal`], append, sync, close. `index`: what is known while it runs.
//! - `open` ← `survey` ← `scan`: reading back. `recovery`: the table of decisions. `replay`: whose
//!   records are there. `salvage`: groups that have lost nothing that they need.
//! - `segment`: files. `recycle`: giving them back.
//!
//! Not here: who decides when to sync (the server's log thread). `docs/internals/storage.md` draws the
//! layout and says what is durable when.

mod index;
mod open;
mod recovery;
mod recycle;
mod replay;
mod salvage;
mod scan;
mod segment;
mod survey;
pub mod types;
mod wal;

pub use open::note_edition;
pub use survey::check_edition;
pub(crate) use survey::unvouched;
pub use types::{
    Damage, GroupKey, GroupLog, Options, Record, Recovered, Remains, Roster, Tail, TailReport, Usage,
};
pub use wal::Wal;
