//! The node lease: seed nodes grant the right to serve, and announce which lineages have ended.
//!
//! - [`seed`]: granting, and when all earlier grants have expired
//! - [`lease`]: the grants that a node holds from a quorum
//! - [`fencing`]: fences and past seed sets in the catalog
//! - [`clocks`]: cluster time
//!
//! Raft cannot fence an abandoned group: evicted replicas that return can form a quorum, elect a
//! leader and commit. A node therefore serves only while its lease is valid, and gets none while it
//! runs an ended lineage. The caller supplies monotonic time.

pub mod clocks;
pub mod fencing;
pub mod lease;
pub mod seed;

use std::collections::BTreeMap;

use crate::id::{HubId, Lineage, PartitionId, fmix64};

/// A partition's group; hub 0 is the catalog.
pub type Group = (HubId, PartitionId);

/// The current lineage of each group that has started a new one. Most never have, and are omitted.
///
/// Invariant: a group's lineage never decreases.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lineages(BTreeMap<Group, Lineage>);

impl Lineages {
    /// Raises a group's lineage to at least `lineage`.
    pub fn raise(&mut self, group: Group, lineage: Lineage) {
        let own = self.0.entry(group).or_insert(lineage);
        *own = lineage.max(*own);
    }

    /// Whether a group's lineage is still valid.
    pub fn count(&self, group: Group, lineage: Lineage) -> bool {
        self.0.get(&group).is_none_or(|own| *own <= lineage)
    }

    /// Whether a group is known to have this lineage or a later one.
    pub fn knows(&self, group: Group, lineage: Lineage) -> bool {
        self.0.get(&group).is_some_and(|own| *own >= lineage)
    }

    /// The lineages in `others` that are new to this set.
    pub fn new_in(&self, others: &Self) -> Self {
        let is_newer = |(group, lineage): &(&Group, &Lineage)| self.0.get(group) < Some(*lineage);
        Self(others.0.iter().filter(is_newer).map(|(group, lineage)| (*group, *lineage)).collect())
    }

    /// A fingerprint of the set, which avoids sending it when it is unchanged.
    pub fn mark(&self) -> u64 {
        let mix = |((hub, partition), lineage): (Group, Lineage)| {
            fmix64((u64::from(hub.0) << 32 | u64::from(partition.0)) ^ fmix64(lineage.0))
        };
        self.iter().map(mix).fold(0, u64::wrapping_add)
    }

    /// Whether no group has a new lineage.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Each group and its lineage.
    pub fn iter(&self) -> impl Iterator<Item = (Group, Lineage)> {
        self.0.iter().map(|(group, lineage)| (*group, *lineage))
    }
}

impl FromIterator<(Group, Lineage)> for Lineages {
    fn from_iter<T: IntoIterator<Item = (Group, Lineage)>>(known: T) -> Self {
        let mut lineages = Self::default();
        known.into_iter().for_each(|(group, lineage)| lineages.raise(group, lineage));
        lineages
    }
}
