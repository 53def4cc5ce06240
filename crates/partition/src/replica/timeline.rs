//! The terms of committed commands, retained after log compaction to detect forks.
//!
//! Raft assumes that the leader has everything a follower has committed. That fails if most nodes
//! were restored from older copies, and the follower may then hold the only current data. A
//! replica's timeline is therefore compared with the leader's before a snapshot replaces it or it
//! is removed. `replication` detects forks that are still visible in the log.

use bytes::Bytes;
use engine::id::LogId;
use prost::Message;

use crate::core::{LogSpace, Partition};

/// Maximum retained terms with commands. A replica that has missed more cannot be checked.
const SPANS_MAX: usize = 32;

/// Invariant: spans are ordered, and each committed command from the first span on is within its term's span.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Timeline {
    #[prost(message, repeated, tag = "1")]
    spans: Vec<Span>,
}

/// The commands of one term. The oldest span may start mid-term.
#[derive(Clone, Copy, PartialEq, Message)]
struct Span {
    #[prost(uint64, tag = "1")]
    term: u64,
    /// Indexes of the first and last command.
    #[prost(uint64, tag = "2")]
    first: u64,
    #[prost(uint64, tag = "3")]
    last: u64,
    /// Digest of the first command, which includes its time. Nodes restored from older copies reuse terms.
    #[prost(fixed64, tag = "4")]
    digest: u64,
}

impl Partition {
    /// How far this replica has committed, with its timeline.
    pub(crate) fn position(&self) -> storage::Applied {
        let LogId { term, index } = self.committed;
        storage::Applied { index, term, meta: self.timeline.encoded() }
    }

    /// Whether this replica has commands that a leader at that position has lost. The result persists until a leader
    /// has them, because the other timelines eventually drop the fork point.
    pub(crate) fn compare(&mut self, leaders: &storage::Applied) -> bool {
        let mut own = self.timeline.clone();
        for entry in self.commit_backlog.entries() {
            own.add(LogId { term: entry.id.term, index: entry.id.index }, &entry.data);
        }
        let is_forked =
            own.forks_from(leaders) || (self.has_what_leaders_lack() && !own.ends_within(leaders));
        self.forked_at = is_forked.then(|| self.group.commit());
        is_forked
    }

    /// Whether this replica can be removed without data loss, given its leader's position.
    pub fn is_spare(&mut self, leaders: &storage::Applied) -> bool {
        // After a restart the log yields committed entries only after a sync. If none will happen, use what is known.
        let known = self.commit_backlog.entries().last().map_or(self.committed.index, |entry| entry.id.index);
        let is_judged =
            known >= self.group.commit() || self.halted.is_some() || self.log_space == LogSpace::None;
        !self.compare(leaders) && !self.group.is_forked() && is_judged
    }

    /// Whether entries or a [comparison](Self::compare) have shown a fork.
    pub(crate) fn is_forked(&self) -> bool {
        self.has_what_leaders_lack() || self.group.is_forked()
    }

    /// Whether it has forked, or has a state mismatch that no quorum can resolve.
    pub fn has_state_mismatch(&self) -> bool {
        self.has_what_leaders_lack() || self.group.has_state_mismatch()
    }

    /// A leader that advances the local commit index has all earlier entries.
    fn has_what_leaders_lack(&self) -> bool {
        self.forked_at.is_some_and(|commit| commit == self.group.commit())
    }
}

impl Timeline {
    /// A checkpoint's timeline; empty if the version that wrote it stores none.
    pub(crate) fn of(stored: &storage::Applied) -> Self {
        Self::decode(&stored.meta[..]).unwrap_or_default()
    }

    /// The index of a recent term's last committed command.
    pub(super) fn last_of(&self, term: u64) -> Option<u64> {
        self.spans.iter().rfind(|span| span.term == term).map(|span| span.last)
    }

    /// For a checkpoint's `meta`.
    fn encoded(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Records the next committed entry. Empty entries are skipped, since they hold no data to lose.
    pub(super) fn add(&mut self, LogId { term, index }: LogId, command: &[u8]) {
        if command.is_empty() {
            return;
        }
        if let Some(span) = self.spans.last_mut().filter(|span| span.term == term) {
            span.last = index;
            return;
        }
        if self.spans.len() >= SPANS_MAX {
            self.spans.remove(0);
        }
        let digest = blake3::hash(command).as_bytes().first_chunk().copied().map_or(0, u64::from_le_bytes);
        self.spans.push(Span { term, first: index, last: index, digest });
    }

    /// Whether `copy` provably has different entries at these commands' indexes. Merely being older is not a fork.
    fn forks_from(&self, copy: &storage::Applied) -> bool {
        let theirs = Self::of(copy).spans;
        let is_known =
            |index| theirs.first().is_some_and(|oldest| (oldest.first..=copy.index).contains(&index));
        self.spans.iter().any(|own| {
            let same = theirs.iter().find(|span| span.term == own.term);
            let lacks = |index| is_known(index) && !same.is_some_and(|span| span.contains(index));
            let begins_otherwise =
                same.is_some_and(|span| span.first == own.first && span.digest != own.digest);
            let ends_in_another_term = own.contains(copy.index) && own.term != copy.term;
            lacks(own.first) || lacks(own.last) || begins_otherwise || ends_in_another_term
        })
    }

    /// Whether `copy` has a command of the same term at this timeline's last index.
    fn ends_within(&self, copy: &storage::Applied) -> bool {
        let theirs = Self::of(copy).spans;
        self.spans
            .last()
            .is_none_or(|own| theirs.iter().any(|it| it.term == own.term && it.contains(own.last)))
    }
}

impl Span {
    fn contains(&self, index: u64) -> bool {
        (self.first..=self.last).contains(&index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The checkpoint of a log whose first entries were `unseen`. `|` is a new term's empty entry, `.` another empty
    /// one, and a letter a command.
    fn stored(log: &str, unseen: u64) -> storage::Applied {
        let (mut timeline, mut id) = (Timeline::default(), LogId { term: 0, index: 0 });
        for entry in log.bytes() {
            id = LogId { term: id.term + u64::from(entry == b'|'), index: id.index + 1 };
            if id.index > unseen {
                timeline.add(id, Some(entry).filter(u8::is_ascii_alphabetic).as_slice());
            }
        }
        storage::Applied { index: id.index, term: id.term, meta: timeline.encoded() }
    }

    fn forks(own: &str, copy: &str) -> bool {
        Timeline::of(&stored(own, 0)).forks_from(&stored(copy, 0))
    }

    #[test]
    fn ranges_of_the_same_log_never_fork() {
        let log = "|ab.c||.d|efg.|";
        let ends = 0..=log.len();
        let all: Vec<_> =
            ends.flat_map(|end| (0..15).map(move |unseen| stored(&log[..end], unseen))).collect();
        for own in all.iter().map(Timeline::of) {
            assert_eq!(all.iter().find(|copy| own.forks_from(copy)), None, "{own:?}");
        }
    }

    #[test]
    fn a_log_that_lost_commands_is_a_fork_however_it_continued() {
        assert!(forks("|abcd", "|ab|xyz|w"), "restored to the middle of an epoch");
        assert!(forks("|ab|cd", "|ab|xyz"), "the same epoch was elected again");
        assert!(forks("|ab|cd", "|ab|.xyz"), "and began with a change of members");
        assert!(forks("|abcdefg", "|ab|x"), "it has not come as far");
        assert!(!forks("|ab||", "|ab|xyz"), "only an election is lost");
    }

    #[test]
    fn forks_before_the_retained_terms_are_not_detected() {
        let after = |terms| format!("|a{}", "|x".repeat(terms));
        assert!(forks("|ab", &after(SPANS_MAX - 1)) && !forks("|ab", &after(SPANS_MAX)));
    }
}
