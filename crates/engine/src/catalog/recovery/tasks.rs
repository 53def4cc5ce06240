//! What each node does next for a recovery. The server and the simulator execute these tasks.
//!
//! Every task is idempotent and follows from the job row alone, so any node can resume after a crash.

use super::{PartitionRecovery, RecoveryJob, RecoveryStage};
use crate::id::NodeId;
use crate::partition::maintenance::{Operation, PeerRecovered, RecoverLineage};

/// A unit of work. Its result goes to the catalog as the [`RecoveryStep`](super::RecoveryStep) named here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Task<'a> {
    /// Durably stop the local replicas and export their logs. `Sealed`.
    Seal,
    /// Run [`RecoveryJob::select`] for every partition. `Selected`.
    Select,
    /// End the old lineages. `Fenced`.
    Fence,
    /// Build this partition's table. `Cursors`.
    Stage(&'a PartitionRecovery),
    /// Commit [`RecoveryJob::announcement`] in this healthy partition, then read its cursors. `Cursors`.
    Announce(u32),
    /// Apply [`RecoveryJob::adoption`] to the staged table. `Adopted`.
    Adopt(&'a PartitionRecovery),
    /// Check that every partition has `replicas_min` voters, unless a single copy is accepted. `Replicated`.
    AwaitReplicas,
    /// Send the hub's backup configuration to all its partitions, then clear the freeze. `Thawed`.
    Thaw,
}

impl RecoveryJob {
    /// The tasks that are due on `node`.
    pub fn tasks(&self, node: NodeId, leads_catalog: bool) -> Vec<Task<'_>> {
        if self.is_founding() && !self.sealed.contains(&node.0) {
            return vec![Task::Seal];
        }
        let founds = |part: &&PartitionRecovery| part.selected.founder == node.0;
        let of_leader = |task| Vec::from_iter(leads_catalog.then_some(task));
        match self.stage() {
            RecoveryStage::Sealing if self.unsealed().next().is_none() => of_leader(Task::Select),
            RecoveryStage::Fencing => of_leader(Task::Fence),
            RecoveryStage::Staging => {
                let task = |partition| match self.partition(partition) {
                    Some(part) => Some(part).filter(founds).map(Task::Stage),
                    None => leads_catalog.then_some(Task::Announce(partition)),
                };
                self.unreported().filter_map(task).collect()
            }
            RecoveryStage::Adopting => self
                .partitions
                .iter()
                .filter(founds)
                .filter(|it| it.digest.is_none())
                .map(Task::Adopt)
                .collect(),
            RecoveryStage::Replicating => of_leader(Task::AwaitReplicas),
            RecoveryStage::Thawing => of_leader(Task::Thaw),
            RecoveryStage::Sealing
            | RecoveryStage::AwaitingApproval
            | RecoveryStage::AwaitingDecision
            | RecoveryStage::Done
            | RecoveryStage::Superseded => Vec::new(),
        }
    }

    /// The survivors that have not sealed their replicas yet.
    pub fn unsealed(&self) -> impl Iterator<Item = NodeId> {
        self.survivors.iter().filter(|node| !self.sealed.contains(node)).map(|node| NodeId(*node))
    }

    /// While staging: the partitions of the hub whose cursors are missing.
    pub fn unreported(&self) -> impl Iterator<Item = u32> {
        let all = (0..).take(self.lineages.len());
        all.filter(|partition| self.cursors.iter().all(|it| it.partition != *partition))
    }

    /// The operation that moves a healthy partition's channels to the new lineage.
    pub fn announcement(&self) -> Operation {
        let peers = self.partitions.iter().map(|it| it.partition).collect();
        Operation::PeerRecovered(PeerRecovered { peers, lineage: self.lineage })
    }

    /// The first entry of a partition's new lineage.
    pub fn adoption(&self, part: &PartitionRecovery) -> Operation {
        let lineage = |(peer, old): (u32, &u64)| self.partition(peer).map_or(*old, |_| self.lineage);
        Operation::Recover(RecoverLineage {
            lineage: self.lineage,
            lineages: (0..).zip(&self.lineages).map(lineage).collect(),
            repairs: part.repairs.clone(),
            freeze: self.freeze_reason(),
            closed_archive: self.backup.archive.clone(),
        })
    }
}
