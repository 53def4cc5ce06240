//! The last upload of a node that stops.
//!
//! Every replica retains the unarchived log, so a stop ends a partition's uploads only if it leaves no quorum. A node
//! that is stopping too does not count: when a whole cluster stops at once, each node waits for the upload.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use archive::chain;
use engine::catalog::{HubView, ReplicaView};
use engine::id::{NodeId, PartitionId};
use futures_util::future::{BoxFuture, join, join_all, try_join_all};
use node::error::IncompleteBackup;
use node::hub::last_upload::{Occasion, STATUS_WAIT};
use node::{Hub, Node};
use partition::core::Partition;
use peers::node_calls::{NodeCall, Service};
use procedures::OperationError;
use runtime::tasks::Supervisor;
use tokio::time::timeout;

use super::flush::Flusher;
use super::is_in_use;

const CALL: NodeCall<(), ()> = NodeCall::protobuf(Service::KeepsRunning);
const NODE_WAIT: Duration = Duration::from_secs(1);
/// The lower bound of the wait for the upload, which is otherwise `node.drain_timeout`.
const UPLOAD_WAIT_MIN: Duration = Duration::from_secs(10);
/// How long the store has to show that it still holds the backup.
const CHECK_WAIT: Duration = Duration::from_secs(5);
const CATALOG_WAIT: Duration = Duration::from_secs(2);

/// Tells stopping nodes that this one keeps running, for as long as the tasks of `until_drain` run.
pub fn spawn(node: &Arc<Node>, until_drain: &Supervisor) {
    until_drain.spawn("shutdown calls", node, |node, _| async move {
        CALL.serve(node.gateway(), |()| std::future::ready(Some(()))).await;
    });
}

fn upload_wait(node: &Node) -> Duration {
    node.config().node.drain_timeout.max(UPLOAD_WAIT_MIN)
}

/// The longest time that the last upload adds to a shutdown.
pub fn wait_max(node: &Node) -> Duration {
    if is_in_use(&node.catalog().last_accepted_layout()) {
        NODE_WAIT + upload_wait(node) + 2 * STATUS_WAIT + CHECK_WAIT + CATALOG_WAIT
    } else {
        Duration::ZERO
    }
}

/// Whether the replicas on the `running` nodes can elect a leader.
fn has_quorum(replicas: &[ReplicaView], running: &BTreeSet<NodeId>) -> bool {
    let remaining = Vec::from_iter(replicas.iter().filter(|it| running.contains(&it.node)));
    remaining.len() > replicas.len() / 2 && remaining.iter().any(|it| !it.is_witness())
}

impl Flusher {
    /// The hubs whose uploads end when this node stops.
    pub fn hubs_stopping_here(&self) -> BoxFuture<'_, Vec<HubView>> {
        Box::pin(async move {
            let (node, layout) = (&self.node, self.node.catalog().last_accepted_layout());
            let has_backup = |it: &HubView| it.deleted.is_none() && it.drill == 0 && it.backup.is_enabled();
            if !node.gateway().is_clustered() {
                let current = timeout(NODE_WAIT, node.catalog().hubs()).await.ok().and_then(Result::ok);
                return current
                    .unwrap_or_else(|| layout.hubs.clone())
                    .into_iter()
                    .filter(has_backup)
                    .collect();
            }
            let mut hubs = Vec::from_iter(layout.hubs.iter().filter(|it| has_backup(it)).cloned());
            if !hubs.is_empty() {
                let (me, running) = (node.gateway().me(), self.running_peers().await);
                let own = layout.placements.iter().filter(|it| it.replicas.iter().any(|it| it.node == me));
                let ending = BTreeSet::from_iter(
                    own.filter(|it| !has_quorum(&it.replicas, &running)).map(|it| it.hub),
                );
                hubs.retain(|it| ending.contains(&it.id));
            }
            hubs
        })
    }

    async fn running_peers(&self) -> BTreeSet<NodeId> {
        let peers = Vec::from_iter(self.node.detector().connected());
        let calls =
            Vec::from_iter(peers.iter().map(|it| CALL.call(self.node.gateway(), *it, &(), NODE_WAIT)));
        let replies = join_all(calls).await;
        peers.into_iter().zip(replies).filter_map(|(peer, reply)| reply.map(|()| peer)).collect()
    }

    /// Checks that the store has what this node's replicas record as uploaded. It needs no quorum, and writes nothing.
    async fn check_stored(&self, view: &HubView, hub: &Hub) -> Result<(), OperationError> {
        let archive = &self.stores.archive_of(view)?;
        let check = |partition: PartitionId| async move {
            let local = hub.visit(partition, Partition::maintenance_status).await.ok();
            let state =
                local.map(|it| it.state).filter(|it| it.is_archiving() && it.config.archive == archive.id);
            if let Some(state) = state {
                chain::check(archive, partition.0, &state.progress).await?;
            }
            Ok::<_, OperationError>(())
        };
        try_join_all(Vec::from_iter(hub.partition_ids().map(check))).await.map(drop)
    }

    /// Uploads the rest of these hubs' logs, and returns what their backups still lack. No client may be connected.
    pub fn upload_before_stop<'a>(&'a self, hubs: &'a [HubView]) -> BoxFuture<'a, Vec<IncompleteBackup>> {
        Box::pin(async move {
            let upload = |view: &'a HubView| async move {
                let hub = self.node.hub_registry().by_id(view.id)?;
                if let Err(incomplete) = hub.upload_rest(view, upload_wait(&self.node), Occasion::Stop).await
                {
                    return Some(incomplete);
                }
                let cause = match timeout(CHECK_WAIT, Box::pin(self.check_stored(view, &hub))).await {
                    Ok(checked) => checked.err()?.to_string(),
                    Err(_) => format!("the store did not respond within {CHECK_WAIT:?}"),
                };
                Some(IncompleteBackup::unconfirmed(view, cause))
            };
            let incomplete = join_all(Vec::from_iter(hubs.iter().map(upload))).await;
            // The background tasks batch both, and are about to be cancelled.
            let catalog = timeout(CATALOG_WAIT, Box::pin(self.publisher.publish_catalog(None)));
            drop(join(catalog, self.frontiers.save_marks_everywhere()).await);
            incomplete.into_iter().flatten().collect()
        })
    }
}
