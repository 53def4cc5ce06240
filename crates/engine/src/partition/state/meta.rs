//! The partition's metadata row: owner, applied position and counters.
//!
//! Every entry writes it. It holds the state digest, and is the only row that the digest excludes.

use prost::Message as _;

use crate::id::{LogId, PartitionId};
use crate::partition::feed::rows::FeedHead;
use crate::partition::state::status::StatusName;
use crate::rows::{DigestRow, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// The bits of a fencing token above these hold its lineage.
pub(crate) const FENCE_LINEAGE_SHIFT: u32 = 40;

/// Where a partition keeps its state digest.
pub const DIGEST_ROW: DigestRow = DigestRow {
    read: |meta| decode::<MetaRow>(meta).digest,
    write: |meta, digest| MetaRow { digest, ..decode(meta) }.encode_to_vec().into(),
};

/// The partition's owner, applied position, counters and state digest.
#[derive(Clone, PartialEq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "fields of a stored row")]
pub(crate) struct MetaRow {
    /// The partition's number, from its `RaiseEpoch`.
    #[prost(uint32, tag = "1")]
    pub(crate) partition: u32,
    /// How many partitions the hub has; 0 until the first `RaiseEpoch`.
    #[prost(uint32, tag = "2")]
    pub(crate) partitions: u32,
    #[prost(uint64, tag = "3")]
    pub(crate) lineage: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) lease: u64,
    #[prost(string, tag = "5")]
    pub(crate) owner: String,
    /// The last applied entry and its time.
    #[prost(uint64, tag = "6")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "7")]
    pub(crate) index: u64,
    #[prost(message, optional, tag = "8")]
    pub(crate) at: Option<StoredTimestamp>,
    /// Invariant: the wrapping sum of `row_digest` over all other rows.
    #[prost(uint64, tag = "9")]
    pub(crate) digest: u64,
    /// Allocates execution and incarnation numbers. Invariant: no key holds a higher one.
    #[prost(uint64, tag = "10")]
    numbers: u64,
    #[prost(message, optional, tag = "11")]
    pub(crate) counts: Option<CountsRow>,
    /// No remembered request is older.
    #[prost(message, optional, tag = "12")]
    pub(crate) requests_since: Option<StoredTimestamp>,
    /// Total messages ever parked.
    #[prost(uint64, tag = "13")]
    pub(crate) orphans: u64,
    /// Large payloads that are stored out of line.
    #[prost(uint64, tag = "19")]
    pub(crate) payloads: u64,
    /// The feed's position; absent if it was never enabled.
    #[prost(message, optional, tag = "20")]
    pub(crate) feed: Option<FeedHead>,
    /// Invariant: the number of schedules.
    #[prost(uint64, tag = "25")]
    pub(crate) schedules: u64,
    /// The owner app. If empty, workers of any app receive work.
    #[prost(string, tag = "26")]
    pub(crate) app: String,
    /// Invariant: the number of entities that no worker can run.
    #[prost(uint64, tag = "27")]
    pub(crate) stuck_entities: u64,
    /// Whether the maintenance row exists, which saves other partitions the lookup.
    #[prost(bool, tag = "28")]
    pub(crate) has_maintenance: bool,
    /// Purges ever recorded.
    #[prost(uint64, tag = "68")]
    pub(crate) purges: u64,
    /// During a backfill, the last id that the creation indexes cover.
    #[prost(string, optional, tag = "69")]
    pub(crate) indexed_upto: Option<String>,
    /// The creation indexes cover every id.
    #[prost(bool, tag = "70")]
    pub(crate) is_indexed: bool,
    /// During a backfill, the last id that the tag index covers.
    #[prost(string, optional, tag = "71")]
    pub(crate) tags_indexed_upto: Option<String>,
    /// The tag index covers every id.
    #[prost(bool, tag = "72")]
    pub(crate) are_tags_indexed: bool,
    /// The records that a transfer has installed.
    #[prost(uint64, tag = "73")]
    pub(crate) installed: u64,
    /// The last place in the queue of unconfirmed instances that the current pass rechecks.
    #[prost(uint64, tag = "220")]
    pub(crate) recheck_upto: u64,
}

/// Instance counts by displayed status.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct CountsRow {
    #[prost(uint64, tag = "1")]
    pub(crate) pending: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) running: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) suspended: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) completed: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) failed: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) terminated: u64,
    /// Those of the above (pending or running) that no worker can take.
    #[prost(uint64, tag = "7")]
    pub(crate) stuck: u64,
    /// Those of the above whose code does not match their history.
    #[prost(uint64, tag = "8")]
    pub(crate) held: u64,
}

impl CountsRow {
    pub(crate) fn of(&mut self, status: StatusName) -> &mut u64 {
        match status {
            StatusName::Pending => &mut self.pending,
            StatusName::Running => &mut self.running,
            StatusName::Suspended => &mut self.suspended,
            StatusName::Completed => &mut self.completed,
            StatusName::Failed => &mut self.failed,
            StatusName::Terminated => &mut self.terminated,
        }
    }
}

impl MetaRow {
    /// Allocates an unused execution or incarnation number.
    pub(crate) fn take_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Allocates a fencing token higher than all earlier ones, even across a lineage change.
    pub(crate) fn take_fence(&mut self) -> u64 {
        (self.lineage << FENCE_LINEAGE_SHIFT) | self.take_number()
    }

    /// The highest allocated number.
    pub(crate) fn numbers_given(&self) -> u64 {
        self.numbers
    }

    pub(crate) fn last_at(&self) -> Timestamp {
        self.at.map_or(Timestamp::ZERO, Timestamp::from)
    }

    pub(crate) fn last(&self) -> LogId {
        LogId { term: self.term, index: self.index }
    }

    pub(crate) fn id(&self) -> PartitionId {
        PartitionId(self.partition)
    }
}
