//! A person ends the doubt of a replica, because the one that could end it is lost for good.
//!
//! Its log is then taken for whole, as that of an only voter always is. If the tail that was cut off had been
//! acknowledged and has rotted, and only the lost replica had it too, it is gone. One that began blank and is below its
//! floor *knows* that it lacks something, and keeps its doubt.
//!
//! Not here: what doubt does to votes, and how it ends by itself (`driver::recovery`).

use prost::Message as _;
use storage::log::Tail;
use storage::{GroupKey, GroupLog, Record};

use crate::format::{EntryBytes, StateBytes};
use crate::types::LogId;

/// A replica that is not open, and would open in doubt among other voters.
#[derive(Debug, Clone)]
pub struct RecoveringReplica {
    group: GroupKey,
    state: StateBytes,
    last: LogId,
}

impl RecoveringReplica {
    /// From its log; `None`: it has no doubt that a person may end, or cannot be read.
    pub fn of(group: GroupKey, log: &GroupLog) -> Option<Self> {
        let state = StateBytes::decoded(log.state.as_ref().filter(|_| !log.sealed)?).ok()?;
        let entry = log.entries.last().cloned().map(EntryBytes::decode).transpose().ok()?;
        let entry = entry.map(|entry| LogId { term: entry.term, index: log.last() });
        let last = entry.filter(|entry| entry.index > state.compacted_index).unwrap_or(state.compacted());
        let doubts = log.tail == Tail::Cut || state.doubt().lasts_at(last);
        (doubts && !state.doubt().is_above(last)).then_some(Self { group, state, last })
    }

    /// Which replica it is.
    pub fn group(&self) -> GroupKey {
        self.group
    }

    /// The last entry that it is sure of.
    pub fn last(&self) -> LogId {
        self.last
    }

    /// The record with which it opens without doubt. Its term and its vote stay.
    pub fn end(&self) -> Record {
        Record::State {
            group: self.group,
            state: StateBytes { doubted_term: 0, ..self.state.clone() }.encoded(),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::HardState;

    use super::*;
    use crate::Membership;
    use crate::format::UnverifiedTail;

    const GROUP: GroupKey = GroupKey { partition: 1, lineage: 1, replica: 1 };
    const LAST: LogId = LogId { term: 4, index: 20 };

    fn state(doubt: UnverifiedTail) -> bytes::Bytes {
        let hard = HardState { term: 5, vote: 2, commit: LAST.index, ..HardState::default() };
        StateBytes::of(&hard, &Membership::default(), LAST, doubt).encoded()
    }

    fn ended(term: u64, floor: LogId, tail: Tail) -> Option<Record> {
        let log =
            GroupLog { state: Some(state(UnverifiedTail { term, floor })), tail, ..GroupLog::default() };
        RecoveringReplica::of(GROUP, &log).as_ref().map(RecoveringReplica::end)
    }

    #[test]
    fn doubt_is_ended_before_and_after_a_start_has_taken_it_up_and_nothing_else_changes() {
        let sure = Some(Record::State { group: GROUP, state: state(UnverifiedTail::default()) });
        assert_eq!(ended(0, LogId::default(), Tail::Cut), sure);
        assert_eq!(ended(LAST.term, LogId::default(), Tail::Whole), sure);
        assert_eq!(ended(LAST.term - 1, LogId::default(), Tail::Whole), None, "it is over");
    }

    #[test]
    fn who_knows_that_it_lacks_something_keeps_its_doubt() {
        assert_eq!(ended(LAST.term, LogId { index: LAST.index + 1, ..LAST }, Tail::Cut), None);
    }
}
