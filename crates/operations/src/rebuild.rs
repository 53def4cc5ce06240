//! Decides when a node that has joined or rejoined holds its replicas.
//!
//! An empty node serves at once by forwarding requests, but adds nothing to any quorum. Kubernetes must not count it
//! when it decides whether another pod may stop.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use engine::catalog::{CATALOG, PlacementView};
use engine::id::NodeId;
use futures_util::future::BoxFuture;
use node::Node;
use node::catalog::layout::Layout;
use node::replicas::inspector::VotersOf;

use crate::admin::nodes::check_removal_safe;
use crate::unattended::is_replaced;

const VOTERS_WAIT: Duration = Duration::from_secs(2);

/// Remembers that the rebuild is complete, so that later replica moves do not take the node out of service.
#[derive(Debug, Default)]
pub struct Rebuild(AtomicBool);

impl Rebuild {
    /// Whether the node has held all its replicas at some time since it started.
    pub fn is_complete<'a>(&'a self, node: &'a Node) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let peers = node.config().bootstrap.peers.len();
            if self.0.load(Ordering::Relaxed) || (peers == 0 && !node.gateway().is_clustered()) {
                return true;
            }
            let layout =
                node.inspector().with_voters(node.layouts().cached(), &VotersOf::All, VOTERS_WAIT).await;
            let is_complete = is_rebuilt(&layout, node.gateway().me(), peers);
            self.0.fetch_or(is_complete, Ordering::Relaxed);
            is_complete
        })
    }
}

/// `peers` is the length of `bootstrap.peers`.
fn is_rebuilt(layout: &Layout, me: NodeId, peers: usize) -> bool {
    let Some(own) = layout.node(me) else { return false };
    let is_pending = |placement: &PlacementView| {
        let voters = layout.voters.get(&(placement.hub, placement.partition));
        match placement.replicas.iter().find(|it| it.node == me) {
            // Unknown voters do not count: one partition without a leader would keep every restarted node unready.
            Some(own) => voters.is_some_and(|voters| !voters.contains(&own.replica)),
            // A new or recovered catalog is about to grow.
            None => placement.hub == CATALOG && placement.replicas.len() < 3 && peers >= 3,
        }
    };
    let mut predecessors =
        layout.nodes.iter().filter(|it| it.address == own.address && is_replaced(layout, it));
    predecessors.all(|old| check_removal_safe(layout, old, true).is_ok())
        && !layout.placements.iter().any(is_pending)
}

#[cfg(test)]
mod tests {
    use engine::catalog::{NodeState, NodeView, ReplicaView};
    use engine::id::PartitionId;

    use super::*;

    #[test]
    fn a_rejoined_node_is_rebuilt_once_it_votes_in_place_of_its_predecessor() {
        let mut layout = node::testing::layout::layout();
        layout.nodes.truncate(3);
        layout.placements.truncate(1);
        assert!(!is_rebuilt(&layout, NodeId(4), 3), "the layout is from before the join");
        layout.nodes.push(NodeView { id: NodeId(4), ..layout.nodes[2].clone() });
        layout.nodes[2].name = "n3-replaced-3".to_owned();
        layout.nodes[2].state = NodeState::Draining;
        let mut check = |placed: &[u64], voters: Option<&[u64]>| {
            layout.placements[0].replicas =
                placed.iter().map(|id| ReplicaView { replica: *id, node: NodeId(*id) }).collect();
            layout.voters = voters.into_iter().map(|it| ((CATALOG, PartitionId(0)), it.to_vec())).collect();
            is_rebuilt(&layout, NodeId(4), 3)
        };
        assert!(!check(&[1, 2, 3], Some(&[1, 2, 3])), "nothing has moved");
        assert!(!check(&[1, 2, 4], Some(&[1, 2])), "it is a learner");
        assert!(!check(&[1, 2, 4], Some(&[1, 2, 3, 4])), "the old voter still counts");
        assert!(!check(&[1, 2, 4], None), "the voters are unknown");
        assert!(!check(&[1], Some(&[1])), "the catalog has yet to grow");
        assert!(check(&[1, 2, 4], Some(&[1, 2, 4])));
    }
}
