//! Deduplicated, reference-counted large payloads.
//!
//! Counting is automatic: at the end of an entry, the references in the old and new bytes of each
//! changed row are compared, so no handler can miss one. An unreferenced payload is *idle*. When it
//! expires it is deleted, a few rows per entry. `crate::payload` defines references.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::limits::PAYLOAD_RETENTION;
use crate::mutants;
use crate::partition::command::StorePayload;
use crate::partition::effect::{Effect, Refusal, Reply};
use crate::partition::state::{State, keys};
use crate::payload::{self, PayloadHash, Reference, packed};
use crate::rows::{Key, KeyBuilder, Loaded, Range, Row, Transaction, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// Parts removed per entry. Each must be read first, to update the digest.
const PARTS_REMOVED_MAX: u32 = 8;
/// The first cluster version in which a new reference ends the retention that an upload asked for.
const RELEASED_SINCE: u32 = 7;

/// The metadata of one payload.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct PayloadRow {
    /// The size of the whole payload.
    #[prost(uint32, tag = "1")]
    pub(crate) bytes: u32,
    /// The length of the prefix stored so far.
    #[prost(uint32, tag = "2")]
    pub(crate) stored: u32,
    /// The number of part rows.
    #[prost(uint32, tag = "3")]
    pub(crate) parts: u32,
    /// Invariant: the number of references to it in other rows.
    #[prost(uint64, tag = "4")]
    pub(crate) references: u64,
    /// It is retained until then even if unreferenced.
    #[prost(message, optional, tag = "5")]
    until: Option<StoredTimestamp>,
}

impl Row for PayloadRow {}

impl PayloadRow {
    pub(crate) fn until(&self) -> Timestamp {
        self.until.map_or(Timestamp::ZERO, Timestamp::from)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.references == 0
    }

    fn is(&self, reference: Reference) -> bool {
        self.bytes == reference.bytes && self.stored == self.bytes
    }
}

/// Indexes an unreferenced payload by expiry time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct IdleRow {
    #[prost(bytes = "bytes", tag = "1")]
    hash: Bytes,
    #[prost(message, required, tag = "2")]
    pub(crate) until: StoredTimestamp,
}

impl Row for IdleRow {}

/// Whether the payloads that an entry references are present.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Named {
    Here,
    Missing,
}

impl State<'_> {
    /// Stores a part. A duplicate only extends the payload's retention.
    pub(crate) fn store_part(&mut self, command: &StorePayload) -> Loaded<Reply> {
        let missing = Ok(Reply::Refused(Refusal::PayloadMissing));
        let Some(hash) = PayloadHash::from_slice(&command.hash) else { return missing };
        let key = keys::payload(hash);
        let found = self.tx.get::<PayloadRow>(&key)?;
        let before = found.unwrap_or(PayloadRow { bytes: command.bytes, ..PayloadRow::default() });
        if before.bytes != command.bytes || command.offset > before.stored {
            return missing;
        }
        let mut row = before;
        let known = usize::try_from(before.stored - command.offset).unwrap_or(usize::MAX);
        let remaining = usize::try_from(before.bytes - before.stored).unwrap_or(0);
        let length = packed::part_bytes(&command.part);
        let end = length.min(known.saturating_add(remaining));
        if known < end {
            let mut part = command.part.clone();
            if end - known < length {
                part = Bytes::copy_from_slice(packed::plain_part(part).get(known..end).unwrap_or_default());
            }
            row.stored += u32::try_from(end - known).unwrap_or(0);
            self.tx.insert_bytes(keys::payload_part(hash, row.parts), part);
            row.parts += 1;
        }
        self.meta.payloads += u64::from(found.is_none());
        let until = self.at.plus(Duration::from_millis(command.keep_ms)).max(before.until());
        row.until = Some(until.into());
        self.put_payload(hash, found, row)?;
        Ok(if row.stored == before.stored { Reply::Unchanged } else { Reply::Done })
    }

    /// Writes a payload's row and updates the idle index.
    fn put_payload(&mut self, hash: PayloadHash, before: Option<PayloadRow>, row: PayloadRow) -> Loaded<()> {
        let listed = |row: &PayloadRow| row.is_idle().then(|| keys::payload_idle(row.until(), hash));
        let old = before.as_ref().and_then(listed);
        let new = listed(&row);
        if old != new {
            if let Some(old) = old {
                self.tx.remove(old)?;
            }
            if let Some(new) = new {
                let idle = IdleRow { hash: Bytes::copy_from_slice(&hash.0), until: row.until().into() };
                self.tx.put(new, &idle)?;
                self.effect(Effect::WakeAt(row.until()));
            }
        }
        self.tx.put(keys::payload(hash), &row)
    }

    /// Updates reference counts after all of the entry's changes. On `Missing`, the entry references an absent payload
    /// and must be discarded.
    pub(crate) fn count_references(&mut self) -> Loaded<Named> {
        // Without out-of-line payloads, old bytes hold no references and new ones rarely do.
        let names = |key: &Key, bytes: &[u8]| keys::holds_references(key) && payload::names_payload(bytes);
        if self.meta.payloads == 0 && !self.tx.has_new(names) {
            return Ok(Named::Here);
        }
        let mut moved: BTreeMap<Reference, i64> = BTreeMap::new();
        self.tx.changed(|key, old, new| {
            if !keys::holds_references(key) {
                return;
            }
            for (bytes, step) in [(old, -1), (new, 1)] {
                for reference in payload::references(bytes.map_or(&[], |bytes| bytes.as_ref())) {
                    *moved.entry(reference).or_default() += step;
                }
            }
        });
        moved.retain(|_, step| *step != 0);
        self.tx.want(moved.keys().map(|reference| keys::payload(reference.hash)))?;
        self.want_idle_places(&moved)?;
        for (reference, step) in moved {
            let found = self.tx.get::<PayloadRow>(&keys::payload(reference.hash))?;
            let named_early = mutants::active(mutants::PAYLOAD_NAMED_BEFORE_ITS_PARTS);
            let Some(before) = found.filter(|row| row.is(reference) || step < 0 || named_early) else {
                return Ok(if named_early { Named::Here } else { Named::Missing });
            };
            let mut row = before;
            row.references = before.references.saturating_add_signed(step);
            // Otherwise each version of a large entity state would stay long enough to reach the tables.
            if step > 0
                && self.cluster_version >= RELEASED_SINCE
                && row.until() <= self.at.plus(PAYLOAD_RETENTION)
            {
                row.until = None;
            }
            if step < 0 && mutants::active(mutants::PAYLOAD_DROPPED_WHILE_REFERENCED) {
                row.references = 0;
            }
            if step < 0 && mutants::active(mutants::PAYLOAD_KEPT_AFTER_THE_LAST_REFERENCE) {
                row.references = before.references;
            }
            if row.is_idle() {
                row.until = Some(row.until().max(self.at).into());
            }
            self.put_payload(reference.hash, found, row)?;
        }
        Ok(Named::Here)
    }

    /// Requests all idle index entries that these changes affect at once, to avoid one miss each.
    fn want_idle_places(&self, moved: &BTreeMap<Reference, i64>) -> Loaded<()> {
        let mut listed = Vec::new();
        for (Reference { hash, .. }, step) in moved {
            let Some(row) = self.tx.get::<PayloadRow>(&keys::payload(*hash))? else { continue };
            if row.is_idle() {
                listed.push(keys::payload_idle(row.until(), *hash));
            }
            if row.references.saturating_add_signed(*step) == 0 {
                listed.push(keys::payload_idle(row.until().max(self.at), *hash));
            }
        }
        self.tx.want(listed)
    }

    /// Deletes a page of expired, unreferenced payloads. Returns whether more remain.
    pub(crate) fn remove_idle(&mut self, after_now: Timestamp) -> Loaded<bool> {
        let idle = self.idle_before(after_now)?;
        let mut left = PARTS_REMOVED_MAX;
        for (key, bytes) in &idle {
            if !self.remove_parts(key, bytes, &mut left)? {
                return Ok(true);
            }
        }
        Ok(idle.len() >= PARTS_REMOVED_MAX as usize)
    }

    /// The first unreferenced payloads that expire before `to`.
    pub(crate) fn idle_before(&self, to: Timestamp) -> Loaded<Vec<(Key, Bytes)>> {
        if self.meta.payloads == 0 {
            return Ok(Vec::new());
        }
        let (prefix, limit) = (KeyBuilder::table(keys::PAYLOAD_IDLE), PARTS_REMOVED_MAX as usize);
        self.tx.range(&Range { from: prefix.clone().key(), to: prefix.time(to).key(), limit })
    }

    /// Removes parts from the end, so that a prefix remains. Returns whether all are removed.
    fn remove_parts(&mut self, key: &Key, idle: &Bytes, left: &mut u32) -> Loaded<bool> {
        let row: IdleRow = decode(idle);
        let Some(hash) = PayloadHash::from_slice(&row.hash) else { return Ok(true) };
        let Some(mut found) = self.tx.get::<PayloadRow>(&keys::payload(hash))? else { return Ok(true) };
        let go = found.parts.min(*left);
        let parts: Vec<Key> =
            (found.parts - go..found.parts).map(|part| keys::payload_part(hash, part)).collect();
        self.tx.want(parts.iter().cloned())?;
        for part in parts {
            let bytes = self.tx.bytes(&part)?.map_or(0, |bytes| packed::part_bytes(&bytes));
            found.stored = found.stored.saturating_sub(u32::try_from(bytes).unwrap_or(u32::MAX));
            self.tx.remove(part)?;
        }
        found.parts -= go;
        *left -= go;
        if found.parts > 0 {
            self.tx.put(keys::payload(hash), &found)?;
            return Ok(false);
        }
        self.meta.payloads = self.meta.payloads.saturating_sub(1);
        self.tx.remove(keys::payload(hash))?;
        self.tx.remove(key.clone())?;
        Ok(true)
    }

    /// The earliest expiry of an idle payload at or after `from`.
    pub(crate) fn next_idle(&self, from: Timestamp) -> Loaded<Option<Timestamp>> {
        if self.meta.payloads == 0 {
            return Ok(None);
        }
        let prefix = KeyBuilder::table(keys::PAYLOAD_IDLE);
        let range = Range { from: prefix.clone().time(from).key(), to: prefix.end(), limit: 1 };
        let first = self.tx.range(&range)?;
        Ok(first.first().map(|(_, row)| decode::<IdleRow>(row).until.into()))
    }
}

/// The parts of a referenced payload; `None` if it is missing.
pub(crate) fn parts(tx: &Transaction, reference: Reference) -> Loaded<Option<Vec<Bytes>>> {
    let found = tx.get::<PayloadRow>(&keys::payload(reference.hash))?;
    let Some(row) = found.filter(|row| row.is(reference)) else { return Ok(None) };
    let keys: Vec<Key> = (0..row.parts).map(|part| keys::payload_part(reference.hash, part)).collect();
    tx.want(keys.iter().cloned())?;
    keys.iter().map(|key| Ok(tx.bytes(key)?.map(packed::plain_part))).collect()
}

/// Replaces a packed text or a reference with its value. Rows never reference a missing payload; if one does, the reference stays
/// visible.
pub(crate) fn put_in_place(tx: &Transaction, text: &mut String) -> Loaded<()> {
    let Some(reference) = Reference::parse(text) else {
        packed::unpack(text);
        return Ok(());
    };
    let Some(parts) = parts(tx, reference)? else { return Ok(()) };
    let mut whole = Vec::with_capacity(usize::try_from(reference.bytes).unwrap_or(0));
    parts.iter().for_each(|part| whole.extend_from_slice(part));
    if let Ok(whole) = String::from_utf8(whole) {
        *text = whole;
    }
    Ok(())
}
