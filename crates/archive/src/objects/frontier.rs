//! The evidence that the segments of different partitions come from one copy of a cluster.
//!
//! Before a leader writes a segment or a head, it sends its [`Mark`] to the other nodes and receives theirs. The object
//! carries the resulting [`Frontier`]. A mark names only entries that its copy has committed, so whatever one frontier
//! covers belongs to one copy. Of any uploads of one copy, the last to exchange marks covers the others.

use engine::partition::maintenance::ArchiveProgress;
use engine::time::{StoredTimestamp, Timestamp};
use prost::Message;

use super::{LogEntry, Segment};

/// If an older attempt turns out to have succeeded, the leader's next head covers it.
const ATTEMPTS_MAX: usize = 8;

/// The part of one partition's archived log that a copy of the cluster has committed. The default covers nothing.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Mark {
    /// The copy has written or compared the segments up to this index.
    #[prost(uint64, tag = "1")]
    pub upto: u64,
    /// Its current run.
    #[prost(uint64, tag = "2")]
    pub run: u64,
    /// The fingerprints of its attempts to write the next segment.
    #[prost(fixed64, repeated, tag = "3")]
    pub attempts: Vec<u64>,
    /// It has no command after `upto` that is older than this.
    #[prost(message, required, tag = "4")]
    pub through: StoredTimestamp,
}

impl Mark {
    /// `progress` and the entries of the `next` segment, if any, must be committed.
    pub fn new(progress: &ArchiveProgress, next: &[LogEntry]) -> Self {
        Self {
            upto: progress.upto,
            run: progress.run,
            attempts: Vec::from_iter((!next.is_empty()).then(|| fingerprint(next))),
            through: if progress.upto >= progress.run { progress.at } else { StoredTimestamp::default() },
        }
    }

    /// Adds another mark of the same copy.
    pub fn absorb(&mut self, other: &Self) {
        if other.upto > self.upto {
            (self.upto, self.attempts) = (other.upto, Vec::new());
        }
        if other.upto == self.upto {
            self.attempts.retain(|it| !other.attempts.contains(it));
            self.attempts.extend(&other.attempts);
            self.attempts.drain(..self.attempts.len().saturating_sub(ATTEMPTS_MAX));
        }
        self.run = self.run.max(other.run);
        self.through = Timestamp::from(self.through).max(other.through.into()).into();
    }

    /// Whether it covers every segment that another mark of the same copy does.
    pub fn includes(&self, other: &Self) -> bool {
        let has_attempts =
            self.upto == other.upto && other.attempts.iter().all(|it| self.attempts.contains(it));
        self.run >= other.run && (self.upto > other.upto || has_attempts)
    }

    /// A segment of release 0.1.0 was never announced, and counts as every copy's.
    pub(crate) fn covers(&self, segment: &Stamp) -> bool {
        let is_attempt = segment.first - 1 == self.upto && self.attempts.contains(&segment.fingerprint);
        segment.frontier.is_none() || (segment.run <= self.run && (segment.last <= self.upto || is_attempt))
    }
}

/// What a node knows of its own cluster's uploads to an archive.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Frontier {
    /// By partition.
    #[prost(message, repeated, tag = "1")]
    pub marks: Vec<Mark>,
    /// The start of the oldest process that has contributed. Nodes that merely lose contact keep the same value.
    #[prost(message, required, tag = "2")]
    pub origin: StoredTimestamp,
}

impl Frontier {
    /// The frontier of a process that knows nothing yet.
    pub fn new(partitions: u32, started: Timestamp) -> Self {
        Self { marks: vec![Mark::default(); partitions as usize], origin: started.into() }
    }

    /// Whether it [includes](Mark::includes) one mark for each partition.
    pub fn includes(&self, marks: &[Mark]) -> bool {
        self.marks.len() == marks.len()
            && self.marks.iter().zip(marks).all(|(own, other)| own.includes(other))
    }

    /// Adds what another node of the same copy knows.
    pub fn absorb(&mut self, other: &Self) {
        self.marks.iter_mut().zip(&other.marks).for_each(|(own, other)| own.absorb(other));
        self.origin = Timestamp::from(self.origin).min(other.origin.into()).into();
    }
}

/// Identifies a segment, and holds its writer's frontier.
#[derive(Debug, Clone)]
pub(crate) struct Stamp {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) run: u64,
    fingerprint: u64,
    pub(crate) frontier: Option<Frontier>,
}

impl Stamp {
    pub(crate) fn of(first: u64, segment: &Segment) -> Self {
        Self {
            first,
            last: first + segment.entries.len() as u64 - 1,
            run: segment.run,
            fingerprint: fingerprint(&segment.entries),
            frontier: segment.frontier.clone(),
        }
    }
}

fn fingerprint(entries: &[LogEntry]) -> u64 {
    let (mut hasher, mut bytes) = (blake3::Hasher::new(), [0; 8]);
    for LogEntry { term, data } in entries {
        hasher.update(&term.to_be_bytes()).update(&(data.len() as u64).to_be_bytes()).update(data);
    }
    hasher.finalize_xof().fill(&mut bytes);
    u64::from_be_bytes(bytes)
}
