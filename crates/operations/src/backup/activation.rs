//! The steps between founding a lineage and its thaw: counting its voters and starting its backup.

use std::time::Duration;

use engine::catalog::{HubView, NodeState, PlacementPolicy};
use engine::id::PartitionId;
use engine::partition::maintenance::Operation;
use node::catalog::layout::Layout;
use node::replicas::inspector::VotersOf;
use node::{Hub, Node};
use partition::messages::Unavailable;
use procedures::OperationError;

use super::publish::Publisher;

/// How long a leader has to report its voters.
const VOTERS_WAIT: Duration = Duration::from_secs(3);
/// The backup coordinator uploads a descriptor that took longer.
const DESCRIPTOR_WAIT: Duration = Duration::from_secs(3);

/// How many voters each partition needs before its thaw.
#[derive(Debug, Clone, Copy)]
pub(super) enum Voters {
    /// The hub's `replicas_min`.
    Minimum,
    /// That, or as many as the usable nodes allow.
    Placeable,
}

/// Whether a thaw depends on the upload of the new archive's descriptor.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DescriptorUpload {
    Required,
    /// A store outage must not block the thaw.
    Attempted,
    /// The store is known to be unreachable.
    Skipped,
}

/// The number of nodes that can take a new replica now.
pub(super) fn count_usable_nodes(layout: &Layout, policy: &PlacementPolicy) -> usize {
    let usable = layout.nodes.iter().filter(|it| {
        it.state == NodeState::Active
            && layout.absent.bars(it.id).is_none()
            && policy.bars(&it.fault_domain).is_none()
    });
    usable.count()
}

/// The number of partitions with too few voters, including those whose leader does not respond.
pub(super) async fn count_under_replicated(
    node: &Node,
    view: &HubView,
    needed: Voters,
) -> Result<usize, Unavailable> {
    if !node.gateway().is_clustered() {
        return Ok(0);
    }
    let layout =
        Box::pin(node.inspector().layout_with_voters(&VotersOf::Hub(view.name.clone()), VOTERS_WAIT)).await?;
    let needed = match needed {
        Voters::Minimum => view.replicas_min as usize,
        // Placement keeps a single replica in a cluster of two nodes.
        Voters::Placeable if layout.nodes.len() < 3 => 1,
        Voters::Placeable => count_usable_nodes(&layout, &view.placement).min(view.replicas_min as usize),
    };
    let voters = |partition| layout.voters.get(&(view.id, PartitionId(partition))).map_or(0, Vec::len);
    Ok((0..view.partitions).filter(|it| voters(*it) < needed).count())
}

impl Publisher {
    /// Points the partitions at the hub's archive. Call it before the thaw, so that no write misses the backup.
    pub(crate) async fn start_backup(
        &self,
        view: &HubView,
        hub: &Hub,
        upload: DescriptorUpload,
    ) -> Result<(), OperationError> {
        match upload {
            DescriptorUpload::Required => return Box::pin(self.publish_hub(&view.name)).await.map(drop),
            DescriptorUpload::Attempted => {
                drop(tokio::time::timeout(DESCRIPTOR_WAIT, Box::pin(self.describe(view))).await);
            }
            DescriptorUpload::Skipped => {}
        }
        Ok(hub.maintain_all(&Operation::Configure(view.backup.clone())).await?)
    }
}
