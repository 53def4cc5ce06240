//! Safety checks for draining and removing nodes.

use std::collections::BTreeSet;

use engine::catalog::placement::{blocked_by, weakened_by};
use engine::catalog::{NodeView, PlacementView};
use node::catalog::layout::Layout;

use super::lookup::{describe_hub, hub_name};

/// Maximum number of Raft groups listed in a message.
const REASONS_MAX: usize = 3;

/// Why a node cannot be drained safely. `example` describes the first affected partition.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DrainBlocker {
    /// Replicas have no eligible node to move to.
    #[error("{count} replicas could not leave {node}, such as {example}")]
    NoDestination { node: String, count: usize, example: String },
    /// Partitions that meet their fault-tolerance goal would no longer meet it.
    #[error("without {node}, {count} partitions would miss their fault-tolerance goal, such as {example}")]
    LowersTolerance { node: String, count: usize, example: String },
}

/// Why a node cannot be removed yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RemovalBlocker {
    /// Replicas of these Raft groups are placed on the node.
    #[error("{} replicas are placed on {node}: {}", groups.len(), abbreviate(groups))]
    HostsReplicas { node: String, groups: Vec<String> },
    /// A Raft group has a voter that is no longer placed, or its voters are unknown.
    #[error("{group} may still have a voter on {node}: its leader has not confirmed the removal")]
    MayHostVoter { node: String, group: String },
    /// Removal would lose queued writes.
    #[error("{count} writes are queued on {node} and not sent yet")]
    QueuedWrites { node: String, count: u32 },
    /// The node is unresponsive, so it may hold queued writes.
    #[error("{node} has not reported whether it has queued writes")]
    QueueUnknown { node: String },
}

fn abbreviate(groups: &[String]) -> String {
    let first: Vec<&str> = groups.iter().take(REASONS_MAX).map(String::as_str).collect();
    first.join(", ") + if groups.len() > REASONS_MAX { " and others" } else { "" }
}

/// Checks that every replica on the node has a destination and that no partition loses fault tolerance.
pub fn check_drain_safe(layout: &Layout, view: &NodeView) -> Result<(), DrainBlocker> {
    let changing = BTreeSet::new();
    let (cluster, node) = (layout.cluster(&changing), view.name.clone());
    let blocked = blocked_by(cluster, view.id);
    if let Some(first) = blocked.first() {
        let hub = describe_hub(hub_name(layout, first.hub));
        let example = format!("partition {} of {hub}: {}", first.partition, first.why);
        return Err(DrainBlocker::NoDestination { node, count: blocked.len(), example });
    }
    let weakened = weakened_by(cluster, view.id);
    let Some((hub, partition, warning)) = weakened.first() else { return Ok(()) };
    let example = format!("partition {partition} of {}: {warning}", describe_hub(hub_name(layout, *hub)));
    Err(DrainBlocker::LowersTolerance { node, count: weakened.len(), example })
}

/// Checks that nothing depends on the node. `force` ignores queued writes, but never replicas or voters.
pub fn check_removal_safe(layout: &Layout, view: &NodeView, force: bool) -> Result<(), RemovalBlocker> {
    let node = view.name.clone();
    let hosts = |placement: &&PlacementView| placement.replicas.iter().any(|it| it.node == view.id);
    let groups: Vec<String> = layout.placements.iter().filter(hosts).map(|it| group(layout, it)).collect();
    if !groups.is_empty() {
        return Err(RemovalBlocker::HostsReplicas { node, groups });
    }
    if let Some(changing) = layout.placements.iter().find(|it| may_have_unplaced_voter(layout, it)) {
        return Err(RemovalBlocker::MayHostVoter { node, group: group(layout, changing) });
    }
    match layout.queued.get(&view.id).copied() {
        _ if force => Ok(()),
        Some(count @ 1..) => Err(RemovalBlocker::QueuedWrites { node, count }),
        // An unresponsive node's last report proves little: a node queues writes exactly when it is cut off.
        Some(0) if !layout.absent.is_silent(view.id) => Ok(()),
        Some(0) | None => Err(RemovalBlocker::QueueUnknown { node }),
    }
}

/// Whether the partition has a voter that is no longer placed, or its voters are unknown. Deleted hubs count
/// too, because they can be undeleted.
fn may_have_unplaced_voter(layout: &Layout, placement: &PlacementView) -> bool {
    let is_placed = |voter: &u64| placement.replicas.iter().any(|replica| replica.replica == *voter);
    let voters = layout.voters.get(&(placement.hub, placement.partition));
    !voters.is_some_and(|voters| voters.iter().all(is_placed))
}

fn group(layout: &Layout, placement: &PlacementView) -> String {
    match hub_name(layout, placement.hub) {
        Some(hub) => format!("{hub}/{}", placement.partition),
        None => "the catalog".to_owned(),
    }
}
