//! The log format of a transaction.

use std::fmt;

use prost::Message as _;

use super::Kind;
use crate::id::{fmix64, fnv1a64};
use crate::partition::command::RequestId;

/// Applies all of its operations in order, or none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Transact {
    /// Each sees the effects of those before it.
    #[prost(message, repeated, tag = "1")]
    pub operations: Vec<Operation>,
    /// Deduplicates retries.
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// If set, it must be the fencing token of the partition's current active process.
    #[prost(uint64, optional, tag = "3")]
    pub fence: Option<u64>,
}

impl Transact {
    /// Whether any operation has this verb.
    pub fn has(&self, verb: Verb) -> bool {
        self.operations.iter().any(|it| it.verb() == verb)
    }

    /// Tells a retry from another transaction with the same idempotency key. It is stored, so it must not change.
    pub(crate) fn fingerprint(&self) -> Option<u64> {
        self.request.as_ref().filter(|request| !request.is_from_gateway())?;
        Some(self.operations.iter().fold(0, |hash, it| fmix64(hash ^ fnv1a64(&it.encode_to_vec()))))
    }
}

/// What an [`Operation`] does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Verb {
    /// Requires the key, or the head of the queue, to have the version. Without one, requires it to be absent.
    Check = 0,
    /// Sets the key, or appends to the queue.
    Put = 1,
    /// Deletes the key, or removes the head of the queue, which must have the version.
    Remove = 2,
}

/// One step of a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Operation {
    /// Selects which of the other fields apply.
    #[prost(enumeration = "Verb", tag = "1")]
    pub verb: i32,
    /// Dictionaries and queues have separate namespaces.
    #[prost(enumeration = "Kind", tag = "2")]
    pub kind: i32,
    /// The name of the dictionary or queue.
    #[prost(string, tag = "3")]
    pub collection: String,
    /// Empty for a queue.
    #[prost(string, tag = "4")]
    pub key: String,
    /// JSON text.
    #[prost(string, tag = "5")]
    pub value: String,
    /// The version that the client read.
    #[prost(message, optional, tag = "6")]
    pub version: Option<Version>,
}

/// Identifies one write. It never repeats, even when a restore or recovery reuses log indexes.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Version {
    /// The partition's lineage at the time.
    #[prost(uint64, tag = "1")]
    pub lineage: u64,
    /// Log index of the transaction.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// Position of the operation within it.
    #[prost(uint64, tag = "3")]
    pub ordinal: u64,
}

impl Version {
    /// The inverse of `Display`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '.').map(|part| part.parse::<u64>().ok());
        Some(Self { lineage: parts.next()??, index: parts.next()??, ordinal: parts.next()?? })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.lineage, self.index, self.ordinal)
    }
}
