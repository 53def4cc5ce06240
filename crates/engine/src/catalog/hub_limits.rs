//! Limits that operators set on a task hub's work. The catalog stores them, and dispatch enforces them.

use std::time::Duration;

use super::{AdminOp, AuditText, HubSubscriptions, Refusal, Reply, RetentionPeriod, State};
use crate::limits::NAME_BYTES_MAX;
use crate::rows::Loaded;

/// First cluster version with hub limits and the peer messages that enforce them.
pub const LIMITS_SINCE: u32 = 5;
/// First cluster version with [`ActivityLimit::after_backup`].
pub const AFTER_BACKUP_SINCE: u32 = 7;
/// First cluster version with [`HubLimits::fair_by_tag`] and [`HubLimits::priority_by_tag`].
pub(super) const FAIRNESS_SINCE: u32 = 7;
/// Activities with limits per task hub.
pub const LIMITED_ACTIVITIES_MAX: usize = 100;

/// First cluster version in which a hub has its own retention and subscriptions.
pub const HUB_SETTINGS_SINCE: u32 = 7;

/// The limits and settings of one task hub.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HubLimits {
    /// Counts changes, so that a node can ignore an outdated copy.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// Ordered by name.
    #[prost(message, repeated, tag = "2")]
    pub activities: Vec<ActivityLimit>,
    /// Largest work item for workers whose own limit is unknown.
    #[prost(uint32, optional, tag = "3")]
    pub item_bytes_max: Option<u32>,
    /// Overrides `hubs.id_reuse_policy`.
    #[prost(enumeration = "IdReuse", tag = "200")]
    pub id_reuse: i32,
    /// Non-determinism holds an instance instead of failing it. From cluster version 6.
    #[prost(bool, tag = "201")]
    pub holds: bool,
    /// Overrides `hubs.retention`. From cluster version 7.
    #[prost(message, optional, tag = "30")]
    pub retention: Option<RetentionPeriod>,
    /// Absent if the hub never had one; see [`Self::subscriptions_of`]. From cluster version 7.
    #[prost(message, optional, tag = "31")]
    pub subscriptions: Option<HubSubscriptions>,
    /// The tag whose values share the workers equally, or empty. From cluster version 7.
    #[prost(string, tag = "206")]
    pub fair_by_tag: String,
    /// The tag whose value is a priority, or empty. From cluster version 7.
    #[prost(string, tag = "207")]
    pub priority_by_tag: String,
}

/// A hub's policy for a start with the id of a finished instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum IdReuse {
    /// Each node's setting applies.
    Inherit = 0,
    /// Reject the start.
    Reject = 1,
    /// Replace the finished instance.
    ReplaceFinished = 2,
}

/// Cluster-wide limits on all versions of one activity.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ActivityLimit {
    /// The activity's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Executions in flight at once.
    #[prost(uint32, optional, tag = "2")]
    pub max_concurrent: Option<u32>,
    /// How fast executions may start.
    #[prost(message, optional, tag = "3")]
    pub rate: Option<Rate>,
    /// Overrides `work.activity_timeout`.
    #[prost(uint64, optional, tag = "4")]
    pub timeout_ms: Option<u64>,
    /// An execution starts only once the entry that scheduled it is restorable. Only a change holds `Some(false)`.
    #[prost(bool, optional, tag = "20")]
    pub after_backup: Option<bool>,
    /// The longest time between the heartbeats of an execution. From cluster version 7.
    #[prost(uint64, optional, tag = "25")]
    pub heartbeat_timeout_ms: Option<u64>,
}

/// A number of evenly spaced starts per period.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Rate {
    /// Starts per period.
    #[prost(uint32, tag = "1")]
    pub starts: u32,
    /// Length of the period.
    #[prost(uint32, tag = "2")]
    pub seconds: u32,
}

impl Rate {
    /// Time between two starts.
    pub fn interval(self) -> Duration {
        Duration::from_secs(self.seconds.into()) / self.starts.max(1)
    }
}

/// Changes a hub's limits. Absent values are kept.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetLimits {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub hub: String,
    /// The activity and its new limits.
    #[prost(message, optional, tag = "2")]
    pub activity: Option<ActivityLimit>,
    /// See [`HubLimits::item_bytes_max`].
    #[prost(uint32, optional, tag = "3")]
    pub item_bytes_max: Option<u32>,
    /// First removes the activity's limits or, without an activity, the work item limit.
    #[prost(bool, tag = "4")]
    pub clear: bool,
    /// See [`HubLimits::id_reuse`]. `clear` does not affect it.
    #[prost(enumeration = "IdReuse", optional, tag = "200")]
    pub id_reuse: Option<i32>,
    /// See [`HubLimits::holds`]. `clear` does not affect it.
    #[prost(bool, optional, tag = "201")]
    pub holds: Option<bool>,
    /// See [`HubLimits::fair_by_tag`]. `clear` does not affect it.
    #[prost(string, optional, tag = "206")]
    pub fair_by_tag: Option<String>,
    /// See [`HubLimits::priority_by_tag`]. `clear` does not affect it.
    #[prost(string, optional, tag = "207")]
    pub priority_by_tag: Option<String>,
}

impl HubLimits {
    /// `None` if limits were never set, so that such a hub is encoded as in cluster version 4.
    pub fn if_set(&self) -> Option<Self> {
        (self.version > 0).then(|| self.clone())
    }

    /// Whether it needs [`HUB_SETTINGS_SINCE`].
    pub fn has_settings(&self) -> bool {
        self.retention.is_some()
            || self.subscriptions.is_some()
            || self.orders_by_tags()
            || self.activities.iter().any(|it| it.heartbeat_timeout_ms.is_some())
    }

    /// Whether tags decide the order of its work.
    pub fn orders_by_tags(&self) -> bool {
        !(self.fair_by_tag.is_empty() && self.priority_by_tag.is_empty())
    }

    /// The names of the activities that wait for the backup.
    pub fn after_backup(&self) -> impl Iterator<Item = &str> {
        self.activities.iter().filter(|it| it.after_backup()).map(|it| it.name.as_str())
    }

    /// The limits after a command, or `None` if they would be invalid.
    pub fn after(&self, command: &SetLimits) -> Option<Self> {
        let mut next = self.clone();
        match &command.activity {
            Some(change) if !(1..=NAME_BYTES_MAX).contains(&change.name.len()) => return None,
            Some(change) => next.merge(change, command.clear),
            None if command.clear => next.item_bytes_max = None,
            None => {}
        }
        next.item_bytes_max = command.item_bytes_max.or(next.item_bytes_max);
        next.id_reuse = command.id_reuse.unwrap_or(next.id_reuse);
        next.holds = command.holds.unwrap_or(next.holds);
        next.fair_by_tag = command.fair_by_tag.clone().unwrap_or(next.fair_by_tag);
        next.priority_by_tag = command.priority_by_tag.clone().unwrap_or(next.priority_by_tag);
        next.version += u64::from(next != *self);
        (next.activities.len() <= LIMITED_ACTIVITIES_MAX).then_some(next)
    }

    fn merge(&mut self, change: &ActivityLimit, clear: bool) {
        let found = self.activities.binary_search_by(|limit| limit.name.cmp(&change.name));
        let old =
            found.ok().map(|index| self.activities.remove(index)).filter(|_| !clear).unwrap_or_default();
        let merged = ActivityLimit {
            name: change.name.clone(),
            max_concurrent: change.max_concurrent.or(old.max_concurrent),
            rate: change.rate.or(old.rate),
            timeout_ms: change.timeout_ms.or(old.timeout_ms),
            heartbeat_timeout_ms: change.heartbeat_timeout_ms.or(old.heartbeat_timeout_ms),
            after_backup: change.after_backup.or(old.after_backup).filter(|is_on| *is_on),
        };
        if merged != (ActivityLimit { name: change.name.clone(), ..ActivityLimit::default() }) {
            let (Ok(index) | Err(index)) = found;
            self.activities.insert(index, merged);
        }
    }
}

impl SetLimits {
    /// Operation, target and detail of the audit event. They are hashed into the audit chain and never change.
    pub(super) fn audit_text(&self) -> AuditText {
        let activity = self.activity.as_ref();
        let id_reuse = match self.id_reuse() {
            IdReuse::Inherit => "inherit",
            IdReuse::Reject => "reject",
            IdReuse::ReplaceFinished => "replace_finished",
        };
        let parts = [
            activity.map(|it| format!("activity {}", it.name)),
            self.clear.then(|| "clear".to_owned()),
            activity.and_then(|it| it.max_concurrent).map(|count| format!("max-concurrent {count}")),
            activity.and_then(|it| it.rate).map(|rate| format!("rate {}/{}s", rate.starts, rate.seconds)),
            activity.and_then(|it| it.timeout_ms).map(|millis| format!("timeout {millis}ms")),
            activity.and_then(|it| it.after_backup).map(|is_on| format!("after-backup {is_on}")),
            activity
                .and_then(|it| it.heartbeat_timeout_ms)
                .map(|millis| format!("heartbeat-timeout {millis}ms")),
            self.fair_by_tag.as_ref().map(|tag| format!("fair-by-tag \"{tag}\"")),
            self.priority_by_tag.as_ref().map(|tag| format!("priority-by-tag \"{tag}\"")),
            self.item_bytes_max.map(|bytes| format!("max-work-item {bytes}B")),
            self.id_reuse.map(|_| format!("id-reuse-policy {id_reuse}")),
            self.holds.map(|holds| format!("on-nondeterminism {}", if holds { "hold" } else { "fail" })),
        ];
        let operation = match self.id_reuse.map(|_| self.id_reuse()) {
            None if self.holds.is_some() => AdminOp::SetHolding,
            None => AdminOp::SetLimits,
            Some(IdReuse::Inherit | IdReuse::Reject) => AdminOp::SetIdReuse,
            Some(IdReuse::ReplaceFinished) => AdminOp::ReplaceFinished,
        };
        (operation, self.hub.clone(), parts.into_iter().flatten().collect::<Vec<_>>().join(" "))
    }
}

impl State<'_> {
    pub(super) fn set_limits(&mut self, command: &SetLimits) -> Loaded<Reply> {
        self.change_limits(&command.hub, |before| before.after(command))
    }

    /// Stores what `change` makes of a hub's limits. It returns `None` for an invalid command.
    pub(super) fn change_limits(
        &mut self,
        hub: &str,
        change: impl FnOnce(&HubLimits) -> Option<HubLimits>,
    ) -> Loaded<Reply> {
        let Some(mut row) = self.row(hub)? else { return Ok(Reply::Refused(Refusal::NotFound)) };
        if row.deleted.is_some() {
            return Ok(Reply::Refused(Refusal::Deleted));
        }
        let before = row.limits.clone().unwrap_or_default();
        let Some(after) = change(&before) else { return Ok(Reply::Refused(Refusal::Invalid)) };
        if after == before {
            return Ok(Reply::Unchanged(row.view()));
        }
        if after.after_backup().count() > before.after_backup().count() {
            let Some(backup) = row.backup.as_mut().filter(|it| it.is_enabled()) else {
                return Ok(Reply::Refused(Refusal::BackupMissing));
            };
            (backup.generation, backup.limits_version) = (self.next_backup_generation(), after.version);
        }
        row.limits = Some(after);
        self.store(&row)?;
        Ok(Reply::Done(row.view()))
    }
}
