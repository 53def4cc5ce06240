//! Injects corruption into logs and tables, bad sectors, and WAL failures.
//!
//! Alongside other faults, only one node is affected, and only if the others can do without it. Several nodes are
//! corrupted only in a settled cluster, step by step, because one more fault would exceed the guarantees.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use engine::catalog::NodeState;
use engine::id::PartitionId;
use engine::partition::command::{Command, FireTimers};
use platform::Disk as _;
use platform::fault::{Restart, SimDisk};
use replication::CorruptReplica;
use storage::testing::corruption::unmarked_append;
use storage::{Recovered, Roster, Wal};

use crate::cluster::World;
use crate::cluster::process::{CATALOG, LOG, log_options, place_of, tables_path};
use crate::cluster::queue::{MS, Micros, ProcessId, SimEvent};
use crate::faults::damage::{Corruption, One, Several};
use crate::violation::Violation;

/// How many log positions to try, and the non-zero bytes between them, which is about the smallest frame.
const PLACES: (usize, usize) = (24, 48);
/// A value this long does not occur twice in a file by chance.
const VALUE_MIN: usize = 16;
/// The first byte of the keys of histories.
const HISTORY: u8 = 0x04;
/// The delay before retrying an injection.
const AGAIN: Micros = 200 * MS;
/// After this long the rows are checkpointed, and the next checkpoint is furthest away.
const CHECKPOINTS: Micros = 200 * MS;
/// The commit latency without faults.
const MOMENT: Micros = 6 * MS;
/// After this long all processes have restarted, and leaderless replicas have requested votes.
const LATE: Micros = 400 * MS;

impl World {
    /// Injects a planned fault and returns its duration. Corruption waits until the cluster can tolerate it.
    pub(super) fn inject_disk_fault(&mut self, number: usize, fault: One) -> Option<Micros> {
        let is_corrupted = match fault {
            One::Log { node } => self.corrupt_log_of(node),
            One::Row { partition, corruption } => self.corrupt_rows_of(PartitionId(partition), corruption),
            One::Rebuilt { partition } => self.rebuild(PartitionId(partition)),
            One::LogFails { node, ms } => {
                self.log_fails = Some(node);
                (0..self.setup.partitions).for_each(|partition| self.propose_noop(PartitionId(partition)));
                return Some(ms * MS);
            }
        };
        if !is_corrupted {
            self.queue.push(self.now + AGAIN, SimEvent::Fault(number));
        }
        None
    }

    /// Corrupts a node's WAL while it is down. Returns whether it did.
    fn corrupt_log_of(&mut self, node: usize) -> bool {
        if !self.can_spare(node) {
            return false;
        }
        self.kill(node, Restart::ProcessKilled);
        let skipped = self.any_below(50);
        self.corrupt_log(node, skipped, |found| found.quarantined.len() > found.salvageable.len())
    }

    /// Corrupts a row on one replica of a partition. Returns whether it did.
    fn corrupt_rows_of(&mut self, partition: PartitionId, corruption: Corruption) -> bool {
        let holders = self.holders(partition);
        let any = holders.get(self.any_below(holders.len())).copied();
        any.is_some_and(|node| self.can_spare(node) && self.corrupt_row(node, partition, corruption))
    }

    /// Called before a WAL write. A node with a failed WAL can delete a removed replica's tables without recording
    /// that, so it counts as corrupted.
    pub(crate) fn fail_log_if_due(&mut self, process_id: ProcessId) {
        let is_due =
            self.log_fails == Some(process_id.node) && self.process_id(process_id.node) == Some(process_id);
        let Some(machine) = self.nodes.get(process_id.node).filter(|_| is_due) else { return };
        machine.disk.fail_syncs(1);
        self.faulty_disks.insert(process_id.node);
        (self.log_fails, self.failed) = (None, Some(process_id));
    }

    /// The node that runs on with a log that has failed.
    pub(super) fn runs_failed(&self) -> Option<usize> {
        self.failed
            .filter(|process_id| self.process_id(process_id.node) == Some(*process_id))
            .map(|process_id| process_id.node)
    }

    /// Restarts that node, as an operator would after the alert.
    pub(super) fn restart_failed(&mut self) {
        self.log_fails = None;
        if let Some(node) = self.runs_failed() {
            self.kill(node, Restart::PowerCut);
        }
    }

    /// Permanently loses a full voter while the witness moves. Needs a settled cluster with two nodes per site.
    pub(crate) fn lose_one_while_the_witness_moves(&mut self) -> Result<(), Violation> {
        let is_witness = |node: &usize| self.setup.is_witness(*node);
        let (witnesses, others): (Vec<_>, Vec<_>) =
            self.holders(PartitionId(0)).into_iter().partition(is_witness);
        let (&[witness], &[lost, ..]) = (&witnesses[..], &others[..]) else { return Ok(()) };
        let is_whole = self.lost.is_empty() && self.lying_disk.is_none();
        if !is_whole
            || self.setup.nodes < 2 * self.setup.sites
            || !self.can_replace(&[lost, witness])
            || !self.can_spare_at_rest(lost)
        {
            return Ok(());
        }
        self.marks.reach("voter lost while the witness moves");
        self.power_off(lost);
        // Until the next catalog leader has received it and the move has begun.
        for _ in 0..10 {
            self.drain(witness, NodeState::Draining);
            self.run(self.now + 100 * MS, |_| false)?;
        }
        Ok(())
    }

    /// Corrupts several replicas of a partition in a settled cluster.
    pub(crate) fn corrupt_several(&mut self, partition: PartitionId, how: Several) -> Result<(), Violation> {
        if self.lying_disk.is_some() || (self.setup.voters < 3 && partition != CATALOG) {
            return Ok(());
        }
        self.bars_next = None;
        self.run(self.now + CHECKPOINTS, |_| false)?;
        self.trace.line(format_args!("{} fault {how:?} of {partition:?}", self.now));
        match how {
            Several::Logs => self.corrupt_quorum_logs(partition),
            Several::RowsUnderAMove => self.corrupt_during_move(partition),
            Several::Rows { halts } => self.corrupt_two(partition, halts),
        }
    }

    /// Corrupts an unread row on two replicas, one of which may fail to open. The catalog is unreachable meanwhile,
    /// so either may request eviction first.
    fn corrupt_two(&mut self, partition: PartitionId, halts: bool) -> Result<(), Violation> {
        let mut holders = self.holders_of_rows(partition);
        let any = self.any_below(holders.len());
        holders.rotate_left(any);
        let [first, second, _, ..] = holders[..] else { return Ok(()) };
        self.catalog_mute_until = self.now + 2 * LATE;
        if self.corrupt_row(first, partition, Corruption::Unread) && halts {
            self.kill(first, Restart::ProcessKilled);
        }
        if self.corrupt_row(second, partition, Corruption::Unread) {
            self.marks.reach("rows of two replicas rotted");
        }
        self.run(self.catalog_mute_until, |_| false).map(drop)
    }

    /// The leader finds corruption while sending a snapshot to a replacement, and the replica being replaced leads
    /// next.
    fn corrupt_during_move(&mut self, partition: PartitionId) -> Result<(), Violation> {
        let Some(leader) = self.leader(partition) else { return Ok(()) };
        let next = self.process_id(leader).and_then(|process_id| {
            self.hosted_replica(process_id, partition)?.other_voters().first().copied()
        });
        self.move_by_hand(partition, next);
        self.run(self.now + MOMENT, |_| false)?;
        if self.corrupt_row(leader, partition, Corruption::Unread) {
            self.marks.reach("rows rotted under a move");
        }
        Ok(())
    }

    /// A minority misses an entry, then all nodes lose power. The log is corrupted on every follower that has the
    /// entry and on one that lacks it. The leader returns late, and fails again once the others have wiped their
    /// data.
    fn corrupt_quorum_logs(&mut self, partition: PartitionId) -> Result<(), Violation> {
        // One entry to corrupt, and one that shows that the log continued.
        self.write_to(partition)?;
        self.write_to(partition)?;
        let Some(leader) = self.leader(partition) else { return Ok(()) };
        let mut followers = self.holders(partition);
        followers.retain(|node| *node != leader);
        let spare = followers.len() / 2;
        followers
            .iter()
            .rev()
            .take(spare)
            .for_each(|node| self.kill_for(*node, Restart::PowerCut, 3 * MOMENT));
        self.write_to(partition)?;
        let hosted =
            self.process_id(leader).and_then(|process_id| self.hosted_replica(process_id, partition));
        let whole = hosted.map_or(0, |hosted| hosted.core.committed().index);
        self.kill_for(leader, Restart::PowerCut, LATE);
        (0..self.nodes.len()).for_each(|node| self.kill(node, Restart::PowerCut));
        let is_corrupt = |found: &Recovered| {
            let covered = found.remains.iter().filter(|(key, remains)| {
                let floor = CorruptReplica::of(**key, remains).map(|corrupt| corrupt.floor().index);
                place_of(**key) == partition && floor.is_some_and(|floor| floor <= whole)
            });
            found.salvageable.is_empty() && found.quarantined.len() == 1 && covered.count() == 1
        };
        let mut corrupted: Vec<_> = followers.into_iter().take(spare + 1).collect();
        corrupted.retain(|node| self.corrupt_log(*node, 0, is_corrupt));
        if corrupted.len() <= spare {
            return Ok(());
        }
        self.marks.reach("logs of most replicas rotted");
        let is_blank =
            |world: &Self| corrupted.first().is_some_and(|it| world.holders(partition).contains(it));
        if self.run(self.now + 3 * LATE, is_blank)? {
            self.kill_for(leader, Restart::ProcessKilled, LATE);
        }
        Ok(())
    }

    fn write_to(&mut self, partition: PartitionId) -> Result<(), Violation> {
        self.propose_noop(partition);
        self.run(self.now + MOMENT, |_| false).map(drop)
    }

    /// Proposes an entry without effect.
    fn propose_noop(&mut self, partition: PartitionId) {
        match partition {
            CATALOG => self.bar(None),
            _ => self.send_to_peer(partition, Command::FireTimers(FireTimers {})),
        }
    }

    pub(crate) fn any_below(&self, count: usize) -> usize {
        usize::try_from(self.random.below(count.max(1) as u64)).unwrap_or(0)
    }

    /// The nodes on which a replica of a partition is open.
    pub(super) fn holders(&self, partition: PartitionId) -> Vec<usize> {
        let holds = |node: &usize| {
            self.process_id(*node).is_some_and(|it| self.partitions_on(it).contains(&partition))
        };
        (0..self.nodes.len()).filter(holds).collect()
    }

    /// The holders that are not witnesses.
    fn holders_of_rows(&self, partition: PartitionId) -> Vec<usize> {
        let has_rows = |node: &usize| partition == CATALOG || !self.setup.is_witness(*node);
        self.holders(partition).into_iter().filter(has_rows).collect()
    }

    /// Flips the last bit of a stopped node's WAL, after `skipped` candidates, for which recovery gives the wanted
    /// result and finds all groups. Returns whether there was one.
    fn corrupt_log(&mut self, node: usize, skipped: usize, is_wanted: impl Fn(&Recovered) -> bool) -> bool {
        let disk = &self.stop_for_its_disk(node);
        let mut segments = disk.list(Path::new(LOG)).unwrap_or_default();
        segments.retain(|path| path.extension().is_some_and(|kind| kind == "log"));
        // Behind its end is what a segment held before it was recycled.
        let end = unmarked_append(disk, Path::new(LOG)).map(|(path, last)| (path, last.start));
        segments.retain(|path| end.as_ref().is_none_or(|(last, _)| path <= last));
        let places = segments.iter().rev().flat_map(|path| {
            let used = end.as_ref().filter(|(last, _)| last == path).map_or(usize::MAX, |(_, used)| *used);
            let bytes = disk.contents(path).unwrap_or_default().into_iter().take(used).enumerate().rev();
            bytes.filter(|(_, byte)| *byte != 0).step_by(PLACES.1).map(move |(at, _)| (path, at as u64))
        });
        let place = places.skip(skipped).take(PLACES.0).find(|(path, at)| {
            let copy = disk.fork(0);
            copy.flip_bit(path, *at, 3) && found_on(copy).is_some_and(|found| is_wanted(&found))
        });
        let Some((path, at)) = place.filter(|(path, at)| disk.flip_bit(path, *at, 3)) else { return false };
        self.faulty_disks.insert(node);
        self.marks.reach("log rotted on a node of a cluster");
        self.trace.line(format_args!("{} node {node}: {} rots at {at}", self.now, path.display()));
        true
    }

    /// Corrupts every occurrence of a row's value in a replica's file. Returns whether there was such a row.
    fn corrupt_row(&mut self, node: usize, partition: PartitionId, corruption: Corruption) -> bool {
        let hosted = self.process_id(node).and_then(|process_id| self.hosted_replica(process_id, partition));
        let Some(tables) = hosted.map(|hosted| hosted.core.tables()) else { return false };
        let rows = tables.scan(&[], &[u8::MAX; 64], usize::MAX).unwrap_or_default();
        let fit = |three: &[(Bytes, Bytes)]| {
            let (_, value) = three.get(1)?;
            // A lookup of a missing row reads its neighbours.
            let is_between = three.iter().all(|(key, _)| key.first() == Some(&HISTORY));
            (value.len() >= VALUE_MIN && (corruption != Corruption::Unread || is_between))
                .then(|| value.clone())
        };
        let values: Vec<_> = rows.windows(3).filter_map(fit).collect();
        let any = self.any_below(values.len());
        // Drop the page cache, so that reads reach the disk.
        let has_rested = tables.rest().and_then(|()| tables.rest()).is_ok();
        self.check_disk(node);
        let (Some(value), Some(machine), true) = (values.get(any), self.nodes.get_mut(node), has_rested)
        else {
            return false;
        };
        let path = tables_path(partition);
        let file = machine.disk.contents(&path).unwrap_or_default();
        for (at, _) in (0..).zip(file.windows(value.len())).filter(|(_, there)| *there == &value[..]) {
            let _exists = match corruption {
                Corruption::Any | Corruption::Unread => machine.disk.flip_bit(&path, at, 1),
                Corruption::Sector => machine.disk.fail_reads(&path, at..at + 1),
            };
        }
        self.faulty_disks.insert(node);
        self.marks.reach(if corruption == Corruption::Sector { "row on a bad sector" } else { "row rotted" });
        self.trace
            .line(format_args!("{} node {node}: a row of {partition:?} rots: {corruption:?}", self.now));
        true
    }
}

/// The result of WAL recovery; `None` if the node would not start.
fn found_on(disk: SimDisk) -> Option<Recovered> {
    let (_, found) = Wal::open(Arc::new(disk), Path::new(LOG), log_options()).ok()?;
    (found.roster == Roster::Complete).then_some(found)
}
