//! Dispatches work between nodes and workers that are connected elsewhere.
//!
//! A worker's stream attaches to its own node's matcher. It is mirrored, with a share of its slots, to every
//! node that leads a partition of its hub. Shares are recomputed when leaders change, and `limiter` enforces
//! the total.

mod roster;
mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use engine::id::{HubId, InstanceId, NodeId};
use partition::dispatch::{Dispatch, Past, PerKind, Reading, Slots, Token, Worker, WorkerStream};
use partition::inline_tasks::{self, Stage};
use prost::Message as _;
use runtime::observe::codes;
use runtime::transport::frame::{self, AbandonedItem, Kind, Work, WorkerGone};
use tokio::task::AbortHandle;

use self::roster::{Deliveries, Listing, Roster};
pub use self::roster::{WorkerGroup, WorkerSummary};
pub use self::takeover::ResultsInFlight;
use self::takeover::Takeovers;
use super::Gateway;
use crate::backlog::SendBacklog;
use crate::calls;
use crate::limiter::{DeliveryKey, ResponsePath, WorkerLimiter};
use crate::routing::{Key, Leaders, Rank};
use crate::served_hub::ServedHub;

/// Retry delay for an item that found the session's queue full.
const QUEUE_FULL_DELAY: Duration = Duration::from_millis(20);
/// A peer may learn that this node's leadership is ending before the local replica has stepped down. Until then the
/// replica would redeliver what the peer's workers are running.
const STEP_DOWN_WAIT: Duration = Duration::from_secs(20);
/// Maximum workers per hub, as on the node that they connect to.
const WORKERS_MAX: usize = 10_000;

/// A node's local and remote workers.
#[derive(Debug, Default)]
pub(super) struct WorkerRegistry {
    last: AtomicU64,
    near: Mutex<BTreeMap<u64, LocalWorker>>,
    far: Mutex<BTreeMap<(NodeId, u64), RemoteWorker>>,
    /// The worker that holds each delivery.
    holders: Mutex<Holders>,
    takeovers: Takeovers,
    roster: Roster,
}

type Holders = BTreeMap<DeliveryKey, (Arc<WorkerLimiter>, Token)>;

/// A worker that is connected here.
#[derive(Debug)]
struct LocalWorker {
    hub: HubId,
    /// Its announcement to other nodes, apart from the slot share.
    worker: frame::Worker,
    slots: PerKind<u32>,
    here: Slots,
    gate: Arc<WorkerLimiter>,
    announced: BTreeMap<NodeId, PerKind<u32>>,
}

/// A worker that is connected to another node. Dropping it ends its stream.
#[derive(Debug)]
struct RemoteWorker {
    /// Its node's latest announcement.
    announced: frame::Worker,
    slots: Slots,
    pump: AbortHandle,
}

impl Drop for RemoteWorker {
    fn drop(&mut self) {
        self.pump.abort();
    }
}

fn share(slots: PerKind<u32>, nodes: usize) -> PerKind<u32> {
    let nodes = u32::try_from(nodes).unwrap_or(u32::MAX).max(1);
    // At least one, unless the worker takes no more.
    let of = |slots: u32| slots.div_ceil(nodes);
    PerKind { turns: of(slots.turns), activities: of(slots.activities), batches: of(slots.batches) }
}

impl LocalWorker {
    /// Divides its slots among the leaders.
    fn divide(&mut self, me: NodeId, leaders: &Leaders, backlog: &SendBacklog) -> Vec<DeliveryKey> {
        let mut dropped = Vec::new();
        let gone: Vec<NodeId> =
            self.announced.keys().filter(|node| !leaders.nodes.contains(node)).copied().collect();
        for node in gone {
            self.announced.remove(&node);
            dropped.extend(self.gate.gone(node));
            backlog.send(node, Kind::WorkerGone(WorkerGone { worker: self.worker.worker, keeps_work: true }));
        }
        let share = share(self.slots, leaders.nodes.len() + usize::from(leaders.here));
        if leaders.here {
            self.gate.share(me, share);
            self.here.set(share);
        }
        for node in &leaders.nodes {
            let is_new = !self.announced.contains_key(node);
            if is_new && self.slots == PerKind::default() {
                continue;
            }
            if self.announced.insert(*node, share) == Some(share) {
                continue;
            }
            self.gate.share(*node, share);
            backlog.send(*node, self.with(share));
        }
        dropped
    }

    /// The announcement for a node with this share.
    fn with(&self, PerKind { turns, activities, batches }: PerKind<u32>) -> Kind {
        Kind::Worker(frame::Worker { turns, activities, batches, ..self.worker.clone() })
    }
}

impl WorkerRegistry {
    fn holders(&self) -> std::sync::MutexGuard<'_, Holders> {
        self.holders.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn near(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, LocalWorker>> {
        self.near.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn far(&self) -> std::sync::MutexGuard<'_, BTreeMap<(NodeId, u64), RemoteWorker>> {
        self.far.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Divides the slots of a hub's workers again. The lock is held throughout, so that the last division uses the
    /// latest leaders.
    pub(super) fn divide(
        &self,
        me: NodeId,
        hub: HubId,
        leaders: impl FnOnce() -> Leaders,
        backlog: &SendBacklog,
    ) {
        let mut near = self.near();
        let leaders = leaders();
        let of_hub = near.values_mut().filter(|near| near.hub == hub);
        let dropped: Vec<DeliveryKey> = of_hub.flat_map(|near| near.divide(me, &leaders, backlog)).collect();
        self.dropped(&dropped);
    }

    /// Records a partition's new leader, and releases the slots of other nodes' deliveries for it.
    pub(super) fn led_by(&self, (hub, partition): Key, leader: (Rank, NodeId)) {
        for near in self.near().values().filter(|near| near.hub == hub) {
            self.dropped(&near.gate.led_by(partition, leader));
        }
    }

    fn dropped(&self, outs: &[DeliveryKey]) {
        if !outs.is_empty() {
            let mut holders = self.holders();
            outs.iter().for_each(|out| drop(holders.remove(out)));
        }
    }

    /// Handles a lost session: drops the node's workers, and its shares of local ones.
    pub(super) fn lost(&self, node: NodeId) {
        let has_failed = self.takeovers.lost(node);
        for near in self.near().values_mut() {
            near.announced.remove(&node);
            self.dropped(&near.gate.gone(node));
            if has_failed {
                self.dropped(&near.gate.forget_uncertain());
            }
        }
        self.far().retain(|(of, _), _| *of != node);
    }

    /// Frees a slot after a worker's response through this node or another.
    pub(super) fn answered(&self, token: &Token, via: ResponsePath) -> Option<Arc<WorkerLimiter>> {
        let holder = self.holders().remove(&DeliveryKey::from(token));
        holder.map(|(gate, _)| gate).inspect(|gate| gate.answered(token, via))
    }

    /// Queues an item for its worker. Returns its token if it must be abandoned instead.
    fn arrived(
        &self,
        gate: &Arc<WorkerLimiter>,
        from: NodeId,
        (token, item): (Option<Token>, Bytes),
    ) -> Option<Token> {
        let out = token.as_ref().map(DeliveryKey::from);
        if let Some((out, token)) = out.zip(token) {
            self.holders().insert(out, (Arc::clone(gate), token));
        }
        let (is_taken, done) = gate.arrived(from, out, item);
        self.dropped(&done);
        let rejected = out.filter(|_| !is_taken)?;
        self.holders().remove(&rejected).map(|(_, token)| token)
    }

    /// Notifies the leaders if a worker has fallen behind or caught up. The lock ensures that the last notification is
    /// current.
    pub(super) fn pace(&self, worker: u64, backlog: &SendBacklog) {
        let mut near = self.near();
        let Some(near) = near.get_mut(&worker) else { return };
        let is_behind = near.gate.is_behind();
        if std::mem::replace(&mut near.worker.is_behind, is_behind) != is_behind {
            near.announced.iter().for_each(|(node, share)| backlog.send(*node, near.with(*share)));
        }
    }

    /// Handles a peer's work item for a local worker.
    pub(super) fn work(
        &self,
        from: NodeId,
        work: Work,
        hub: impl FnOnce(HubId) -> Option<Arc<ServedHub>>,
        backlog: &SendBacklog,
    ) {
        let near = self.near();
        let known = near.get(&work.worker).filter(|near| near.announced.contains_key(&from));
        // The worker has just disconnected; the dispatching node has been or will be notified.
        let Some((id, gate)) = known.map(|near| (near.hub, Arc::clone(&near.gate))) else { return };
        drop(near);
        let Some(hub) = hub(id) else { return };
        let token = token_of(&work.item, hub.dispatch());
        if let Some(token) = self.arrived(&gate, from, (token, work.item)) {
            let token = hub.dispatch().sign(&token);
            backlog
                .send(from, Kind::Abandoned(AbandonedItem { hub: id.0, token, ..AbandonedItem::default() }));
        }
        self.pace(work.worker, backlog);
    }

    /// Registers a remote worker, or updates its share.
    pub(super) fn far_worker(
        &self,
        from: NodeId,
        hub: &ServedHub,
        worker_frame: frame::Worker,
        backlog: &Arc<SendBacklog>,
    ) {
        connect_far(&mut self.far(), (from, worker_frame), hub, backlog);
    }

    /// Reconnects the remote workers that were rejected because their nodes reopened the hub before this one.
    pub(super) fn reopened(&self, hub: &ServedHub, backlog: &Arc<SendBacklog>) {
        let mut far = self.far();
        let of_hub = far.iter().filter(|(_, known)| known.announced.hub == hub.id.0);
        let of_hub: Vec<_> = of_hub.map(|((from, _), known)| (*from, known.announced.clone())).collect();
        of_hub
            .into_iter()
            .for_each(|(from, worker_frame)| connect_far(&mut far, (from, worker_frame), hub, backlog));
    }

    /// Removes a remote worker.
    pub(super) fn far_gone(&self, from: NodeId, gone: &WorkerGone) {
        let remote = self.far().remove(&(from, gone.worker));
        let inherited = self.takeovers.remove_worker(from, gone.worker);
        if gone.keeps_work {
            remote.iter().for_each(|remote| remote.slots.detach());
            tokio::spawn(async move {
                tokio::time::sleep(STEP_DOWN_WAIT).await;
                drop((remote, inherited));
            });
        }
    }
}

/// See [`WorkerRegistry::far_worker`].
fn connect_far(
    far: &mut BTreeMap<(NodeId, u64), RemoteWorker>,
    (from, worker_frame): (NodeId, frame::Worker),
    hub: &ServedHub,
    backlog: &Arc<SendBacklog>,
) {
    let key = (from, worker_frame.worker);
    let slots = PerKind {
        turns: worker_frame.turns,
        activities: worker_frame.activities,
        batches: worker_frame.batches,
    };
    let reading = if worker_frame.is_behind { Reading::Behind } else { Reading::KeepsUp };
    if let Some(known) =
        far.get_mut(&key).filter(|known| known.slots.are_served() && known.announced.hub == worker_frame.hub)
    {
        if worker_frame.is_detached {
            known.slots.detach();
        }
        known.announced = worker_frame;
        known.slots.is(reading);
        return known.slots.set(slots);
    }
    // It only finishes what it holds. Dispatch would take zero slots for "unspecified".
    if slots == PerKind::default() {
        return;
    }
    let filter = calls::read_filter(worker_frame.filter.clone());
    let filter = match filter {
        Ok(filter) => filter,
        Err(why) => {
            return tracing::warn!(code = codes::PEER_MISUNDERSTOOD.id, %from, %why, "invalid worker filter");
        }
    };
    if hub.dispatch().workers() >= WORKERS_MAX {
        return tracing::warn!(code = codes::TOO_MANY_WORKERS.id, %from, hub = hub.name, "too many workers");
    }
    let to_wire = |slots: u32| i32::try_from(slots).unwrap_or(i32::MAX);
    let slots = PerKind {
        turns: to_wire(slots.turns),
        activities: to_wire(slots.activities),
        batches: to_wire(slots.batches),
    };
    let concurrency_max =
        if worker_frame.concurrency_max == 0 { u32::MAX } else { worker_frame.concurrency_max };
    let past = match (worker_frame.streams_past, worker_frame.keeps_code) {
        (true, true) if worker_frame.keeps_short => Past::KeptShort,
        (true, true) => Past::Kept,
        (true, false) => Past::Streamed,
        (false, _) => Past::Inline,
    };
    let (site, app) = (worker_frame.site.clone().unwrap_or_default(), worker_frame.app.clone());
    let worker = Worker {
        filter,
        slots,
        concurrency_max,
        past,
        item_bytes_max: worker_frame.item_bytes_max,
        site,
        app,
        label: worker_frame.label.clone(),
    };
    let stream = hub.dispatch().connect_far(worker, from);
    let slots = stream.slots();
    slots.is(reading);
    let pump = inline_tasks::run(Stage::Queue, Box::pin(pump(stream, Arc::clone(backlog), key)));
    let pump = tokio::spawn(pump).abort_handle();
    far.insert(key, RemoteWorker { announced: worker_frame, slots, pump });
}

/// Forwards a remote worker's items to its node until it disconnects.
async fn pump(mut stream: WorkerStream, backlog: Arc<SendBacklog>, (node, worker): (NodeId, u64)) {
    while let Some(item) = poll_fn(|context| stream.poll_next(context)).await {
        // If the session has ended, this task is about to be aborted.
        while !backlog.send_now(node, Kind::Work(Work { worker, item: item.clone() })) {
            tokio::time::sleep(QUEUE_FULL_DELAY).await;
        }
    }
}

/// Handles an item from this node that a remote worker did not complete.
pub(super) fn on_abandoned(hub: &ServedHub, back: &AbandonedItem) {
    let dispatch = hub.dispatch();
    match (dispatch.token(&back.token), InstanceId::parse(&back.instance)) {
        (Ok(token), _) if back.is_invalid => dispatch.on_invalid_response(&token),
        (Ok(token), _) if !back.unregistered.is_empty() => {
            dispatch.reassign_unregistered(&token, &back.unregistered)
        }
        (Ok(token), _) => dispatch.abandoned(&token),
        (Err(_), Ok(instance)) => dispatch.unnamed(&instance),
        (Err(_), Err(_)) => {}
    }
}

/// The only part of a work item that is decoded here.
#[derive(Clone, PartialEq, prost::Message)]
struct WorkItemHeader {
    /// `WorkItem.completionToken`.
    #[prost(string, tag = "10")]
    token: String,
}

/// The token of an item.
pub fn token_of(item: &Bytes, dispatch: &Dispatch) -> Option<Token> {
    let handed = WorkItemHeader::decode(item.clone()).ok()?;
    dispatch.token(&handed.token).ok()
}

/// A worker's work items from all nodes. Dropping it disconnects the worker.
#[derive(Debug)]
pub struct Items {
    here: WorkerStream,
    remote_stream: Option<RemoteStream>,
    /// `None` once it is detached.
    presence: Option<(partition::dispatch::PresenceGuard, Listing)>,
}

/// The additional state of a worker's stream in a cluster.
#[derive(Debug)]
struct RemoteStream {
    number: u64,
    dispatch: Dispatch,
    gate: Arc<WorkerLimiter>,
    gateway: Arc<Gateway>,
}

impl Items {
    pub(super) fn connect(gateway: &Arc<Gateway>, hub: &ServedHub, worker: Worker) -> Self {
        let dispatch = hub.dispatch();
        let presence = hub.links.presence.enter(&worker.site, &worker.app);
        let number = gateway.registry().last.fetch_add(1, Ordering::Relaxed) + 1;
        let summary = (WorkerSummary::of(&worker, dispatch), WorkerGroup::of(&worker));
        let enlist = |deliveries| {
            Some((presence, gateway.registry().roster.list((hub.id, number), summary, deliveries)))
        };
        if gateway.endpoint.is_alone() {
            let here = dispatch.connect(worker);
            return Self {
                presence: enlist(Deliveries::SingleNode(here.slots())),
                here,
                remote_stream: None,
            };
        }
        let slots = dispatch.slots(&worker);
        let worker_frame = frame::Worker {
            worker: number,
            hub: hub.id.0,
            filter: calls::filter(&worker.filter),
            streams_past: worker.past != Past::Inline,
            keeps_code: matches!(worker.past, Past::Kept | Past::KeptShort),
            keeps_short: worker.past == Past::KeptShort,
            site: Some(worker.site.clone()),
            app: worker.app.clone(),
            label: worker.label.clone(),
            item_bytes_max: worker.item_bytes_max,
            concurrency_max: if worker.concurrency_max == u32::MAX { 0 } else { worker.concurrency_max },
            ..frame::Worker::default()
        };
        let here = dispatch.connect(worker);
        let gate = Arc::new(WorkerLimiter::new(slots));
        gate.share(gateway.me(), slots);
        let presence = enlist(Deliveries::Cluster(Arc::clone(&gate)));
        let near = LocalWorker {
            hub: hub.id,
            worker: worker_frame,
            slots,
            here: here.slots(),
            gate: Arc::clone(&gate),
            announced: BTreeMap::new(),
        };
        gateway.registry().near().insert(number, near);
        gateway.divide(hub.id);
        let remote_stream =
            RemoteStream { number, dispatch: dispatch.clone(), gate, gateway: Arc::clone(gateway) };
        Self { here, remote_stream: Some(remote_stream), presence }
    }

    /// Stops all deliveries to this worker. It keeps the items that it holds, and no longer keeps the hub at its site.
    pub fn stop_deliveries(&mut self) {
        self.presence = None;
        self.here.slots().set(PerKind::default());
        if let Some(RemoteStream { number, gateway, .. }) = &self.remote_stream {
            let hub = gateway.registry().near().get_mut(number).map(|near| {
                near.slots = PerKind::default();
                near.hub
            });
            hub.into_iter().for_each(|hub| gateway.divide(hub));
        }
    }

    /// Disconnects the worker, except that it keeps its activities and entity batches until this is dropped. The
    /// caller must abandon whatever [`Self::poll_next`] still returns.
    pub fn detach(&mut self) {
        self.stop_deliveries();
        self.here.slots().detach();
        let Some(RemoteStream { number, gateway, gate, .. }) = &self.remote_stream else { return };
        gate.lift();
        if let Some(near) = gateway.registry().near().get_mut(number) {
            near.worker.is_detached = true;
            near.announced.keys().for_each(|node| gateway.send(*node, near.with(PerKind::default())));
        }
    }

    /// How many activities and entity batches the worker holds.
    pub fn running(&self) -> usize {
        match &self.remote_stream {
            Some(remote_stream) => remote_stream.gate.running_count(),
            None => {
                let PerKind { activities, batches, .. } = self.here.unanswered();
                (activities + batches) as usize
            }
        }
    }

    /// Notes that a proxy may send the worker's responses to any node.
    pub fn expect_responses_anywhere(&self) {
        self.remote_stream.iter().for_each(|remote_stream| remote_stream.gate.expect_responses_anywhere());
    }

    /// Whether the worker has responded to every delivery.
    pub fn are_answered(&self) -> bool {
        match &self.remote_stream {
            Some(remote_stream) => remote_stream.gate.is_empty(),
            None => self.here.unanswered() == PerKind::default(),
        }
    }

    /// The next encoded `WorkItem`; `None` once dispatch is closed.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        self.poll_packed(context).map(|item| item.map(partition::dispatch::expanded))
    }

    fn poll_packed(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let Some(remote_stream) = &self.remote_stream else { return self.here.poll_next(context) };
        let (registry, me) = (remote_stream.gateway.registry(), remote_stream.gateway.me());
        loop {
            if let Some(item) = remote_stream.gate.next(context.waker()) {
                return Poll::Ready(Some(item));
            }
            remote_stream.gateway.pace(remote_stream.number);
            let item = match self.here.poll_next(context) {
                Poll::Ready(Some(item)) => item,
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            };
            let token = token_of(&item, &remote_stream.dispatch);
            if let Some(token) = registry.arrived(&remote_stream.gate, me, (token, item)) {
                remote_stream.dispatch.abandoned(&token);
            }
        }
    }
}

impl Drop for RemoteStream {
    fn drop(&mut self) {
        let registry = self.gateway.registry();
        let near = registry.near().remove(&self.number);
        registry.holders().retain(|_, (gate, _)| !Arc::ptr_eq(gate, &self.gate));
        drop(registry.takeovers.remove_worker(self.gateway.me(), self.number));
        for node in near.iter().flat_map(|near| near.announced.keys()) {
            self.gateway.send(*node, Kind::WorkerGone(WorkerGone { worker: self.number, keeps_work: false }));
        }
    }
}

/// The distinct hubs of these keys.
pub(super) fn hubs_of(keys: &[Key]) -> BTreeSet<HubId> {
    keys.iter().map(|(hub, _)| *hub).collect()
}

#[cfg(test)]
mod tests {
    use engine::id::PartitionId;
    use partition::dispatch::{self, Claims, Grant, Measure, TokenKey};
    use runtime::transport::frame::Frame;
    use runtime::transport::links::{Lane, Links, Transport};

    use super::*;

    #[derive(Debug)]
    struct NoClaims;

    impl Claims for NoClaims {
        fn claim(&self, _partition: PartitionId, grant: Grant) {
            grant.nothing();
        }

        fn refill(&self, _partition: PartitionId) {}
    }

    /// Records the worker announcements sent to other nodes.
    #[derive(Debug, Default)]
    struct RecordedAnnouncements(Mutex<Vec<String>>);

    impl Transport for RecordedAnnouncements {
        fn send(&self, to: NodeId, _lane: Lane, frame: Frame) -> bool {
            let message = match frame.kind {
                Some(Kind::Worker(worker)) => {
                    format!("{to}: {} {} {}", worker.turns, worker.activities, worker.batches)
                }
                Some(Kind::WorkerGone(gone)) if gone.keeps_work => format!("{to}: gone"),
                other => panic!("{other:?} is not about workers"),
            };
            self.0.lock().expect("no panic").push(message);
            true
        }
    }

    fn dispatch() -> Dispatch {
        let key = TokenKey { id: 1, secret: [1; 32] };
        Dispatch::new(HubId(1), key, dispatch::Options::default(), Box::new(NoClaims), Measure::unseen())
    }

    #[tokio::test(start_paused = true)]
    async fn an_outgoing_leader_leaves_work_with_a_live_worker_until_it_has_stepped_down() {
        let (dispatch, registry, key) = (dispatch(), WorkerRegistry::default(), (NodeId(2), 7));
        for keeps_work in [true, false] {
            let stream = dispatch.connect_far(Worker::of_all(PerKind::default(), ""), key.0);
            let slots = stream.slots();
            let mut task = tokio::spawn(pump(stream, Arc::new(SendBacklog::new(Links::none())), key));
            let announced = frame::Worker::default();
            registry.far().insert(key, RemoteWorker { announced, slots, pump: task.abort_handle() });
            registry.far_gone(key.0, &WorkerGone { worker: key.1, keeps_work });
            // Its work is redelivered when the task drops the stream.
            let wait = STEP_DOWN_WAIT * 2 / 3;
            assert_eq!(tokio::time::timeout(wait, &mut task).await.is_err(), keeps_work);
            assert!(!keeps_work || tokio::time::timeout(wait, task).await.is_ok());
        }
    }

    #[test]
    fn slots_are_divided_among_leaders_and_redivided_when_they_change() {
        let recorded = Arc::new(RecordedAnnouncements::default());
        let backlog = SendBacklog::new(Links::new(Arc::<RecordedAnnouncements>::clone(&recorded)));
        let me = NodeId(1);
        [2, 3].into_iter().for_each(|node| backlog.connected(NodeId(node)));
        let dispatch = dispatch();
        let slots = PerKind { turns: 10, activities: 3, batches: 1 };
        let here = dispatch.connect(Worker::of_all(slots, ""));
        let slots = PerKind { turns: 10, activities: 3, batches: 1 };
        let near = LocalWorker {
            hub: HubId(1),
            worker: frame::Worker { worker: 7, ..frame::Worker::default() },
            slots,
            here: here.slots(),
            gate: Arc::new(WorkerLimiter::new(slots)),
            announced: BTreeMap::new(),
        };
        let registry = WorkerRegistry::default();
        registry.near().insert(7, near);
        let divide = |hub: u32, here: bool, nodes: &[u64]| {
            let nodes = nodes.iter().copied().map(NodeId).collect();
            registry.divide(me, HubId(hub), || Leaders { here, nodes }, &backlog);
            std::mem::take(&mut *recorded.0.lock().expect("no panic"))
        };
        assert_eq!(divide(1, true, &[2, 3]), ["2: 4 1 1", "3: 4 1 1"], "at least one of each");
        assert!(divide(1, true, &[2, 3]).is_empty(), "they know");
        assert!(divide(2, true, &[]).is_empty(), "another hub");
        assert_eq!(divide(1, false, &[2]), ["3: gone", "2: 10 3 1"]);
        registry.lost(NodeId(2));
        assert!(divide(1, true, &[]).is_empty(), "its session is gone, and the worker with it");
        assert_eq!(divide(1, true, &[2]), ["2: 5 2 1"]);
        registry.near().get_mut(&7).expect("the worker").slots = PerKind::default();
        assert_eq!(
            divide(1, true, &[2, 3]),
            ["2: 0 0 0"],
            "it takes no more, and new nodes are not notified"
        );
    }
}
