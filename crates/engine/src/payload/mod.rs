//! References to large payloads that are stored out of line (`partition::state::payloads`).
//!
//! A **reference** replaces the payload: U+10FFFF, 64 digits of content hash and 8 digits of
//! length. It is an ordinary string and is copied like one. It cannot be forged, because any
//! external string that contains U+10FFFF is itself stored out of line, however short. The caller
//! computes the hash. A [`packed`] text starts with a reference too.

pub mod packed;

use std::fmt::Write as _;

use prost::Message;

/// The first character of a reference: a Unicode noncharacter.
const MARK: &str = "\u{10FFFF}";
const HASH_DIGITS: usize = 64;
const LENGTH_DIGITS: usize = 8;
/// Bytes of a reference.
pub const REFERENCE_BYTES: usize = MARK.len() + HASH_DIGITS + LENGTH_DIGITS;

/// Names a payload by its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PayloadHash(pub [u8; 32]);

impl PayloadHash {
    /// `None` unless the slice has 32 bytes.
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        <[u8; 32]>::try_from(bytes).ok().map(Self)
    }
}

/// The placeholder for a large payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    /// The content hash.
    pub hash: PayloadHash,
    /// The payload's size.
    pub bytes: u32,
}

impl Reference {
    /// The reference's string form.
    pub fn to_text(self) -> String {
        let mut text = String::with_capacity(REFERENCE_BYTES);
        text.push_str(MARK);
        for byte in self.hash.0 {
            // Writing to a string cannot fail.
            let _ = write!(text, "{byte:02x}");
        }
        let _ = write!(text, "{:08x}", self.bytes);
        text
    }

    /// Parses a string that is exactly one reference.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() == REFERENCE_BYTES { Self::at_start(text.as_bytes()) } else { None }
    }

    fn at_start(bytes: &[u8]) -> Option<Self> {
        let digits = bytes.strip_prefix(MARK.as_bytes())?.get(..HASH_DIGITS + LENGTH_DIGITS)?;
        let (hash, length) = digits.split_at_checked(HASH_DIGITS)?;
        let mut bytes = [0; 32];
        for (byte, pair) in bytes.iter_mut().zip(hash.as_chunks::<2>().0) {
            *byte = digit(pair[0])? << 4 | digit(pair[1])?;
        }
        let length = length.iter().try_fold(0_u32, |sum, byte| Some(sum << 4 | u32::from(digit(*byte)?)))?;
        Some(Self { hash: PayloadHash(bytes), bytes: length })
    }
}

fn digit(byte: u8) -> Option<u8> {
    match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        _ => None,
    }
}

/// Bytes scanned per block, which compiles to a few instructions.
const BLOCK_BYTES: usize = 32;

/// Where a mark may begin, at `from` or later.
fn find_mark(bytes: &[u8], from: usize) -> Option<usize> {
    let first = *MARK.as_bytes().first()?;
    let rest = bytes.get(from..)?;
    let has = |block: &[u8; BLOCK_BYTES]| block.iter().fold(false, |found, byte| found | (*byte == first));
    let (blocks, _) = rest.as_chunks::<BLOCK_BYTES>();
    let block = match blocks.iter().position(has) {
        Some(block) => block,
        // An overlapping block covers the remainder.
        None if rest.last_chunk::<BLOCK_BYTES>().is_some_and(|last| !has(last)) => return None,
        None => blocks.len(),
    };
    let skipped = from + block * BLOCK_BYTES;
    let within = bytes.get(skipped..)?.iter().position(|byte| *byte == first)?;
    Some(skipped + within)
}

/// Every reference to a large payload in stored bytes, in order, including duplicates.
pub fn references(bytes: &[u8]) -> impl Iterator<Item = Reference> + '_ {
    placeholders(bytes).filter(|it| it.hash != packed::NO_HASH)
}

/// The same with the headers of packed texts.
fn placeholders(bytes: &[u8]) -> impl Iterator<Item = Reference> + '_ {
    let mut from = 0;
    std::iter::from_fn(move || {
        while let Some(at) = find_mark(bytes, from) {
            match bytes.get(at..).and_then(Reference::at_start) {
                Some(reference) => {
                    from = at + REFERENCE_BYTES;
                    return Some(reference);
                }
                None => from = at + 1,
            }
        }
        from = bytes.len();
        None
    })
}

/// Whether stored bytes refer to a large payload.
pub fn names_payload(bytes: &[u8]) -> bool {
    references(bytes).next().is_some()
}

/// Whether stored bytes hold any reference or packed text.
pub fn has_reference(bytes: &[u8]) -> bool {
    placeholders(bytes).next().is_some()
}

/// The size of stored bytes with their references resolved and their texts unpacked, or slightly more.
pub fn whole_bytes(bytes: &[u8]) -> usize {
    let more = |reference: Reference| usize::try_from(reference.bytes).unwrap_or(usize::MAX);
    placeholders(bytes).fold(bytes.len(), |sum, reference| sum.saturating_add(more(reference)))
}

/// The size of a string, or of the payload that it references.
pub(crate) fn text_bytes(text: &str) -> u32 {
    let own = u32::try_from(packed::value_bytes(text).unwrap_or(text.len())).unwrap_or(u32::MAX);
    Reference::parse(text).map_or(own, |reference| reference.bytes)
}

/// A string for use in a message, with a large payload's content omitted.
pub(crate) fn shown(text: &str) -> String {
    match Reference::parse(text) {
        Some(reference) => format!("a text of {} bytes", reference.bytes),
        None => packed::plain(text).into_owned(),
    }
}

/// Neutralises apparent references in a message whose strings are never stored out of line, since user code can quote
/// anything there.
pub fn without_references<M: Message + Default>(message: &mut M) {
    let mut bytes = message.encode_to_vec();
    if !has_reference(&bytes) {
        return;
    }
    let marks: Vec<usize> =
        std::iter::successors(find_mark(&bytes, 0), |at| find_mark(&bytes, at + 1)).collect();
    for at in marks {
        let is_reference = bytes.get(at..).and_then(Reference::at_start).is_some();
        if let (true, Some(last)) = (is_reference, bytes.get_mut(at + MARK.len() - 1)) {
            // U+10FFFE is also a noncharacter, and has the same length.
            *last -= 1;
        }
    }
    if let Ok(altered) = M::decode(bytes.as_slice()) {
        *message = altered;
    }
}

/// Whether a string contains the reference marker. Names must not: the following bytes in a later row or message could
/// complete a reference, and a reference to a missing payload is refused on every retry.
#[inline]
pub fn has_mark(text: &str) -> bool {
    // Searching a short text for a substring costs ten times as much as this test.
    !text.is_ascii() && text.contains(MARK)
}

/// Whether an external string is stored out of line, because it is large or could be mistaken for a reference.
pub fn is_held_apart(text: &str, above_bytes: usize) -> bool {
    text.len() > above_bytes || has_mark(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reference(bytes: u32) -> Reference {
        Reference { hash: PayloadHash([0xa7; 32]), bytes }
    }

    #[test]
    fn a_reference_round_trips() {
        let text = reference(3 << 20).to_text();
        assert_eq!(text.len(), REFERENCE_BYTES);
        assert_eq!(Reference::parse(&text), Some(reference(3 << 20)));
        assert_eq!(Reference::parse(&format!("{text} ")), None);
        assert_eq!(Reference::parse("a small text"), None);
        assert_eq!(text_bytes(&text), 3 << 20);
    }

    #[test]
    fn references_are_found_at_any_offset() {
        for before in 0..3 * BLOCK_BYTES {
            let mut bytes = vec![0xf4; before];
            bytes.extend_from_slice(reference(7).to_text().as_bytes());
            bytes.push(0xf4);
            bytes.extend_from_slice(reference(9).to_text().as_bytes());
            assert_eq!(references(&bytes).collect::<Vec<_>>(), [reference(7), reference(9)], "{before}");
            assert_eq!(whole_bytes(&bytes), bytes.len() + 16);
        }
        assert!(!has_reference(MARK.repeat(100).as_bytes()));
        assert!(!has_reference(&[]));
    }

    #[test]
    fn quoted_references_are_neutralised_and_other_bytes_are_kept() {
        let quoted = format!("no such order: {}!", reference(7).to_text());
        let mut failure = crate::event::FailureDetails::new("ValueError", quoted.clone());
        failure.stack_trace = Some("a \u{10FFFF} alone stays".to_owned());
        let before = failure.clone();
        without_references(&mut failure);
        assert!(!has_reference(failure.error_message.as_bytes()) && failure.error_message != quoted);
        assert_eq!((failure.error_message.len(), &failure.stack_trace), (quoted.len(), &before.stack_trace));
        let mut text = quoted;
        without_references(&mut text);
        assert_eq!(text, failure.error_message);
    }

    #[test]
    fn a_string_that_resembles_a_reference_is_stored_out_of_line() {
        assert!(is_held_apart(&reference(1).to_text(), 1_000));
        assert!(is_held_apart(&format!("in the middle {MARK} of it"), 1_000));
        assert!(!is_held_apart(&"x".repeat(1_000), 1_000));
        assert!(is_held_apart(&"x".repeat(1_001), 1_000));
    }
}
