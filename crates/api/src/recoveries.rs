//! Recoveries from permanent quorum loss: plan, start, receipt and parked messages.

use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::DataLossRisk;
use crate::keyword::keywords;
use crate::operation::operations;

/// Planning waits for every node and for the backup store.
const PLANNING_WAIT: Duration = Duration::from_secs(30);

operations! {
    tag = "cluster";

    /// Plans the recovery of partitions that have lost their quorum.
    ///
    /// It changes nothing.
    PlanRecovery = POST "/api/v1/hubs/{hub}/recovery-plans" {
        fn plan_recovery(hub: String) -> RecoveryPlan, body: RecoverRequest, dry_run: |_| true;
        need: Need::Node(Action::Recover),
        wait: PLANNING_WAIT,
    }

    /// Starts a recovery that was planned with the same request.
    ///
    /// It cannot be undone, and continues without the caller. Repeating the request returns the same recovery.
    StartRecovery = POST "/api/v1/hubs/{hub}/recoveries" {
        fn start_recovery(hub: String) -> Recovery, body: RecoverRequest;
        need: Need::Node(Action::Recover),
        policy: Policy::Always(AdminOp::RecoverPartitions),
        wait: PLANNING_WAIT,
    }

    /// Lists running recoveries and the receipts of recent ones.
    ListRecoveries = GET "/api/v1/recoveries" {
        fn list_recoveries() -> RecoveryList;
        need: Need::Node(Action::Read),
    }

    /// Returns a running recovery or its receipt.
    ShowRecoveryReceipt = GET "/api/v1/recoveries/{number}" {
        fn show_recovery_receipt(number: u32) -> Recovery;
        need: Need::Node(Action::Read),
    }

    /// Lists the messages that recoveries have parked.
    ListParkedMessages = GET "/api/v1/hubs/{hub}/parked-messages" {
        fn list_parked_messages(hub: String) -> ParkedMessageList;
        need: Need::Hub(Action::Read),
    }

    /// Resends or drops parked messages.
    ResolveParkedMessages = POST "/api/v1/hubs/{hub}/parked-messages/resolve" {
        fn resolve_parked_messages(hub: String) -> ParkedMessageList,
            body: ResolveParkedRequest, dry_run: |it| it.body.dry_run;
        need: Need::Hub(Action::Recover),
        policy: Policy::PerRequest,
    }
}

/// Request to plan or start a recovery.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct RecoverRequest {
    /// Every partition of the hub that has no quorum, as `outlast recovery status` lists them.
    #[arg(value_name = "PARTITION", required = true, value_delimiter = ',')]
    pub partitions: Vec<u32>,
    /// Unreachable nodes that you attest can never run again. They are removed from the cluster.
    #[serde(default)]
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    pub dead: Vec<String>,
    /// Accept writes before the partitions have the hub's minimum number of replicas.
    #[serde(default)]
    #[arg(long)]
    pub accept_single_copy: bool,
    /// Hash of the reviewed plan. Required to start a recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(
        long,
        value_name = "HASH",
        help = "Proceed only if the plan still has this hash, which --dry-run prints"
    )]
    pub plan: Option<String>,
}

/// What a recovery would do.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct RecoveryPlan {
    /// Response schema version.
    pub schema: u32,
    /// Task hub name.
    pub hub: String,
    /// Hash that identifies this plan.
    pub plan: String,
    /// The lineage in which the partitions continue.
    pub lineage: u64,
    /// The worst verdict among the partitions. Message cursors may later turn `possible` into `certain`.
    pub data_loss: DataLossRisk,
    /// The unreachable nodes.
    pub lost_nodes: Vec<String>,
    /// The partitions to recover.
    pub partitions: Vec<RecoveredPartition>,
    /// Consequences to consider first.
    pub warnings: Vec<String>,
}

/// Running recoveries and recent receipts.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct RecoveryList {
    /// Response schema version.
    pub schema: u32,
    /// Oldest first.
    pub recoveries: Vec<Recovery>,
}

/// A running recovery, or its receipt.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Recovery {
    /// Response schema version.
    pub schema: u32,
    /// Unique in the cluster.
    pub id: u32,
    /// Task hub name.
    pub hub: String,
    /// Progress or outcome.
    pub stage: RecoveryStage,
    /// Hash of the approved plan.
    pub plan: String,
    /// The lineage in which the partitions continue.
    pub lineage: u64,
    /// The worst verdict among the partitions.
    pub data_loss: DataLossRisk,
    /// What the verdict assumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// The nodes that were unreachable.
    pub lost_nodes: Vec<String>,
    /// The recovered partitions.
    pub partitions: Vec<RecoveredPartition>,
    /// The backup archive that holds the hub's history before the recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<String>,
    /// The command or setting that started it.
    pub trigger: String,
    /// The caller who started it.
    pub by: String,
    /// Start time.
    pub started_at: String,
    /// Time of the last step.
    pub updated_at: String,
    /// The decision about data loss: `keep` or `restore`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decision: Option<String>,
    /// The operator or handler who decided.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decided_by: Option<String>,
    /// Time of the decision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decided_at: Option<String>,
    /// Why the current stage does not advance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked: Option<String>,
    /// What the operator should do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// What the backup store knows and the survivors of a cluster recovery did not. Absent from lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missed: Vec<crate::Omission>,
}

/// The stages of a recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryStage {
    /// The surviving replicas are stopped permanently.
    Sealing,
    /// The sealed replicas hold less than the plan said. A new plan must be approved.
    AwaitingApproval,
    /// Waits until no lost node can serve the old lineage.
    Fencing,
    /// The new tables are built and their message channels repaired.
    Staging,
    /// The partitions are readable and frozen until someone decides to keep or restore.
    AwaitingDecision,
    /// The partitions are frozen until they have enough replicas.
    Replicating,
    /// The partitions resume.
    Thawing,
    /// The partitions accept writes.
    Done,
    /// A later recovery took over, or the hub was replaced or removed.
    Superseded,
    /// A stage that this client does not know.
    #[serde(other)]
    Unknown,
}

/// The data that one partition continues from, and what it may lack.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct RecoveredPartition {
    /// Partition number.
    pub partition: u32,
    /// The node of its first new replica.
    pub node: String,
    /// Whether the data comes from the backup instead of that node's old replica.
    pub from_backup: bool,
    /// Another node, such as a witness, that supplies the last log entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_from: Option<String>,
    /// Term of the last kept entry.
    pub last_term: u64,
    /// Index of the last kept entry.
    pub last_index: u64,
    /// Index of the last kept entry that is known to be committed.
    pub commit_index: u64,
    /// Whether acknowledged writes are missing.
    pub data_loss: DataLossRisk,
    /// The evidence for that verdict.
    pub reason: String,
    /// Every write to the partition before this time is kept. Absent before staging, and if loss is impossible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_from: Option<String>,
    /// No lost write was acknowledged after this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_until: Option<String>,
    /// The messages between partitions that the recovery affects.
    pub messages: Vec<AffectedMessages>,
    /// State digest at the start of the new lineage.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

/// A range of messages from one partition to another.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct AffectedMessages {
    /// Sending partition.
    pub from: u32,
    /// Receiving partition.
    pub to: u32,
    /// First sequence number.
    pub first: u64,
    /// Last sequence number, inclusive.
    pub last: u64,
    /// What happened to them.
    pub fate: MessageFate,
    /// What to do about it.
    pub remedy: String,
}

/// How a recovery affects a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MessageFate {
    /// Only the lost replicas received it.
    Lost,
    /// It was delivered, but the sender has lost its record of that and may send it again.
    MayRepeat,
    /// It may or may not have been delivered, and waits for the operator.
    Parked,
    /// A value that this client does not know.
    #[serde(other)]
    Unknown,
}

/// Parked messages of a task hub.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ParkedMessageList {
    /// Response schema version.
    pub schema: u32,
    /// Ordered by sender, receiver and sequence number.
    pub messages: Vec<ParkedMessage>,
}

/// A message that its receiver may or may not have.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ParkedMessage {
    /// Unique in the hub.
    pub id: String,
    /// Sending partition.
    pub from: u32,
    /// Receiving partition.
    pub to: u32,
    /// Its original sequence number.
    pub sequence: u64,
    /// What it does, such as `start-child` or `entity-operation`.
    pub kind: String,
    /// The instance or entity that it concerns.
    pub target: String,
}

/// Request to resend or drop parked messages.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ResolveParkedRequest {
    /// Message IDs.
    pub ids: Vec<String>,
    /// What to do with them.
    pub action: ParkedAction,
    /// Return the messages without changing anything.
    #[serde(default)]
    pub dry_run: bool,
}

/// What to do with a parked message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ParkedAction {
    /// Deliver it, possibly a second time.
    Resend,
    /// Delete it.
    Drop,
}

keywords!(ParkedAction { Resend: "resend", Drop: "drop" });
