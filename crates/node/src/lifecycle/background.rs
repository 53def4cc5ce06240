//! Starts the tasks that keep a node in step with the catalog and its peers.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::RegisterNode;
use futures_util::future::BoxFuture;
use runtime::tasks::Supervisor;

use crate::Node;
use crate::catalog::layout::LastAsked;
use crate::cluster::reconciler;
use crate::hub::{trend, work_reports, workers};
use crate::hubs::tasks::follow_late_changes;
use crate::jobs::{Job, JobError, JobSpec, Next};
use crate::leases;

/// Interval between dispatch ticks while dispatch has a pending deadline.
const DISPATCH_TICK: Duration = Duration::from_millis(100);

/// Starts the tasks of a cluster member. `about` is its description, to be kept current in the catalog.
pub fn spawn_member(node: &Arc<Node>, about: Option<RegisterNode>) {
    let (tasks, renewing) = (node.tasks(), Arc::clone(node));
    tasks.spawn_critical("node lease", Box::pin(async move { renewing.run_lease_renewal().await }));
    tasks.spawn_critical("reconciler", reconciler::run(Arc::clone(node), about));
    tasks.spawn("failure detector", node, |node, _| async move { node.run_failure_detector().await });
    tasks.spawn("outage detector", node, |node, _| async move { node.watch_outages().await });
    tasks.spawn("health reports", node, |node, _| async move { node.keep_reporting().await });
    tasks.spawn("evidence calls", node, |node, _| async move { node.serve_evidence().await });
    tasks.spawn("restart calls", node, |node, _| async move { node.serve_restarts().await });
    tasks.spawn("work report calls", node, |node, _| async move { work_reports::serve(&node).await });
    tasks.spawn("worker list calls", node, |node, _| async move { workers::serve(&node).await });
    tasks.spawn("trend calls", node, |node, _| async move { trend::serve(&node).await });
    tasks.spawn("trusted time", node, |node, _| crate::time::keep_time(node));
    tasks.spawn("trend samples", node, |node, _| async move { trend::keep_sampling(&node).await });
    tasks.spawn("app leases", node, leases::run);
    tasks.spawn("failback", node, |node, _| leases::failback::run(node));
    leases::follow_driver::spawn(node, tasks);
}

/// Starts the tasks of a single server. It has no failover, but a hub can be handed over to another app.
pub fn spawn_standalone(node: &Arc<Node>) {
    let tasks = node.tasks();
    JobSpec::on_every_node("layout").spawn(node, tasks, node, |node| PublishLayout { node, last_read: None });
    tasks.spawn("trusted time", node, |node, _| crate::time::keep_time(node));
    tasks.spawn("trend samples", node, |node, _| async move { trend::keep_sampling(&node).await });
    tasks.spawn("hub sync", node, |node, _| follow_late_changes(node));
    tasks.spawn("app leases", node, leases::run);
}

/// Feeds the catalog watch of a single server, as the reconciler does in a cluster.
struct PublishLayout {
    node: Arc<Node>,
    last_read: Option<LastAsked>,
}

impl Job for PublishLayout {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let layout = self.node.layout_after(&mut self.last_read).await?;
            self.node.catalog.publish(&Arc::new(layout), self.last_read.as_ref());
            Ok(Next::Idle)
        })
    }
}

/// Ticks dispatch while an item has a deadline, such as a redelivery backoff or a slow turn.
pub fn spawn_dispatch_ticks(node: &Arc<Node>, tasks: &Supervisor) {
    tasks.spawn("dispatch ticks", node, |node, _| async move {
        let alarm = node.gateway().alarm();
        loop {
            tokio::time::sleep(DISPATCH_TICK).await;
            node.gateway().catch_up();
            let now = node.platform().clock.monotonic();
            for hub in node.open_hub_list() {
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
