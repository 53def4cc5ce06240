//! App lease commands. Part of the log format.

use crate::catalog::lease::record::LeasePolicy;
use crate::id::LogId;
use crate::partition::view::OpenWork;

/// Starts a lease move.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MoveLease {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The lease version that the decision was based on.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The target site.
    #[prost(string, tag = "3")]
    pub to: String,
    /// Determines whether the move is allowed, and which moves it may supersede.
    #[prost(enumeration = "crate::partition::feed::command::LeaseCause", tag = "4")]
    pub cause: i32,
    /// The requester's name.
    #[prost(string, tag = "5")]
    pub by: String,
    /// Random id of this attempt; a retry gets the same reply. Empty inherits the id of the superseded move.
    #[prost(string, tag = "6")]
    pub operation: String,
    /// The move's timeout; 0 for none.
    #[prost(uint32, tag = "7")]
    pub seconds_max: u32,
    /// The highest epoch known in any partition, if it exceeds the lease's.
    #[prost(uint64, tag = "8")]
    pub epoch_known: u64,
    /// The target app; empty for any app. If absent, the target of the move in progress, or else the current app.
    #[prost(string, optional, tag = "9")]
    pub app: Option<String>,
    /// Refines the cause. From cluster version 5 on.
    #[prost(enumeration = "super::MoveReason", tag = "125")]
    pub reason: i32,
}

/// Completes a move once every partition has its epoch.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GrantLease {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The move's epoch.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// The target site, because a restored catalog may since have issued the epoch to another.
    #[prost(string, tag = "3")]
    pub to: String,
    /// The hub's pause in milliseconds, as observed by the lease controller.
    #[prost(uint64, optional, tag = "4")]
    pub pause_ms: Option<u64>,
    /// The target app.
    #[prost(string, tag = "5")]
    pub app: String,
    /// The work in progress at that time, if every partition reported it.
    #[prost(message, optional, tag = "6")]
    pub open: Option<OpenWork>,
    /// Each partition's log position at that time, in order. Empty unless every partition reported it.
    #[prost(message, repeated, tag = "7")]
    pub positions: Vec<LogPosition>,
}

/// A position in a partition's log.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LogPosition {
    /// The entry's Raft term.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The entry's index.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

impl From<LogId> for LogPosition {
    fn from(id: LogId) -> Self {
        Self { term: id.term, index: id.index }
    }
}

/// Records that the owner site is down and keeps the lease, or has recovered.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NoteOwner {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The lease version that the decision was based on.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Whether the owner site is down.
    #[prost(bool, tag = "3")]
    pub is_gone: bool,
}

/// Proposes a failback for approval, or approves it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NoteReturn {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The lease version that the decision was based on.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Whether it is approved; otherwise it is proposed.
    #[prost(bool, tag = "3")]
    pub is_approved: bool,
    /// The actor's name.
    #[prost(string, tag = "4")]
    pub by: String,
}

/// Replaces a hub's lease policy.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetLeasePolicy {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The lease version that the decision was based on.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The whole new policy.
    #[prost(message, required, tag = "3")]
    pub policy: LeasePolicy,
    /// Sites named by the previous policy need not have nodes. From cluster version 4 on.
    #[prost(bool, tag = "4")]
    pub keeps_sites: bool,
}
