//! A seed node's side of the node lease, decided from local state only.
//!
//! Grants are not recorded; every requester gets one. Ended lineages must be persisted (by
//! the node) before they are announced, and a node learns of them with its next grant. Once the
//! longest earlier grant has expired, no node with a grant from this seed node still runs them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Group, Lineages};
use crate::id::Lineage;
use crate::mutants;

/// A seed node's state for granting node leases and ending lineages.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Seed {
    /// How long a lease lasts.
    length: Duration,
    /// The longest lease that an earlier process may have granted.
    longest: Duration,
    lineages: Lineages,
    /// When this process started. Earlier grants are unknown.
    began: Duration,
    /// When this process learned of each new lineage.
    raised: BTreeMap<Group, Duration>,
}

/// A node lease grant.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Grant {
    /// Counted from the time of the request.
    pub length: Duration,
    /// Lineage changes, if the requester may be missing some.
    pub lineages: Lineages,
}

impl Seed {
    /// A seed node that starts at `now` with the persisted `lineages`. Its leases last for `length`, and those of its
    /// earlier processes for at most `longest`.
    pub fn new((length, longest): (Duration, Duration), lineages: Lineages, now: Duration) -> Self {
        Self { length, longest, lineages, began: now, raised: BTreeMap::new() }
    }

    /// The grant for a node whose lineages have this [`Lineages::mark`].
    pub fn grant(&self, mark: u64) -> Grant {
        let knows_all = mark == self.lineages.mark();
        let lineages = if knows_all { Lineages::default() } else { self.lineages.clone() };
        Grant { length: self.length, lineages }
    }

    /// Records a group's new lineage. Persist it before reporting [`Self::is_over`].
    pub fn raise(&mut self, group: Group, lineage: Lineage, now: Duration) {
        if self.lineages.count(group, lineage) && !self.lineages.knows(group, lineage) {
            self.lineages.raise(group, lineage);
            self.raised.insert(group, now);
        }
    }

    /// The lineage changes that this seed node knows.
    pub fn lineages(&self) -> &Lineages {
        &self.lineages
    }

    /// Whether all of this seed node's grants to nodes that run an older lineage of the group have expired.
    pub fn is_over(&self, group: Group, lineage: Lineage, now: Duration) -> bool {
        let before =
            self.began + self.longest <= now || mutants::active(mutants::SEED_FORGETS_WHAT_IT_GRANTED);
        self.lineages.knows(group, lineage)
            && before
            && self.raised.get(&group).is_none_or(|raised| *raised + self.length <= now)
    }
}
