//! Lets any node serve any client or worker, as a *gateway* to the partitions' leaders.
//!
//! This module turns incoming frames into calls to local partitions and announces leadership changes. `route`
//! sends calls, and `routing` tracks leaders. [`work`] connects this node's workers to remote leaders.

mod leadership;
mod services;
pub mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, Weak};

use engine::id::{HubId, InstanceId, NodeId, PartitionId};
use partition::address::{Address, Waiting};
use partition::dispatch::{DeliveryId, Dispatch, Token, Worker};
use partition::mailbox::Admission;
use partition::messages::{Event, Unavailable};
use partition::serving::Serving;
use partition::watch::Until;
use platform::entropy::Entropy;
use prometheus_client::metrics::gauge::Gauge;
use runtime::auth::{Action, Principal, Resource, authorize};
use runtime::observe::codes;
use runtime::transport::cluster_version::ClusterVersion;
use runtime::transport::frame::{
    AbandonedItem, Call, Frame, Kind, LeaderAnnouncement, QueueAdvanced, Quotas,
};
use runtime::transport::links::{FrameHandler, Links, Peer};
use tokio::sync::{Notify, watch};

pub use self::leadership::LeadershipGuard;
pub(crate) use self::services::Handler;
use self::services::Services;
use self::work::{Items, WorkerRegistry, hubs_of, on_abandoned};
use super::caller::Caller;
use super::calls::{self, Malformed};
use super::downloads::Downloads;
use super::endpoint::Endpoint;
use super::limiter::ResponsePath;
use super::pending_calls::PendingCalls;
use super::request_ids::RequestIds;
use super::route::Route;
use super::routing::{Key, Rank};
use super::served_hub::ServedHub;

/// A node's state for forwarding calls and work to and from its peers.
#[derive(Debug)]
pub struct Gateway {
    this: Weak<Self>,
    /// The site of this node and its workers.
    site: String,
    endpoint: Arc<Endpoint>,
    services: Services,
    registry: WorkerRegistry,
    downloads: Downloads,
    served: RwLock<Served>,
    /// Whether peers report that this node was removed.
    removed: watch::Sender<bool>,
    /// Handles replication and catalog frames.
    replicas: OnceLock<Arc<dyn FrameHandler>>,
}

/// The catalog and hubs that peers may call.
#[derive(Debug, Default)]
struct Served {
    catalog: Option<(Route, Admission)>,
    hubs: BTreeMap<HubId, Arc<ServedHub>>,
}

/// The partition that a call addresses.
struct Target {
    route: Route,
    admission: Admission,
    /// `None`: the catalog has no work.
    dispatch: Option<Dispatch>,
}

impl Gateway {
    /// Creates the gateway of node `me` at `site`. `entropy` distinguishes this process from others.
    pub fn new(me: NodeId, site: &str, links: Links, entropy: &dyn Entropy) -> Arc<Self> {
        let endpoint = Endpoint::new(me, links, RequestIds::new(me, entropy), PendingCalls::new(entropy));
        Self::with(site, endpoint)
    }

    fn with(site: &str, endpoint: Endpoint) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            site: site.to_owned(),
            endpoint: Arc::new(endpoint),
            services: Services::default(),
            registry: WorkerRegistry::default(),
            downloads: Downloads::default(),
            served: RwLock::default(),
            removed: watch::Sender::new(false),
            replicas: OnceLock::new(),
        })
    }

    /// Creates the gateway of a single-node deployment at `site`.
    pub fn alone(site: &str) -> Arc<Self> {
        Self::with(
            site,
            Endpoint::new(NodeId(1), Links::none(), RequestIds::default(), PendingCalls::default()),
        )
    }

    /// This node's id.
    pub fn me(&self) -> NodeId {
        self.endpoint.me
    }

    /// This node's site; empty if nodes have none.
    pub fn site(&self) -> &str {
        &self.site
    }

    /// The links to other nodes.
    pub fn links(&self) -> &Links {
        self.endpoint.backlog.links()
    }

    /// The cluster version.
    pub fn cluster_version(&self) -> &ClusterVersion {
        self.links().cluster_version()
    }

    /// Whether peers report that this node was permanently removed from the cluster.
    pub fn is_removed(&self) -> bool {
        *self.removed.borrow()
    }

    /// Waits until [`Self::is_removed`].
    pub async fn until_removed(&self) {
        let _closed = self.removed.subscribe().wait_for(|removed| *removed).await.is_err();
    }

    pub fn numbering(&self) -> &RequestIds {
        &self.endpoint.numbering
    }

    pub fn downloads(&self) -> &Downloads {
        &self.downloads
    }

    /// Whether any other node is reachable.
    pub fn reaches_others(&self) -> bool {
        self.endpoint.backlog.has_sessions()
    }

    /// Sets the node lease and the disk-full gauge. Only the first call has an effect.
    pub fn serves_while(&self, serving: Serving, disk_full: Gauge) {
        drop(self.endpoint.able.set((serving, disk_full)));
    }

    /// Whether the node lease is valid.
    pub fn serves(&self) -> bool {
        self.endpoint.serves()
    }

    /// Replaces the groups for which requests [fail fast](crate::fail_fast).
    pub fn set_lost_quorums(&self, groups: BTreeSet<Key>) {
        self.endpoint.lost_quorums.send_replace(groups);
    }

    /// Sets the handler for `Raft`, `Rows`, `RowsTaken`, `CatalogMoved`, `Hears`, `Hold`, lease and lineage frames. It
    /// also gets `LeaderAnnouncement`, `Leaving` and session events, after the gateway. Only the first call has an effect.
    pub fn set_replicas(&self, replicas: Arc<dyn FrameHandler>) {
        drop(self.replicas.set(replicas));
    }

    /// The route to a partition's leader.
    pub fn route(&self, key: Key) -> Route {
        Route::new(key, self.endpoint.routing.of(key), Arc::clone(&self.endpoint))
    }

    /// The node that leads a partition, as far as this node knows.
    pub fn leader_of(self: &Arc<Self>, key: Key) -> Option<NodeId> {
        let route = self.route(key);
        route.at_home(|_| self.me()).or_else(|| route.is_at())
    }

    /// Whether there may be other nodes.
    pub fn is_clustered(&self) -> bool {
        self.links().are_some()
    }

    /// Starts serving peers' calls to the catalog.
    pub fn serve_catalog(&self, route: Route, admission: Admission) {
        self.served.write().unwrap_or_else(PoisonError::into_inner).catalog = Some((route, admission));
    }

    /// Starts serving peers' calls to a hub's partitions.
    pub fn serve_hub(&self, hub: Arc<ServedHub>) {
        self.served.write().unwrap_or_else(PoisonError::into_inner).hubs.insert(hub.id, hub);
    }

    /// Makes a closed hub accept local and remote workers again.
    pub fn reopen_hub(&self, hub: &ServedHub) {
        hub.dispatch().reopen();
        self.registry.reopened(hub, &self.endpoint.backlog);
    }

    /// Stops serving peers' calls to a hub.
    pub fn close_hub(&self, hub: HubId) {
        self.served.write().unwrap_or_else(PoisonError::into_inner).hubs.remove(&hub);
    }

    /// Drops all state of a permanently removed task hub.
    pub fn forget_hub(&self, hub: HubId) {
        self.close_hub(hub);
        self.endpoint.routing.forget(hub);
        self.forget_results(hub);
    }

    /// Stops serving all calls.
    pub fn close(&self) {
        *self.served.write().unwrap_or_else(PoisonError::into_inner) = Served::default();
    }

    /// A hub that is open or closed here, but not gone.
    pub fn hub(&self, hub: HubId) -> Option<Arc<ServedHub>> {
        self.served.read().unwrap_or_else(PoisonError::into_inner).hubs.get(&hub).cloned()
    }

    /// Sends or buffers a frame. It is lost if the session ends.
    pub fn send(&self, to: NodeId, kind: Kind) {
        self.endpoint.backlog.send(to, kind);
    }

    /// Notified while frames are buffered or dispatch has a pending deadline.
    pub fn alarm(&self) -> Arc<Notify> {
        Arc::clone(&self.endpoint.backlog.alarm)
    }

    /// Sends buffered frames and due quota requests. To be called a while after each [alarm](Self::alarm).
    pub fn catch_up(&self) {
        self.endpoint.backlog.catch_up();
        let served = self.served.read().unwrap_or_else(PoisonError::into_inner);
        let hubs: Vec<Arc<ServedHub>> = served.hubs.values().cloned().collect();
        drop(served);
        for dispatch in hubs.iter().map(|hub| hub.dispatch()).filter(|dispatch| !dispatch.is_closed()) {
            let Some((node, usage)) = dispatch.quota_request() else { continue };
            self.send(node, Kind::QuotaRequest(usage));
        }
    }

    fn grant_quotas(&self, node: NodeId, usage: &Quotas) {
        if let Some(reply) =
            self.hub(HubId(usage.hub)).and_then(|hub| hub.dispatch().grant_quotas(node, usage))
        {
            self.send(node, Kind::QuotaGrant(reply));
        }
    }

    /// Connects a worker of a hub, wherever its partitions are led.
    pub fn connect(self: &Arc<Self>, hub: &ServedHub, worker: Worker) -> Items {
        Items::connect(self, hub, worker)
    }

    fn registry(&self) -> &WorkerRegistry {
        &self.registry
    }

    /// Notes a worker's response before it is forwarded.
    pub fn answered(&self, dispatch: &Dispatch, token: &Token) {
        if !self.endpoint.is_alone() {
            self.on_response_via(self.endpoint.me, dispatch, token);
        }
    }

    /// Handles a response that arrived through `node`. Behind a load balancer its worker may be connected to another
    /// node, which must free the slot.
    fn on_response_via(&self, node: NodeId, dispatch: &Dispatch, token: &Token) {
        let via = if node == self.endpoint.me { ResponsePath::Here } else { ResponsePath::Anywhere };
        let limiter = self.registry.answered(token, via).filter(|_| dispatch.has_timeouts());
        // Each node sees only its own deliveries, and would take time in the worker's queue for running time.
        for (to, hand_out) in limiter.into_iter().flat_map(|limiter| limiter.queued_behind(token)) {
            if to == self.endpoint.me {
                dispatch.queue_advanced(hand_out);
            } else {
                self.send(to, Kind::QueueAdvanced(QueueAdvanced { hub: token.hub.0, hand_out: hand_out.0 }));
            }
        }
        if let Some(holder) = dispatch.holder(token).filter(|holder| *holder != node) {
            let (hub, token) = (token.hub.0, dispatch.sign(token));
            self.send(holder, Kind::Abandoned(AbandonedItem { hub, token, ..AbandonedItem::default() }));
        }
    }

    /// Divides the slots of a hub's workers among the current leaders of its partitions.
    fn divide(&self, hub: HubId) {
        if !self.endpoint.is_alone() {
            let served = self.hub(hub);
            let leaders = || {
                let leaders = self.endpoint.routing.leaders(hub);
                if let Some(served) = &served {
                    served
                        .dispatch()
                        .set_coordinator(self.endpoint.routing.coordinator(hub), !leaders.nodes.is_empty());
                }
                leaders
            };
            self.registry.divide(self.endpoint.me, hub, leaders, &self.endpoint.backlog);
        }
    }

    /// See [`WorkerRegistry::pace`].
    fn pace(&self, worker: u64) {
        self.registry.pace(worker, &self.endpoint.backlog);
    }

    /// Handles a change or loss of these partitions' leaders.
    fn moved(&self, keys: &[Key]) {
        hubs_of(keys).into_iter().for_each(|hub| self.divide(hub));
        for (hub, partition) in keys {
            if let Some(hub) = self.hub(*hub) {
                hub.moved(*partition);
            }
        }
    }

    fn begins(&self, key: Key, rank: Rank, address: &Address) {
        let recipients = self.endpoint.routing.begins(key, rank, address.clone());
        self.registry.led_by(key, (rank, self.endpoint.me));
        let announcement = leads(key, rank, false);
        let awaits_reports = !self.endpoint.is_alone();
        if awaits_reports {
            let nodes = recipients.iter().copied().chain([self.endpoint.me]).collect();
            self.with_hub(announcement.hub, |hub| hub.dispatch().begin_takeover(&announcement, nodes));
        }
        self.broadcast(recipients, &announcement);
        self.divide(key.0);
        if awaits_reports {
            self.report_running(self.endpoint.me, &announcement);
        }
    }

    fn ended(&self, key: Key, rank: Rank) {
        let recipients = self.endpoint.routing.ended(key, rank);
        self.broadcast(recipients, &leads(key, rank, true));
        self.divide(key.0);
    }

    fn broadcast(&self, recipients: Vec<NodeId>, leads: &LeaderAnnouncement) {
        for node in recipients {
            self.send(node, Kind::LeaderAnnouncement(leads.clone()));
        }
    }

    /// Announces local leaderships to a new peer, then retracts those that ended meanwhile.
    fn introduce(&self, node: NodeId) {
        let said = self.endpoint.routing.led_here();
        for (key, rank) in &said {
            self.send(node, Kind::LeaderAnnouncement(leads(*key, *rank, false)));
        }
        let still = self.endpoint.routing.led_here();
        for (key, rank) in said.iter().filter(|led| !still.contains(led)) {
            self.send(node, Kind::LeaderAnnouncement(leads(*key, *rank, true)));
        }
    }

    fn target(&self, hub: HubId, partition: PartitionId) -> Option<Target> {
        if hub == HubId(0) {
            let served = self.served.read().unwrap_or_else(PoisonError::into_inner);
            let (route, admission) = served.catalog.clone().filter(|_| partition == PartitionId(0))?;
            return Some(Target { route, admission, dispatch: None });
        }
        let hub = self.hub(hub)?;
        let route = hub.route(partition)?;
        let dispatch = Some(hub.dispatch().clone());
        Some(Target { route, admission: hub.admission.clone(), dispatch })
    }

    /// Records a frame's cluster version. Until it is persisted, rejects frames that could reach the WAL or the tables.
    fn can_keep(&self, frame: &Frame) -> bool {
        self.cluster_version().raise_to(frame.cluster_version);
        frame.cluster_version <= self.cluster_version().get()
            || !matches!(frame.kind, Some(Kind::Raft(_) | Kind::Rows(_) | Kind::Call(_) | Kind::NodeCall(_)))
    }

    /// Handles a peer's call to a partition.
    fn called(&self, from: NodeId, call: &Call) {
        let target = self.target(HubId(call.hub), PartitionId(call.partition));
        let home = target.and_then(|target| Some((target.route.at_home(Address::clone)?, target)));
        let done = match &home {
            Some((address, target)) => self.pass_on(from, call, (address, target)),
            None => Err(Unavailable::NotLeading),
        };
        if let Err(why) = done {
            let outcome = match call.request.is_empty() {
                true => calls::answer(&Err(why)),
                false => calls::outcome(&Err(why)),
            };
            Caller::new(&self.endpoint.backlog, from, call, None).send_reply(outcome);
        }
    }

    /// Passes a call to the partition, which replies directly.
    fn pass_on(
        &self,
        from: NodeId,
        call: &Call,
        (address, target): (&Address, &Target),
    ) -> Result<(), Unavailable> {
        let malformed = |why: Malformed| {
            tracing::warn!(code = codes::PEER_MISUNDERSTOOD.id, %from, %why, "received a malformed request from a peer");
            Unavailable::Halted(format!("its node could not decode the request: {why}"))
        };
        let enter = || target.admission.enter().ok_or(Unavailable::Overloaded);
        if call.request.is_empty() {
            let query = calls::decode_query(call.query.clone()).map_err(malformed)?;
            let caller = Caller::new(&self.endpoint.backlog, from, call, None).asking(&query);
            address.submit_query(Box::new(query), Waiting::elsewhere(enter()?, caller));
            return Ok(());
        }
        let request = calls::read_request(call.request.clone()).map_err(malformed)?;
        if call.call == 0 {
            address.send(Event::asked(request, None));
            return Ok(());
        }
        let admitted = enter()?;
        let answers = target.dispatch.as_ref().and_then(|dispatch| {
            let token = dispatch.token(&call.token).ok()?;
            self.on_response_via(from, dispatch, &token);
            dispatch.answered(&token);
            Some((dispatch.clone(), token))
        });
        let waiting =
            Waiting::elsewhere(admitted, Box::new(Caller::new(&self.endpoint.backlog, from, call, answers)));
        address.submit(Box::new(request), waiting);
        Ok(())
    }

    /// Handles a node becoming unreachable.
    fn is_lost(&self, node: NodeId) {
        self.endpoint.backlog.lost(node);
        let led = self.endpoint.routing.lost(node);
        self.endpoint.pending_calls.lost(node);
        self.registry.lost(node);
        let served = self.served.read().unwrap_or_else(PoisonError::into_inner);
        let hubs: Vec<Arc<ServedHub>> = served.hubs.values().cloned().collect();
        drop(served);
        for hub in hubs {
            hub.watchers().lost(node);
            hub.dispatch().reported(node, None);
        }
        self.moved(&led);
    }

    fn leads(&self, from: NodeId, leads: &LeaderAnnouncement) {
        if self.endpoint.routing.on_announcement(from, leads) {
            let key = (HubId(leads.hub), PartitionId(leads.partition));
            if !leads.ended {
                self.registry.led_by(key, (Rank { lineage: leads.lineage, term: leads.term }, from));
                self.with_hub(leads.hub, |hub| hub.dispatch().led_elsewhere(key.1));
            }
            self.moved(&[key]);
            if !leads.ended {
                self.report_running(from, leads);
            }
        }
    }

    fn with_hub(&self, hub: u32, then: impl FnOnce(&ServedHub)) {
        if let Some(hub) = self.hub(HubId(hub)) {
            then(&hub);
        }
    }

    fn with_instance(&self, hub: u32, instance: &str, then: impl FnOnce(&ServedHub, &InstanceId)) {
        if let Ok(instance) = InstanceId::parse(instance) {
            self.with_hub(hub, |hub| then(hub, &instance));
        }
    }

    /// Whether a peer is authorised to relay requests to this node.
    fn may(from: NodeId) -> bool {
        authorize(&Principal::Node(from), Action::Relay, Resource::Node).is_ok()
    }
}

impl FrameHandler for Gateway {
    fn connected(&self, peer: Peer) {
        if !self.endpoint.routing.connected(peer.node) {
            // The peer has restarted, or the end of its last session was missed.
            self.is_lost(peer.node);
            self.endpoint.routing.connected(peer.node);
        }
        // The peer may restore a quorum, so requests wait again until the next check.
        self.set_lost_quorums(BTreeSet::new());
        self.endpoint.backlog.connected(peer.node);
        self.introduce(peer.node);
        self.replicas.get().inspect(|replicas| replicas.connected(peer));
    }

    fn on_frame(&self, from: NodeId, frame: Frame) {
        if !Self::may(from) || !self.can_keep(&frame) {
            return;
        }
        match frame.kind {
            Some(Kind::LeaderAnnouncement(ref leads)) => {
                self.leads(from, leads);
                self.replicas.get().inspect(|replicas| replicas.on_frame(from, frame));
            }
            Some(Kind::Leaving(_)) => {
                self.note_leaving(from);
                self.moved(&self.endpoint.routing.clear_leaderships(from));
                self.replicas.get().inspect(|replicas| replicas.on_frame(from, frame));
            }
            Some(Kind::Call(call)) => self.called(from, &call),
            Some(Kind::NodeCall(call)) => self.accept_node_call(from, call),
            Some(Kind::CallReply(outcome)) => self.endpoint.pending_calls.reply(from, outcome),
            Some(Kind::WorkerGone(gone)) => self.registry.far_gone(from, &gone),
            Some(Kind::Work(work)) => {
                self.registry.work(from, work, |hub| self.hub(hub), &self.endpoint.backlog)
            }
            Some(Kind::Worker(worker)) => {
                self.with_hub(worker.hub, |hub| {
                    self.registry.far_worker(from, hub, worker, &self.endpoint.backlog)
                });
            }
            Some(Kind::Abandoned(back)) => self.with_hub(back.hub, |hub| {
                if let Ok(token) = hub.dispatch().token(&back.token) {
                    self.on_response_via(from, hub.dispatch(), &token);
                }
                on_abandoned(hub, &back);
            }),
            Some(Kind::RunningWork(report)) => self.on_running_work(from, &report),
            Some(Kind::QuotaRequest(usage)) => self.grant_quotas(from, &usage),
            Some(Kind::QuotaGrant(it)) => self.with_hub(it.hub, |hub| hub.dispatch().quotas_granted(&it)),
            Some(Kind::QueueAdvanced(it)) => {
                self.with_hub(it.hub, |hub| hub.dispatch().queue_advanced(DeliveryId(it.hand_out)));
            }
            Some(Kind::Watch(watch)) => {
                let until = if watch.until_ended { Until::Ended } else { Until::Changed };
                let watched = |hub: &ServedHub, id: &InstanceId| hub.watchers().watch_from(from, id, until);
                self.with_instance(watch.hub, &watch.instance, watched);
            }
            Some(Kind::Unwatch(watch)) => {
                let unwatched = |hub: &ServedHub, id: &InstanceId| hub.watchers().unwatch_from(from, id);
                self.with_instance(watch.hub, &watch.instance, unwatched);
            }
            Some(Kind::Changed(changed)) => {
                let woken = |hub: &ServedHub, id: &InstanceId| hub.watchers().wake(id, changed.ended);
                self.with_instance(changed.hub, &changed.instance, woken);
            }
            Some(
                Kind::Raft(_)
                | Kind::Rows(_)
                | Kind::RowsTaken(_)
                | Kind::CatalogMoved(_)
                | Kind::PeerStatus(_)
                | Kind::Hold(_)
                | Kind::NodeLeaseRequest(_)
                | Kind::NodeLeaseGrant(_)
                | Kind::Begins(_)
                | Kind::Began(_),
            ) => {
                self.replicas.get().inspect(|replicas| replicas.on_frame(from, frame));
            }
            // A frame from a later version.
            None => {}
        }
    }

    fn lost(&self, peer: Peer) {
        self.is_lost(peer.node);
        self.replicas.get().inspect(|replicas| replicas.lost(peer));
    }

    fn removed(&self) {
        self.endpoint.able.get().inspect(|(serving, _)| serving.revoke());
        self.removed.send_replace(true);
    }
}

fn leads((hub, partition): Key, rank: Rank, ended: bool) -> LeaderAnnouncement {
    LeaderAnnouncement { hub: hub.0, partition: partition.0, lineage: rank.lineage, term: rank.term, ended }
}
