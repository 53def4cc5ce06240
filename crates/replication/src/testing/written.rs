//! Decodes a replica's stored log for the checkers in `checks` and the `sim` crate.

use prost::Message as _;
use raft::eraftpb::Entry;
use storage::GroupLog;

use crate::format::{EntryBytes, StateBytes, kind_of};
use crate::log_store::size;
use crate::types::EntryKind;

/// The commit index that a restart would find.
pub(super) fn commit(log: &GroupLog) -> u64 {
    let state = log.state.as_ref().and_then(|state| StateBytes::decoded(state).ok());
    state.map_or(0, |state| state.commit).max(log.compacted)
}

/// Indexes of the membership changes beyond the stored commit index.
pub fn changes_ahead(log: &GroupLog) -> Vec<u64> {
    let changes = entries_after(log, commit(log)).filter(|entry| kind_of(entry) == EntryKind::Configuration);
    changes.map(|entry| entry.index).collect()
}

/// The size in bytes of each command in the log.
pub fn commands(log: &GroupLog) -> Vec<u64> {
    let commands = entries_after(log, log.compacted).filter(|entry| kind_of(entry) == EntryKind::Command);
    commands.map(|entry| entry.data.len() as u64).collect()
}

/// The bytes of a log's entries, as [`crate::Limits`] count them.
pub fn bytes_held(log: &GroupLog) -> u64 {
    entries_after(log, log.compacted).map(|entry| size(&entry)).sum()
}

fn entries_after(log: &GroupLog, index: u64) -> impl Iterator<Item = Entry> {
    (index + 1..=log.last()).filter_map(|index| {
        let bytes = log.entries.get(usize::try_from(index - log.first).ok()?)?;
        EntryBytes::decode(bytes.clone()).ok()?.entry(index).ok()
    })
}
