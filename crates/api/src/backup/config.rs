//! Backup configuration, status, restore points and freezes.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::Warning;
use crate::args;
use crate::operation::operations;

operations! {
    tag = "backup";

    /// Returns the backup status of every task hub.
    ShowBackupStatus = GET "/api/v1/backup" {
        fn backup_status() -> BackupStatus;
        need: Need::Node(Action::Read),
        id: Some("backupStatus"),
    }

    /// Returns the backup status of a task hub.
    ShowHubBackupStatus = GET "/api/v1/hubs/{hub}/backup" {
        fn hub_backup_status(hub: String) -> BackupStatus;
        need: Need::Hub(Action::Read),
        id: Some("hubBackupStatus"),
    }

    /// Sets or clears the default backup location.
    ///
    /// New task hubs receive it, and so do existing ones that were never configured. Other hubs keep their location.
    SetDefaultBackup = PUT "/api/v1/backup" {
        fn set_default_backup() -> BackupChange,
            query: BackupDryRun, body: BackupSpec, dry_run: |it| it.query.dry_run;
        need: Need::Node(Action::Recover),
        policy: Policy::PerRequest,
        wait: TRANSFER_WAIT,
    }

    /// Enables, changes or disables the backup of a task hub.
    ///
    /// The store is probed first. A new location starts a new archive. The current one receives the last writes.
    SetBackup = PUT "/api/v1/hubs/{hub}/backup" {
        fn set_backup(hub: String) -> BackupChange,
            query: BackupChangeQuery, body: BackupSpec, dry_run: |it| it.query.dry_run;
        need: Need::Node(Action::Recover),
        policy: Policy::PerRequest,
        wait: TRANSFER_WAIT,
    }

    /// Lists the restorable ranges and gaps of a task hub.
    ListArchives = GET "/api/v1/hubs/{hub}/backup/archives" {
        fn list_archives(hub: String) -> ArchiveList, query: ArchiveQuery;
        need: Need::Hub(Action::Read),
        wait: TRANSFER_WAIT,
    }

    /// Stops all writes and work of a task hub.
    ///
    /// Reads, replication and backup continue.
    FreezeHub = POST "/api/v1/hubs/{hub}/freeze" {
        fn freeze_hub(hub: String) -> FreezeReceipt, query: BackupDryRun, dry_run: |it| it.query.dry_run;
        need: Need::Hub(Action::Repair),
        policy: Policy::Always(AdminOp::FreezeHub),
    }

    /// Resumes a frozen task hub.
    ///
    /// A thaw that takes over from another cluster needs attestation by a recovery admin. Any other thaw needs an operator.
    ThawHub = POST "/api/v1/hubs/{hub}/thaw" {
        fn thaw_hub(hub: String) -> FreezeReceipt, query: ThawQuery, dry_run: |it| it.query.dry_run;
        need: Need::HubOr(Action::Repair, Action::Recover, "in a takeover"),
        policy: Policy::Always(AdminOp::ThawHub),
        wait: STORE_WAIT,
    }
}

/// The desired backup location.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct BackupSpec {
    /// A `file://`, `s3://`, `az://` or `gs://` URL. Empty disables backup and keeps the archive.
    #[arg(
        long,
        value_name = "URL",
        value_parser = args::not_empty(),
        help = "A location that every node can reach: `file:///DIRECTORY`, `s3://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or `gs://BUCKET/PREFIX`",
    )]
    pub to: String,
    /// Retention period, from 1 to 3650. By default the current one, or else 7.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(
        long = "keep",
        value_name = "DURATION",
        value_parser = args::duration::days,
        help = "How far back restore points are kept, in whole days [default: unchanged, or 7d]",
    )]
    pub keep_days: Option<u32>,
    /// Start a backup in a bucket although the nodes have no encryption key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[arg(long)]
    pub allow_unencrypted: bool,
}

/// Parameters of a backup change or a freeze.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct BackupDryRun {
    /// Validate the request without changing anything or contacting the store.
    #[arg(long)]
    pub dry_run: bool,
}

/// Parameters of a change to a task hub's backup.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "independent query flags")]
pub struct BackupChangeQuery {
    /// Validate the request without changing anything or contacting the store.
    #[arg(long)]
    pub dry_run: bool,
    /// Move or disable the backup even if the last writes cannot be uploaded to its current location.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[arg(long)]
    pub allow_incomplete_backup: bool,
}

/// A configured backup location.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupLocation {
    /// URL of the store.
    pub url: String,
    /// Retention period.
    pub keep_days: u32,
}

/// The receipt of a change to a backup location.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupChange {
    /// Version of the response format.
    pub schema: u32,
    /// Absent for the cluster default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hub: Option<String>,
    /// Absent if backup was disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<BackupLocation>,
    /// Absent if backup is now disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<BackupLocation>,
    /// Existing task hubs that receive the new default, because they were never configured.
    pub inherited_by: Vec<String>,
    /// Risks of the new location, and whether the former one has missed the change.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// False for a dry run.
    pub applied: bool,
}

/// The backup status of task hubs.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupStatus {
    /// Version of the response format.
    pub schema: u32,
    /// The location that new hubs receive. Omitted in the status of one hub.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default: Option<BackupLocation>,
    /// Task hubs that are not deleted.
    pub hubs: Vec<HubBackupStatus>,
}

/// The backup of one task hub.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct HubBackupStatus {
    /// Task hub name.
    pub hub: String,
    /// Absent if backup is disabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// ID of the archive that the hub writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<String>,
    /// Retention period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_days: Option<u32>,
    /// Age of the oldest acknowledged write that is not restorable. Absent if unknown, or if nothing is restorable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rpo_ms: Option<u64>,
    /// Why the hub is frozen: `manual`, `restored`, `restore-ID`, `deleting` or `superseded`.
    pub freezes: Vec<String>,
    /// The most severe condition that needs attention.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<Warning>,
    /// Absent if the store did not respond in time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verification: Option<BackupVerification>,
    /// ID of the key that encrypts new objects. Absent if there is none, or if the node cannot confirm it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption_key: Option<String>,
}

/// The last verification of an archive.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupVerification {
    /// When it ran. Absent if the archive was never verified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Why it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<Warning>,
    /// The last restore point that passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verified: Option<String>,
}

/// Selects archives. `from` and `archive` require the recovery-admin role for all hubs.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct ArchiveQuery {
    /// Backup location. By default the hub's own, or else the cluster's.
    #[arg(long, value_name = "URL")]
    pub from: Option<String>,
    /// Archive ID, for a location that holds several hubs of this name.
    #[arg(long, value_name = "ID")]
    pub archive: Option<String>,
    /// Checks only that objects are present, even in a small archive. For callers that poll.
    #[arg(skip)]
    pub presence_only: Option<bool>,
}

/// The archives that hold a task hub's history.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ArchiveList {
    /// Version of the response format.
    pub schema: u32,
    /// Backup location.
    pub url: String,
    /// Newest first.
    pub archives: Vec<BackupArchive>,
    /// Why archives started and ended, oldest first.
    #[serde(default)]
    pub history: Vec<crate::BackupHistoryRecord>,
}

/// An archive. A hub starts a new one when it is replaced, and when backup is enabled again.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupArchive {
    /// Archive ID.
    pub archive: String,
    /// Backup ID of the cluster that wrote it.
    pub cluster: String,
    /// Creation time.
    pub started_at: String,
    /// Restorable intervals, including both ends, oldest first.
    pub ranges: Vec<TimeRange>,
    /// The intervals between them, excluding both ends.
    pub gaps: Vec<TimeRange>,
    /// The intervals before each start at which release 0.2.0 could not verify its disks. If the disks were rolled
    /// back, later restore points lack writes that were acknowledged in them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unverified_restarts: Vec<TimeRange>,
    /// Explains those intervals, and the periods in which the backup's times differ from the clock.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// An object that is missing or corrupt. The ranges leave out the times that need it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<Warning>,
    /// The evidence for the ranges.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checked: Option<ArchiveCheck>,
}

/// What a list has checked of an archive. Only a verification also replays the log.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ArchiveCheck {
    /// When the check began.
    pub at: String,
    /// The store holds every object that the restore points from this time on need. Earlier ones are unchecked, and
    /// all are if this is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Whether all those objects were also read, and matched their hashes.
    pub contents: bool,
    /// The last check of the whole archive that its owner recorded.
    pub verification: BackupVerification,
}

impl ArchiveCheck {
    /// Two sentences: what was checked now, and the last verification.
    pub fn summary(&self) -> String {
        let now = match &self.from {
            _ if self.contents => {
                "read every object that a restore point needs and checked its hash".to_owned()
            }
            Some(from) => format!(
                "checked that the objects for times from {from} on are present, but not their contents"
            ),
            None => "could not check that all objects are present".to_owned(),
        };
        let before = match (&self.verification.at, &self.verification.error) {
            (None, _) => "No verification is recorded".to_owned(),
            (Some(at), None) => format!("The last verification passed at {at}"),
            (Some(at), Some(_)) => format!("The last verification FAILED at {at}"),
        };
        format!("At {}, {now}. {before}.", self.at)
    }
}

/// An interval between two restore points.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct TimeRange {
    /// The earlier point.
    pub from: String,
    /// The later point.
    pub to: String,
}

/// Parameters of a thaw.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct ThawQuery {
    /// Report what a thaw requires, without changing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// Attest that the source of a takeover cannot run. Requires the recovery-admin role for all hubs.
    #[arg(skip)]
    pub attest_source_dead: bool,
    /// Do not wait until a restored hub has its minimum number of replicas.
    #[arg(long)]
    pub accept_single_copy: bool,
    /// In an attested takeover, proceed although the source may be running, and give up its later writes. The thaw then
    /// waits until the source must have stopped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[arg(long)]
    pub force: bool,
}

/// The plan or receipt of a freeze or thaw.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct FreezeReceipt {
    /// Version of the response format.
    pub schema: u32,
    /// Task hub name.
    pub hub: String,
    /// The freeze reasons that are set or cleared. Empty if there is nothing to thaw.
    pub reasons: Vec<String>,
    /// Partitions of a restored hub that have fewer replicas than its minimum.
    pub under_replicated: usize,
    /// ID of the archive whose hub the thaw takes over. If present, the thaw requires attestation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub supersedes: Option<String>,
    /// Why the source may still be running. If present, the thaw requires `force`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocker: Option<String>,
    /// If present, the blocker ends after this time, unless the source uploads again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocker_ends_in_ms: Option<u64>,
    /// The source's other backup locations that could not be read. They do not stop the thaw.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// False for a dry run.
    pub applied: bool,
}
