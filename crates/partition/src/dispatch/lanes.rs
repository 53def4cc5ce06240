//! Work queues, with one lane per (kind, name, version, owner), so that unclaimed work blocks nothing else.
//!
//! Workers with the same site, app and filter form a class. Each class tracks its non-empty lanes and its
//! free workers, so matching never scans a list. Item state and retries are in `matcher`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use engine::id::PartitionId;

use super::filter::{Eligibility, WorkerFilter};
use super::lane_queue::{Candidate, Claimant, End, LaneQueue, Position, Rotation, Share};
use super::offer::{Kind, PerKind};
use super::quota::ISOLATION;
use super::size::{ItemSize, SizeLimit};
use super::slot_table::{SlotTable, slot_ids};

/// Lanes that are compared for one delivery, if tags order the work.
const LANES_COMPARED_MAX: usize = 1_000;

/// Identifies a worker's stream. Never reused within a process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StreamId(pub(super) u64);

/// Identifies an item in the matcher. Never reused within a process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ItemId(pub(super) u64);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LaneId(u64);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClassId(u64);

slot_ids!(StreamId, ItemId, LaneId, ClassId);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LaneKey {
    pub(super) kind: Kind,
    pub(super) name: String,
    pub(super) version: String,
    /// The workers that may take it.
    pub(super) worker_filter: WorkerFilter,
    pub(super) restriction: Option<Restriction>,
}

/// A condition on an item's next delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Restriction {
    /// It may crash workers, and needs the isolation permit.
    Isolated,
    /// It timed out, and needs a worker that is not stalled.
    Responsive,
    /// It needs a worker that accepts its size.
    Large { size: ItemSize, hub_limit: usize },
    /// The entry that scheduled it must be restorable first. Such a lane is always blocked.
    Backup,
}

impl LaneKey {
    /// The name under which an operator can limit this lane.
    pub(super) fn activity(&self) -> Option<&str> {
        (self.kind == Kind::Activity && self.name != ISOLATION).then_some(self.name.as_str())
    }

    pub(super) fn is_isolated(&self) -> bool {
        self.restriction == Some(Restriction::Isolated)
    }

    pub(super) fn awaits_backup(&self) -> bool {
        self.restriction == Some(Restriction::Backup)
    }

    fn is_blocked_by(&self, exhausted: &BTreeSet<String>) -> bool {
        self.activity().is_some_and(|name| exhausted.contains(name))
            || self.is_isolated() && exhausted.contains(ISOLATION)
            || self.awaits_backup()
    }
}

impl Eligibility {
    fn accepts(&self, key: &LaneKey) -> bool {
        let is_suitable = match key.restriction {
            None | Some(Restriction::Isolated | Restriction::Backup) => true,
            Some(Restriction::Responsive) => !self.is_stalled,
            Some(Restriction::Large { size, hub_limit }) => self.size.fits(size, hub_limit),
        };
        let rejected = self.rejects.of(key.kind).get(&key.name);
        is_suitable
            && !rejected.is_some_and(|versions| versions.contains(&key.version))
            && key.worker_filter.includes(&self.site, &self.app)
            && self.takes((key.kind, &key.name, &key.version))
    }

    /// Whether it accepts this kind, name and version, regardless of owner.
    fn takes(&self, (kind, name, version): (Kind, &str, &str)) -> bool {
        let lacked = self.lacks.of(kind).get(name);
        self.filter.accepts(kind, name, version) && !lacked.is_some_and(|lacked| lacked.contains(version))
    }
}

#[derive(Debug)]
struct Lane {
    key: LaneKey,
    waiting: LaneQueue<ItemId>,
    /// A quota is exhausted, so no worker gets its items.
    is_blocked: bool,
    /// Items of this lane in any state. The lane is removed with the last one.
    members: usize,
    /// The classes whose filter accepts this lane.
    classes: Vec<ClassId>,
    /// Partitions whose offers for this lane were dropped for lack of capacity.
    short: BTreeSet<PartitionId>,
    /// The lane's length at the last drop.
    full: usize,
    /// Deliveries until the dropped offers are requested again. Other tenants can keep the length from halving.
    refill_in: usize,
}

#[derive(Debug)]
struct Class {
    taker: Eligibility,
    members: usize,
    /// Unblocked lanes with waiting items that this class accepts.
    ready: PerKind<BTreeSet<LaneId>>,
    /// Members with a free slot.
    free: PerKind<BTreeSet<StreamId>>,
    lane_turn: PerKind<LaneId>,
    /// The last lane of this round. New lanes have higher ids, and would otherwise prolong the round forever.
    round_end: PerKind<LaneId>,
    stream_turn: PerKind<StreamId>,
    tenant_turn: PerKind<Rotation>,
}

/// A worker and its slot usage by kind.
#[derive(Debug, Default)]
pub(super) struct Stream {
    pub(super) class: ClassId,
    pub(super) limits: PerKind<u32>,
    /// The limit across all kinds.
    pub(super) concurrency_max: u32,
    pub(super) used: PerKind<u32>,
    /// It takes nothing new, so that a suspect runs alone.
    pub(super) is_reserved: bool,
    /// Activity slots held by deliveries that timed out.
    pub(super) overdue: u32,
    /// Activity slots beyond `limits`.
    pub(super) spare: u32,
    /// Highest delivery sequence number among its completed activities.
    pub(super) completed: u64,
    /// When its internal activity queue last advanced.
    pub(super) advanced_at: Duration,
    /// Deliveries from this sequence number on were reported to be behind another node's activities.
    pub(super) queued_from: Option<u64>,
    /// When it last freed the slot of a delivered item.
    pub(super) responded_at: Duration,
    /// Set while it is unresponsive.
    pub(super) probe: Option<Probe>,
}

/// The single item with which an unresponsive worker can show that it has recovered.
#[derive(Debug, Default)]
pub(super) struct Probe {
    /// The kinds that it may be given now.
    pub(super) kinds: PerKind<bool>,
    pub(super) not_before: Duration,
    /// Since when the worker owes a response.
    pub(super) since: Duration,
}

impl Stream {
    /// Whether it belongs to no class, and only finishes what it holds.
    pub(super) fn is_detached(&self) -> bool {
        self.class == ClassId::default()
    }

    /// Whether it has a free slot for `kind`.
    pub(super) fn has_slot(&self, kind: Kind) -> bool {
        let PerKind { turns, activities, batches } = self.used;
        let spare = if kind == Kind::Activity { self.spare } else { 0 };
        !self.is_reserved
            && self.probe.as_ref().is_none_or(|probe| *probe.kinds.of(kind))
            && *self.used.of(kind) < self.limits.of(kind).saturating_add(spare)
            && turns + activities + batches < self.concurrency_max
    }
}

/// All lanes and classes.
///
/// Invariant: an unblocked lane with waiting items has no class with a free member, because matching is immediate. A
/// lane with dropped offers has more than half of the length that it had at the last drop.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    lanes: SlotTable<LaneId, Lane>,
    lane_ids: BTreeMap<LaneKey, LaneId>,
    classes: SlotTable<ClassId, Class>,
    class_ids: BTreeMap<Eligibility, ClassId>,
    /// Invariant: how many items wait in all lanes of a kind.
    waiting: PerKind<usize>,
    /// Lanes with waiting items, ordered by length.
    lengths: BTreeSet<(usize, LaneId)>,
    /// Partitions that must repeat their dropped offers.
    missed: BTreeSet<PartitionId>,
    /// Quotas that allow no further delivery.
    exhausted: BTreeSet<String>,
    /// By kind and a checksum of the name, how often a lane with several classes was created.
    creations: PerKind<BTreeMap<u8, usize>>,
    /// Activity lanes created so far.
    activity_lanes: u32,
    /// Turns and activities have shares.
    pub(super) is_by_tenant: bool,
    /// Items taken from lanes so far.
    served: u64,
}

/// The next element of `set` after `turn`, wrapping around. Stores it in `turn`.
fn next_around<T: Ord + Copy>(set: &BTreeSet<T>, turn: &mut T, avoid: Option<T>) -> Option<T> {
    let is_wanted = |candidate: &T| Some(*candidate) != avoid;
    let found = if set.len() <= 1 {
        set.first().copied().filter(is_wanted)?
    } else {
        set.range((Bound::Excluded(*turn), Bound::Unbounded)).chain(set).copied().find(is_wanted)?
    };
    *turn = found;
    Some(found)
}

impl Lane {
    fn update_ready(&self, id: LaneId, classes: &mut SlotTable<ClassId, Class>) {
        for class in &self.classes {
            let Some(class) = classes.get_mut(class) else { continue };
            let ready = class.ready.of_mut(self.key.kind);
            let _ = if self.is_ready() { ready.insert(id) } else { ready.remove(&id) };
        }
    }

    fn is_ready(&self) -> bool {
        !self.is_blocked && !self.waiting.is_empty()
    }

    /// The next worker with a free slot, at the given site if any. Round-robin over classes, then over their workers.
    fn next_worker(
        &mut self,
        classes: &mut SlotTable<ClassId, Class>,
        (avoid, at): (Option<StreamId>, Option<&str>),
    ) -> Option<StreamId> {
        let kind = self.key.kind;
        let wanted: &[Option<StreamId>] = if avoid.is_some() { &[avoid, None] } else { &[None] };
        for avoid in wanted {
            for position in 0..self.classes.len() {
                let class = classes.get_mut(&self.classes[position]);
                let there = class.filter(|class| at.is_none_or(|site| class.taker.site == site));
                let Some(class) = there else { continue };
                let turn = class.stream_turn.of_mut(kind);
                if let Some(stream) = next_around(class.free.of(kind), turn, *avoid) {
                    self.classes.rotate_left(position + 1);
                    return Some(stream);
                }
            }
        }
        None
    }
}

impl Lanes {
    /// Adds a member to a lane, if it still exists and has this name and version.
    pub(super) fn rejoin_lane(&mut self, id: LaneId, name: &str, version: &str) -> bool {
        let Some(lane) = self.lanes.get_mut(&id) else { return false };
        let is_same = lane.key.name == name && lane.key.version == version;
        lane.members += usize::from(is_same);
        is_same
    }

    /// Adds a member to this key's lane, and returns the lane.
    pub(super) fn join_lane(&mut self, key: LaneKey) -> LaneId {
        if let Some(id) = self.lane_ids.get(&key) {
            if let Some(lane) = self.lanes.get_mut(id) {
                lane.members += 1;
            }
            return *id;
        }
        let mut classes = self.classes.ids_where(|class| class.taker.accepts(&key));
        // Under light load each item has a new lane. The oldest class would get them all, and a new release none.
        if let count @ 2.. = classes.len() {
            let creations = self
                .creations
                .of_mut(key.kind)
                .entry(key.name.bytes().fold(0, u8::wrapping_add))
                .or_default();
            classes.rotate_left(*creations % count);
            *creations = creations.wrapping_add(1);
        }
        if key.kind == Kind::Activity {
            self.vary_turns(&classes);
        }
        let (waiting, short) = (LaneQueue::default(), BTreeSet::new());
        let is_blocked = key.is_blocked_by(&self.exhausted);
        let lane =
            Lane { key: key.clone(), waiting, is_blocked, members: 1, classes, short, full: 0, refill_in: 0 };
        let id = self.lanes.insert(lane);
        self.lane_ids.insert(key, id);
        id
    }

    /// Skips a worker at irregular intervals. In strict rotation, two workers would each get one step of every
    /// two-step orchestration, and an upgrade would never see the new version run the other.
    fn vary_turns(&mut self, classes: &[ClassId]) {
        const GOLDEN_RATIO: u32 = 0x9e37_79b9;
        self.activity_lanes = self.activity_lanes.wrapping_add(1);
        if self.activity_lanes.wrapping_mul(GOLDEN_RATIO) < u32::MAX / 5 {
            for id in classes {
                let Some(class) = self.classes.get_mut(id) else { continue };
                next_around(&class.free.activities, &mut class.stream_turn.activities, None);
            }
        }
    }

    /// Accounts for an item of this lane leaving the matcher.
    pub(super) fn leave_lane(&mut self, id: LaneId) {
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        lane.members -= 1;
        if lane.members == 0
            && let Some(lane) = self.lanes.remove(&id)
        {
            self.lane_ids.remove(&lane.key);
        }
    }

    /// Queues an item in its lane, and returns its position.
    pub(super) fn wait(&mut self, id: LaneId, item: ItemId, end: End, claimant: Claimant) -> Position {
        let Some(lane) = self.lanes.get_mut(&id) else { return Position::default() };
        let before = lane.waiting.len();
        lane.waiting.is_limited |= lane.is_blocked;
        let place = lane.waiting.push(item, end, claimant, self.served);
        self.measure(id, before);
        place
    }

    /// Takes a waiting item out of its lane.
    pub(super) fn withdraw(&mut self, id: LaneId, place: Position) {
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        let before = lane.waiting.len();
        lane.waiting.remove(place);
        self.measure(id, before);
    }

    /// Updates the state that depends on a lane's length, which was `before`.
    fn measure(&mut self, id: LaneId, before: usize) {
        let Some(lane) = self.lanes.get_mut(&id) else { return };
        let (kind, length) = (lane.key.kind, lane.waiting.len());
        let waiting = self.waiting.of_mut(kind);
        *waiting = *waiting + length - before;
        self.lengths.remove(&(before, id));
        if length > 0 {
            self.lengths.insert((length, id));
        }
        if (length == 0) != (before == 0) {
            lane.update_ready(id, &mut self.classes);
        }
        if !lane.short.is_empty() && (length <= lane.full / 2 || lane.refill_in == 0) {
            self.missed.append(&mut lane.short);
            lane.waiting.forget_misses();
        }
    }

    /// How many items wait in a lane.
    pub(super) fn length(&self, id: LaneId) -> usize {
        self.lanes.get(&id).map_or(0, |lane| lane.waiting.len())
    }

    /// The longest lane's length, id and last item.
    pub(super) fn longest(&self) -> Option<(usize, LaneId, ItemId)> {
        let (length, id) = self.lengths.last()?;
        Some((*length, *id, self.lanes.get(id)?.waiting.last()?))
    }

    /// A lane's last item, if a new one with this share would be served before it.
    pub(super) fn last_behind(&self, id: LaneId, share: Share) -> Option<ItemId> {
        self.lanes.get(&id)?.waiting.last_behind(share)
    }

    /// Records that a partition's offer was dropped from a lane of this length. It is requested again once half of
    /// that has left the lane.
    pub(super) fn miss(&mut self, id: LaneId, partition: PartitionId, share: Share, length: usize) {
        if let Some(lane) = self.lanes.get_mut(&id) {
            let half = length.div_ceil(2);
            lane.refill_in = if lane.short.is_empty() { half } else { lane.refill_in.min(half) };
            lane.short.insert(partition);
            lane.waiting.miss(share);
            lane.full = length;
        }
    }

    /// Whether the lane has older dropped offers with this share. If so, this partition's are requested with them.
    pub(super) fn miss_too(&mut self, id: LaneId, partition: PartitionId, share: Share) -> bool {
        let lane =
            self.lanes.get_mut(&id).filter(|it| !it.short.is_empty() && it.waiting.may_have_missed(share));
        let Some(lane) = lane else { return false };
        lane.short.insert(partition);
        true
    }

    pub(super) fn has_missed(&self) -> bool {
        !self.missed.is_empty()
    }

    /// Takes the partitions that must repeat their dropped offers.
    pub(super) fn take_missed(&mut self) -> BTreeSet<PartitionId> {
        std::mem::take(&mut self.missed)
    }

    /// A worker for an item of this lane, if possible other than `avoid` and at the preferred site.
    pub(super) fn worker_for(&mut self, id: LaneId, avoid: Option<StreamId>) -> Option<StreamId> {
        let lane = self.lanes.get_mut(&id).filter(|lane| !lane.is_blocked)?;
        let first = lane.key.worker_filter.first.clone();
        let at_first = first.and_then(|site| lane.next_worker(&mut self.classes, (avoid, Some(&site))));
        at_first.or_else(|| lane.next_worker(&mut self.classes, (avoid, None)))
    }

    /// The next item for a worker of this class; lanes take turns.
    pub(super) fn item_for(&mut self, class: ClassId, kind: Kind) -> Option<ItemId> {
        if self.is_by_tenant && kind != Kind::Batch {
            return self.item_by_tenant(class, kind);
        }
        let class = self.classes.get_mut(&class)?;
        let (ready, turn, end) =
            (class.ready.of(kind), class.lane_turn.of_mut(kind), class.round_end.of_mut(kind));
        if next_around(ready, turn, None)? > *end {
            (*turn, *end) = (*ready.first()?, *ready.last()?);
        }
        let id = *turn;
        self.pop(id)
    }

    /// Within the first priority, tenants take turns, and then each tenant's lanes.
    fn item_by_tenant(&mut self, class: ClassId, kind: Kind) -> Option<ItemId> {
        let class = self.classes.get_mut(&class)?;
        let (ready, turn, rotation) =
            (class.ready.of(kind), class.lane_turn.of_mut(kind), class.tenant_turn.of_mut(kind));
        let lanes = (0..ready.len().min(LANES_COMPARED_MAX)).filter_map(|_| next_around(ready, turn, None));
        let (candidate, id) =
            lanes.filter_map(|id| Some((self.lanes.get(&id)?.waiting.candidate(rotation)?, id))).min()?;
        rotation.advance(candidate);
        self.take(id, Some(candidate))
    }

    /// Takes the next item out of a lane.
    pub(super) fn pop(&mut self, id: LaneId) -> Option<ItemId> {
        self.take(id, None)
    }

    fn take(&mut self, id: LaneId, candidate: Option<Candidate>) -> Option<ItemId> {
        let lane = self.lanes.get_mut(&id)?;
        let before = lane.waiting.len();
        self.served += 1;
        let item = lane.waiting.pop(candidate, self.served)?;
        lane.refill_in = lane.refill_in.saturating_sub(1);
        self.measure(id, before);
        Some(item)
    }

    /// The lanes that a quota covers.
    pub(super) fn of_quota(&self, quota: &str) -> Vec<LaneId> {
        if quota == ISOLATION {
            return self.lane_ids.iter().filter(|(key, _)| key.is_isolated()).map(|(_, id)| *id).collect();
        }
        let (name, version, owner) = (quota.to_owned(), String::new(), WorkerFilter::default());
        let lanes = self.lane_ids.range(
            LaneKey { kind: Kind::Activity, name, version, worker_filter: owner, restriction: None }..,
        );
        lanes.take_while(|(key, _)| key.activity() == Some(quota)).map(|(_, id)| *id).collect()
    }

    /// Blocks or unblocks a quota's lanes. After unblocking, the caller must match their items.
    pub(super) fn set_exhausted(&mut self, quota: &str, is_exhausted: bool) {
        if self.exhausted.contains(quota) == is_exhausted {
            return;
        }
        let _ =
            if is_exhausted { self.exhausted.insert(quota.to_owned()) } else { self.exhausted.remove(quota) };
        for id in self.of_quota(quota) {
            let Some(lane) = self.lanes.get_mut(&id) else { continue };
            lane.is_blocked = lane.key.is_blocked_by(&self.exhausted);
            lane.waiting.is_limited |= lane.is_blocked;
            lane.update_ready(id, &mut self.classes);
        }
    }

    pub(super) fn is_blocked(&self, id: LaneId) -> bool {
        self.lanes.get(&id).is_some_and(|lane| lane.is_blocked)
    }

    /// Whether a connected worker would accept the lane's items under this restriction.
    pub(super) fn is_served_with(&self, id: LaneId, restriction: Restriction) -> bool {
        let Some(lane) = self.lanes.get(&id) else { return false };
        let key = LaneKey { restriction: Some(restriction), ..lane.key.clone() };
        self.classes.values().any(|class| class.taker.accepts(&key))
    }

    /// The size limits of these workers.
    pub(super) fn size_limits(&self, owner: &WorkerFilter) -> Vec<SizeLimit> {
        let profiles = self.classes.values().map(|class| &class.taker);
        profiles
            .filter(|profile| owner.includes(&profile.site, &profile.app))
            .map(|profile| profile.size)
            .collect()
    }

    /// Adds a worker to its class, and returns the class.
    pub(super) fn join_class(&mut self, profile: Eligibility) -> ClassId {
        if let Some(id) = self.class_ids.get(&profile) {
            if let Some(class) = self.classes.get_mut(id) {
                class.members += 1;
            }
            return *id;
        }
        let class = Class {
            taker: profile.clone(),
            members: 1,
            ready: PerKind::default(),
            free: PerKind::default(),
            lane_turn: PerKind::default(),
            round_end: PerKind::default(),
            stream_turn: PerKind::default(),
            tenant_turn: PerKind::default(),
        };
        let id = self.classes.insert(class);
        for lane_id in self.lanes.ids_where(|lane| profile.accepts(&lane.key)) {
            let Some(lane) = self.lanes.get_mut(&lane_id) else { continue };
            lane.classes.push(id);
            if lane.is_ready()
                && let Some(class) = self.classes.get_mut(&id)
            {
                class.ready.of_mut(lane.key.kind).insert(lane_id);
            }
        }
        self.class_ids.insert(profile, id);
        id
    }

    /// Removes a worker from its class.
    pub(super) fn leave_class(&mut self, id: ClassId, stream: StreamId) {
        self.mark(id, stream, PerKind::default());
        let Some(class) = self.classes.get_mut(&id) else { return };
        class.members -= 1;
        if class.members == 0 {
            if let Some(class) = self.classes.remove(&id) {
                self.class_ids.remove(&class.taker);
            }
            for lane in self.lanes.values_mut() {
                lane.classes.retain(|class| *class != id);
            }
        }
    }

    /// The work that a class accepts.
    pub(super) fn taker(&self, id: ClassId) -> Option<&Eligibility> {
        self.classes.get(&id).map(|class| &class.taker)
    }

    /// Records the kinds for which a worker has a free slot.
    pub(super) fn mark(&mut self, class: ClassId, stream: StreamId, free: PerKind<bool>) {
        let Some(class) = self.classes.get_mut(&class) else { return };
        for kind in Kind::ALL {
            let streams = class.free.of_mut(kind);
            if *free.of(kind) {
                streams.insert(stream);
            } else {
                streams.remove(&stream);
            }
        }
    }

    /// How many items wait.
    pub(super) fn waiting(&self) -> PerKind<usize> {
        self.waiting
    }

    /// The lanes with waiting items that a class accepts.
    pub(super) fn ready_for(&self, class: ClassId, kind: Kind) -> impl Iterator<Item = LaneId> {
        self.classes.get(&class).into_iter().flat_map(move |class| class.ready.of(kind).iter().copied())
    }

    /// Whether a class may take a lane's items.
    pub(super) fn is_for(&self, lane: LaneId, class: ClassId) -> bool {
        self.lanes.get(&lane).is_some_and(|lane| lane.classes.contains(&class))
    }

    /// Whether any of these workers is connected.
    pub(super) fn has_workers_of(&self, owner: &WorkerFilter) -> bool {
        self.classes.values().any(|class| owner.includes(&class.taker.site, &class.taker.app))
    }

    /// Whether one of these workers takes work of this kind, name and version.
    pub(super) fn is_taken_by(&self, owner: &WorkerFilter, what: (Kind, &str, &str)) -> bool {
        let profiles = self.classes.values().map(|class| &class.taker);
        profiles
            .filter(|profile| owner.includes(&profile.site, &profile.app))
            .any(|profile| profile.takes(what))
    }

    /// The number of workers that would accept a lane's items if they belonged to its owner.
    pub(super) fn standing_by(&self, key: &LaneKey) -> usize {
        let others = self.classes.values().filter(|class| {
            let profile = &class.taker;
            !key.worker_filter.includes(&profile.site, &profile.app)
                && profile.takes((key.kind, &key.name, &key.version))
        });
        others.map(|class| class.members).sum()
    }

    /// The number of items, waiting or not, that workers at a site may take.
    pub(super) fn open_at(&self, site: &str) -> PerKind<usize> {
        let mut open = PerKind::default();
        for Lane { key, members, .. } in self.lanes.values() {
            if key.worker_filter.may_be_at(site) {
                *open.of_mut(key.kind) += members;
            }
        }
        open
    }

    /// What each class of connected workers takes.
    pub(super) fn takers(&self) -> impl Iterator<Item = &Eligibility> {
        self.classes.values().map(|class| &class.taker)
    }

    /// How many workers of each site and app are connected.
    pub(super) fn worker_groups(&self) -> BTreeMap<(String, String), usize> {
        let mut worker_groups = BTreeMap::new();
        for Class { taker, members, .. } in self.classes.values() {
            *worker_groups.entry((taker.site.clone(), taker.app.clone())).or_default() += members;
        }
        worker_groups
    }

    /// A lane's key, and whether any connected worker accepts it.
    pub(super) fn key(&self, id: LaneId) -> Option<(&LaneKey, bool)> {
        self.lanes.get(&id).map(|lane| (&lane.key, !lane.classes.is_empty()))
    }

    /// Each lane with its waiting items and whether any connected worker accepts it.
    pub(super) fn view(&self) -> impl Iterator<Item = (&LaneKey, usize, bool)> {
        let lanes = self.lanes.ids_where(|_| true).into_iter().filter_map(move |id| self.lanes.get(&id));
        lanes.map(|lane| (&lane.key, lane.waiting.len(), !lane.classes.is_empty()))
    }

    #[cfg(test)]
    pub(super) fn is_marked(&self, class: ClassId, stream: StreamId, kind: Kind) -> bool {
        self.classes.get(&class).is_some_and(|class| class.free.of(kind).contains(&stream))
    }

    #[cfg(test)]
    pub(super) fn check(&self) {
        let mut waiting = PerKind::default();
        for lane in self.lanes.values() {
            *waiting.of_mut(lane.key.kind) += lane.waiting.len();
        }
        assert_eq!(waiting, self.waiting);
        for (id, lane) in self.lanes.iter() {
            let length = lane.waiting.len();
            assert_eq!(self.lengths.contains(&(length, id)), length > 0);
            assert!(lane.short.is_empty() || length > lane.full / 2, "{:?} is not refilled", lane.key);
            for class in &lane.classes {
                let class = self.classes.get(class).expect("a connected class");
                let waiting = lane.is_ready();
                assert_eq!(class.ready.of(lane.key.kind).contains(&id), waiting, "ready of {:?}", lane.key);
                assert!(
                    !waiting || class.free.of(lane.key.kind).is_empty(),
                    "unmatched work in {:?}",
                    lane.key
                );
            }
        }
    }
}
