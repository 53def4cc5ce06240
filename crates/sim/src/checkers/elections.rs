//! ElectionSafety: a group has at most one leader per term. This also detects forgotten votes.
//!
//! TermNeverFalls: a replica's promises in a term survive restarts.

use std::collections::BTreeMap;

use engine::id::PartitionId;

use crate::violation::{Violation, require};

/// Terms and their leaders.
#[derive(Debug, Default)]
pub struct Elections {
    leaders: BTreeMap<(PartitionId, u64), usize>,
    durable: BTreeMap<(PartitionId, u64), u64>,
}

impl Elections {
    /// A node leads a partition's group.
    pub fn on_leader(&mut self, partition: PartitionId, term: u64, node: usize) -> Result<(), Violation> {
        let first = *self.leaders.entry((partition, term)).or_insert(node);
        require(first == node, "ElectionSafety", || {
            format!("nodes {first} and {node} both lead {partition:?} in term {term}")
        })
    }

    /// Records that a replica's writes in `term` are durable. Returns whether the term is new.
    pub fn on_durable(&mut self, partition: PartitionId, replica: u64, term: u64) -> bool {
        let durable = self.durable.entry((partition, replica)).or_default();
        std::mem::replace(durable, term.max(*durable)) < term
    }

    /// Discards the recorded durable terms, because a disk may have lost synced writes.
    pub fn on_lied(&mut self) {
        self.durable.clear();
    }

    /// A replica was opened and is in `term`.
    pub fn on_opened(&self, partition: PartitionId, replica: u64, term: u64) -> Result<(), Violation> {
        let durable = self.durable.get(&(partition, replica)).copied().unwrap_or(0);
        require(term >= durable, "TermNeverFalls", || {
            format!("replica {replica} of {partition:?} opens in term {term}, durable was {durable}")
        })
    }
}
