//! The steps of every drill: create the scratch hub, run orders through the disaster, heal, and read everything back.

use std::sync::PoisonError;
use std::time::{Duration, Instant};

use api::{DrillKind, DrillReport, NewFault};
use runtime::observe::codes;
use tokio::time::sleep;

use super::cluster::{Cluster, Endpoint, Member, POLL_EVERY};
use super::plan::Plan;
use super::refused;
use super::report::{FINDINGS_MAX, GRACE, Measurements, Timeline, seconds};
use super::workload::Workload;
use crate::failed::Failed;
use crate::shop::order::Order;

/// How long a fault outlasts the drill's deadline, so that its expiry cannot pass for a recovery.
const FAULT_MARGIN: Duration = Duration::from_secs(30);
const REACH_MAX: Duration = Duration::from_secs(15);
/// Orders that must complete before a fault.
const WARM_UP_ORDERS: usize = 4;
/// An instance that proves that a gRPC address belongs to this cluster.
const MARKER: &str = "marker";

/// A drill in progress.
pub(super) struct Run<'a> {
    pub(super) plan: &'a Plan,
    pub(super) cluster: &'a Cluster,
    pub(super) hub: &'a str,
    pub(super) partitions: u32,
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
    let scratch = Box::pin(create_hub(plan, timeline)).await?;
    let mut run = Run {
        plan,
        cluster,
        hub,
        timeline,
        partitions: scratch.partitions,
        workload: Workload::new(&scratch),
        measured: Measurements::default(),
        fault: None,
    };
    run.skip("Your own workers, clients, load balancers, alerts and data volume: the drill runs a few sample orders per second.");
    if plan.temporary_store.is_some() {
        run.skip("A real backup store: no task hub has one, so the drill used a temporary directory.");
    }
    let outcome = tokio::select! {
        biased;
        () = timeline.until_overdue() => Err(refused(format!("timed out after this step: {}", timeline.stage()))),
        outcome = Box::pin(run.disaster()) => outcome,
    };
    match outcome {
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
        warnings: plan.warnings.iter().take(FINDINGS_MAX).map(|it| format!("{it:.400}")).collect(),
        ..report
    })
}

async fn create_hub(plan: &Plan, timeline: &Timeline<'_>) -> Result<api::Hub, Failed> {
    let (cluster, name) = (&plan.options.cluster, &plan.hub);
    timeline.add(&format!("creating the scratch hub {name}: {}", plan.scratch_settings()));
    let mut hub = api::NewHub { name: name.clone(), one_domain_is_fine: true, ..api::NewHub::default() };
    if let Some(real) = &plan.template {
        let lease = cluster.send(api::show_lease(&real.name)).await?;
        hub = api::NewHub {
            partitions: Some(real.partitions),
            mode: Some(real.mode),
            survive: Some(real.survive).filter(|it| *it != api::HubSurvive::Host),
            replicas: Some(real.replicas),
            replicas_min: Some(real.replicas_min),
            placement: real.placement.clone(),
            follow_workers: Some(lease.follow_workers == Some(true)),
            ..hub
        };
    }
    if plan.options.kind == DrillKind::ZoneLoss {
        // The plan has found that the real hubs survive the zone, if only by the luck of their placement.
        hub.survive.get_or_insert(api::HubSurvive::Zone);
    }
    done_despite(&codes::HUB_EXISTS, cluster.send(api::create_hub(&hub)).await)?;
    cluster.send(api::show_hub(name)).await
}

impl Run<'_> {
    pub(super) fn skip(&mut self, what: &str) {
        self.measured.not_tested.push(what.to_owned());
    }

    async fn disaster(&mut self) -> Result<(), Failed> {
        Box::pin(self.prepare_hub()).await?;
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

    async fn prepare_hub(&self) -> Result<(), Failed> {
        if let Some(store) = &self.plan.store {
            let backup = api::BackupSpec { to: store.clone(), keep_days: Some(1), ..Default::default() };
            self.cluster.send(api::set_backup(self.hub, &api::BackupChangeQuery::default(), &backup)).await?;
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
        // In a cluster that has just formed, a hub starts with one replica.
        let mut wanted = self.plan.others.len().min(2) + 1;
        if let Some(real) = &self.plan.template {
            wanted = wanted.min(real.replicas as usize);
            if real.placement.is_some() {
                wanted =
                    wanted.min(self.cluster.send(api::show_partition(&real.name, 0)).await?.replicas.len());
            }
        }
        let is_settled = |partition: &api::Partition| {
            let voters = partition.voters.as_deref().unwrap_or_default();
            voters.len() >= wanted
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
        self.timeline.allow(Duration::ZERO);
        self.workload.start();
        self.workload.probe().await;
        self.workload.until_completed(WARM_UP_ORDERS).await;
    }

    /// Starts the clock of the RTO.
    pub(super) fn begin_outage(&mut self, at: Instant, what: &str) {
        self.measured.outages.push((at, None));
        self.timeline.allow(self.plan.options.marks.rto);
        self.timeline.add(what);
    }

    /// Injects a fault, and returns a time at which it was in effect.
    pub(super) async fn inject(&mut self, fault: NewFault, what: &str) -> Result<Instant, Failed> {
        let seconds = u32::try_from((self.plan.options.marks.rto + GRACE + FAULT_MARGIN).as_secs()).ok();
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

    /// Stops the clock once every partition has completed a new order.
    pub(super) async fn end_outage(&mut self) {
        self.workload.probe().await;
        let ended = Instant::now();
        self.timeline.allow(Duration::ZERO);
        if let Some((began, end)) = self.measured.outages.last_mut() {
            *end = Some(ended);
            self.timeline
                .add(&format!("orders complete again, {} after the outage began", seconds(ended - *began)));
        }
    }

    async fn conclude(&mut self) {
        self.workload.stop().await;
        if let Err(failed) = self.heal().await {
            self.measured.errors.push(failed.happened().to_owned());
        }
        self.timeline.add("reading every acknowledged order back");
        self.measured.entries = self.workload.entries();
        let broken = self.measured.exposure.clone().filter(|_| self.measured.has_broken_messages);
        match self.workload.audit(broken.as_ref()).await {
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
