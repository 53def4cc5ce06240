//! A row's bytes, with a cached decoded form for rows that most entries read.
//!
//! Readers share the decoded row with the working set, copy-on-write. `format` decides which rows
//! are cached on load; others are cached only when written.

use std::any::Any;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::Bytes;
use prost::{DecodeError, Message};

/// A kind of row: what is stored under the keys of one table.
pub(crate) trait Row: Message + Default + Clone + PartialEq + 'static {
    /// Reads it from a slice, which is faster than from shared bytes. Rows that keep parts of those
    /// bytes read them as they are.
    fn read(bytes: &Bytes) -> Result<Self, DecodeError> {
        Self::decode(bytes.as_ref())
    }
}

/// A row that is kept as it was written, beside its bytes.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Cached<R>(Arc<R>);

impl<R> From<R> for Cached<R> {
    fn from(row: R) -> Self {
        Self(Arc::new(row))
    }
}

impl<R> Deref for Cached<R> {
    type Target = R;

    fn deref(&self) -> &R {
        &self.0
    }
}

impl<R: Clone> DerefMut for Cached<R> {
    fn deref_mut(&mut self) -> &mut R {
        Arc::make_mut(&mut self.0)
    }
}

/// An encoded row, optionally with its decoded form.
#[derive(Debug, Clone)]
pub(crate) struct Value {
    pub(crate) bytes: Bytes,
    /// Invariant: what `bytes` say.
    row: Option<Arc<dyn Any + Send + Sync>>,
}

/// About what a row takes that is kept, beside its texts.
const KEPT_ROW_BYTES: usize = 768;

impl Value {
    pub(crate) fn of<R: Row>(row: &R) -> Self {
        Self { bytes: Bytes::from(row.encode_to_vec()), row: None }
    }

    pub(crate) fn of_kept<R: Row>(Cached(row): &Cached<R>) -> Self {
        Self { row: Some(Arc::clone(row) as Arc<dyn Any + Send + Sync>), ..Self::of(&**row) }
    }

    /// Stored bytes, and what they were read as.
    pub(crate) fn read_as<R: Row>(bytes: Bytes, row: R) -> Self {
        Self { bytes, row: Some(Arc::new(row)) }
    }

    pub(crate) fn row<R: Row>(&self) -> R {
        decode(&self.bytes)
    }

    pub(crate) fn kept<R: Row>(&self) -> Cached<R> {
        let kept = self.row.clone().and_then(|row| row.downcast::<R>().ok());
        debug_assert!(
            kept.as_ref().is_none_or(|row| **row == decode::<R>(&self.bytes)),
            "a kept row is what was stored"
        );
        kept.map_or_else(|| Cached::from(decode::<R>(&self.bytes)), Cached)
    }

    /// What it takes in memory.
    pub(super) fn weight(&self) -> usize {
        let texts = self.bytes.len();
        if self.row.is_some() { KEPT_ROW_BYTES + 2 * texts } else { texts }
    }
}

impl From<Bytes> for Value {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, row: None }
    }
}

pub(crate) fn decode<R: Row>(bytes: &Bytes) -> R {
    R::read(bytes).expect("rows are decoded once when loaded and come from encode otherwise")
}
