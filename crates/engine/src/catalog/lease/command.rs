//! App lease commands. Part of the log format.

use crate::catalog::lease::record::LeasePolicy;
use crate::id::LogId;

/// Starts a lease move.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MoveLease {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The version of the lease that this was decided on.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The site.
    #[prost(string, tag = "3")]
    pub to: String,
    /// Why; decides what may be moved, and over which other move.
    #[prost(enumeration = "super::LeaseCause", tag = "4")]
    pub cause: i32,
    /// The requester's name.
    #[prost(string, tag = "5")]
    pub by: String,
    /// Random, of this attempt: the same again has the same answer. Empty: that of the move whose place
    /// this one takes.
    #[prost(string, tag = "6")]
    pub operation: String,
    /// How long it may take; 0: as long as it takes.
    #[prost(uint32, tag = "7")]
    pub seconds_max: u32,
    /// The highest epoch that some partition is known to have, where that is above what the lease says.
    #[prost(uint64, tag = "8")]
    pub epoch_known: u64,
    /// The app that is to have it, empty for every app; absent: the one that has it, or would where
    /// a move is under way.
    #[prost(string, optional, tag = "9")]
    pub app: Option<String>,
    /// Refines the cause. From edition 5 on.
    #[prost(enumeration = "super::MoveReason", tag = "125")]
    pub reason: i32,
}

/// Ends a move: every partition has its epoch.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GrantLease {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The move's epoch.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// Where it went: a catalog that was restored may have given the epoch to another site since.
    #[prost(string, tag = "3")]
    pub to: String,
    /// The hub's pause in milliseconds, as observed by the lease controller.
    #[prost(uint64, optional, tag = "4")]
    pub pause_ms: Option<u64>,
    /// To which app.
    #[prost(string, tag = "5")]
    pub app: String,
    /// What was under way in its partitions then, if all of them have said so.
    #[prost(message, optional, tag = "6")]
    pub open: Option<OpenWork>,
    /// How far the log of each partition was then, in order; none, if some have not said so.
    #[prost(message, repeated, tag = "7")]
    pub positions: Vec<LogPosition>,
}

/// A place in a partition's log.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LogPosition {
    /// The consensus term of its entry.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The number of its entry.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

impl From<LogId> for LogPosition {
    fn from(id: LogId) -> Self {
        Self { term: id.term, index: id.index }
    }
}

/// What is under way in a hub: after a loss, activities that may run again and timers that are set
/// again.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OpenWork {
    /// Activities without a result.
    #[prost(uint64, tag = "1")]
    pub activities: u64,
    /// Timers that have not fired.
    #[prost(uint64, tag = "2")]
    pub timers: u64,
}

/// Says that a lease stays at a site that is gone, or that its site is back.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NoteOwner {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The version of the lease that this was decided on.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Whether the owner's site is gone.
    #[prost(bool, tag = "3")]
    pub is_gone: bool,
}

/// Proposes a failback for approval, or approves it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NoteReturn {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The version of the lease that this was decided on.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Whether it is approved; otherwise it is proposed.
    #[prost(bool, tag = "3")]
    pub is_approved: bool,
    /// By whom.
    #[prost(string, tag = "4")]
    pub by: String,
}

/// Says what a hub's operators want of its lease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetLeasePolicy {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The version of the lease that this was decided on.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// All of it.
    #[prost(message, required, tag = "3")]
    pub policy: LeasePolicy,
    /// Sites that the policy before has named need have no node any more. From edition 4 on.
    #[prost(bool, tag = "4")]
    pub keeps_sites: bool,
}
