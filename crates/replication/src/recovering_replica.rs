//! Lets an operator end a replica's recovery when the peer that it needs is permanently lost.
//!
//! The log is then treated as complete, like that of a sole voter. Acknowledged entries that existed only in
//! the truncated tail and on the lost peer are gone. A wiped replica below its floor certainly lacks entries,
//! so its recovery cannot be ended this way. See `driver::recovery` for normal recovery.

use prost::Message as _;
use storage::log::Tail;
use storage::{GroupKey, GroupLog, Record};

use crate::format::{EntryBytes, StateBytes};
use crate::types::LogId;

/// A closed replica that has other voters and would open as recovering.
#[derive(Debug, Clone)]
pub struct RecoveringReplica {
    group: GroupKey,
    state: StateBytes,
    last: LogId,
}

impl RecoveringReplica {
    /// `None` if the log is unreadable, or has no recovery that an operator may end.
    pub fn of(group: GroupKey, log: &GroupLog) -> Option<Self> {
        let state = StateBytes::decoded(log.state.as_ref().filter(|_| !log.sealed)?).ok()?;
        let entry = log.entries.last().cloned().map(EntryBytes::decode).transpose().ok()?;
        let entry = entry.map(|entry| LogId { term: entry.term, index: log.last() });
        let last = entry.filter(|entry| entry.index > state.compacted_index).unwrap_or(state.compacted());
        let is_recovering = log.tail == Tail::Cut || state.unverified().lasts_at(last);
        (is_recovering && !state.unverified().is_above(last)).then_some(Self { group, state, last })
    }

    pub fn group(&self) -> GroupKey {
        self.group
    }

    /// The last intact entry.
    pub fn last(&self) -> LogId {
        self.last
    }

    /// The record that ends recovery. It preserves the term and vote.
    pub fn end(&self) -> Record {
        Record::State {
            group: self.group,
            state: StateBytes { unverified_term: 0, ..self.state.clone() }.encoded(),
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

    fn state(unverified: UnverifiedTail) -> bytes::Bytes {
        let hard = HardState { term: 5, vote: 2, commit: LAST.index, ..HardState::default() };
        StateBytes::of(&hard, &Membership::default(), LAST, unverified).encoded()
    }

    fn ended(term: u64, floor: LogId, tail: Tail) -> Option<Record> {
        let log =
            GroupLog { state: Some(state(UnverifiedTail { term, floor })), tail, ..GroupLog::default() };
        RecoveringReplica::of(GROUP, &log).as_ref().map(RecoveringReplica::end)
    }

    #[test]
    fn recovery_can_be_ended_before_or_after_a_restart_without_other_changes() {
        let sure = Some(Record::State { group: GROUP, state: state(UnverifiedTail::default()) });
        assert_eq!(ended(0, LogId::default(), Tail::Cut), sure);
        assert_eq!(ended(LAST.term, LogId::default(), Tail::Whole), sure);
        assert_eq!(ended(LAST.term - 1, LogId::default(), Tail::Whole), None, "it is over");
    }

    #[test]
    fn recovery_cannot_be_ended_below_the_floor() {
        assert_eq!(ended(LAST.term, LogId { index: LAST.index + 1, ..LAST }, Tail::Cut), None);
    }
}
