//! Row keys, key ranges and sets of missing rows. Each state machine numbers its own tables.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use bytes::Bytes;

use crate::rows::row_digest;
use crate::time::Timestamp;

/// Keys up to this size are stored inline. That covers nearly all, timer keys included. Every command builds and
/// compares dozens, which must not allocate or follow a pointer.
const SHORT_BYTES_MAX: usize = 46;
/// Where the words of a short key begin; the last two overlap.
const WORDS: [usize; 6] = [0, 8, 16, 24, 32, SHORT_BYTES_MAX - 8];

/// A row key: ordered bytes, the first of which is the table's tag.
#[derive(Clone, PartialEq, Eq)]
pub struct Key(Form);

/// Invariant: a key that fits uses the short form.
#[derive(Clone, PartialEq, Eq)]
enum Form {
    Short(Short),
    Long(Bytes),
}

#[derive(Debug, Clone, Copy, Eq)]
struct Short {
    len: u8,
    bytes: [u8; SHORT_BYTES_MAX],
}

/// The derived comparison would call `memcmp`.
impl PartialEq for Short {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && WORDS.into_iter().all(|at| self.word(at) == other.word(at))
    }
}

impl Short {
    const EMPTY: Self = Self { len: 0, bytes: [0; SHORT_BYTES_MAX] };

    fn as_bytes(&self) -> &[u8] {
        self.bytes.get(..usize::from(self.len)).unwrap_or_default()
    }

    /// Eight bytes as an integer with the same ordering.
    #[inline]
    fn word(&self, at: usize) -> u64 {
        self.bytes.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |word| u64::from_be_bytes(*word))
    }

    /// Compares lexicographically, eight bytes at a time. Unused bytes are 0, and a prefix sorts first.
    #[inline]
    fn order(&self, other: &Self) -> Ordering {
        for at in WORDS {
            if self.word(at) != other.word(at) {
                return self.word(at).cmp(&other.word(at));
            }
        }
        self.len.cmp(&other.len)
    }

    /// Appends bytes, if they fit.
    #[inline]
    fn push(&mut self, more: &[u8]) -> Option<()> {
        let from = usize::from(self.len);
        self.bytes.get_mut(from..from + more.len())?.copy_from_slice(more);
        self.len += u8::try_from(more.len()).ok()?;
        Some(())
    }
}

impl Key {
    /// Wraps a stored key.
    pub fn from_bytes(bytes: Bytes) -> Self {
        let mut short = Short::EMPTY;
        Self(short.push(&bytes).map_or(Form::Long(bytes), |()| Form::Short(short)))
    }

    /// Borrows the stored form.
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Form::Short(short) => short.as_bytes(),
            Form::Long(bytes) => bytes,
        }
    }

    /// Converts to the stored form.
    pub fn into_bytes(self) -> Bytes {
        match self.0 {
            Form::Short(short) => Bytes::copy_from_slice(short.as_bytes()),
            Form::Long(bytes) => bytes,
        }
    }

    /// The first key after this one.
    #[must_use]
    pub fn next(&self) -> Self {
        KeyBuilder::of(self.as_bytes()).byte(0).key()
    }

    /// An unkeyed hash for `KeyMap`, which tolerates collisions. It is never stored.
    #[inline]
    pub(super) fn quick_hash(&self) -> u64 {
        match &self.0 {
            Form::Short(short) => {
                let [a, b, c, d, e, f] = WORDS;
                let word = |at| short.word(at).swap_bytes();
                let front = fold(word(a), word(b));
                fold(front ^ word(e), fold(word(c), word(d)) ^ word(f))
            }
            Form::Long(_) => row_digest(self, &[]),
        }
    }

    /// The table's tag; 0 for the empty key, which no row has.
    pub(crate) fn table(&self) -> u8 {
        self.as_bytes().first().copied().unwrap_or(0)
    }
}

/// Mixes two words through their full product.
#[inline]
#[expect(clippy::cast_possible_truncation, reason = "takes both halves")]
fn fold(left: u64, right: u64) -> u64 {
    let product = u128::from(left ^ 0x9e37_79b9_7f4a_7c15) * u128::from(right ^ 0xd1b5_4a32_d192_ed03);
    product as u64 ^ (product >> 64) as u64
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (&self.0, &other.0) {
            (Form::Short(short), Form::Short(other)) => short.order(other),
            (Form::Short(_) | Form::Long(_), Form::Long(_)) | (Form::Long(_), Form::Short(_)) => {
                self.as_bytes().cmp(other.as_bytes())
            }
        }
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.as_bytes().escape_ascii())
    }
}

/// Builds keys part by part. Numbers use an order-preserving encoding.
#[derive(Debug, Clone)]
pub(crate) struct KeyBuilder(Parts);

#[derive(Debug, Clone)]
enum Parts {
    Short(Short),
    Long(Vec<u8>),
}

impl KeyBuilder {
    #[inline]
    pub(crate) fn table(tag: u8) -> Self {
        Self::of(&[tag])
    }

    #[inline]
    fn of(bytes: &[u8]) -> Self {
        Self(Parts::Short(Short::EMPTY)).and(bytes)
    }

    /// When inlined, appending a fixed-length part is one move instruction.
    #[inline(always)]
    fn and(mut self, more: &[u8]) -> Self {
        match &mut self.0 {
            Parts::Short(short) => {
                if short.push(more).is_none() {
                    return Self::long(*short, more);
                }
            }
            Parts::Long(bytes) => bytes.extend_from_slice(more),
        }
        self
    }

    #[cold]
    fn long(short: Short, more: &[u8]) -> Self {
        Self(Parts::Long([short.as_bytes(), more].concat()))
    }

    #[inline]
    pub(crate) fn number(self, number: u64) -> Self {
        self.and(&number.to_be_bytes())
    }

    #[inline]
    pub(crate) fn small(self, number: u32) -> Self {
        self.and(&number.to_be_bytes())
    }

    pub(crate) fn byte(self, byte: u8) -> Self {
        self.and(&[byte])
    }

    /// Appends bytes whose length is the same in all keys of the table.
    pub(crate) fn bytes(self, bytes: &[u8]) -> Self {
        self.and(bytes)
    }

    /// Appends a string as the last part.
    pub(crate) fn text(self, text: &str) -> Self {
        self.and(text.as_bytes())
    }

    /// Appends a length-prefixed string, so that more parts can follow unambiguously.
    pub(crate) fn bounded_text(self, text: &str) -> Self {
        let length = u32::try_from(text.len()).unwrap_or(u32::MAX);
        self.small(length).text(text)
    }

    pub(crate) fn time(self, time: Timestamp) -> Self {
        let seconds = time.seconds().wrapping_sub(i64::MIN).cast_unsigned();
        self.number(seconds).small(time.nanos().cast_unsigned())
    }

    #[inline]
    pub(crate) fn key(self) -> Key {
        Key(match self.0 {
            Parts::Short(short) => Form::Short(short),
            Parts::Long(bytes) => Form::Long(Bytes::from(bytes)),
        })
    }

    /// The first key after all keys with this prefix.
    pub(crate) fn end(self) -> Key {
        let mut bytes = self.key().as_bytes().to_vec();
        while let Some(last) = bytes.pop() {
            if last < u8::MAX {
                bytes.push(last + 1);
                return Key::from_bytes(Bytes::from(bytes));
            }
        }
        Key::from_bytes(Bytes::from_static(&[u8::MAX; 64]))
    }
}

/// A range of rows in key order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Range {
    /// Inclusive start.
    pub from: Key,
    /// Exclusive end.
    pub to: Key,
    /// Maximum number of rows.
    pub limit: usize,
}

impl Range {
    /// Every row whose key begins with what `builder` holds, at most `limit`.
    pub(crate) fn all(builder: KeyBuilder, limit: usize) -> Self {
        Self { from: builder.clone().key(), to: builder.end(), limit }
    }
}

/// Rows that must be loaded before the query can be answered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Needs {
    /// Single rows, present or not.
    pub keys: Vec<Key>,
    /// Ranges of rows.
    pub ranges: Vec<Range>,
}

impl Needs {
    /// Adds more missing rows.
    pub(crate) fn and(&mut self, mut more: Self) {
        self.keys.append(&mut more.keys);
        self.ranges.append(&mut more.ranges);
    }

    /// Removes duplicates, since many items often miss the same row.
    pub(crate) fn distinct(mut self) -> Self {
        self.keys.sort_unstable();
        self.keys.dedup();
        self.ranges.sort_unstable_by(|one, other| one.from.cmp(&other.from));
        self.ranges.dedup();
        self
    }

    /// Whether no rows are missing.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.ranges.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_sort_by_their_parts() {
        let at = |seconds, nanos| KeyBuilder::table(9).time(Timestamp::new(seconds, nanos)).key();
        assert!(at(-5, 0) < at(0, 0) && at(0, 0) < at(0, 1) && at(0, 999_999_999) < at(1, 0));
        let number = |n| KeyBuilder::table(9).number(n).key();
        assert!(number(255) < number(256));
    }

    #[test]
    fn inline_and_heap_keys_compare_alike() {
        let of = |length: usize| KeyBuilder::table(9).text(&"k".repeat(length)).key();
        for length in SHORT_BYTES_MAX - 3..SHORT_BYTES_MAX + 3 {
            let key = of(length);
            assert_eq!(key.as_bytes().len(), length + 1);
            assert_eq!(Key::from_bytes(key.clone().into_bytes()), key);
            assert!(key < key.next() && key.next() <= of(length + 1));
        }
    }

    #[test]
    fn short_keys_sort_by_their_bytes() {
        let texts = ["", "\0", "\0\0", "a", "a\0", "a\0b", "ab", "abcdefgh", "abcdefgh\0", "abcdefgi", "b"];
        let long = |last: char| format!("{}{last}", "k".repeat(SHORT_BYTES_MAX - 2));
        let texts: Vec<String> = texts.map(str::to_owned).into_iter().chain([long('a'), long('b')]).collect();
        let key = |text: &String| KeyBuilder::table(9).text(text).key();
        for left in &texts {
            for right in &texts {
                assert_eq!(
                    key(left).cmp(&key(right)),
                    left.as_bytes().cmp(right.as_bytes()),
                    "{left:?} {right:?}"
                );
                assert_eq!(key(left) == key(right), left == right, "{left:?} {right:?}");
            }
        }
    }

    #[test]
    fn the_end_of_a_prefix_is_after_every_key_with_it() {
        let prefix = KeyBuilder::table(9).byte(255);
        assert!(prefix.clone().number(u64::MAX).key() < prefix.end());
    }
}
