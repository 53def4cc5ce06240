//! App leases: which site and app own a task hub.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::AsOf;
use crate::args;
use crate::json::{lenient, lenient_list, required_whole_number, whole_number};
use crate::keyword::keywords;
use crate::operation::operations;

operations! {
    tag = "lease";

    /// Returns a task hub's app lease.
    ShowLease = GET "/api/v1/hubs/{hub}/lease" {
        fn show_lease(hub: String) -> HubLease;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Says what a failover would do, and why a failover or failback is not happening.
    ShowLeaseOutlook = GET "/api/v1/hubs/{hub}/lease/outlook" {
        fn show_lease_outlook(hub: String) -> LeaseOutlook;
        need: Need::Hub(Action::Read),
    }

    /// Lists the receipts of lease changes.
    ListLeaseChanges = GET "/api/v1/hubs/{hub}/lease/changes" {
        fn list_lease_changes(hub: String) -> LeaseReceiptList;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Moves the lease to another site or app.
    ///
    /// Waits for completion, or returns 202 if the move is still in progress.
    MoveLease = POST "/api/v1/hubs/{hub}/lease/move" {
        fn move_lease(hub: String) -> LeaseMoved,
            body: NewLeaseMove, dry_run: |it| it.body.mode == MoveMode::DryRun;
        need: Need::Hub(Action::Repair),
        policy: Policy::PerRequest,
        input: Input::ObjectOrEmpty,
        statuses: &[(200, ""), (202, "")],
        wait: Duration::from_secs(60),
    }

    /// Aborts the move in progress.
    ///
    /// The lease returns to its owner.
    AbortLeaseMove = DELETE "/api/v1/hubs/{hub}/lease/move" {
        fn abort_lease_move(hub: String) -> HubLease;
        need: Need::Hub(Action::Repair),
        policy: Policy::Always(AdminOp::MoveLease),
        id: Some("giveUpLeaseMove"),
    }

    /// Changes the lease policy.
    ///
    /// Omitted fields are unchanged.
    SetLeasePolicy = POST "/api/v1/hubs/{hub}/lease/policy" {
        fn set_lease_policy(hub: String) -> HubLease, body: NewLeasePolicy, dry_run: |it| it.body.dry_run;
        need: Need::Hub(Action::Repair),
        policy: Policy::IfChanged(AdminOp::SetLeasePolicy),
    }

    /// Approves a pending failback.
    ///
    /// It starts once all other conditions hold.
    ApproveFailback = POST "/api/v1/hubs/{hub}/lease/approve" {
        fn approve_failback(hub: String) -> HubLease;
        need: Need::Hub(Action::Repair),
        policy: Policy::Always(AdminOp::ApproveFailback),
        id: Some("approveLeaseReturn"),
    }
}

/// The app lease of a task hub. Workers of the owner site and app receive the hub's work.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct HubLease {
    /// Version of the response format.
    pub schema: u32,
    /// Task hub name.
    pub hub: String,
    /// Owner site (`location.site`). Empty if nodes have no site.
    pub owner: String,
    /// Owner app, as named by worker credentials. Absent if workers of any app receive work.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub app: String,
    /// Fencing token, increased by each change. Work from earlier epochs is rejected.
    pub epoch: u64,
    /// Start of this ownership.
    pub since: String,
    /// Cause of the last change: `created`, `hand_over`, `take_over`, `release`, `failover`, `fail_back`,
    /// `given_up`, `expired` or `renewed`.
    pub cause: String,
    /// The requester. Empty if none was recorded.
    pub by: String,
    /// The move in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving: Option<HubLeaseMove>,
    /// The preferred site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preferred: Option<String>,
    /// Which workers receive work.
    pub ownership: HubOwnership,
    /// How workers of other apps are treated.
    pub other_apps: HubOtherApps,
    /// Time since which the owner site has been down with no failover possible or allowed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unowned_since: Option<String>,
    /// Automatic failover is paused until this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover_paused_until: Option<String>,
    /// Placement by activity name: `prefer-owner`, `every-site` or `site=NAME`. `*` matches all other names.
    /// By default activities run at the owner site.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub activities: BTreeMap<String, String>,
    /// Workers allowed to run activities outside the owner site.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "lenient_list")]
    pub grants: Vec<HubWorkerGrant>,
    /// Automatic failback policy. Absent if disabled.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "lenient")]
    pub fail_back: Option<HubFailBack>,
    /// A failback that awaits approval or has just received it.
    #[serde(rename = "returning", skip_serializing_if = "Option::is_none")]
    pub pending_failback: Option<PendingFailback>,
    /// Sites that cannot own the hub until they are resumed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drained: Vec<String>,
    /// Milliseconds after which an unresponsive owner site counts as down. Absent if the nodes' setting
    /// applies.
    #[serde(rename = "silence_ms", skip_serializing_if = "Option::is_none")]
    pub failure_timeout_ms: Option<u32>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
    /// Whether the hub fails over when the owner site has no workers. Absent, and so off, for a hub created
    /// before cluster version 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follow_workers: Option<bool>,
    /// The app that a standby worker needs for such a failover: the owner app, or else that of the owner's last
    /// worker. Empty means workers without an app; absent means any worker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby_app: Option<String>,
    /// Whether a forced move keeps the hub at its site until a worker has connected there.
    #[serde(default)]
    pub awaits_worker: bool,
    /// Set by a client that has also read the lease's outlook.
    #[serde(skip)]
    pub outlook: Option<LeaseOutlook>,
}

/// What an app lease does next.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct LeaseOutlook {
    /// Version of the response format.
    pub schema: u32,
    /// What the hub does while its owner site is down or has no workers; otherwise, what it would do after the loss of
    /// that site. Absent in a cluster with one site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover: Option<crate::HubPrediction>,
    /// What keeps the hub from its preferred site. Absent if it is there or moving there, or has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failback: Option<String>,
}

/// A proposed failback that meets every condition except approval.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = HubReturn)]
pub struct PendingFailback {
    /// Time of the proposal.
    pub since: String,
    /// When the proposal expires. It is renewed if failback is still possible.
    pub expires_at: String,
    /// The approver. Absent until it is approved.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub approved_by: String,
}

/// A lease move in progress.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct HubLeaseMove {
    /// Target site.
    pub to: String,
    /// Target app. Absent means any app.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub app: String,
    /// Epoch after the move.
    pub epoch: u64,
    /// See the lease's `cause`.
    pub cause: String,
    /// The requester.
    pub by: String,
    /// Operation ID, which also appears in the receipt.
    pub operation: String,
    /// Start time.
    pub began_at: String,
    /// When the move is rolled back if it has not completed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

/// Which workers receive a task hub's work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HubOwnership {
    /// Only workers of the owner site and app.
    #[default]
    OneSite,
    /// Workers of the owner app at every site that is not drained (active-active).
    EverySite,
}

keywords!(HubOwnership { OneSite: "one_site", EverySite: "every_site" });

/// How workers of apps other than the owner are treated. They receive no work in either case.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HubOtherApps {
    /// They are rejected with an error.
    #[default]
    Refused,
    /// They stay connected, so the hub can be handed over to them.
    StandBy,
}

keywords!(HubOtherApps { Refused: "refused", StandBy: "stand_by" });

/// The record of a completed lease change.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct LeaseReceipt {
    /// New epoch.
    pub epoch: u64,
    /// Previous epoch.
    pub epoch_before: u64,
    /// Previous owner site.
    pub from: String,
    /// New owner site.
    pub to: String,
    /// Previous owner app. Absent means any app.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub from_app: String,
    /// New owner app. Absent means any app.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub to_app: String,
    /// See the lease's `cause`.
    pub cause: String,
    /// The requester.
    pub by: String,
    /// Operation ID.
    pub operation: String,
    /// Start time.
    pub began_at: String,
    /// When every partition had the new epoch.
    pub ended_at: String,
    /// Duration in milliseconds.
    pub took_ms: u64,
    /// Downtime in milliseconds: the longest that a partition was unavailable, or the time since the failed
    /// site last responded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_ms: Option<u64>,
    /// Activities outstanding at completion, counting at most 1,000 per partition. After a handover they
    /// finish where they are; after a failover those on lost workers run again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub activities_open: Option<u64>,
    /// Pending timers that were rescheduled, counted the same way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timers_open: Option<u64>,
    /// Log position of each partition at completion.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub log_positions: Vec<LeaseLogPosition>,
    /// Writes of the previous epoch that returned an unknown outcome (`OL-4002`); check these instances. At
    /// most 100 from the preceding 15 minutes, excluding those received by lost nodes.
    #[serde(default, rename = "unsettled", skip_serializing_if = "Vec::is_empty")]
    pub unknown_writes: Vec<UnknownWrite>,
    /// Refines the cause: `no_workers` for a failover from a site that was up, or `forced`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The commit position of a partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct LeaseLogPosition {
    /// Partition number.
    pub partition: u32,
    /// Raft term of the last committed entry.
    pub term: u64,
    /// Log index of that entry.
    pub index: u64,
}

/// A write whose outcome is unknown.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = UnsettledWrite)]
pub struct UnknownWrite {
    /// `start`, `raise`, `suspend`, `resume`, `terminate`, `purge` or `signal`.
    pub verb: String,
    /// Instance or entity ID.
    pub instance: String,
    /// When the caller received the error.
    pub at: String,
    /// ID of the node that returned the error.
    pub node: u64,
}

/// The change history of a lease.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct LeaseReceiptList {
    /// Version of the response format.
    pub schema: u32,
    /// Task hub name.
    pub hub: String,
    /// The latest 100 changes, oldest first.
    pub changes: Vec<LeaseReceipt>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// The preflight result and outcome of a lease move.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct LeaseMoved {
    /// Version of the response format.
    pub schema: u32,
    /// Source site.
    pub from: String,
    /// Target site.
    pub to: String,
    /// Target app. Absent means any app.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub app: String,
    /// Whether the preflight found no blockers.
    #[serde(rename = "go")]
    pub allowed: bool,
    /// Conditions that block the move.
    #[serde(rename = "against")]
    pub blockers: Vec<String>,
    /// Consequences that do not block the move.
    pub notes: Vec<String>,
    /// Readiness reported by the partitions. Absent if they were not queried.
    #[serde(rename = "prospect", skip_serializing_if = "Option::is_none")]
    pub preflight: Option<MovePreflight>,
    /// The current lease.
    pub lease: HubLease,
    /// Absent until the move has completed, and for a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receipt: Option<LeaseReceipt>,
}

/// The readiness of a target site.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = MoveProspect)]
pub struct MovePreflight {
    /// Largest replication lag at the site, in log entries.
    pub entries_behind: u64,
    /// Running activities. They finish where they are and their results are accepted.
    pub activities: u64,
    /// Whether any worker is connected at the site.
    pub has_workers: bool,
    /// Kind, name and version of work in use that no worker at the site handles.
    pub without_worker: Vec<String>,
    /// Downtime of the last handover in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_ms: Option<u64>,
}

/// The bounds of [`NewLeaseMove::seconds_max`].
pub const LEASE_MOVE_SECONDS: RangeInclusive<u32> = 1..=3_600;

/// Request to move a lease.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields, default)]
pub struct NewLeaseMove {
    /// Target site. Defaults to an eligible site with `release`, the current site with `app`, and otherwise
    /// the responding node's site.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(skip)]
    pub to: Option<String>,
    /// Target app, as named by worker credentials. Empty means any app; absent means unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 64, pattern = "^[A-Za-z0-9._-]*$")]
    #[arg(skip)]
    pub app: Option<String>,
    /// Move the lease away from its owner to any eligible site.
    #[arg(skip)]
    pub release: bool,
    /// Reject the request, in every mode, unless this site is the owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[arg(skip)]
    pub from: Option<String>,
    /// The requester. Ignored for authenticated callers.
    #[schema(max_length = 256)]
    #[arg(skip)]
    pub by: String,
    /// Seconds after which an incomplete move is rolled back. Defaults to 30.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 3600)]
    #[arg(
        long = "timeout",
        value_name = "DURATION",
        value_parser = args::duration::seconds_within(LEASE_MOVE_SECONDS),
        help = "Abort the handover if it takes longer than this, from 1s to 1h [default: 30s]",
    )]
    pub seconds_max: Option<u32>,
    /// How to treat blockers.
    #[command(flatten)]
    pub mode: MoveMode,
}

/// How a lease move treats blockers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MoveMode {
    /// Reject the move if there are any.
    #[default]
    Checked,
    /// Move regardless.
    Forced,
    /// Report them and change nothing.
    DryRun,
}

keywords!(MoveMode { Checked: "checked", Forced: "forced", DryRun: "dry_run" });

/// A mode is given as one of two flags.
impl Args for MoveMode {
    fn augment_args(command: clap::Command) -> clap::Command {
        let flag = |id, long| clap::Arg::new(id).long(long).action(clap::ArgAction::SetTrue);
        let dry_run = "Check for blockers without changing anything. Exits with 8 if there are any";
        command
            .arg(flag("dry_run", "dry-run").help(dry_run))
            .arg(flag("force", "force").conflicts_with("dry_run").help("Proceed despite blockers"))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for MoveMode {
    fn from_arg_matches(given: &clap::ArgMatches) -> Result<Self, clap::Error> {
        Ok(match (given.get_flag("dry_run"), given.get_flag("force")) {
            (true, _) => Self::DryRun,
            (false, true) => Self::Forced,
            (false, false) => Self::Checked,
        })
    }

    fn update_from_arg_matches(&mut self, given: &clap::ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(given).map(|mode| *self = mode)
    }
}

/// Changes a lease policy. Omitted fields are unchanged.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct NewLeasePolicy {
    /// The preferred site. Empty clears it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preferred: Option<String>,
    /// Which workers receive work.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ownership: Option<HubOwnership>,
    /// How workers of other apps are treated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_apps: Option<HubOtherApps>,
    /// Pause automatic failover for this long: seconds, or a duration such as `1h`. `0` ends the pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover_paused_for: Option<String>,
    /// Time after which an unresponsive owner site counts as down, from `1s` to `10m`. `0` uses the nodes'
    /// setting.
    #[serde(rename = "silence_max", skip_serializing_if = "Option::is_none")]
    pub failure_timeout: Option<String>,
    /// Placement by activity name: `owner`, `prefer-owner`, `every-site` or `site=NAME`. `*` matches all
    /// other names. Omitted names are unchanged.
    pub activities: BTreeMap<String, String>,
    /// Allow these workers to run activities outside the owner site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grant: Option<HubWorkerGrant>,
    /// Revoke that permission from these workers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revoke: Option<HubWorkerGrant>,
    /// Automatic failback policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fail_back: Option<HubFailBack>,
    /// Prevent this site from owning the hub until it is resumed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain: Option<String>,
    /// Allow this site to own the hub again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resume: Option<String>,
    /// Check the request without changing anything.
    pub dry_run: bool,
    /// Whether the hub fails over when the owner site has no workers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follow_workers: Option<bool>,
}

/// Workers allowed to run activities outside the owner site. At least one field is required.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HubWorkerGrant {
    /// Their site. Absent means any site.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub site: String,
    /// Their app. Absent means any app that may receive the hub's work.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub app: String,
}

/// Automatic failback policy. The hub returns to its preferred site once that site is stable, its replicas
/// have caught up, its workers handle all work, and any probe and approver agree.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct HubFailBack {
    /// Seconds the site must have been continuously up.
    #[serde(deserialize_with = "required_whole_number")]
    #[schema(minimum = 0, maximum = 604_800)]
    #[arg(
        long = "after",
        value_name = "DURATION",
        value_parser = args::duration::seconds,
        default_value = "0",
        hide_default_value = true,
        help = "Fail back once the preferred site has been up continuously for this long, such as 10m",
    )]
    pub stable_seconds: u32,
    /// Maximum failbacks per day. 0 disables failback.
    #[serde(deserialize_with = "required_whole_number")]
    #[schema(minimum = 0, maximum = 24)]
    #[arg(
        long = "per-day",
        value_name = "COUNT",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..=24),
        help = "Maximum number of failbacks per day",
    )]
    pub times_a_day: u32,
    /// Fail back only in this daily window in UTC, such as `22:00-04:00`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(long, value_name = "FROM-TO")]
    pub window: Option<String>,
    /// URL that must answer a POST with 2xx before failback: `https`, or `http` to the node's own machine.
    /// Setting a new URL requires the operator role for all task hubs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[arg(
        long = "probe-url",
        value_name = "URL",
        help = "Fail back only if a POST to this URL reports the site as healthy"
    )]
    pub ask: Option<String>,
    /// Whether each failback requires approval.
    #[serde(default)]
    #[arg(long = "require-approval", help = "Wait for `outlast lease approve` before failing back")]
    pub approved_first: bool,
}
