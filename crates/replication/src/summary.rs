//! A description of a replica's log without its commands, for diagnosing and recovering from quorum loss.

use crate::format::UnverifiedTail;
use crate::log_store::LogStore;
use crate::membership::Membership;
use crate::types::LogId;

/// What a replica's log holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSummary {
    /// The current term.
    pub term: u64,
    /// The highest index known to be committed.
    pub commit: u64,
    /// The log holds the entries after this one.
    pub compacted: LogId,
    /// The last entry; `compacted` if there is none.
    pub last: LogId,
    /// The first entry of each term after `compacted`.
    pub terms: Vec<LogId>,
    /// By index: the membership at `compacted`, then the result of every change, committed or not.
    pub memberships: Vec<(u64, Membership)>,
    /// Whether the replica may have lost entries that it acknowledged.
    pub is_recovering: bool,
}

impl LogSummary {
    pub(crate) fn of(store: &LogStore, unverified: UnverifiedTail) -> Self {
        Self {
            term: store.hard.term,
            commit: store.hard.commit,
            compacted: store.compacted(),
            last: store.last(),
            terms: store.term_starts(),
            memberships: store.memberships(),
            is_recovering: unverified.lasts_at(store.last()),
        }
    }
}
