//! Newtypes for ids, epochs and log positions.
//!
//! There is no arithmetic across types, and an index cannot be passed as an epoch.

use std::fmt;
use std::sync::Arc;

use crate::limits;
pub use crate::text::Text;

/// Why a string is not a valid id, as reported to the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InvalidId {
    /// No characters at all.
    Empty,
    /// More than [`limits::INSTANCE_ID_CHARS_MAX`] characters or [`limits::INSTANCE_ID_BYTES_MAX`] bytes.
    TooLong,
    /// More than [`limits::DERIVED_ID_BYTES_MAX`] bytes.
    DerivedTooLong,
    /// Contains the payload reference marker, or a control character, which is unsafe in terminals, logs and web pages.
    ControlCharacter,
    /// It should name an entity and is not of the form `@name@key`.
    NoEntity,
}

impl fmt::Display for InvalidId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("an id must not be empty"),
            Self::TooLong => write!(
                f,
                "the length of an id must not exceed {} characters or {} bytes",
                limits::INSTANCE_ID_CHARS_MAX,
                limits::INSTANCE_ID_BYTES_MAX
            ),
            Self::DerivedTooLong => {
                write!(f, "the length of an id must not exceed {} bytes", limits::DERIVED_ID_BYTES_MAX)
            }
            Self::ControlCharacter => f.write_str("an id must not contain control characters or U+10FFFF"),
            Self::NoEntity => f.write_str("the id of an entity has the form @name@key"),
        }
    }
}

/// The name of one orchestration instance inside a task hub: case-sensitive, not normalised.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceId(Arc<str>);

impl InstanceId {
    /// Parses the id of an instance that a client starts. Its lower limit leaves room for derived ids.
    pub fn parse_root(text: &str) -> Result<Self, InvalidId> {
        if text.len() > limits::INSTANCE_ID_BYTES_MAX || text.chars().count() > limits::INSTANCE_ID_CHARS_MAX
        {
            return Err(InvalidId::TooLong);
        }
        Self::parse(text)
    }

    /// Parses an id with the limit that applies in `cluster_version`.
    pub fn parse_in(cluster_version: u32, text: &str) -> Result<Self, InvalidId> {
        if cluster_version >= limits::DERIVED_IDS_SINCE { Self::parse(text) } else { Self::parse_root(text) }
    }

    /// Parses an id to look up. Code that can create an instance uses [`Self::parse_in`].
    pub fn parse(text: &str) -> Result<Self, InvalidId> {
        if text.is_empty() {
            return Err(InvalidId::Empty);
        }
        // Nearly all ids are printable ASCII.
        let is_plain = text.bytes().fold(true, |plain, byte| plain & matches!(byte, b' '..=b'~'));
        if text.len() > limits::DERIVED_ID_BYTES_MAX {
            return Err(InvalidId::DerivedTooLong);
        }
        if !is_plain && (text.chars().any(char::is_control) || crate::payload::has_mark(text)) {
            return Err(InvalidId::ControlCharacter);
        }
        Ok(Self(Arc::from(text)))
    }

    /// Takes an id that was parsed before it was stored or logged.
    pub(crate) fn trusted(text: &str) -> Self {
        Self(Arc::from(text))
    }

    /// Like [`Self::trusted`], without a copy.
    pub(crate) fn shared(text: &Text) -> Self {
        Self(text.0.clone().unwrap_or_default())
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The partition this instance lives in, of `partitions` (at least one): FNV-1a 64 of the id's
    /// UTF-8 bytes, finished with murmur3's `fmix64`, modulo the partition count. Fixed forever:
    /// see the golden vectors in this file's tests.
    pub fn partition(&self, partitions: u32) -> PartitionId {
        let hash = fmix64(fnv1a64(self.0.as_bytes()));
        let slot = hash % u64::from(partitions.max(1));
        PartitionId(u32::try_from(slot).unwrap_or(0))
    }
}

impl From<&InstanceId> for Text {
    fn from(id: &InstanceId) -> Self {
        Self(Some(Arc::clone(&id.0)))
    }
}

impl fmt::Debug for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl fmt::Display for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The name of one entity: an instance id of the form `@name@key`, the name in lower case, as the
/// SDKs write it. The key is arbitrary and may be empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntityId(InstanceId);

impl EntityId {
    /// Whether a string has the form of an entity id. Orchestrations never have such ids.
    pub fn is_meant(text: &str) -> bool {
        text.strip_prefix('@').is_some_and(|rest| rest.contains('@'))
    }

    /// Parses an id to look up. Code that can create an entity uses [`Self::parse_in`].
    pub fn parse(text: &str) -> Result<Self, InvalidId> {
        Self::parse_in(limits::DERIVED_IDS_SINCE, text)
    }

    /// Parses an id with the limit that applies in `cluster_version`.
    pub fn parse_in(cluster_version: u32, text: &str) -> Result<Self, InvalidId> {
        let parts = text.strip_prefix('@').and_then(|rest| rest.split_once('@'));
        let (name, key) = parts.filter(|(name, _)| !name.is_empty()).ok_or(InvalidId::NoEntity)?;
        // Folding of other letters depends on a table that changes; replicas must agree forever.
        if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
            return InstanceId::parse_in(cluster_version, &format!("@{}@{key}", name.to_ascii_lowercase()))
                .map(Self);
        }
        InstanceId::parse_in(cluster_version, text).map(Self)
    }

    /// Takes an id that was parsed before it was stored or logged.
    pub(crate) fn trusted(text: &str) -> Self {
        Self(InstanceId::trusted(text))
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// The id as an instance id, which determines its partition.
    pub fn as_instance(&self) -> &InstanceId {
        &self.0
    }

    /// The name under which workers register the entity.
    pub fn name(&self) -> &str {
        self.parts().0
    }

    /// Distinguishes entities with the same name.
    pub fn key(&self) -> &str {
        self.parts().1
    }

    fn parts(&self) -> (&str, &str) {
        let rest = self.as_str().strip_prefix('@').unwrap_or_default();
        rest.split_once('@').unwrap_or_default()
    }
}

impl fmt::Debug for EntityId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl fmt::Display for EntityId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

pub(crate) fn fnv1a64(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

pub(crate) fn fmix64(mut k: u64) -> u64 {
    k ^= k >> 33;
    k = k.wrapping_mul(0xff51_afd7_ed55_8ccd);
    k ^= k >> 33;
    k = k.wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    k ^ (k >> 33)
}

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

number! {
    /// A task hub's id, allocated by the catalog and never reused. 0 is the catalog itself.
    HubId(u32)
}
number! {
    /// One partition of a task hub, counted from 0.
    PartitionId(u32)
}
number! {
    /// A node's id, allocated by the catalog and never reused. The first node is 1, even before others join.
    NodeId(u64)
}
number! {
    /// The generation of a partition's log. It rises after data loss or a restore, so that messages and tokens from
    /// before are recognised.
    Lineage(u64)
}
number! {
    /// The lease epoch: which grant of the app lease a partition's owner acts under.
    LeaseEpoch(u64)
}

/// Identifies an entry in a partition's log by Raft term and index. Unique within a [`Lineage`], and sorted in log
/// order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// The Raft term of the leader that proposed the entry.
    pub term: u64,
    /// The entry's index in the log; the first entry has 1.
    pub index: u64,
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.index)
    }
}

/// Identifies the current writer. It rises with data loss, handover, failover and leader change. Together with a log
/// index, it is the fencing token that user code gets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch {
    /// The data-loss number.
    pub lineage: Lineage,
    /// The app lease's epoch.
    pub lease: LeaseEpoch,
    /// The leader's Raft term.
    pub term: u64,
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.lineage, self.lease, self.term)
    }
}

/// Witness replica ids start here, so an id permanently determines the replica's kind.
pub const WITNESSES_FROM: u64 = 1_000_000_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_partition_of_an_instance_id_never_changes() {
        let golden = [("a", 8), ("order-1", 8), ("注文-1", 8), ("order-1", 1), ("b", 1024)];
        let found: Vec<u32> =
            golden.iter().map(|(id, count)| InstanceId::trusted(id).partition(*count).0).collect();
        assert_eq!(found, GOLDEN_PARTITIONS);
    }

    const GOLDEN_PARTITIONS: [u32; 5] = [3, 5, 5, 0, 720];

    #[test]
    fn an_entity_id_has_a_lower_case_name_and_any_key() {
        let id = EntityId::parse("@Counter@A@b").unwrap();
        assert_eq!((id.as_str(), id.name(), id.key()), ("@counter@A@b", "counter", "A@b"));
        assert_eq!(EntityId::parse("@counter@").unwrap().key(), "");
        for text in ["", "counter@a", "@counter", "@@a"] {
            assert_eq!(EntityId::parse(text), Err(InvalidId::NoEntity), "{text:?}");
        }
        assert_eq!(EntityId::parse_in(4, &format!("@a@{}", "x".repeat(98))), Err(InvalidId::TooLong));
    }

    #[test]
    fn ids_that_are_empty_too_long_or_unprintable_are_refused() {
        assert_eq!(InstanceId::parse(""), Err(InvalidId::Empty));
        assert_eq!(InstanceId::parse("a\nb"), Err(InvalidId::ControlCharacter));
        assert_eq!(InstanceId::parse_root(&"x".repeat(101)), Err(InvalidId::TooLong));
        assert_eq!(InstanceId::parse(&"x".repeat(1_001)), Err(InvalidId::DerivedTooLong));
        assert!(InstanceId::parse(&"x".repeat(1_000)).is_ok());
        assert!(InstanceId::parse_root(&"𝄞".repeat(100)).is_ok());
    }
}
