//! CatalogIsSound: the catalog's invariants hold after each entry and between consecutive entries.
//!
//! Each entry is checked once, on its proposer. `digests` covers the other replicas.

use std::collections::BTreeMap;

use engine::catalog::invariants::{check, check_between};
use engine::id::LogId;
use engine::rows::WorkingSet;

use crate::violation::{Violation, require};

/// The last index of each term, with its rows. Terms are kept apart because the end of one may be lost; each
/// begins with an empty entry, so no change falls between two of them.
#[derive(Debug, Default)]
pub struct Catalog {
    last: BTreeMap<u64, (u64, WorkingSet)>,
}

impl Catalog {
    /// The rows of the newest leader, which include every committed change.
    pub fn latest(&self) -> Option<&WorkingSet> {
        self.last.values().next_back().map(|(_, rows)| rows)
    }

    /// Whether neither this entry nor a later one of its term has been checked.
    pub fn is_new(&self, id: LogId) -> bool {
        self.last.get(&id.term).is_none_or(|(index, _)| *index < id.index)
    }

    /// Checks the complete rows after a new entry.
    pub fn on_applied(&mut self, id: LogId, rows: WorkingSet) -> Result<(), Violation> {
        let before = self.last.get(&id.term).map(|(_, before)| before);
        let unsound = check(&rows).or_else(|| check_between(before?, &rows));
        self.last.insert(id.term, (id.index, rows));
        require(unsound.is_none(), "CatalogIsSound", || format!("after {id:?}: {unsound:?}"))
    }
}
