//! Applies a batch to the `rows` table, packing runs of new rows into full pages.
//!
//! redb splits a full page in half, except at the very end of the tree. Keys that ascend anywhere else never
//! return to the first half, which stays half empty. A cursor fills its pages and searches the tree only once,
//! but it rebuilds a branch page, so it pays only for a run: many writes between the same two stored rows.

use std::ops::{Bound, Range};

use bytes::Bytes;
use redb::{ReadableTable as _, Table};

use super::file::TableError;
use super::pieces::{PAGE_BYTES, RowEncoder};

/// A row's checksum and its two offsets in the page.
const ROW_OVERHEAD_BYTES: usize = 12;

/// A key and its new value; no value removes the row.
type Write = (Bytes, Option<Bytes>);

/// Changes rows within one transaction.
pub(super) struct RowWriter<'a, 'b> {
    rows: Table<'a, &'static [u8], &'static [u8]>,
    encoder: &'a mut RowEncoder<'b>,
}

impl<'a, 'b> RowWriter<'a, 'b> {
    pub(super) fn new(
        rows: Table<'a, &'static [u8], &'static [u8]>,
        encoder: &'a mut RowEncoder<'b>,
    ) -> Self {
        Self { rows, encoder }
    }

    /// Applies the writes in order. Only ascending keys are packed, and rows of a page or more gain nothing.
    pub(super) fn write(&mut self, writes: &[Write]) -> Result<(), TableError> {
        let is_small = |write: &Write| size(write) < PAGE_BYTES;
        writes
            .chunk_by(|write, next| write.0 < next.0 && is_small(write) && is_small(next))
            .try_for_each(|ascending| self.write_ascending(ascending))
    }

    /// Probes the table once per page of writes, which finds every run that fills a page.
    fn write_ascending(&mut self, writes: &[Write]) -> Result<(), TableError> {
        if writes.len() == 1 {
            return self.write_each(writes);
        }
        let (mut written, mut probed) = (0, 0);
        while let Some(probe) = page_end(&writes[probed..]) {
            let pending = &writes[written..];
            let run = self.run_around(pending, probed - written + probe)?;
            probed = written + run.end;
            // A single write never fills a page here, so it is never taken for a run.
            if page_end(&pending[run.clone()]).is_some() {
                let start = self.widen(pending, &run)?;
                self.write_each(&pending[..start])?;
                self.insert_run(&pending[start..run.end])?;
                written = probed;
            }
        }
        self.write_each(&writes[written..])
    }

    /// Removes the stored rows just before a run that the batch overwrites, and returns the run's new start.
    ///
    /// The newest rows of one checkpoint tend to grow by the next, which would split their packed pages. The
    /// run's length bounds the extra work.
    fn widen(&mut self, writes: &[Write], run: &Range<usize>) -> Result<usize, TableError> {
        let mut start = run.start;
        let mut cursor = self.rows.lower_bound_mut(Bound::Included(&writes[start].0[..]))?;
        for _ in 0..run.len() {
            let position = |key: &[u8]| writes[..start].binary_search_by(|write| write.0[..].cmp(key)).ok();
            let Some(found) = cursor.peek_prev()?.and_then(|(key, _)| position(key.value())) else { break };
            if let Some((key, old)) = cursor.remove_prev()? {
                self.encoder.subtract(key.value(), old.value(), false)?;
            }
            start = found;
        }
        cursor.close()?;
        Ok(start)
    }

    /// The writes between the same two stored rows as `writes[probe]`, or that write alone if its row exists.
    fn run_around(&self, writes: &[Write], probe: usize) -> Result<Range<usize>, TableError> {
        let mut cursor = self.rows.lower_bound(Bound::Included(&writes[probe].0[..]))?;
        let end = match cursor.peek_next()? {
            Some((next, _)) => writes.partition_point(|(key, _)| &key[..] < next.value()),
            None => writes.len(),
        };
        if end <= probe {
            return Ok(probe..probe + 1);
        }
        let start = match cursor.peek_prev()? {
            Some((previous, _)) => writes[..probe].partition_point(|(key, _)| &key[..] <= previous.value()),
            None => 0,
        };
        Ok(start..end)
    }

    /// None of a run's keys is stored, so its removals have no effect.
    fn insert_run(&mut self, run: &[Write]) -> Result<(), TableError> {
        let mut cursor = self.rows.lower_bound_mut(Bound::Included(&run[0].0[..]))?;
        for (key, value) in run {
            let Some(value) = value else { continue };
            cursor.insert_before(&key[..], self.encoder.add(key, value))?;
        }
        Ok(cursor.close()?)
    }

    fn write_each(&mut self, writes: &[Write]) -> Result<(), TableError> {
        for (key, value) in writes {
            let old = match value {
                Some(value) => self.rows.insert(&key[..], self.encoder.add(key, value))?,
                None => self.rows.remove(&key[..])?,
            };
            if let Some(old) = old {
                self.encoder.subtract(key, old.value(), value.is_some())?;
            }
        }
        Ok(())
    }
}

/// Bytes that the written row takes in a page.
fn size((key, value): &Write) -> usize {
    value.as_ref().map_or(0, |value| key.len() + value.len() + ROW_OVERHEAD_BYTES)
}

/// The index of the write that fills the first page, if there is one.
fn page_end(writes: &[Write]) -> Option<usize> {
    let mut bytes = 0;
    writes.iter().position(|write| {
        bytes += size(write);
        bytes >= PAGE_BYTES
    })
}
