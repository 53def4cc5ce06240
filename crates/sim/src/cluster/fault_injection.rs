//! Injects and heals the faults that `faults` schedules.
//!
//! A fault without a valid target, such as crashing a node that is down, does nothing.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use engine::id::{NodeId, PartitionId};
use partition::messages::Event;
use platform::fault::Restart;

use super::World;
use super::process::{LOG, node_id};
use super::queue::{MS, Micros, SimEvent};
use crate::faults::{CrashKind, Fault};
use crate::violation::Violation;

impl World {
    pub(super) fn fault(&mut self, number: usize) -> Result<(), Violation> {
        let Some((_, fault)) = self.plan.get(number).cloned() else { return Ok(()) };
        if self.healed {
            return Ok(());
        }
        self.trace.line(format_args!("{} fault {fault:?}", self.now));
        let ends_after = match fault {
            Fault::Kill { node, death } => return self.strike(node, death),
            Fault::PowerCut => {
                self.marks.reach("power cut of all nodes");
                (0..self.nodes.len()).for_each(|node| self.kill(node, Restart::PowerCut));
                return Ok(());
            }
            Fault::FailSync { node } => {
                self.on_disk(node, |disk| disk.fail_syncs(1));
                return Ok(());
            }
            Fault::SlowDisk { node, ms } => {
                self.on_disk(node, |disk| disk.slow_syncs(300, Duration::from_millis(ms)));
                300 * MS
            }
            Fault::FullDisk { node, ms } => {
                self.on_disk(node, |disk| disk.set_capacity(Some(0)));
                ms * MS
            }
            Fault::ClockJump { node, forward, ms } => {
                self.jump(node, forward, ms);
                return Ok(());
            }
            Fault::CorruptTail { lacks, ms, .. } => {
                if self.corrupted.is_some() {
                    return Ok(());
                }
                self.network.isolate(lacks, self.nodes.len());
                ms * MS
            }
            Fault::CorruptVote => {
                self.vote_corruption_at = Some(self.now);
                return Ok(());
            }
            Fault::Isolate { node, ms } => {
                self.network.isolate(node, self.nodes.len());
                ms * MS
            }
            Fault::IsolateLeader { partition, ms } => {
                let Some(node) = self.leader(PartitionId(partition)) else { return Ok(()) };
                self.marks.reach("leader isolated from its followers");
                self.network.isolate(node, self.nodes.len());
                ms * MS
            }
            Fault::FailedTransfer { partition, transferee, ms } => {
                self.inject_failed_transfer(PartitionId(partition), transferee, ms)?
            }
            Fault::Members { partition, replicas } => {
                return self.want_members(PartitionId(partition), replicas);
            }
            Fault::Whole(fault) => return self.break_whole(number, &fault),
            Fault::LeaseMoves { ms } => {
                self.move_lease();
                ms * MS
            }
            Fault::PauseLeader { partition, ms } => {
                self.pause_leader(PartitionId(partition), ms);
                return Ok(());
            }
        };
        self.queue.push(self.now + ends_after, SimEvent::FaultEnds(number));
        Ok(())
    }

    /// Pauses immediately or, half of the time, between producing the next reply and sending it.
    fn pause_leader(&mut self, partition: PartitionId, ms: u64) {
        let Some(machine) = self.leader(partition).and_then(|node| self.nodes.get_mut(node)) else { return };
        self.marks.reach("leader stood still");
        if ms.is_multiple_of(2) {
            machine.paused_until = self.now + ms * MS;
        } else {
            machine.pause_due = Some(ms * MS);
        }
    }

    pub(crate) fn want_members(
        &mut self,
        partition: PartitionId,
        nodes: BTreeSet<u64>,
    ) -> Result<(), Violation> {
        self.marks.reach("other members wanted");
        let replicas = nodes.into_iter().map(|node| self.setup.replica_on(NodeId(node)));
        self.wanted.insert(partition, replicas.collect());
        let process_ids: Vec<_> = (0..self.nodes.len()).filter_map(|node| self.process_id(node)).collect();
        process_ids.into_iter().try_for_each(|process_id| self.send_desired_members(process_id, partition))
    }

    /// Returns the delay until the transfer target is reachable again.
    pub(crate) fn inject_failed_transfer(
        &mut self,
        partition: PartitionId,
        successor: usize,
        ms: u64,
    ) -> Result<Micros, Violation> {
        let leader = self.leader(partition).filter(|leader| *leader != successor);
        let Some(process_id) = leader.and_then(|leader| self.process_id(leader)) else { return Ok(0) };
        self.marks.reach("heir lost before it led");
        self.network.isolate(successor, self.nodes.len());
        let to = vec![self.setup.replica_on(node_id(successor))];
        self.feed(process_id, partition, Event::HandOver { to })?;
        Ok(ms * MS)
    }

    pub(crate) fn on_disk(&self, node: usize, change: impl Fn(&platform::fault::SimDisk)) {
        if let Some(machine) = self.nodes.get(node) {
            change(&machine.disk);
        }
    }

    fn strike(&mut self, node: usize, death: CrashKind) -> Result<(), Violation> {
        match death {
            CrashKind::Now(how) => self.kill(node, how),
            CrashKind::AtIo(more) => {
                self.on_disk(node, |disk| disk.crash_at_io(disk.counters().ios + more));
            }
        }
        Ok(())
    }

    pub(crate) fn jump(&mut self, node: usize, forward: bool, ms: u64) {
        self.marks.reach("clock jumped");
        let Some(machine) = self.nodes.get(node) else { return };
        let wall = platform::Clock::wall(machine.clock.as_ref());
        let by = Duration::from_millis(ms);
        machine.clock.jump_wall(if forward { wall + by } else { wall.saturating_sub(by) });
    }

    pub(super) fn fault_ends(&mut self, number: usize) -> Result<(), Violation> {
        match self.plan.get(number).map(|(_, fault)| fault.clone()) {
            Some(Fault::SlowDisk { node, .. }) => {
                self.on_disk(node, |disk| disk.slow_syncs(0, Duration::ZERO))
            }
            Some(Fault::FullDisk { node, .. }) => self.on_disk(node, |disk| disk.set_capacity(None)),
            Some(Fault::LeaseMoves { .. }) => {
                self.claim_lease();
                self.raise_lease();
            }
            Some(Fault::Whole(fault)) => self.heal_cluster_fault(&fault),
            Some(Fault::Isolate { .. } | Fault::IsolateLeader { .. } | Fault::FailedTransfer { .. }) => {
                self.network.heal_links();
            }
            Some(Fault::CorruptTail { node, lacks, ms }) => {
                self.network.heal_links();
                self.corrupt_tail(node, lacks, ms);
            }
            Some(
                Fault::Kill { .. }
                | Fault::PowerCut
                | Fault::CorruptVote
                | Fault::FailSync { .. }
                | Fault::ClockJump { .. }
                | Fault::Members { .. }
                | Fault::PauseLeader { .. },
            )
            | None => {}
        }
        Ok(())
    }

    /// A replica on this node has made a new term durable.
    pub(super) fn voted(&mut self, node: usize) {
        if self.vote_corruption_at.take().is_some() && !self.healed && self.corrupted.is_none() {
            self.marks.reach("last append rotted right after a vote");
            self.corrupt_tail(node, node, 0);
        }
    }

    /// Cuts power to all nodes, and corrupts one node's last synced write, which has no durability
    /// marker.
    fn corrupt_tail(&mut self, node: usize, lacks: usize, ms: u64) {
        if self.healed || self.corrupted.is_some() {
            return;
        }
        for other in 0..self.nodes.len() {
            let late = if other == node || other == lacks { 0 } else { ms * MS };
            self.kill_for(other, Restart::PowerCut, late);
        }
        let Some(machine) = self.nodes.get_mut(node) else { return };
        machine.bring_up_disk();
        machine.restarting = true;
        let place = storage::testing::corruption::unmarked_append(&machine.disk, Path::new(LOG));
        let Some((path, place)) = place else { return };
        let offset = place.start as u64 + self.random.below(place.len() as u64);
        let bit = u8::try_from(self.random.below(8)).unwrap_or(0);
        if machine.disk.flip_bit(&path, offset, bit) {
            let description = format!("bit {bit} of {} at {offset} flipped", path.display());
            self.trace.line(format_args!("{} node {node}: {description}", self.now));
            self.marks.reach("last append rotted before anything vouched for it");
            (machine.corrupted, self.corrupted) = (Some(description), Some(node));
        }
    }

    /// Kills a process and schedules its restart.
    pub(crate) fn kill(&mut self, node: usize, how: Restart) {
        self.kill_for(node, how, 0);
    }

    /// Kills a process and schedules its restart for some time after `late`.
    pub(crate) fn kill_for(&mut self, node: usize, how: Restart, late: u64) {
        if self.is_lying(node) {
            return self.power_off(node);
        }
        let is_one_short = !self.lost.is_empty() || !self.faulty_disks.is_empty();
        let Some(machine) = self.nodes.get_mut(node) else { return };
        if machine.restarting {
            return;
        }
        machine.restarting = true;
        // See `can_spare`.
        let how = if is_one_short && !self.healed { Restart::ProcessKilled } else { how };
        machine.die(how);
        self.trace.line(format_args!("{} node {node} died: {how:?}", self.now));
        let at = self.soon(10 * MS, 150 * MS) + late;
        self.queue.push(at, SimEvent::Start(node));
        self.notice(node, None);
    }

    /// Kills a process and returns its disk, for changes before the restart.
    pub(crate) fn stop_for_its_disk(&mut self, node: usize) -> platform::fault::SimDisk {
        self.kill(node, Restart::ProcessKilled);
        let machine = &mut self.nodes[node];
        machine.bring_up_disk();
        machine.restarting = true;
        machine.disk.clone()
    }

    /// Flips one bit in a stopped node's files, and returns its location.
    pub fn flip_bit(&mut self, node: usize) -> Option<String> {
        let machine = self.nodes.get_mut(node)?;
        machine.bring_up_disk();
        let mut files = Vec::new();
        for directory in [LOG, "/data"] {
            files.extend(platform::Disk::list(&machine.disk, Path::new(directory)).ok()?);
        }
        let kind = if self.random.chance(700) { "log" } else { "redb" };
        files.retain(|path| path.extension().is_some_and(|found| found == kind));
        let at = usize::try_from(self.random.below(files.len() as u64)).ok()?;
        let path = files.get(at)?;
        let offset = machine.disk.flip_random_bit(path)?;
        let flipped = format!("bit flipped in {} at {offset}", path.display());
        self.trace.line(format_args!("{} node {node}: {flipped}", self.now));
        Some(flipped)
    }

    /// Whether a node's WAL is idle and has written a durability marker.
    pub fn is_marked_durable(&self, node: usize) -> bool {
        let process = self.nodes.get(node).and_then(|machine| machine.process.as_ref());
        process.is_some_and(|process| process.marked_durable)
    }

    /// Each partition's last committed entry on a node.
    pub fn committed_on(&self, node: usize) -> Vec<engine::id::LogId> {
        let process = self.nodes.get(node).and_then(|machine| machine.process.as_ref());
        process.map_or_else(Vec::new, |process| {
            // A removed member is not resent the commit index, which it did not have to persist.
            let takes_part = |partition: &PartitionId, replica| {
                self.wanted.get(partition).is_some_and(|all| all.contains(&replica))
            };
            let members = process
                .replicas
                .iter()
                .filter(|(partition, it)| takes_part(partition, it.core.group().replica().0));
            members.map(|(_, hosted)| hosted.core.committed()).collect()
        })
    }

    /// Makes clients check every orchestration again.
    pub fn recheck(&mut self, purging: bool) {
        self.clients.recheck(purging);
        for client in 0..self.clients.len() {
            let at = self.soon(MS, 50 * MS);
            self.queue.push(at, SimEvent::Client(client));
        }
    }

    /// Ends the fault phase.
    pub fn heal(&mut self) {
        self.healed = true;
        self.catalog_mute_until = 0;
        self.network.heal();
        self.nodes.iter_mut().for_each(|machine| machine.pause_due = None);
        for node in 0..self.nodes.len() {
            self.on_disk(node, |disk| {
                disk.set_capacity(None);
                disk.slow_syncs(0, Duration::ZERO);
                disk.fail_syncs(0);
                disk.crash_at_io(u64::MAX);
            });
        }
        self.trace.line(format_args!("{} healed", self.now));
    }
}
