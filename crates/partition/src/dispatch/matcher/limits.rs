//! Enforces this node's share of the hub's limits. `quota` decides the shares.
//!
//! An exhausted quota blocks its lanes, so limited work holds no worker slot while it waits. Quotas are
//! refreshed only while such work exists.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{ActivityLimit, HubLimits};
use engine::id::NodeId;
use runtime::transport::frame::{Quota, Quotas};

use super::{LaneId, Matcher, Timer};
use crate::dispatch::quota::{Coordinator, ISOLATION, Ledger, PERMIT_LEASE};
use crate::dispatch::tenancy::OrderingTags;

/// How long a peak of demand is reported, so that sequential activities need not wait for permits.
const PEAK_FOR: Duration = Duration::from_secs(1);
/// How long reports continue without demand, to return the permits.
const IDLE_AFTER: Duration = Duration::from_secs(2);
/// When an unanswered request is replaced.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// This node's part of one limit.
#[derive(Debug, Default)]
struct Share {
    limit: ActivityLimit,
    running: u32,
    permits: u32,
    starts: u32,
    peak: u32,
    peak_until: Duration,
    /// Rotates the lane that is served first.
    served: usize,
}

impl Share {
    fn is_exhausted(&self) -> bool {
        self.limit.max_concurrent.is_some_and(|max| self.running >= self.permits.min(max))
            || self.limit.rate.is_some() && self.starts == 0
    }

    fn is_throttled(&self) -> bool {
        self.limit.max_concurrent.is_some() || self.limit.rate.is_some()
    }

    fn note_demand(&mut self, demand: u32, now: Duration) {
        if demand >= self.peak || now >= self.peak_until {
            (self.peak, self.peak_until) = (demand, now + PEAK_FOR);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Limits {
    pub(super) version: u64,
    item_bytes_max: Option<u32>,
    shares: BTreeMap<Arc<str>, Share>,
    coordinator: Coordinator,
    ledger: Ledger,
    /// Set while quotas are being refreshed.
    active_until: Option<Duration>,
    permits_until: Duration,
    /// Number and time of the request that awaits its reply.
    request: Option<(u64, Duration)>,
}

impl Limits {
    pub(super) fn is_active(&self) -> bool {
        self.active_until.is_some()
    }

    pub(super) fn activate(&mut self, now: Duration) {
        self.active_until = Some(now + IDLE_AFTER);
    }

    pub(super) fn timeout(&self, name: &str) -> Option<Duration> {
        self.shares.get(name)?.limit.timeout_ms.map(Duration::from_millis)
    }

    pub(super) fn heartbeat_timeout(&self, name: &str) -> Option<Duration> {
        self.shares.get(name)?.limit.heartbeat_timeout_ms.map(Duration::from_millis)
    }
}

impl Matcher {
    /// Applies a hub's limits, also to running activities, unless newer ones are in force.
    pub(in crate::dispatch) fn set_limits(&mut self, limits: &HubLimits) {
        if limits.version <= self.limits.version {
            return;
        }
        self.set_ordering_tags(OrderingTags::of(limits));
        self.change_backup_rule(|matcher| {
            (matcher.limits.version, matcher.limits.item_bytes_max) = (limits.version, limits.item_bytes_max);
            matcher.after_backup.names = limits.after_backup().map(str::to_owned).collect();
        });
        let before: Vec<Arc<str>> = self.limits.shares.keys().cloned().collect();
        let is_kept = |name: &str| name == ISOLATION || limits.activities.iter().any(|it| it.name == name);
        self.limits.shares.retain(|name, _| is_kept(name));
        limits.activities.iter().for_each(|limit| self.add_limit(limit.clone()));
        for out in self.hand_outs.values_mut().filter(|out| out.timer != Timer::Expired) {
            out.quota.take_if(|name| !is_kept(name));
            let lane = self.items.get(&out.item).and_then(|item| self.lanes.key(item.lane));
            if let Some(name) = lane.and_then(|(key, _)| key.activity()).filter(|_| out.quota.is_none())
                && let Some(share) = self.limits.shares.get_mut(name)
            {
                share.running += 1;
                out.quota = Some(name.into());
            }
        }
        for name in before {
            if !is_kept(&name) {
                self.limits.ledger.forget(&name);
            }
            self.update_quota(&name);
            self.match_quota(&name);
        }
        self.limits.activate(self.now);
    }

    pub(super) fn add_limit(&mut self, limit: ActivityLimit) {
        let name: Arc<str> = limit.name.as_str().into();
        let share = self.limits.shares.entry(Arc::clone(&name)).or_default();
        if share.limit.rate != limit.rate {
            share.starts = 0;
        }
        share.limit = limit;
        self.update_quota(&name);
    }

    /// The work item limit for workers that have none of their own.
    pub(in crate::dispatch) fn item_bytes_max(&self) -> usize {
        self.limits.item_bytes_max.map_or(self.options.item_bytes_max, |bytes| bytes as usize)
    }

    /// Whether any activity can time out.
    pub(in crate::dispatch) fn has_timeouts(&self) -> bool {
        self.options.activity_max.is_some()
            || self
                .limits
                .shares
                .values()
                .any(|it| it.limit.timeout_ms.or(it.limit.heartbeat_timeout_ms).is_some())
    }

    /// `is_shared`: other nodes dispatch to the hub's workers too.
    pub(in crate::dispatch) fn set_coordinator(&mut self, coordinator: Coordinator, is_shared: bool) {
        self.is_shared = is_shared;
        if std::mem::replace(&mut self.limits.coordinator, coordinator) != coordinator {
            (self.limits.ledger, self.limits.request) = (Ledger::taking_over(self.now), None);
        }
    }

    /// The name of the limit on a lane's activities.
    pub(super) fn quota_of(&self, lane: LaneId) -> Option<Arc<str>> {
        if self.limits.version == 0 {
            return None;
        }
        let name = self.lanes.key(lane)?.0.activity()?;
        self.limits.shares.get_key_value(name).map(|(name, _)| Arc::clone(name))
    }

    pub(super) fn acquire(&mut self, name: &str) {
        if let Some(share) = self.limits.shares.get_mut(name) {
            share.running += 1;
            share.starts = share.starts.saturating_sub(1);
            share.note_demand(share.running, self.now);
        }
        self.update_quota(name);
    }

    /// Must be followed by [`Self::match_quota`].
    pub(super) fn release(&mut self, name: &str) {
        if let Some(share) = self.limits.shares.get_mut(name) {
            share.running -= 1;
        }
        self.update_quota(name);
    }

    fn update_quota(&mut self, name: &str) {
        self.lanes.set_exhausted(name, self.limits.shares.get(name).is_some_and(Share::is_exhausted));
    }

    /// Assigns a quota's waiting items to free workers. Its lanes take turns.
    pub(super) fn match_quota(&mut self, name: &str) {
        let mut lanes = self.lanes.of_quota(name);
        let served = self.limits.shares.get(name).map_or(0, |share| share.served);
        let first = served.checked_rem(lanes.len()).unwrap_or(0);
        lanes.rotate_left(first);
        let assigned = self.actions.len();
        while !lanes.is_empty() {
            lanes.retain(|lane| self.match_next(*lane).is_some());
        }
        if let Some(share) = self.limits.shares.get_mut(name) {
            share.served = served.wrapping_add(self.actions.len() - assigned);
        }
    }

    fn match_next(&mut self, lane: LaneId) -> Option<()> {
        if self.lanes.length(lane) == 0 {
            return None;
        }
        let stream = self.lanes.worker_for(lane, None)?;
        let item = self.lanes.pop(lane)?;
        self.assign(item, stream);
        Some(())
    }

    /// Renews quotas from the local ledger, and drops expired permits.
    pub(super) fn refresh_quotas(&mut self) {
        if !self.limits.is_active() {
            return;
        }
        match self.limits.coordinator {
            Coordinator::Standalone | Coordinator::Local => self.refresh_quotas_locally(),
            // Keeps the refresh active while work waits for an unreachable coordinator.
            Coordinator::Remote(_) | Coordinator::Unknown => drop(self.usage()),
        }
        let now = self.now;
        if self.limits.active_until.take_if(|until| *until <= now).is_some() {
            (self.limits.request, self.limits.permits_until) = (None, now);
        }
        if self.limits.permits_until <= now {
            for (name, share) in &mut self.limits.shares {
                (share.permits, share.starts) = (0, 0);
                self.lanes.set_exhausted(name, share.is_exhausted());
            }
        }
    }

    fn refresh_quotas_locally(&mut self) {
        let usage = self.usage();
        let granted = self.grant(None, &usage);
        self.limits.request = None;
        self.apply_quotas(&granted, self.now);
    }

    fn usage(&mut self) -> Vec<Quota> {
        let (mut usage, mut is_needed) = (Vec::new(), false);
        for (name, share) in self.limits.shares.iter_mut().filter(|(_, share)| share.is_throttled()) {
            let lanes = self.lanes.of_quota(name);
            let served = lanes
                .iter()
                .filter(|id| self.lanes.key(**id).is_some_and(|(key, taken)| taken && !key.awaits_backup()));
            let waiting: usize = served.map(|id| self.lanes.length(*id)).sum();
            let waiting = u32::try_from(waiting).unwrap_or(u32::MAX);
            share.note_demand(share.running.saturating_add(waiting), self.now);
            is_needed |= share.peak > 0 || !lanes.is_empty();
            let Share { running, permits, starts, peak: demand, .. } = *share;
            usage.push(Quota { name: name.to_string(), permits, starts, running, waiting, demand });
        }
        if is_needed {
            self.limits.activate(self.now);
        }
        usage
    }

    fn grant(&mut self, node: Option<NodeId>, usage: &[Quota]) -> Vec<Quota> {
        let (Limits { shares, ledger, .. }, now) = (&mut self.limits, self.now);
        usage
            .iter()
            .filter_map(|it| Some(ledger.grant(node, it, &shares.get(it.name.as_str())?.limit, now)))
            .collect()
    }

    fn apply_quotas(&mut self, granted: &[Quota], requested_at: Duration) {
        self.limits.permits_until = requested_at + PERMIT_LEASE;
        for (name, share) in &mut self.limits.shares {
            let quota = granted.iter().find(|quota| quota.name == **name);
            share.permits = quota.map_or(0, |quota| quota.permits);
            share.starts = quota.map_or(0, |quota| share.starts.saturating_add(quota.starts));
            self.lanes.set_exhausted(name, share.is_exhausted());
        }
        granted.iter().for_each(|quota| self.match_quota(&quota.name));
    }

    /// The next request for a remote coordinator, if one is due. The caller fills in the hub.
    pub(in crate::dispatch) fn quota_request(&mut self) -> Option<(NodeId, Quotas)> {
        let Coordinator::Remote(node) = self.limits.coordinator else { return None };
        if !self.limits.is_active() || self.limits.request.is_some_and(|(_, at)| self.now < at + RETRY_AFTER)
        {
            return None;
        }
        let request = self.id();
        self.limits.request = Some((request, self.now));
        Some((node, Quotas { hub: 0, request, quotas: self.usage() }))
    }

    /// Answers another node's request, if this node is the coordinator.
    pub(in crate::dispatch) fn grant_quotas(&mut self, node: NodeId, usage: &Quotas) -> Option<Quotas> {
        (self.limits.coordinator == Coordinator::Local)
            .then(|| Quotas { quotas: self.grant(Some(node), &usage.quotas), ..*usage })
    }

    pub(in crate::dispatch) fn quotas_granted(&mut self, reply: &Quotas) {
        if let Some((_, at)) = self.limits.request.take_if(|(request, _)| *request == reply.request)
            && self.now < at + PERMIT_LEASE
        {
            self.apply_quotas(&reply.quotas, at);
        }
    }
}
