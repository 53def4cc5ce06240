//! The records written to the WAL, and the results of recovering it.
//!
//! A group's log is the result of replaying its records in order; later records override earlier ones.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use bytes::Bytes;

/// Identifies one replica's log by partition and lineage. After `Destroyed`, only the same replica may reuse
/// the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupKey {
    /// Hub id in the upper, partition id in the lower 32 bits; the catalog is 0.
    pub partition: u64,
    /// Raised by a recovery that may have lost data.
    pub lineage: u64,
    /// The replica id, which is never reused.
    pub replica: u64,
}

impl fmt::Display for GroupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (hub, partition) = (self.partition >> 32, self.partition & 0xffff_ffff);
        write!(f, "{hub}/{partition}.{}.{}", self.lineage, self.replica)
    }
}

/// One change to one group's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// Creates the group.
    Opened { group: GroupKey },
    /// Entries from index `first` on; everything the group had from there on is replaced.
    Entries {
        group: GroupKey,
        /// Index of the first entry; at most one more than the last that the group has.
        first: u64,
        /// The entries. An empty list truncates the log before `first`.
        entries: Vec<Bytes>,
    },
    /// The group's small state (vote, commit, membership); replaces the one before.
    State {
        group: GroupKey,
        /// Opaque to storage.
        state: Bytes,
    },
    /// Entries up to and including `upto` are obsolete. An index beyond the last entry means that a snapshot replaced
    /// the log; the next entry is then `upto + 1`.
    Compacted {
        group: GroupKey,
        /// The last compacted index.
        upto: u64,
    },
    /// The group accepts no more entries, but keeps those that it has.
    Sealed { group: GroupKey },
    /// Deletes the group and all its records.
    Destroyed { group: GroupKey },
}

impl Record {
    /// The group that the record is about.
    pub fn group(&self) -> GroupKey {
        match self {
            Self::Opened { group }
            | Self::Entries { group, .. }
            | Self::State { group, .. }
            | Self::Compacted { group, .. }
            | Self::Sealed { group }
            | Self::Destroyed { group } => *group,
        }
    }
}

/// Whether the WAL's tail was truncated since a group last wrote its state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Tail {
    /// Nothing was truncated.
    #[default]
    Whole,
    /// The tail was truncated as a torn write. If it was in fact durable and then corrupted, records are
    /// missing.
    Cut,
}

/// A group's recovered log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupLog {
    /// The newest state, if one was ever written.
    pub state: Option<Bytes>,
    /// The last index that is compacted away; 0 if none.
    pub compacted: u64,
    /// Index of the first entry. Invariant: `compacted + 1`.
    pub first: u64,
    /// The entries from `first` on, without gaps.
    pub entries: Vec<Bytes>,
    /// Whether the group takes no more entries.
    pub sealed: bool,
    /// Whether records may have been lost undetectably in a truncated tail.
    pub tail: Tail,
}

impl GroupLog {
    /// Index of the last entry, or of the last compacted one where there is none.
    pub fn last(&self) -> u64 {
        self.compacted + u64::try_from(self.entries.len()).unwrap_or(u64::MAX)
    }
}

/// The end of a quarantined group's log, if it was written after the last gap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SurvivingTail {
    /// Its newest state.
    pub state: Bytes,
    /// The index of the entry that was written last.
    pub index: u64,
    /// The encoded last entry.
    pub entry: Bytes,
}

/// The location and description of WAL corruption.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// The damaged segment.
    pub file: PathBuf,
    /// Offset of the first untrusted byte.
    pub offset: u64,
    /// Sequence number of the first frame that is lost.
    pub sequence: u64,
    /// A description for the operator.
    pub why: String,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {}", self.file.display(), self.offset, self.why)
    }
}

/// What was found at the end of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TailReport {
    /// The newest segment.
    pub file: PathBuf,
    /// Where the next frame goes.
    pub offset: u64,
    /// Sequence number of the last frame that was kept; 0 in a new log.
    pub sequence: u64,
    /// Bytes truncated as a torn write.
    pub torn_bytes: u64,
}

/// Whether every group of the log is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Roster {
    /// Each group is listed, as good or as quarantined.
    Complete,
    /// A damaged place may have held the only records of a group that is not listed.
    GroupsMayBeMissing,
}

/// The result of opening the WAL.
#[derive(Debug)]
pub struct Recovered {
    /// The intact groups.
    pub groups: BTreeMap<GroupKey, GroupLog>,
    /// The groups that lost records, or cannot be proven not to have.
    pub quarantined: BTreeMap<GroupKey, Damage>,
    /// The end of each quarantined group's log, where known.
    pub remains: BTreeMap<GroupKey, SurvivingTail>,
    /// Quarantined groups that lost only obsolete records, with their logs: see [`super::Wal::salvage`].
    pub salvageable: BTreeMap<GroupKey, GroupLog>,
    /// Every damaged place, whether or not its groups are known.
    pub damage: Vec<Damage>,
    /// Whether a damaged place may have held the only records of a group that is not listed.
    pub roster: Roster,
    /// The end of the log.
    pub tail: TailReport,
    /// Whether the log ends with a clean shutdown.
    pub was_clean: bool,
}

/// Settings of the WAL.
#[derive(Debug, Clone)]
pub struct Options {
    /// Size of a preallocated segment; a larger single append gets a larger segment.
    pub segment_bytes: u64,
    /// Bytes of records in one frame, at most 1 MiB.
    pub frame_bytes_max: usize,
    /// Bytes of one append, at most.
    pub append_bytes_max: usize,
    /// Ordinal of a new log's first segment, at least 1. It must be unguessable, because it distinguishes
    /// real frames from imitations inside user payloads.
    pub first_ordinal: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 8 << 20,
            frame_bytes_max: 1 << 20,
            append_bytes_max: 40 << 20,
            first_ordinal: 1,
        }
    }
}

impl Options {
    /// Small segments and frames, so that a simulation sees rolling and recycling often.
    pub fn small() -> Self {
        Self { segment_bytes: 16 << 10, frame_bytes_max: 2 << 10, ..Self::default() }
    }
}

/// Counters since the log was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Syncs of segments.
    pub syncs: u64,
    /// Bytes of frames written.
    pub bytes: u64,
    /// Frames written.
    pub frames: u64,
    /// Appends accepted.
    pub appends: u64,
    /// Segments reclaimed.
    pub recycled: u64,
    /// Bytes carried forward out of recycled segments.
    pub carried_bytes: u64,
    /// The oldest segment, while a live record in it is unreadable. Neither it nor later segments can be reclaimed.
    pub unreadable: Option<u64>,
    /// Segments in use now, the spare one not counted.
    pub segments: u64,
}
