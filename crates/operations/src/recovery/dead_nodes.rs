//! Runs [`procedures::recovery`] in one task per recovery, and afterwards removes the nodes that were attested dead.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::recovery::RecoveryJob;
use engine::catalog::{Command, NodeState, RemoveNode};
use futures_util::future::BoxFuture;
use node::Node;
use node::catalog::access::audited;
use node::catalog::layout::VotersOf;
use node::jobs::{Job, JobError, JobSpec, Next};
use partition::messages::Unavailable;
use procedures::{Progress, recovery};
use runtime::tasks::{Supervisor, TaskSet};

use super::{automatic, sealed_logs};
use crate::admin::nodes::check_removal_safe;
use crate::backup::{JobHost, ObjectStores};

/// How often a job checks what the catalog does not announce, such as the number of voters.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// How long a leader has to report its voters.
const VOTERS_WAIT: Duration = Duration::from_secs(3);

/// Starts this node's share of all recoveries. It sends no request before the cluster's first recovery.
pub fn spawn(stores: &Arc<ObjectStores>, tasks: &Supervisor) {
    tasks.spawn("sealed log server", stores.node(), |node, _| async move { sealed_logs::serve(&node).await });
    automatic::spawn(stores, tasks);
    let spec = JobSpec::on_every_node("recovery list").when(|it| it.cluster_settings.recovery_version > 0);
    let parent = tasks.clone();
    spec.spawn(stores.node(), tasks, stores, move |stores| Recoveries {
        stores,
        running: TaskSet::new(&parent),
    });
}

struct Recoveries {
    stores: Arc<ObjectStores>,
    running: TaskSet<u32>,
}

impl Job for Recoveries {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (stores, node) = (&self.stores, self.stores.node());
            let jobs = node.catalog().recoveries().await?;
            self.running.sync(jobs.iter().map(|job| job.id), |&id, tasks| {
                let new = move |stores| Recovery { host: JobHost::new(&stores), id, ended: None };
                JobSpec::on_every_node(format!("recovery {id}")).spawn(node, tasks, stores, new);
            });
            Ok(Next::Idle)
        })
    }
}

struct Recovery {
    host: JobHost,
    id: u32,
    /// The receipt, once only its dead nodes are left to remove.
    ended: Option<RecoveryJob>,
}

impl Job for Recovery {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let node = &self.host.node;
            if let Some(job) = &self.ended {
                let is_done = Box::pin(remove_dead_nodes(node, job)).await?;
                return Ok(if is_done { Next::Done } else { Next::Poll(POLL_EVERY) });
            }
            let jobs = node.catalog().recoveries().await?;
            let Some(job) = jobs.iter().find(|job| job.id == self.id) else { return Ok(Next::Done) };
            match recovery::round(&self.host, job, &jobs).await? {
                Progress::Advanced => node.catalog().announce_change(),
                Progress::Waiting => return Ok(Next::Poll(POLL_EVERY)),
                Progress::Ended => self.ended = Some(job.clone()),
            }
            Ok(Next::Pause(Duration::ZERO))
        })
    }
}

/// On the catalog leader, removes the attested nodes that placement has emptied. Returns whether none is left.
async fn remove_dead_nodes(node: &Node, job: &RecoveryJob) -> Result<bool, Unavailable> {
    let mut layout = node.last_known_layout();
    let mut dead = layout.nodes.clone();
    dead.retain(|it| job.dead.contains(&it.id.0) && it.state == NodeState::Draining);
    if dead.is_empty() || !node.catalog().is_leader() {
        return Ok(dead.is_empty());
    }
    dead.retain(|view| layout.placements.iter().flat_map(|it| &it.replicas).all(|it| it.node != view.id));
    for view in dead {
        layout = node.layout_with_voters(&VotersOf::All, VOTERS_WAIT).await?;
        if layout.absent.is_silent(view.id) && check_removal_safe(&layout, &view, true).is_ok() {
            node.catalog()
                .propose(audited(&job.by, Command::RemoveNode(RemoveNode { node: view.id.0 })))
                .await?;
        }
    }
    Ok(false)
}
