//! Which epochs the committed commands were of: what is still known of a log that has been let go.
//!
//! Consensus trusts that a leader's rows have all that a follower has committed. After most nodes were put back to older
//! copies they do not, and the follower's may be the last. So checkpoints and copies carry a timeline, and a copy whose
//! timeline lacks a replica's commands does not replace it. Not here: forks that entries show (`replication`).

use bytes::Bytes;
use engine::id::LogId;
use prost::Message;

/// Epochs with commands that are kept. Of a replica that has missed more nothing is known.
const SPANS_MAX: usize = 32;

/// Invariant: in order, and every committed command from the first span's on is within the span of its epoch.
#[derive(Clone, PartialEq, Message)]
pub(in crate::partition) struct Timeline {
    #[prost(message, repeated, tag = "1")]
    spans: Vec<Span>,
}

/// Commands of one epoch. The oldest span may begin in the middle of it.
#[derive(Clone, Copy, PartialEq, Message)]
struct Span {
    #[prost(uint64, tag = "1")]
    term: u64,
    /// Indexes of the first and the last.
    #[prost(uint64, tag = "2")]
    first: u64,
    #[prost(uint64, tag = "3")]
    last: u64,
    /// Of the first, which has its time in it: nodes that were put back elect the same epoch once more.
    #[prost(fixed64, tag = "4")]
    digest: u64,
}

impl Timeline {
    /// That of a checkpoint; empty where a version that keeps none has written it.
    pub(in crate::partition) fn of(stored: &storage::Applied) -> Self {
        Self::decode(&stored.meta[..]).unwrap_or_default()
    }

    /// For a checkpoint's `meta`.
    pub(in crate::partition) fn encoded(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// The next entry is committed. One without a command is nothing that could be lost.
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

    /// Whether it is certain that a copy has other entries where these commands are. To be older is no fork.
    pub(in crate::partition) fn forks_from(&self, copy: &storage::Applied) -> bool {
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
}

impl Span {
    fn contains(&self, index: u64) -> bool {
        (self.first..=self.last).contains(&index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The checkpoint of a log whose first entries were `unseen`. `|` is a new epoch's empty entry, `.` another empty one,
    /// a letter a command.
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
    fn no_two_stretches_of_one_log_fork() {
        let log = "|ab.c||.d|efg.|";
        let ends = 0..=log.len();
        let all: Vec<_> =
            ends.flat_map(|end| (0..15).map(move |unseen| stored(&log[..end], unseen))).collect();
        for own in all.iter().map(Timeline::of) {
            assert_eq!(all.iter().find(|copy| own.forks_from(copy)), None, "{own:?}");
        }
    }

    #[test]
    fn a_copy_that_lacks_commands_forks_however_it_went_on() {
        assert!(forks("|abcd", "|ab|xyz|w"), "put back to the middle of an epoch");
        assert!(forks("|ab|cd", "|ab|xyz"), "the same epoch was elected again");
        assert!(forks("|ab|cd", "|ab|.xyz"), "and began with a change of members");
        assert!(forks("|abcdefg", "|ab|x"), "it has not come as far");
        assert!(!forks("|ab||", "|ab|xyz"), "only an election is lost");
    }

    #[test]
    fn of_terms_long_ago_nothing_is_known() {
        let after = |terms| format!("|a{}", "|x".repeat(terms));
        assert!(forks("|ab", &after(SPANS_MAX - 1)) && !forks("|ab", &after(SPANS_MAX)));
    }
}
