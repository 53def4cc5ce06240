//! Restores of task hubs and clusters: plan, start, progress and receipt.

use std::collections::BTreeMap;

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::operation::operations;
use crate::{BackupProgress, BackupSource, BackupTask, Differences, RestorePoint, Warning};

operations! {
    tag = "backup";

    /// Starts a task that plans and previews the restore of task hubs.
    PlanRestore = POST "/api/v1/restore-plans/hubs" {
        fn plan_restore() -> BackupTask, body: RestoreRequest, dry_run: |_| true;
        need: Need::Node(Action::Recover),
        policy: Policy::PerRequest,
        statuses: &[(202, "")],
    }

    /// Starts a task that plans the restore of a cluster.
    PlanClusterRestore = POST "/api/v1/restore-plans/cluster" {
        fn plan_cluster_restore() -> BackupTask, body: ClusterRestoreRequest, dry_run: |_| true;
        need: Need::Node(Action::Recover),
        statuses: &[(202, "")],
    }

    /// Starts exactly the restores of a plan.
    ///
    /// They are stored in the catalog, and continue without the caller and across node restarts.
    ApplyRestorePlan = POST "/api/v1/restores" {
        fn start_restores() -> RestoreList, body: StartRestores;
        need: Need::Node(Action::Recover),
        policy: Policy::PerRequest,
        id: Some("startRestores"),
    }

    /// Lists running restores and the receipts of recent ones.
    ListRestores = GET "/api/v1/restores" {
        fn list_restores() -> RestoreList;
        need: Need::Node(Action::Read),
    }

    /// Returns a running restore or its receipt.
    ShowRestore = GET "/api/v1/restores/{number}" {
        fn show_restore(number: u32) -> Restore;
        need: Need::Node(Action::Read),
    }

    /// Cancels a restore that has not created its hub yet.
    CancelRestore = POST "/api/v1/restores/{number}/cancel" {
        fn cancel_restore(number: u32) -> Restore;
        need: Need::Node(Action::Recover),
        policy: Policy::Always(AdminOp::AbortRestore),
    }
}

/// Request to plan the restore of task hubs to one time.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct RestoreRequest {
    /// 1 to 10 task hubs.
    #[arg(skip)]
    pub hubs: Vec<RestoreTarget>,
    /// The restore point. For several hubs, `latest` is the newest time that all have archived.
    #[serde(default)]
    #[command(flatten)]
    pub source: BackupSource,
    /// Skip the preview, which reads the whole backup.
    #[serde(default)]
    #[arg(long)]
    pub no_preview: bool,
    /// Restore copies that never fence or write to their source, have no backup and send no webhooks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[arg(long)]
    pub rehearsal: bool,
}

/// A task hub to restore. Exactly one of `new_name` and `replace` must be set.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreTarget {
    /// The hub's name in the backup.
    pub hub: String,
    /// Create the restored hub under this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_name: Option<String>,
    /// Replace the live hub, which stays soft-deleted under another name.
    #[serde(default)]
    pub replace: bool,
}

/// Request to plan the restore of a cluster into this empty one.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct ClusterRestoreRequest {
    /// Backup location of the lost cluster.
    #[arg(long, value_name = "URL")]
    pub from: String,
    /// The restore point of all hubs, such as 2027-01-05T09:00:00Z or "10m ago". By default the newest of each.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "TIME")]
    pub at: Option<String>,
    /// Backup ID of the source, if several clusters use the location.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "ID")]
    pub cluster: Option<String>,
    /// Task hubs to leave out. It must name every hub that had no backup.
    #[serde(default)]
    #[arg(long, value_name = "HUB")]
    pub skip: Vec<String>,
    /// Import credentials also from an unencrypted backup, or in a rehearsal. This requires the `security-admin` role too.
    #[serde(default)]
    #[arg(long)]
    pub with_credentials: bool,
    /// Import no credentials, for example after a breach. By default, a takeover imports those of an encrypted backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[arg(long, conflicts_with = "with_credentials")]
    pub without_credentials: bool,
    /// Restore copies that never fence or write to their source, have no backup and send no webhooks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[arg(long)]
    pub rehearsal: bool,
}

/// What a restore would do.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RestorePlan {
    /// The task hubs that it creates.
    pub hubs: Vec<PlannedRestore>,
    /// Present for a cluster restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<PlannedClusterRestore>,
    /// How closely the states of several hubs agree.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consistency: Option<String>,
    /// Consequences to consider first.
    pub warnings: Vec<String>,
}

/// The source of a cluster restore.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct PlannedClusterRestore {
    /// Backup ID of the source cluster.
    pub id: String,
    /// Time of the catalog snapshot from which definitions are imported.
    pub saved_at: String,
    /// Names of the credentials to import.
    pub credentials: Vec<String>,
    /// Task hubs whose restore an earlier run has started.
    pub resumed: Vec<String>,
    /// Task hubs that are not restored, each with the reason.
    pub left_out: BTreeMap<String, String>,
}

/// The planned restore of one task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct PlannedRestore {
    /// Name of the restored hub.
    pub hub: String,
    /// Whether it takes that name from a live hub.
    pub replaces: bool,
    /// Whether too few nodes can hold its minimum of replicas. Its thaw then needs more, or `accept_single_copy`.
    #[serde(default)]
    pub lacks_nodes: bool,
    /// The state that it receives.
    pub point: RestorePoint,
    /// Absent if the preview was skipped, and in a cluster restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preview: Option<RestorePreview>,
}

/// The effect of a restore on the work of a task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RestorePreview {
    /// The changes since the restore point, which the restore undoes. Absent without a readable live hub.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instances: Option<Differences>,
    /// The same for entities.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entities: Option<Differences>,
    /// The same for dictionaries and queues, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub collections: Option<Differences>,
    /// Activities that may run again: open at the restore point, or scheduled after it.
    pub activities: RepeatedWork,
    /// Timers and delayed starts that are overdue, and fire as soon as the hub is thawed.
    pub timers: RepeatedWork,
    /// What the preview could not examine.
    pub incomplete: Vec<String>,
}

/// Activities or timers that a restored hub runs.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RepeatedWork {
    /// Total number.
    pub count: u64,
    /// The first 20 that were found.
    pub samples: Vec<WorkSample>,
}

/// An activity or timer in a preview.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct WorkSample {
    /// ID of its orchestration instance.
    pub instance: String,
    /// The name and state of the activity, or the due time of the timer.
    pub detail: String,
}

/// Request to apply a restore plan.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartRestores {
    /// ID of the finished planning task, which the same caller started on the same node.
    pub plan: String,
    /// Replace a hub even if it has changed since the plan was made. The preview does not show those writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub discard_later_writes: Option<bool>,
}

/// Restores, oldest first.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct RestoreList {
    /// Version of the response format.
    pub schema: u32,
    /// One per restored task hub.
    pub restores: Vec<Restore>,
}

/// The restore of one task hub. Once it has ended, this is its receipt.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Restore {
    /// Restore ID.
    pub id: u32,
    /// Name of the restored hub.
    pub hub: String,
    /// The current stage or the outcome.
    pub state: RestoreState,
    /// Backup location.
    pub url: String,
    /// ID of the source archive.
    pub archive: String,
    /// Time of the restore point.
    pub at: String,
    /// Last restored log index of each partition.
    pub indexes: Vec<u64>,
    /// Lineage of the restored hub.
    pub lineage: u64,
    /// Name under which the replaced hub stays soft-deleted, once the restore is done.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced: Option<String>,
    /// Set if the last writes of the replaced hub may be missing from its backup, and so from a replay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unarchived: Option<Warning>,
    /// Progress of the current attempt.
    pub progress: BackupProgress,
    /// Why the restore failed or, in the state `staging`, why it is paused (OL-6041).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<Warning>,
    /// The caller who started it.
    pub by: String,
    /// Start time.
    pub started_at: String,
    /// Time of the last progress report, or of the end.
    pub updated_at: String,
    /// State digest of each restored partition, in hex.
    pub digests: Vec<String>,
}

/// The stage of a restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RestoreState {
    /// A node builds the hub's tables from the archive.
    #[default]
    Staging,
    /// The restored hub exists. It starts frozen.
    Done,
    /// The restore failed or was cancelled, and the hub that it was to replace is being thawed.
    Aborting,
    /// The restore has ended without changing anything.
    Failed,
    /// A value added by a newer server.
    #[serde(other, skip_serializing)]
    Unknown,
}
