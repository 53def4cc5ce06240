//! A row's value: its bytes, or for rows that most entries touch, a decoded form that is encoded on demand.
//!
//! Readers, the working set and the overlay share a decoded row, copy-on-write. `format` decides which rows are
//! kept decoded on load; others are only when written.

use std::any::Any;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use prost::{DecodeError, Message};

use crate::payload;

/// The row type of a table.
pub(crate) trait Row: Message + Default + Clone + PartialEq + 'static {
    /// Decodes from a slice, which is faster than from `Bytes`. Rows that retain parts of the buffer override this.
    fn read(bytes: &Bytes) -> Result<Self, DecodeError> {
        Self::decode(bytes.as_ref())
    }

    /// The approximate encoded length, if the encoding certainly holds no payload reference. A kept row is then
    /// encoded only when its bytes are needed. With `None` it is encoded and searched for references at each write.
    fn plain_len(&self) -> Option<usize> {
        None
    }
}

/// The total length of `texts`, unless a payload reference could start in one.
#[inline]
pub(crate) fn plain_len<'a>(texts: impl IntoIterator<Item = &'a str>) -> Option<usize> {
    texts.into_iter().try_fold(0, |sum, text| (!payload::has_mark(text)).then_some(sum + text.len()))
}

#[derive(Debug, Default)]
struct Decoded<R> {
    row: R,
    /// Invariant: if set, it decodes to `row`.
    bytes: OnceLock<Bytes>,
}

/// A clone is about to change, so it drops the cached encoding.
impl<R: Clone> Clone for Decoded<R> {
    #[inline]
    fn clone(&self) -> Self {
        Self { row: self.row.clone(), bytes: OnceLock::new() }
    }
}

trait Encodable: Any + Send + Sync {
    fn encoded(&self) -> &Bytes;
}

impl<R: Row> Encodable for Decoded<R> {
    fn encoded(&self) -> &Bytes {
        self.bytes.get_or_init(|| Bytes::from(self.row.encode_to_vec()))
    }
}

/// Bytes, and what their readers have derived from them.
struct Annotated<N> {
    bytes: Bytes,
    notes: N,
}

impl<N: Any + Send + Sync> Encodable for Annotated<N> {
    fn encoded(&self) -> &Bytes {
        &self.bytes
    }
}

/// A shared decoded row. The first change copies it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Cached<R>(Arc<Decoded<R>>);

impl<R> From<R> for Cached<R> {
    fn from(row: R) -> Self {
        Self(Arc::new(Decoded { row, bytes: OnceLock::new() }))
    }
}

impl<R: PartialEq> PartialEq for Cached<R> {
    fn eq(&self, other: &Self) -> bool {
        self.0.row == other.0.row
    }
}

impl<R> Deref for Cached<R> {
    type Target = R;

    fn deref(&self) -> &R {
        &self.0.row
    }
}

impl<R: Clone> DerefMut for Cached<R> {
    fn deref_mut(&mut self) -> &mut R {
        let own = Arc::make_mut(&mut self.0);
        own.bytes.take();
        &mut own.row
    }
}

/// The value of a row.
#[derive(Clone)]
pub(crate) struct Value(Form);

#[derive(Clone)]
enum Form {
    Encoded(Bytes),
    Kept {
        row: Arc<dyn Encodable>,
        /// Fixed at creation, so that sums of weights stay exact.
        weight: u32,
        /// See [`Row::plain_len`].
        is_deferred: bool,
    },
}

/// What the allocator and small collections add to a decoded row, roughly.
const DECODED_OVERHEAD_BYTES: usize = 128;

impl Value {
    pub(crate) fn of<R: Row>(row: &R) -> Self {
        Bytes::from(row.encode_to_vec()).into()
    }

    pub(crate) fn of_kept<R: Row>(Cached(kept): &Cached<R>) -> Self {
        // Loaded bytes may be another version's encoding. A write always gives this version's.
        let kept = if kept.bytes.get().is_some() { Arc::new(Decoded::clone(kept)) } else { Arc::clone(kept) };
        let plain = kept.row.plain_len();
        debug_assert!(
            plain.is_none() || !payload::has_reference(&kept.row.encode_to_vec()),
            "a plain row holds no payload reference"
        );
        Self::keeping(kept, plain)
    }

    /// Pairs stored bytes with their decoded row.
    pub(crate) fn read_as<R: Row>(bytes: Bytes, row: R) -> Self {
        Self::keeping(Arc::new(Decoded { row, bytes: OnceLock::from(bytes) }), None)
    }

    /// Bytes with room for notes, which last while the working set has the row. They count as a second copy.
    pub(crate) fn annotated<N: Any + Default + Send + Sync>(bytes: Bytes) -> Self {
        let weight = u32::try_from(DECODED_OVERHEAD_BYTES + 2 * bytes.len()).unwrap_or(u32::MAX);
        Self(Form::Kept {
            row: Arc::new(Annotated { bytes, notes: N::default() }),
            weight,
            is_deferred: false,
        })
    }

    pub(super) fn notes<N: Any>(&self) -> Option<&N> {
        let Form::Kept { row, .. } = &self.0 else { return None };
        let row: &dyn Any = &**row;
        row.downcast_ref::<Annotated<N>>().map(|it| &it.notes)
    }

    fn keeping<R: Row>(row: Arc<Decoded<R>>, plain: Option<usize>) -> Self {
        let length = plain.unwrap_or_else(|| row.encoded().len());
        let weight = u32::try_from(DECODED_OVERHEAD_BYTES + size_of::<R>() + 2 * length).unwrap_or(u32::MAX);
        Self(Form::Kept { row, weight, is_deferred: plain.is_some() })
    }

    /// The encoding, which a deferred row computes once.
    #[inline]
    pub(super) fn bytes(&self) -> &Bytes {
        match &self.0 {
            Form::Encoded(bytes) => bytes,
            Form::Kept { row, .. } => row.encoded(),
        }
    }

    #[inline]
    pub(super) fn into_bytes(self) -> Bytes {
        match self.0 {
            Form::Encoded(bytes) => bytes,
            Form::Kept { row, .. } => row.encoded().clone(),
        }
    }

    /// The encoding, unless it was deferred.
    #[inline]
    pub(super) fn eager_bytes(&self) -> Option<&Bytes> {
        if matches!(self.0, Form::Kept { is_deferred: true, .. }) { None } else { Some(self.bytes()) }
    }

    /// A copy in the smallest form that takes no encoding.
    #[inline]
    pub(super) fn compact(&self) -> Self {
        self.eager_bytes().map_or_else(|| self.clone(), |bytes| bytes.clone().into())
    }

    pub(super) fn row<R: Row>(&self) -> R {
        if let Form::Kept { row, .. } = &self.0 {
            let row: &dyn Any = &**row;
            if let Some(kept) = row.downcast_ref::<Decoded<R>>() {
                return kept.row.clone();
            }
        }
        decode(self.bytes())
    }

    pub(super) fn kept<R: Row>(&self) -> Cached<R> {
        if let Form::Kept { row, .. } = &self.0 {
            let row: Arc<dyn Any + Send + Sync> = Arc::<dyn Encodable>::clone(row);
            if let Ok(kept) = row.downcast::<Decoded<R>>() {
                return Cached(kept);
            }
        }
        Cached::from(decode::<R>(self.bytes()))
    }

    /// Its memory use in bytes.
    #[inline]
    pub(super) fn weight(&self) -> usize {
        match &self.0 {
            Form::Encoded(bytes) => bytes.len(),
            Form::Kept { weight, .. } => *weight as usize,
        }
    }
}

impl From<Bytes> for Value {
    fn from(bytes: Bytes) -> Self {
        Self(Form::Encoded(bytes))
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.bytes(), f)
    }
}

pub(crate) fn decode<R: Row>(bytes: &Bytes) -> R {
    R::read(bytes).expect("rows are decoded once when loaded and come from encode otherwise")
}
