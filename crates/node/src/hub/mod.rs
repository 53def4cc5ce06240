//! An open task hub: its partition addresses, workers and waiters.
//!
//! All client operations on instances pass through here. The instance id selects the partition,
//! which replies after commit.

mod activities;
mod backlog;
pub(crate) mod collections;
pub(crate) mod completions;
pub(crate) mod descendants;
mod entity_calls;
pub(crate) mod feeds;
pub mod last_upload;
pub(crate) mod limits;
pub(crate) mod locks;
pub(crate) mod maintenance;
pub(crate) mod purges;
pub mod queue_request;
pub mod registry;
pub(crate) mod request_counts;
pub(crate) mod reruns;
pub(crate) mod schedules;
pub(crate) mod search;
mod settings;
pub(crate) mod tasks;
pub mod tick_problems;
pub(crate) mod trend;
pub mod unknown_writes;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use engine::catalog::Lease;
use engine::id::{EntityId, HubId, InstanceId, PartitionId};
use engine::partition::command::{Command, Parent};
use engine::partition::effect::Reply;
use engine::partition::view::{Child, Counts, EntityView, HistoryPage, InstanceView};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use partition::dispatch::{Dispatch, Kind, OtherAppWorkers, Worker};
use partition::executor::HubLinks;
use partition::link_gate::LinkGate;
use partition::mailbox::Admission;
use partition::messages::{Query, QueryResult, Request, Unavailable};
use partition::payloads;
use partition::query::{self, TypedQuery};
use partition::replica::stale_reads::StaleReads;
use partition::watch::{Until, Watch, Watchers};
use peers::bulk::Bulk;
use peers::gateway::Gateway;
use peers::gateway::work::Items;
use peers::hold;
use peers::route::{Answered, Route};
use peers::served_hub::ServedHub;
use runtime::observe::metrics::HubMetrics;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use self::limits::Addition;
use self::queue_request::QueueRequest;
use self::request_counts::Counted;
pub use self::search::NewestPage;
use self::unknown_writes::{InFlightWrite, UnknownWrites};
use crate::group::GroupHandle;
use crate::node_storage::budget::{DiskBudget, brings_work};
use crate::node_storage::volatile::VolatileStorage;

/// A task hub that is open on this node.
#[derive(Debug)]
pub struct Hub {
    pub(super) id: HubId,
    pub(super) name: String,
    pub(super) key: [u8; 32],
    pub(super) partitions: Vec<GroupHandle>,
    pub(super) key_partitions: u32,
    pub(super) transferred_as: Option<u32>,
    pub(super) links: Arc<HubLinks>,
    pub(super) admission: Admission,
    pub(super) served: Arc<ServedHub>,
    pub(super) unsettled: UnknownWrites,
    pub(super) bulk: Bulk,
    pub(super) gateway: Arc<Gateway>,
    pub(super) disk_budget: Arc<DiskBudget>,
    /// Set if the hub is volatile.
    pub(super) memory: Option<Arc<VolatileStorage>>,
    /// The remaining bytes of [`FILTERS_BYTES_MAX`].
    pub(super) filter_budget: Arc<Semaphore>,
    pub(super) trend: tokio::sync::Mutex<trend::Recorder>,
    pub(super) tick_problems: tick_problems::TickProblems,
    pub(crate) webhook_failures: feeds::WebhookFailures,
    /// On the catalog leader, what keeps the hub from failing back.
    pub(crate) failback_gate: std::sync::Mutex<Option<engine::catalog::Gate>>,
    /// The newest limits and policies that this node has read.
    pub(super) limits: std::sync::Mutex<engine::catalog::HubLimits>,
    /// Notified after each change of `limits`.
    pub(super) limit_changes: watch::Sender<()>,
}

/// Memory for worker filters, per hub and node: enough for 10,000 workers with 100 functions each.
pub(super) const FILTERS_BYTES_MAX: usize = 128 << 20;

/// A write whose outcome is unknown if this guard is dropped, including by the caller's deadline.
struct WriteGuard<'a> {
    hub: &'a Hub,
    instance: &'a InstanceId,
    in_flight: Option<InFlightWrite>,
}

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        if let Some(in_flight) = self.in_flight.take() {
            self.hub.unknown_writes().note(in_flight, self.instance);
        }
    }
}

impl Hub {
    /// The hub's id in the catalog.
    pub fn id(&self) -> HubId {
        self.id
    }

    /// The parts that the gateway uses.
    pub fn served(&self) -> &ServedHub {
        &self.served
    }

    /// The hub's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether its state is kept only in memory.
    pub fn is_volatile(&self) -> bool {
        self.memory.is_some()
    }

    /// The key its work items are signed with.
    pub fn key(&self) -> &[u8; 32] {
        &self.key
    }

    /// How many partitions it has.
    pub fn partitions(&self) -> u32 {
        u32::try_from(self.partitions.len()).unwrap_or(u32::MAX)
    }

    /// Its id, if an import or a resize has filled it. The cursors of the hub that had its name do not apply to it.
    pub fn transferred_as(&self) -> Option<u32> {
        self.transferred_as
    }

    /// The partition of the collections that have this partition key.
    pub fn partition_of_key(&self, key: &InstanceId) -> PartitionId {
        key.partition(self.key_partitions)
    }

    /// Its counters; gauges among them are set by [`Self::measure`].
    pub fn metrics(&self) -> &HubMetrics {
        &self.links.metrics
    }

    /// Sets the gauges of work and workers.
    pub fn measure(&self) {
        let (load, metrics) = (self.dispatch().load(), self.metrics());
        let gauge = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        metrics.workers.set(gauge(load.workers));
        metrics.turns_waiting.set(gauge(load.waiting.turns));
        metrics.activities_waiting.set(gauge(load.waiting.activities));
        metrics
            .activities_awaiting_backup
            .set(gauge(self.dispatch().backup_wait().map_or(0, |it| it.activities)));
        let queues = self.dispatch().queues();
        let untaken = |kind: Kind| -> usize {
            queues.iter().filter(|queue| !queue.taken && queue.kind == kind).map(|queue| queue.waiting).sum()
        };
        metrics.turns_without_worker.set(gauge(untaken(Kind::Turn)));
        metrics.activities_without_worker.set(gauge(untaken(Kind::Activity)));
        metrics.batches_without_worker.set(gauge(untaken(Kind::Batch)));
        metrics.batches_waiting.set(gauge(load.waiting.batches));
        metrics.turns_in_flight.set(gauge(load.in_flight.turns));
        metrics.activities_in_flight.set(gauge(load.in_flight.activities));
        metrics.batches_in_flight.set(gauge(load.in_flight.batches));
        metrics.redelivered.inner().store(load.redelivered, Ordering::Relaxed);
        let counts = self.dispatch().counts().view();
        metrics.work_bytes.inner().store(counts.bytes, Ordering::Relaxed);
        metrics.history_bytes.inner().store(counts.bytes_spliced, Ordering::Relaxed);
        metrics.events_handed_out.inner().store(counts.events_new, Ordering::Relaxed);
    }

    /// Resets the gauges of a deleted hub.
    pub(super) fn measure_closed(&self) {
        let it = self.metrics();
        let waiting = [&it.turns_waiting, &it.activities_waiting, &it.batches_waiting];
        let untaken = [&it.turns_without_worker, &it.activities_without_worker, &it.batches_without_worker];
        let out = [&it.turns_in_flight, &it.activities_in_flight, &it.batches_in_flight];
        for gauge in
            waiting.into_iter().chain(untaken).chain(out).chain([&it.workers, &it.activities_awaiting_backup])
        {
            gauge.set(0);
        }
    }

    /// The app lease as last read from the catalog; `None` before the first read.
    pub fn lease(&self) -> watch::Receiver<Option<Lease>> {
        self.links.lease.subscribe()
    }

    /// Applies the app lease that was read from the catalog.
    pub(super) fn owned_by(&self, lease: &Lease) {
        self.dispatch().allow(&lease.policy, self.gateway.site());
        self.links.lease.send_if_modified(|known| {
            let is_new = known.as_ref() != Some(lease);
            *known = Some(lease.clone());
            is_new
        });
    }

    /// Workers of other apps that this node rejected.
    pub fn other_app_workers(&self) -> &OtherAppWorkers {
        &self.links.other_app_workers
    }

    /// Writes with an unknown outcome that no receipt records yet.
    pub fn unknown_writes(&self) -> &UnknownWrites {
        &self.unsettled
    }

    /// Reserves memory for a worker's filter. Returns `None` if the budget is exhausted.
    pub fn reserve_filter_memory(&self, bytes: u32) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.filter_budget).try_acquire_many_owned(bytes).ok()
    }

    /// Whether this node may serve the hub.
    pub fn gate(&self) -> &LinkGate {
        &self.links.gate
    }

    /// Assigns work items to workers.
    pub fn dispatch(&self) -> &Dispatch {
        &self.links.dispatch
    }

    /// See [`Gateway::is_removed`].
    pub(crate) fn is_on_a_removed_node(&self) -> bool {
        self.gateway.is_removed()
    }

    /// Sends a command to the instance's partition. Returns once it is committed, or queued if the caller has a
    /// [`QueueRequest`].
    pub async fn submit(&self, instance: &InstanceId, command: Command) -> Result<Reply, Unavailable> {
        if let Some(addition) = Addition::of(&command) {
            Box::pin(self.check_deliverable(instance, addition)).await?;
        }
        let span = self.dispatch().tracer().and_then(|tracer| tracer.request(instance, &command));
        let mut guard = WriteGuard { hub: self, instance, in_flight: self.in_flight(&command) };
        let outcome = match QueueRequest::now() {
            None => self.submit_now(instance, command).await,
            Some(queue_request) => Box::pin(queue_request.submit(self, instance, command)).await,
        };
        if let Some(span) = span {
            span.finish(outcome.as_ref());
        }
        guard.in_flight.take_if(|_| outcome != Err(Unavailable::Unknown));
        outcome
    }

    /// Sends a command to the instance's partition and waits for the commit, without queueing.
    pub async fn submit_now(&self, instance: &InstanceId, command: Command) -> Result<Reply, Unavailable> {
        let counted = Counted::of(&command);
        let reply = self.submit_to_partition(instance.partition(self.partitions()), command).await?;
        counted.count(&reply, self.metrics());
        Ok(reply)
    }

    /// Sends a command to a partition, uploading its large payloads first, and waits for the commit.
    pub async fn submit_to_partition(
        &self,
        partition: PartitionId,
        command: Command,
    ) -> Result<Reply, Unavailable> {
        let is_maintenance = matches!(command, Command::Maintain(_) | Command::RaiseEpoch(_));
        let reply = self.submit_to_member(self.member(partition)?, Box::new(command), None).await?;
        // The link's lease may have expired while the entry committed.
        if is_maintenance || self.gate().is_open() { Ok(reply) } else { Err(Unavailable::Unknown) }
    }

    /// How values are prepared for this hub's partitions.
    pub(super) fn payload_thresholds(&self) -> payloads::PayloadThresholds {
        payloads::PayloadThresholds::default().at_version(self.cluster_version())
    }

    pub(super) async fn submit_to_member(
        &self,
        member: &GroupHandle,
        mut command: Box<Command>,
        answered: Option<Answered<'_>>,
    ) -> Result<Reply, Unavailable> {
        let apart = self.payload_thresholds();
        let payloads = payloads::take_out(&mut command, apart);
        let has_space = match &self.memory {
            Some(memory) => !brings_work(&command) || memory.has_space(),
            None => self.disk_budget.takes(&command, !payloads.is_empty()),
        };
        if !has_space {
            return Err(Unavailable::DiskFull);
        }
        if !payloads.is_empty() {
            // Boxed, because most commands have no large payloads.
            return Box::pin(hold::briefly(member.uploads.submit(
                member,
                &self.admission,
                (&payloads, apart, *command),
                answered,
            )))
            .await;
        }
        member.route.submit(&self.admission, Request::Partition(*command), answered).await?.into_partition()
    }

    /// One instance, or `None`.
    pub async fn instance(
        &self,
        instance: &InstanceId,
        with_values: bool,
    ) -> Result<Option<InstanceView>, Unavailable> {
        let query = query::Instance { instance: instance.clone(), with_values };
        Ok(self.query(instance.partition(self.partitions()), query).await?.map(|view| *view))
    }

    /// One entity, or `None`.
    pub async fn entity(
        &self,
        entity: &EntityId,
        with_state: bool,
    ) -> Result<Option<EntityView>, Unavailable> {
        let query = query::Entity { entity: entity.clone(), with_state };
        Ok(self.query(entity.as_instance().partition(self.partitions()), query).await?.map(|view| *view))
    }

    /// A page of an instance's history, skipping the first `after` events. `None` if the instance does not exist.
    pub async fn history(
        &self,
        instance: &InstanceId,
        after: u64,
        limit: usize,
    ) -> Result<Option<HistoryPage>, Unavailable> {
        let query = query::History { instance: instance.clone(), after, limit };
        self.query(instance.partition(self.partitions()), query).await
    }

    /// A page of an instance's children, after the child of a given step.
    pub async fn children(
        &self,
        instance: &InstanceId,
        after: Option<Parent>,
        limit: usize,
    ) -> Result<Vec<Child>, Unavailable> {
        let query = query::Children { instance: instance.clone(), after, limit };
        self.query(instance.partition(self.partitions()), query).await
    }

    /// Instance counts by status in one partition.
    pub async fn counts(&self, partition: PartitionId) -> Result<Counts, Unavailable> {
        self.query(partition, query::Counts).await
    }

    /// Waits on an instance: register, read, then `changed`.
    pub fn watch(&self, instance: &InstanceId, until: Until) -> Watch {
        self.links.watchers.watch(instance, until)
    }

    pub(super) fn member(&self, partition: PartitionId) -> Result<&GroupHandle, Unavailable> {
        let index = usize::try_from(partition.0).map_err(|_| Unavailable::NotLeading)?;
        self.partitions.get(index).ok_or(Unavailable::NotLeading)?.check()
    }

    /// All its partitions, in order.
    pub fn partition_ids(&self) -> impl Iterator<Item = PartitionId> + Clone + use<> {
        (0..self.partitions()).map(PartitionId)
    }

    /// The partitions that a hub-wide query reads. A stale read uses the local ones and reports the
    /// rest as missing.
    pub fn partitions_shown(&self) -> Vec<PartitionId> {
        let all = self.partition_ids();
        let Some(stale_reads) = StaleReads::now() else { return all.collect() };
        let is_here =
            |partition: &PartitionId| self.member(*partition).is_ok_and(|member| member.local().is_some());
        let (here, missing): (Vec<_>, Vec<_>) = all.clone().partition(is_here);
        if here.is_empty() {
            // The first query will report that there is no local replica.
            return all.collect();
        }
        stale_reads.lacks(missing);
        here
    }

    /// Reads from a partition's leader, or from its local replica inside a [`StaleReads`] scope.
    pub fn query<Q: TypedQuery>(
        &self,
        partition: PartitionId,
        query: Q,
    ) -> impl Future<Output = Result<Q::Output, Unavailable>> + Send {
        self.query_untyped(partition, query.into()).map(Q::output)
    }

    fn query_untyped(
        &self,
        partition: PartitionId,
        query: Query,
    ) -> BoxFuture<'_, Result<QueryResult, Unavailable>> {
        Box::pin(async move {
            let (member, downloads) = (self.member(partition)?, self.gateway.downloads());
            match StaleReads::now() {
                None => {
                    downloads.submit(query, |query| member.route.submit(&self.admission, query, None)).await
                }
                Some(scope) => {
                    let read = |query| scope.submit((partition, || member.local()), &self.admission, query);
                    Box::pin(downloads.submit(query, read)).await
                }
            }
        })
    }

    /// Connects a worker. It receives work items from any node until the returned stream is dropped.
    pub fn connect(&self, worker: Worker) -> Items {
        self.gateway.connect(&self.served, worker)
    }

    /// The callers that are waiting on instances.
    pub fn watchers(&self) -> &Watchers {
        &self.links.watchers
    }

    /// The route to a partition's leader; `None` if the partition does not exist.
    pub fn route(&self, partition: PartitionId) -> Option<Route> {
        self.member(partition).ok().map(|member| member.route.clone())
    }

    /// Limits the calls that send many requests to the partitions.
    pub fn bulk(&self) -> &Bulk {
        &self.bulk
    }

    /// Limits the hub's pending requests.
    pub fn admission(&self) -> &Admission {
        &self.admission
    }
}
