//! The objects of a link other than its records. Field numbers are never reused.

use std::time::Duration;

use engine::time::{StoredTimestamp, Timestamp};

/// What a cluster reports regularly. It serves to measure lag, and never decides ownership.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Heartbeat {
    /// Taken before the indexes were read.
    #[prost(message, required, tag = "1")]
    pub at: StoredTimestamp,
    /// The archive that the indexes refer to.
    #[prost(string, tag = "2")]
    pub archive: String,
    /// By partition: the owner's last command, or the standby's last applied entry.
    #[prost(uint64, repeated, tag = "3")]
    pub indexes: Vec<u64>,
    /// Owner only, by partition: the last index that it will not upload again.
    #[prost(uint64, repeated, tag = "4")]
    pub archived: Vec<u64>,
    /// Standby only: it has every write up to this time.
    #[prost(message, optional, tag = "5")]
    pub through: Option<StoredTimestamp>,
    /// Owner only, by partition: the entries up to `archived` contain every write up to this time.
    #[prost(message, repeated, tag = "6")]
    pub archived_through: Vec<StoredTimestamp>,
    /// Standby only: the error code and the reason if it cannot follow the archive.
    #[prost(string, tag = "7")]
    pub problem: String,
    // Tag 8 is reserved.
    /// Owner only: whether log time and its clock differ, so that either may be ahead.
    #[prost(bool, tag = "9")]
    pub is_skewed: bool,
}

impl Heartbeat {
    /// The pause between two heartbeats.
    pub const EVERY: Duration = Duration::from_secs(1);
    /// The pause of a standby that has nothing new to report.
    pub const IDLE_EVERY: Duration = Duration::from_secs(5);

    /// An owner's heartbeat, corrected for a clock that is ahead.
    pub fn earlier_by(&self, ahead: Duration) -> Self {
        let earlier = |at: &StoredTimestamp| Timestamp::from(*at).minus(ahead).max(Timestamp::ZERO).into();
        Self {
            at: earlier(&self.at),
            archived_through: self.archived_through.iter().map(earlier).collect(),
            ..self.clone()
        }
    }

    /// Makes an owner's heartbeat confirm only tables that have reached these indexes. An older disk lacks the entries.
    pub fn require(&mut self, indexes: &[u64]) {
        let partitions = self.indexes.iter_mut().zip(&self.archived).zip(&mut self.archived_through);
        for (((last, archived), through), required) in partitions.zip(indexes) {
            if required > archived {
                (*last, *through) = (*required.max(last), StoredTimestamp::default());
            }
        }
    }

    /// By an owner's heartbeat: the time up to which a table that has reached `index` has every write.
    pub fn confirms(&self, partition: usize, index: u64) -> Timestamp {
        let has = |indexes: &[u64]| indexes.get(partition).is_some_and(|needed| index >= *needed);
        let archived = self.archived_through.get(partition).copied().filter(|_| has(&self.archived));
        has(&self.indexes).then_some(self.at).or(archived).map_or(Timestamp::ZERO, Timestamp::from)
    }
}

/// What a failover lost, according to the old owner.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Loss {
    /// Oldest first.
    #[prost(message, repeated, tag = "1")]
    pub requests: Vec<LostRequest>,
    /// Why more may have been lost; empty if the list is exact.
    #[prost(string, tag = "2")]
    pub note: String,
    /// False in reports of release 0.1.0, which need an attestation. Every later release sets it.
    #[prost(bool, tag = "3")]
    pub is_disk_checked: bool,
}

/// A client request that the old owner applied after the cut, or queued.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LostRequest {
    /// Its place in the archive or in a node's queue.
    #[prost(string, tag = "1")]
    pub position: String,
    /// RFC 3339.
    #[prost(string, tag = "2")]
    pub at: String,
    /// Such as `start`.
    #[prost(string, tag = "3")]
    pub kind: String,
    /// Instance or entity id.
    #[prost(string, tag = "4")]
    pub id: String,
    /// Name of the orchestration, event or operation.
    #[prost(string, tag = "5")]
    pub name: String,
}
