//! Recovery of replicas that provably lost log data, when there is no leader to replace them.
//!
//! A corrupt replica neither votes nor acknowledges. If the end of its log is intact, it knows its term and
//! last entry. A non-witness candidate whose log is at least as up to date has everything that the replica
//! could have helped to commit. Once such a candidate requests its vote, the replica may wipe its data and
//! resync under the same id ([`crate::Group::open_wiped`]). It is then recovering, and votes for no candidate
//! below its *floor*, its former last entry (`driver::recovery`).
//!
//! Based on Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018.

use bytes::Bytes;
use prost::Message as _;
use storage::{GroupKey, SurvivingTail};

use crate::format::{EntryBytes, StateBytes, UnverifiedTail};
use crate::types::{LogId, ReplicaId};
use crate::wire::{self, Inbound};

/// The term and last entry of a replica whose log is corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CorruptReplica {
    group: GroupKey,
    pub(crate) unverified: UnverifiedTail,
}

impl CorruptReplica {
    /// Reads the end of the corrupt log; `None` if it cannot be decoded.
    pub fn of(group: GroupKey, remains: &SurvivingTail) -> Option<Self> {
        let state = StateBytes::decoded(&remains.state).ok()?;
        let entry = EntryBytes::decode(remains.entry.clone()).ok()?;
        let last = LogId { term: entry.term, index: remains.index };
        // A snapshot may have replaced the log since, or the replica may have been wiped before.
        let floor = last.max(state.compacted()).max(state.unverified().floor);
        Some(Self { group, unverified: UnverifiedTail { term: state.term.max(floor.term), floor } })
    }

    /// The last entry that it had.
    pub fn floor(&self) -> LogId {
        self.unverified.floor
    }

    /// Whether the message shows that `from` is a candidate whose log covers this replica's.
    pub fn is_covered_by(&self, from: ReplicaId, message: Bytes) -> bool {
        let Ok(Inbound::Consensus(incoming)) = wire::decode(self.group, from, message) else { return false };
        // A witness cannot provide a snapshot.
        !from.is_witness() && incoming.candidacy().is_some_and(|last| last >= self.unverified.floor)
    }
}
