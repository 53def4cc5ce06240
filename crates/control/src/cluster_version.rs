//! Raises the cluster version automatically once every node supports a higher one.
//!
//! The catalog leader uses the versions that its peers report. A disconnected node may be older, so it blocks the raise.

use std::collections::BTreeMap;

use engine::catalog::RaiseClusterVersion;
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::NodeId;

use crate::{Layout, LocalState};

/// The command to propose, if this node leads the catalog and the version can rise.
pub fn next(layout: &Layout, local: &dyn LocalState) -> Option<RaiseClusterVersion> {
    let agreed = layout.cluster_settings.cluster_version();
    if agreed >= CLUSTER_VERSION || !local.leads_catalog() {
        return None;
    }
    let nodes = layout.nodes.iter().map(|node| node.id);
    let to = known_by_all(nodes.clone(), local.node_id(), &local.peer_cluster_versions());
    (to > agreed).then(|| RaiseClusterVersion { to, nodes: nodes.map(|node| node.0).collect() })
}

/// The highest version that every node supports, or 0 if a node has not reported one.
fn known_by_all(nodes: impl Iterator<Item = NodeId>, me: NodeId, reported: &BTreeMap<NodeId, u32>) -> u32 {
    let others = nodes.filter(|node| *node != me);
    others.map(|node| reported.get(&node).copied().unwrap_or_default()).fold(CLUSTER_VERSION, u32::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disconnected_or_older_node_blocks_the_raise() {
        let known = |reported: &[(u64, u32)]| {
            let reported =
                reported.iter().map(|(node, cluster_version)| (NodeId(*node), *cluster_version)).collect();
            known_by_all([1, 2, 3].map(NodeId).into_iter(), NodeId(1), &reported)
        };
        assert_eq!(known(&[(2, CLUSTER_VERSION), (3, CLUSTER_VERSION)]), CLUSTER_VERSION);
        assert_eq!(
            known(&[(2, CLUSTER_VERSION), (3, CLUSTER_VERSION + 1)]),
            CLUSTER_VERSION,
            "an unsupported version is ignored"
        );
        assert_eq!(known(&[(2, CLUSTER_VERSION), (3, 1)]), 1);
        assert_eq!(known(&[(2, CLUSTER_VERSION)]), 0);
    }
}
