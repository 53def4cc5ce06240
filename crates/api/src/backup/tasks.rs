//! Operations that read whole archives. They run as tasks on the node that received the request.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::RestorePlan;
use crate::operation::operations;

operations! {
    tag = "backup";

    /// Starts a task that ends once everything acknowledged so far is restorable.
    CreateBackup = POST "/api/v1/hubs/{hub}/backup/create" {
        fn create_backup(hub: String) -> BackupTask, query: CreateBackupQuery, dry_run: |_| true;
        need: Need::Hub(Action::Repair),
        statuses: &[(202, "")],
    }

    /// Starts a task that verifies a restore point.
    ///
    /// It restores the point into scratch files and checks checksums, state digests and message cursors. Without a
    /// time, it also reads every object that another restore point needs.
    VerifyBackup = POST "/api/v1/hubs/{hub}/backup/verify" {
        fn verify_backup(hub: String) -> BackupTask, body: BackupSource, dry_run: |_| true;
        need: Need::HubOr(Action::Repair, Action::Recover, "with `from` or `archive`"),
        input: Input::OptionalObject,
        statuses: &[(202, "")],
    }

    /// Starts a task that compares a restore point with a live hub or another restore point.
    DiffBackup = POST "/api/v1/hubs/{hub}/backup/diff" {
        fn diff_backup(hub: String) -> BackupTask, body: DiffRequest, dry_run: |_| true;
        need: Need::HubOr(Action::Repair, Action::Recover, "with `from` or `archive`"),
        input: Input::OptionalObject,
        statuses: &[(202, "")],
    }

    /// Returns the progress, result or error of a backup task.
    ///
    /// Waits up to a second for the task to end. A task exists only on the node that started it, and only for the caller
    /// who started it. It is cancelled after a minute without a poll, and its result is kept for up to 15 minutes.
    ShowBackupTask = GET "/api/v1/backup/tasks/{task}" {
        fn show_backup_task(task: String) -> BackupTask;
        need: Need::Somewhere(Action::Read),
    }
}

/// Parameters of an on-demand backup.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct CreateBackupQuery {
    /// Also upload a new snapshot of every partition, so that a restore needs no older objects.
    #[arg(long)]
    pub snapshot: bool,
    /// Declare the earlier store lost, not just unmounted, and continue in whatever is at the hub's backup URL now.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[arg(long)]
    pub new_store: bool,
}

/// Selects a restore point. `from` and `archive` require the recovery-admin role for all hubs.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields, default)]
pub struct BackupSource {
    /// The restore point: a time such as 2027-01-05T09:00:00Z or "10m ago", or `latest`, which is the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "TIME")]
    pub at: Option<String>,
    /// Backup location. By default the hub's own, or else the cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "URL")]
    pub from: Option<String>,
    /// Archive ID, for a location that holds several hubs of this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "ID")]
    pub archive: Option<String>,
}

/// Request to compare a restore point with another state.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields, default)]
pub struct DiffRequest {
    /// The restore point.
    #[command(flatten)]
    pub source: BackupSource,
    /// The task hub to compare with. By default the same one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "HUB")]
    pub against_hub: Option<String>,
    /// Compare with this restore point of that hub, which may be `latest`, instead of its live state.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "TIME")]
    pub against_at: Option<String>,
    /// How many instances and how many entities to name, up to 1000. The default is 20.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(
        long,
        value_name = "COUNT",
        help = "How many instances and how many entities to name, up to 1000 [default: 20; all with -o ids]"
    )]
    pub samples: Option<usize>,
}

/// A task on one node. Only the caller who started it can read it.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupTask {
    /// Version of the response format.
    pub schema: u32,
    /// Task ID.
    pub id: String,
    /// How much of the archive it has read.
    pub progress: BackupProgress,
    /// Absent while the task runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<BackupTaskResult>,
}

/// Download progress, in bytes as stored.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupProgress {
    /// Read so far.
    pub bytes: u64,
    /// Size of the objects that are known to be needed so far.
    pub total_bytes: u64,
    /// Remaining time at the average rate so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eta_seconds: Option<u64>,
}

/// The result of a task. One field is set, depending on the operation.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupTaskResult {
    /// The restore point that was created or verified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<RestorePoint>,
    /// The result of a comparison.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diff: Option<BackupDiff>,
    /// A restore that can be started with the task's ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plan: Option<RestorePlan>,
    /// The preview or receipt of an instance restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<crate::InstanceRestore>,
    /// The preview or receipt of an undone purge.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub purged: Option<crate::PurgedRestore>,
    /// The plan or receipt of an expiry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expiry: Option<crate::ExpiryReceipt>,
    /// The preview or receipt of a replay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay: Option<crate::ReplayReceipt>,
}

/// A state of a task hub that is consistent across its partitions.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RestorePoint {
    /// The hub's name in the backup.
    pub hub: String,
    /// Backup location.
    pub url: String,
    /// Archive ID.
    pub archive: String,
    /// Time of the restore point.
    pub at: String,
    /// Writes up to this long before `at` may be left out to keep the partitions consistent.
    pub retreat_ms: u64,
    /// Last log index of each partition.
    pub indexes: Vec<u64>,
    /// The intervals whose writes it lacks if the cluster's disks were rolled back then. `backup create` omits them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unverified_restarts: Vec<crate::TimeRange>,
    /// Explains those intervals, and the periods in which the backup's times differ from the clock.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Number of orchestration instances, after a verification.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instances: Option<u64>,
}

/// The changes that lead from a restore point to another state.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupDiff {
    /// The `before` side.
    pub point: RestorePoint,
    /// Task hub of the `after` side.
    pub against_hub: String,
    /// Its restore point. Absent for the live state, which is read page by page while the hub runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub against_at: Option<String>,
    /// Compared by execution, status, history length, pending events and update time.
    pub instances: Differences,
    /// Compared by state size, pending operations, lock holder and modification time.
    pub entities: Differences,
    /// Dictionaries and queues, compared per partition by size and last write. Absent if neither side has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub collections: Option<Differences>,
}

/// Exact counts, and a bounded sample of the differences.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Differences {
    /// Equal on both sides.
    pub unchanged: u64,
    /// Not in the restore point.
    pub added: u64,
    /// Only in the restore point.
    pub removed: u64,
    /// Different on the two sides.
    pub changed: u64,
    /// Removed items first, then changed and added ones, each ordered by ID.
    pub samples: Vec<Difference>,
}

/// An instance or entity that differs.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Difference {
    /// Instance or entity ID.
    pub id: String,
    /// Summary at the restore point. Absent if it does not exist there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// Summary on the other side. Absent if it does not exist there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}
