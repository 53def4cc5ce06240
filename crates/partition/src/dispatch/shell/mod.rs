//! Wraps the matcher in a lock and connects it to worker streams. Called by runner threads and gRPC tasks.
//!
//! The lock covers only matcher steps, never encoding, sending or claiming work.

mod activities;
mod after_backup;
mod delivery;
mod limits;
mod takeover;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::catalog::LeasePolicy;
use engine::id::{EntityId, HubId, InstanceId, LeaseEpoch, NodeId, PartitionId};
use engine::partition::command::ActivityKey;
use platform::clock::Clock;
use runtime::observe::metrics::HubMetrics;
use runtime::transport::frame::WORK_BYTES_MAX;
use tokio::sync::Notify;

use self::delivery::batch_size_limits::BatchSizeLimits;
use self::delivery::route::Route;
use super::filter::{Eligibility, Filter, WorkerFilter};
use super::lanes::StreamId;
use super::matcher::{AbandonedItem, Action, Assignment, ItemStatus, Load, Matcher, WorkerCoverage};
use super::offer::{Ended, Kind, Offer, PerKind, Queue, Work, WorkName};
use super::options::Options;
use super::size::SizeLimit;
use super::spans::HubTracer;
use super::token::{Invalid, Task, Token, TokenKey};
use super::work_item::{Counts, Past};
use crate::dispatch::Owner;
pub use delivery::backlog::{BACKLOG_BYTES_MAX, Reading};
pub use delivery::{Grant, Slots, WorkerStream};

/// The dispatcher's requests to partitions. Called from any thread, including the same partition's runner, so
/// implementations must only post to the partition's mailbox.
pub trait Claims: Send + Sync + std::fmt::Debug {
    /// A worker has a free slot for work that was offered: build it and deliver the grant.
    fn claim(&self, partition: PartitionId, grant: Grant);
    /// Asks a partition to offer all outstanding work again, after a full matcher dropped some. Duplicates
    /// are recognised.
    fn refill(&self, partition: PartitionId);
}

/// The work dispatcher of one task hub. Clones share one matcher.
#[derive(Debug, Clone)]
pub struct Dispatch(Arc<Shell>);

#[derive(Debug)]
struct Shell {
    hub: HubId,
    key: TokenKey,
    options: Options,
    claims: Box<dyn Claims>,
    measure: Measure,
    counts: Counts,
    /// Mirrors the matcher, so that completions need not lock it.
    has_timeouts: AtomicBool,
    /// Mirrors the matcher, so that offers need not lock it twice.
    has_ordering_tags: AtomicBool,
    worker_changes: tokio::sync::watch::Sender<()>,
    /// Notified when an activity begins to wait for the backup.
    backup_demand: Notify,
    inner: Mutex<Inner>,
}

/// The dispatcher's clock, metrics and tracing.
#[derive(Debug)]
pub struct Measure {
    /// The time source.
    pub clock: Arc<dyn Clock>,
    /// The hub's metrics.
    pub metrics: HubMetrics,
    /// Notified whenever a [deadline](Dispatch::due) is pending.
    pub alarm: Arc<Notify>,
    /// `None` while tracing is off.
    pub tracer: Option<HubTracer>,
}

#[doc(hidden)]
impl Measure {
    /// An instance whose output is discarded.
    pub fn unseen() -> Self {
        let metrics = runtime::observe::metrics::Metrics::new("test", Duration::ZERO).hub("default");
        Self {
            clock: Arc::new(platform::real::RealClock::new()),
            metrics,
            alarm: Arc::default(),
            tracer: None,
        }
    }
}

#[derive(Debug, Default)]
struct Inner {
    matcher: Matcher,
    batch_size_limits: BatchSizeLimits,
    /// The workers that got the last attempt of recent items.
    last_attempts: VecDeque<(Arc<Work>, String)>,
    routes: BTreeMap<StreamId, Arc<Route>>,
    closed: bool,
}

/// The capabilities that a worker declared when it connected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Worker {
    /// The work that it accepts.
    pub filter: Filter,
    /// Its concurrency limits as sent; 0 means unspecified.
    pub slots: PerKind<i32>,
    /// Its limit across all kinds, or `u32::MAX` for none.
    pub concurrency_max: u32,
    /// The history delivery modes that it supports.
    pub past: Past,
    /// The largest work item that it accepts, if known.
    pub item_bytes_max: Option<u32>,
    /// Its site: that of its node, unless it is allowed to declare another.
    pub site: String,
    /// Its app; empty if unspecified.
    pub app: String,
    /// Describes it in health findings.
    pub label: String,
}

#[doc(hidden)]
impl Worker {
    /// A worker that accepts everything.
    pub fn of_all(slots: PerKind<i32>, site: &str) -> Self {
        let (filter, past) = (Filter::Everything, Past::Inline);
        Self {
            filter,
            slots,
            concurrency_max: u32::MAX,
            past,
            item_bytes_max: None,
            site: site.to_owned(),
            app: String::new(),
            label: String::new(),
        }
    }
}

impl Dispatch {
    /// Creates a hub's dispatcher, which signs tokens with `key`.
    pub fn new(
        hub: HubId,
        key: TokenKey,
        options: Options,
        claims: Box<dyn Claims>,
        measure: Measure,
    ) -> Self {
        let inner = Inner { matcher: Matcher::new(options), ..Inner::default() };
        Self(Arc::new(Shell {
            hub,
            key,
            options,
            claims,
            measure,
            counts: Counts::default(),
            has_timeouts: AtomicBool::new(options.activity_max.is_some()),
            has_ordering_tags: AtomicBool::new(false),
            worker_changes: tokio::sync::watch::Sender::new(()),
            backup_demand: Notify::new(),
            inner: Mutex::new(inner),
        }))
    }

    /// The node's clock.
    pub fn clock(&self) -> &dyn Clock {
        &*self.0.measure.clock
    }

    /// Records the hub's spans, if tracing is on.
    pub fn tracer(&self) -> Option<&HubTracer> {
        self.0.measure.tracer.as_ref()
    }

    /// Offers work. If a worker is free, returns a grant for the caller to build and deliver.
    pub fn offer(&self, offer: Offer) -> Option<Grant> {
        let now = self.0.measure.clock.monotonic();
        let mut inner = self.lock();
        inner.matcher.it_is(now);
        inner.matcher.offer(offer);
        // An offer can only cause its own assignment.
        let grant = inner.matcher.take_assignment().map(|assignment| self.grant(&inner, assignment));
        self.unlock(inner);
        grant
    }

    /// A turn's completion was applied; called before that entry's effects are performed. An accepted
    /// turn is offered again by its partition if the inbox holds anything.
    pub fn turn_ended(&self, _partition: PartitionId, instance: &InstanceId, ended: Ended) {
        self.change(|matcher| matcher.ended(WorkName::turn(instance), ended));
    }

    /// An activity's completion was applied.
    pub fn activity_ended(&self, key: &ActivityKey, ended: Ended) {
        self.change(|matcher| matcher.ended(WorkName::activity(key), ended));
    }

    /// An entity batch's completion was applied. An accepted one is followed by another offer if the
    /// mailbox holds anything.
    pub fn batch_ended(&self, entity: &EntityId, ended: Ended) {
        self.change(|matcher| matcher.ended(WorkName::batch(entity.as_instance()), ended));
    }

    /// Records the new owner from a partition's log.
    pub fn owned_by(&self, partition: PartitionId, owner: Owner) {
        self.change(|matcher| matcher.owned_by(partition, owner));
    }

    /// A partition's last reported lease epoch.
    pub fn lease_epoch(&self, partition: PartitionId) -> Option<LeaseEpoch> {
        self.lock().matcher.lease_epoch(partition)
    }

    /// Sets which work non-owner workers may take. `site` is this node's.
    pub fn allow(&self, policy: &LeasePolicy, site: &str) {
        self.change(|matcher| {
            matcher.locate(site);
            matcher.allow(policy);
        });
    }

    /// Whether any of these workers is connected, to this node or through another.
    pub fn has_workers_of(&self, owner: &WorkerFilter) -> bool {
        self.lock().matcher.lanes().has_workers_of(owner)
    }

    /// The number of waiting or running items that workers at a site may take.
    pub fn open_at(&self, site: &str) -> PerKind<usize> {
        self.lock().matcher.lanes().open_at(site)
    }

    /// How many workers of each site and app are connected, to this node or through another.
    pub fn worker_groups(&self) -> BTreeMap<(String, String), usize> {
        self.lock().matcher.lanes().worker_groups()
    }

    /// Compares the filters of standby workers with those of the owner.
    pub fn standby_gaps(&self, lease: &engine::catalog::Lease) -> super::StandbyGaps {
        super::standby::gaps(lease, self.lock().matcher.lanes().takers())
    }

    /// Reports whether another site's workers could run a partition's work.
    pub fn judge(&self, partition: PartitionId, coverage: &mut WorkerCoverage) {
        self.lock().matcher.judge(partition, coverage);
    }

    /// The partition's leadership has ended: forget its offers and hand-outs.
    pub fn reset(&self, partition: PartitionId) {
        self.change(|matcher| matcher.reset(partition));
    }

    /// Releases the slots of a partition that another node now leads.
    pub fn led_elsewhere(&self, partition: PartitionId) {
        self.change(|matcher| matcher.led_elsewhere(partition));
    }

    /// Advances the monotonic time. Call it when [`Self::due`] is reached, or ten times a second.
    pub fn tick(&self, now: Duration) {
        self.change(|matcher| matcher.tick(now));
    }

    /// When [`Self::tick`] is next due; `None` if no timer is pending.
    pub fn due(&self) -> Option<Duration> {
        self.lock().matcher.due()
    }

    /// Connects a worker. Dropping the stream disconnects it.
    pub fn connect(&self, worker: Worker) -> WorkerStream {
        self.connect_with(worker, None)
    }

    /// Connects another node's worker, with a share of its slots that may change.
    pub fn connect_far(&self, worker: Worker, node: NodeId) -> WorkerStream {
        self.connect_with(worker, Some(node))
    }

    /// The slots that this worker is granted.
    pub fn slots(&self, worker: &Worker) -> PerKind<u32> {
        let options = &self.0.options;
        PerKind {
            turns: options.slots(worker.slots.turns),
            activities: options.slots(worker.slots.activities),
            batches: options.slots(worker.slots.batches),
        }
    }

    fn connect_with(&self, worker: Worker, node: Option<NodeId>) -> WorkerStream {
        let slots = self.slots(&worker);
        let Worker { filter, past, site, app, concurrency_max, item_bytes_max, label, slots: _ } = worker;
        let size = SizeLimit {
            declared: item_bytes_max.map(|bytes| bytes as usize),
            transport: node.map(|_| WORK_BYTES_MAX),
            streams_history: past != Past::Inline,
        };
        let route = Arc::new(Route::new(past, size, node, label));
        let mut inner = self.lock();
        let profile = Eligibility { size, ..Eligibility::new(filter, site, app) };
        let id = inner.matcher.connect(profile, slots, concurrency_max);
        if inner.closed {
            // It has no grants yet, so this does not call the matcher.
            route.close();
        } else {
            inner.routes.insert(id, Arc::clone(&route));
        }
        self.unlock(inner);
        self.0.worker_changes.send_replace(());
        WorkerStream { dispatch: self.clone(), id, route }
    }

    /// Notified whenever a worker connects or disconnects.
    pub fn worker_changes(&self) -> tokio::sync::watch::Receiver<()> {
        self.0.worker_changes.subscribe()
    }

    /// Frees the slot of a worker's response. The work is not redelivered until the partition reports the outcome or
    /// [`Self::unanswered`] is called.
    pub fn answered(&self, token: &Token) {
        self.answered_all([token]);
    }

    /// [`Self::answered`] for many tokens under one lock. The iterator must not call dispatch.
    pub fn answered_all<'a>(&self, tokens: impl IntoIterator<Item = &'a Token>) {
        let Measure { clock, metrics, .. } = &self.0.measure;
        let now = clock.monotonic();
        let mut inner = self.lock();
        inner.matcher.it_is(now);
        for token in tokens {
            let work = token.work_name();
            let Some(held) = inner.matcher.answered(token.hand_out, work, token.epoch) else { continue };
            let seconds = match work.kind {
                Kind::Turn => &metrics.turn_seconds,
                Kind::Activity => &metrics.activity_seconds,
                Kind::Batch => &metrics.batch_seconds,
            };
            seconds.observe(held.as_secs_f64());
        }
        self.unlock(inner);
    }

    /// The node of the remote worker that still holds this delivery.
    pub fn holder(&self, token: &Token) -> Option<NodeId> {
        let inner = self.lock();
        let stream = inner.matcher.holder(token.hand_out, token.work_name(), token.epoch)?;
        inner.routes.get(&stream)?.node
    }

    /// Reports that a response did not reach the partition, or that its outcome is unknown.
    pub fn unanswered(&self, token: &Token) {
        let work = token.work();
        self.change(|matcher| matcher.unanswered(token.hand_out, &work));
    }

    /// Handles an item that a worker abandoned.
    pub fn abandoned(&self, token: &Token) {
        let work = token.work();
        self.change(|matcher| matcher.abandoned(token.hand_out, &work, token.epoch));
    }

    /// Immediately reassigns an item whose worker reported `name` as unregistered.
    pub fn reassign_unregistered(&self, token: &Token, name: &str) {
        let work = token.work();
        self.change(|matcher| matcher.reassign_unregistered((token.hand_out, token.epoch), &work, name));
    }

    /// Redelivers an item after an invalid response, to this or another worker.
    pub fn on_invalid_response(&self, token: &Token) {
        let work = token.work();
        if let Task::Batch { delivered, .. } = token.task {
            self.lock().batch_size_limits.on_invalid_response(work.clone(), delivered as usize);
        }
        self.change(|matcher| matcher.on_invalid_response(token.hand_out, &work, token.epoch));
    }

    /// Redelivers a turn to another worker after a response without a token.
    pub fn unnamed(&self, instance: &InstanceId) {
        let work = Work::Turn { instance: instance.clone() };
        self.change(|matcher| matcher.unnamed(&work));
    }

    /// Ends all current and future worker streams.
    pub fn close(&self) {
        let mut inner = self.lock();
        inner.closed = true;
        let routes = std::mem::take(&mut inner.routes);
        drop(inner);
        routes.into_values().for_each(|route| route.close());
    }

    /// Accepts workers again.
    pub fn reopen(&self) {
        self.lock().closed = false;
    }

    /// Whether the hub was deleted or replaced.
    pub fn is_closed(&self) -> bool {
        self.lock().closed
    }

    /// Reads a token that a worker sent back.
    pub fn token(&self, text: &str) -> Result<Token, Invalid> {
        Token::parse(text, self.0.hub, &self.0.key)
    }

    /// The token's text, as its worker received it.
    pub fn sign(&self, token: &Token) -> String {
        token.sign(&self.0.key)
    }

    /// Waiting work by name, for diagnosing why it is pending.
    pub fn queues(&self) -> Vec<Queue> {
        let inner = self.lock();
        let view = inner.matcher.lanes().view().filter(|(_, waiting, _)| *waiting > 0);
        view.map(|(key, waiting, taken)| Queue {
            kind: key.kind,
            name: key.name.clone(),
            version: key.version.clone(),
            waiting,
            taken,
        })
        .collect()
    }

    /// The status of each of an instance's items in the matcher.
    pub fn standings(&self, instance: &InstanceId) -> Vec<ItemStatus> {
        self.lock().matcher.standings(instance)
    }

    /// Delayed items that were abandoned at least `times_min` times.
    pub fn abandoned_items(&self, times_min: u32) -> Vec<AbandonedItem> {
        self.lock().matcher.abandoned_items(times_min)
    }

    /// The id of a held instance whose turn this node retries.
    pub fn oldest_held(&self) -> Option<String> {
        self.lock().matcher.oldest_held()
    }

    /// Ids of the latest instances and entities whose work item was near its worker's size limit.
    pub fn recently_large(&self) -> Vec<String> {
        self.lock().matcher.recently_large()
    }

    /// The label of each unresponsive worker, and how long it has owed a response.
    pub fn unresponsive_workers(&self) -> Vec<(String, Duration)> {
        let inner = self.lock();
        let streams = inner.matcher.unresponsive().into_iter();
        streams.filter_map(|(id, time)| Some((inner.routes.get(&id)?.label.clone(), time))).collect()
    }

    /// Counts of waiting and in-flight items.
    pub fn load(&self) -> Load {
        self.lock().matcher.load()
    }

    /// How many workers are connected.
    pub fn workers(&self) -> usize {
        self.load().workers
    }

    /// Counters of encoded and spliced bytes and events.
    pub fn counts(&self) -> &Counts {
        &self.0.counts
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Each step leaves the matcher consistent, and a panic within one stops the process.
        self.0.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change<T>(&self, step: impl FnOnce(&mut Matcher) -> T) -> T {
        let mut inner = self.lock();
        let result = step(&mut inner.matcher);
        self.unlock(inner);
        result
    }

    /// Ends a matcher step. Every change must be followed by this.
    fn unlock(&self, mut inner: MutexGuard<'_, Inner>) {
        if inner.matcher.take_backup_demand() {
            self.0.backup_demand.notify_one();
        }
        let is_due = inner.matcher.due().is_some();
        if inner.matcher.has_actions() {
            self.perform(inner);
        } else {
            drop(inner);
        }
        if is_due {
            self.0.measure.alarm.notify_one();
        }
    }

    fn grant(&self, inner: &Inner, assignment: Assignment) -> Grant {
        let (route, hub_limit) =
            (inner.routes.get(&assignment.stream).cloned(), inner.matcher.item_bytes_max());
        Grant { dispatch: self.clone(), assignment, route, hub_limit, open: true }
    }

    /// Releases the lock and executes the matcher's actions.
    fn perform(&self, mut inner: MutexGuard<'_, Inner>) {
        let actions = inner.matcher.take_actions();
        let prepare = |action| match action {
            Action::Assign(assignment) => DispatchAction::Claim(self.grant(&inner, assignment)),
            Action::Refill(partition) => DispatchAction::Refill(partition),
        };
        let todo: Vec<DispatchAction> = actions.into_iter().map(prepare).collect();
        drop(inner);
        for action in todo {
            match action {
                DispatchAction::Claim(grant) => grant.claim(),
                DispatchAction::Refill(partition) => self.0.claims.refill(partition),
            }
        }
    }

    fn disconnect(&self, id: StreamId) {
        let mut inner = self.lock();
        inner.routes.remove(&id);
        inner.matcher.disconnect(id);
        self.unlock(inner);
    }
}

#[derive(Debug)]
enum DispatchAction {
    Claim(Grant),
    Refill(PartitionId),
}
