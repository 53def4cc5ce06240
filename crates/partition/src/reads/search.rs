//! Runs the steps of a search over the overlay and the tables, without loading rows into the working set.

use bytes::Bytes;
use engine::id::Epoch;
use engine::partition::search::{self, Matches, Progress, Store};
use engine::rows::{Found, Key, Overlay, Range};
use storage::tables::{RowReader, Tables};

use crate::core::{Halt, Partition};
use crate::loading;
use crate::messages::Query;

/// Lives for one step, during which the overlay keeps every row that a checkpoint stores.
struct Uncached<'a> {
    overlay: &'a mut Overlay,
    tables: &'a Tables,
    reader: RowReader<'a>,
    rows_read: &'a mut u64,
}

impl Store for Uncached<'_> {
    type Error = Halt;

    fn scan(&mut self, range: &Range) -> Result<Vec<(Key, Bytes)>, Halt> {
        loading::scan(range, self.overlay, self.tables, self.rows_read)
    }

    fn get(&mut self, key: &Key) -> Result<Option<Bytes>, Halt> {
        match self.overlay.get(key) {
            Found::Value(value) => Ok(Some(value)),
            Found::Deleted => Ok(None),
            Found::Unknown => {
                *self.rows_read += 1;
                Ok(self.reader.get(key.as_bytes())?)
            }
        }
    }
}

/// The steps of a search query that have run.
#[derive(Debug, Default)]
pub(crate) struct SearchProgress {
    progress: Progress,
    /// The leadership under which they ran. They may have read entries that are lost when it ends.
    epoch: Option<Epoch>,
}

impl Query {
    /// The search that this query runs, if any.
    pub(crate) fn as_search(&self) -> Option<search::Query<'_>> {
        if let Self::Here(query) | Self::Within(_, query) = self {
            return query.as_search();
        }
        let Self::Search { search, after, limit } = self else { return None };
        Some(search::Query { search, after: after.as_ref(), limit: *limit })
    }
}

impl Partition {
    /// Runs one step of a search ahead of its query event. Returns whether the event is due, with `ahead` in
    /// [`Partition::searched_ahead`]. Refusals and failures are left to the event.
    pub(crate) fn search_ahead(&mut self, query: &Query, ahead: &mut SearchProgress) -> bool {
        let may_read = self.leader.is_some() || (matches!(query, Query::Here(_)) && self.keeps_rows());
        let Some(query) = query.as_search().filter(|_| may_read && self.halted.is_none()) else {
            return true;
        };
        self.step_search(query, ahead).unwrap_or_else(|_| {
            *ahead = SearchProgress::default();
            true
        })
    }

    /// Runs the steps that have not run ahead.
    pub(crate) fn search(&mut self, query: search::Query<'_>) -> Result<Matches, Halt> {
        let mut so_far = self.searched_ahead.take().unwrap_or_default();
        while !self.step_search(query, &mut so_far)? {}
        Ok(so_far.progress.into_matches())
    }

    /// Returns whether the query has ended.
    fn step_search(&mut self, query: search::Query<'_>, so_far: &mut SearchProgress) -> Result<bool, Halt> {
        if so_far.epoch != self.leads() {
            *so_far = SearchProgress { progress: Progress::default(), epoch: self.leads() };
        }
        let statistics = self.see(search::statistics)?;
        let (overlay, tables, rows_read) = (&mut self.overlay, &*self.tables, &mut self.rows_read);
        let mut store = Uncached { overlay, tables, reader: RowReader::new(tables), rows_read };
        search::step(&mut store, &statistics, query, &mut so_far.progress)?;
        Ok(so_far.progress.is_done())
    }
}
