//! Transfers snapshots to replicas that the log cannot catch up.
//!
//! A snapshot is taken instantly, and may be delayed, duplicated or lost. Writing it is subject to
//! the receiver's disk faults.

use std::sync::Arc;

use bytes::Bytes;
use engine::id::PartitionId;
use partition::core::Halt;
use partition::messages::Event;
use platform::fault::Restart;
use replication::ReplicaId;
use storage::tables::snapshot::{self, SnapshotWriter, Totals};
use storage::{Applied, Error, Tables};

use super::World;
use super::feeding::group_on;
use super::process::{tables_options, tables_path};
use super::queue::{MS, ProcessId, SimEvent};
use crate::violation::Violation;

/// The delay before a leader resends a snapshot.
const AGAIN: u64 = 300 * MS;
/// Upper bound on the I/Os that log and install a snapshot.
const INSTALLATION_IOS: u64 = 8;

/// A snapshot in flight.
#[derive(Debug, Clone)]
pub struct InFlightSnapshot {
    applied: Applied,
    totals: Totals,
    pages: Vec<Vec<(Bytes, Bytes)>>,
    members: replication::Membership,
}

impl World {
    /// Sends the snapshots that a leader requests.
    pub(super) fn send_snapshots(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        behind: &[u64],
    ) -> Result<(), Violation> {
        let now = self.now;
        for replica in behind {
            let Some(process) = self.process(process_id) else { break };
            let Some(hosted) = process.replicas.get_mut(&partition) else { break };
            if hosted.carried.get(replica).is_some_and(|last| last + AGAIN > now) {
                continue;
            }
            hosted.carried.insert(*replica, now);
            let Some(to) = hosted.node_of(*replica) else { continue };
            // A snapshot supersedes the previous one when it starts, even if a corrupt row aborts
            // it.
            let begun = |leader: &_, index| {
                process.records.on_snapshot_sent(partition, leader, ReplicaId(*replica), index)
            };
            let carried = match taken(hosted, *replica, begun) {
                Ok(Some(carried)) => Arc::new(carried),
                Err(why) if why.is_damage() => return self.yield_leadership(process_id, partition),
                // The core detects the failure itself.
                Ok(None) | Err(_) => continue,
            };
            for delay in self.network.deliveries(process_id.node, to) {
                let (at, to) = (now + delay + self.random.below(20 * MS), (to, *replica));
                self.queue.push(at, SimEvent::Rows { to, partition, carried: Arc::clone(&carried) });
            }
        }
        Ok(())
    }

    /// Delivers a snapshot.
    pub(super) fn deliver_snapshot(
        &mut self,
        (to, replica): (usize, u64),
        partition: PartitionId,
        carried: &InFlightSnapshot,
    ) -> Result<(), Violation> {
        let Some(process_id) = self.process_id(to) else { return Ok(()) };
        let Some(machine) = self.nodes.get_mut(to) else { return Ok(()) };
        let disk = machine.disk.clone();
        let Some(process) = machine.process(process_id) else { return Ok(()) };
        // Another snapshot is staged, or accepted but not yet installed.
        let is_taken = |hosted: &super::process::HostedReplica| {
            hosted.core.is_replaced() || hosted.outputs.replaced.is_some()
        };
        if process.replicas.get(&partition).is_none_or(|hosted| is_taken(hosted) || hosted.replica != replica)
        {
            return Ok(());
        }
        let written = write(&Arc::new(disk.clone()), partition, carried);
        self.check_disk(to);
        // A snapshot that could not be written is sent again; nothing of this replica has changed.
        let Ok(tables) = written else { return Ok(()) };
        if !self.healed && self.random.chance(150) {
            self.marks.reach("process ends while other rows take a log's place");
            disk.crash_at_io(disk.counters().ios + self.random.below(INSTALLATION_IOS));
        }
        if self.is_changing(partition, &carried.members) {
            self.marks.reach("members change while rows are on their way");
        }
        let members = carried.members.clone();
        self.feed(process_id, partition, Event::SnapshotStaged { tables: Arc::new(tables), members })
    }

    /// Whether the leader's membership now differs from `members`.
    fn is_changing(&self, partition: PartitionId, members: &replication::Membership) -> bool {
        let leader = self.leader(partition).and_then(|node| group_on(&self.nodes, node, partition));
        leader.is_some_and(|leader| leader.members() != members)
    }

    /// Replaces the replica's table file with the accepted snapshot.
    pub(super) fn replace(&mut self, process_id: ProcessId, partition: PartitionId) {
        self.marks.reach("rows of another replica took the place of a log");
        let Some(machine) = self.nodes.get(process_id.node) else { return };
        if snapshot::adopt(&machine.disk, &tables_path(partition)).is_err() {
            // The next start completes the installation.
            self.kill(process_id.node, Restart::PowerCut);
        } else {
            self.check_disk(process_id.node);
        }
    }
}

fn taken(
    hosted: &mut super::process::HostedReplica,
    replica: u64,
    begun: impl FnOnce(&replication::Group, u64),
) -> Result<Option<InFlightSnapshot>, Halt> {
    let mut rows = hosted.core.rows_for(replica)?;
    let (applied, totals) = (rows.applied(), rows.totals());
    begun(hosted.core.group(), applied.index);
    let Some(members) = hosted.core.group().members_at(applied.index).cloned() else { return Ok(None) };
    let mut pages = Vec::new();
    loop {
        let page = rows.page(2 << 10)?;
        if page.is_empty() {
            return Ok(Some(InFlightSnapshot { applied, totals, pages, members }));
        }
        pages.push(page);
    }
}

fn write(
    disk: &Arc<platform::fault::SimDisk>,
    partition: PartitionId,
    carried: &InFlightSnapshot,
) -> Result<Tables, Error> {
    let mut copy = SnapshotWriter::begin(disk.clone(), &tables_path(partition), tables_options())?;
    carried.pages.iter().try_for_each(|page| copy.put(page.clone()))?;
    copy.finish(carried.applied.clone(), carried.totals)
}
