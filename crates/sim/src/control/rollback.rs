//! Restores a node from a copy taken when it held a partition's only replica. The partition has since grown.
//!
//! The copy cannot tell from its own data that it is stale. If it elected itself, a term would have two leaders or an
//! index two entries. A copy that cannot reach the catalog does lead; that is a documented limit, and not simulated.

use engine::id::PartitionId;
use platform::fault::Restart;

use crate::cluster::World;
use crate::cluster::process::CATALOG;
use crate::cluster::queue::{MS, Micros};
use crate::violation::Violation;
use crate::whole::settles;

/// Three times a sole voter's wait for a leader, and less than the delay before a node is replaced.
const APART_MAX: Micros = 1_200 * MS;

impl World {
    /// Requires a settled cluster that has lost nothing and could replace a node.
    pub(crate) fn put_an_only_replica_back(&mut self) -> Result<(), Violation> {
        let (partition, voters) = (PartitionId(0), self.setup.voters);
        let is_whole = self.lost.is_empty() && self.lying_disk.is_none() && self.faulty_disks.is_empty();
        if !is_whole || voters < 3 || !self.can_replace(&[0]) {
            return Ok(());
        }
        self.replicate(1);
        settles(self)?;
        let Some(node) = self.leader(partition) else { return Ok(()) };
        // Take the copy while settled, or at any step of the next membership change.
        let is_moved = self.random.chance(400);
        if self.random.chance(500) {
            if is_moved {
                self.move_by_hand(partition, None)
            } else {
                self.replicate(voters)
            }
            self.run(self.soon(0, 300 * MS), |_| false)?;
        }
        let copy = (self.stop_for_its_disk(node).fork(self.setup.seed), self.nodes[node].kept.clone());
        if is_moved {
            settles(self)?;
            self.move_by_hand(partition, None);
            settles(self)?;
        }
        self.replicate(voters);
        settles(self)?;
        self.start_once(partition, "a1");
        self.run(self.soon(50 * MS, 500 * MS), |_| false)?;
        if !self.can_spare_at_rest(node) {
            return Ok(());
        }
        self.marks.reach("only replica put back");
        // To the other nodes, this disk has lost every write since the copy.
        self.power_off(node);
        self.lying_disk = Some(node);
        let machine = &mut self.nodes[node];
        (machine.disk, machine.kept) = copy;
        machine.restart = Restart::ProcessKilled;
        self.restart_after_lost_syncs()?;
        self.isolate_from_replicas(node, partition);
        self.run(self.soon(0, APART_MAX), |_| false)?;
        self.network.heal_links();
        settles(self)
    }

    /// Cuts a node off from those that have a partition, unless one of them leads the catalog.
    fn isolate_from_replicas(&mut self, node: usize, partition: PartitionId) {
        let others = self.holders(partition);
        if self.leader(CATALOG).is_some_and(|leader| !others.contains(&leader)) {
            self.marks.reach("older copy hears none who could tell it");
            others.into_iter().for_each(|other| self.network.cut(node, other));
        }
    }
}
