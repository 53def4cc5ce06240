//! The backend of a real node.
//!
//! Until the node has started, every call except liveness fails as not ready. During shutdown, waits end
//! early so that no caller delays it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::{
    DeadLetter, Entity, LockSummary, NewHub, NodeStatus, Resend, SCHEMA, Schedule, Status, SubscriptionStatus,
};
use engine::catalog::health::{Finding, Report};
use engine::catalog::{self, CredentialView, HubView, Lease, LeaseChange, Mode, Party, Survive};
use engine::id::{EntityId, HubId, InstanceId, NodeId, PartitionId};
use engine::partition::command::{Command, StartOrchestration};
use engine::partition::effect::Reply;
use engine::partition::schedules::command::{ChangeSchedule, PutSchedule};
use engine::partition::singletons::Singleton;
use engine::partition::view::InstanceView;
use node::cluster::leases::preflight::Preflight;
use node::cluster::leases::status::LeaseStatus;
use node::credentials::Access;
use node::layout::{Layout, ReplicasWanted, VotersOf};
use node::queued::Queued;
use node::{Hub, HubError, Node, Platform};
use operations::admin::convert::{mode_of, survive_of};
use operations::admin::{locks, placement};
use operations::backup::BackupService;
use partition::messages::Unavailable;
use partition::watch::Until;
use peers::bulk::Bulk;
use peers::fail_fast;
use platform::Clock;
use runtime::config::Config;
use runtime::observe::codes;
use runtime::observe::metrics::Metrics;
use tokio::sync::watch;

use super::backend::{Answer, Backend, Filter, Page};
use super::entities::{self, EntityFilter, EntityPage};
use super::listing::{self, to_api_all};
use super::problem::Problem;
use super::server_errors::{from_hub, unavailable};
use super::status::{SOON, soon};
use super::{convert, cursor, feed, leases, schedules};

/// Timeout for reading the layout before falling back to the cache.
const LAYOUT_WITHIN: Duration = Duration::from_secs(2);
/// Longer than an election. After it, a hub is returned without counts.
const COUNTS_WITHIN: Duration = Duration::from_secs(3);

/// Where a server listens.
#[derive(Debug, Clone, Default)]
pub struct Addresses {
    /// For workers and clients.
    pub grpc: Vec<SocketAddr>,
    /// For this API.
    pub http: Vec<SocketAddr>,
    /// The addresses that require TLS and authentication.
    pub guarded: Vec<SocketAddr>,
}

/// Implements [`Backend`] for a node that may still be starting.
#[derive(Debug)]
pub struct NodeApi {
    pub(super) node: OnceLock<Arc<Node>>,
    backup: OnceLock<Arc<BackupService>>,
    pub(super) config: Config,
    pub(super) platform: Platform,
    pub(super) metrics: Arc<Metrics>,
    pub(super) addresses: Addresses,
    pub(super) started: Duration,
    draining: watch::Sender<bool>,
    access: Arc<Access>,
}

impl NodeApi {
    /// An API whose node is not up yet.
    pub fn new(config: Config, platform: Platform, metrics: Arc<Metrics>, addresses: Addresses) -> Self {
        let started = platform.clock.wall();
        let draining = watch::channel(false).0;
        let (node, access) = (OnceLock::new(), Arc::default());
        Self {
            node,
            backup: OnceLock::new(),
            config,
            platform,
            metrics,
            addresses,
            started,
            draining,
            access,
        }
    }

    /// The credentials that this node knows.
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// Attaches the node once it has started.
    pub fn serve_node(&self, node: Arc<Node>) {
        let is_first = self.node.set(node).is_ok();
        assert!(is_first, "a server has one node");
    }

    /// Attaches the service that also runs the background tasks of backup.
    pub fn serve_backup(&self, service: Arc<BackupService>) {
        let is_first = self.backup.set(service).is_ok();
        assert!(is_first, "a server has one backup service");
    }

    /// Begins shutdown: ends waits and rejects new requests.
    pub fn drain(&self) {
        self.draining.send_replace(true);
    }

    /// Opens an existing hub. Reading a mistyped name must not create one.
    async fn hub(&self, name: &str) -> Result<Arc<Hub>, Problem> {
        self.node()?.known_hub(name).await.map_err(|error| from_hub(&error))
    }

    /// Rejects an ID that is too long for the cluster version. An older node would drop or misread the request.
    fn check_id(&self, id: &InstanceId) -> Result<(), Problem> {
        let parsed = InstanceId::parse_in(self.node()?.gateway().agreed().edition(), id.as_str());
        parsed.map(drop).map_err(|invalid| Problem::new(&codes::ID_INVALID, invalid.to_string()))
    }

    /// A hub that has just been changed.
    async fn shown(&self, name: &str) -> Result<api::Hub, Problem> {
        let node = self.node()?;
        let view = node.hubs().await.map_err(unavailable)?.into_iter().find(|hub| hub.name == name);
        let view = view.ok_or_else(|| from_hub(&HubError::NotFound(name.to_owned())))?;
        Ok(self.with_counts(&view, &node.leases().await.map_err(unavailable)?).await)
    }

    /// Omits the counts of an unavailable hub, so that one hub cannot fail a list.
    pub(super) async fn with_counts(&self, view: &HubView, leases: &[Lease]) -> api::Hub {
        let open = match view.deleted {
            Some(_) => None,
            None => self.hub(&view.name).await.ok(),
        };
        let (shown, report) = match open.as_ref().zip(self.node.get()) {
            Some((hub, node)) => {
                let counts = tokio::time::timeout(COUNTS_WITHIN, counted(hub, view));
                let (counts, mut reports) =
                    tokio::join!(counts, Box::pin(node.work_reports(open.as_slice())));
                (counts.ok(), reports.pop())
            }
            None => (None, None),
        };
        let shown = shown.and_then(Result::ok).unwrap_or_else(|| convert::hub(view, None));
        let lease = leases.iter().find(|lease| lease.hub == view.id.0);
        let workers = report.zip(lease).map(|(report, lease)| convert::workers(report, lease));
        let (owner, workers) = (lease.map(convert::owner), workers.unwrap_or_default());
        api::Hub { owner, workers, ..shown }
    }

    /// Fills in a new hub's defaults from the node's settings.
    fn with_defaults(&self, new: &NewHub) -> ((u32, Mode), ReplicasWanted) {
        let settings = &self.config.hubs;
        let partitions = new.partitions.unwrap_or(settings.partitions);
        let mode = new.mode.map_or(settings.mode, mode_of);
        let wanted = ReplicasWanted {
            survive: new.survive.map_or(Survive::Host, survive_of),
            target: new.replicas,
            min: new.replicas_min,
            one_domain_is_fine: new.one_domain_is_fine,
            volatile: new.volatile == Some(true),
            policy: new.placement.as_ref().map(placement::to_policy),
        };
        ((partitions, mode), wanted)
    }

    async fn all_hubs(&self) -> Result<Vec<api::Hub>, Problem> {
        let node = self.node()?;
        let (leases, views) = tokio::try_join!(biased; node.leases(), node.hubs()).map_err(unavailable)?;
        Ok(futures_util::future::join_all(views.iter().map(|view| self.with_counts(view, &leases))).await)
    }

    async fn wait_until_ended(
        &self,
        hub: &Hub,
        id: &InstanceId,
        timeout: Duration,
    ) -> Result<Option<InstanceView>, Problem> {
        let node = self.node()?;
        // Register before the first read, so a completion in between is not missed.
        let watch = hub.watch(id, Until::Ended);
        let mut draining = self.draining.subscribe();
        let mut deadline = std::pin::pin!(tokio::time::sleep(timeout));
        loop {
            let read = hub.instance(id, true).await;
            node.check_open(hub).await.map_err(|error| from_hub(&error))?;
            let Some(view) = read.map_err(unavailable)? else { return Ok(None) };
            if view.status.is_terminal() {
                return Ok(Some(view));
            }
            tokio::select! {
                biased;
                () = watch.changed() => {}
                () = &mut deadline => return Ok(Some(view)),
                _drains = draining.wait_for(|draining| *draining) => return Ok(Some(view)),
            }
        }
    }
}

/// A hub with its instance counts by status, stuck work, and whether locks are held.
async fn counted(hub: &Hub, view: &HubView) -> Result<api::Hub, Unavailable> {
    let mut sums: BTreeMap<Status, u64> = Status::ALL.into_iter().map(|status| (status, 0)).collect();
    let (mut stuck, mut stuck_entities, mut has_locks) = (0, 0, false);
    let asked = hub.partitions_shown().into_iter().map(|partition| hub.counts(partition));
    let (all, freezes) = tokio::join!(biased; futures_util::future::try_join_all(asked), freezes(hub));
    for counts in all? {
        stuck += counts.stuck;
        stuck_entities += counts.stuck_entities;
        has_locks |= counts.has_locks;
        for (name, count) in counts.by_status {
            *sums.entry(convert::status(name)).or_default() += count;
        }
    }
    let (stuck, stuck_entities, locks) = (Some(stuck), Some(stuck_entities), locks::unchecked(has_locks));
    Ok(api::Hub { freezes, stuck, stuck_entities, locks, ..convert::hub(view, Some(sums)) })
}

/// The freeze reasons of the partitions that respond.
async fn freezes(hub: &Hub) -> Vec<String> {
    let asked = hub.partitions_shown().into_iter().map(|partition| hub.maintenance(partition));
    let statuses = futures_util::future::join_all(asked).await.into_iter().flatten();
    Vec::from_iter(statuses.flat_map(|status| status.state.freezes).collect::<BTreeSet<_>>())
}

impl Backend for NodeApi {
    fn node(&self) -> Result<&Arc<Node>, Problem> {
        if *self.draining.borrow() {
            return Err(Problem::new(&codes::STOPPING, "the node is stopping"));
        }
        self.node.get().ok_or_else(|| Problem::new(&codes::NOT_READY, "the node is starting"))
    }

    fn backup(&self) -> Result<&Arc<BackupService>, Problem> {
        self.node()?;
        self.backup.get().ok_or_else(|| Problem::new(&codes::NOT_READY, "the node is starting"))
    }

    fn is_ready(&self) -> bool {
        !*self.draining.borrow() && self.node.get().is_some_and(|node| node.is_ready())
    }

    fn has_halted(&self) -> bool {
        self.node
            .get()
            .is_some_and(|node| !node.is_one_of_several() && node.metrics().log.poisoned.get() != 0)
    }

    fn serves(&self) -> bool {
        self.node.get().is_none_or(|node| node.serves() && !node.gateway().is_removed())
    }

    fn clock(&self) -> Arc<dyn Clock> {
        self.node.get().map_or_else(|| Arc::clone(&self.platform.clock), |node| node.clock())
    }

    fn fresh_id(&self) -> String {
        let mut bytes = [0; 16];
        self.platform.entropy.fill(&mut bytes);
        runtime::hex::encode(&bytes)
    }

    fn queued(&self) -> Result<&Arc<Queued>, Problem> {
        Ok(self.node()?.queued())
    }

    fn status(&self) -> Answer<'_, NodeStatus> {
        Box::pin(async { Ok(self.now().await) })
    }

    fn hubs(&self) -> Answer<'_, Vec<api::Hub>> {
        Box::pin(self.all_hubs())
    }

    fn cached_hub(&self, name: String) -> Answer<'_, Option<api::Hub>> {
        Box::pin(async move {
            let node = self.node()?;
            let known = Arc::clone(&node.known().borrow());
            // A single node can always read its catalog.
            let hubs = if node.is_one_of_several() {
                known.hubs.clone()
            } else {
                node.hubs().await.map_err(unavailable)?
            };
            let Some(view) = hubs.into_iter().find(|hub| hub.name == name) else { return Ok(None) };
            Ok(Some(self.with_counts(&view, &[]).await))
        })
    }

    fn create_hub(&self, new: NewHub, by: String) -> Answer<'_, api::Hub> {
        Box::pin(async move {
            let app = new.app.clone().unwrap_or_default();
            let lease = node::FirstLease { app, follow_workers: new.follow_workers };
            let created =
                self.node()?.create_leased_hub(&new.name, self.with_defaults(&new), lease, &by).await;
            created.map_err(|error| from_hub(&error))?;
            self.shown(&new.name).await.map_err(Problem::after_change)
        })
    }

    fn new_hub(&self, new: NewHub, layout: Layout) -> Answer<'_, catalog::CreateHub> {
        Box::pin(async move {
            let (divided, wanted) = self.with_defaults(&new);
            self.node()?.new_hub(&new.name, divided, (wanted, &layout)).await.map_err(|it| from_hub(&it))
        })
    }

    fn apply_plan(&self, plan: catalog::ApplyPlan) -> Answer<'_, catalog::Reply> {
        Box::pin(async move { self.node()?.apply_plan(plan).await.map_err(|error| from_hub(&error)) })
    }

    fn delete_hub(&self, name: String, by: String) -> Answer<'_, api::Hub> {
        Box::pin(async move {
            self.node()?.delete_hub(&name, &by).await.map_err(|error| from_hub(&error))?;
            self.shown(&name).await.map_err(Problem::after_change)
        })
    }

    fn undelete_hub(&self, name: String, by: String) -> Answer<'_, api::Hub> {
        Box::pin(async move {
            self.node()?.undelete_hub(&name, &by).await.map_err(|error| from_hub(&error))?;
            self.shown(&name).await.map_err(Problem::after_change)
        })
    }

    fn remove_hub(&self, name: String, by: String) -> Answer<'_, ()> {
        Box::pin(async move { self.node()?.remove_hub(&name, &by).await.map_err(|error| from_hub(&error)) })
    }

    fn credentials(&self) -> Answer<'_, Vec<CredentialView>> {
        Box::pin(async { self.node()?.credentials().await.map_err(unavailable) })
    }

    fn change_access(&self, command: catalog::Command) -> Answer<'_, catalog::Reply> {
        Box::pin(async move { self.access.change(self.node()?, command).await.map_err(unavailable) })
    }

    fn layout(&self) -> Answer<'_, Layout> {
        Box::pin(async { self.node()?.layout().await.map_err(unavailable) })
    }

    fn layout_with(&self, voters: VotersOf) -> Answer<'_, Layout> {
        Box::pin(async move { self.node()?.layout_with_voters(&voters, SOON).await.map_err(unavailable) })
    }

    fn layout_or_cached(&self, voters: VotersOf) -> Answer<'_, (Layout, Option<Duration>)> {
        Box::pin(async move {
            let node = self.node()?;
            let read = fail_fast::around(Duration::ZERO, node.layout());
            if let Ok(Ok(layout)) = tokio::time::timeout(LAYOUT_WITHIN, read).await {
                return Ok((node.with_voters(layout, &voters, SOON).await, None));
            }
            // A single node has no cache, and its catalog can only be slow.
            if !node.is_one_of_several() {
                return Ok((node.layout_with_voters(&voters, SOON).await?, None));
            }
            let mut layout = node.layout_last_known();
            if layout.nodes.is_empty() {
                return Err(unavailable(Unavailable::NotLeading));
            }
            // Unresponsive times are computed relative to now.
            let heard_at = std::mem::replace(&mut layout.heard_at, self.platform.clock.wall());
            Ok((layout, Some(heard_at)))
        })
    }

    fn layout_heard_last(&self) -> Option<Layout> {
        Some(self.node.get()?.layout_heard_last()).filter(|layout| layout.nodes.len() > 1)
    }

    fn await_other_leader(&self, group: (HubId, PartitionId), than: NodeId) -> Answer<'_, ()> {
        Box::pin(async move {
            self.node()?.gateway().route(group).await_other_than(than).await;
            Ok(())
        })
    }

    fn move_leader(&self, group: (HubId, PartitionId), to: NodeId) -> Answer<'_, bool> {
        Box::pin(async move { Ok(self.node()?.move_leader(group, to).await) })
    }

    fn change_layout(&self, command: catalog::Command) -> Answer<'_, catalog::Reply> {
        Box::pin(async move { self.node()?.change_layout(command).await.map_err(unavailable) })
    }

    fn reports(&self) -> Answer<'_, Vec<Report>> {
        Box::pin(async {
            soon(self.node()?.reports()).await.ok_or_else(|| unavailable(Unavailable::NotLeading))
        })
    }

    fn locks(&self) -> Answer<'_, Vec<(HubId, LockSummary)>> {
        Box::pin(async {
            let (hubs, now) = (self.node()?.open_hub_list(), self.wall());
            let mut asked = Vec::new();
            for hub in hubs {
                asked.push(async move { soon(locks::check(&hub, now)).await.map(|it| (hub.id(), it)) });
            }
            Ok(futures_util::future::join_all(asked).await.into_iter().flatten().collect())
        })
    }

    fn cached_leases(&self) -> Result<Vec<Lease>, Problem> {
        Ok(self.node()?.open_hub_list().iter().filter_map(|hub| hub.lease().borrow().clone()).collect())
    }

    fn findings(&self) -> Result<(NodeId, Vec<Finding>), Problem> {
        let node = self.node()?;
        // Some of it is read from gauges.
        node.measure();
        Ok((node.gateway().me(), node.findings()))
    }

    fn sight_of_lease(&self, hub: String) -> Answer<'_, LeaseStatus> {
        Box::pin(async move {
            let status = self.node()?.sight_of_lease(&hub).await.map_err(unavailable)?;
            status.ok_or_else(|| from_hub(&HubError::NotFound(hub)))
        })
    }

    fn prospect(&self, hub: String, (site, app): (String, String)) -> Answer<'_, Preflight> {
        Box::pin(async move {
            let (node, open) = (self.node()?, self.hub(&hub).await?);
            let layout = node.layout().await.map_err(unavailable)?;
            Ok(node.prospect(&open, &layout, Party { site: &site, app: &app }).await)
        })
    }

    fn first_with_workers(&self, hub: String, sites: Vec<String>, app: String) -> Answer<'_, Option<String>> {
        Box::pin(async move {
            let (node, open) = (self.node()?, self.hub(&hub).await?);
            Ok(node.first_with_workers(&open, &sites, &app).await)
        })
    }

    fn lease_and_changes(&self, hub: HubId) -> Answer<'_, (Lease, Vec<LeaseChange>)> {
        Box::pin(async move { self.node()?.lease_and_changes(hub).await.map_err(unavailable) })
    }

    fn change_lease(&self, command: catalog::Command) -> Answer<'_, Lease> {
        Box::pin(
            async move { leases::changed(self.node()?.change_lease(command).await.map_err(unavailable)?) },
        )
    }

    fn ask(&self, hub: String, id: InstanceId, command: Command) -> Answer<'_, Reply> {
        Box::pin(async move {
            self.check_id(&id)?;
            let hub = match &command {
                Command::StartOrchestration(_) | Command::SignalEntity(_) => {
                    self.node()?.hub(&hub).await.map_err(|error| from_hub(&error))?
                }
                _ => self.hub(&hub).await?,
            };
            hub.ask(&id, command).await.map_err(unavailable)
        })
    }

    fn instance(&self, hub: String, id: InstanceId) -> Answer<'_, Option<api::Instance>> {
        Box::pin(async move {
            self.check_id(&id)?;
            let hub = self.hub(&hub).await?;
            let found = hub.instance(&id, true).await.map_err(unavailable)?;
            Ok(to_api_all(&hub, Vec::from_iter(found)).await.pop())
        })
    }

    fn start_like(&self, hub: String, id: InstanceId) -> Answer<'_, Option<StartOrchestration>> {
        Box::pin(async move {
            self.check_id(&id)?;
            let found = self.hub(&hub).await?.instance(&id, true).await.map_err(unavailable)?;
            Ok(found.map(ingress::start_like))
        })
    }

    fn wait(&self, hub: String, id: InstanceId, timeout: Duration) -> Answer<'_, Option<api::Instance>> {
        Box::pin(async move {
            self.check_id(&id)?;
            let hub = self.hub(&hub).await?;
            let found = self.wait_until_ended(&hub, &id, timeout).await?;
            Ok(to_api_all(&hub, Vec::from_iter(found)).await.pop())
        })
    }

    fn instances(
        &self,
        hub: String,
        filter: Filter,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, Page> {
        Box::pin(async move { listing::list(&*self.hub(&hub).await?, filter, after, limit).await })
    }

    fn singleton(&self, hub: String, id: InstanceId) -> Answer<'_, Option<Singleton>> {
        Box::pin(async move { self.hub(&hub).await?.singleton(&id).await.map_err(unavailable) })
    }

    fn schedules(
        &self,
        hub: String,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, (Vec<Schedule>, Option<String>)> {
        Box::pin(async move { schedules::list(&*self.hub(&hub).await?, after, limit).await })
    }

    fn schedule(&self, hub: String, name: String) -> Answer<'_, Option<Schedule>> {
        Box::pin(async move { schedules::show(&*self.hub(&hub).await?, &name).await })
    }

    fn put_schedule(&self, hub: String, command: PutSchedule) -> Answer<'_, ()> {
        Box::pin(async move { schedules::put(&*self.hub(&hub).await?, self.wall(), command).await })
    }

    fn change_schedule(&self, hub: String, command: ChangeSchedule) -> Answer<'_, ()> {
        Box::pin(async move { schedules::change(&*self.hub(&hub).await?, self.wall(), command).await })
    }

    fn entity(&self, hub: String, id: EntityId) -> Answer<'_, Option<Entity>> {
        Box::pin(async move {
            self.check_id(id.as_instance())?;
            entities::show(&*self.hub(&hub).await?, &id).await
        })
    }

    fn entities(
        &self,
        hub: String,
        filter: EntityFilter,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, EntityPage> {
        Box::pin(async move { entities::list(&*self.hub(&hub).await?, filter, after, limit).await })
    }

    fn events(
        &self,
        hub: String,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, (Vec<serde_json::Value>, String)> {
        Box::pin(async move { feed::page(&*self.hub(&hub).await?, after, limit).await })
    }

    fn subscriptions(&self, hub: String) -> Answer<'_, Vec<SubscriptionStatus>> {
        Box::pin(async move { feed::standing(&*self.hub(&hub).await?).await })
    }

    fn letters(
        &self,
        hub: String,
        subscription: String,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, (Vec<DeadLetter>, Option<String>)> {
        Box::pin(async move { feed::letters(&*self.hub(&hub).await?, &subscription, after, limit).await })
    }

    fn resend(&self, hub: String, resend: Resend) -> Answer<'_, bool> {
        Box::pin(async move { feed::resend(&*self.hub(&hub).await?, resend).await })
    }

    fn bulk(&self, hub: String) -> Answer<'_, Bulk> {
        Box::pin(async move { Ok(self.hub(&hub).await?.bulk().clone()) })
    }

    fn history(
        &self,
        hub: String,
        id: InstanceId,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, Option<api::History>> {
        Box::pin(async move {
            self.check_id(&id)?;
            let hub = self.hub(&hub).await?;
            let (place, before) = cursor::history_place(after.as_deref())?;
            let Some(page) = hub.history(&id, place, limit).await.map_err(unavailable)? else {
                return Ok(None);
            };
            let numbered = (before + 1..).zip(&page.events);
            let events: Vec<_> = numbered.map(|(number, event)| convert::recorded(number, event)).collect();
            let seen = events.last().map_or(before, |event| event.number);
            let next = page.next.map(|place| format!("{place} {seen}"));
            let execution = page.execution;
            Ok(Some(api::History { schema: SCHEMA, execution, events, as_of: None, next }))
        })
    }
}
