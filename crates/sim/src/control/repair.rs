//! Detects corruption on a simulated node, and wipes replicas with a corrupt log.
//!
//! Corruption on a node where `corruption` injected none fails the run.

use bytes::Bytes;
use control::repair::ReplicaFault;
use engine::id::PartitionId;
use node::cluster::corrupt_replicas::{blank_spec, clear};
use node::cluster::scrubber::{Found, scrub};
use partition::core::Halt;
use partition::messages::Event;
use replication::LogId;
use runtime::transport::frame::Raft;
use storage::GroupKey;

use super::group;
use crate::cluster::World;
use crate::cluster::process::{key_of, node_id, tables_path};
use crate::cluster::queue::ProcessId;
use crate::violation::Violation;

impl World {
    /// Handles a halted replica. Returns whether an injected fault explains it, so that the process continues.
    pub(crate) fn goes_on_without(&mut self, life: ProcessId, partition: PartitionId, why: &Halt) -> bool {
        let is_damaged = why.is_damage() && self.harmed.contains(&life.node);
        if !is_damaged && self.failed != Some(life) {
            return false;
        }
        if let Some(resident) = self.resident(life, partition).filter(|_| is_damaged) {
            resident.harm = Some(ReplicaFault::Halted);
            self.marks.reach("replica halted for damage");
        }
        self.trace.line(format_args!("{} node {} halts {partition:?}: {why}", self.now, life.node));
        true
    }

    /// Transfers leadership away from a replica that is too corrupt to send a snapshot.
    pub(crate) fn make_way(&mut self, life: ProcessId, partition: PartitionId) -> Result<(), Violation> {
        let Some(resident) = self.resident(life, partition) else { return Ok(()) };
        resident.damaged();
        let to = resident.other_voters();
        self.marks.reach("leader whose rows cannot be copied makes way");
        self.feed(life, partition, Event::HandOver { to })
    }

    /// The scrubber reads the rows of the next replica; to save time, only where it may find something.
    pub(super) fn scrub(&mut self, life: ProcessId) {
        let (all, is_harmed) = (self.partitions_on(life), self.harmed.contains(&life.node));
        let Some(control) = self.control(life).filter(|_| is_harmed) else { return };
        control.scrubbed += 1;
        let Some(partition) = all.iter().cycle().nth(control.scrubbed).copied() else { return };
        let Some(resident) = self.resident(life, partition).filter(|it| it.harm.is_none()) else { return };
        if let Found::Rot(error) = scrub(&resident.core.tables(), Vec::new()) {
            resident.harm = Some(ReplicaFault::Rot);
            self.marks.reach("rot found by the scrubber");
            self.trace.line(format_args!("{} node {} scrubs {partition:?}: {error}", self.now, life.node));
        }
        self.look_at_disk(life.node);
    }

    /// Marks a replica as evicted.
    pub(super) fn given_up(&mut self, life: ProcessId, partition: PartitionId) {
        self.marks.reach("damaged replica given up");
        if let Some(resident) = self.resident(life, partition).filter(|it| it.harm.is_some()) {
            resident.damaged();
        }
    }

    /// Handles a Raft message for a partition that has no open replica on this node.
    pub(crate) fn suspects_hear(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        (from, to): (u64, u64),
        bytes: Bytes,
    ) -> Result<(), Violation> {
        let Some(process) = self.process(life) else { return Ok(()) };
        let ((hub, of), lineage) = (group(partition), key_of(partition, to).lineage);
        process.suspects.heard(&Raft { hub: hub.0, partition: of.0, lineage, from, to, bytes });
        let mut covered = process.suspects.take_covered().into_iter();
        covered.try_for_each(|(key, floor)| self.begin_blank(life, partition, key, floor))
    }

    fn begin_blank(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        key: GroupKey,
        floor: LogId,
    ) -> Result<(), Violation> {
        let leader = self.leader(partition).map(node_id).filter(|at| self.heard_by(life.node).contains(at));
        let Some(machine) = self.nodes.get_mut(life.node) else { return Ok(()) };
        let disk = machine.disk.clone();
        let process = machine.process(life).filter(|it| it.closed.get(&partition) == Some(&key.replica));
        let Some(process) = process else { return Ok(()) };
        let Some(replica_spec) = blank_spec(&process.control.layout, key, node_id(life.node), leader) else {
            return Ok(());
        };
        if clear(&disk, &tables_path(partition), floor).is_err() {
            self.look_at_disk(life.node);
            return Ok(());
        }
        process.closed.remove(&partition);
        self.marks.reach("damaged replica begins blank");
        self.trace.line(format_args!("{} node {} is blank in {partition:?}: {floor:?}", self.now, life.node));
        self.checkers.members.on_blank(partition, key.replica);
        self.open_hosted_replica(life, partition, &replica_spec)
    }

    /// Describes any unrepaired corruption, detected or not.
    pub(super) fn unmended(&self) -> Option<String> {
        if let Some(node) = self.runs_failed() {
            return Some(format!("the log of node {node} has failed"));
        }
        self.harmed.iter().find_map(|node| {
            let process = self.nodes.get(*node)?.process.as_ref()?;
            let is_unread = |of| process.residents.get(&of).is_some_and(|it| it.core.whole().is_err());
            let of = self.groups().into_iter().find(|of| process.ailing(*of).is_some() || is_unread(*of))?;
            Some(format!("{of:?} is damaged on node {node}: {:?}", process.ailing(of)))
        })
    }
}
