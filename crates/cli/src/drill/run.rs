//! The steps of every drill: create the scratch hub, run orders through the disaster, heal, and read everything back.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use api::{DrillKind, DrillReport, NewFault};
use runtime::observe::codes;
use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, Endpoint, Member, POLL_EVERY};
use super::plan::Plan;
use super::refused;
use super::report::{Measurements, Timeline, seconds};
use super::workload::Workload;
use crate::failed::Failed;
use crate::shop::order::Order;

/// The time for setting up, for healing, and for a recovery that misses its RTO.
const GRACE: Duration = Duration::from_secs(90);
const REACH_MAX: Duration = Duration::from_secs(15);
/// Orders that must complete before a fault.
const WARM_UP_ORDERS: usize = 3;
/// An instance that proves that a gRPC address belongs to this cluster.
const MARKER: &str = "marker";

/// A drill in progress.
pub(super) struct Run<'a> {
    pub(super) plan: &'a Plan,
    pub(super) cluster: &'a Cluster,
    pub(super) hub: &'a str,
    pub(super) timeline: &'a Timeline<'a>,
    pub(super) workload: Workload,
    pub(super) measured: Measurements,
    /// The fault that is in effect.
    fault: Option<u64>,
}

/// A failure before the first fault is an error. After it, it fails the drill.
pub(super) async fn run(plan: &Plan, timeline: &Timeline<'_>) -> Result<DrillReport, Failed> {
    let (options, hub) = (&plan.options, plan.hub.as_str());
    let cluster = &options.cluster;
    let mut run = Run {
        plan,
        cluster,
        hub,
        timeline,
        workload: Workload::new(hub),
        measured: Measurements::default(),
        fault: None,
    };
    run.skip("Your own workers, clients, load balancers, alerts and data volume: the drill runs a few sample orders per second.");
    if plan.temporary_store.is_some() {
        run.skip("A real backup store: no task hub has one, so the drill used a temporary directory.");
    }
    let outcome = timeout(run.limit(), Box::pin(run.disaster())).await;
    match outcome.unwrap_or_else(|_| Err(refused(format!("timed out after this step: {}", timeline.stage()))))
    {
        Err(failed) if run.measured.outages.is_empty() => return Err(failed),
        Err(failed) => run.measured.errors.push(failed.happened().to_owned()),
        Ok(()) => {}
    }
    Box::pin(run.conclude()).await;
    let report = run.measured.report(options.marks, timeline);
    Ok(DrillReport {
        kind: options.kind.to_string(),
        server: cluster.url.clone(),
        hub: hub.to_owned(),
        ..report
    })
}

impl Run<'_> {
    /// The time for the whole disaster. Its fault lasts at least this long, so expiry cannot pass for a recovery.
    fn limit(&self) -> Duration {
        self.plan.options.marks.rto * (1 + u32::from(self.plan.options.standby.is_some())) + GRACE
    }

    /// Recovering several partitions may break messages between them, which takes a person to repair.
    fn partitions(&self) -> u32 {
        if matches!(self.plan.options.kind, DrillKind::QuorumLoss | DrillKind::DataLoss) { 1 } else { 2 }
    }

    pub(super) fn skip(&mut self, what: &str) {
        self.measured.not_tested.push(what.to_owned());
    }

    async fn disaster(&mut self) -> Result<(), Failed> {
        Box::pin(self.create_hub()).await?;
        let home = self.reach(&self.plan.contact).await?;
        self.workload.add_client(&home)?;
        self.workload.add_worker(&home)?;
        match self.plan.options.kind {
            DrillKind::NodeLoss | DrillKind::ZoneLoss | DrillKind::SiteLoss => {
                Box::pin(self.lose_nodes()).await
            }
            DrillKind::AppLoss => Box::pin(self.lose_app(&home)).await,
            DrillKind::QuorumLoss => Box::pin(self.lose_replicas(api::FaultKind::PartialDataLoss)).await,
            DrillKind::DataLoss => Box::pin(self.lose_replicas(api::FaultKind::FullDataLoss)).await,
            DrillKind::Restore => Box::pin(self.lose_hub(&home)).await,
            DrillKind::Switchover => Box::pin(self.switch_clusters()).await,
        }
    }

    async fn create_hub(&self) -> Result<(), Failed> {
        self.timeline.add(&format!("creating the scratch hub {}", self.hub));
        let hub = api::NewHub {
            name: self.hub.to_owned(),
            partitions: Some(self.partitions()),
            survive: (self.plan.options.kind == DrillKind::ZoneLoss).then_some(api::HubSurvive::Zone),
            one_domain_is_fine: true,
            ..api::NewHub::default()
        };
        done_despite(&codes::HUB_EXISTS, self.cluster.send(api::create_hub(&hub)).await)?;
        if let Some(store) = &self.plan.store {
            let backup = api::BackupSpec { to: store.clone(), keep_days: Some(1) };
            self.cluster.send(api::set_backup(self.hub, &api::BackupDryRun::default(), &backup)).await?;
        }
        let marker = api::NewInstance {
            name: "fulfil-order".to_owned(),
            id: Some(MARKER.to_owned()),
            input: serde_json::value::to_raw_value(&Order::new(0)).ok(),
            ..api::NewInstance::default()
        };
        done_despite(&codes::INSTANCE_EXISTS, self.cluster.send(api::start_instance(self.hub, &marker)).await)
    }

    /// Finds a gRPC address of a node at which the scratch hub responds.
    pub(super) async fn reach(&self, node: &Member) -> Result<Endpoint, Failed> {
        let (began, mut why) = (Instant::now(), "it listens only on its own loopback".to_owned());
        while !node.grpc.is_empty() && began.elapsed() < REACH_MAX {
            for url in &node.grpc {
                let endpoint = self.cluster.endpoint(url)?;
                why = match self.workload.client(&endpoint)?.get(MARKER).await {
                    Ok(Some(_)) => return Ok(endpoint),
                    Ok(None) => format!("{url} belongs to another cluster"),
                    Err(error) => format!("{url}: {error}"),
                };
            }
            sleep(POLL_EVERY).await;
        }
        let name = &node.name;
        Err(refused(format!("cannot reach node {name} over gRPC: {why}"))
            .next(format!("pass its address with --grpc {name}=URL")))
    }

    /// Waits until every replica of the scratch hub votes and has the whole log.
    pub(super) async fn until_replicated(&self) -> Result<Vec<api::Partition>, Failed> {
        let is_settled = |partition: &api::Partition| {
            let voters = partition.voters.as_deref().unwrap_or_default();
            // In a cluster that has just formed, a hub starts with one replica.
            voters.len() > self.plan.others.len().min(2)
                && partition.replicas.iter().all(|it| voters.contains(&it.replica) && it.lag == Some(0))
        };
        Ok(self
            .cluster
            .until(api::list_partitions(self.hub), |it| it.partitions.iter().all(is_settled))
            .await?
            .partitions)
    }

    /// Starts the stream of orders, and waits until it flows.
    pub(super) async fn warm_up(&mut self) {
        self.timeline.add("submitting orders");
        let began = Instant::now();
        self.workload.start();
        self.workload.until_completed(WARM_UP_ORDERS, began).await;
    }

    /// Starts the clock of the RTO.
    pub(super) fn begin_outage(&mut self, at: Instant, what: &str) {
        self.measured.outages.push((at, None));
        self.timeline.add(what);
    }

    /// Injects a fault, and returns a time at which it was in effect.
    pub(super) async fn inject(&mut self, fault: NewFault, what: &str) -> Result<Instant, Failed> {
        let seconds = u32::try_from(self.limit().as_secs()).ok();
        let fault = NewFault { seconds, drill: Some(self.hub.to_owned()), ..fault };
        let retried = [&codes::FAULT_UNSAFE];
        // The dry run waits out an election, so that it does not count as recovery time.
        self.cluster
            .send_despite(&retried, api::start_fault(&NewFault { dry_run: true, ..fault.clone() }))
            .await?;
        let began = Instant::now();
        let started = self.cluster.send_despite(&retried, api::start_fault(&fault)).await?;
        self.fault = Some(started.id);
        self.begin_outage(began, &format!("{what} {} (fault {})", started.target, started.id));
        Ok(Instant::now())
    }

    /// Stops the clock once every partition has completed an order that was submitted after `since`.
    pub(super) async fn end_outage(&mut self, owner: &Cluster, since: Instant) -> Result<(), Failed> {
        let (mut seen, mut served, mut ended) = (BTreeSet::new(), BTreeSet::new(), since);
        while served.len() < self.partitions() as usize {
            let entries = self
                .workload
                .entries()
                .into_iter()
                .filter(|it| it.sent > since && !seen.contains(&it.order.id()));
            let Some((completed, id)) = entries.filter_map(|it| Some((it.completed?, it.order.id()))).min()
            else {
                sleep(POLL_EVERY).await;
                continue;
            };
            served.insert(owner.send(api::show_instance(self.hub, &id)).await?.partition);
            seen.insert(id);
            ended = completed;
        }
        if let Some((began, end)) = self.measured.outages.last_mut() {
            *end = Some(ended);
            self.timeline
                .add(&format!("orders complete again, {} after the outage began", seconds(ended - *began)));
        }
        Ok(())
    }

    async fn conclude(&mut self) {
        self.workload.stop().await;
        if let Err(failed) = self.heal().await {
            self.measured.errors.push(failed.happened().to_owned());
        }
        self.timeline.add("reading every acknowledged order back");
        self.measured.entries = self.workload.entries();
        match self.workload.audit().await {
            Ok(audit) => self.measured.audit = Some(audit),
            Err(why) => self.measured.errors.push(why),
        }
        let world = self.workload.world.lock().unwrap_or_else(PoisonError::into_inner);
        (self.measured.charged_twice, self.measured.repeated) = (world.charged_twice(), world.repeated());
    }

    async fn heal(&mut self) -> Result<(), Failed> {
        if let Some(id) = self.fault.take() {
            self.cluster.send(api::stop_fault(id)).await?;
            self.timeline.add(&format!("stopped fault {id}; waiting for the cluster to be healthy"));
        }
        self.cluster
            .until_healthy(GRACE)
            .await
            .map_err(|errors| refused(format!("the cluster did not become healthy again: {errors}")))?;
        let first = self.workload.entries().into_iter().find(|it| it.completed.is_some());
        if let Some(id) = first.filter(|_| self.plan.options.plants_loss).map(|it| it.order.id()) {
            self.timeline.add(&format!("planting a loss: purging {id}"));
            self.cluster.send(api::purge_instance(self.hub, &id, &api::PurgeQuery::default())).await?;
        }
        Ok(())
    }
}

/// Accepts the error that a repeated request gets if its first attempt took effect.
pub(super) fn done_despite<T>(code: &codes::Code, outcome: Result<T, Failed>) -> Result<(), Failed> {
    outcome.map(drop).or_else(|failed| if failed.is(code) { Ok(()) } else { Err(failed) })
}
