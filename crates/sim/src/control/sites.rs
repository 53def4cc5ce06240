//! Drains a node of a settled cluster, and permanently loses a site while the node's replicas move back.
//!
//! NoSiteIsNeededOnTheWay: a group that tolerates a site loss before and after a drain also does so throughout it.

use std::cell::RefCell;
use std::collections::BTreeSet;

use engine::catalog::NodeState;
use engine::id::PartitionId;
use replication::ReplicaId;

use crate::cluster::World;
use crate::cluster::node::Node;
use crate::cluster::process::node_id;
use crate::cluster::queue::{MS, Micros};
use crate::scenario::PEACE;
use crate::violation::{Violation, require};

/// How long moves take without faults.
const MOVES: Micros = 1_000 * MS;

impl World {
    /// Requires three sites with more than one node each, and no earlier loss.
    pub(crate) fn drain_and_lose_a_site(&mut self) -> Result<(), Violation> {
        if self.setup.sites < 3 || self.setup.nodes == 3 || !self.lost.is_empty() || self.lying_disk.is_some()
        {
            return Ok(());
        }
        let hears_all =
            |it: &Node| it.process.as_ref().is_some_and(|it| it.control.layout.absent.nodes.is_empty());
        self.run(self.now + PEACE, |world| world.nodes.iter().all(hears_all))?;
        let drained = self.any_below(self.nodes.len());
        self.watch_drain(drained)?;
        self.drain(drained, NodeState::Active);
        self.run(self.soon(0, MOVES / 2), |_| false)?;
        let site = self.random.below(self.setup.sites);
        let lost: Vec<_> = (0..self.nodes.len()).filter(|node| self.setup.site_of(*node) == site).collect();
        let can_spare = lost.iter().all(|node| self.can_spare_at_rest(*node));
        if can_spare && self.setup.capacity_without(&lost) >= 3 && self.groups_that_need_a_site().is_empty() {
            self.marks.reach("site lost for good");
            if !self.can_replace(&lost) {
                // The operator lowers the replica count, or the lost nodes could not be removed.
                self.setup.voters = 3;
            }
            lost.into_iter().for_each(|node| self.power_off(node));
        }
        Ok(())
    }

    fn watch_drain(&mut self, node: usize) -> Result<(), Violation> {
        let (before, between) = (self.groups_that_need_a_site(), RefCell::new(BTreeSet::new()));
        self.trace.line(format_args!("{} fault: node {node} is drained", self.now));
        self.drain(node, NodeState::Draining);
        self.run(self.now + MOVES, |world| {
            between.borrow_mut().extend(world.groups_that_need_a_site());
            false
        })?;
        let only_between = &between.into_inner() - &(&before | &self.groups_that_need_a_site());
        // A drain from the fault phase may end only now, and end this one too.
        let is_draining =
            self.layout_now().and_then(|it| Some(it.node(node_id(node))?.state)) == Some(NodeState::Draining);
        require(only_between.is_empty() || !is_draining, "NoSiteIsNeededOnTheWay", || {
            format!("{only_between:?} had half of its voters at one site while node {node} was drained")
        })
    }

    /// Judged by each group's most advanced replica.
    fn groups_that_need_a_site(&self) -> BTreeSet<PartitionId> {
        let needs_one = |partition: &PartitionId| {
            let replicas = self.nodes.iter().filter_map(|it| it.process.as_ref()?.replicas.get(partition));
            let Some(furthest) = replicas.max_by_key(|it| it.core.committed().index) else { return false };
            let site_of = |voter: &ReplicaId| furthest.node_of(voter.0).map(|node| self.setup.site_of(node));
            furthest.core.group().members().halves().any(|half| {
                let held = |site| half.iter().filter(|voter| site_of(voter) == Some(site)).count();
                half.iter().filter_map(site_of).any(|site| 2 * held(site) >= half.len())
            })
        };
        self.groups().into_iter().filter(needs_one).collect()
    }
}
