//! Links: a warm standby of a task hub in another cluster, with switchover and failover.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::args;
use crate::operation::operations;
use crate::{BackupProgress, Warning};

operations! {
    tag = "links";

    /// Lists the links that this cluster is part of.
    ListLinks = GET "/api/v1/links" {
        fn list_links() -> LinkList;
        need: Need::Node(Action::Read),
        wait: STORE_WAIT,
    }

    /// Returns a task hub's link, with the standby's lag.
    ShowLink = GET "/api/v1/hubs/{hub}/link" {
        fn show_link(hub: String) -> HubLink;
        need: Need::Hub(Action::Read),
        wait: STORE_WAIT,
    }

    /// Makes this cluster the standby of a task hub in another cluster.
    CreateLink = PUT "/api/v1/hubs/{hub}/link" {
        fn create_link(hub: String) -> HubLink, body: CreateLinkRequest;
        need: Need::Node(Action::Recover),
        policy: Policy::IfChanged(AdminOp::CreateLink),
        wait: STORE_WAIT,
    }

    /// Ends a link.
    ///
    /// The owner keeps the task hub, and the standby discards its copy. Each cluster removes the link shortly afterwards.
    DeleteLink = DELETE "/api/v1/hubs/{hub}/link" {
        fn delete_link(hub: String) -> (), query: DeleteLinkQuery;
        need: Need::Node(Action::Recover),
        policy: Policy::PerRequest,
        statuses: &[(204, "")],
        wait: STORE_WAIT,
    }

    /// Asks the owner to hand a task hub to this cluster without loss.
    ///
    /// Poll the link while its state is `switching_over` or `promoting`. Its role then tells whether ownership has moved.
    SwitchOver = POST "/api/v1/hubs/{hub}/link/switchover" {
        fn switch_over(hub: String) -> HubLink, body: SwitchoverRequest, dry_run: |it| it.body.dry_run;
        need: Need::Hub(Action::Repair),
        policy: Policy::Always(AdminOp::SwitchOverLink),
        wait: STORE_WAIT,
    }

    /// Returns what a failover to this cluster would lose now.
    PlanFailover = GET "/api/v1/hubs/{hub}/link/failover" {
        fn plan_failover(hub: String) -> FailoverPlan, query: FailoverQuery;
        need: Need::Hub(Action::Read),
        wait: STORE_WAIT,
    }

    /// Takes a task hub over without its owner.
    ///
    /// It continues without the caller. Poll the link while its state is `failing_over` or `promoting`.
    FailOver = POST "/api/v1/hubs/{hub}/link/failover" {
        fn fail_over(hub: String) -> HubLink, body: FailoverRequest;
        need: Need::Node(Action::Recover),
        policy: Policy::Always(AdminOp::FailOverLink),
        wait: STORE_WAIT,
    }

    /// Returns the receipt of a switchover or failover, with the lost requests.
    ShowLinkReceipt = GET "/api/v1/hubs/{hub}/link/receipts/{number}" {
        fn show_link_receipt(hub: String, number: u64) -> LinkReceipt;
        need: Need::Hub(Action::Read),
        wait: STORE_WAIT,
    }

    /// Attests that the old owner has reported a failover's loss from its latest disks.
    ///
    /// This completes a receipt of release 0.2.0 or earlier that lacks only that evidence.
    AttestLinkReceipt = POST "/api/v1/hubs/{hub}/link/receipts/{number}/attest" {
        fn attest_link_receipt(hub: String, number: u64) -> LinkReceipt;
        need: Need::Node(Action::Recover),
        wait: STORE_WAIT,
    }
}

/// Request to become a standby.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct CreateLinkRequest {
    /// The location to which the owner backs the hub up.
    #[arg(long, value_name = "URL")]
    pub from: String,
    /// Archive ID, for a location that holds several hubs of this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "ID")]
    pub archive: Option<String>,
}

/// Parameters for ending a link.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct DeleteLinkQuery {
    /// Leave the link even if the store is unreachable. On the owner, this attests that the standby has not taken over and
    /// will not, or both clusters serve the hub.
    #[arg(long)]
    pub force: bool,
    /// On the standby, erase its copy even if that may be the last one.
    #[arg(long)]
    pub discard_copy: bool,
    /// Only give up the pending fence (OL-6038) in the store with this URL, attesting that it is permanently lost. The
    /// hub's current link stays.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "URL", conflicts_with = "discard_copy")]
    pub forget_store: Option<String>,
}

/// Parameters of a failover plan.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct FailoverQuery {
    /// Take over with the standby's own copy, because the store is lost or unreachable. The owner must stay down.
    #[arg(long)]
    pub without_store: bool,
}

/// Options of a switchover.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields, default)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct SwitchoverRequest {
    /// Abort if ownership has not moved after this many seconds. The default is 30.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 3600)]
    #[arg(
        long = "abort-after",
        value_name = "DURATION",
        value_parser = args::duration::seconds_within(1..=3_600),
        help = "Abort if ownership has not moved after this long [default: 30s]",
    )]
    pub timeout_seconds: Option<u32>,
    /// Proceed although nodes of the owner are unreachable. Writes that are queued on them are lost.
    #[arg(long)]
    pub ignore_unreachable: bool,
    /// Check the standby, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// Request to execute a failover plan.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct FailoverRequest {
    /// The plan's hash.
    pub plan: String,
    /// Attests that the owner is not running. Required unless the plan waits for a lease.
    #[serde(default)]
    pub attest_owner_down: bool,
    /// As in the request for the plan.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_store: bool,
}

/// The links of a cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct LinkList {
    /// Version of the response format.
    pub schema: u32,
    /// Ordered by hub name.
    pub links: Vec<HubLink>,
    /// The fences that wait for a store, also those of links that have ended.
    #[serde(default)]
    pub warnings: Vec<Warning>,
}

/// A cluster's side of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LinkRole {
    /// It serves the hub.
    Owner,
    /// It follows the hub's archive.
    Standby,
}

/// What a link is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LinkState {
    /// The owner has not accepted the link yet.
    Joining,
    /// The standby has no current copy yet.
    Syncing,
    /// The standby follows the owner, and a switchover can start.
    Ready,
    /// A switchover is in progress.
    SwitchingOver,
    /// A failover is in progress.
    FailingOver,
    /// Ownership has moved, and the new owner does not serve yet.
    Promoting,
    /// This cluster has lost ownership and is retiring its hub.
    SteppingDown,
    /// The link has ended and is being removed.
    Deleting,
    /// A state of a newer server.
    #[serde(other)]
    Unknown,
}

/// A link as one of its two clusters sees it.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct HubLink {
    /// Version of the response format.
    pub schema: u32,
    /// Task hub name.
    pub hub: String,
    /// The backup location that both clusters share.
    pub url: String,
    /// This cluster's side.
    pub role: LinkRole,
    /// What the link is doing.
    pub state: LinkState,
    /// Number of the newest ownership record that this cluster has read.
    pub record: u64,
    /// Where clients reach the owner. Empty until it accepts the link.
    pub owner_address: String,
    /// Where clients reach the standby.
    pub standby_address: String,
    /// How long the owner serves without reading the store. Absent if there is no limit.
    pub lease_ms: Option<u64>,
    /// The standby has every write up to this time. A failover now may lose later ones.
    pub complete_through: Option<String>,
    /// Age of `complete_through`.
    pub lag_ms: Option<u64>,
    /// Log entries that the owner last reported and the standby lacks.
    pub entries_behind: Option<u64>,
    /// Time of the other cluster's last heartbeat.
    pub peer_seen_at: Option<String>,
    /// Download progress while the standby builds its copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<BackupProgress>,
    /// What an operator must fix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<Warning>,
    /// The hub's fences that wait for a store.
    #[serde(default)]
    pub warnings: Vec<Warning>,
    /// Why the last switchover was aborted, if it was.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub aborted: Option<String>,
    /// The last ten changes of ownership, oldest first, without their partitions and requests.
    pub receipts: Vec<LinkReceipt>,
}

/// What a failover would do.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct FailoverPlan {
    /// Version of the response format.
    pub schema: u32,
    /// Task hub name.
    pub hub: String,
    /// Hash to pass to the failover. It changes with the owner and its archive.
    pub plan: String,
    /// The cluster that loses the hub.
    pub owner_address: String,
    /// Time of its last heartbeat.
    pub owner_seen_at: Option<String>,
    /// Writes after this time may be lost. The start of 1970 stands for an unknown time.
    pub complete_through: String,
    /// How long the failover waits for the owner's lease. Absent if there is none, so that attestation is required.
    pub lease_wait_ms: Option<u64>,
    /// What each partition keeps at least.
    pub partitions: Vec<LinkPartition>,
    /// Consequences to review.
    pub warnings: Vec<String>,
}

/// What the standby holds of one partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct LinkPartition {
    /// Partition number.
    pub partition: u32,
    /// Last log index.
    pub index: u64,
    /// It has every write up to this time.
    pub complete_through: String,
}

/// How ownership moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TransferKind {
    /// With the owner's cooperation, and without loss.
    Switchover,
    /// Without the owner.
    Failover,
}

/// The receipt of a switchover or failover.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct LinkReceipt {
    /// Version of the response format.
    pub schema: u32,
    /// Number of the ownership record that started it.
    pub id: u64,
    /// Task hub name.
    pub hub: String,
    /// How ownership moved.
    pub kind: TransferKind,
    /// Address of the old owner.
    pub from: String,
    /// Address of the new owner.
    pub to: String,
    /// The caller who started it.
    pub by: String,
    /// When ownership moved.
    pub at: String,
    /// For a switchover, the time from the freeze to the thaw, by the two clusters' clocks.
    pub pause_ms: Option<u64>,
    /// For a failover, the time after which writes may be missing.
    pub complete_through: Option<String>,
    /// Whether the list of lost requests is final and exact. After a failover, that needs the old owner's report.
    pub complete: bool,
    /// Number of lost requests; a lower bound unless `complete`. Absent until the old owner has returned.
    pub lost: Option<u64>,
    /// Why the list is not exact.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// What a complete receipt assumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// The caller on whose attestation `complete` rests, if it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attested_by: Option<String>,
    /// What each partition kept.
    pub partitions: Vec<LinkPartition>,
    /// The requests that are known to be lost, oldest first.
    pub lost_requests: Vec<LostRequest>,
}

/// A client request that the old owner applied or queued, and the new owner lacks.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct LostRequest {
    /// Partition and log index, such as `3.1207`, or `queued:NODE:NUMBER`.
    pub position: String,
    /// When the old owner accepted it.
    pub at: String,
    /// Such as `start`, `raise` or `signal`.
    pub kind: String,
    /// Instance or entity ID.
    pub id: String,
    /// Name of the orchestration, event or operation, if known.
    pub name: String,
}
