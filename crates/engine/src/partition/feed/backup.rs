//! Merges the backup reports of all partitions into one sequence of events for the hub.
//!
//! A problem becomes an event when the first reporter has it, and the recovery when no reporter has any.
//! Reports are idempotent, so a new leader simply reports again.
//!
//! Link events use the same command. Their reporter is the number of the ownership record that they describe.

use std::collections::BTreeMap;

use crate::partition::effect::Reply;
use crate::partition::feed::Lifecycle;
use crate::partition::feed::command::ReportBackup;
use crate::partition::feed::rows::{EventRow, FeedHead};
use crate::partition::feed::state::shortened;
use crate::partition::state::State;
use crate::rows::{KeyBuilder, Loaded, Row};

pub(crate) const BACKUP_PROBLEMS: u8 = 0x43;

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct BackupProblemsRow {
    /// The [`Lifecycle`] number of each reporter's current problem.
    #[prost(btree_map = "uint32, int32", tag = "1")]
    by_reporter: BTreeMap<u32, i32>,
    /// The record that the last link event of each [`Lifecycle`] number described.
    #[prost(btree_map = "int32, uint32", tag = "175")]
    link_events: BTreeMap<i32, u32>,
}

impl Row for BackupProblemsRow {}

pub(crate) fn report(state: &mut State, command: &ReportBackup) -> Loaded<Reply> {
    if !state.meta.feed.is_some_and(FeedHead::is_on) {
        return Ok(Reply::Unchanged);
    }
    let key = KeyBuilder::table(BACKUP_PROBLEMS).key();
    let mut row: BackupProblemsRow = state.tx.get(&key)?.unwrap_or_default();
    let problems = &mut row.by_reporter;
    let has_changed = if command.what() == Lifecycle::LinkRecovered {
        row.link_events.remove(&i32::from(Lifecycle::LinkLagging)).is_some()
    } else if command.what().is_link() {
        row.link_events.insert(command.what, command.reporter) != Some(command.reporter)
    } else if command.what() == Lifecycle::BackupRecovered {
        problems.remove(&command.reporter).is_some() && problems.is_empty()
    } else {
        let is_first = !problems.values().any(|what| *what == command.what);
        problems.insert(command.reporter, command.what);
        is_first
    };
    if problems.is_empty() && row.link_events.is_empty() {
        state.tx.remove(key)?;
    } else {
        state.tx.put(key, &row)?;
    }
    if has_changed {
        let reason = shortened(&command.cause);
        state.append(&EventRow { what: command.what, at: state.at.into(), reason, ..EventRow::default() })?;
    }
    Ok(Reply::Done)
}
