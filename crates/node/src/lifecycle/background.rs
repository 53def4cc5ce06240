//! Starts a node's background tasks, each with the parts that it uses.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::RegisterNode;
use futures_util::future::BoxFuture;
use runtime::tasks::Supervisor;

use crate::Node;
use crate::catalog::CatalogClient;
use crate::catalog::layout::{CachedPlacements, LayoutReader};
use crate::cluster::lease_renewal::LeaseRenewal;
use crate::cluster::reconciler;
use crate::cluster::watchdog::{self, Watchdog};
use crate::events::{self, Webhooks};
use crate::health::clock::keep_time;
use crate::jobs::{Job, JobError, JobSpec, Next};
use crate::leases::LeaseController;
use crate::leases::failback::{self, Failback};
use crate::leases::follow_driver::{self, WorkerPoller};
use crate::otlp::{self, TraceExport};
use crate::queue_sender::{self, QueueSender};
use crate::reports::{backlog, trend, work_reports, workers};
use crate::retention::{self, Retention};
use crate::schedules::{self, Scheduler};

/// Interval between dispatch ticks while dispatch has a pending deadline.
const DISPATCH_TICK: Duration = Duration::from_millis(100);

/// Starts the tasks of a cluster member. `about` is its description, to be kept current in the catalog.
pub fn spawn_member(node: &Node, about: Option<RegisterNode>) {
    let tasks = node.tasks();
    let renewal = LeaseRenewal {
        config: Arc::clone(&node.config),
        platform: node.platform.clone(),
        registry: node.registry.clone(),
        node_lease: Arc::clone(&node.node_lease),
        catalog: Arc::clone(&node.catalog),
        replicas: Arc::clone(&node.replicas),
    };
    tasks.spawn_critical("node lease", Box::pin(async move { renewal.run().await }));
    tasks.spawn_critical("reconciler", reconciler::run(Arc::clone(&node.executor), about));
    let context = (Arc::clone(&node.status_reporter), Arc::clone(&node.catalog));
    tasks.spawn("failure detector", &context, |(reporter, catalog), _| async move {
        reporter.run(|| catalog.cached()).await
    });
    tasks.spawn("outage detector", &node.outage_detector, |it, _| async move { it.run().await });
    tasks.spawn("health reports", &node.health, |it, _| async move { it.keep_reporting().await });
    tasks.spawn("evidence calls", &node.replicas, |it, _| async move { it.serve_evidence().await });
    tasks.spawn("restart calls", &node.restarts, |it, _| async move { it.serve_restarts().await });
    tasks.spawn("work report calls", &node.surveyor, |it, _| async move { work_reports::serve(&it).await });
    tasks.spawn("worker list calls", &node.surveyor, |it, _| async move { workers::serve(&it).await });
    tasks.spawn("backlog calls", &node.surveyor, |it, _| async move { backlog::serve(&it).await });
    tasks.spawn("trend calls", &node.reports, |it, _| async move { trend::serve(&it).await });
    spawn_common(node);
    let failback = Failback {
        platform: node.platform.clone(),
        time: Arc::clone(&node.time),
        detector: Arc::clone(&node.detector),
        catalog: Arc::clone(&node.catalog),
        hub_registry: Arc::clone(&node.hub_registry),
        leases: Arc::clone(&node.leases),
    };
    tasks.spawn("failback", &Arc::new(failback), |it, _| failback::run(it));
    let poller = WorkerPoller {
        config: Arc::clone(&node.config),
        clock: Arc::clone(&node.platform.clock),
        time: Arc::clone(&node.time),
        detector: Arc::clone(&node.detector),
        catalog: Arc::clone(&node.catalog),
        jobs: Arc::clone(&node.jobs),
        hub_registry: Arc::clone(&node.hub_registry),
        surveyor: Arc::clone(&node.surveyor),
    };
    follow_driver::spawn(&Arc::new(poller), tasks);
}

/// Starts the tasks of a single server. It has no failover, but a hub can be handed over to another app.
pub fn spawn_standalone(node: &Node) {
    let (tasks, context) = (node.tasks(), (Arc::clone(&node.catalog), Arc::clone(&node.layouts)));
    JobSpec::on_every_node("layout").spawn(&node.jobs, tasks, &context, |(catalog, layouts)| PublishLayout {
        catalog,
        layouts,
        last_read: None,
    });
    tasks.spawn("hub sync", &node.hub_opener, |it, _| async move { it.follow_late_changes().await });
    spawn_common(node);
}

/// Starts the tasks that cluster members and single servers share.
fn spawn_common(node: &Node) {
    let tasks = node.tasks();
    tasks.spawn("trusted time", &node.clock_monitor, |it, _| keep_time(it));
    tasks.spawn("trend samples", &node.reports, |it, _| async move { trend::keep_sampling(&it).await });
    tasks.spawn(
        "app leases",
        &Arc::new(lease_controller(node)),
        |it, task| async move { it.run(task).await },
    );
}

pub(crate) fn lease_controller(node: &Node) -> LeaseController {
    LeaseController {
        config: Arc::clone(&node.config),
        clock: Arc::clone(&node.platform.clock),
        metrics: Arc::clone(&node.metrics),
        gateway: Arc::clone(&node.gateway),
        time: Arc::clone(&node.time),
        registry: node.registry.clone(),
        wakeups: Arc::clone(&node.wakeups),
        detector: Arc::clone(&node.detector),
        status_reporter: Arc::clone(&node.status_reporter),
        catalog: Arc::clone(&node.catalog),
        hub_registry: Arc::clone(&node.hub_registry),
        balancer: Arc::clone(&node.balancer),
        leases: Arc::clone(&node.leases),
    }
}

/// Feeds the catalog watch of a single server, as the reconciler does in a cluster.
struct PublishLayout {
    catalog: Arc<CatalogClient>,
    layouts: Arc<LayoutReader>,
    last_read: Option<CachedPlacements>,
}

impl Job for PublishLayout {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let layout = self.layouts.read_after(&mut self.last_read).await?;
            self.catalog.publish(&Arc::new(layout), self.last_read.as_ref());
            Ok(Next::Idle)
        })
    }
}

/// Ticks dispatch while an item has a deadline, such as a redelivery backoff or a slow turn.
pub fn spawn_dispatch_ticks(node: &Node, tasks: &Supervisor) {
    let context =
        (Arc::clone(&node.gateway), Arc::clone(&node.hub_registry), Arc::clone(&node.platform.clock));
    tasks.spawn("dispatch ticks", &context, |(gateway, hubs, clock), _| async move {
        let alarm = gateway.alarm();
        loop {
            tokio::time::sleep(DISPATCH_TICK).await;
            gateway.catch_up();
            let now = clock.monotonic();
            for hub in hubs.list() {
                match hub.dispatch().due() {
                    Some(due) if due <= now => hub.dispatch().tick(now),
                    Some(_) => alarm.notify_one(),
                    None => {}
                }
            }
            alarm.notified().await;
        }
    });
}

/// Starts the watchdog.
pub fn spawn_watchdog(node: &Node, tasks: &Supervisor) {
    let watchdog = Watchdog {
        config: Arc::clone(&node.config),
        metrics: Arc::clone(&node.metrics),
        registry: node.registry.clone(),
        reconciler_progress: Arc::clone(&node.reconciler_progress),
        node_lease: Arc::clone(&node.node_lease),
        status_reporter: Arc::clone(&node.status_reporter),
        runners: Arc::clone(&node.runners),
        storage: Arc::clone(&node.storage),
    };
    watchdog::spawn(&Arc::new(watchdog), tasks);
}

/// Starts delivering events.
pub fn spawn_webhooks(node: &Node, tasks: &Supervisor) {
    let webhooks = Webhooks {
        config: Arc::clone(&node.config),
        platform: node.platform.clone(),
        tasks: node.tasks.clone(),
        gateway: Arc::clone(&node.gateway),
        time: Arc::clone(&node.time),
        catalog: Arc::clone(&node.catalog),
        layouts: Arc::clone(&node.layouts),
        hub_registry: Arc::clone(&node.hub_registry),
        outage_detector: Arc::clone(&node.outage_detector),
    };
    events::spawn(&Arc::new(webhooks), tasks);
}

/// Starts firing schedules.
pub fn spawn_scheduler(node: &Node, tasks: &Supervisor) {
    let scheduler = Scheduler {
        tasks: node.tasks.clone(),
        time: Arc::clone(&node.time),
        hub_registry: Arc::clone(&node.hub_registry),
    };
    schedules::spawn(&Arc::new(scheduler), tasks);
}

/// Starts purging expired instances.
pub fn spawn_retention(node: &Node, tasks: &Supervisor) {
    let retention = Retention {
        config: Arc::clone(&node.config),
        tasks: node.tasks.clone(),
        time: Arc::clone(&node.time),
        catalog: Arc::clone(&node.catalog),
        hub_registry: Arc::clone(&node.hub_registry),
    };
    retention::spawn(&Arc::new(retention), tasks);
}

/// Starts sending the node's queued writes.
pub fn spawn_queue_sender(node: &Node, tasks: &Supervisor) {
    let sender = QueueSender {
        time: Arc::clone(&node.time),
        queued: Arc::clone(&node.queued),
        catalog: Arc::clone(&node.catalog),
        hub_registry: Arc::clone(&node.hub_registry),
    };
    queue_sender::spawn(&Arc::new(sender), tasks);
}

/// Starts the export of spans, if tracing is on. It ends after `producers`.
pub fn spawn_trace_export(node: &Node, tasks: &Supervisor, producers: &Supervisor) {
    let export = TraceExport {
        config: Arc::clone(&node.config),
        platform: node.platform.clone(),
        tracer: node.tracer.clone(),
        gateway: Arc::clone(&node.gateway),
        catalog: Arc::clone(&node.catalog),
    };
    otlp::spawn(&Arc::new(export), tasks, producers);
}
