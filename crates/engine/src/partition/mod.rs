//! The state machine for the orchestrations of one partition. It performs no I/O.
//!
//! [`needs`] and [`apply`] turn an entry into an atomic change of rows and [`Effects`].
//! [`outstanding`] derives unfinished effects from the rows, and [`view`] holds the queries.

pub(crate) mod apply;
pub mod callers;
pub mod collections;
pub mod command;
pub mod effect;
pub mod entities;
pub mod erasure;
mod family;
pub mod feed;
pub mod import;
pub mod invariants;
mod listing;
pub mod maintenance;
mod message;
mod open_activities;
mod outstanding;
mod past_reply;
mod payload_fields;
mod payloads;
pub mod purges;
mod quirks;
pub(crate) mod recheck;
mod redelivery;
pub mod relations;
mod replay_check;
mod request;
mod rerun;
pub mod schedules;
pub mod search;
pub mod singletons;
pub(crate) mod state;
pub mod transfer;
pub mod view;
mod waiting;

pub use apply::hold::replay_mismatch;
pub use apply::rewind::{descendants as reset_descendants, preview as rewind_preview};
pub use outstanding::{Cursor, outstanding};
pub use state::meta::DIGEST_ROW;
pub use state::past::without_input;
pub use state::status::StatusName;

use crate::id::LogId;
use crate::partition::command::{Command, Entry};
use crate::partition::effect::{Effect, Effects};
use crate::partition::state::keys;
use crate::partition::state::meta::MetaRow;
use crate::rows::{Cached, Needs, Transaction, WorkingSet};
use crate::time::Timestamp;

/// The rows that must be loaded to apply `command` at `at` in the current cluster version. Call again after loading them until
/// nothing is missing, since loaded rows can reveal further needs.
pub fn needs(command: &Command, at: Timestamp, rows: &WorkingSet) -> Needs {
    // The position only names new rows, which never need loading, so any position will do.
    let id = next_id(rows);
    id.and_then(|id| apply::run(rows, id, at, crate::cluster_version::CLUSTER_VERSION, command))
        .err()
        .unwrap_or_default()
}

fn next_id(rows: &WorkingSet) -> Result<LogId, Needs> {
    let meta: Option<Cached<MetaRow>> = Transaction::new(rows).kept(&keys::meta())?;
    let last = meta.map_or(LogId::default(), |meta| meta.last());
    Ok(LogId { term: last.term, index: last.index + 1 })
}

/// Applies an entry whose rows are loaded. A refusal is a reply, not an error.
///
/// # Panics
/// If a row that [`needs`] listed is missing. That is a bug in the caller, and the replica must stop.
pub fn apply(rows: &mut WorkingSet, id: LogId, entry: &Entry) -> Effects {
    match try_apply(rows, id, entry) {
        Ok(effects) => effects,
        Err(needs) => panic!("entry {id} is applied without its rows: {needs:?}"),
    }
}

/// One reply per possible waiter.
fn replies_max(entry: &Entry) -> usize {
    match &entry.command {
        Some(Command::CompleteActivities(command)) => command.outcomes.len(),
        Some(Command::CompleteTurns(command)) => command.turns.len(),
        Some(_) | None => 1,
    }
}

/// Applies an entry, or returns the missing rows and changes nothing: [`needs`] and [`apply`] in one pass.
pub fn try_apply(rows: &mut WorkingSet, id: LogId, entry: &Entry) -> Result<Effects, Needs> {
    let (changes, effects) = match &entry.command {
        Some(command) => apply::run(rows, id, entry.at.into(), entry.cluster_version, command)?,
        // Every replica ignores a command of a later version.
        None => (state::State::begin(rows, id, entry.at.into())?.finish().0, Effects::none()),
    };
    changes.commit(rows);
    debug_assert_eq!(invariants::check_changed(rows), None, "after entry {id}: {entry:?}");
    debug_assert!(
        effects.iter().filter(|effect| matches!(effect, Effect::Reply(_))).count() <= replies_max(entry),
        "OneReply: entry {id}"
    );
    Ok(effects)
}
