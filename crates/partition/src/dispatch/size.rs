//! Work item size limits, which differ between workers.

use runtime::config::{Kind, Value};

/// The lowest limit that a worker or task hub may set.
pub const ITEM_BYTES_MIN: u32 = 1 << 20;
/// The highest limit, also used for workers that accept any size.
pub const ITEM_BYTES_MAX: u32 = 256 << 20;

/// Room beside a value for the rest of its work item, and for a few more steps.
pub const HEADROOM_BYTES: usize = 16 << 10;

/// Parses a work item limit: a number of bytes, or a size such as `64MiB`.
pub fn parse_item_bytes(field: &str, text: &str) -> Result<u32, String> {
    let kind = Kind::Bytes { min: ITEM_BYTES_MIN.into(), max: ITEM_BYTES_MAX.into() };
    match Value::parse(kind, text) {
        Ok(Value::Bytes(bytes)) => Ok(u32::try_from(bytes).unwrap_or(ITEM_BYTES_MAX)),
        Ok(_) => unreachable!("a size is parsed as bytes"),
        Err(why) => Err(format!("{field}: {why}; allowed: {kind}")),
    }
}

/// What a worker can receive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SizeLimit {
    /// From the worker's metadata or its SDK. Without it, the hub's limit applies.
    pub(super) declared: Option<usize>,
    /// The limit of the peer connection to a remote worker.
    pub(super) transport: Option<usize>,
    pub(super) streams_history: bool,
}

impl SizeLimit {
    pub(super) fn bytes(self, hub_limit: usize) -> usize {
        self.declared.unwrap_or(hub_limit).min(self.transport.unwrap_or(usize::MAX))
    }

    pub(super) fn fits(self, size: ItemSize, hub_limit: usize) -> bool {
        let history = if self.streams_history { 0 } else { size.history };
        size.rest.saturating_add(history) <= self.bytes(hub_limit)
    }
}

/// Bytes of a work item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ItemSize {
    /// The part that a worker can stream.
    pub(super) history: usize,
    pub(super) rest: usize,
}

/// Asks a partition's leader about the sizes of an instance or entity and its workers. It fills in the results.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SizeCheck {
    /// The instance or entity.
    #[prost(string, tag = "1")]
    pub target: String,
    /// Result: the highest limit of any worker; 0 if no worker is known.
    #[prost(uint64, tag = "2")]
    pub limit: u64,
    /// Result: the highest limit of a worker that streams history.
    #[prost(uint64, tag = "3")]
    pub streaming_limit: u64,
    /// Result: bytes of history and pending events, or of entity state. `None` if the instance is not running.
    #[prost(uint64, optional, tag = "4")]
    pub stored: Option<u64>,
    /// Result: bytes of the instance's history with all payloads.
    #[prost(uint64, optional, tag = "5")]
    pub history: Option<u64>,
    /// Result: the highest limit that a worker has declared to this node, whether or not it is still connected.
    #[prost(uint64, tag = "6")]
    pub declared_limit: u64,
}

impl SizeCheck {
    /// Whether the target is close to outgrowing its workers.
    pub fn is_near_limit(&self) -> bool {
        self.stored.is_some_and(|stored| is_near_limit(stored, self.limit))
    }
}

pub(super) fn is_near_limit(bytes: u64, limit: u64) -> bool {
    limit > 0 && bytes >= limit / 4 * 3
}
