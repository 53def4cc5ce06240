//! Point reads that share one transaction, because beginning it costs more than a cached read.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use redb::{Database, ReadOnlyTable, ReadTransaction, ReadableDatabase as _};

use super::Tables;
use super::file::{ROWS, value_of};
use crate::error::Error;

type RowTable = ReadOnlyTable<&'static [u8], &'static [u8]>;

/// Reads the rows as they were at its first read. It keeps their pages from being reused, so drop it soon.
pub struct RowReader<'a> {
    tables: &'a Tables,
    open: Option<(RowTable, ReadTransaction)>,
    /// Keeps the file open, so it is dropped last.
    database: Option<Arc<Database>>,
}

impl fmt::Debug for RowReader<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RowReader").field("tables", self.tables).finish_non_exhaustive()
    }
}

impl<'a> RowReader<'a> {
    /// Opens nothing before the first read.
    pub fn new(tables: &'a Tables) -> Self {
        Self { tables, open: None, database: None }
    }

    /// Returns a key's value after verifying its checksum.
    ///
    /// On a miss both neighbours are verified: one may be this row with a corrupt key, or may have
    /// misdirected the search.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let Self { tables, open, database } = self;
        loop {
            let outcome = tables.guarded(|| {
                if let Some((rows, transaction)) = open {
                    return value_of(transaction, rows, key);
                }
                let transaction = database.insert(tables.database()?).begin_read()?;
                let (rows, transaction) = open.insert((transaction.open_table(ROWS)?, transaction));
                value_of(transaction, rows, key)
            });
            if outcome.is_ok() {
                return outcome;
            }
            *open = None;
            if !database.take().is_some_and(|read| tables.was_invalidated(&read)) {
                return outcome;
            }
        }
    }
}
