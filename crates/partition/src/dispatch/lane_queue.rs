//! The waiting items of one lane. If tags order the hub's work, each priority and tenant has a [`FairQueue`].
//!
//! Tenants take turns in the order of their hashes, so a position in that order is valid in every lane, and new
//! tenants cannot prolong a round. Every second turn goes to a small tenant, if one waits. It then need not wait for a
//! round of thousands of others, and they lose at most half of their turns.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher as _};
use std::ops::Bound::{Excluded, Unbounded};

use super::fair_queue::{FairQueue, Flow, Place};
use super::tenancy::{PRIORITIES, Tenancy};

const HASH_BITS: u32 = 61;

/// A priority in the high bits, then a tenant's hash. Tenants that collide merely share their turn. The default stands
/// for work that tags do not order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Share(u64);

impl Share {
    pub(super) fn of(tenancy: &Tenancy) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(tenancy.tenant.as_bytes());
        Self(u64::from(tenancy.priority) << HASH_BITS | hasher.finish() >> (u64::BITS - HASH_BITS))
    }

    pub(super) fn is_none(self) -> bool {
        self.0 == 0
    }

    pub(super) fn priority(self) -> u8 {
        u8::try_from(self.0 >> HASH_BITS).unwrap_or(PRIORITIES)
    }
}

/// Which end of a queue an item goes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// For a redelivery.
    Front,
    /// For a new item.
    Back,
}

/// Whose turn an item waits for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Claimant {
    pub(super) flow: Option<Flow>,
    pub(super) share: Share,
    /// The tenant has only a few items of this kind, waiting or running.
    pub(super) is_small: bool,
}

/// Where an item waits.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Position {
    share: Share,
    place: Place,
}

/// The tenants that were served last, by priority.
#[derive(Debug, Default)]
pub(super) struct Rotation([Level; PRIORITIES as usize + 1]);

#[derive(Debug, Clone, Copy, Default)]
struct Level {
    last: Share,
    last_small: Share,
    is_small_turn: bool,
}

impl Rotation {
    fn level(&self, priority: u8) -> Level {
        self.0[usize::from(priority)]
    }

    pub(super) fn advance(&mut self, candidate: Candidate) {
        let level = &mut self.0[usize::from(candidate.priority)];
        *if candidate.is_ordinary { &mut level.last } else { &mut level.last_small } = candidate.share;
        level.is_small_turn = candidate.is_ordinary;
    }
}

/// The tenant that a lane would serve next. Of several lanes' candidates, the least is served.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Candidate {
    priority: u8,
    /// This is not a turn for small tenants.
    is_ordinary: bool,
    /// From the tenant that was served last.
    distance: u64,
    /// Makes one tenant's lanes take turns.
    served: u64,
    share: Share,
}

#[derive(Debug, Default)]
struct TenantQueue<T> {
    items: FairQueue<T>,
    /// When it was created or last served, on a count that all lanes share.
    served: u64,
}

/// Invariant: no queue is empty, and the sets name only existing queues.
#[derive(Debug, Default)]
struct Tenants<T> {
    queues: BTreeMap<Share, TenantQueue<T>>,
    /// By priority, then by length. The last queue holds the item that would be served last.
    lengths: BTreeSet<(u8, usize, Share)>,
    small: BTreeSet<Share>,
    /// Tenants with dropped offers.
    short: BTreeSet<Share>,
    len: usize,
    rotation: Rotation,
}

impl<T: Copy + Default> Tenants<T> {
    fn change<R>(&mut self, share: Share, change: impl FnOnce(&mut TenantQueue<T>) -> R) -> R {
        let queue = self.queues.entry(share).or_default();
        let before = queue.items.len();
        let result = change(queue);
        let length = queue.items.len();
        self.len = self.len + length - before;
        self.lengths.remove(&(share.priority(), before, share));
        if length > 0 {
            self.lengths.insert((share.priority(), length, share));
        } else {
            self.queues.remove(&share);
            self.small.remove(&share);
            self.short.remove(&share);
        }
        result
    }
}

/// Invariant: either all items have a share, or none has.
#[derive(Debug, Default)]
pub(super) struct LaneQueue<T> {
    plain: FairQueue<T>,
    tenants: Option<Box<Tenants<T>>>,
    /// A limit has blocked the lane. It then keeps its own rotation, because its workers' moves on without it.
    pub(super) is_limited: bool,
}

fn push<T: Copy>(queue: &mut FairQueue<T>, item: T, end: End, flow: Option<Flow>) -> Place {
    match end {
        End::Front => queue.push_front(item),
        End::Back => queue.push_back(item, flow),
    }
}

impl<T: Copy + Default> LaneQueue<T> {
    pub(super) fn len(&self) -> usize {
        self.plain.len() + self.tenants.as_ref().map_or(0, |tenants| tenants.len)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.plain.is_empty() && self.tenants.as_ref().is_none_or(|tenants| tenants.len == 0)
    }

    /// The item that would be served last.
    pub(super) fn last(&self) -> Option<T> {
        self.plain.last().or_else(|| {
            let tenants = self.tenants.as_ref()?;
            tenants.queues.get(&tenants.lengths.last()?.2)?.items.last()
        })
    }

    /// The last item, if a new one with this share would be served before it.
    pub(super) fn last_behind(&self, share: Share) -> Option<T> {
        let tenants = self.tenants.as_ref()?;
        let (priority, length, _) = *tenants.lengths.last()?;
        let own = tenants.queues.get(&share).map_or(0, |queue| queue.items.len());
        ((priority, length) > (share.priority(), own + 1)).then(|| self.last())?
    }

    /// `served` is the count of items that all lanes have served.
    pub(super) fn push(&mut self, item: T, end: End, claimant: Claimant, served: u64) -> Position {
        let Claimant { flow, share, is_small } = claimant;
        if share.is_none() {
            return Position { share, place: push(&mut self.plain, item, end, flow) };
        }
        let tenants = self.tenants.get_or_insert_default();
        let _ = if is_small { tenants.small.insert(share) } else { tenants.small.remove(&share) };
        let place = tenants.change(share, |queue| {
            if queue.items.is_empty() {
                queue.served = served;
            }
            push(&mut queue.items, item, end, flow)
        });
        Position { share, place }
    }

    pub(super) fn remove(&mut self, Position { share, place }: Position) {
        match self.tenants.as_mut().filter(|_| !share.is_none()) {
            Some(tenants) => tenants.change(share, |queue| queue.items.remove(place)),
            None => self.plain.remove(place),
        }
    }

    /// Takes the candidate's item or, without one, the next in the lane's own order.
    pub(super) fn pop(&mut self, candidate: Option<Candidate>, served: u64) -> Option<T> {
        if let Some(item) = self.plain.pop() {
            return Some(item);
        }
        let candidate = candidate.or_else(|| self.candidate(&self.tenants.as_ref()?.rotation))?;
        let tenants = self.tenants.as_mut()?;
        tenants.rotation.advance(candidate);
        tenants.change(candidate.share, |queue| {
            queue.served = served;
            queue.items.pop()
        })
    }

    /// The next tenant for workers with this rotation.
    pub(super) fn candidate(&self, rotation: &Rotation) -> Option<Candidate> {
        let tenants = self.tenants.as_ref()?;
        let first = *tenants.queues.keys().next()?;
        let priority = first.priority();
        let own = if self.is_limited { &tenants.rotation } else { rotation }.level(priority);
        let is_urgent = |share: &Share| share.priority() == priority;
        let small = own.is_small_turn.then(|| {
            let next = tenants.small.range((Excluded(own.last_small), Unbounded)).next();
            next.copied().filter(is_urgent).or_else(|| tenants.small.first().copied().filter(is_urgent))
        });
        let small = small.flatten();
        let share = small.unwrap_or_else(|| {
            let next = tenants.queues.range((Excluded(own.last), Unbounded)).next();
            next.map(|(share, _)| *share).filter(is_urgent).unwrap_or(first)
        });
        let level = rotation.level(priority);
        let last = if small.is_some() { level.last_small } else { level.last };
        let distance = share.0.wrapping_sub(last.0).wrapping_sub(1);
        let served = tenants.queues.get(&share)?.served;
        Some(Candidate { priority, is_ordinary: small.is_none(), distance, served, share })
    }

    /// Records that an offer with this share was dropped.
    pub(super) fn miss(&mut self, share: Share) {
        if let Some(tenants) = self.tenants.as_mut().filter(|it| it.queues.contains_key(&share)) {
            tenants.short.insert(share);
        }
    }

    /// Whether dropped offers of this lane may be older ones with this share.
    pub(super) fn may_have_missed(&self, share: Share) -> bool {
        share.is_none() || self.tenants.as_ref().is_some_and(|tenants| tenants.short.contains(&share))
    }

    pub(super) fn forget_misses(&mut self) {
        self.tenants.iter_mut().for_each(|tenants| tenants.short.clear());
    }
}
