//! Feed commands. Part of the log format: field numbers are never reused.

use crate::partition::command::RequestId;
use crate::partition::feed::Lifecycle;
use crate::time::StoredTimestamp;

/// Leader: sets retention and subscriptions. A new subscription starts at the end of the feed; an
/// omitted one is deleted with its dead letters.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConfigureFeed {
    /// Events to retain. 0 disables the feed and deletes its events.
    #[prost(uint64, tag = "1")]
    pub keep: u64,
    /// Names of subscriptions.
    #[prost(string, repeated, tag = "2")]
    pub subscriptions: Vec<String>,
}

/// Leader: all of a subscription's events up to a number were delivered or dead-lettered.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AcknowledgeFeed {
    /// The subscription's name.
    #[prost(string, tag = "1")]
    pub subscription: String,
    /// Up to and including this event.
    #[prost(uint64, tag = "2")]
    pub upto: u64,
    /// Events whose delivery or redelivery failed.
    #[prost(message, repeated, tag = "3")]
    pub dead: Vec<Undelivered>,
    /// Dead letters that have now been delivered.
    #[prost(uint64, repeated, tag = "4")]
    pub delivered: Vec<u64>,
}

/// Leader: appends new lease events to the feed, or sets the initial cursor.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AppendLeaseEvents {
    /// The expected lease cursor. On a mismatch the command has no effect.
    #[prost(message, optional, tag = "1")]
    pub after: Option<LeaseCursor>,
    /// The new lease cursor.
    #[prost(message, required, tag = "2")]
    pub upto: LeaseCursor,
    /// The oldest first.
    #[prost(message, repeated, tag = "3")]
    pub events: Vec<LeaseEvent>,
}

/// A cursor in the sequence of lease changes.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseCursor {
    /// The last issued epoch.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The lease's state in that epoch.
    #[prost(enumeration = "LeaseState", tag = "2")]
    pub stands: i32,
}

/// The state of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum LeaseState {
    /// A move is in progress.
    Moving = 0,
    /// The move has completed.
    Granted = 1,
    /// The owner site is down and keeps the lease.
    Unowned = 2,
}

impl LeaseCursor {
    /// A sort key that rises as moves start and complete.
    pub(crate) fn of_move(self) -> (u64, bool) {
        (self.epoch, self.stands() != LeaseState::Moving)
    }
}

/// An event about the hub's lease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseEvent {
    /// The kind of lifecycle event.
    #[prost(enumeration = "Lifecycle", tag = "1")]
    pub what: i32,
    /// The event's time; the entry's if absent.
    #[prost(message, optional, tag = "2")]
    pub at: Option<StoredTimestamp>,
    /// The epoch that the event started or occurred in.
    #[prost(uint64, tag = "3")]
    pub epoch: u64,
    /// The previous owner.
    #[prost(string, tag = "4")]
    pub from: String,
    /// The target site.
    #[prost(string, tag = "5")]
    pub to: String,
    /// Why the lease changed.
    #[prost(enumeration = "LeaseCause", tag = "6")]
    pub cause: i32,
    /// The requester's name.
    #[prost(string, tag = "7")]
    pub by: String,
    /// The operation id shared by all events of one move.
    #[prost(string, tag = "8")]
    pub operation: String,
    /// The previous owner app; empty for any app.
    #[prost(string, tag = "9")]
    pub from_app: String,
    /// The target app.
    #[prost(string, tag = "10")]
    pub to_app: String,
}

/// An event that could not be delivered.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Undelivered {
    /// The event's number.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The last attempt's error.
    #[prost(string, tag = "2")]
    pub why: String,
    /// How many attempts there were.
    #[prost(uint32, tag = "3")]
    pub attempts: u32,
}

/// Client: redeliver dead letters.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResendEvents {
    /// The subscription's name.
    #[prost(string, tag = "1")]
    pub subscription: String,
    /// If set, deduplicates retries.
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// The events to redeliver. Empty selects one page of all dead letters.
    #[prost(uint64, repeated, tag = "3")]
    pub numbers: Vec<u64>,
}

/// Reports the state of the hub's backup to the feed of its first partition.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReportBackup {
    /// The partition whose archiver reports, or `u32::MAX` for verification.
    #[prost(uint32, tag = "1")]
    pub reporter: u32,
    /// The reporter's problem, or [`Lifecycle::BackupRecovered`] if it has none.
    #[prost(enumeration = "Lifecycle", tag = "2")]
    pub what: i32,
    /// Becomes the reason of the event.
    #[prost(string, tag = "3")]
    pub cause: String,
}

/// Why a lease moves, or moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum LeaseCause {
    /// The hub was created.
    Created = 0,
    /// A caller handed the lease to the site.
    HandOver = 1,
    /// A caller took the lease over for the site.
    TakeOver = 2,
    /// A caller released the lease from its owner.
    Release = 3,
    /// The owner site was down.
    Failover = 4,
    /// The preferred site recovered.
    FailBack = 5,
    /// A caller aborted the move, returning the lease to its owner.
    GivenUp = 6,
    /// The move timed out, returning the lease to its owner.
    Expired = 7,
    /// The owner keeps the lease, with an epoch that every partition accepts. Used if the hub predates leases, or
    /// partitions have a higher epoch than a restored catalog.
    Renewed = 8,
}
