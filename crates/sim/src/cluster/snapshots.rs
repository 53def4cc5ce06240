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
pub struct Carried {
    applied: Applied,
    totals: Totals,
    pages: Vec<Vec<(Bytes, Bytes)>>,
    members: replication::Membership,
}

impl World {
    /// Sends the snapshots that a leader requests.
    pub(super) fn carry(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        behind: &[u64],
    ) -> Result<(), Violation> {
        let now = self.now;
        for replica in behind {
            let Some(process) = self.process(life) else { break };
            let Some(resident) = process.residents.get_mut(&partition) else { break };
            if resident.carried.get(replica).is_some_and(|last| last + AGAIN > now) {
                continue;
            }
            resident.carried.insert(*replica, now);
            let Some(to) = resident.node_of(*replica) else { continue };
            // A snapshot supersedes the previous one when it starts, even if a corrupt row aborts
            // it.
            let begun =
                |leader: &_, index| process.records.on_carried(partition, leader, ReplicaId(*replica), index);
            let carried = match taken(resident, *replica, begun) {
                Ok(Some(carried)) => Arc::new(carried),
                Err(why) if why.is_damage() => return self.make_way(life, partition),
                // The core detects the failure itself.
                Ok(None) | Err(_) => continue,
            };
            for delay in self.network.deliveries(life.node, to) {
                let (at, to) = (now + delay + self.random.below(20 * MS), (to, *replica));
                self.queue.push(at, SimEvent::Rows { to, partition, carried: Arc::clone(&carried) });
            }
        }
        Ok(())
    }

    /// Delivers a snapshot.
    pub(super) fn bring_rows(
        &mut self,
        (to, replica): (usize, u64),
        partition: PartitionId,
        carried: &Carried,
    ) -> Result<(), Violation> {
        let Some(life) = self.life(to) else { return Ok(()) };
        let Some(machine) = self.nodes.get_mut(to) else { return Ok(()) };
        let disk = machine.disk.clone();
        let Some(process) = machine.process(life) else { return Ok(()) };
        // Another snapshot is staged, or accepted but not yet installed.
        let is_taken = |resident: &super::process::HostedReplica| {
            resident.core.is_replaced() || resident.outputs.replaced.is_some()
        };
        if process
            .residents
            .get(&partition)
            .is_none_or(|resident| is_taken(resident) || resident.replica != replica)
        {
            return Ok(());
        }
        let written = write(&Arc::new(disk.clone()), partition, carried);
        self.look_at_disk(to);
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
        self.feed(life, partition, Event::Brought { tables: Arc::new(tables), members })
    }

    /// Whether the leader's membership now differs from `members`.
    fn is_changing(&self, partition: PartitionId, members: &replication::Membership) -> bool {
        let leader = self.leader(partition).and_then(|node| group_on(&self.nodes, node, partition));
        leader.is_some_and(|leader| leader.members() != members)
    }

    /// Replaces the replica's table file with the accepted snapshot.
    pub(super) fn replace(&mut self, life: ProcessId, partition: PartitionId) {
        self.marks.reach("rows of another replica took the place of a log");
        let Some(machine) = self.nodes.get(life.node) else { return };
        if snapshot::adopt(&machine.disk, &tables_path(partition)).is_err() {
            // The next start completes the installation.
            self.kill(life.node, Restart::PowerCut);
        } else {
            self.look_at_disk(life.node);
        }
    }
}

fn taken(
    resident: &mut super::process::HostedReplica,
    replica: u64,
    begun: impl FnOnce(&replication::Group, u64),
) -> Result<Option<Carried>, Halt> {
    let mut rows = resident.core.rows_for(replica)?;
    let (applied, totals) = (rows.applied(), rows.totals());
    begun(resident.core.group(), applied.index);
    let Some(members) = resident.core.group().members_at(applied.index).cloned() else { return Ok(None) };
    let mut pages = Vec::new();
    loop {
        let page = rows.page(2 << 10)?;
        if page.is_empty() {
            return Ok(Some(Carried { applied, totals, pages, members }));
        }
        pages.push(page);
    }
}

fn write(
    disk: &Arc<platform::fault::SimDisk>,
    partition: PartitionId,
    carried: &Carried,
) -> Result<Tables, Error> {
    let mut copy = SnapshotWriter::begin(disk.clone(), &tables_path(partition), tables_options())?;
    carried.pages.iter().try_for_each(|page| copy.put(page.clone()))?;
    copy.finish(carried.applied.clone(), carried.totals)
}
