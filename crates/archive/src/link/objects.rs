//! The objects of a link other than its records. Field numbers are never reused.

use engine::partition::command::Moment;

/// What a cluster reports every second. It serves to measure lag, and never decides ownership.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Heartbeat {
    /// Taken before the indexes were read.
    #[prost(message, required, tag = "1")]
    pub at: Moment,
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
    pub through: Option<Moment>,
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
