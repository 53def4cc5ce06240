//! The calls with which the node releases the activities that wait for the backup.

use engine::id::PartitionId;

use super::Dispatch;
use crate::dispatch::matcher::{BackupBatch, BackupWait};

impl Dispatch {
    /// Makes all activities of a partition wait for the backup while this node's limits are older than `version`.
    pub fn require_limits(&self, partition: PartitionId, version: u64) {
        self.change_now(|matcher| matcher.require_limits(partition, version));
    }

    /// Returns once an activity has begun to wait since the last call. Only one task may wait for that.
    pub async fn backup_demanded(&self) {
        self.0.backup_demand.notified().await;
    }

    /// The activities that wait now, by partition.
    pub fn backup_batches(&self) -> Vec<BackupBatch> {
        self.lock().matcher.backup_batches()
    }

    /// The names of the activities that wait for the backup, according to this node's limits.
    pub fn after_backup_names(&self) -> Vec<String> {
        self.lock().matcher.after_backup_names()
    }

    /// Dispatches the activities of a batch whose entries are at or before the index `restorable`.
    pub fn release_batch(&self, batch: BackupBatch, restorable: u64) {
        self.change_now(|matcher| matcher.release_batch(batch, restorable));
    }

    /// Records why the waiting activities could not be released.
    pub fn explain_backup_wait(&self, cause: String) {
        self.lock().matcher.explain_backup_wait(cause);
    }

    /// `None` if no activity waits for the backup.
    pub fn backup_wait(&self) -> Option<BackupWait> {
        self.change_now(|matcher| matcher.backup_wait())
    }
}
