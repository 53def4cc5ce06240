//! Log format of maintenance commands. Field numbers are never reused.

use super::BackupConfig;
use super::{PeerRecovered, RecoverLineage, ResolveParked};
use crate::partition::command::Command;
use crate::partition::erasure::Erase;
use crate::time::StoredTimestamp;

/// A command that a frozen partition accepts too. Every operation is safe to repeat.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Maintain {
    /// The leader's state digest just before this entry. `apply` ignores it; a replay of the archive checks it.
    #[prost(fixed64, optional, tag = "1")]
    pub digest: Option<u64>,
    /// Absent if a later version wrote the entry.
    #[prost(oneof = "Operation", tags = "2, 3, 4, 5, 6, 7, 8, 9, 100, 101, 102")]
    pub operation: Option<Operation>,
}

/// The change that a [`Maintain`] command makes.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Operation {
    /// Adds a freeze reason.
    #[prost(string, tag = "2")]
    Freeze(String),
    /// Clears one freeze reason.
    #[prost(string, tag = "3")]
    Thaw(String),
    /// Starts, redirects or stops archiving, unless a newer configuration arrived first.
    #[prost(message, tag = "4")]
    Configure(BackupConfig),
    /// Records an upload, by compare-and-swap on [`ArchiveProgress::version`].
    #[prost(message, tag = "5")]
    Progress(ArchiveProgress),
    /// Asks the leader to upload now.
    #[prost(message, tag = "6")]
    Barrier(Barrier),
    /// Starts a new lineage. Applied to staged tables only, never proposed.
    #[prost(message, tag = "7")]
    Adopt(AdoptLineage),
    /// Ends the freeze of an import or a resize. From cluster version 7 on.
    #[prost(message, tag = "8")]
    Retire(Retire),
    /// Starts or continues an erasure. From cluster version 7 on.
    #[prost(message, tag = "9")]
    Erase(Erase),
    /// Starts a new lineage for this partition alone. Applied to staged tables only, never proposed.
    #[prost(message, tag = "100")]
    Recover(RecoverLineage),
    /// Moves the channels with recovered partitions to their new lineage.
    #[prost(message, tag = "101")]
    PeerRecovered(PeerRecovered),
    /// Resends or drops a message that a recovery parked.
    #[prost(message, tag = "102")]
    ResolveParked(ResolveParked),
}

impl From<Operation> for Command {
    fn from(operation: Operation) -> Self {
        Self::Maintain(Maintain { digest: None, operation: Some(operation) })
    }
}

/// Clears a freeze reason, and ignores it from then on: the job that sets it may have a command in flight.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Retire {
    /// The reason.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// A reason to set in its place, or empty.
    #[prost(string, tag = "2")]
    pub successor: String,
}

/// Marks a point in the log: once this entry is restorable, so is everything acknowledged before it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Barrier {
    /// Also take a new snapshot.
    #[prost(bool, tag = "1")]
    pub snapshot: bool,
}

/// Moves a partition and all its message channels to a new lineage, and freezes it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AdoptLineage {
    /// The same for every partition of the hub.
    #[prost(uint64, tag = "1")]
    pub lineage: u64,
    /// App lease epoch, above that of every partition.
    #[prost(uint64, tag = "2")]
    pub lease: u64,
    /// The site that holds the app lease.
    #[prost(string, tag = "3")]
    pub owner: String,
    /// The pinned app, or empty.
    #[prost(string, tag = "4")]
    pub app: String,
}

/// Everything that a new leader needs to resume archiving.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ArchiveProgress {
    /// Index of the entry that stored this value.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// Highest log index that needs no upload any more. Compaction must not pass it.
    #[prost(uint64, tag = "2")]
    pub upto: u64,
    /// First index of the current run of contiguous segments; 0 before the first run. A gap starts a new run.
    #[prost(uint64, tag = "3")]
    pub run: u64,
    /// Log time at `upto`.
    #[prost(message, required, tag = "4")]
    pub at: StoredTimestamp,
    /// By partition: the highest index there on which an entry up to `upto` may depend.
    #[prost(uint64, repeated, tag = "5")]
    pub depends: Vec<u64>,
    /// Index of the newest snapshot. The current run is restorable only if this is at least `run`.
    #[prost(uint64, tag = "6")]
    pub snapshot: u64,
    /// Log time when that snapshot was complete.
    #[prost(message, required, tag = "7")]
    pub snapshot_at: StoredTimestamp,
    /// Uncompressed size of that snapshot.
    #[prost(uint64, tag = "8")]
    pub snapshot_bytes: u64,
    /// Uncompressed log bytes uploaded since that snapshot.
    #[prost(uint64, tag = "9")]
    pub log_bytes: u64,
    /// How often entries were dropped before they were uploaded.
    #[prost(uint64, tag = "10")]
    pub gaps: u64,
    /// Set while the current run has no snapshot: writes since this time cannot be restored.
    #[prost(message, optional, tag = "11")]
    pub exposed_since: Option<StoredTimestamp>,
    /// Why uploads fail; empty while they succeed.
    #[prost(string, tag = "12")]
    pub error: String,
    /// The archive has a fork marker. Archiving has stopped permanently.
    #[prost(bool, tag = "13")]
    pub is_forked: bool,
    /// The last barrier when `error` was recorded. A caller who waits at a later one expects another attempt.
    #[prost(uint64, tag = "14")]
    pub failed_barrier: u64,
    /// Those that the archive does not record yet. Empty before cluster version [`ClockSkew::SINCE`].
    #[prost(message, repeated, tag = "15")]
    pub skews: Vec<ClockSkew>,
}

impl ArchiveProgress {
    /// Whether an archived snapshot precedes the entries that are uploaded now.
    pub fn has_snapshot(&self) -> bool {
        self.snapshot >= self.run.max(1)
    }
}

/// A difference between log time and a leader's clock.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ClockSkew {
    /// Log time.
    #[prost(message, required, tag = "1")]
    pub log: StoredTimestamp,
    /// The clock at the same moment.
    #[prost(message, required, tag = "2")]
    pub clock: StoredTimestamp,
}

impl ClockSkew {
    /// The first cluster version whose replicas all store it.
    pub const SINCE: u32 = 6;
}
