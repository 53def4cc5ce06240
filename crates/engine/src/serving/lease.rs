//! The holder's side of the node lease: a node may serve while it has grants from a quorum of seed
//! nodes.
//!
//! A grant runs from the time of the request, on the node's own clock, and is slightly shortened to
//! allow for clock drift.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Lineages;
use super::seed::Grant;
use crate::id::NodeId;
use crate::mutants;

/// The node lease grants that this node holds.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lease {
    seeds: BTreeSet<NodeId>,
    /// The expiry time of each node's grant.
    granted: BTreeMap<NodeId, Duration>,
    lineages: Lineages,
    /// Fences read from the catalog. No grant counts until they are adopted.
    fences: Lineages,
    /// Never decreases: a grant stays valid if the seed nodes change.
    until: Duration,
}

/// The outcome of a grant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GrantOutcome {
    /// The node may serve until then.
    Until(Duration),
    /// Lineages have ended of which this node may have replicas, so the grant is ignored. Drop those replicas and call
    /// [`Lease::adopt`]; the next grant then counts.
    LineagesEnded(Lineages),
}

impl Lease {
    /// Replaces the seed set.
    pub fn know(&mut self, seeds: BTreeSet<NodeId>) {
        self.granted.retain(|node, _| seeds.contains(node));
        self.seeds = seeds;
    }

    /// Takes the catalog's fences. Call with every [`Self::know`]: new seed nodes may not have them yet.
    pub fn learn(&mut self, fences: &Lineages) {
        if !mutants::active(mutants::CATALOG_FENCES_IGNORED) {
            fences.iter().for_each(|(group, lineage)| self.fences.raise(group, lineage));
        }
    }

    /// Whether no part of the remaining lease rests on an earlier seed set.
    pub fn is_from_current_seeds(&self, now: Duration) -> bool {
        self.until <= self.majority().max(now) || mutants::active(mutants::SEED_SET_REPORTED_EARLY)
    }

    /// The nodes to request grants from.
    pub fn seeds(&self) -> &BTreeSet<NodeId> {
        &self.seeds
    }

    /// The seed nodes without a valid grant at `now`.
    pub fn missing(&self, now: Duration) -> impl Iterator<Item = NodeId> {
        let has_granted = move |seed: &&NodeId| self.granted.get(seed).is_some_and(|until| *until > now);
        self.seeds.iter().filter(move |seed| !has_granted(seed)).copied()
    }

    /// The lease's expiry time; zero if there is no lease.
    pub fn until(&self) -> Duration {
        self.until
    }

    /// The value to send with a request; see [`super::seed::Seed::grant`].
    pub fn mark(&self) -> u64 {
        self.lineages.mark()
    }

    /// Records a seed node's grant, requested at `sent_at`. `margin` is how far the local clock may fall behind during
    /// the lease.
    pub fn granted(
        &mut self,
        seed: NodeId,
        (sent_at, now): (Duration, Duration),
        grant: &Grant,
        margin: Duration,
    ) -> GrantOutcome {
        let newer = self.lineages.new_in(&grant.lineages.iter().chain(self.fences.iter()).collect());
        if !newer.is_empty() && !mutants::active(mutants::NODE_LEASE_BEFORE_ITS_NEWS) {
            return GrantOutcome::LineagesEnded(newer);
        }
        // Ignore a grant that claims a request time in the future.
        if self.seeds.contains(&seed) && sent_at <= now {
            let from = if mutants::active(mutants::NODE_LEASE_FROM_THE_ANSWER) { now } else { sent_at };
            let margin =
                if mutants::active(mutants::NODE_LEASE_WITHOUT_MARGIN) { Duration::ZERO } else { margin };
            let until = (from + grant.length).saturating_sub(margin);
            let own = self.granted.entry(seed).or_default();
            *own = until.max(*own);
            self.until = self.until.max(self.majority());
            self.granted.retain(|_, until| *until > now);
        }
        GrantOutcome::Until(self.until)
    }

    /// The time until which a quorum of grants is valid.
    fn majority(&self) -> Duration {
        let mut granted: Vec<Duration> = self.granted.values().copied().collect();
        granted.sort_unstable_by(|a, b| b.cmp(a));
        granted.get(self.seeds.len() / 2).copied().unwrap_or_default()
    }

    /// Records that this node no longer runs the ended lineages.
    pub fn adopt(&mut self, newer: &Lineages) {
        newer.iter().for_each(|(group, lineage)| self.lineages.raise(group, lineage));
    }

    /// The lineage changes that this node has adopted.
    pub fn lineages(&self) -> &Lineages {
        &self.lineages
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARGIN: Duration = Duration::from_secs(1);

    fn second(second: u64) -> Duration {
        Duration::from_secs(second)
    }

    fn of(seeds: &[u64]) -> BTreeSet<NodeId> {
        seeds.iter().copied().map(NodeId).collect()
    }

    /// Applies a ten-second grant, and returns the second at which the lease expires.
    fn submit(lease: &mut Lease, seed: u64, sent_at: u64) -> u64 {
        let grant = Grant { length: second(10), ..Grant::default() };
        match lease.granted(NodeId(seed), (second(sent_at), second(sent_at)), &grant, MARGIN) {
            GrantOutcome::Until(until) => until.as_secs(),
            GrantOutcome::LineagesEnded(newer) => panic!("{newer:?}"),
        }
    }

    #[test]
    fn a_node_serves_while_it_has_grants_from_a_quorum() {
        let mut lease = Lease::default();
        lease.know(of(&[1, 2, 3]));
        assert_eq!(submit(&mut lease, 1, 5), 0, "one of three");
        assert_eq!(submit(&mut lease, 4, 6), 0, "this is no seed");
        assert_eq!(submit(&mut lease, 2, 7), 14);
        assert_eq!(submit(&mut lease, 2, 20), 14, "the first has granted no more");
        assert_eq!(submit(&mut lease, 3, 22), 29);
        assert_eq!(submit(&mut lease, 3, 21), 29, "late");
        let missing = |at| lease.missing(second(at)).map(|seed| seed.0).collect::<Vec<u64>>();
        assert_eq!((missing(28), missing(29)), (vec![1], vec![1, 2]));
    }

    #[test]
    fn a_sole_seed_node_needs_no_other_grant() {
        let mut lease = Lease::default();
        lease.know(of(&[1]));
        assert_eq!(submit(&mut lease, 1, 5), 14);
    }

    #[test]
    fn a_lease_stays_valid_when_the_seed_set_changes() {
        let mut lease = Lease::default();
        lease.know(of(&[1]));
        assert_eq!(submit(&mut lease, 1, 5), 14);
        lease.know(of(&[1, 2, 3]));
        assert_eq!(submit(&mut lease, 1, 8), 14);
        assert_eq!(submit(&mut lease, 3, 9), 17);
    }
}
