//! Loads rows into the working set, from the overlay or else from the tables.
//!
//! Loading is synchronous, because a command must be applied immediately and in log order. The
//! engine is called repeatedly until it reports no missing rows.

use bytes::Bytes;
use engine::rows::{Found, Key, Needs, Overlay, Range, WorkingSet};
use storage::tables::Tables;

use super::core::Halt;

/// Loads everything in `needs`. Returns the number of rows read from the tables.
pub(super) fn load(
    needs: &Needs,
    overlay: &mut Overlay,
    tables: &Tables,
    rows: &mut WorkingSet,
) -> Result<u64, Halt> {
    let mut stored = Vec::new();
    for key in &needs.keys {
        match overlay.get(key) {
            Found::Value(value) => rows.load(key.clone(), Some(value))?,
            Found::Deleted => rows.load(key.clone(), None)?,
            Found::Unknown => stored.push(key),
        }
    }
    // Values may be large, and all are held at once.
    stored.sort_unstable();
    stored.dedup();
    let values = tables.get_all(&stored.iter().map(|key| key.as_bytes()).collect::<Vec<_>>())?;
    let mut read = u64::try_from(values.len()).unwrap_or(u64::MAX);
    for (key, value) in stored.into_iter().zip(values) {
        rows.load(key.clone(), value)?;
    }
    for range in &needs.ranges {
        let found = scan_once(range, overlay, tables, &mut read)?;
        rows.load_range(range, found)?;
    }
    Ok(read)
}

/// Like [`scan`], but caches deleted ranges for later scans.
fn scan_once(
    range: &Range,
    overlay: &mut Overlay,
    tables: &Tables,
    read: &mut u64,
) -> Result<Vec<(Key, Bytes)>, Halt> {
    let found = scan(range, overlay, tables, read)?;
    overlay.note_gap(range, found.first().map(|(first, _)| first));
    Ok(found)
}

/// The first `range.limit` rows of a range, overlay over tables.
pub(super) fn scan(
    range: &Range,
    overlay: &mut Overlay,
    tables: &Tables,
    read: &mut u64,
) -> Result<Vec<(Key, Bytes)>, Halt> {
    let rest =
        Range { from: overlay.skip_gap(&range.from).clone(), to: range.to.clone(), limit: range.limit };
    merge(&rest, overlay.range(&rest.from, &rest.to), |from, to, limit| tables.scan(from, to, limit), read)
}

/// The first `range.limit` rows of a range: those of the tables, with the ordered `newer` ones applied.
pub(super) fn merge<'a>(
    range: &Range,
    newer: impl Iterator<Item = (&'a Key, Option<&'a Bytes>)>,
    scan_stored: impl Fn(&[u8], &[u8], usize) -> Result<Vec<(Bytes, Bytes)>, storage::Error>,
    read: &mut u64,
) -> Result<Vec<(Key, Bytes)>, Halt> {
    let mut found = Vec::new();
    let mut newer = newer.peekable();
    let mut from = range.from.as_bytes().to_vec();
    let mut page = range.limit.clamp(1, PAGE_ROWS);
    loop {
        let stored = scan_stored(&from, range.to.as_bytes(), page)?;
        *read += u64::try_from(stored.len()).unwrap_or(0);
        let last_page = stored.len() < page;
        let next = stored.last().map(|(key, _)| successor(key));
        for (key, value) in stored {
            let key = Key::from_bytes(key);
            while newer.peek().is_some_and(|(other, _)| **other < key) {
                push_newer(&mut newer, &mut found);
            }
            if newer.peek().is_some_and(|(other, _)| **other == key) {
                push_newer(&mut newer, &mut found);
            } else {
                found.push((key, value));
            }
            if found.len() >= range.limit {
                found.truncate(range.limit);
                return Ok(found);
            }
        }
        match next {
            Some(next) if !last_page => from = next,
            Some(_) | None => break,
        }
        // Some were deleted, and many more may be.
        page = (2 * page).min(PAGE_ROWS);
    }
    while newer.peek().is_some() && found.len() < range.limit {
        push_newer(&mut newer, &mut found);
    }
    found.truncate(range.limit);
    Ok(found)
}

/// Maximum rows per table read.
const PAGE_ROWS: usize = 512;

fn push_newer<'a>(
    newer: &mut impl Iterator<Item = (&'a Key, Option<&'a Bytes>)>,
    found: &mut Vec<(Key, Bytes)>,
) {
    if let Some((key, Some(value))) = newer.next() {
        found.push((key.clone(), value.clone()));
    }
}

/// The smallest key after `key`.
fn successor(key: &[u8]) -> Vec<u8> {
    let mut next = key.to_vec();
    next.push(0);
    next
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;
    use std::sync::Arc;

    use engine::id::LogId;
    use engine::rows::Change;
    use platform::fault::{SimDisk, SimEntropy};
    use storage::tables::{Batch, Durability, Options};

    use super::*;

    fn key(number: u64) -> Key {
        Key::from_bytes(Bytes::copy_from_slice(&number.to_be_bytes()))
    }

    fn checkpoint(overlay: &mut Overlay, tables: &Tables, upto: u64) {
        let writes =
            overlay.checkpoint(upto).into_iter().map(|(key, value)| (key.into_bytes(), value)).collect();
        tables.store(Batch { writes, applied: tables.applied().unwrap() }, Durability::Checkpoint).unwrap();
        overlay.stored(upto);
    }

    #[test]
    fn a_scan_matches_a_model_map_after_any_writes_deletes_checkpoints_and_scans() {
        let tables = Tables::open(Arc::new(SimDisk::new(1)), Path::new("/t"), Options::default()).unwrap();
        let (random, mut overlay) = (SimEntropy::new(1), Overlay::new(engine::partition::DIGEST_ROW));
        let (mut rows, mut committed, mut skips) = (BTreeMap::new(), (0, BTreeMap::new()), 0);
        for index in 1..20_000 {
            let (row, value) =
                (key(random.below(32)), (random.below(4) == 0).then(|| key(index).into_bytes()));
            let old = rows.insert(row.clone(), value.clone()).flatten();
            overlay.push(LogId { term: 1, index }, [Change::new(row, old, value)]);
            match random.below(100) {
                0 => checkpoint(&mut overlay, &tables, committed.0),
                1 => {
                    overlay.drop_tail();
                    rows.clone_from(&committed.1);
                }
                2..10 => {
                    overlay.commit(index);
                    committed = (index, rows.clone());
                }
                _ => {}
            }
            let limit = usize::try_from(random.below(4)).unwrap();
            let range = Range { from: key(random.below(32)), to: key(random.below(40)), limit };
            let within = rows.range(&range.from..).take_while(|(key, _)| **key < range.to);
            let there = within.filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
            skips += usize::from(*overlay.skip_gap(&range.from) != range.from);
            let found = scan_once(&range, &mut overlay, &tables, &mut 0).unwrap();
            assert_eq!(found, there.take(limit).collect::<Vec<_>>(), "at {index}");
        }
        assert!(skips > 1_000, "{skips}");
    }
}
