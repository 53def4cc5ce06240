//! The lease record, as stored, sent between nodes and queried (version 1). Field numbers are never
//! reused.
//!
//! A partition's own log, not this record, determines the partition's current owner.

use std::fmt;
use std::time::Duration;

use super::command::LogPosition;
use super::fail_back::FailBack;
use super::unknown_writes::UnknownWrite;
use crate::partition::feed::command::LeaseCause;
use crate::partition::view::OpenWork;
use crate::rows::Row;
use crate::time::{StoredTimestamp, Timestamp};

/// A site and an app, which together select workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseOwner<'a> {
    /// The site.
    pub site: &'a str,
    /// Empty for any app.
    pub app: &'a str,
}

/// Formats as `west/shop`, omitting unnamed parts.
impl fmt::Display for LeaseOwner<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.site, self.app) {
            ("", "") => f.write_str("the site without a name"),
            ("", name) | (name, "") => f.write_str(name),
            (site, app) => write!(f, "{site}/{app}"),
        }
    }
}

/// A hub's app lease: the site and app whose workers run it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Lease {
    /// The task hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The last granted epoch, starting at 1.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// The site that it was granted to.
    #[prost(string, tag = "3")]
    pub owner: String,
    /// When it was granted.
    #[prost(message, required, tag = "4")]
    pub since: StoredTimestamp,
    /// Why it was granted.
    #[prost(enumeration = "LeaseCause", tag = "5")]
    pub cause: i32,
    /// The requester's name.
    #[prost(string, tag = "6")]
    pub by: String,
    /// The move in progress, during which partitions may have either owner.
    #[prost(message, optional, tag = "7")]
    pub moving: Option<LeaseMove>,
    /// The operator-defined policy.
    #[prost(message, required, tag = "8")]
    pub policy: LeasePolicy,
    /// Counts changes of this record, starting at 0.
    #[prost(uint64, tag = "9")]
    pub version: u64,
    /// Since when the owner's site has been unreachable with no eligible replacement.
    #[prost(message, optional, tag = "10")]
    pub unowned_since: Option<StoredTimestamp>,
    /// The owner app. If empty, workers of any app receive work.
    #[prost(string, tag = "11")]
    pub app: String,
    /// A failback that has passed every gate except approval.
    #[prost(message, optional, tag = "12")]
    pub returning: Option<LeaseReturn>,
    /// The app of the last worker seen at an owner site, empty if it named none. Absent before the first worker.
    #[prost(string, optional, tag = "125")]
    pub last_worker_app: Option<String>,
    /// A forced move brought the lease here, and the site has had no worker since.
    #[prost(bool, tag = "126")]
    pub awaits_worker: bool,
}

impl Row for Lease {}

impl Lease {
    /// The hub's owner.
    pub fn lease_owner(&self) -> LeaseOwner<'_> {
        LeaseOwner { site: &self.owner, app: &self.app }
    }

    /// The last issued epoch and its holder. No epoch is issued to two owners.
    pub fn given(&self) -> (u64, LeaseOwner<'_>) {
        let here = (self.epoch, self.lease_owner());
        self.moving.as_ref().map_or(here, |moving| (moving.epoch, moving.lease_owner()))
    }

    /// Whether the policy lets these non-owner workers run some of the hub's activities.
    pub fn runs_activities(&self, site: &str, app: &str) -> bool {
        let LeasePolicy { elsewhere, activities, grants, .. } = &self.policy;
        let may_be_there = |place: &ActivityPlace| match place.rule() {
            PlaceRule::Owner => false,
            PlaceRule::PreferOwner | PlaceRule::EverySite => true,
            PlaceRule::OneSite => place.site == site,
        };
        (self.app.is_empty() || self.app == app)
            && grants.iter().any(|grant| grant.includes(site, app))
            && (!elsewhere.is_empty() || activities.iter().any(may_be_there))
    }

    /// Whether every site runs the hub's work, regardless of the named owner.
    pub fn is_every_sites(&self) -> bool {
        self.policy.is_every_sites()
    }

    /// Whether the lease is moving to a different owner.
    pub fn is_leaving(&self) -> bool {
        self.given().1 != self.lease_owner()
    }
}

/// A failback proposed for approval.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseReturn {
    /// When it was proposed.
    #[prost(message, required, tag = "1")]
    pub since: StoredTimestamp,
    /// When the proposal and any approval of it expire.
    #[prost(message, required, tag = "2")]
    pub expires: StoredTimestamp,
    /// The approver; empty if not yet approved.
    #[prost(string, tag = "3")]
    pub approved_by: String,
}

impl LeaseReturn {
    /// Whether it has not expired.
    pub fn is_open(&self, at: Timestamp) -> bool {
        at < Timestamp::from(self.expires)
    }
}

/// A lease move in progress.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseMove {
    /// The new epoch, higher than all earlier ones.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The target site, which is the owner's after an abort.
    #[prost(string, tag = "2")]
    pub to: String,
    /// Why the move was started.
    #[prost(enumeration = "LeaseCause", tag = "3")]
    pub cause: i32,
    /// The requester's name.
    #[prost(string, tag = "4")]
    pub by: String,
    /// The id by which the requester looks up the outcome.
    #[prost(string, tag = "5")]
    pub operation: String,
    /// When the lease started moving, including superseded moves.
    #[prost(message, required, tag = "6")]
    pub began: StoredTimestamp,
    /// When the move may be aborted for taking too long; never, if absent.
    #[prost(message, optional, tag = "7")]
    pub expires: Option<StoredTimestamp>,
    /// The app; see [`Lease::app`].
    #[prost(string, tag = "8")]
    pub app: String,
    /// Refines the cause. From cluster version 5 on.
    #[prost(enumeration = "super::MoveReason", tag = "125")]
    pub reason: i32,
}

impl LeaseMove {
    /// The move's target.
    pub fn lease_owner(&self) -> LeaseOwner<'_> {
        LeaseOwner { site: &self.to, app: &self.app }
    }
}

/// The receipt of a lease grant.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseChange {
    /// The new epoch.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The previous epoch.
    #[prost(uint64, tag = "2")]
    pub epoch_before: u64,
    /// The previous owner.
    #[prost(string, tag = "3")]
    pub from: String,
    /// The new owner.
    #[prost(string, tag = "4")]
    pub to: String,
    /// Why the lease changed.
    #[prost(enumeration = "LeaseCause", tag = "5")]
    pub cause: i32,
    /// The requester's name.
    #[prost(string, tag = "6")]
    pub by: String,
    /// See [`LeaseMove::operation`].
    #[prost(string, tag = "7")]
    pub operation: String,
    /// See [`LeaseMove::began`].
    #[prost(message, required, tag = "8")]
    pub began: StoredTimestamp,
    /// When every partition had the new epoch.
    #[prost(message, required, tag = "9")]
    pub ended: StoredTimestamp,
    /// See `GrantLease::pause_ms`.
    #[prost(uint64, optional, tag = "10")]
    pub pause_ms: Option<u64>,
    /// The previous owner app.
    #[prost(string, tag = "11")]
    pub from_app: String,
    /// The new owner app.
    #[prost(string, tag = "12")]
    pub to_app: String,
    /// See `GrantLease::open`.
    #[prost(message, optional, tag = "13")]
    pub open: Option<OpenWork>,
    /// Writes of the previous epoch whose callers got an unknown outcome.
    #[prost(message, repeated, tag = "14")]
    pub unsettled: Vec<UnknownWrite>,
    /// See `GrantLease::positions`.
    #[prost(message, repeated, tag = "15")]
    pub positions: Vec<LogPosition>,
    /// Refines the cause. From cluster version 5 on.
    #[prost(enumeration = "super::MoveReason", tag = "125")]
    pub reason: i32,
}

impl Row for LeaseChange {}

impl LeaseChange {
    /// The previous owner.
    pub fn before(&self) -> LeaseOwner<'_> {
        LeaseOwner { site: &self.from, app: &self.from_app }
    }

    /// The new owner.
    pub fn after(&self) -> LeaseOwner<'_> {
        LeaseOwner { site: &self.to, app: &self.to_app }
    }
}

/// The operator-defined policy for a hub's lease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeasePolicy {
    /// The site where the hub should be if there is a choice.
    #[prost(string, optional, tag = "1")]
    pub preferred: Option<String>,
    /// Which workers receive work.
    #[prost(enumeration = "Ownership", tag = "2")]
    pub ownership: i32,
    /// Automatic failover is paused until this time.
    #[prost(message, optional, tag = "3")]
    pub failover_paused_until: Option<StoredTimestamp>,
    /// Names of activities that run at every site; `*` for all. Written by earlier versions; superseded by
    /// `activities`.
    #[prost(string, repeated, tag = "4")]
    pub elsewhere: Vec<String>,
    /// The automatic failback policy; disabled if absent.
    #[prost(message, optional, tag = "5")]
    pub fail_back: Option<FailBack>,
    /// How workers of a non-owner app are treated.
    #[prost(enumeration = "OtherApps", tag = "6")]
    pub other_apps: i32,
    /// Rules for activities that may run outside the owner site.
    #[prost(message, repeated, tag = "7")]
    pub activities: Vec<ActivityPlace>,
    /// Workers that may run activities away from the owner's site, where `activities` lets them.
    #[prost(message, repeated, tag = "8")]
    pub grants: Vec<WorkerGrant>,
    /// Sites that may not receive the lease until an operator allows it.
    #[prost(string, repeated, tag = "9")]
    pub drained: Vec<String>,
    /// The failure timeout of the owner site; 0 uses each node's setting.
    #[prost(uint32, tag = "10")]
    pub silence_ms: u32,
    /// Whether the hub fails over when its owner has no workers. Absent, and so off, for a hub from before cluster version 5.
    #[prost(bool, optional, tag = "125")]
    pub follow_workers: Option<bool>,
}

/// Workers that are trusted with activities away from the owner's site.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct WorkerGrant {
    /// The workers' site; empty for any.
    #[prost(string, tag = "1")]
    pub site: String,
    /// The workers' app; empty for any app that is eligible for the hub's work.
    #[prost(string, tag = "2")]
    pub app: String,
}

impl WorkerGrant {
    /// Whether the grant covers a worker of this site and app.
    pub fn includes(&self, site: &str, app: &str) -> bool {
        (self.site.is_empty() || self.site == site) && (self.app.is_empty() || self.app == app)
    }
}

/// Where activities of one name run.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ActivityPlace {
    /// The activity name, or `*` for all activities without their own rule.
    #[prost(string, tag = "1")]
    pub activity: String,
    /// A [`PlaceRule`].
    #[prost(enumeration = "PlaceRule", tag = "2")]
    pub rule: i32,
    /// The site, if the rule needs one.
    #[prost(string, tag = "3")]
    pub site: String,
}

/// A rule for where activities run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum PlaceRule {
    /// At the owner's site only.
    Owner = 0,
    /// At the owner's site if a worker is free there, else at any.
    PreferOwner = 1,
    /// At every site.
    EverySite = 2,
    /// At one fixed site, regardless of the owner.
    OneSite = 3,
}

impl LeasePolicy {
    /// Whether workers at every site receive work, regardless of the owner.
    pub fn is_every_sites(&self) -> bool {
        self.ownership() == Ownership::EverySite
    }

    /// Whether it has settings that cluster version 1 nodes would drop.
    pub(crate) fn needs_cluster_version_2(&self) -> bool {
        let is_gated = |wanted: &FailBack| wanted.is_approved_first || !wanted.ask.is_empty();
        self.silence_ms > 0
            || !self.grants.is_empty()
            || !self.drained.is_empty()
            || self.fail_back.as_ref().is_some_and(is_gated)
    }

    /// Whether automatic failover is enabled at `at`.
    pub fn fails_over(&self, at: Timestamp) -> bool {
        self.failover_paused_until.is_none_or(|until| Timestamp::from(until) <= at)
    }

    /// The failure timeout of the owner site, if the policy sets one.
    pub fn silence_max(&self) -> Option<Duration> {
        (self.silence_ms > 0).then(|| Duration::from_millis(self.silence_ms.into()))
    }

    /// The rule for activities of this name, and its site if it has one.
    pub fn place_of(&self, activity: &str) -> (PlaceRule, &str) {
        let named = |name: &str| self.activities.iter().find(|place| place.activity == name);
        if let Some(place) = named(activity).or_else(|| named("*")) {
            return (place.rule(), &place.site);
        }
        let runs_anywhere = self.elsewhere.iter().any(|name| name == activity || name == "*");
        (if runs_anywhere { PlaceRule::EverySite } else { PlaceRule::Owner }, "")
    }
}

/// How workers of a non-owner app are treated. They receive no work either way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum OtherApps {
    /// They are rejected with a reason.
    Refused = 0,
    /// They are connected and wait, so that the hub can be handed over to them.
    StandBy = 1,
}

/// Which workers receive a hub's work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Ownership {
    /// Only workers of the owner site and app.
    OneSite = 0,
    /// Workers of the owner app at every site that is not drained.
    EverySite = 1,
}
