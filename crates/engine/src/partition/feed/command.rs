//! Feed commands. Part of the log format: field numbers are never reused.

use crate::catalog::LeaseCause;
use crate::partition::command::{Moment, RequestId};
use crate::partition::feed::Lifecycle;

/// Leader: sets retention and subscriptions. A new subscription starts at the end of the feed; an
/// omitted one is deleted with its dead letters.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ConfigureFeed {
    /// Events to keep; 0: none, and forget what there is.
    #[prost(uint64, tag = "1")]
    pub keep: u64,
    /// Names of subscriptions.
    #[prost(string, repeated, tag = "2")]
    pub subscriptions: Vec<String>,
}

/// The leader: a subscription has everything up to an event, or there is no hope for it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AcknowledgeFeed {
    /// Which subscription.
    #[prost(string, tag = "1")]
    pub subscription: String,
    /// Up to and including this event.
    #[prost(uint64, tag = "2")]
    pub upto: u64,
    /// Those that could not be delivered, now or again.
    #[prost(message, repeated, tag = "3")]
    pub dead: Vec<Undelivered>,
    /// Dead letters that have now been delivered.
    #[prost(uint64, repeated, tag = "4")]
    pub delivered: Vec<u64>,
}

/// Leader: appends new lease events to the feed, or sets the initial cursor.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TellOfLease {
    /// The expected lease cursor. On a mismatch the command has no effect.
    #[prost(message, optional, tag = "1")]
    pub after: Option<LeasePlace>,
    /// How far it is then.
    #[prost(message, required, tag = "2")]
    pub upto: LeasePlace,
    /// The oldest first.
    #[prost(message, repeated, tag = "3")]
    pub events: Vec<LeaseEvent>,
}

/// How far a lease is.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeasePlace {
    /// The epoch that was given last.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// What became of it.
    #[prost(enumeration = "LeaseStands", tag = "2")]
    pub stands: i32,
}

/// How a lease stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum LeaseStands {
    /// A move is in progress.
    Moving = 0,
    /// It is where it went.
    Granted = 1,
    /// It is where it went; that site is gone, and it stays there.
    Unowned = 2,
}

impl LeasePlace {
    /// Its place among moves, which only rises.
    pub(crate) fn of_move(self) -> (u64, bool) {
        (self.epoch, self.stands() != LeaseStands::Moving)
    }
}

/// Something that became of the hub's lease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseEvent {
    /// The kind of lifecycle event.
    #[prost(enumeration = "Lifecycle", tag = "1")]
    pub what: i32,
    /// The event's time; the entry's if absent.
    #[prost(message, optional, tag = "2")]
    pub at: Option<Moment>,
    /// The epoch that it brought, or that it happened in.
    #[prost(uint64, tag = "3")]
    pub epoch: u64,
    /// The owner until then.
    #[prost(string, tag = "4")]
    pub from: String,
    /// Where it goes, or went.
    #[prost(string, tag = "5")]
    pub to: String,
    /// Why the lease changed.
    #[prost(enumeration = "LeaseCause", tag = "6")]
    pub cause: i32,
    /// The requester's name.
    #[prost(string, tag = "7")]
    pub by: String,
    /// The operation of all events of one move.
    #[prost(string, tag = "8")]
    pub operation: String,
    /// The app that owned it until then; empty: every app's workers were given work.
    #[prost(string, tag = "9")]
    pub from_app: String,
    /// The app that owns it, or will.
    #[prost(string, tag = "10")]
    pub to_app: String,
}

/// An event that could not be delivered.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Undelivered {
    /// Its number.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// What the last attempt said.
    #[prost(string, tag = "2")]
    pub why: String,
    /// How many attempts there were.
    #[prost(uint32, tag = "3")]
    pub attempts: u32,
}

/// Client: redeliver dead letters.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResendEvents {
    /// Which subscription's.
    #[prost(string, tag = "1")]
    pub subscription: String,
    /// Set where a repeat of this call must not be a second one.
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// Which events; none named: a page of all of them.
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
