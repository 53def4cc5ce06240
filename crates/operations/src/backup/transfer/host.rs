//! Gives the steps of imports and resizes access to a running node, and to the hubs of the others.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::HubView;
use engine::catalog::backup::Transfer;
use engine::id::{HubId, NodeId, PartitionId};
use engine::partition::command::{Command, RaiseEpoch};
use engine::partition::effect::Reply;
use futures_util::future::{join_all, try_join_all};
use node::queued::WriteStatus;
use node::{Hub, Node};
use partition::messages::Unavailable;
use peers::node_calls::{NodeCall, Service};
use procedures::OperationError;
use procedures::transfer::TransferHost;
use runtime::tasks::Supervisor;

use super::refused;
use crate::backup::{DescriptorUpload, JobHost};

/// Opens the hub that has this name. Answers whether the node may hold queued writes for it.
const CALL: NodeCall<String, bool> = NodeCall::json(Service::TransferredHub);
const NODE_WAIT: Duration = Duration::from_secs(5);

pub(super) fn spawn(node: &Arc<Node>, tasks: &Supervisor) {
    tasks.spawn("transferred hubs", node, |node, _| async move {
        let node = &node;
        let answer = move |name: String| async move {
            let (view, _) = Box::pin(node.hubs().current(&name)).await.ok()?;
            let waits = |(_, write, status): &(_, node::queued::Write, _)| {
                write.hub == view.id.0 && !matches!(status, WriteStatus::Ended(_))
            };
            Some(node.queued().list().iter().any(waits) || node.queued().fault().is_some())
        };
        CALL.serve(node.gateway(), answer).await;
    });
}

/// The answer of each node, by name.
async fn call_all(node: &Node, hub: &str) -> Result<Vec<(String, Option<bool>)>, Unavailable> {
    let layout = Box::pin(node.layouts().read()).await?;
    let mut nodes: Vec<(NodeId, String)> = layout.nodes.into_iter().map(|it| (it.id, it.name)).collect();
    if nodes.is_empty() {
        nodes.push((node.gateway().me(), "local".to_owned()));
    }
    let calls = Vec::from_iter(
        nodes.iter().map(|(id, _)| CALL.call(node.gateway(), *id, &hub.to_owned(), NODE_WAIT)),
    );
    Ok(nodes.into_iter().map(|it| it.1).zip(join_all(calls).await).collect())
}

/// A queued write is acknowledged but in no log, and is addressed to a partition of the old hub.
pub(super) async fn check_queues(node: &Node, hub: &HubView) -> Result<(), OperationError> {
    match call_all(node, &hub.name).await?.into_iter().find(|it| it.1 != Some(false)) {
        None => Ok(()),
        Some((name, None)) => Err(refused(format!(
            "node {name} does not respond, and may hold queued writes; bring it back or remove it"
        ))),
        Some((name, Some(_))) => {
            Err(refused(format!("node {name} has queued writes for the hub; see `outlast node queued`")))
        }
    }
}

impl JobHost {
    async fn hub_by_id(&self, id: HubId) -> Result<Arc<Hub>, Unavailable> {
        if let Some(hub) = self.node.hub_registry().by_id(id) {
            return Ok(hub);
        }
        // This node may not have opened it yet.
        let view =
            self.node.catalog().hubs().await?.into_iter().find(|it| it.id == id && it.deleted.is_none());
        let view = view.ok_or_else(|| Unavailable::Halted("the task hub was deleted".to_owned()))?;
        let opened = Box::pin(self.node.hubs().current(&view.name)).await;
        opened.ok().map(|it| it.1).filter(|it| it.id() == id).ok_or(Unavailable::NotLeading)
    }
}

impl TransferHost for JobHost {
    async fn submit(
        &self,
        hub: HubId,
        partition: PartitionId,
        command: Command,
    ) -> Result<Reply, Unavailable> {
        Box::pin(self.hub_by_id(hub).await?.submit_to_partition(partition, command)).await
    }

    async fn count_instances(&self, hub: HubId, partition: PartitionId) -> Result<u64, Unavailable> {
        Ok(self.hub_by_id(hub).await?.counts(partition).await?.by_status.values().sum())
    }

    async fn start(&self, job: &Transfer) -> Result<(), OperationError> {
        // A node that does not answer follows the catalog when it is back.
        call_all(&self.node, &job.name).await?;
        let (view, hub) = self.node.hubs().current(&job.name).await?;
        if let Some(lease) = self.node.catalog().leases().await?.into_iter().find(|it| it.hub == job.id) {
            // A refusal means that a later move has arrived first.
            let raise = Command::RaiseEpoch(RaiseEpoch {
                lease: lease.epoch,
                owner: lease.owner,
                app: lease.app,
                ..RaiseEpoch::default()
            });
            try_join_all(Vec::from_iter(
                hub.partition_ids().map(|it| hub.submit_to_partition(it, raise.clone())),
            ))
            .await?;
        }
        if view.backup.is_enabled() {
            Box::pin(self.publisher.start_backup(&view, &hub, DescriptorUpload::Attempted)).await?;
        }
        Ok(())
    }
}
