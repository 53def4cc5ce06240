//! Runs a search over the overlay and the tables, without loading rows into the working set.

use bytes::Bytes;
use engine::id::InstanceId;
use engine::partition::search::{self, Matches, Search, Store};
use engine::rows::{Found, Key, Range};

use crate::core::{Halt, Partition};
use crate::loading;

struct Uncached<'a>(&'a mut Partition);

impl Store for Uncached<'_> {
    type Error = Halt;

    fn scan(&mut self, range: &Range) -> Result<Vec<(Key, Bytes)>, Halt> {
        loading::scan(range, &mut self.0.overlay, &self.0.tables, &mut self.0.rows_read)
    }

    fn get(&mut self, key: &Key) -> Result<Option<Bytes>, Halt> {
        match self.0.overlay.get(key) {
            Found::Value(value) => Ok(Some(value)),
            Found::Deleted => Ok(None),
            Found::Unknown => {
                self.0.rows_read += 1;
                Ok(self.0.tables.get(key.as_bytes())?)
            }
        }
    }
}

impl Partition {
    pub(crate) fn search(
        &mut self,
        search: &Search,
        after: Option<&InstanceId>,
        limit: Option<usize>,
    ) -> Result<Matches, Halt> {
        let statistics = self.see(search::statistics)?;
        search::run(&mut Uncached(self), &statistics, search, after, limit)
    }
}
