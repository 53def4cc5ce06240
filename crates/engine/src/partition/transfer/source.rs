//! Reads rows from a fixed state of a partition, outside its runner.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use crate::partition::state::keys;
use crate::partition::state::payloads::PayloadRow;
use crate::partition::state::queue::{QueueChunk, QueueHead};
use crate::payload::{Reference, packed};
use crate::rows::{Key, KeyBuilder, Range, Row};

/// Rows per scan. Those of activities and messages may have 64 KiB each.
const PAGE_ROWS: usize = 256;

/// Why reading has ended early.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stop(pub String);

impl Stop {
    /// Keeps the text of another error.
    pub fn because(cause: impl fmt::Display) -> Self {
        Self(cause.to_string())
    }
}

/// All rows of a partition at one log position.
pub trait Source {
    /// One row.
    fn get(&self, key: &Key) -> Result<Option<Bytes>, Stop>;
    /// The first rows of a range, up to its limit.
    fn scan(&self, range: &Range) -> Result<Vec<(Key, Bytes)>, Stop>;
}

impl Source for BTreeMap<Key, Bytes> {
    fn get(&self, key: &Key) -> Result<Option<Bytes>, Stop> {
        Ok(Self::get(self, key).cloned())
    }

    fn scan(&self, range: &Range) -> Result<Vec<(Key, Bytes)>, Stop> {
        let rows = self.range(&range.from..).take_while(|(key, _)| **key < range.to).take(range.limit);
        Ok(rows.map(|(key, value)| (key.clone(), value.clone())).collect())
    }
}

pub(super) fn parse<R: Row>(bytes: &Bytes) -> Result<R, Stop> {
    R::read(bytes).map_err(Stop::because)
}

/// The rows under a prefix, a page at a time.
pub(super) struct Scan<'a> {
    source: &'a dyn Source,
    /// `None` after the last page.
    rest: Option<Range>,
    page: std::vec::IntoIter<(Key, Bytes)>,
}

impl Scan<'_> {
    pub(super) fn next(&mut self) -> Result<Option<(Key, Bytes)>, Stop> {
        if self.page.len() == 0
            && let Some(range) = self.rest.take()
        {
            let page = self.source.scan(&range)?;
            self.rest = page.get(PAGE_ROWS - 1).map(|(last, _)| Range { from: last.next(), ..range });
            self.page = page.into_iter();
        }
        Ok(self.page.next())
    }
}

/// Typed access to a [`Source`].
#[derive(Clone, Copy)]
pub(super) struct Rows<'a>(pub(super) &'a dyn Source);

impl<'a> Rows<'a> {
    pub(super) fn get<R: Row>(self, key: &Key) -> Result<Option<R>, Stop> {
        self.0.get(key)?.as_ref().map(parse).transpose()
    }

    /// A row that another refers to.
    pub(super) fn bytes(self, key: &Key) -> Result<Bytes, Stop> {
        self.0.get(key)?.ok_or_else(|| Stop(format!("a row of table {:#04x} is missing", key.table())))
    }

    pub(super) fn scan(self, prefix: KeyBuilder) -> Scan<'a> {
        Scan { source: self.0, rest: Some(Range::all(prefix, PAGE_ROWS)), page: Vec::new().into_iter() }
    }

    pub(super) fn each<R: Row>(
        self,
        prefix: KeyBuilder,
        mut visit: impl FnMut(Key, R) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        let mut scan = self.scan(prefix);
        while let Some((key, bytes)) = scan.next()? {
            visit(key, parse(&bytes)?)?;
        }
        Ok(())
    }

    /// Visits the items of an inbox or a mailbox.
    pub(super) fn queued(
        self,
        (table, number): (u8, u64),
        head: Option<QueueHead>,
        mut visit: impl FnMut(Bytes) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        let head = head.unwrap_or_default();
        let mut skip = head.skip() as usize;
        for chunk in head.chunks() {
            let chunk: QueueChunk = parse(&self.bytes(&keys::of(table, number).small(chunk).key())?)?;
            chunk.items.into_iter().skip(std::mem::take(&mut skip)).try_for_each(&mut visit)?;
        }
        Ok(())
    }

    /// Replaces a packed text or a reference with its value.
    pub(super) fn expand(self, text: Option<&mut String>) -> Result<(), Stop> {
        let Some(text) = text else { return Ok(()) };
        let Some(Reference { hash, bytes }) = Reference::parse(text) else {
            packed::unpack(text);
            return Ok(());
        };
        let (row, mut whole) = (parse::<PayloadRow>(&self.bytes(&keys::payload(hash))?)?, Vec::new());
        whole.reserve_exact(bytes as usize);
        for part in 0..row.parts {
            whole.extend_from_slice(&packed::plain_part(self.bytes(&keys::payload_part(hash, part))?));
        }
        *text = String::from_utf8(whole).map_err(Stop::because)?;
        Ok(())
    }
}
