//! Matches work items to worker slots. A pure state machine.
//!
//! An *item* is one piece of [`Work`], from its first offer until the partition reports that it ended. A
//! *hand-out* is one delivery of an item. It occupies a slot until the worker responds or disconnects, even
//! if the item has ended. `shell` supplies time, channels, encoding and tokens. If this state is lost,
//! partitions offer their work again.
//!
//! ```text
//! Waiting --(worker free)--> Building --(delivered)--> Out --(answered)--> Answered --(ended)--> gone
//! Building --(nothing)--> gone      Building, Out --(worker gone, too slow)--> Waiting
//! Out --(abandoned)--> Delayed      Answered --(unanswered)--> Delayed     Delayed --(tick)--> Waiting
//! ```

mod after_backup;
mod batch_pace;
mod cancellation;
mod cleanup;
mod coverage;
mod eviction;
mod heartbeats;
mod holding;
mod isolation;
mod limits;
mod ownership;
mod reassignment;
mod rejections;
mod restrictions;
mod sizes;
mod status;
mod sticky;
mod takeover;
mod tenants;
mod timeouts;
mod unresponsive;

pub use after_backup::{BackupBatch, BackupWait};
pub use coverage::{Needed, NeededKind, WorkCounts, WorkerCoverage};
pub use reassignment::NAME_OMITTED;
pub use status::{AbandonedItem, ItemStatus, Load, Stage};
pub use takeover::UNCONFIRMED_MAX;
pub use tenants::TenantBacklog;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{ActivityLimit, LeasePolicy, WorkerGrant};
use engine::id::{Epoch, PartitionId};
use engine::partition::command::ActivityKey;

use self::after_backup::AfterBackup;
use self::batch_pace::BatchPace;
use self::cancellation::Cancellation;
use self::heartbeats::Heartbeat;
use self::isolation::{Departure, Isolation};
use self::limits::Limits;
use self::sticky::{RecentStickyWorkers, StickyWorker};
use self::takeover::{Inheritance, Takeover};
use self::tenants::Tenants;
use self::timeouts::Timer;
use super::filter::{Eligibility, WorkerFilter};
use super::lane_queue::{End, Position, Share};
use super::lanes::{ClassId, ItemId, LaneId, LaneKey, Lanes, Restriction, Stream, StreamId};
use super::offer::{Ended, Kind, Offer, PerKind, Work, WorkName};
use super::options::Options;
use super::quota::ISOLATION;
use super::size::SizeLimit;
use super::slot_table::{SlotTable, slot_ids};
use super::work_index::{HashedMap, WorkHash, WorkIndex};
use super::work_item::Past;
use crate::dispatch::Owner;

/// Identifies a delivery within a process. Together with the epoch, which no other process shares, it is
/// globally unique. Later deliveries have higher ids.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DeliveryId(pub u64);

slot_ids!(DeliveryId);

/// An action for the shell. Actions must be executed in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Action {
    /// Build this work and deliver it.
    Assign(Assignment),
    /// Capacity is available again for this partition's dropped offers.
    Refill(PartitionId),
}

/// A worker's slot, reserved for an item that is to be built.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Assignment {
    pub(super) hand_out: DeliveryId,
    pub(super) stream: StreamId,
    pub(super) partition: PartitionId,
    pub(super) work: Arc<Work>,
    /// Counted from 1.
    pub(super) attempt: u32,
    /// The worker has the orchestration cached from the previous turn.
    pub(super) is_cached: bool,
    /// Turns assigned to the worker, including this one. 0 for other work.
    pub(super) turns_held: u32,
    /// Set if the activity is failed instead of delivered.
    pub(super) verdict: Option<Verdict>,
}

/// Why an activity fails without a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It exceeded this timeout.
    TimedOut(Duration),
    /// It exceeded this heartbeat timeout.
    Silent(Duration),
    Cancelled,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting,
    Delayed { due: Duration },
    Building { hand_out: DeliveryId },
    Out { hand_out: DeliveryId },
    Answered { hand_out: DeliveryId },
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct Item {
    partition: PartitionId,
    work: Arc<Work>,
    hash: WorkHash,
    lane: LaneId,
    share: Share,
    /// Position in its lane while waiting.
    place: Position,
    offered: Duration,
    state: State,
    attempts: u32,
    setbacks: u32,
    /// Workers that disconnected while holding it among other items, or in isolation.
    losses: u32,
    /// Activity timeouts, or recalls of a turn from unresponsive workers.
    timeouts: u8,
    /// Number of times that workers abandoned it.
    given_back: u32,
    /// The worker that last abandoned it or timed out.
    avoid: Option<StreamId>,
    /// The sticky worker of the previous turn or, after the response, of this one.
    sticky_worker: Option<StreamId>,
    /// It was offered again since it was last built.
    again: bool,
    /// The entry that scheduled this activity is known to be restorable.
    is_restorable: bool,
}

#[derive(Debug)]
struct DeliveryAttempt {
    stream: StreamId,
    partition: PartitionId,
    kind: Kind,
    item: ItemId,
    work: Arc<Work>,
    /// How a turn's history was delivered.
    past: Past,
    /// Set once it is delivered.
    out: Option<(Epoch, Duration)>,
    /// Orders deliveries, which partitions build in any order.
    sequence: u64,
    timer: Timer,
    /// The size of an entity batch.
    operations: u32,
    /// The activity limit that it counts against.
    quota: Option<Arc<str>>,
}

/// The work items, deliveries and workers of one task hub.
///
/// Invariants: an item in `Building`, `Out` or `Answered` refers to its newest hand-out; no two items share a
/// hand-out; a stream's `used` equals its number of hand-outs.
#[derive(Debug, Default)]
pub(super) struct Matcher {
    options: Options,
    now: Duration,
    items: SlotTable<ItemId, Item>,
    by_work: WorkIndex<ItemId>,
    hand_outs: SlotTable<DeliveryId, DeliveryAttempt>,
    streams: SlotTable<StreamId, Stream>,
    lanes: Lanes,
    /// The lanes of each partition's latest offers. Cleared when an owner or the policy changes.
    recent_lanes: BTreeMap<PartitionId, PerKind<LaneId>>,
    delayed: BTreeSet<(Duration, ItemId)>,
    /// Turns of held instances, and the worker of their last retry.
    held_turns: BTreeMap<ItemId, Option<StreamId>>,
    /// Partitions whose offers were dropped when nothing could be evicted.
    overflowed: BTreeSet<PartitionId>,
    /// Sticky workers for the next turn of instances with long histories.
    sticky_workers: HashedMap<StickyWorker>,
    /// The same for short histories.
    recent_sticky_workers: RecentStickyWorkers,
    /// Each partition's owner, according to its log.
    owners: BTreeMap<PartitionId, Owner>,
    /// Determines which work non-owner workers may take.
    policy: LeasePolicy,
    /// This node's site.
    site: String,
    /// The policy's grants, shared between lanes.
    grants: Arc<[WorkerGrant]>,
    /// Invariant: the number of hand-outs of each kind.
    handed_out: PerKind<usize>,
    limits: Limits,
    tenants: Tenants,
    heartbeats: BTreeMap<ActivityKey, Heartbeat>,
    cancellations: BTreeMap<ItemId, Cancellation>,
    after_backup: AfterBackup,
    isolation: Option<Isolation>,
    /// Items in restricted lanes, and since when the restriction has blocked each.
    restricted: BTreeMap<ItemId, Duration>,
    /// Workers with remembered rejections, and when those expire.
    rejecting: BTreeMap<StreamId, Duration>,
    /// The size limit of the last worker that disconnected.
    last_size_limit: Option<SizeLimit>,
    sizes: sizes::Sizes,
    /// Other nodes dispatch to the same workers.
    is_shared: bool,
    /// Invariant: the number of detached `streams`.
    detached: usize,
    takeovers: BTreeMap<PartitionId, Takeover>,
    inherited: Inheritance,
    batch_pace: BatchPace,
    redelivered: u64,
    next_id: u64,
    next_check: Duration,
    actions: Vec<Action>,
}

impl Matcher {
    pub(super) fn new(options: Options) -> Self {
        let mut matcher = Self { options, ..Self::default() };
        matcher.add_limit(ActivityLimit {
            name: ISOLATION.to_owned(),
            max_concurrent: Some(1),
            ..ActivityLimit::default()
        });
        matcher
    }

    pub(super) fn has_actions(&self) -> bool {
        !self.actions.is_empty() || self.lanes.has_missed()
    }

    /// Takes the latest action if it is an assignment.
    pub(super) fn take_assignment(&mut self) -> Option<Assignment> {
        match self.actions.pop_if(|action| matches!(action, Action::Assign(_)))? {
            Action::Assign(assignment) => Some(assignment),
            Action::Refill(_) => None,
        }
    }

    pub(super) fn take_actions(&mut self) -> Vec<Action> {
        let missed = self.lanes.take_missed().into_iter().map(Action::Refill);
        self.actions.extend(missed);
        for action in &self.actions {
            if let Action::Refill(partition) = action {
                self.tenants.forget_dropped(*partition);
            }
        }
        std::mem::take(&mut self.actions)
    }

    fn id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    // -- partition events

    /// Adds an item. If it already exists, only notes that it was offered again.
    pub(super) fn offer(&mut self, offer: Offer) {
        let name = offer.work.name();
        let hash = self.by_work.hash(name);
        if let Some(item) = self.find_hashed(name, hash).and_then(|id| self.items.get_mut(&id)) {
            item.again = true;
            return;
        }
        let (lane, share) = (self.join_lane(&offer), self.tenants.share_of(&offer));
        if !self.make_room(lane, offer.partition, share) {
            self.tenants.count_dropped((offer.partition, share), name.kind, offer.tenancy.as_deref());
            return self.lanes.leave_lane(lane);
        }
        let id = self.insert(offer, hash, lane, share);
        if self.takeovers.is_empty() && self.inherited.is_empty() {
            self.place(id, End::Back);
        } else {
            self.place_unless_running(id);
        }
    }

    /// The caller must place the new item.
    fn insert(&mut self, offer: Offer, hash: WorkHash, lane: LaneId, share: Share) -> ItemId {
        let WorkName { kind, position, .. } = offer.work.name();
        self.tenants.join(share, kind, offer.tenancy.as_deref());
        let sticky_worker = if kind == Kind::Turn { self.take_sticky_worker(hash) } else { None };
        let item = Item {
            partition: offer.partition,
            work: Arc::new(offer.work),
            hash,
            lane,
            share,
            place: Position::default(),
            offered: self.now,
            state: State::Waiting,
            attempts: 0,
            setbacks: 0,
            losses: 0,
            timeouts: 0,
            given_back: 0,
            avoid: None,
            sticky_worker,
            again: false,
            is_restorable: false,
        };
        let id = self.items.insert(item);
        self.by_work.insert(hash, position, id);
        id
    }

    fn join_lane(&mut self, offer: &Offer) -> LaneId {
        let (partition, kind) = (offer.partition, offer.work.kind());
        let (name, version): (&str, &str) = (&offer.name, &offer.version);
        if let Some(lane) = self.recent_lanes.get(&partition).map(|lanes| *lanes.of(kind))
            && self.lanes.rejoin_lane(lane, name, version)
        {
            return lane;
        }
        let owner = self.worker_filter(partition, kind, name);
        let key = LaneKey {
            kind,
            name: name.to_owned(),
            version: version.to_owned(),
            worker_filter: owner,
            restriction: None,
        };
        let lane = self.lanes.join_lane(key);
        *self.recent_lanes.entry(partition).or_default().of_mut(kind) = lane;
        lane
    }

    /// Marks a hand-out as built and sent. `false` if it is no longer wanted.
    pub(super) fn deliver(&mut self, hand_out: DeliveryId, epoch: Epoch) -> bool {
        let Some(id) = self.current(hand_out) else {
            self.free(hand_out);
            return false;
        };
        if !self.is_owner_epoch(id, epoch) {
            self.void(id);
            self.free(hand_out);
            return false;
        }
        if self.cancellations.contains_key(&id) {
            self.pass(hand_out);
            return false;
        }
        let sequence = self.id();
        let (Some(item), Some(out)) = (self.items.get_mut(&id), self.hand_outs.get_mut(&hand_out)) else {
            return false;
        };
        (out.out, out.sequence) = (Some((epoch, self.now)), sequence);
        item.state = State::Out { hand_out };
        item.again = false;
        true
    }

    /// The hand-out's work no longer exists, or the partition has given up on it.
    pub(super) fn nothing(&mut self, hand_out: DeliveryId) {
        if let Some(id) = self.current(hand_out) {
            self.remove(id);
        }
        self.free(hand_out);
    }

    /// Requeues an item that was not built, without counting an attempt.
    pub(super) fn give_up(&mut self, hand_out: DeliveryId) {
        let Some(id) = self.current(hand_out) else { return self.free(hand_out) };
        if let Some(item) = self.items.get_mut(&id) {
            item.attempts = item.attempts.saturating_sub(1);
        }
        self.free(hand_out);
        self.delay(id);
    }

    /// A completion of this work was applied.
    pub(super) fn ended(&mut self, work: WorkName<'_>, ended: Ended) {
        self.inherited_ended(work, ended);
        let Some((id, item)) = self.find(work).and_then(|id| Some((id, self.items.get_mut(&id)?))) else {
            return;
        };
        let answered = matches!(item.state, State::Answered { .. });
        match ended {
            Ended::Accepted => {
                if answered {
                    self.set_sticky_worker(id);
                }
                self.remove(id);
            }
            // A late response to an earlier hand-out; the current one continues.
            Ended::Refused | Ended::Held if !answered => {}
            Ended::Held => self.hold(id),
            // This may also be a late response, while the current one is lost in flight. Or the offer now
            // refers to other work, such as a new instance with the same id. Rebuilding shows whether
            // anything remains.
            Ended::Refused => {
                item.attempts = if std::mem::take(&mut item.again) { 0 } else { item.attempts };
                (item.state, item.sticky_worker) = (State::Waiting, None);
                self.recent_sticky_workers.take(item.hash);
                self.place(id, End::Front);
            }
        }
    }

    // -- worker events

    /// Registers a worker. `concurrency_max` limits its items across all kinds.
    pub(super) fn connect(
        &mut self,
        profile: Eligibility,
        limits: PerKind<u32>,
        concurrency_max: u32,
    ) -> StreamId {
        self.sizes.note_worker(profile.size);
        let class = self.lanes.join_class(profile);
        let id = self.streams.insert(Stream { class, limits, concurrency_max, ..Stream::default() });
        self.mark(id);
        Kind::ALL.into_iter().for_each(|kind| self.fill(id, kind));
        self.retry_held(id);
        id
    }

    /// Changes a worker's slot limits. It keeps any items beyond them.
    pub(super) fn resize(&mut self, id: StreamId, limits: PerKind<u32>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.limits = limits;
        stream.spare = stream.spare.min(limits.activities);
        self.mark(id);
        Kind::ALL.into_iter().for_each(|kind| self.fill(id, kind));
    }

    /// Removes a worker and redelivers its items.
    pub(super) fn disconnect(&mut self, id: StreamId) {
        let Some(stream) = self.streams.remove(&id) else { return };
        if stream.is_detached() {
            self.detached -= 1;
            self.redeliver_from(id, Departure::AfterDetach);
            return self.prune_inherited();
        }
        self.leave(id, stream.class, Departure::Disconnect);
    }

    /// Like [`Self::disconnect`], but the worker keeps its delivered activities and entity batches.
    pub(super) fn detach(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| !stream.is_detached()) else { return };
        let class = std::mem::take(&mut stream.class);
        (stream.limits, stream.spare, stream.probe) = (PerKind::default(), 0, None);
        self.detached += 1;
        self.leave(id, class, Departure::Detach);
    }

    fn leave(&mut self, id: StreamId, class: ClassId, departure: Departure) {
        self.last_size_limit = self.lanes.taker(class).map(|profile| profile.size);
        self.lanes.leave_class(class, id);
        self.evict_sticky_workers(|sticky_worker| sticky_worker.stream == id);
        self.end_pauses(id);
        self.redeliver_from(id, departure);
        // The workers that remain may all have rejected what this one ran.
        self.forget_rejections(Duration::MAX);
    }

    /// Frees the slot of a response, and returns the time since its delivery. The item stays until the
    /// partition reports the result.
    pub(super) fn answered(
        &mut self,
        hand_out: DeliveryId,
        work: WorkName<'_>,
        epoch: Epoch,
    ) -> Option<Duration> {
        self.inherited_answered(hand_out, work, epoch);
        let &DeliveryAttempt { stream, kind, past, sequence, out, .. } =
            self.delivery(hand_out, work, epoch)?;
        let sticky_worker = matches!(past, Past::Kept | Past::Known).then_some(stream);
        if kind == Kind::Activity {
            self.note_completion(stream, sequence);
        } else if kind == Kind::Batch {
            self.measure_batch(hand_out);
        }
        if let Some(item) = self.held(hand_out).and_then(|id| self.items.get_mut(&id)) {
            (item.state, item.sticky_worker) = (State::Answered { hand_out }, sticky_worker);
            // After a redelivery, the accepted response may be an earlier one.
            if matches!(past, Past::KeptShort | Past::KnownShort) && item.attempts == 1 {
                self.recent_sticky_workers.insert(item.hash, stream, self.now);
            }
        }
        self.free(hand_out);
        out.map(|(_, since)| self.now.saturating_sub(since))
    }

    /// A response could not be forwarded to the partition. This does not count as an attempt.
    pub(super) fn unanswered(&mut self, hand_out: DeliveryId, work: &Work) {
        self.release_inherited(work.name(), |it| it.issued.0 == hand_out && it.is_answered);
        if let Some(item) = self.answer_is_void(hand_out, work) {
            item.attempts = item.attempts.saturating_sub(1);
        }
    }

    fn answer_is_void(&mut self, hand_out: DeliveryId, work: &Work) -> Option<&mut Item> {
        let id = self.find(work.name())?;
        (self.items.get(&id)?.state == State::Answered { hand_out }).then(|| self.delay(id))?;
        self.items.get_mut(&id)
    }

    /// Redelivers an abandoned item to a worker that may have the right version, or else after a
    /// delay. This does not count as an attempt, because the worker is alive.
    pub(super) fn abandoned(&mut self, hand_out: DeliveryId, work: &Work, epoch: Epoch) {
        self.release_inherited(work.name(), |it| it.issued == (hand_out, epoch) && !it.is_answered);
        if self.is(hand_out, work, epoch)
            && (self.redeliver_with_history(hand_out)
                || self.pass_on(hand_out)
                || self.pass_rejected(hand_out))
        {
            return;
        }
        if let Some(item) = self.back(hand_out, work, epoch) {
            item.given_back = item.given_back.saturating_add(1);
            item.attempts = item.attempts.saturating_sub(1);
        }
    }

    /// Redelivers an item after an invalid response, counting an attempt.
    pub(super) fn on_invalid_response(&mut self, hand_out: DeliveryId, work: &Work, epoch: Epoch) {
        self.release_inherited(work.name(), |it| it.issued == (hand_out, epoch));
        self.back(hand_out, work, epoch);
        self.answer_is_void(hand_out, work);
    }

    /// Handles a response that does not identify its hand-out, so that the item does not stay assigned
    /// forever.
    pub(super) fn unnamed(&mut self, work: &Work) {
        let item = self.find(work.name()).and_then(|id| self.items.get(&id));
        let Some(State::Out { hand_out }) = item.map(|item| item.state) else { return };
        if let Some((epoch, _)) = self.hand_outs.get(&hand_out).and_then(|out| out.out) {
            self.on_invalid_response(hand_out, work, epoch);
        }
    }

    fn back(&mut self, hand_out: DeliveryId, work: &Work, epoch: Epoch) -> Option<&mut Item> {
        if !self.is(hand_out, work, epoch) {
            return None;
        }
        let stream = self.hand_outs.get(&hand_out).map(|out| out.stream);
        let held = self.held(hand_out);
        if let Some(id) = held {
            if let Some(item) = self.items.get_mut(&id) {
                item.avoid = stream;
            }
            self.delay(id);
        }
        self.free(hand_out);
        self.items.get_mut(&held?)
    }

    /// Time since the item was offered; `None` if it is no longer wanted.
    pub(super) fn waited(&self, hand_out: DeliveryId) -> Option<Duration> {
        let item = self.items.get(&self.current(hand_out)?)?;
        Some(self.now.saturating_sub(item.offered))
    }

    // -- time

    /// Updates the time for measurements, without firing timers.
    pub(super) fn it_is(&mut self, now: Duration) {
        self.now = self.now.max(now);
    }

    /// Advances time and fires due timers. Time never moves backwards.
    pub(super) fn tick(&mut self, now: Duration) {
        self.now = self.now.max(now);
        self.refresh_quotas();
        self.finish_takeovers();
        while let Some((due, id)) = self.delayed.first().copied() {
            if due > self.now {
                break;
            }
            self.delayed.remove(&(due, id));
            if let Some(item) = self.items.get_mut(&id) {
                item.state = State::Waiting;
                self.retry(id);
            }
        }
        if self.now >= self.next_check {
            self.next_check = self.now + self.options.check_every;
            let now = self.now;
            self.evict_sticky_workers(|sticky_worker| sticky_worker.until <= now);
            self.recent_sticky_workers.expire(now);
            self.prune_inherited();
            self.prune_heartbeats();
            self.check_responsiveness();
            self.recall_slow_work();
            self.check_activity_timeouts();
            self.advance_isolation();
            self.lift_restrictions();
            self.forget_rejections(now);
        }
        self.refill();
    }

    /// When [`Self::tick`] is next due; `None` if no timer is pending.
    pub(super) fn due(&self) -> Option<Duration> {
        if self.limits.is_active() {
            return Some(Duration::ZERO);
        }
        let delayed = self.delayed.first().map(|(due, _)| *due);
        let is_busy = !(self.hand_outs.is_empty()
            && self.overflowed.is_empty()
            && self.sticky_workers.is_empty()
            && self.recent_sticky_workers.is_empty()
            && self.restricted.is_empty()
            && self.takeovers.is_empty()
            && self.heartbeats.is_empty()
            && self.rejecting.is_empty());
        let check = is_busy.then_some(self.next_check);
        match (delayed, check) {
            (Some(delayed), Some(check)) => Some(delayed.min(check)),
            (delayed, check) => delayed.or(check),
        }
    }

    // -- internals

    fn find(&self, work: WorkName<'_>) -> Option<ItemId> {
        self.find_hashed(work, self.by_work.hash(work))
    }

    fn find_hashed(&self, work: WorkName<'_>, hash: WorkHash) -> Option<ItemId> {
        self.by_work
            .find(hash, work.position, |id| self.items.get(id).is_some_and(|item| item.work.name() == work))
    }

    /// The item whose newest hand-out this is, whatever its state.
    fn current(&self, hand_out: DeliveryId) -> Option<ItemId> {
        let id = self.hand_outs.get(&hand_out)?.item;
        match self.items.get(&id)?.state {
            State::Building { hand_out: newest }
            | State::Out { hand_out: newest }
            | State::Answered { hand_out: newest } => (newest == hand_out).then_some(id),
            State::Waiting | State::Delayed { .. } => None,
        }
    }

    /// The item that depends on this hand-out being answered.
    fn held(&self, hand_out: DeliveryId) -> Option<ItemId> {
        let id = self.current(hand_out)?;
        let answered = matches!(self.items.get(&id)?.state, State::Answered { .. });
        (!answered).then_some(id)
    }

    /// The delivery that a token describes. Its id alone may be from another node or process.
    fn delivery(&self, hand_out: DeliveryId, work: WorkName<'_>, epoch: Epoch) -> Option<&DeliveryAttempt> {
        let out = self.hand_outs.get(&hand_out)?;
        (out.out?.0 == epoch && out.work.name() == work).then_some(out)
    }

    fn is(&self, hand_out: DeliveryId, work: &Work, epoch: Epoch) -> bool {
        self.delivery(hand_out, work.name(), epoch).is_some()
    }

    /// Redelivers at once, but with growing backoff after consecutive worker failures, so that a poison item
    /// does not crash the remaining workers.
    fn again(&mut self, id: ItemId, avoid: Option<StreamId>) {
        self.redelivered += 1;
        let Some(item) = self.items.get_mut(&id) else { return };
        item.avoid = avoid;
        // An item that was never delivered cannot have caused the failure.
        item.attempts -= u32::from(matches!(item.state, State::Building { .. }));
        if item.attempts >= self.options.immediate_attempts {
            return self.delay(id);
        }
        item.state = State::Waiting;
        self.place(id, End::Front);
    }

    fn delay(&mut self, id: ItemId) {
        let Some(item) = self.items.get_mut(&id) else { return };
        let delay = self.options.backoff(item.setbacks);
        item.setbacks = item.setbacks.saturating_add(1);
        let due = self.now + delay;
        item.state = State::Delayed { due };
        self.delayed.insert((due, id));
    }

    /// Hands a waiting item to a free worker, or puts it in its lane.
    fn place(&mut self, id: ItemId, end: End) {
        if !self.cancellations.is_empty() && self.place_cancelled(id).is_some() {
            return;
        }
        self.apply_backup_rule(id);
        let Some(Item { lane, avoid, sticky_worker, hash, .. }) = self.items.get(&id) else { return };
        let (lane, avoid) = (*lane, *avoid);
        let sticky_worker = sticky_worker
            .or_else(|| self.recent_sticky_workers.get(*hash))
            .filter(|sticky_worker| self.has_capacity(*sticky_worker, lane));
        match sticky_worker.or_else(|| self.lanes.worker_for(lane, avoid)) {
            Some(stream) => self.assign(id, stream),
            None => {
                if self.lanes.is_blocked(lane) {
                    self.limits.activate(self.now);
                }
                if let Some(item) = self.items.get_mut(&id) {
                    item.place = self.lanes.wait(lane, id, end, self.tenants.claimant(item));
                }
            }
        }
    }

    fn assign(&mut self, id: ItemId, stream_id: StreamId) {
        let (Some(item), Some(stream)) = (self.items.get(&id), self.streams.get_mut(&stream_id)) else {
            return;
        };
        let kind = item.work.kind();
        *stream.used.of_mut(kind) += 1;
        if let Some(probe) = &mut stream.probe {
            (probe.kinds, probe.not_before) = (PerKind::default(), self.now + unresponsive::PROBE_EVERY);
        }
        let is_full = !stream.has_slot(kind);
        let is_suspect =
            item.losses > 0 && self.lanes.key(item.lane).is_some_and(|(key, _)| key.is_isolated());
        let isolation = is_suspect.then(|| item.isolation_bound());
        let quota = self.quota_of(item.lane);
        if let Some(name) = &quota {
            self.acquire(name);
        }
        if is_full {
            self.mark(stream_id);
        }
        let Some(assignment) = self.begin_delivery(id, stream_id, quota) else { return };
        match isolation {
            Some(bound) => self.isolate(assignment, bound),
            None => self.actions.push(Action::Assign(assignment)),
        }
    }

    fn begin_delivery(
        &mut self,
        id: ItemId,
        stream_id: StreamId,
        quota: Option<Arc<str>>,
    ) -> Option<Assignment> {
        let item = self.items.get_mut(&id)?;
        let kind = item.work.kind();
        item.attempts = item.attempts.saturating_add(1);
        let work = Arc::clone(&item.work);
        let (continues, turns_held) = if kind == Kind::Turn {
            let sticky_worker = item.sticky_worker.take().or(self.recent_sticky_workers.take(item.hash));
            (
                sticky_worker == Some(stream_id),
                self.streams.get(&stream_id).map_or(0, |stream| stream.used.turns),
            )
        } else {
            (false, 0)
        };
        let (partition, attempt) = (item.partition, item.attempts);
        let out = DeliveryAttempt {
            stream: stream_id,
            partition,
            kind,
            item: id,
            work: Arc::clone(&work),
            past: Past::Inline,
            out: None,
            sequence: 0,
            timer: Timer::Queued,
            operations: 0,
            quota,
        };
        let hand_out = self.hand_outs.insert(out);
        item.state = State::Building { hand_out };
        *self.handed_out.of_mut(kind) += 1;
        Some(Assignment {
            hand_out,
            stream: stream_id,
            partition,
            work,
            attempt,
            is_cached: continues,
            turns_held,
            verdict: None,
        })
    }

    /// Frees a slot and assigns the next item to it.
    fn free(&mut self, hand_out: DeliveryId) {
        let Some(out) = self.hand_outs.remove(&hand_out) else { return };
        *self.handed_out.of_mut(out.kind) -= 1;
        if let Some(name) = &out.quota {
            self.release(name);
        }
        if let Some(stream) = self.streams.get_mut(&out.stream) {
            let has_recovered = out.out.is_some() && stream.probe.take().is_some();
            if out.out.is_some() {
                stream.responded_at = self.now;
            }
            let was_full = has_recovered || !stream.has_slot(out.kind);
            *stream.used.of_mut(out.kind) -= 1;
            stream.overdue -= u32::from(out.timer == Timer::Expired);
            stream.spare = stream.spare.min(stream.overdue);
            let frees_all_kinds = has_recovered || stream.concurrency_max < u32::MAX;
            // Otherwise the worker is already marked as free, and nothing can be waiting for it.
            if was_full || out.quota.is_some() || out.timer == Timer::Expired {
                self.mark(out.stream);
                // Try other kinds first, so that one kind cannot starve them.
                for kind in Kind::ALL.into_iter().filter(|kind| frees_all_kinds && *kind != out.kind) {
                    self.fill(out.stream, kind);
                }
                self.fill(out.stream, out.kind);
            }
        }
        if let Some(name) = &out.quota {
            self.match_quota(name);
        }
        self.advance_isolation();
    }

    fn fill(&mut self, id: StreamId, kind: Kind) {
        while let Some(stream) = self.streams.get(&id) {
            if !stream.has_slot(kind) {
                break;
            }
            let Some(item) = self.lanes.item_for(stream.class, kind) else { break };
            self.assign(item, id);
        }
    }

    fn mark(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id) else { return };
        let free = PerKind {
            turns: stream.has_slot(Kind::Turn),
            activities: stream.has_slot(Kind::Activity),
            batches: stream.has_slot(Kind::Batch),
        };
        self.lanes.mark(stream.class, id, free);
    }

    fn remove(&mut self, id: ItemId) {
        let Some(item) = self.items.remove(&id) else { return };
        self.by_work.remove(item.hash, item.work.name().position, id);
        self.restricted.remove(&id);
        self.held_turns.remove(&id);
        self.cancellations.remove(&id);
        self.tenants.leave(&item);
        self.after_backup.forget(item.partition, id);
        match item.state {
            State::Waiting => self.lanes.withdraw(item.lane, item.place),
            State::Delayed { due } => {
                self.delayed.remove(&(due, id));
            }
            State::Building { .. } | State::Out { .. } | State::Answered { .. } => {}
        }
        self.lanes.leave_lane(item.lane);
        self.refill();
    }

    pub(super) fn lanes(&self) -> &Lanes {
        &self.lanes
    }
}

#[cfg(test)]
mod tests;
