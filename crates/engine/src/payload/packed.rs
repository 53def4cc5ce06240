//! Compressed values. A gateway packs a value once; replicas log and store it as it is.
//!
//! - A **packed text** replaces a value that stays in its row. It is a reference with a hash of zeros, whose length is
//!   the bytes saved, followed by an LZ4 block at seven bits per character. It is an ordinary string, and cannot be
//!   forged for the same reason as a reference.
//! - A **packed part** replaces a part of a large payload. It is the byte 0xFF, which no UTF-8 text contains, the
//!   part's length in four bytes, and an LZ4 block. The payload's hash and length stay those of the value.

use std::borrow::Cow;

use bytes::Bytes;

use super::{PayloadHash, REFERENCE_BYTES, Reference};
use crate::limits::{PAYLOAD_BYTES_MIN, PAYLOAD_PART_BYTES_MAX};

/// The first cluster version in which values are packed.
pub const PACKED_SINCE: u32 = 7;
/// Shorter values save too little to pay for their header and for each expansion.
const BYTES_MIN: usize = 1 << 10;
/// No content has this hash.
pub(super) const NO_HASH: PayloadHash = PayloadHash([0; 32]);
const PART_MARK: u8 = 0xff;

/// A fifth must be saved.
fn pays(packed: usize, plain: usize) -> bool {
    packed <= plain - plain / 5
}

/// Compresses a value that stays in its row, if that pays.
pub fn pack(text: &mut String) {
    if !(BYTES_MIN..=PAYLOAD_BYTES_MIN).contains(&text.len()) {
        return;
    }
    let block = lz4_flex::block::compress(text.as_bytes());
    let body_bytes = block.len() + block.len().div_ceil(7);
    if !pays(REFERENCE_BYTES + body_bytes, text.len()) {
        return;
    }
    let saved = u32::try_from(text.len() - body_bytes).unwrap_or(u32::MAX);
    let mut packed = Reference { hash: NO_HASH, bytes: saved }.to_text().into_bytes();
    spread(&block, &mut packed);
    *text = String::from_utf8(packed).expect("a reference followed by ASCII is text");
}

/// The length of a packed text's value, and its body.
fn open(text: &str) -> Option<(usize, &[u8])> {
    let header = Reference::at_start(text.as_bytes()).filter(|it| it.hash == NO_HASH)?;
    let body = text.as_bytes().get(REFERENCE_BYTES..)?;
    Some(((header.bytes as usize).saturating_add(body.len()), body)).filter(|it| it.0 <= PAYLOAD_BYTES_MIN)
}

/// The length of the value, if the text is packed.
pub(super) fn value_bytes(text: &str) -> Option<usize> {
    open(text).map(|(bytes, _)| bytes)
}

/// The value of a stored text. Compare values in this form: equal ones may be stored packed and plain.
pub fn plain(text: &str) -> Cow<'_, str> {
    let value =
        |(bytes, body)| String::from_utf8(lz4_flex::block::decompress(&gather(body), bytes).ok()?).ok();
    open(text).and_then(value).map_or(Cow::Borrowed(text), Cow::Owned)
}

/// Replaces a packed text with its value.
pub fn unpack(text: &mut String) {
    if let Cow::Owned(value) = plain(text) {
        *text = value;
    }
}

/// Compresses a part of a large payload, if that pays.
pub fn pack_part(part: Bytes) -> Bytes {
    if part.len() < BYTES_MIN {
        return part;
    }
    let (length, block) = (u32::try_from(part.len()).unwrap_or(u32::MAX), lz4_flex::block::compress(&part));
    if !pays(block.len(), part.len()) {
        return part;
    }
    [&[PART_MARK][..], &length.to_le_bytes(), &block].concat().into()
}

fn open_part(part: &[u8]) -> Option<(usize, &[u8])> {
    let (length, block) = part.strip_prefix(&[PART_MARK])?.split_first_chunk()?;
    Some((u32::from_le_bytes(*length) as usize, block)).filter(|it| it.0 <= PAYLOAD_PART_BYTES_MAX)
}

/// The bytes of the value that a stored part holds.
pub(crate) fn part_bytes(part: &[u8]) -> usize {
    open_part(part).map_or(part.len(), |(bytes, _)| bytes)
}

/// The piece of the value that a stored part holds.
pub fn plain_part(part: Bytes) -> Bytes {
    let piece = open_part(&part).and_then(|(bytes, block)| lz4_flex::block::decompress(block, bytes).ok());
    piece.map_or(part, Bytes::from)
}

/// Up to eight bytes as a number.
#[inline]
fn word(group: &[u8]) -> u64 {
    let mut word = [0; 8];
    word.iter_mut().zip(group).for_each(|(to, from)| *to = *from);
    u64::from_le_bytes(word)
}

/// Appends eight ASCII characters for every seven bytes. A shorter rest also takes one more.
fn spread(bytes: &[u8], out: &mut Vec<u8>) {
    let widen = |bits: u64| {
        let bits = bits & 0x0fff_ffff | (bits << 4) & 0x0fff_ffff_0000_0000;
        let bits = bits & 0x0000_3fff_0000_3fff | (bits << 2) & 0x3fff_0000_3fff_0000;
        (bits & 0x007f_007f_007f_007f | (bits << 1) & 0x7f00_7f00_7f00_7f00).to_le_bytes()
    };
    let ((groups, rest), length) =
        (bytes.as_chunks::<7>(), out.len() + bytes.len() + bytes.len().div_ceil(7));
    out.reserve_exact(8 * (groups.len() + 1));
    groups.iter().for_each(|group| out.extend_from_slice(&widen(word(group))));
    out.extend_from_slice(&widen(word(rest)));
    out.truncate(length);
}

/// Reverses [`spread`].
fn gather(characters: &[u8]) -> Vec<u8> {
    let narrow = |bits: u64| {
        let bits = bits & 0x007f_007f_007f_007f | (bits & 0x7f00_7f00_7f00_7f00) >> 1;
        let bits = bits & 0x0000_3fff_0000_3fff | (bits & 0x3fff_0000_3fff_0000) >> 2;
        let [group @ .., _] = (bits & 0x0fff_ffff | (bits & 0x0fff_ffff_0000_0000) >> 4).to_le_bytes();
        group
    };
    let (groups, rest) = characters.as_chunks::<8>();
    let mut bytes = Vec::with_capacity(7 * (groups.len() + 1));
    groups.iter().for_each(|group| bytes.extend_from_slice(&narrow(u64::from_le_bytes(*group))));
    bytes.extend_from_slice(&narrow(word(rest)));
    bytes.truncate(7 * groups.len() + rest.len().saturating_sub(1));
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::fmix64;
    use crate::payload::{has_reference, references, text_bytes, whole_bytes};

    fn lines(count: u64) -> String {
        (0..count)
            .map(|it| format!(r#"{{"article":"größe-{}","quantity":{it}}},"#, fmix64(it) % 999))
            .collect()
    }

    #[test]
    fn any_bytes_survive_seven_bit_characters() {
        for length in 0..40 {
            let bytes = Vec::from_iter((0..length).map(|it| fmix64(it + length).to_le_bytes()[0]));
            let mut characters = Vec::new();
            spread(&bytes, &mut characters);
            assert!(characters.is_ascii() && characters.len() == bytes.len() + bytes.len().div_ceil(7));
            assert_eq!(gather(&characters), bytes);
        }
    }

    #[test]
    fn a_packed_text_is_smaller_and_measures_as_its_value() {
        for count in [60, 61, 500, 1_500] {
            let (value, mut text) = (lines(count), lines(count));
            pack(&mut text);
            assert!(text.len() < value.len() / 2, "{} of {}", text.len(), value.len());
            assert_eq!((&*plain(&text), text_bytes(&text) as usize), (&*value, value.len()));
            assert_eq!(whole_bytes(text.as_bytes()), value.len() + REFERENCE_BYTES);
            assert!(has_reference(text.as_bytes()) && references(text.as_bytes()).next().is_none());
        }
    }

    #[test]
    fn short_long_and_random_values_stay_as_they_are() {
        let random: String = (1..200).map(|it| format!("{:016x}", fmix64(it))).collect();
        for value in ["x".repeat(BYTES_MIN - 1), "x".repeat(PAYLOAD_BYTES_MIN + 1), random.clone()] {
            let mut text = value.clone();
            pack(&mut text);
            assert!(text == value && plain(&text) == value);
        }
        assert_eq!(pack_part(random.clone().into()), random);
    }

    #[test]
    fn a_packed_part_gives_its_piece_back() {
        let piece = Bytes::from(lines(5_000)).slice(16..);
        let part = pack_part(piece.clone());
        assert!(part.len() < piece.len() / 2);
        assert_eq!((part_bytes(&part), plain_part(part)), (piece.len(), piece));
    }

    /// Stored data depends on this encoding.
    #[test]
    fn the_format_is_fixed() {
        // The LZ4 block `1f 61 01 00 05 50 62 62 62 62 62`: 25 times `a`, then five times `b`.
        let body = "\u{1f}\u{42}\u{5}\0\u{50}\0\u{14}\u{31}\u{62}\u{44}\u{9}\u{13}\u{6}";
        let text = format!("\u{10FFFF}{}{:08x}{body}", "0".repeat(64), 30 - body.len());
        assert_eq!(plain(&text), format!("{}bbbbb", "a".repeat(25)));
    }
}
