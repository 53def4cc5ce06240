//! Enforces a worker's concurrency limit across the nodes of a cluster.
//!
//! Several nodes dispatch to one worker, each with a share of its slots (`work`). Every share is at least
//! one, so together they may exceed the limit. The excess waits here.
//!
//! An item counts until its response passes through this node, or the dispatching node reports it. A lost
//! report is noticed at that node's next delivery, since it never exceeds its share. An item that the
//! dispatcher has forgotten stops counting, because its response will not be reported. Activities and entity
//! batches are still remembered, for their partition's next leader (`work::takeover`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use bytes::Bytes;
use engine::id::{Epoch, HubId, NodeId, PartitionId};
use partition::dispatch::{BACKLOG_BYTES_MAX, DeliveryId, Kind, PerKind, Task, Token};
use partition::mutants;

use super::routing::Rank;

/// Globally unique identity of a delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DeliveryKey {
    hub: HubId,
    hand_out: DeliveryId,
    partition: PartitionId,
    epoch: Epoch,
    kind: Kind,
}

impl From<&Token> for DeliveryKey {
    fn from(token: &Token) -> Self {
        let Token { hub, partition, epoch, hand_out, .. } = token;
        let kind = match token.task {
            Task::Turn { .. } => Kind::Turn,
            Task::Activity { .. } => Kind::Activity,
            Task::Batch { .. } => Kind::Batch,
        };
        Self { hub: *hub, hand_out: *hand_out, partition: *partition, epoch: *epoch, kind }
    }
}

/// Maximum items waiting per worker. Further items are abandoned.
const WAITING_MAX: usize = 4_096;

/// Maximum remembered items per worker that hold no slot.
const RETAINED_MAX: usize = 20_000;

/// The nodes through which a worker has responded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ResponsePath {
    Unknown,
    Here,
    /// This node may miss its responses.
    Anywhere,
}

#[derive(Debug)]
struct Item {
    from: NodeId,
    out: Option<DeliveryKey>,
    bytes: Bytes,
}

/// The in-flight and waiting items of one worker.
#[derive(Debug)]
pub(super) struct WorkerLimiter(Mutex<Inner>);

#[derive(Debug)]
struct Inner {
    slots: PerKind<u32>,
    shares: BTreeMap<NodeId, PerKind<u32>>,
    /// Items that the worker holds, by dispatching node, in delivery order.
    out: BTreeMap<NodeId, PerKind<BTreeSet<DeliveryKey>>>,
    /// Activities and entity batches that the worker holds without a slot.
    retained: BTreeSet<DeliveryKey>,
    responds: ResponsePath,
    waiting: VecDeque<Item>,
    /// The latest activities that no completion has overtaken, in delivery order.
    queued: VecDeque<(NodeId, DeliveryKey)>,
    /// The last known leader of each partition, with its rank.
    leaders: BTreeMap<PartitionId, (Rank, NodeId)>,
    stream: Option<Waker>,
    /// Set when too many bytes are waiting, until the worker has read everything that it has slots for.
    is_behind: bool,
}

impl WorkerLimiter {
    /// Creates a limiter for a worker with these slots.
    pub(super) fn new(slots: PerKind<u32>) -> Self {
        Self(Mutex::new(Inner {
            slots,
            shares: BTreeMap::new(),
            out: BTreeMap::new(),
            retained: BTreeSet::new(),
            responds: ResponsePath::Unknown,
            waiting: VecDeque::new(),
            queued: VecDeque::new(),
            leaders: BTreeMap::new(),
            stream: None,
            is_behind: false,
        }))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets a node's share of the slots.
    pub(super) fn share(&self, node: NodeId, share: PerKind<u32>) {
        self.lock().shares.insert(node, share);
    }

    /// Releases the slots of a node that has stopped dispatching.
    #[must_use = "nobody holds these any more"]
    pub(super) fn gone(&self, node: NodeId) -> Vec<DeliveryKey> {
        let mut inner = self.lock();
        inner.shares.remove(&node);
        let (gone, stays): (VecDeque<Item>, VecDeque<Item>) =
            std::mem::take(&mut inner.waiting).into_iter().partition(|item| item.from == node);
        inner.waiting = stays;
        let out = inner.out.remove(&node).unwrap_or_default();
        inner.wake();
        let out = Kind::ALL.into_iter().flat_map(|kind| out.of(kind).clone()).collect();
        let out = inner.retain_running(out);
        gone.into_iter().filter_map(|item| item.out).chain(out).collect()
    }

    /// Records a partition's new leader. Other nodes have forgotten their deliveries for it.
    #[must_use = "nobody hears of their answers"]
    pub(super) fn led_by(&self, partition: PartitionId, (rank, node): (Rank, NodeId)) -> Vec<DeliveryKey> {
        let mut inner = self.lock();
        let mut gone = Vec::new();
        if inner.leaders.get(&partition).is_some_and(|(known, _)| *known > rank) {
            return gone;
        }
        inner.leaders.insert(partition, (rank, node));
        inner.waiting.retain(|item| {
            let forgotten = item.out.filter(|out| item.from != node && out.partition == partition);
            gone.extend(forgotten);
            forgotten.is_none()
        });
        let mut sent = Vec::new();
        for outs in inner.out.iter_mut().filter(|(from, _)| **from != node).map(|(_, outs)| outs) {
            for kind in Kind::ALL {
                let outs = outs.of_mut(kind);
                sent.extend(outs.iter().filter(|out| out.partition == partition).copied());
                outs.retain(|out| out.partition != partition);
            }
        }
        gone.extend(inner.retain_running(sent));
        inner.wake();
        gone
    }

    /// Takes an incoming item. Returns whether it was accepted, and the items found to be completed
    /// elsewhere.
    #[must_use = "an item that is not taken must be given back"]
    pub(super) fn arrived(
        &self,
        from: NodeId,
        out: Option<DeliveryKey>,
        bytes: Bytes,
    ) -> (bool, Vec<DeliveryKey>) {
        let mut inner = self.lock();
        // An item in flight during a leader change would never be reported as completed.
        let is_forgotten = |out: DeliveryKey| {
            let leader = inner.leaders.get(&out.partition);
            leader.is_some_and(|(rank, node)| *node != from && *rank > Rank::from(out.epoch))
        };
        if inner.waiting.len() >= WAITING_MAX || out.is_some_and(is_forgotten) {
            return (false, Vec::new());
        }
        let done = out.map_or_else(Vec::new, |out| inner.clip(from, out.kind));
        inner.waiting.push_back(Item { from, out, bytes });
        inner.is_behind |=
            inner.waiting.iter().map(|item| item.bytes.len()).sum::<usize>() > BACKLOG_BYTES_MAX;
        inner.wake();
        (true, done)
    }

    /// Releases a completed or abandoned item.
    pub(super) fn answered(&self, token: &Token, via: ResponsePath) {
        let out = DeliveryKey::from(token);
        let mut inner = self.lock();
        let had = inner.out.values_mut().any(|outs| outs.of_mut(out.kind).remove(&out));
        inner.responds = inner.responds.max(via);
        if !had {
            inner.retained.remove(&out);
        }
        if had && !inner.waiting.is_empty() {
            inner.wake();
        }
    }

    /// The activities and entity batches that the worker holds of a partition, and whether that is certain.
    pub(super) fn running(&self, partition: PartitionId) -> (Vec<DeliveryKey>, bool) {
        let inner = self.lock();
        (
            inner.running().filter(|out| out.partition == partition).collect(),
            inner.responds == ResponsePath::Here,
        )
    }

    pub(super) fn running_count(&self) -> usize {
        self.lock().running().count()
    }

    /// Forgets the items without a slot, if a failed node may have lost their results.
    #[must_use = "nobody holds these any more"]
    pub(super) fn forget_uncertain(&self) -> Vec<DeliveryKey> {
        let mut inner = self.lock();
        if inner.responds == ResponsePath::Here {
            return Vec::new();
        }
        std::mem::take(&mut inner.retained).into_iter().collect()
    }

    pub(super) fn expect_responses_anywhere(&self) {
        self.lock().responds = ResponsePath::Anywhere;
    }

    /// Lets [`Self::next`] return every waiting item.
    pub(super) fn lift(&self) {
        self.lock().slots = PerKind { turns: u32::MAX, activities: u32::MAX, batches: u32::MAX };
    }

    /// Each node's first activity that may have been waiting for this completed one.
    pub(super) fn queued_behind(&self, token: &Token) -> BTreeMap<NodeId, DeliveryId> {
        let (completed, mut first) = (DeliveryKey::from(token), BTreeMap::new());
        if completed.kind != Kind::Activity {
            return first;
        }
        let mut inner = self.lock();
        if let Some(position) = inner.queued.iter().position(|(_, out)| *out == completed) {
            inner.queued.drain(..=position);
        }
        let waiting = inner.waiting.iter().filter_map(|item| Some((item.from, item.out?)));
        for (node, out) in inner.queued.iter().copied().chain(waiting) {
            if out.kind == Kind::Activity {
                first.entry(node).or_insert(out.hand_out);
            }
        }
        first
    }

    /// Whether other nodes should pause until the worker has read the waiting items.
    pub(super) fn is_behind(&self) -> bool {
        self.lock().is_behind
    }

    /// Whether the worker has no in-flight or waiting items.
    pub(super) fn is_empty(&self) -> bool {
        let inner = self.lock();
        let has_none = |kind| inner.used(kind) == 0;
        inner.waiting.is_empty() && [Kind::Turn, Kind::Activity, Kind::Batch].into_iter().all(has_none)
    }

    /// The next item for which the worker has a slot. Otherwise registers `stream` for a wakeup.
    pub(super) fn next(&self, stream: &Waker) -> Option<Bytes> {
        let mut inner = self.lock();
        let next = (0..inner.waiting.len()).find(|index| {
            let out = inner.waiting.get(*index).and_then(|item| item.out);
            let has_slot = |out: DeliveryKey| inner.used(out.kind) < *inner.slots.of(out.kind);
            out.is_none_or(has_slot) || mutants::active("worker-has-more-than-its-slots")
        });
        let Some(item) = next.and_then(|index| inner.waiting.remove(index)) else {
            (inner.stream, inner.is_behind) = (Some(stream.clone()), false);
            return None;
        };
        if let Some(out) = item.out {
            inner.out.entry(item.from).or_default().of_mut(out.kind).insert(out);
            if out.kind == Kind::Activity {
                // One more, because a completion frees its slot before `queued_behind` looks for it.
                if inner.queued.len() > inner.slots.activities as usize {
                    inner.queued.pop_front();
                }
                inner.queued.push_back((item.from, out));
            }
        }
        Some(item.bytes)
    }
}

impl Inner {
    fn running(&self) -> impl Iterator<Item = DeliveryKey> {
        let in_slots = self.out.values().flat_map(|outs| outs.activities.iter().chain(&outs.batches));
        self.retained.iter().chain(in_slots).copied()
    }

    /// Takes delivered items that have lost their slots. Returns those that are forgotten.
    fn retain_running(&mut self, mut outs: Vec<DeliveryKey>) -> Vec<DeliveryKey> {
        self.retained.extend(outs.iter().filter(|out| out.kind != Kind::Turn));
        outs.retain(|out| out.kind == Kind::Turn);
        outs.extend((RETAINED_MAX..self.retained.len()).filter_map(|_| self.retained.pop_first()));
        outs
    }

    fn wake(&mut self) {
        if let Some(stream) = self.stream.take() {
            stream.wake();
        }
    }

    fn used(&self, kind: Kind) -> u32 {
        let count: usize = self.out.values().map(|outs| outs.of(kind).len()).sum();
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// A node that delivers an item has at most its share minus one outstanding, so older items must be
    /// complete.
    fn clip(&mut self, from: NodeId, kind: Kind) -> Vec<DeliveryKey> {
        let waiting = self.waiting.iter().filter(|item| item.from == from);
        let waiting = waiting.filter(|item| item.out.is_some_and(|out| out.kind == kind)).count();
        let share = self.shares.get(&from).map_or(0, |share| *share.of(kind));
        let allowed = usize::try_from(share).unwrap_or(usize::MAX).saturating_sub(waiting + 1);
        let Some(outs) = self.out.get_mut(&from).map(|outs| outs.of_mut(kind)) else { return Vec::new() };
        let done = outs.len().saturating_sub(allowed);
        let done: Vec<DeliveryKey> = (0..done).filter_map(|_| outs.pop_first()).collect();
        // If no response can have been missed, the node has just not seen its smaller share yet.
        if done.is_empty() || self.responds == ResponsePath::Anywhere {
            done
        } else {
            self.retain_running(done)
        }
    }
}

#[cfg(test)]
mod tests {
    use engine::id::{EntityId, InstanceId};

    use super::*;

    const HERE: NodeId = NodeId(1);
    const THERE: NodeId = NodeId(2);

    fn token(hand_out: u64, partition: u32) -> Token {
        let entity = EntityId::parse("@counter@a").expect("an id");
        Token {
            hub: HubId(1),
            partition: PartitionId(partition),
            epoch: Epoch::default(),
            instance: InstanceId::parse(entity.as_str()).expect("an id"),
            execution: String::new(),
            task: Task::Batch { turn: 1, delivered: 1, built_at: 0 },
            attempt: 1,
            hand_out: DeliveryId(hand_out),
        }
    }

    fn slots(count: u32) -> PerKind<u32> {
        PerKind { turns: count, activities: count, batches: count }
    }

    fn arrives(gate: &WorkerLimiter, from: NodeId, token: &Token) {
        let bytes = Bytes::copy_from_slice(&token.hand_out.0.to_be_bytes());
        assert!(gate.arrived(from, Some(token.into()), bytes).0);
    }

    fn next(gate: &WorkerLimiter) -> Option<u64> {
        let bytes = gate.next(Waker::noop())?;
        Some(u64::from_be_bytes(*bytes.first_chunk().expect("eight bytes")))
    }

    #[test]
    fn a_worker_is_behind_on_unread_items_but_not_on_items_without_a_slot() {
        let gate = WorkerLimiter::new(slots(1));
        for hand_out in 1..=3 {
            assert!(
                gate.arrived(
                    THERE,
                    Some(DeliveryKey::from(&token(hand_out, 0))),
                    vec![0; BACKLOG_BYTES_MAX].into()
                )
                .0
            );
            assert_eq!(gate.is_behind(), hand_out > 1);
        }
        assert_eq!((next(&gate), gate.is_behind()), (Some(0), true));
        assert_eq!((next(&gate), gate.is_behind()), (None, false));
    }

    #[test]
    fn the_slot_limit_holds_across_dispatching_nodes() {
        let gate = WorkerLimiter::new(slots(1));
        [HERE, THERE].into_iter().for_each(|node| gate.share(node, slots(1)));
        let (first, second) = (token(1, 0), token(2, 1));
        arrives(&gate, HERE, &first);
        arrives(&gate, THERE, &second);
        assert_eq!((next(&gate), next(&gate)), (Some(1), None));
        gate.answered(&second, ResponsePath::Here);
        assert_eq!(next(&gate), None, "that was not with the worker");
        gate.answered(&first, ResponsePath::Here);
        assert_eq!((next(&gate), next(&gate)), (Some(2), None));
    }

    #[test]
    fn a_response_through_another_node_is_detected_on_the_next_delivery() {
        let gate = WorkerLimiter::new(slots(1));
        gate.share(THERE, slots(1));
        arrives(&gate, THERE, &token(1, 0));
        assert_eq!(next(&gate), Some(1));
        arrives(&gate, THERE, &token(2, 0));
        assert_eq!(next(&gate), Some(2), "its matcher has one slot, so the first is done");
    }

    #[test]
    fn a_nodes_deliveries_release_their_slots_when_it_stops_leading() {
        let gate = WorkerLimiter::new(slots(1));
        [HERE, THERE].into_iter().for_each(|node| gate.share(node, slots(1)));
        arrives(&gate, THERE, &token(1, 0));
        arrives(&gate, HERE, &token(2, 1));
        assert_eq!((next(&gate), next(&gate)), (Some(1), None), "its answer goes through a third node");
        assert_eq!(gate.gone(THERE), []);
        assert_eq!(gate.forget_uncertain(), [DeliveryKey::from(&token(1, 0))]);
        assert_eq!(next(&gate), Some(2));
    }

    #[test]
    fn a_partitions_deliveries_release_their_slots_when_its_leader_changes() {
        let gate = WorkerLimiter::new(slots(1));
        [HERE, THERE].into_iter().for_each(|node| gate.share(node, slots(1)));
        arrives(&gate, HERE, &token(1, 0));
        arrives(&gate, THERE, &token(2, 1));
        assert_eq!(next(&gate), Some(1));
        assert_eq!(gate.led_by(PartitionId(1), (Rank::default(), THERE)), []);
        assert_eq!(gate.led_by(PartitionId(0), (Rank::default(), HERE)), [], "it still does");
        assert_eq!(next(&gate), None);
        assert_eq!(gate.led_by(PartitionId(0), (Rank::default(), THERE)), []);
        assert_eq!(next(&gate), Some(2));
        gate.answered(&token(2, 1), ResponsePath::Here);
        assert_eq!(gate.forget_uncertain(), []);
        assert_eq!(gate.running(PartitionId(0)), (vec![DeliveryKey::from(&token(1, 0))], true));
        gate.answered(&token(1, 0), ResponsePath::Anywhere);
        assert_eq!(gate.running(PartitionId(0)), (vec![], false));
    }

    #[test]
    fn a_partitions_waiting_items_are_dropped_when_its_leader_changes() {
        let gate = WorkerLimiter::new(slots(1));
        arrives(&gate, THERE, &token(1, 0));
        assert_eq!(gate.led_by(PartitionId(0), (Rank::default(), HERE)), [DeliveryKey::from(&token(1, 0))]);
        arrives(&gate, HERE, &token(2, 0));
        assert_eq!(next(&gate), Some(2));
    }

    #[test]
    fn late_items_and_announcements_of_a_former_leader_take_no_slot() {
        let (gate, later) = (WorkerLimiter::new(slots(1)), Epoch { term: 2, ..Epoch::default() });
        assert_eq!(gate.led_by(PartitionId(0), (later.into(), THERE)), []);
        assert!(!gate.arrived(HERE, Some(DeliveryKey::from(&token(1, 0))), Bytes::new()).0);
        arrives(&gate, THERE, &Token { epoch: later, ..token(2, 0) });
        assert_eq!(gate.led_by(PartitionId(0), (Rank::default(), HERE)), []);
        assert_eq!(next(&gate), Some(2));
    }

    #[test]
    fn waiting_items_are_dropped_with_their_node() {
        let gate = WorkerLimiter::new(slots(1));
        [HERE, THERE].into_iter().for_each(|node| gate.share(node, slots(1)));
        let first = token(1, 0);
        arrives(&gate, HERE, &first);
        arrives(&gate, THERE, &token(2, 1));
        assert_eq!(next(&gate), Some(1));
        assert_eq!(gate.gone(THERE), [DeliveryKey::from(&token(2, 1))]);
        gate.answered(&first, ResponsePath::Here);
        assert_eq!(next(&gate), None);
        assert!(gate.arrived(HERE, None, Bytes::from_static(b"11111111")).0, "what has no token");
        assert!(next(&gate).is_some(), "is not counted");
    }
    #[cfg(debug_assertions)]
    #[test]
    fn the_seeded_limiter_bug_is_detected() {
        mutants::set(Some("worker-has-more-than-its-slots"));
        let found = std::panic::catch_unwind(the_slot_limit_holds_across_dispatching_nodes);
        mutants::set(None);
        assert!(found.is_err());
    }
}
