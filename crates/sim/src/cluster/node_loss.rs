//! Loses a node with its disk, or restarts it without some acknowledged writes.
//!
//! Both happen only if the other nodes can tolerate it. A node that lost writes is then removed;
//! `control::repair` covers rebuilding in place.

use engine::id::PartitionId;
use platform::fault::Restart;

use super::World;
use super::process::{CATALOG, HostedReplica};
use super::queue::SimEvent;
use crate::violation::Violation;

impl World {
    /// Like [`Self::can_spare_at_rest`], under load. On some seeds witnesses fill up quickly and
    /// then wait for the lagging voter (`docs/reference/fault-matrix.md`).
    pub(crate) fn can_spare(&self, node: usize) -> bool {
        let fills = self.setup.witness && self.setup.limits().behind_bytes_max < u64::MAX;
        !fills && self.can_spare_at_rest(node)
    }

    /// Whether a node runs, and the others can do without it. At first the catalog is on one single
    /// node, and a replica whose log was torn by a power cut cannot spare another.
    pub(crate) fn can_spare_at_rest(&self, node: usize) -> bool {
        let can_spare_one = |partition: PartitionId| {
            let processes = self.nodes.iter().filter_map(|machine| machine.process.as_ref());
            let replicas = processes.filter_map(|process| process.replicas.get(&partition));
            replicas.clone().count() > 2 && replicas.into_iter().all(|it| self.can_lose_another(it))
        };
        let mut all = (0..self.setup.partitions).map(PartitionId).chain([CATALOG]);
        let runs = self.nodes.get(node).is_some_and(|machine| !machine.restarting);
        runs && all.all(can_spare_one)
    }

    /// Whether the group keeps a quorum after losing another voter, according to this replica.
    fn can_lose_another(&self, hosted: &HostedReplica) -> bool {
        let members = hosted.core.group().settled_members();
        let nodes = members.members().into_iter().filter_map(|member| hosted.node_of(member.0));
        let lost = nodes.filter(|node| self.lost.contains(node)).count();
        members.voters.len() > 2 * (lost + 1) && !hosted.core.group().is_recovering()
    }

    /// Whether other nodes have capacity for the replicas of these, the catalog's too, and of those
    /// that are lost already.
    pub(crate) fn can_replace(&self, nodes: &[usize]) -> bool {
        let gone: Vec<_> = self.lost.iter().chain(nodes).copied().collect();
        self.setup.capacity_without(&gone) >= self.setup.voters.max(3)
    }

    /// Permanently loses a machine and its disk.
    pub(crate) fn lose(&mut self, node: usize) {
        if self.can_spare(node) && self.can_replace(&[node]) {
            self.marks.reach("node lost with its disk");
            self.power_off(node);
        }
    }

    /// Powers a machine off without scheduling a restart.
    pub(crate) fn power_off(&mut self, node: usize) {
        let Some(machine) = self.nodes.get_mut(node).filter(|machine| !machine.restarting) else { return };
        machine.restarting = true;
        machine.die(Restart::PowerCut);
        self.lost.insert(node);
        self.trace.line(format_args!("{} node {node} is lost", self.now));
        self.notice(node, None);
    }

    /// Makes a disk ignore syncs, and returns whether it did. The node counts as lost, so no other
    /// may lose data.
    pub(crate) fn begin_lying(&mut self, node: usize) -> bool {
        let Some(machine) =
            self.nodes.get(node).filter(|_| self.can_spare(node) && self.can_replace(&[node]))
        else {
            return false;
        };
        machine.disk.lie();
        self.lost.insert(node);
        self.lying_disk = Some(node);
        true
    }

    /// Whether a machine's disk ignores syncs, or did and the machine has not restarted.
    pub(super) fn is_lying(&self, node: usize) -> bool {
        self.lying_disk == Some(node) && self.lost.contains(&node)
    }

    /// Restarts a machine that lost synced writes, once the others have all committed entries.
    /// Earlier, its vote could elect a replica that lacks them (`docs/reference/fault-matrix.md`).
    pub(crate) fn restart_after_lost_syncs(&mut self) -> Result<(), Violation> {
        let Some(node) = self.lying_disk else { return Ok(()) };
        self.power_off(node);
        let all = || (0..self.setup.partitions).map(PartitionId).chain([CATALOG]);
        let then: Vec<_> =
            all().map(|partition| (partition, self.checkers.committed.highest(partition))).collect();
        let have_all =
            |world: &Self| then.iter().all(|(partition, index)| world.voters_have(*partition, *index));
        if self.run(self.now + crate::scenario::PEACE, have_all)? {
            self.marks.reach("node back whose disk had lied");
            self.checkers.elections.on_lied();
            self.lost.remove(&node);
            self.queue.push(self.now, SimEvent::Start(node));
        }
        Ok(())
    }

    /// Whether a partition has a leader and its voters have reached `index`, except one that lost
    /// synced writes.
    fn voters_have(&self, partition: PartitionId, index: u64) -> bool {
        let process = self.leader(partition).and_then(|node| self.nodes.get(node)?.process.as_ref());
        let Some(leader) = process.and_then(|it| it.replicas.get(&partition)) else { return false };
        let group = leader.core.group();
        let mut honest =
            group.members().halves().flatten().filter(|voter| leader.node_of(voter.0) != self.lying_disk);
        honest.all(|voter| group.behind(*voter).is_some_and(|behind| group.last().index >= index + behind))
    }

    /// Whether lost synced writes explain a node's corruption. If so, the node is permanently lost.
    pub(crate) fn evict_if_syncs_lost(&mut self, node: usize) -> bool {
        let has_lied = self.lying_disk == Some(node);
        if has_lied {
            self.marks.reach("what a lying disk lost is noticed");
            self.power_off(node);
        }
        has_lied
    }
}
