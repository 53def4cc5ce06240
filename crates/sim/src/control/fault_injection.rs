//! Injects cluster-level faults: isolated sites, long leader pauses and operator commands.
//!
//! `faults::whole` schedules them, and `cluster::fault_injection` has the partition-level faults.

use engine::catalog::{self, NodeState};
use engine::id::PartitionId;
use platform::fault::Restart;

use super::group;
use crate::cluster::process::CATALOG;
use crate::cluster::queue::{MS, Micros, SimEvent};
use crate::cluster::{World, WrongClock};
use crate::faults::whole::{Fault, RemainingLinks};
use crate::violation::Violation;

/// An hour, in milliseconds.
const HOUR_MS: u64 = 60 * 60 * 1_000;

impl World {
    /// Starts a planned fault, and schedules its end if it has one.
    pub(crate) fn break_whole(&mut self, number: usize, fault: &Fault) -> Result<(), Violation> {
        if let Some(lasts) = self.breaks_for(number, fault) {
            self.queue.push(self.now + lasts, SimEvent::FaultEnds(number));
        }
        Ok(())
    }

    fn breaks_for(&mut self, number: usize, fault: &Fault) -> Option<Micros> {
        match *fault {
            Fault::StopLeader { partition, ms } => {
                let node = self.leader(PartitionId(partition))?;
                self.marks.reach("leader stopped for long");
                self.kill_for(node, Restart::ProcessKilled, ms * MS);
            }
            Fault::CutSite { site, ms } => {
                self.marks.reach("site cut off");
                self.network.cut_site(|node| self.setup.site_of(node) == site, self.nodes.len());
                return Some(ms * MS);
            }
            Fault::CutLinks { left, ms } => {
                self.marks.reach(match left {
                    RemainingLinks::Ring => "links left in a ring",
                    RemainingLinks::Bridge { .. } => "halves joined by one node",
                });
                self.network.cut_to(left, self.nodes.len());
                return Some(ms * MS);
            }
            Fault::HandOver { site, seconds_max } => self.hand_hub_over(site, seconds_max),
            Fault::GiveUp => self.give_up(),
            Fault::StopSeeds { ms } => self.stop_seeds(ms),
            Fault::StopHalf { ms } => self.stop_half(ms),
            Fault::EndHistory { node, ms } => return self.end_history(node).then_some(ms * MS),
            Fault::LoseNode { node } => self.lose(node),
            Fault::LyingDisk { node, ms } => return self.begin_lying(node).then_some(ms * MS),
            Fault::DiskDamage(corruption) => return self.inject_disk_fault(number, corruption),
            Fault::MuteCatalog { ms } => self.catalog_mute_until = self.now + ms * MS,
            Fault::HourOff { node, ahead } => {
                self.marks.reach("clock an hour off");
                self.wrong_clock = Some(WrongClock { node, has_stamped: false });
                self.jump(node, ahead, HOUR_MS);
                self.kill(node, Restart::ProcessKilled);
            }
            Fault::Bar { node, ms } => {
                self.bar(Some(node));
                return Some(ms * MS);
            }
            Fault::BarNext => self.bars_next = Some(self.now),
            Fault::MoveByHand { partition } => self.move_by_hand(PartitionId(partition), None),
            Fault::Replicate { replicas } => self.replicate(replicas),
            Fault::Drain { node, ms } => {
                self.marks.reach("node drained");
                self.drain(node, NodeState::Draining);
                return Some(ms * MS);
            }
        }
        None
    }

    fn stop_seeds(&mut self, ms: u64) {
        let seeds = self.seeds_now();
        for seed in seeds.iter().take(seeds.len() / 2 + 1) {
            self.kill_for(*seed, Restart::ProcessKilled, ms * MS);
        }
        if !seeds.is_empty() {
            self.marks.reach("majority of the seeds stopped");
        }
    }

    /// Stops half of the nodes. If possible, the catalog and the first partition keep a quorum, and the latter loses
    /// a replica.
    fn stop_half(&mut self, ms: u64) {
        let (seeds, leader) = (self.seeds_now(), self.leader(CATALOG));
        let mut nodes: Vec<_> = (0..self.nodes.len()).collect();
        let holders = self.holders(PartitionId(0));
        let one = holders.iter().min_by_key(|node| (seeds.contains(node), leader == Some(**node)));
        nodes.sort_by_key(|it| {
            (seeds.contains(it), one != Some(it), holders.contains(it), leader == Some(*it))
        });
        for node in nodes.iter().take(nodes.len() / 2) {
            self.kill_for(*node, Restart::ProcessKilled, ms * MS);
        }
        self.marks.reach("half of all nodes stopped");
    }

    /// The seed nodes, according to the catalog leader.
    fn seeds_now(&self) -> Vec<usize> {
        let (rows, (hub, partition)) = (self.catalog_rows(), group(CATALOG));
        let placed = rows.and_then(|rows| catalog::placement(&rows, hub, partition).ok());
        let nodes = placed.into_iter().flat_map(|placement| placement.replicas);
        nodes.filter_map(|replica| usize::try_from(replica.node.0).ok()?.checked_sub(1)).collect()
    }

    /// Ends a fault.
    pub(crate) fn heal_cluster_fault(&mut self, fault: &Fault) {
        match *fault {
            Fault::CutSite { .. } | Fault::CutLinks { .. } | Fault::EndHistory { .. } => {
                self.network.heal_links()
            }
            Fault::Bar { .. } => self.bar(None),
            Fault::LyingDisk { node, .. } => self.power_off(node),
            Fault::DiskDamage(_) => self.restart_failed(),
            Fault::Drain { node, .. } => self.drain(node, NodeState::Active),
            Fault::StopLeader { .. }
            | Fault::HandOver { .. }
            | Fault::GiveUp
            | Fault::StopSeeds { .. }
            | Fault::StopHalf { .. }
            | Fault::BarNext
            | Fault::Replicate { .. }
            | Fault::MoveByHand { .. }
            | Fault::LoseNode { .. }
            | Fault::HourOff { .. }
            | Fault::MuteCatalog { .. } => {}
        }
    }
}
