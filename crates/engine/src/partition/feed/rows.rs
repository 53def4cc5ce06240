//! Feed rows. Events are keyed by number, cursors by subscription name, and dead letters by both.

use crate::partition::feed::command::{LeaseCursor, LeaseEvent};
use crate::partition::feed::{Carried, Lifecycle};
use crate::rows::{Key, KeyBuilder, Range, Row};
use crate::time::StoredTimestamp;

pub(crate) const EVENT: u8 = 0x40;
pub(crate) const CURSOR: u8 = 0x41;
pub(crate) const LETTER: u8 = 0x42;

/// A feed's position; part of the partition's meta row.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct FeedHead {
    /// Events to keep; 0: the feed is off.
    #[prost(uint64, tag = "1")]
    pub(crate) keep: u64,
    /// The oldest retained event. Invariant: rows are contiguous from `first` to `last`.
    #[prost(uint64, tag = "2")]
    pub(crate) first: u64,
    /// The last allocated number. Invariant: never decreases, even while the feed is off.
    #[prost(uint64, tag = "3")]
    pub(crate) last: u64,
    /// The lease event cursor, once initialised.
    #[prost(message, optional, tag = "4")]
    pub(crate) lease: Option<LeaseCursor>,
}

impl FeedHead {
    pub(crate) fn is_on(self) -> bool {
        self.keep > 0
    }
}

/// One event.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EventRow {
    #[prost(enumeration = "Lifecycle", tag = "1")]
    pub(crate) what: i32,
    #[prost(message, required, tag = "2")]
    pub(crate) at: StoredTimestamp,
    #[prost(string, tag = "3")]
    pub(crate) instance: String,
    #[prost(string, tag = "4")]
    pub(crate) execution: String,
    #[prost(string, tag = "5")]
    pub(crate) name: String,
    #[prost(string, optional, tag = "6")]
    pub(crate) version: Option<String>,
    #[prost(string, tag = "7")]
    pub(crate) reason: String,
    /// Set for a lease event, which has no instance.
    #[prost(message, optional, tag = "8")]
    pub(crate) lease: Option<LeaseEvent>,
    /// From cluster version 7.
    #[prost(message, optional, boxed, tag = "9")]
    pub(crate) carried: Option<Box<Carried>>,
}

impl Row for EventRow {}

/// A subscription's delivery progress.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct CursorRow {
    /// The last event that no longer awaits delivery.
    #[prost(uint64, tag = "1")]
    pub(crate) upto: u64,
    /// Events that the retention limit dropped before delivery.
    #[prost(uint64, tag = "2")]
    pub(crate) missed: u64,
    /// The number of dead letter rows.
    #[prost(uint64, tag = "3")]
    pub(crate) letters: u64,
}

impl Row for CursorRow {}

/// An event that could not be delivered.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct DeadLetterRow {
    #[prost(message, required, tag = "1")]
    pub(crate) event: EventRow,
    #[prost(string, tag = "2")]
    pub(crate) why: String,
    #[prost(uint32, tag = "3")]
    pub(crate) attempts: u32,
    /// When the last attempt failed.
    #[prost(message, required, tag = "4")]
    pub(crate) at: StoredTimestamp,
    /// Redelivery was requested.
    #[prost(bool, tag = "5")]
    pub(crate) again: bool,
}

impl Row for DeadLetterRow {}

pub(crate) fn event(number: u64) -> Key {
    KeyBuilder::table(EVENT).number(number).key()
}

/// The first events from `number` on.
pub(crate) fn events_from(number: u64, limit: usize) -> Range {
    Range { from: event(number), to: KeyBuilder::table(EVENT).end(), limit }
}

pub(crate) fn cursor(name: &str) -> Key {
    KeyBuilder::table(CURSOR).text(name).key()
}

pub(crate) fn letters(name: &str) -> KeyBuilder {
    KeyBuilder::table(LETTER).bounded_text(name)
}

pub(crate) fn letter(name: &str, number: u64) -> Key {
    letters(name).number(number).key()
}

/// The number in the key of an event or a dead letter: its last part.
pub(crate) fn number_of(key: &Key) -> Option<u64> {
    key.as_bytes().last_chunk().map(|bytes| u64::from_be_bytes(*bytes))
}

/// The name in the key of a cursor.
pub(crate) fn name_of(key: &Key) -> Option<&str> {
    key.as_bytes().get(1..).and_then(|name| std::str::from_utf8(name).ok())
}
