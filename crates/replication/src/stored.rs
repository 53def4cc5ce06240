//! Reads and creates a replica's WAL records without running the replica.

use prost::Message as _;
use raft::eraftpb::HardState;
use storage::{GroupKey, GroupLog, Record};

use crate::format::{EntryBytes, StateBytes, UnverifiedTail, kind_of};
use crate::{CommittedEntry, EntryKind, Error, LogId, Membership, ReplicaId};

/// Every entry of a log in order, including the uncommitted tail. Only commands have data.
pub fn entries(group: GroupKey, log: &GroupLog) -> Result<Vec<CommittedEntry>, Error> {
    let decode = |(index, bytes): (u64, &bytes::Bytes)| {
        let corrupt = |why: &str| Error::Corrupt { group, why: format!("entry {index}: {why}") };
        let entry = EntryBytes::decode(bytes.clone()).map_err(|error| corrupt(&error.to_string()))?;
        let entry = entry.entry(index).map_err(corrupt)?;
        let (id, kind) = (LogId { term: entry.term, index }, kind_of(&entry));
        let data = if kind == EntryKind::Command { entry.data } else { bytes::Bytes::new() };
        Ok(CommittedEntry { id, kind, data })
    };
    (log.first..).zip(&log.entries).map(decode).collect()
}

/// The records of a new lineage's only voter, whose tables durably hold the state at `applied`.
pub fn founding_records(group: GroupKey, applied: LogId) -> [Record; 3] {
    let members = Membership::of_voters([ReplicaId(group.replica)]);
    let hard = HardState { term: applied.term, commit: applied.index, ..HardState::default() };
    let state = StateBytes::of(&hard, &members, applied, UnverifiedTail::default()).encoded();
    [
        Record::Opened { group },
        Record::State { group, state },
        Record::Compacted { group, upto: applied.index },
    ]
}
