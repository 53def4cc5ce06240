//! Delivers a work item, from a granted slot to the bytes on the worker's stream.

pub(super) mod backlog;
pub(super) mod batch_size_limits;
pub(super) mod route;

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use engine::partition::command::Command;
use engine::partition::view::TurnBudget;
use runtime::observe::codes::{self, Code};

use self::backlog::Reading;
use self::route::Route;
use super::Dispatch;
use crate::dispatch::lanes::StreamId;
use crate::dispatch::matcher::{Assignment, Verdict};
use crate::dispatch::offer::{Kind, PerKind, Work};
use crate::dispatch::size::is_near_limit;
use crate::dispatch::token::TokenRef;
use crate::dispatch::work_item::{self, Encoded, Item, Past};

/// Items whose last worker is remembered until they are marked as stuck.
const LAST_ATTEMPTS_MAX: usize = 1_000;

/// A worker's free slot, reserved for one item. Dropping it unused requeues the item.
#[derive(Debug)]
pub struct Grant {
    pub(super) dispatch: Dispatch,
    pub(super) assignment: Assignment,
    /// `None`: the worker has gone, or dispatch is closed.
    pub(super) route: Option<Arc<Route>>,
    /// The hub's work item limit.
    pub(super) hub_limit: usize,
    pub(super) open: bool,
}

impl Grant {
    /// The work to build.
    pub fn work(&self) -> Arc<Work> {
        Arc::clone(&self.assignment.work)
    }

    fn bytes_max(&self) -> usize {
        self.route.as_ref().map_or(self.hub_limit, |route| route.size.bytes(self.hub_limit))
    }

    /// The size up to which a turn is filled.
    pub fn turn_budget(&self) -> TurnBudget {
        let streams = self.route.as_ref().is_some_and(|route| route.size.streams_history);
        let item = self.bytes_max();
        let history = if streams { work_item::STREAMED_PAST_BYTES_MIN } else { item };
        let omits_inputs = !streams && self.route.as_ref().is_some_and(|route| route.ignores_past_inputs);
        TurnBudget { item, history, omits_inputs, events: self.dispatch.0.options.item_bytes_max }
    }

    /// Asks its partition to build the work.
    pub(super) fn claim(self) {
        let dispatch = self.dispatch.clone();
        dispatch.0.claims.claim(self.assignment.partition, self);
    }

    /// Call before building the work. `None` if the worker is backlogged; the grant is then claimed again later.
    pub fn when_read(self) -> Option<Self> {
        let Some(route) = self.route.as_ref().filter(|route| !route.has_capacity()).cloned() else {
            return Some(self);
        };
        route.admit(self)
    }

    /// Sends the work to the worker. If the item is too large or has failed too often, returns a command for the
    /// partition to propose instead.
    #[must_use = "an item that is not handed out must be marked as stuck"]
    pub fn deliver(mut self, mut item: Item) -> Option<Command> {
        self.open = false;
        let shell = &self.dispatch.0;
        if let Some(verdict) = self.assignment.verdict {
            return Some(self.fail(&item, verdict));
        }
        let attempt = self.assignment.attempt;
        if attempt > shell.options.attempts_max {
            let reason = self.name_worker(work_item::failed_too_often(attempt - 1), &self.last_worker());
            return Some(self.refuse(&item, &codes::REDELIVERED_TOO_OFTEN, reason));
        }
        let bytes_max = self.bytes_max();
        if let Item::Batch(batch, epoch) = &mut item {
            work_item::shorten(batch, bytes_max);
            let mut inner = self.dispatch.lock();
            if inner.matcher.bind_batch(self.assignment.hand_out, batch, *epoch) {
                self.dispatch.unlock(inner);
                return None;
            }
            let ready = inner.batch_size_limits.take(&self.assignment.work, batch.operations.len());
            let taken = inner.matcher.size_batch(self.assignment.hand_out, ready);
            drop(inner);
            batch.operations.truncate(taken);
        }
        let token = item.token(shell.hub, &self.assignment);
        let mut past = self.route.as_ref().map_or(Past::Inline, |route| route.past);
        if let Item::Turn(turn, _) = &item {
            past = past.choose(turn, self.assignment.is_cached, self.assignment.turns_held);
        }
        let (bytes, size) = match item.encode(&token.sign(&shell.key), (past, bytes_max), &shell.counts) {
            Encoded::Bytes(bytes, size) => (bytes, size),
            Encoded::TooLarge { bytes } => {
                if self.route.is_none() {
                    // Its worker's limit is unknown, so the item is requeued.
                    self.open = true;
                    return None;
                }
                let size = item.size(bytes, past);
                if self.dispatch.change(|matcher| matcher.reroute_large(self.assignment.hand_out, size)) {
                    return None;
                }
                let reason = self.name_worker(work_item::too_large(bytes, bytes_max), self.worker());
                let stuck = self.refuse(&item, &codes::WORK_ITEM_TOO_LARGE, reason);
                return Some(item.fail_large_call(bytes, bytes_max).unwrap_or(stuck));
            }
        };
        if attempt == shell.options.attempts_max {
            self.record_last_attempt();
        }
        self.warn_if_large(token.instance, size);
        if let (true, Some(route)) = (self.hand_out(&item, &token, past), &self.route) {
            route.send(bytes);
        }
        None
    }

    fn worker(&self) -> &str {
        self.route.as_ref().map_or("", |route| &route.label)
    }

    fn record_last_attempt(&self) {
        let mut inner = self.dispatch.lock();
        inner.last_attempts.truncate(LAST_ATTEMPTS_MAX - 1);
        inner.last_attempts.push_front((self.work(), self.worker().to_owned()));
    }

    fn last_worker(&self) -> String {
        let inner = self.dispatch.lock();
        let found = inner.last_attempts.iter().find(|(work, _)| *work == self.assignment.work);
        found.map(|(_, worker)| worker.clone()).unwrap_or_default()
    }

    /// An activity's reason is for its orchestration, not for an operator.
    fn name_worker(&self, reason: String, worker: &str) -> String {
        if worker.is_empty() || self.assignment.work.kind() == Kind::Activity {
            return reason;
        }
        format!("{reason} [worker {worker}]")
    }

    fn warn_if_large(&self, instance: &str, bytes: usize) {
        let (code, limit) = (&codes::NEAR_SIZE_LIMIT, self.bytes_max());
        let can_grow = self.assignment.work.kind() != Kind::Activity;
        if can_grow
            && is_near_limit(bytes as u64, limit as u64)
            && self.dispatch.lock().matcher.note_large(instance)
        {
            tracing::warn!(code = code.id, instance, bytes, limit, "{}", code.title);
        }
    }

    /// Marks the item as sent. `false` if it is no longer wanted.
    fn hand_out(&self, item: &Item, token: &TokenRef<'_>, past: Past) -> bool {
        let Assignment { hand_out, work, attempt, .. } = &self.assignment;
        let measure = &self.dispatch.0.measure;
        let now = measure.clock.monotonic();
        let (mut wanted, mut waited) = (false, None);
        self.dispatch.change(|matcher| {
            matcher.it_is(now);
            if let Item::Activity(activity, _) = item
                && matcher.defer_to_predecessor(*hand_out, activity.task, &activity.name)
            {
                return;
            }
            (wanted, waited) = (matcher.deliver(*hand_out, token.epoch), matcher.waited(*hand_out));
            if work.kind() == Kind::Turn {
                matcher.keeps(*hand_out, past);
            }
        });
        // Later attempts also waited for reasons other than a lack of workers.
        if let (Kind::Activity, 1, Some(waited)) = (work.kind(), attempt, waited) {
            measure.metrics.activity_wait_seconds.observe(waited.as_secs_f64());
        }
        if wanted && let Some(tracer) = &measure.tracer {
            tracer.delivered(item, &token.to_token(), waited.unwrap_or_default());
        }
        wanted
    }

    /// Reports that the work no longer exists. The slot goes to the next item.
    pub fn nothing(mut self) {
        self.open = false;
        self.dispatch.change(|matcher| matcher.nothing(self.assignment.hand_out));
    }

    fn fail(&self, item: &Item, verdict: Verdict) -> Command {
        let reason = match verdict {
            Verdict::TimedOut(timeout) => work_item::timed_out(timeout),
            Verdict::Silent(timeout) => work_item::silent(timeout),
            Verdict::Cancelled => {
                self.dispatch.change(|matcher| matcher.nothing(self.assignment.hand_out));
                // The partition records the client's reason.
                return item.mark_stuck(String::new());
            }
        };
        self.refuse(item, &codes::ACTIVITY_TIMED_OUT, reason)
    }

    fn refuse(&self, item: &Item, code: &Code, reason: String) -> Command {
        let instance = item.token(self.dispatch.0.hub, &self.assignment).instance;
        tracing::warn!(code = code.id, %instance, reason, "work item cannot be delivered to any worker");
        self.dispatch.change(|matcher| matcher.nothing(self.assignment.hand_out));
        item.mark_stuck(reason)
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        if self.open {
            self.dispatch.change(|matcher| matcher.give_up(self.assignment.hand_out));
        }
    }
}

/// One worker's encoded work items. Dropping it disconnects the worker.
#[derive(Debug)]
pub struct WorkerStream {
    pub(super) dispatch: Dispatch,
    pub(super) id: StreamId,
    pub(super) route: Arc<Route>,
}

impl WorkerStream {
    /// The next encoded `WorkItem`; `None` once dispatch is closed.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        self.route.poll_next(context)
    }

    /// The deliveries to which the worker has not responded.
    pub fn unanswered(&self) -> PerKind<u32> {
        self.dispatch.lock().matcher.used_slots(self.id)
    }

    /// Its worker's slots.
    pub fn slots(&self) -> Slots {
        Slots { dispatch: self.dispatch.clone(), id: self.id, route: Arc::clone(&self.route) }
    }
}

/// Changes how many items a connected worker may have at once.
#[derive(Debug, Clone)]
pub struct Slots {
    dispatch: Dispatch,
    id: StreamId,
    route: Arc<Route>,
}

impl Slots {
    /// The slots that hold a delivery.
    pub fn used(&self) -> PerKind<u32> {
        self.dispatch.lock().matcher.used_slots(self.id)
    }

    /// Whether the worker receives work. `false` if dispatch was closed at or after its connection.
    pub fn are_served(&self) -> bool {
        self.dispatch.lock().routes.contains_key(&self.id)
    }

    /// Sets the read state that the worker's node reported.
    pub fn is(&self, reading: Reading) {
        self.route.set_reading(reading);
    }

    /// Ends deliveries and reassigns the worker's turns. It keeps its other items until its stream is dropped.
    pub fn detach(&self) {
        self.dispatch.change(|matcher| matcher.detach(self.id));
    }

    /// Sets the slot limits. The caller must not exceed those that the worker connected with, or is allowed.
    pub fn set(&self, slots: PerKind<u32>) {
        self.dispatch.change(|matcher| matcher.resize(self.id, slots));
    }
}

impl Drop for WorkerStream {
    fn drop(&mut self) {
        self.dispatch.disconnect(self.id);
        self.route.close();
        self.dispatch.0.worker_changes.send_replace(());
    }
}
