//! The command that uploads part of a large payload, and payload invariants.
//!
//! See [`crate::payload`] for references and `state::payloads` for the rows.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::partition::command::Command;
use crate::partition::invariants::{PartitionRows, Violation, unless};
use crate::partition::state::keys;
use crate::partition::state::payloads::PayloadRow;
use crate::payload::{PayloadHash, packed, references};
use crate::rows::{Key, KeyBuilder, decode};

/// Uploads part of a large payload, ahead of the entry that references it. Parts are identified by hash and offset, so
/// any sender may repeat any part.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StorePayload {
    /// The 32-byte hash of the whole payload.
    #[prost(bytes = "bytes", tag = "1")]
    pub hash: Bytes,
    /// The size of the whole payload.
    #[prost(uint32, tag = "2")]
    pub bytes: u32,
    /// The part's offset, never beyond the bytes already stored.
    #[prost(uint32, tag = "3")]
    pub offset: u32,
    /// The part, which may be [`packed`].
    #[prost(bytes = "bytes", tag = "4")]
    pub part: Bytes,
    /// How long from now the payload is retained even if unreferenced.
    #[prost(uint64, tag = "5")]
    pub keep_ms: u64,
}

impl From<StorePayload> for Command {
    fn from(command: StorePayload) -> Self {
        Self::StorePayload(command)
    }
}

fn hash_of(key: &Key) -> Option<PayloadHash> {
    key.as_bytes().get(1..33).and_then(PayloadHash::from_slice)
}

fn payloads<'a>(all: &'a PartitionRows) -> impl Iterator<Item = (PayloadHash, PayloadRow)> + use<'a> {
    let rows = all.table_rows(KeyBuilder::table(keys::PAYLOAD));
    rows.filter_map(|(key, bytes)| Some((hash_of(key)?, decode(bytes))))
}

pub(crate) fn payloads_are_counted(all: &PartitionRows) -> Option<Violation> {
    let mut named: BTreeMap<PayloadHash, (u64, u32)> = BTreeMap::new();
    for (_, bytes) in all.rows().filter(|(key, _)| keys::holds_references(key)) {
        for reference in references(bytes) {
            let (count, length) = named.entry(reference.hash).or_default();
            *count += 1;
            *length = reference.bytes;
        }
    }
    let mut kept: BTreeMap<PayloadHash, (u64, u32)> = BTreeMap::new();
    for (hash, row) in payloads(all) {
        let length = if row.stored == row.bytes { row.bytes } else { 0 };
        if !row.is_idle() {
            kept.insert(hash, (row.references, length));
        }
    }
    let count = u64::try_from(payloads(all).count());
    let holds = named == kept && count == Ok(all.meta().payloads);
    unless(holds, Violation::PayloadsAreCounted, || {
        format!("named {named:?}, counted {kept:?}, {count:?} in all")
    })
}

pub(crate) fn payloads_are_whole(all: &PartitionRows) -> Option<Violation> {
    let mut found: BTreeMap<PayloadHash, Vec<usize>> = BTreeMap::new();
    for (key, bytes) in all.table_rows(KeyBuilder::table(keys::PAYLOAD_PART)) {
        found.entry(hash_of(key)?).or_default().push(packed::part_bytes(bytes));
    }
    for (hash, row) in payloads(all) {
        let parts = found.remove(&hash).unwrap_or_default();
        let is = (u32::try_from(parts.len()), u32::try_from(parts.iter().sum::<usize>()));
        let holds = is == (Ok(row.parts), Ok(row.stored)) && row.stored <= row.bytes;
        if let Some(violation) = unless(holds, Violation::PayloadsAreWhole, || format!("{row:?}, {parts:?}"))
        {
            return Some(violation);
        }
    }
    unless(found.is_empty(), Violation::PayloadsAreWhole, || format!("parts of nothing: {found:?}"))
}

pub(crate) fn idle_payloads_are_found(all: &PartitionRows) -> Option<Violation> {
    let idle = payloads(all).filter(|(_, row)| row.is_idle());
    let expected: BTreeSet<Key> = idle.map(|(hash, row)| keys::payload_idle(row.until(), hash)).collect();
    let rows = all.table_rows(KeyBuilder::table(keys::PAYLOAD_IDLE));
    let listed: BTreeSet<Key> = rows.map(|(key, _)| key.clone()).collect();
    let odd = listed.symmetric_difference(&expected).next();
    unless(odd.is_none(), Violation::IdlePayloadsAreFound, || format!("{odd:?}"))
}
