//! Leases in the API: which site owns a task hub, and moving it.
//!
//! `routes` are the handlers, `plan` says whether a move would do, `moving` begins one and waits for its end,
//! `policy` is what operators want.
//! Not here: what may become of a lease (`engine::catalog`).

mod moving;
mod plan;
mod policy;
pub(super) mod routes;
mod shaped;
#[cfg(test)]
pub(super) mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(super) use moving::take_over;
pub use moving::{MoveMode, NewLeaseMove};
pub use policy::{HubFailBack, HubWorkerGrant, NewLeasePolicy};
pub(super) use policy::{PAUSE_MAX, check_new_sites, check_site, merged, setting};
pub(super) use shaped::{changed, ownership};

/// Who owns a task hub: workers of this site and app are given the hub's work.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct HubLease {
    /// Version of this shape.
    pub schema: u32,
    /// The hub.
    pub hub: String,
    /// The site, as `location.site` of its nodes says; empty where they say none.
    pub owner: String,
    /// The app, as its workers' credentials say; absent: workers of every app are given work.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub app: String,
    /// Rises with each change; work of an earlier epoch does not count.
    pub epoch: u64,
    /// Since when.
    pub since: String,
    /// Why: `created`, `hand_over`, `take_over`, `release`, `failover`, `fail_back`, `given_up`, `expired` or
    /// `renewed`.
    pub cause: &'static str,
    /// Who wanted it; empty where nobody said.
    pub by: String,
    /// Where it is on its way to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving: Option<HubLeaseMove>,
    /// The site where it should be if there is a choice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preferred: Option<String>,
    /// Whose workers are given work.
    pub ownership: HubOwnership,
    /// What becomes of workers of other apps.
    pub other_apps: HubOtherApps,
    /// Since when the site is gone, while no other can or may have the hub.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unowned_since: Option<String>,
    /// Until then it stays at its site even if that is gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover_paused_until: Option<String>,
    /// Where activities run that do not only run at the owner's site, by name; `*`: every one that is not named.
    /// `prefer-owner`, `every-site` or `site=NAME`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub activities: BTreeMap<String, String>,
    /// Workers that may run such activities away from the owner's site.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<HubWorkerGrant>,
    /// When it goes back to the preferred site by itself; absent: never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fail_back: Option<HubFailBack>,
    /// It could go back to the preferred site, and waits for somebody's approval or has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub returning: Option<HubReturn>,
    /// Sites that are not to have it until they are resumed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub drained: Vec<String>,
    /// After so many milliseconds of silence its site counts as gone; absent: as each node's settings say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silence_ms: Option<u32>,
}

/// A way back to the preferred site, with every gate open but somebody's approval.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct HubReturn {
    /// Since when it waits.
    pub since: String,
    /// From then on an approval does not count; it is proposed again if it is still possible.
    pub expires_at: String,
    /// Who has approved it; absent: nobody yet.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub approved_by: String,
}

/// A lease on its way.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct HubLeaseMove {
    /// The site.
    pub to: String,
    /// The app; absent: every app's.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub app: String,
    /// The epoch that it brings.
    pub epoch: u64,
    /// Why; see the lease's `cause`.
    pub cause: &'static str,
    /// Who wanted it.
    pub by: String,
    /// By which it is found among the changes when it has ended.
    pub operation: String,
    /// Since when it is on its way.
    pub began_at: String,
    /// When it goes back if it has not arrived.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

/// Whose workers are given a task hub's work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HubOwnership {
    /// Those of the site and the app that own it.
    OneSite,
    /// Those of every site and app: nothing keeps them apart.
    EverySite,
}

/// What becomes of workers of other apps than the one that owns a task hub. They get no work either way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HubOtherApps {
    /// They are refused, and told why.
    Refused,
    /// They are connected and wait, so that the task hub can be handed over to them.
    StandBy,
}

/// The receipt of a change.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct LeaseReceipt {
    /// The epoch from then on.
    pub epoch: u64,
    /// The epoch until then.
    pub epoch_before: u64,
    /// The owner until then.
    pub from: String,
    /// The owner from then on.
    pub to: String,
    /// The app that owned it until then; absent: every app's workers were given work.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub from_app: String,
    /// The app that owns it from then on.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub to_app: String,
    /// Why; see the lease's `cause`.
    pub cause: &'static str,
    /// Who wanted it.
    pub by: String,
    /// The operation that brought it about.
    pub operation: String,
    /// When it began.
    pub began_at: String,
    /// When every partition had the new epoch.
    pub ended_at: String,
    /// From the one to the other, in milliseconds.
    pub took_ms: u64,
    /// How long the hub stood still, in milliseconds: the longest that a partition did not answer, or since the
    /// site that was lost was last heard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_ms: Option<u64>,
    /// Activities that had no result when the hub arrived. After a hand-over they end where they are, and count;
    /// after a loss those whose worker was lost run again. Of each partition at most 1,000 are counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub activities_open: Option<u64>,
    /// Timers that had not fired and were set anew; counted in the same way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timers_open: Option<u64>,
    /// How far the log of each partition was when the hub arrived.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub log_positions: Vec<LeaseLogPosition>,
    /// Writes of the epoch until then whose callers were told that their outcome is not known (`OL-4002`): look at
    /// these instances. At most 100, of the last 15 minutes before; those of a node that was lost are not among them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unsettled: Vec<UnsettledWrite>,
}

/// How far a partition's log was.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct LeaseLogPosition {
    /// The partition.
    pub partition: u32,
    /// The consensus term of the last committed entry.
    pub term: u64,
    /// Its number.
    pub index: u64,
}

/// A write whose outcome nobody knows.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct UnsettledWrite {
    /// What was asked: `start`, `raise`, `suspend`, `resume`, `terminate`, `purge` or `signal`.
    pub verb: String,
    /// Of which instance or entity.
    pub instance: String,
    /// When its caller was told.
    pub at: String,
    /// The node that told him.
    pub node: u64,
}

/// The changes of a task hub's lease.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct LeaseReceiptList {
    /// Version of this shape.
    pub schema: u32,
    /// The hub.
    pub hub: String,
    /// The newest 100, the oldest of them first.
    pub changes: Vec<LeaseReceipt>,
}

/// What a move would be, and what came of it.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct LeaseMoved {
    /// Version of this shape.
    pub schema: u32,
    /// Where from.
    pub from: String,
    /// Where to.
    pub to: String,
    /// The app whose workers are given work there; absent: every app's.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub app: String,
    /// Whether nothing speaks against it.
    pub go: bool,
    /// What speaks against it.
    pub against: Vec<String>,
    /// What will be different there.
    pub notes: Vec<String>,
    /// What its partitions say that they would find there; absent where they need not be asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prospect: Option<MoveProspect>,
    /// The lease as it is now.
    pub lease: HubLease,
    /// The receipt; absent where nothing has moved, or not yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receipt: Option<LeaseReceipt>,
}

/// What a task hub would find at another site.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct MoveProspect {
    /// Log entries that replicas there lack, of the partition that lacks most.
    pub entries_behind: u64,
    /// Activities that workers have now. They finish where they are, and their results count.
    pub activities: u64,
    /// Whether any worker is connected there.
    pub has_workers: bool,
    /// Work in use that no worker there takes: kind, name and version.
    pub without_worker: Vec<String>,
    /// How long the hub stood still when it was handed over last, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_ms: Option<u64>,
}
