//! Returns a table file's free pages to the file system. By default redb only reuses them.
//!
//! redb moves pages in transactions, so a crash midway leaves the same rows in a larger file.

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use redb::{CompactionMode, Database, ReadableDatabase as _};

use super::file::{FACTS, TableError, Tables, read_table_meta};
use crate::error::Error;

/// The row size assumed if the file does not record its total: the largest common size.
const ROW_BYTES: u64 = 64 << 10;
/// A file is shrunk when its rows fill less than `1 / PART` of it. With overhead, rows take up to twice their size.
const PART: u64 = 4;

impl Tables {
    /// Shrinks the file if it is large, mostly free and not in use. New readers and writers block until the
    /// remaining rows are moved.
    pub fn shrink(&self) -> Result<(), Error> {
        let len = self.len()?;
        // Buffered stores would be lost if the compaction ran out of space.
        if len < self.options.shrink_bytes_min || self.buffered.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut open = self.database.lock().unwrap_or_else(PoisonError::into_inner);
        let idle = open.take_if(|database| Arc::strong_count(database) == 1);
        let Some(mut idle) = idle.and_then(Arc::into_inner) else { return Ok(()) };
        let shrunk = self.guarded(|| {
            if row_bytes(&idle)?.saturating_mul(PART) < len {
                idle.compact(CompactionMode::Balanced)?;
            }
            Ok(idle)
        });
        match shrunk {
            Ok(idle) => *open = Some(Arc::new(idle)),
            // No rows were lost, and the next user reopens the file.
            Err(Error::Full { .. }) => {}
            Err(error) => {
                self.poison(&error);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Bytes of pages in the file that a store finds free, at least. Holes do not count: filling them takes
    /// disk space.
    pub(super) fn free_inside(&self) -> Result<u64, Error> {
        let rows = self.guarded(|| row_bytes(&*self.database()?))?;
        let allocated = self.backend.file.allocated_bytes().map_err(Error::io("measure", &self.path))?;
        Ok(allocated.saturating_sub(rows.saturating_mul(2)))
    }

    fn len(&self) -> Result<u64, Error> {
        self.backend.file.len().map_err(Error::io("measure", &self.path))
    }
}

fn row_bytes(database: &Database) -> Result<u64, TableError> {
    let facts = read_table_meta(&database.begin_read()?.open_table(FACTS)?)?;
    Ok(facts.bytes.unwrap_or(facts.rows.saturating_mul(ROW_BYTES)))
}
