//! CommittedImmutable: a committed index has the same entry on every replica forever, and a running
//! replica's commit index never decreases.
//!
//! ReadsAreFresh: a result includes everything committed before its query was issued.
//!
//! AgesAreHonest: a stale read includes everything committed as of its reported age.
//!
//! Positions are sampled at the end of batches.

use std::collections::BTreeMap;

use engine::id::{LogId, PartitionId};

use crate::violation::{Violation, require};

/// Committed positions by partition and index.
#[derive(Debug, Default)]
pub struct Committed {
    terms: BTreeMap<(PartitionId, u64), u64>,
    highest: BTreeMap<PartitionId, u64>,
}

impl Committed {
    /// The partition starts a new lineage, which reuses indexes.
    pub fn forget(&mut self, partition: PartitionId) {
        self.terms.retain(|(of, _), _| *of != partition);
        self.highest.remove(&partition);
    }

    /// The highest known commit index of any replica, which later reads must cover.
    pub fn highest(&self, partition: PartitionId) -> u64 {
        self.highest.get(&partition).copied().unwrap_or(0)
    }

    /// Checks a query issued at commit index `highest` and answered at log index `position`.
    pub fn on_read(&self, partition: PartitionId, highest: u64, position: u64) -> Result<(), Violation> {
        require(position >= highest, "ReadsAreFresh", || {
            format!("{partition:?} is read at {position}, {highest} was committed before the question")
        })
    }

    /// Checks a stale read at `position` that claims to be complete as of a time when `highest` was committed.
    pub fn on_shown(&self, partition: PartitionId, highest: u64, position: u64) -> Result<(), Violation> {
        require(position >= highest, "AgesAreHonest", || {
            format!("{partition:?} is shown at {position} with an age at which {highest} was committed")
        })
    }

    /// Whether an entry of `term` at `index` was surely replaced: a position at or before it is known
    /// to be committed in a later term.
    pub fn is_lost(&self, partition: PartitionId, index: u64, term: u64) -> bool {
        let upto = self.terms.range((partition, 0)..=(partition, index)).next_back();
        upto.is_some_and(|(_, committed)| *committed > term)
    }

    /// Checks an entry that a replica reports as committed.
    pub fn on_committed(&mut self, partition: PartitionId, node: usize, id: LogId) -> Result<(), Violation> {
        if id.index == 0 {
            return Ok(());
        }
        let highest = self.highest.entry(partition).or_default();
        *highest = id.index.max(*highest);
        let term = *self.terms.entry((partition, id.index)).or_insert(id.term);
        require(term == id.term, "CommittedImmutable", || {
            format!("{id:?} of {partition:?} on node {node}, elsewhere in term {term}")
        })
    }
}
