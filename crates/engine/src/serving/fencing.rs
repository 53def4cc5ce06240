//! The catalog's record of fences and past seed sets, and the proof that a fence holds.
//!
//! A lost node that returns asks the seed nodes that it remembers, which may have been replaced since.
//! Each node therefore reports the seed set that it has stored, and the catalog keeps that set and all
//! later ones. A fence holds once its confirmations intersect every majority of each of them. A node
//! that learns of a set created after the fence learns of the fence in the same read.

use std::collections::{BTreeMap, BTreeSet};

use super::{Group, Lineages};
use crate::id::{HubId, Lineage, NodeId, PartitionId};
use crate::mutants;

/// Past seed sets that are kept. A node that has missed more changes cannot be fenced.
const PAST_SETS_MAX: usize = 64;

/// Part of the catalog's own placement, so that it is read and cached together with the seed set.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Fencing {
    #[prost(message, repeated, tag = "1")]
    fences: Vec<Fence>,
    /// Ordered by version.
    #[prost(message, repeated, tag = "2")]
    past: Vec<SeedSet>,
    /// By node id, the version of the oldest seed set that it may use. Removed nodes stay, because a
    /// recovery removes lost nodes before it fences them.
    #[prost(btree_map = "uint64, uint64", tag = "3")]
    stored: BTreeMap<u64, u64>,
}

/// Ends every lineage of a group before `lineage`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct Fence {
    #[prost(uint32, tag = "1")]
    hub: u32,
    #[prost(uint32, tag = "2")]
    partition: u32,
    #[prost(uint64, tag = "3")]
    lineage: u64,
}

/// The seed nodes at one version of the catalog's placement.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct SeedSet {
    /// The placement's version.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// Node ids.
    #[prost(uint64, repeated, tag = "2")]
    pub nodes: Vec<u64>,
}

impl Fencing {
    /// The record for a new catalog lineage: these fences, and no knowledge of what nodes remember.
    pub fn only(lineages: &Lineages) -> Option<Box<Self>> {
        let fences = lineages.iter().map(Fence::from).collect();
        (!lineages.is_empty()).then(|| Box::new(Self { fences, ..Self::default() }))
    }

    /// The first valid lineage of each fenced group.
    pub fn fences(&self) -> Lineages {
        self.fences.iter().copied().map(Into::into).collect()
    }

    /// Adds fences. A group's fence never moves back.
    pub fn raise(&mut self, fences: &[Fence]) {
        let all: Lineages = self.fences.iter().chain(fences).copied().map(Into::into).collect();
        self.fences = all.iter().map(Fence::from).collect();
    }

    /// The version of the oldest seed set that a node may use; 0 if it has never reported one.
    pub fn stored_by(&self, node: NodeId) -> u64 {
        self.stored.get(&node.0).copied().unwrap_or(0)
    }

    /// Records that a node will never again use a seed set before `version`.
    pub fn note_stored(&mut self, node: NodeId, version: u64) {
        self.stored.insert(node.0, version.max(self.stored_by(node)));
    }

    /// Keeps a seed set that is being replaced.
    pub fn retire(&mut self, set: SeedSet) {
        self.past.push(set);
        if self.past.len() > PAST_SETS_MAX {
            let dropped = self.past.remove(0);
            self.stored.retain(|_, version| *version > dropped.version);
        }
    }

    /// Every seed set that a node may use, or `None` if one of them is unknown.
    pub fn sets_of<'a>(&'a self, node: NodeId, current: &'a SeedSet) -> Option<Vec<&'a SeedSet>> {
        if mutants::active(mutants::PAST_SEED_SETS_IGNORED) {
            return Some(vec![current]);
        }
        let oldest = self.stored_by(node).min(current.version);
        let sets: Vec<_> = self.past.iter().chain([current]).filter(|set| set.version >= oldest).collect();
        sets.iter().map(|set| set.version).eq(oldest..=current.version).then_some(sets)
    }

    /// Whether a node can get no lease without a grant from one of the `confirmed` nodes.
    pub fn stops(&self, node: NodeId, current: &SeedSet, confirmed: &BTreeSet<NodeId>) -> bool {
        let is_covered = |set: &SeedSet| {
            set.nodes.iter().filter(|seed| confirmed.contains(&NodeId(**seed))).count() * 2 >= set.nodes.len()
        };
        self.sets_of(node, current).is_some_and(|sets| sets.into_iter().all(is_covered))
    }
}

impl From<(Group, Lineage)> for Fence {
    fn from(((hub, partition), lineage): (Group, Lineage)) -> Self {
        Self { hub: hub.0, partition: partition.0, lineage: lineage.0 }
    }
}

impl From<Fence> for (Group, Lineage) {
    fn from(fence: Fence) -> Self {
        ((HubId(fence.hub), PartitionId(fence.partition)), Lineage(fence.lineage))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOST: NodeId = NodeId(9);

    #[test]
    fn a_node_is_fenced_only_while_every_set_it_may_use_is_known() {
        let set = |version| SeedSet { version, nodes: vec![1, 2, 3] };
        let (mut fencing, confirmed) = (Fencing::default(), [NodeId(1), NodeId(2)].into());
        assert!(!fencing.stops(LOST, &set(1), &confirmed), "it has never reported");
        fencing.note_stored(LOST, 1);
        assert!(!fencing.stops(LOST, &set(2), &confirmed), "a change was not recorded");
        for version in (1..).take(PAST_SETS_MAX + 1) {
            assert!(fencing.stops(LOST, &set(version), &confirmed));
            fencing.retire(set(version));
        }
        assert!(!fencing.stops(LOST, &set(PAST_SETS_MAX as u64 + 2), &confirmed));
    }
}
