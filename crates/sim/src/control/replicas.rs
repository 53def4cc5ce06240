//! Opens and deletes replicas on a simulated disk.

use control::replicas::ReplicaSpec;
use engine::id::PartitionId;

use crate::cluster::World;
use crate::cluster::process::{LogWriter, Process, StartError};
use crate::cluster::queue::ProcessId;
use crate::violation::Violation;

impl World {
    pub(super) fn open_hosted_replica(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        replica_spec: &ReplicaSpec,
    ) -> Result<(), Violation> {
        let setup = self.setup.clone();
        let Some(machine) = self.nodes.get_mut(process_id.node) else { return Ok(()) };
        let (disk, is_faulty) = (machine.disk.clone(), self.faulty_disks.contains(&process_id.node));
        let Some(process) = machine.process(process_id) else { return Ok(()) };
        let opened = process.open(&setup, &disk, partition, replica_spec);
        if let (Err(StartError::Damaged(why)), true) = (&opened, is_faulty && !disk.is_halted()) {
            process.closed.insert(partition, replica_spec.replica.0);
            self.marks.reach("damaged replica did not open");
            self.trace
                .line(format_args!("{} node {} closes {partition:?}: {why}", self.now, process_id.node));
            return Ok(());
        }
        if disk.is_halted() {
            self.check_disk(process_id.node);
            return Ok(());
        }
        let has_failed = self.nodes.get(process_id.node).is_some_and(|machine| machine.may_halt());
        match opened {
            Ok(()) => {
                let replica = replica_spec.replica.0;
                self.trace.line(format_args!(
                    "{} node {} seats {partition:?} {replica}",
                    self.now, process_id.node
                ));
                self.opened(process_id, partition)
            }
            Err(StartError::Full) => Ok(()),
            // A server leaves it closed until an operator restarts the node.
            Err(StartError::Other(_)) if has_failed => self.died_opening(process_id.node),
            Err(StartError::Damaged(_) | StartError::Other(_))
                if self.evict_if_syncs_lost(process_id.node) =>
            {
                Ok(())
            }
            Err(StartError::Damaged(why) | StartError::Other(why)) => {
                let detail = format!("{partition:?} on node {}: {why}", process_id.node);
                Err(Violation { invariant: "NodeOpens", detail })
            }
        }
    }

    /// Deletes a replica that has left its group.
    pub(super) fn remove(&mut self, process_id: ProcessId, (partition, replica): (PartitionId, u64)) {
        let Some(machine) = self.nodes.get_mut(process_id.node) else { return };
        let disk = machine.disk.clone();
        // The WAL thread is sequential. If it is busy, a later round retries.
        let has_time = |process: &&mut Process| process.writer == LogWriter::Idle && process.jobs.is_empty();
        let Some(process) = machine.process(process_id).filter(has_time) else { return };
        if self.failed == Some(process_id) {
            self.marks.reach("replica left a node whose log has failed");
        }
        // If the disk has halted, the process is about to crash.
        let is_unfinished = process.forget(&disk, (partition, replica)).is_err() && disk.is_halted();
        // The next start opens the replica before learning that it has left, and treats the missing file as
        // corruption.
        self.faulty_disks.extend(is_unfinished.then_some(process_id.node));
        self.marks.reach("replica left its node");
        self.trace.line(format_args!("{} node {} leaves {partition:?}", self.now, process_id.node));
        self.check_disk(process_id.node);
    }
}
