//! Splits long values into pieces that fill redb's pages.
//!
//! A page's size is a power of two, so a value of 17 kB would take 32. The table `pieces` holds the start of such a
//! value, under its key and a number. Its row in `rows` keeps the rest, and the checksum of the whole value.

use bytes::Bytes;
use redb::{ReadTransaction, ReadableTable as _, TableDefinition, TableError as OpenError, WriteTransaction};

use super::file::{TableError, verified};
use super::row::{self, Split, Stored, TableMeta};

const PIECES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("pieces");
/// redb's smallest page.
pub(super) const PAGE_BYTES: usize = 4096;
/// A page's header, and the two offsets of a single entry.
const PAGE_OVERHEAD_BYTES: usize = 12;
/// A value is not split further once its pages waste less than this part of it.
const WASTE_PART: usize = 8;

fn piece_key(key: &[u8], number: u8) -> Vec<u8> {
    [key, &[number]].concat()
}

/// The length of the next piece, if one saves space. `rest` bytes of a value of `whole` are left.
fn next_piece(key: &[u8], rest: usize, whole: usize) -> Option<usize> {
    let overhead = PAGE_OVERHEAD_BYTES + key.len() + 1;
    let row = overhead + row::SPLIT_HEAD_BYTES + rest;
    let pays = row > PAGE_BYTES && row.next_power_of_two() - row > whole / WASTE_PART;
    (row.next_power_of_two() / 2)
        .checked_sub(overhead)
        .filter(|it| pays && (PAGE_BYTES / 2..=rest).contains(it))
}

/// Prepares the rows of one transaction, and keeps the table's totals and pieces up to date.
pub(super) struct RowEncoder<'a> {
    facts: &'a mut TableMeta,
    may_split: bool,
    /// The stored form of the last added row.
    stored: Vec<u8>,
    /// In order; no value removes the piece.
    pieces: Vec<(Vec<u8>, Option<Bytes>)>,
}

impl<'a> RowEncoder<'a> {
    pub(super) fn new(facts: &'a mut TableMeta, may_split: bool) -> Self {
        Self { facts, may_split, stored: Vec::new(), pieces: Vec::new() }
    }

    /// Accounts for a new row, and returns its stored form.
    pub(super) fn add(&mut self, key: &[u8], value: &Bytes) -> &[u8] {
        let (mut taken, mut count) = (0, 0);
        while let Some(length) = next_piece(key, value.len() - taken, value.len()).filter(|_| self.may_split)
        {
            self.pieces.push((piece_key(key, count), Some(value.slice(taken..taken + length))));
            (taken, count) = (taken + length, count + 1);
        }
        let checksum = if count == 0 {
            row::wrap(key, value, &mut self.stored)
        } else {
            self.facts.format = row::FORMAT_WITH_PIECES;
            row::wrap_split(key, value, (count, taken), &mut self.stored)
        };
        self.facts.add(checksum);
        self.facts.weigh(0, row::weight(key, value.len()));
        &self.stored
    }

    /// Accounts for a removed row. `is_replaced`: the last added row has taken its place.
    pub(super) fn subtract(&mut self, key: &[u8], old: &[u8], is_replaced: bool) -> Result<(), TableError> {
        let (checksum, old) = verified(key, old)?;
        self.facts.subtract(checksum);
        self.facts.weigh(row::weight(key, old.value_bytes()), 0);
        if let Stored::Split(Split { pieces, .. }) = old {
            let overwritten = if is_replaced { verified(key, &self.stored)?.1.pieces() } else { 0 };
            self.pieces.extend((overwritten..pieces).map(|number| (piece_key(key, number), None)));
        }
        Ok(())
    }

    /// Writes the pieces. A file without any has no such table.
    pub(super) fn finish(self, transaction: &WriteTransaction) -> Result<(), TableError> {
        if self.pieces.is_empty() {
            return Ok(());
        }
        let mut table = transaction.open_table(PIECES)?;
        for (key, piece) in self.pieces {
            match piece {
                Some(piece) => table.insert(&key[..], &piece[..])?,
                None => table.remove(&key[..])?,
            };
        }
        Ok(())
    }
}

/// Verifies a row with its pieces, and returns its checksum and value.
pub(super) fn read<'a>(
    transaction: &ReadTransaction,
    key: &[u8],
    stored: &'a [u8],
) -> Result<(u32, std::borrow::Cow<'a, [u8]>), TableError> {
    let corrupt = |why: &str| TableError::Corrupt(Some(key.to_vec()), why.to_owned());
    let (checksum, split) = match verified(key, stored)? {
        (checksum, Stored::Whole(value)) => return Ok((checksum, value.into())),
        (checksum, Stored::Split(split)) => (checksum, split),
    };
    let table = match transaction.open_table(PIECES) {
        Err(OpenError::TableDoesNotExist(_)) => return Err(corrupt("its pieces are missing")),
        table => table?,
    };
    let mut value = Vec::with_capacity(split.value_bytes);
    for number in 0..split.pieces {
        let piece = table.get(&piece_key(key, number)[..])?.ok_or_else(|| corrupt("a piece is missing"))?;
        value.extend_from_slice(piece.value());
    }
    value.extend_from_slice(split.rest);
    if row::checksum(key, &value) != checksum {
        return Err(corrupt("a piece does not match the checksum"));
    }
    Ok((checksum, value.into()))
}
