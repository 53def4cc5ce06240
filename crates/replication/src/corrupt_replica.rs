//! Replicas whose log has provably lost something, where no leader is there to replace them.
//!
//! A suspect takes no part: it neither votes nor acknowledges. Where the end of its log is whole it knows its term and its
//! last entry. A candidate with a state whose log is at least as far has all that the suspect could have helped to
//! commit; once one asks for its vote, the suspect may give up what it has and begin *blank*, under its own number
//! ([`crate::Group::open_blank`]). It is in doubt then, and votes for nobody below its *floor*, the last entry that it
//! had (`driver::recovery`). After Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018.
//!
//! Not here: finding damage (`storage`), and replacing a replica where the others have a leader (the caller).

use bytes::Bytes;
use prost::Message as _;
use storage::{GroupKey, Remains};

use crate::format::{EntryBytes, StateBytes, UnverifiedTail};
use crate::types::{LogId, ReplicaId};
use crate::wire::{self, Heard};

/// What a damaged replica still knows of itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CorruptReplica {
    group: GroupKey,
    pub(crate) doubt: UnverifiedTail,
}

impl CorruptReplica {
    /// From how its log ended; `None`: that cannot be read.
    pub fn of(group: GroupKey, remains: &Remains) -> Option<Self> {
        let state = StateBytes::decoded(&remains.state).ok()?;
        let entry = EntryBytes::decode(remains.entry.clone()).ok()?;
        let last = LogId { term: entry.term, index: remains.index };
        // Another replica's state may have taken the log's place since, and it may have been blank before.
        let floor = last.max(state.compacted()).max(state.doubt().floor);
        Some(Self { group, doubt: UnverifiedTail { term: state.term.max(floor.term), floor } })
    }

    /// The last entry that it had.
    pub fn floor(&self) -> LogId {
        self.doubt.floor
    }

    /// Whether a message for it shows that the replica `from` has no leader, and all that this one had.
    pub fn is_covered_by(&self, from: ReplicaId, message: Bytes) -> bool {
        let Ok(Heard::Consensus(incoming)) = wire::decode(self.group, from, message) else { return false };
        // A witness has no state to give.
        !from.is_witness() && incoming.candidacy().is_some_and(|last| last >= self.doubt.floor)
    }
}
