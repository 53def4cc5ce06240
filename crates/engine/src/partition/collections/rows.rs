//! The rows of collections: one summary each, and one row per dictionary entry or queue item.

use super::Version;
use crate::rows::{Key, KeyBuilder, Row};
use crate::time::StoredTimestamp;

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
    pub modified: StoredTimestamp,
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
    pub modified: StoredTimestamp,
}

impl Row for Item {}

pub(super) fn collections(kind: Kind) -> KeyBuilder {
    KeyBuilder::table(COLLECTION).byte(u8::from(kind == Kind::Queue))
}

pub(crate) fn collection_key(kind: Kind, name: &str) -> Key {
    collections(kind).text(name).key()
}

pub(crate) fn items(kind: Kind, name: &str) -> KeyBuilder {
    KeyBuilder::table(ITEM).byte(u8::from(kind == Kind::Queue)).bounded_text(name)
}

/// The collection and the item that a key names.
pub(crate) fn item_of(key: &Key) -> Option<(Kind, String, String)> {
    let ([_, is_queue, length @ ..], rest) = key.as_bytes().split_first_chunk::<6>()?;
    let (name, item) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    let kind = if *is_queue == 0 { Kind::Dictionary } else { Kind::Queue };
    Some((kind, str::from_utf8(name).ok()?.to_owned(), str::from_utf8(item).ok()?.to_owned()))
}

pub(super) fn entry_key(dictionary: &str, key: &str) -> Key {
    items(Kind::Dictionary, dictionary).text(key).key()
}

/// Positions are fixed-width text, so that one scan serves both kinds.
pub(super) fn position_key(queue: &str, position: u64) -> Key {
    items(Kind::Queue, queue).text(&format!("{position:016x}")).key()
}
