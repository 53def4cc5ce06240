//! The history of a task hub in its backup location, and the expiry of its earlier archives.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::BackupTask;
use crate::operation::operations;

operations! {
    tag = "backup";

    /// Starts a task that deletes archives which a task hub no longer writes.
    ///
    /// Their restore points are lost. If the task is interrupted, repeat it.
    ExpireArchives = POST "/api/v1/hubs/{hub}/backup/expire" {
        fn expire_archives(hub: String) -> BackupTask, body: ExpireRequest, dry_run: |it| it.body.dry_run;
        need: Need::Node(Action::Recover),
        policy: Policy::Always(AdminOp::ExpireBackup),
        statuses: &[(202, "")],
    }
}

/// An event in the history of a task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupHistoryRecord {
    /// When it was recorded.
    pub at: String,
    /// `enabled`, `restored`, `recovered`, `taken-over`, `cluster-restored`, `promoted`, `resumed`, `deleted`,
    /// `detached`, `forked`, `abandoned` or `expired`.
    pub cause: String,
    /// ID of the archive that started or ended.
    pub archive: String,
    /// Backup ID of the archive's cluster.
    pub cluster: String,
    /// ID of the archive that the data came from, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// The restore point in that archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_to: Option<String>,
    /// Of `detached`: the location to which the backup moved. Absent if it was disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moved_to: Option<String>,
}

/// Request to delete archives.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields, default)]
pub struct ExpireRequest {
    /// Backup location. By default the hub's own, or else the cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "URL")]
    pub from: Option<String>,
    /// Delete these archives, whatever their age. By default, those past the retention and undelete periods.
    #[arg(long = "archive", value_name = "ID")]
    pub archives: Vec<String>,
    /// Only report what would be deleted.
    #[arg(long)]
    pub dry_run: bool,
}

/// The plan or receipt of an expiry.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ExpiryReceipt {
    /// Backup location.
    pub url: String,
    /// Oldest first.
    pub archives: Vec<ArchiveExpiry>,
    /// False for a dry run.
    pub applied: bool,
}

/// Whether an expiry deletes one archive.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ArchiveExpiry {
    /// Archive ID.
    pub archive: String,
    /// Creation time.
    pub started_at: String,
    /// When the hub stopped writing it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<String>,
    /// Why it is kept. Absent if it is deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept: Option<String>,
}
