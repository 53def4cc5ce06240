//! Purge records, and the restore of a single instance or entity.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::operation::operations;
use crate::{BackupSource, BackupTask};

operations! {
    tag = "backup";

    /// Lists recent purges by ID and entity deletions.
    ///
    /// Purges by filter are in the audit log instead.
    ListPurges = GET "/api/v1/hubs/{hub}/purges" {
        fn list_purges(hub: String) -> PurgeList, query: PurgeListQuery;
        need: Need::Hub(Action::Read),
        tag: "instances",
    }

    /// Starts a task that restores one instance or entity from the backup.
    RestoreInstance = POST "/api/v1/hubs/{hub}/backup/restore-instance" {
        fn restore_instance(hub: String) -> BackupTask,
            body: InstanceRestoreRequest, dry_run: |it| it.body.dry_run;
        need: Need::Hub(Action::Recover),
        policy: Policy::PerRequest,
        statuses: &[(202, "")],
    }

    /// Starts a task that restores what was purged in an interval.
    ///
    /// It overwrites nothing, so repeating it restores only what is still missing.
    RestorePurged = POST "/api/v1/hubs/{hub}/backup/restore-purged" {
        fn restore_purged(hub: String) -> BackupTask,
            body: PurgedRestoreRequest, dry_run: |it| it.body.dry_run;
        need: Need::Hub(Action::Recover),
        policy: Policy::PerRequest,
        statuses: &[(202, "")],
    }
}

/// Filters purge records.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct PurgeListQuery {
    /// Only this instance or entity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Maximum number of records. The default is 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[param(maximum = 65535)]
    #[arg(long, help = "Maximum number of records [default: 100; all with -o ids or -o jsonl]")]
    pub limit: Option<u16>,
}

/// Recent purges of a task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct PurgeList {
    /// Version of the response format.
    pub schema: u32,
    /// Newest first.
    pub purges: Vec<PurgeRecord>,
}

/// A purge by ID, or the deletion of an entity's state.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct PurgeRecord {
    /// Instance or entity ID.
    pub id: String,
    /// Time of the purge.
    pub at: String,
    /// Name of the caller.
    pub by: String,
    /// Whether sub-orchestrations were purged too. They have no records of their own.
    pub with_children: bool,
}

/// Request to restore one instance or entity into a running task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct InstanceRestoreRequest {
    /// Instance or entity ID.
    pub id: String,
    /// Without `at`, the moment before the last recorded purge of the ID.
    #[serde(default)]
    pub source: BackupSource,
    /// Overwrite the current state of an entity.
    #[serde(default)]
    pub replace: bool,
    /// Check and describe the restore, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// The preview or receipt of an instance restore.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct InstanceRestore {
    /// Instance or entity ID.
    pub id: String,
    /// False for a dry run.
    pub restored: bool,
    /// Time of the restored state.
    pub at: String,
    /// Archive ID.
    pub archive: String,
    /// Status after the restore. Absent for an entity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<crate::Status>,
    /// Length of the history.
    pub events: usize,
    /// Size, including large values.
    pub bytes: usize,
    /// Activities that run again when the instance is resumed.
    pub open_activities: usize,
    /// Timers that are set again. Overdue ones fire at once.
    pub open_timers: usize,
    /// IDs of its sub-orchestrations. Each needs a restore of its own if it was purged.
    pub children: Vec<String>,
    /// Why the restore point may differ from what clients saw at its time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Request to restore everything that was purged in an interval, other than by retention.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PurgedRestoreRequest {
    /// Start of the interval.
    pub since: String,
    /// End of the interval, inclusive. By default now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Only IDs with this prefix. One that starts with `@` selects deleted entities instead of instances.
    #[serde(default)]
    pub prefix: String,
    /// Count what would be restored, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// The preview or receipt of an undone purge.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct PurgedRestore {
    /// The resolved start of the interval.
    pub since: String,
    /// Its resolved end.
    pub until: String,
    /// Instances that were purged in it, including sub-orchestrations.
    pub purged: u64,
    /// Those that were restored, or that a dry run would restore.
    pub restored: u64,
    /// Those that the hub already has again.
    pub present: u64,
    /// Those that cannot be restored.
    pub failed: u64,
    /// The first 1,000 of those.
    pub failures: Vec<crate::Omission>,
    /// Parts of the interval that the store does not hold. They may contain any number of purges.
    pub unknown: Vec<crate::Omission>,
}
