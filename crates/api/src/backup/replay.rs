//! Resubmission of archived client commands.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::args;
use crate::keyword::keywords;
use crate::operation::operations;
use crate::{BackupTask, LostRequest, Omission};

operations! {
    tag = "backup";

    /// Starts a task that lists archived client commands and resubmits them.
    ///
    /// Requires the role for all hubs, because the archive can belong to another hub.
    ReplayBackup = POST "/api/v1/hubs/{hub}/backup/replay" {
        fn replay_backup(hub: String) -> BackupTask, body: ReplayRequest, dry_run: |it| it.body.dry_run;
        need: Need::Node(Action::Recover),
        policy: Policy::Always(AdminOp::ReplayBackup),
        statuses: &[(202, "")],
    }
}

/// A kind of client command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ReplayKind {
    /// Start of an orchestration.
    Start,
    /// External event.
    Raise,
    /// Entity signal.
    Signal,
    /// Suspension of an instance.
    Suspend,
    /// Resumption of an instance.
    Resume,
    /// Termination of an instance.
    Terminate,
    /// Restart of an ended instance.
    Restart,
    /// Rewind of a failed instance.
    Rewind,
    /// Purge of an instance, or deletion of an entity's state.
    Purge,
}

keywords!(ReplayKind {
    Start: "start",
    Raise: "raise",
    Signal: "signal",
    Suspend: "suspend",
    Resume: "resume",
    Terminate: "terminate",
    Restart: "restart",
    Rewind: "rewind",
    Purge: "purge"
});

impl ReplayKind {
    /// Whether it changes how an instance runs or removes it, instead of supplying input.
    pub fn controls_instance(self) -> bool {
        !matches!(self, Self::Start | Self::Raise | Self::Signal)
    }
}

/// Selects archived commands and the task hub that receives them.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields, default)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct ReplayRequest {
    /// Start of the window, exclusive. By default the window holds what the last restore or recovery rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(skip)]
    pub since: Option<String>,
    /// End of the window, inclusive. By default the end of the archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(skip)]
    pub until: Option<String>,
    /// Backup location. Requires `since`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(skip)]
    pub from: Option<String>,
    /// Read only this archive. Without `since`, the part of it that the hub lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(skip)]
    pub archive: Option<String>,
    /// Selects what a failover lost, by the number of its receipt. Excludes `since`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = "uint64")]
    #[arg(skip)]
    pub failover: Option<u64>,
    /// The task hub that receives the commands. By default the same one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "HUB")]
    pub into: Option<String>,
    /// Only these instances or entities.
    #[arg(long = "instance", value_name = "ID")]
    pub instances: Vec<String>,
    /// Only these kinds. By default `start`, `raise` and `signal`.
    #[arg(
        long = "kind",
        value_name = "KIND",
        value_delimiter = ',',
        value_parser = args::choice::<ReplayKind>(&["start", "raise", "signal", "suspend", "resume", "terminate", "restart", "rewind", "purge"]),
    )]
    pub kinds: Vec<ReplayKind>,
    /// Only the commands at these positions, or in ranges such as `3.1207-1300`.
    #[arg(long = "position", value_name = "POSITION", value_delimiter = ',')]
    pub positions: Vec<String>,
    /// Also resubmit commands whose original the receiving hub already contains.
    #[arg(
        long,
        help = "Also resubmit commands whose original the hub already contains, and with --position those that were refused"
    )]
    pub again: bool,
    /// Also send a command, such as a purge, to an instance that was started after its original.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[arg(skip)]
    pub allow_newer_targets: bool,
    /// Attests that no node ran on an older copy of its disk at the window's `unverified_restarts`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[arg(skip)]
    pub attest_latest_disk: bool,
    /// List the commands, and submit none.
    #[arg(long)]
    pub dry_run: bool,
}

/// The preview or receipt of a replay.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ReplayReceipt {
    /// The task hub that receives the commands.
    pub hub: String,
    /// The first archive of the window.
    pub archive: String,
    /// The resolved start of the window, if the request had one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// The window is complete through this time. Later commands may be missing.
    pub archived_through: String,
    /// Commands that were left out because of their kind.
    pub other_kinds: u64,
    /// In order of submission.
    pub commands: Vec<ReplayedCommand>,
    /// Whether `unsupported` and `unknown` are empty, and no command failed.
    #[serde(default)]
    pub complete: bool,
    /// What a complete receipt assumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// Requests in the window that cannot be replayed, such as transactions and schedule changes.
    #[serde(default)]
    pub unsupported: Vec<LostRequest>,
    /// Parts of the window that the store does not hold. They may contain any number of requests.
    #[serde(default)]
    pub unknown: Vec<Omission>,
    /// Branches outside the window that an earlier restore or recovery discarded.
    #[serde(default)]
    pub left_out: Vec<DiscardedBranch>,
    /// Reasons why a command may take effect twice, or although its original did not.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// The part of an archive that a task hub no longer descends from.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct DiscardedBranch {
    /// Archive ID.
    pub archive: String,
    /// Its client requests, including any that were replayed before. Null if the number is unknown.
    pub requests: Option<u64>,
    /// A shell command that replays them.
    pub remedy: String,
}

/// One archived command.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ReplayedCommand {
    /// Partition and log index in the archive, such as `3.1207`; in a later archive, `ARCHIVE:3.1207`.
    pub position: String,
    /// Time of the original.
    pub at: String,
    /// Its kind.
    pub kind: ReplayKind,
    /// Instance or entity ID.
    pub id: String,
    /// Name of the orchestration, event or operation. Empty for other kinds.
    pub name: String,
    /// Its result in the receiving hub.
    pub outcome: ReplayOutcome,
    /// Why it was refused or not confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The result of resubmitting a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ReplayOutcome {
    /// Not submitted, because this is a dry run or the replay stopped earlier.
    Pending,
    /// Not submitted, because the hub contains the original, a retry of it or an earlier replay.
    Present,
    /// The hub applied it.
    Applied,
    /// It had no effect.
    Unchanged,
    /// The hub refused it.
    Refused,
    /// The hub did not confirm it, and the replay stopped.
    #[serde(other)]
    Unknown,
}
