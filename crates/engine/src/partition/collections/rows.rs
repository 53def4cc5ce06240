//! The rows of collections: one summary each, and one row per dictionary entry or queue item.

use super::Version;
use crate::partition::command::Moment;
use crate::rows::{Key, KeyBuilder, Row};

pub(crate) const COLLECTION: u8 = 0x5a;
pub(crate) const ITEM: u8 = 0x5b;

/// The type of a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Kind {
    /// Values by key, in key order.
    Dictionary = 0,
    /// Values in the order in which they were committed.
    Queue = 1,
}

/// The summary of a collection. It exists exactly while the collection has items.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Collection {
    /// Unique among the partition's collections of its kind.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Number of items.
    #[prost(uint64, tag = "2")]
    pub count: u64,
    /// Total size of the values.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// A queue's items have the positions `head..head + count`.
    #[prost(uint64, tag = "4")]
    pub head: u64,
    /// The last change.
    #[prost(message, required, tag = "5")]
    pub version: Version,
    /// Log time of the last change.
    #[prost(message, required, tag = "6")]
    pub modified: Moment,
}

impl Row for Collection {}

/// A dictionary entry or queue item.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Item {
    /// The key, or the position in the queue. Set only in the result of a read, since the row's key holds it.
    #[prost(string, tag = "1")]
    pub key: String,
    /// JSON text.
    #[prost(string, tag = "2")]
    pub value: String,
    /// The write that stored it.
    #[prost(message, required, tag = "3")]
    pub version: Version,
    /// Log time of that write.
    #[prost(message, required, tag = "4")]
    pub modified: Moment,
}

impl Row for Item {}

pub(super) fn collections(kind: Kind) -> KeyBuilder {
    KeyBuilder::table(COLLECTION).byte(u8::from(kind == Kind::Queue))
}

pub(super) fn collection_key(kind: Kind, name: &str) -> Key {
    collections(kind).text(name).key()
}

pub(super) fn items(kind: Kind, name: &str) -> KeyBuilder {
    KeyBuilder::table(ITEM).byte(u8::from(kind == Kind::Queue)).bounded_text(name)
}

pub(super) fn entry_key(dictionary: &str, key: &str) -> Key {
    items(Kind::Dictionary, dictionary).text(key).key()
}

/// Positions are fixed-width text, so that one scan serves both kinds.
pub(super) fn position_key(queue: &str, position: u64) -> Key {
    items(Kind::Queue, queue).text(&format!("{position:016x}")).key()
}
