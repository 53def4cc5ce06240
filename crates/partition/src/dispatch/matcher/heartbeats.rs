//! Heartbeats of running activities: their progress, and the timeout that detects a hang.
//!
//! The published SDKs tell an activity only its instance and task id, which a later execution uses again. An activity
//! therefore waits while an unwanted one with the same id still sends heartbeats, so that each has one possible sender.

use std::time::Duration;

use engine::id::InstanceId;
use engine::partition::command::ActivityKey;
use engine::partition::view::OpenActivity;

use super::{DeliveryId, Item, Matcher, State, StreamId, Timer, Verdict, Work, WorkName};
use crate::dispatch::activity_status::{ActivityStatus, Selector};

/// How long an activity without a heartbeat timeout gets to notice that it is unwanted.
const STOP_WAIT: Duration = Duration::from_secs(30);
/// How often an activity checks that the earlier one with its id has stopped.
const RECHECK_AFTER: Duration = Duration::from_millis(500);

/// An activity's latest heartbeat. It is kept while the item or that delivery exists.
#[derive(Debug)]
pub(super) struct Heartbeat {
    /// How the sender addressed the activity.
    selector: Selector,
    pub(super) at: Duration,
    /// The delivery that was running, if the matcher knew of one.
    hand_out: Option<DeliveryId>,
    progress: Option<String>,
}

impl Matcher {
    fn activity_item(&self, key: &ActivityKey) -> Option<&Item> {
        self.items.get(&self.find(WorkName::activity(key))?)
    }

    fn heartbeats_of(&self, instance: &str) -> impl Iterator<Item = (&ActivityKey, &Heartbeat)> {
        let first = ActivityKey { instance: instance.into(), ..ActivityKey::default() };
        self.heartbeats.range(first..).take_while(move |(key, _)| key.instance == instance)
    }

    /// Whether a worker still runs the activity, although its item has ended.
    fn is_unwanted(&self, key: &ActivityKey, heartbeat: &Heartbeat) -> bool {
        let out = heartbeat.hand_out.and_then(|id| self.hand_outs.get(&id));
        out.is_some_and(|out| out.timer != Timer::Expired) && self.activity_item(key).is_none()
    }

    /// The sender of a heartbeat, if earlier ones identify it.
    pub(in crate::dispatch) fn heartbeat_sender(
        &self,
        id: &InstanceId,
        selector: &Selector,
    ) -> Option<ActivityKey> {
        let is_unique = matches!(selector, Selector::Task(_));
        let mut known = self.heartbeats_of(id.as_str()).filter(|(_, it)| it.selector == *selector);
        let found = known
            .find(|(key, it)| self.is_unwanted(key, it) || is_unique && self.activity_item(key).is_some());
        found.map(|(key, _)| key.clone())
    }

    /// Without `progress`, the earlier one stays.
    pub(in crate::dispatch) fn record_heartbeat(
        &mut self,
        key: &ActivityKey,
        selector: &Selector,
        progress: Option<String>,
    ) {
        let earlier = self.heartbeats.remove(key);
        let hand_out = match self.activity_item(key).map(|item| item.state) {
            Some(State::Out { hand_out }) => Some(hand_out),
            _ => earlier.as_ref().and_then(|it| it.hand_out),
        };
        if let Some(out) = hand_out.and_then(|id| self.hand_outs.get_mut(&id))
            && out.timer == Timer::Queued
        {
            out.timer = Timer::Running { since: self.now };
        }
        let progress = progress.or_else(|| earlier?.progress);
        self.heartbeats
            .insert(key.clone(), Heartbeat { selector: selector.clone(), at: self.now, hand_out, progress });
    }

    pub(super) fn prune_heartbeats(&mut self) {
        let mut heartbeats = std::mem::take(&mut self.heartbeats);
        heartbeats.retain(|key, it| self.activity_item(key).is_some() || self.is_unwanted(key, it));
        self.heartbeats = heartbeats;
    }

    /// How long a silent worker may still be running this item.
    pub(super) fn stop_wait(&self, item: &Item) -> Duration {
        let name = self.lanes.key(item.lane).map(|(key, _)| key.name.as_str());
        name.and_then(|name| self.limits.heartbeat_timeout(name)).unwrap_or(STOP_WAIT)
    }

    /// Delays a built activity instead of delivering it, if its heartbeats would be taken for those of an unwanted one.
    pub(in crate::dispatch) fn defer_to_predecessor(
        &mut self,
        hand_out: DeliveryId,
        task: i32,
        name: &str,
    ) -> bool {
        if self.heartbeats.is_empty() {
            return false;
        }
        let Some((id, item)) = self.current(hand_out).and_then(|id| Some((id, self.items.get(&id)?))) else {
            return false;
        };
        let is_late = item.offered + self.stop_wait(item).max(STOP_WAIT) <= self.now;
        let earlier = self.heartbeats_of(item.work.name().instance);
        let earlier =
            earlier.filter(|(key, it)| it.selector.matches(task, name) && self.is_unwanted(key, it));
        let earlier = Vec::from_iter(earlier.map(|(key, _)| key.clone()));
        if earlier.is_empty() || is_late {
            earlier.iter().for_each(|key| drop(self.heartbeats.remove(key)));
            return false;
        }
        let due = self.now + RECHECK_AFTER;
        if let Some(item) = self.items.get_mut(&id) {
            (item.state, item.attempts) = (State::Delayed { due }, item.attempts.saturating_sub(1));
            self.delayed.insert((due, id));
        }
        self.free(hand_out);
        true
    }

    /// Checks the heartbeat timeout of a delivery that is assumed to have started at `since`.
    pub(super) fn missed_heartbeat(&self, hand_out: DeliveryId, since: Duration) -> Option<Verdict> {
        let out = self.hand_outs.get(&hand_out)?;
        let timeout = self.limits.heartbeat_timeout(out.quota.as_deref()?)?;
        let Work::Activity { key } = &*out.work else { return None };
        let last = self.heartbeats.get(key).filter(|it| it.hand_out == Some(hand_out)).map(|it| it.at);
        // Other nodes' activities may occupy the worker's threads. That may cause a retry, but never a failure.
        let is_unproven = self.is_shared
            && self.streams.get(&out.stream).is_some_and(|stream| out.sequence >= stream.completed)
            && self.items.get(&out.item).is_some_and(|item| item.timeouts > 0)
            && !self.cancellations.contains_key(&out.item);
        let may_be_queued = last.is_none() && (out.timer == Timer::Queued || is_unproven);
        (!may_be_queued && last.unwrap_or_default().max(since) + timeout <= self.now)
            .then_some(Verdict::Silent(timeout))
    }

    /// What the matcher knows of an activity, and the worker that has it.
    pub(in crate::dispatch) fn activity_status(
        &self,
        open: OpenActivity,
    ) -> (ActivityStatus, Option<StreamId>) {
        let millis_since =
            |at: Duration| u64::try_from(self.now.saturating_sub(at).as_millis()).unwrap_or(u64::MAX);
        let (item, heartbeat) = (self.activity_item(&open.key), self.heartbeats.get(&open.key));
        let out = item.and_then(|item| match item.state {
            State::Out { hand_out } => self.hand_outs.get(&hand_out),
            State::Waiting | State::Delayed { .. } | State::Building { .. } | State::Answered { .. } => None,
        });
        let since = out.and_then(|out| out.out).map(|(_, at)| at).or(item.map(|item| item.offered));
        let status = ActivityStatus {
            task: open.task,
            name: open.name.into(),
            is_cancelled: open.is_cancelled,
            worker: None,
            age_ms: since.map(millis_since),
            heartbeat_age_ms: heartbeat.map(|it| millis_since(it.at)),
            progress: heartbeat.and_then(|it| it.progress.clone()),
            is_repeated: item.is_some_and(|it| it.attempts > 1 || it.losses > 0 || it.timeouts > 0),
            key: open.key,
        };
        (status, out.map(|out| out.stream))
    }
}
