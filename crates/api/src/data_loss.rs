//! What follows a recovery that may have lost data: the decision, broken relations, and the policy that automates both.

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Recovery;
use crate::keyword::keywords;
use crate::operation::operations;

operations! {
    tag = "cluster";

    /// Records the decision about a recovery's data loss.
    ///
    /// `keep` thaws the partitions. `restore` keeps them frozen and overrules the handler; it does not start the restore.
    DecideRecovery = POST "/api/v1/recoveries/{number}/decision" {
        fn decide_recovery(number: u32) -> Recovery, body: DecideRequest;
        need: Need::Node(Action::Recover),
        policy: Policy::Always(AdminOp::DecideRecovery),
    }

    /// Lists the parent, child, lock and call relations that data loss has broken.
    ///
    /// It reads every instance and entity of a task hub that was ever recovered.
    ListBrokenRelations = GET "/api/v1/hubs/{hub}/broken-relations" {
        fn list_broken_relations(hub: String) -> BrokenRelations;
        need: Need::Hub(Action::Read),
    }

    /// Returns a task hub's recovery policy.
    ShowRecoveryPolicy = GET "/api/v1/hubs/{hub}/recovery-policy" {
        fn show_recovery_policy(hub: String) -> RecoveryPolicy;
        need: Need::Hub(Action::Read),
    }

    /// Changes a task hub's quorum loss wait or data-loss handler.
    SetRecoveryPolicy = POST "/api/v1/hubs/{hub}/recovery-policy" {
        fn set_recovery_policy(hub: String) -> RecoveryPolicy,
            body: RecoveryPolicyChange, dry_run: |it| it.body.dry_run;
        need: Need::Node(Action::Recover),
        policy: Policy::PerRequest,
    }
}

/// The response to possible or certain data loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum DataLossDecision {
    /// Continue with the data that survived.
    Keep,
    /// Leave the partitions frozen until the whole task hub is replaced from its backup.
    Restore,
}

keywords!(DataLossDecision { Keep: "keep", Restore: "restore" });

/// A decision about a recovery's data loss.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct DecideRequest {
    /// What to do.
    pub decision: DataLossDecision,
    /// With `keep`: thaw without waiting for the hub's minimum number of replicas.
    #[serde(default)]
    #[arg(long)]
    pub accept_single_copy: bool,
}

/// The relations of a task hub that are broken now.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct BrokenRelations {
    /// Schema version.
    pub schema: u32,
    /// How many there are.
    pub count: usize,
    /// The first 1,000. Repaired ones make room for the rest.
    pub relations: Vec<BrokenRelation>,
    /// How many effects of finished work may be half applied.
    #[serde(default)]
    pub lost_effect_count: usize,
    /// The first 1,000 of those. They stay listed after a repair.
    #[serde(default)]
    pub lost_effects: Vec<BrokenRelation>,
    /// What the scan cannot find.
    #[serde(default)]
    pub unknown: Vec<String>,
}

/// Something that an operation does not bring back, or cannot know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Omission {
    /// What is affected, and why.
    pub problem: String,
    /// A shell command that brings it back or shows it, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
}

/// A relation of which one side was lost.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct BrokenRelation {
    /// `lost_child`, `lost_parent`, `lost_lock`, `lost_lock_request`, `orphaned_lock` or `lost_call`. Among lost
    /// effects: `lost_effect`, or `lost_cause` with an entity as `instance`.
    pub kind: String,
    /// The parent, lock holder or caller.
    pub instance: String,
    /// The child or entity, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other: Option<String>,
    /// The consequence.
    pub problem: String,
    /// A shell command that resolves it once the hub is thawed. For a lost effect, one that shows it.
    pub remedy: String,
}

/// What a task hub does without an operator after quorum loss.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct RecoveryPolicy {
    /// Schema version.
    pub schema: u32,
    /// The task hub.
    pub hub: String,
    /// How long a partition lacks a quorum before the cluster recovers it. Absent: for ever.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quorum_loss_wait_seconds: Option<u32>,
    /// The data-loss handler, as `HUB/ORCHESTRATION`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handler: Option<String>,
}

/// A change of a recovery policy. Absent values are kept.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent JSON fields")]
pub struct RecoveryPolicyChange {
    /// Recover partitions automatically after this long without a quorum, such as `30m`; or `infinite`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "DURATION")]
    pub quorum_loss_wait: Option<String>,
    /// Confirms that a finite wait may discard acknowledged writes. Required with one.
    #[serde(default)]
    #[arg(long, requires = "quorum_loss_wait")]
    pub accept_data_loss: bool,
    /// The orchestration in another task hub that decides after data loss, as `HUB/ORCHESTRATION`; or `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "HUB/ORCHESTRATION")]
    pub handler: Option<String>,
    /// Report the resulting policy without storing it.
    #[serde(default)]
    #[arg(long)]
    pub dry_run: bool,
}
