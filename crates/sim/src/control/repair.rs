//! Detects corruption on a simulated node, and wipes replicas with a corrupt log.
//!
//! Corruption on a node where `corruption` injected none fails the run.

use bytes::Bytes;
use control::repair::ReplicaFault;
use engine::id::PartitionId;
use node::node_storage::scrubber::{Found, scrub};
use node::replicas::corrupt_replicas::{clear, resync_spec};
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
    pub(crate) fn tolerate_halt(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        why: &Halt,
    ) -> bool {
        let is_damaged = why.is_damage() && self.faulty_disks.contains(&process_id.node);
        if !is_damaged && self.failed != Some(process_id) {
            return false;
        }
        if let Some(hosted) = self.hosted_replica(process_id, partition).filter(|_| is_damaged) {
            hosted.fault = Some(ReplicaFault::Halted);
            self.marks.reach("replica halted for damage");
        }
        self.trace.line(format_args!("{} node {} halts {partition:?}: {why}", self.now, process_id.node));
        true
    }

    /// Transfers leadership away from a replica that is too corrupt to send a snapshot.
    pub(crate) fn yield_leadership(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
    ) -> Result<(), Violation> {
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        hosted.damaged();
        let to = hosted.other_voters();
        self.marks.reach("leader whose rows cannot be copied makes way");
        self.feed(process_id, partition, Event::HandOver { to })
    }

    /// The scrubber reads the rows of the next replica; to save time, only where it may find something.
    pub(super) fn scrub(&mut self, process_id: ProcessId) {
        let (all, is_faulty) = (self.partitions_on(process_id), self.faulty_disks.contains(&process_id.node));
        let Some(control) = self.control(process_id).filter(|_| is_faulty) else { return };
        control.scrubbed += 1;
        let Some(partition) = all.iter().cycle().nth(control.scrubbed).copied() else { return };
        let Some(hosted) = self.hosted_replica(process_id, partition).filter(|it| it.fault.is_none()) else {
            return;
        };
        if let Found::Corruption(error) = scrub(&hosted.core.tables(), Vec::new()) {
            hosted.fault = Some(ReplicaFault::Corruption);
            self.marks.reach("rot found by the scrubber");
            self.trace
                .line(format_args!("{} node {} scrubs {partition:?}: {error}", self.now, process_id.node));
        }
        self.check_disk(process_id.node);
    }

    /// Marks a replica as evicted.
    pub(super) fn given_up(&mut self, process_id: ProcessId, partition: PartitionId) {
        self.marks.reach("damaged replica given up");
        if let Some(hosted) = self.hosted_replica(process_id, partition).filter(|it| it.fault.is_some()) {
            hosted.damaged();
        }
    }

    /// Handles a Raft message for a partition that has no open replica on this node.
    pub(crate) fn step_corrupt_replica(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        (from, to): (u64, u64),
        bytes: Bytes,
    ) -> Result<(), Violation> {
        let Some(process) = self.process(process_id) else { return Ok(()) };
        let ((hub, of), lineage) = (group(partition), key_of(partition, to).lineage);
        process.corrupt_replicas.on_message(&Raft { hub: hub.0, partition: of.0, lineage, from, to, bytes });
        let mut covered = process.corrupt_replicas.take_covered().into_iter();
        covered.try_for_each(|(key, floor)| self.wipe_and_resync(process_id, partition, key, floor))
    }

    fn wipe_and_resync(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        key: GroupKey,
        floor: LogId,
    ) -> Result<(), Violation> {
        let leader = self
            .leader(partition)
            .map(node_id)
            .filter(|at| self.reachable_from(process_id.node).contains(at));
        let Some(machine) = self.nodes.get_mut(process_id.node) else { return Ok(()) };
        let disk = machine.disk.clone();
        let process =
            machine.process(process_id).filter(|it| it.closed.get(&partition) == Some(&key.replica));
        let Some(process) = process else { return Ok(()) };
        let Some(replica_spec) = resync_spec(&process.control.layout, key, node_id(process_id.node), leader)
        else {
            return Ok(());
        };
        if clear(&disk, &tables_path(partition), floor).is_err() {
            self.check_disk(process_id.node);
            return Ok(());
        }
        process.closed.remove(&partition);
        self.marks.reach("damaged replica begins blank");
        self.trace
            .line(format_args!("{} node {} is blank in {partition:?}: {floor:?}", self.now, process_id.node));
        self.checkers.members.on_wiped(partition, key.replica);
        self.open_hosted_replica(process_id, partition, &replica_spec)
    }

    /// Describes any unrepaired corruption, detected or not.
    pub(super) fn unrepaired(&self) -> Option<String> {
        if let Some(node) = self.runs_failed() {
            return Some(format!("the log of node {node} has failed"));
        }
        self.faulty_disks.iter().find_map(|node| {
            let process = self.nodes.get(*node)?.process.as_ref()?;
            let is_unread = |of| process.replicas.get(&of).is_some_and(|it| it.core.whole().is_err());
            let of = self
                .groups()
                .into_iter()
                .find(|of| process.faulty_replica(*of).is_some() || is_unread(*of))?;
            Some(format!("{of:?} is damaged on node {node}: {:?}", process.faulty_replica(of)))
        })
    }
}
