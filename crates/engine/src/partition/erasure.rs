//! What an erasure names, and the command that removes it from a partition. Field numbers are never reused.
//!
//! Ids are hashed, so that neither the log, the catalog nor the backup store keeps them. A partition therefore finds
//! their rows by scanning its tables, a page per entry (`apply/erase.rs`). A restore runs the same steps on its tables.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::id::EntityId;
use crate::partition::state::instances::InstanceRow;
use crate::partition::state::keys;
use crate::rows::{Key, KeyBuilder, Needs, Range, Row, Transaction, WorkingSet, decode};

/// The cluster version that erasure needs.
pub const ERASURE_SINCE: u32 = 7;
/// The ids of the running erasure.
pub(crate) const ERASING: u8 = 0x6c;
/// How far it has come.
pub(crate) const ERASE_CURSOR: u8 = 0x6d;
/// Rows that one step examines.
pub(crate) const PAGE_ROWS: usize = 512;

type Hash = [u8; 16];

/// A set of instance and entity ids of one hub, without their text.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ErasedIds {
    /// The hub's name, which salts the hashes.
    #[prost(string, tag = "1")]
    pub hub: String,
    /// Sorted, and 16 bytes each.
    #[prost(bytes = "bytes", tag = "2")]
    hashes: Bytes,
}

impl ErasedIds {
    /// Hashes the ids.
    pub fn new<'a>(hub: &str, ids: impl IntoIterator<Item = &'a str>) -> Self {
        Self::of(hub, ids.into_iter().map(|id| hash(hub, id)).collect())
    }

    /// The ids that are in any of these sets of one hub; `None` without a set.
    pub fn union<'a>(sets: impl IntoIterator<Item = &'a Self>) -> Option<Self> {
        let mut sets = sets.into_iter().peekable();
        let hub = &sets.peek()?.hub.clone();
        Some(Self::of(hub, sets.flat_map(Self::hashes).copied().collect()))
    }

    /// These ids and more.
    #[must_use]
    pub fn with(&self, more: &[String]) -> Self {
        let more = more.iter().map(|id| hash(&self.hub, id));
        Self::of(&self.hub, self.hashes().iter().copied().chain(more).collect())
    }

    /// Whether it has this instance or entity.
    pub fn contains(&self, id: &str) -> bool {
        self.hashes().binary_search(&hash(&self.hub, id)).is_ok()
    }

    /// Identifies the set in an approval and in the audit log.
    pub fn fingerprint(&self) -> String {
        blake3::hash(&self.hashes).to_hex().chars().take(16).collect()
    }

    fn of(hub: &str, hashes: BTreeSet<Hash>) -> Self {
        Self { hub: hub.to_owned(), hashes: hashes.into_iter().flatten().collect() }
    }

    fn hashes(&self) -> &[Hash] {
        self.hashes.as_chunks().0
    }
}

/// A signal may spell an entity's name in any letter case.
fn hash(hub: &str, id: &str) -> Hash {
    let entity = EntityId::is_meant(id).then(|| EntityId::parse(id).ok()).flatten();
    let id = entity.as_ref().map_or(id, EntityId::as_str);
    let mut hasher = blake3::Hasher::new();
    hasher.update(hub.as_bytes()).update(b"\0").update(id.as_bytes());
    hasher.finalize().as_bytes().first_chunk().copied().unwrap_or_default()
}

/// Starts an erasure in place of any other, or takes its next step.
///
/// The reply is `Done` while steps remain, `Purged` after the last, and `Unchanged` if this erasure is not running.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Erase {
    /// Identifies the erasure.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Set to start it.
    #[prost(message, optional, tag = "2")]
    pub ids: Option<ErasedIds>,
}

impl Row for Erase {}

/// Where the next step continues.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct CursorRow {
    /// How many tables are finished.
    #[prost(uint32, tag = "1")]
    pub(crate) tables: u32,
    /// The first key to examine in the next one.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(crate) from: Option<Bytes>,
}

impl Row for CursorRow {}

/// Examines a page of instances. Returns those that are not in `ids` although their parent is, and the next cursor.
pub fn children_of(
    rows: &WorkingSet,
    ids: &ErasedIds,
    after: Option<&Key>,
) -> Result<(Vec<String>, Option<Key>), Needs> {
    let all = Range::all(KeyBuilder::table(keys::INSTANCE), PAGE_ROWS);
    let from = after.map_or_else(|| all.from.clone(), Key::next);
    let page = Transaction::new(rows).range(&Range { from, ..all })?;
    let has_parent =
        |row: &Bytes| decode::<InstanceRow>(row).parent.is_some_and(|it| ids.contains(&it.instance));
    let children = page.iter().filter(|(_, row)| has_parent(row)).map(|(key, _)| id_in(key));
    let next = page.get(PAGE_ROWS - 1).map(|(key, _)| key.clone());
    Ok((children.filter(|id| !ids.contains(id)).collect(), next))
}

/// The id in a key that consists of a table and an id.
pub(crate) fn id_in(key: &Key) -> String {
    String::from_utf8_lossy(key.as_bytes().get(1..).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn a_set_finds_its_ids_and_does_not_hold_their_text() {
        let ids = ErasedIds::new("orders", ["ann@example.com", "@cart@Ann"]);
        assert!(ids.contains("ann@example.com") && ids.contains("@CART@Ann"));
        assert!(!ids.contains("ann") && !ids.contains("@cart@ann"));
        assert!(!String::from_utf8_lossy(&ids.encode_to_vec()).contains("example"));

        let both = ErasedIds::union([&ids, &ErasedIds::new("orders", ["bob", "ann@example.com"])]).unwrap();
        assert_eq!(both, ErasedIds::new("orders", ["bob", "@cart@Ann", "ann@example.com"]));
        assert_ne!(both.fingerprint(), ids.fingerprint());
    }

    #[test]
    fn the_hash_of_an_id_never_changes() {
        let expected = blake3::hash(b"orders\0order-1");
        assert_eq!(hash("orders", "order-1"), expected.as_bytes()[..16]);
    }
}
