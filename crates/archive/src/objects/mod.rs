//! The contents of archive objects, format 1. Field numbers are never reused.

mod frontier;

use bytes::Bytes;
use engine::catalog::backup::{Record, SetBackup};
use engine::catalog::{CreateCredential, CreateHub};
use engine::partition::maintenance::EntryHeader;
use engine::time::{StoredTimestamp, Timestamp};

pub(crate) use frontier::Stamp;
pub use frontier::{Frontier, Mark};

/// Row bytes in a snapshot page.
pub const PAGE_BYTES: usize = 4 << 20;

/// Identifies an archive and defines its hub.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Descriptor {
    /// The archive's random id.
    #[prost(string, tag = "1")]
    pub archive: String,
    /// Backup id of the cluster that writes it.
    #[prost(string, tag = "2")]
    pub cluster: String,
    /// The hub's lineage.
    #[prost(uint64, tag = "3")]
    pub lineage: u64,
    /// Name, partition count and policies. The token key, the placements and the subscriptions are left out.
    #[prost(message, required, tag = "4")]
    pub hub: CreateHub,
    /// When the archive was started.
    #[prost(message, required, tag = "5")]
    pub started: StoredTimestamp,
    /// Retention period.
    #[prost(uint32, tag = "6")]
    pub keep_days: u32,
    /// The highest lineage that a recovery has given one of the partitions; 0 if none has.
    #[prost(uint64, tag = "100")]
    pub recovered_lineage: u64,
    /// A second copy of the archive's first history record, in case the store loses that.
    #[prost(message, optional, boxed, tag = "102")]
    pub founding: Option<Box<RecordCopy>>,
    /// The hub's pending fences, which its next owner inherits.
    #[prost(message, repeated, tag = "103")]
    pub fences: Vec<engine::catalog::backup::PendingFence>,
    /// The writer's `backup.interval`, which determines how soon it notices a takeover; 0 before cluster version 7.
    #[prost(uint64, tag = "104")]
    pub interval_ms: u64,
    /// The hub's encoded subscriptions, whose URLs may be secret. Unlike the other fields, they are encrypted if the
    /// location has a key. [`crate::Bucket::with_subscriptions`] moves them into `hub`.
    #[prost(bytes = "bytes", optional, tag = "105")]
    pub subscriptions: Option<Bytes>,
}

/// A history record outside its history.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RecordCopy {
    /// The history's id.
    #[prost(string, tag = "1")]
    pub history: String,
    /// The record.
    #[prost(message, required, tag = "2")]
    pub record: Record,
}

/// The definitions that a cluster restore imports.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CatalogSnapshot {
    /// Backup id of the cluster.
    #[prost(string, tag = "1")]
    pub cluster: String,
    /// When it was taken.
    #[prost(message, required, tag = "2")]
    pub at: StoredTimestamp,
    /// Number of the last audit event.
    #[prost(uint64, tag = "3")]
    pub audit_number: u64,
    /// Hash of that event.
    #[prost(bytes = "bytes", tag = "4")]
    pub audit_hash: Bytes,
    /// Every hub that is not deleted.
    #[prost(message, repeated, tag = "5")]
    pub hubs: Vec<CatalogHub>,
    /// Credentials, with the hashes of their secrets.
    #[prost(message, repeated, tag = "6")]
    pub credentials: Vec<CreateCredential>,
    /// The cluster's default backup.
    #[prost(message, optional, tag = "7")]
    pub default_backup: Option<SetBackup>,
    /// The change lock and the approval rule.
    #[prost(message, required, tag = "8")]
    pub settings: engine::catalog::SetClusterSettings,
    /// The commands that import the current version of each hosted service.
    #[prost(message, repeated, tag = "140")]
    pub services: Vec<engine::catalog::services::ChangeService>,
}

/// A hub in a [`CatalogSnapshot`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct CatalogHub {
    /// Its name at the time.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Where it is backed up; empty if nowhere.
    #[prost(string, tag = "2")]
    pub url: String,
    /// Its archive id.
    #[prost(string, tag = "3")]
    pub archive: String,
    /// The backup that it was restored from, which stands in until its first thaw.
    #[prost(message, optional, tag = "4")]
    pub origin: Option<engine::catalog::backup::Origin>,
}

impl CatalogHub {
    /// Whether it has an archive, or the backup that it was restored from stands in for one.
    pub fn has_backup(&self) -> bool {
        !self.url.is_empty() || self.origin.as_ref().is_some_and(|it| it.supersedes)
    }
}

/// A committed Raft entry. Its index follows from its position in the segment.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LogEntry {
    /// Raft term.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The encoded command; empty for Raft's own entries.
    #[prost(bytes = "bytes", tag = "2")]
    pub data: Bytes,
}

/// Consecutive log entries, named by the index of the first.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Segment {
    /// First index of the run of contiguous segments that this one belongs to.
    #[prost(uint64, tag = "1")]
    pub run: u64,
    /// Log time before the first entry.
    #[prost(message, required, tag = "2")]
    pub at: StoredTimestamp,
    /// By partition: the highest index there on which an earlier entry may depend.
    #[prost(uint64, repeated, tag = "3")]
    pub depends: Vec<u64>,
    /// At least one.
    #[prost(message, repeated, tag = "4")]
    pub entries: Vec<LogEntry>,
    /// In the first segment after a gap: the head that the new run is about to replace.
    #[prost(message, optional, tag = "5")]
    pub previous_head: Option<Head>,
    /// Absent in segments of release 0.1.0.
    #[prost(message, optional, tag = "6")]
    pub tally: Option<Tally>,
    /// Release 0.1.0 writes none, and ignores it.
    #[prost(message, optional, tag = "7")]
    pub frontier: Option<Frontier>,
}

/// Sums up the contiguous segments before one, so that a listing shows whether they are all there.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Tally {
    /// First index of the first segment that is counted.
    #[prost(uint64, tag = "1")]
    pub origin: u64,
    /// Number of segments.
    #[prost(uint64, tag = "2")]
    pub count: u64,
    /// Their size as written.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
}

impl Tally {
    pub(crate) fn plus(self, count: u64, bytes: u64) -> Self {
        Self { count: self.count.saturating_add(count), bytes: self.bytes.saturating_add(bytes), ..self }
    }

    /// Whether `count` listed segments of `bytes` in all account for the difference to `later`.
    pub(crate) fn leads_to(self, later: Self, count: u64, bytes: u64) -> bool {
        let listed = self.plus(count, bytes);
        (listed.origin, listed.count) == (later.origin, later.count) && listed.bytes >= later.bytes
    }
}

/// The place in the log of a segment that was written or read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    pub(crate) first: u64,
    /// The index of its last entry.
    pub last: u64,
    /// The object's size as written.
    pub(crate) bytes: u64,
    pub(crate) tally: Option<Tally>,
    /// The size of its entries.
    pub entry_bytes: u64,
}

impl Extent {
    pub(crate) fn of(first: u64, segment: &Segment, bytes: u64) -> Self {
        let entry_bytes = segment.entries.iter().map(|it| it.data.len() as u64).sum();
        Self {
            first,
            last: first + segment.entries.len() as u64 - 1,
            bytes,
            tally: segment.tally,
            entry_bytes,
        }
    }

    pub(crate) fn next_tally(self) -> Option<Tally> {
        self.tally.map(|it| it.plus(1, self.bytes))
    }
}

/// Advances a log time and a dependency vector over one entry.
pub(crate) fn advance(at: &mut Timestamp, depends: &mut [u64], header: &EntryHeader) {
    *at = header.at.map_or(*at, |time| (*at).max(time.into()));
    if let Some((partition, index)) = header.dependency()
        && let Some(highest) = depends.get_mut(partition.0 as usize)
    {
        *highest = index.max(*highest);
    }
}

/// Completes a snapshot. It is written after its pages and named by the snapshot's log index.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Manifest {
    /// Raft term at that index.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// Names of the pages, in key order.
    #[prost(string, repeated, tag = "2")]
    pub pages: Vec<String>,
    /// Size of all pages as stored.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// Number of rows.
    #[prost(uint64, tag = "4")]
    pub rows: u64,
    /// Sum of the rows' checksums.
    #[prost(fixed64, tag = "5")]
    pub checksum: u64,
}

/// Rows of a snapshot, in key order.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Page {
    /// One per row.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub keys: Vec<Bytes>,
    /// One per key.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub values: Vec<Bytes>,
}

/// An idle leader's statement that the archive was complete at a time.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Head {
    /// The last archived index. It also reveals a deleted last segment.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Log time of the quorum read that found nothing more to upload.
    #[prost(message, required, tag = "2")]
    pub through: StoredTimestamp,
    /// Release 0.1.0 writes none, and ignores it.
    #[prost(message, optional, tag = "3")]
    pub frontier: Option<Frontier>,
}

/// The outcome of the last verification.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Verification {
    /// When it ran.
    #[prost(message, required, tag = "1")]
    pub at: StoredTimestamp,
    /// Empty if it passed.
    #[prost(string, tag = "2")]
    pub error: String,
    /// Time of the last cut that passed. Retention never deletes what this cut needs.
    #[prost(message, optional, tag = "3")]
    pub verified: Option<StoredTimestamp>,
}

/// Records that a restored cluster has taken over the archive's hub.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Claim {
    /// Identifies the restored hub, so that it can repeat its own claim.
    #[prost(string, tag = "1")]
    pub by: String,
    /// When the restored hub was thawed.
    #[prost(message, required, tag = "2")]
    pub at: StoredTimestamp,
}

/// Records that a cluster's catalog was recovered offline, so that the nodes declared dead stop if they return.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ClusterRecovery {
    /// The plan's id.
    #[prost(string, tag = "1")]
    pub plan: String,
    /// The catalog's new lineage.
    #[prost(uint64, tag = "2")]
    pub lineage: u64,
    /// When the plan was made.
    #[prost(message, required, tag = "3")]
    pub at: StoredTimestamp,
    /// The ids of the nodes that continue.
    #[prost(uint64, repeated, tag = "4")]
    pub survivors: Vec<u64>,
    /// Nodes with higher ids joined after the recovery.
    #[prost(uint64, tag = "5")]
    pub last_node: u64,
    /// The id under which the cluster stores catalog snapshots; empty if it stores none.
    #[prost(string, tag = "6")]
    pub backup_cluster: String,
    /// The last audit event that the recovered catalog shares with the lost one.
    #[prost(uint64, tag = "7")]
    pub audit_number: u64,
    /// Whether it also expels nodes that no longer back up to this location. Release 0.1.0 did not set it.
    #[prost(bool, tag = "8")]
    pub reaches_former_users: bool,
}

impl ClusterRecovery {
    /// Whether the cluster continued without this node.
    pub fn expels(&self, node: u64) -> bool {
        node <= self.last_node && !self.survivors.contains(&node)
    }
}
