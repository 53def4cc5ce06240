//! On-disk format of rows and table metadata (`TableMeta`), versions 1 and 2.
//!
//! A value is stored as `CRC32C (4 bytes, little endian) · value`. The checksum covers the key's length, the
//! key and the value. The metadata is a protobuf message stored the same way.
//!
//! Version 2 adds split rows (`pieces`). Such a row's checksum is inverted. Its data is the checksum and the length of
//! the whole value (4 bytes each), the number of pieces (1 byte), and the end of the value.

use bytes::Bytes;
use prost::Message as _;

use super::Applied;
use crate::checksum::crc32c;

/// Key of the only row in the metadata table.
pub(super) const FACTS_KEY: &[u8] = b"facts";
/// The format of a new file.
pub(super) const FORMAT: u32 = 1;
/// The format of a file that has had a split row.
pub(super) const FORMAT_WITH_PIECES: u32 = 2;
const CHECKSUM_BYTES: usize = 4;
/// Bytes of a split row before the end of its value.
pub(super) const SPLIT_HEAD_BYTES: usize = 3 * CHECKSUM_BYTES + 1;

/// The data of a row.
pub(super) enum Stored<'a> {
    Whole(&'a [u8]),
    Split(Split<'a>),
}

/// A row whose value starts in its pieces.
pub(super) struct Split<'a> {
    pub(super) value_bytes: usize,
    pub(super) pieces: u8,
    pub(super) rest: &'a [u8],
}

impl Stored<'_> {
    pub(super) fn value_bytes(&self) -> usize {
        match self {
            Self::Whole(value) => value.len(),
            Self::Split(split) => split.value_bytes,
        }
    }

    pub(super) fn pieces(&self) -> u8 {
        if let Self::Split(split) = self { split.pieces } else { 0 }
    }
}

/// What a row adds to [`TableMeta::bytes`].
pub(super) fn weight(key: &[u8], value_bytes: usize) -> usize {
    key.len() + CHECKSUM_BYTES + value_bytes
}

/// A table's metadata. Field numbers are never reused.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct TableMeta {
    /// Version of this format.
    #[prost(uint32, tag = "1")]
    pub(super) format: u32,
    #[prost(uint64, tag = "2")]
    pub(super) index: u64,
    #[prost(uint64, tag = "3")]
    pub(super) term: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) meta: Bytes,
    /// Rows in the table.
    #[prost(uint64, tag = "5")]
    pub(super) rows: u64,
    /// Sum of the checksums of all rows: a row that vanished or came back shows here.
    #[prost(uint64, tag = "6")]
    pub(super) digest: u64,
    /// Total size of keys and values. Older versions drop this field when they write.
    #[prost(uint64, optional, tag = "7")]
    pub(super) bytes: Option<u64>,
    /// The file's name at the last write, up to the first dot; empty if an older version wrote it.
    #[prost(string, tag = "8")]
    pub(super) name: String,
}

impl TableMeta {
    pub(super) fn applied(&self) -> Applied {
        Applied { index: self.index, term: self.term, meta: self.meta.clone() }
    }

    pub(super) fn wrapped(&self) -> Vec<u8> {
        let mut stored = Vec::new();
        wrap(FACTS_KEY, &self.encode_to_vec(), &mut stored);
        stored
    }

    pub(super) fn parse(stored: &[u8]) -> Result<Self, String> {
        let (_, Stored::Whole(bytes)) = unwrap(FACTS_KEY, stored)? else {
            return Err("the table's metadata is split".to_owned());
        };
        Self::decode(bytes).map_err(|error| error.to_string())
    }

    /// Accounts for a row's size changing from `before` to `now`; 0 means absent.
    pub(super) fn weigh(&mut self, before: usize, now: usize) {
        let bytes = |len: usize| u64::try_from(len).unwrap_or(u64::MAX);
        self.bytes = match self.rows {
            0 => Some(0),
            _ => self.bytes.map(|all| all.wrapping_sub(bytes(before)).wrapping_add(bytes(now))),
        };
    }

    /// Adds a row to the count and digest.
    pub(super) fn add(&mut self, checksum: u32) {
        self.rows = self.rows.wrapping_add(1);
        self.digest = self.digest.wrapping_add(u64::from(checksum));
    }

    /// Removes a row from the count and digest.
    pub(super) fn subtract(&mut self, checksum: u32) {
        self.rows = self.rows.wrapping_sub(1);
        self.digest = self.digest.wrapping_sub(u64::from(checksum));
    }
}

pub(super) fn checksum(key: &[u8], value: &[u8]) -> u32 {
    let key_len = u32::try_from(key.len()).unwrap_or(u32::MAX).to_le_bytes();
    crc32c(&[&key_len, key, value])
}

/// Overwrites `stored` with the value's stored form, and returns its checksum.
pub(super) fn wrap(key: &[u8], value: &[u8], stored: &mut Vec<u8>) -> u32 {
    let checksum = checksum(key, value);
    stored.clear();
    stored.extend_from_slice(&checksum.to_le_bytes());
    stored.extend_from_slice(value);
    checksum
}

/// Like [`wrap`] for a value whose first `taken` bytes are in pieces.
pub(super) fn wrap_split(
    key: &[u8],
    value: &[u8],
    (pieces, taken): (u8, usize),
    stored: &mut Vec<u8>,
) -> u32 {
    let (whole, length) = (checksum(key, value), u32::try_from(value.len()).unwrap_or(u32::MAX));
    stored.clear();
    stored.extend([0, whole, length].map(u32::to_le_bytes).as_flattened());
    stored.push(pieces);
    stored.extend_from_slice(&value[taken..]);
    let (head, data) = stored.split_at_mut(CHECKSUM_BYTES);
    head.copy_from_slice(&(!checksum(key, data)).to_le_bytes());
    whole
}

/// Verifies a row without its pieces, and returns the checksum of its value and its data.
pub(super) fn unwrap<'a>(key: &[u8], stored: &'a [u8]) -> Result<(u32, Stored<'a>), String> {
    let Some((head, data)) = stored.split_first_chunk::<CHECKSUM_BYTES>() else {
        return Err(format!("a value of {} bytes is shorter than its checksum", stored.len()));
    };
    let (written, found) = (u32::from_le_bytes(*head), checksum(key, data));
    if written == found {
        return Ok((written, Stored::Whole(data)));
    }
    let split = || {
        let (whole, rest) = data.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (pieces, rest) = rest.split_first()?;
        let split = Split { value_bytes: u32::from_le_bytes(*length) as usize, pieces: *pieces, rest };
        Some((u32::from_le_bytes(*whole), Stored::Split(split)))
    };
    (written == !found)
        .then(split)
        .flatten()
        .ok_or_else(|| format!("stored checksum is {written:08x}, computed {found:08x}"))
}
