//! Checks that every node of the cluster is either a survivor or declared dead, exactly once.

use std::collections::BTreeMap;

use control::Layout;
use engine::id::NodeId;
use peers::Refusal;
use peers::credentials::ClusterId;
use runtime::observe::codes;

use super::{DeadNode, Report};

fn mismatch(text: String) -> Refusal {
    Refusal::new(&codes::NODES_UNACCOUNTED, text)
}

/// The cluster of which the reports are distinct nodes.
pub(super) fn cluster(reports: &[Report]) -> Result<ClusterId, Refusal> {
    for (at, report) in reports.iter().enumerate() {
        let Report { name, cluster, node, .. } = report;
        if let Some(other) = reports[..at].iter().find(|other| other.cluster != *cluster) {
            return Err(mismatch(format!("{:?} and {name:?} belong to different clusters", other.name)));
        }
        if reports[..at].iter().any(|other| other.node == *node) {
            return Err(mismatch(format!("node {name:?} is given twice; keep only its newest copy")));
        }
    }
    let cluster = reports.first().and_then(|first| ClusterId::parse(&first.cluster));
    cluster.ok_or_else(|| mismatch("no survivor is given".to_owned()))
}

/// Resolves the `declared` names, which must be exactly the nodes without a report.
pub(super) fn dead(
    layout: &Layout,
    reports: &[Report],
    declared: &[String],
) -> Result<Vec<DeadNode>, Refusal> {
    // A node may know the address of a peer that joined after its last layout.
    let unnamed =
        reports.iter().flat_map(|it| &it.peers).filter(|(id, _)| **id > layout.cluster_settings.last_node);
    let nodes = unnamed.map(|(id, address)| (*id, id.to_string(), address.clone()));
    let nodes = nodes.chain(layout.nodes.iter().map(|it| (it.id.0, it.name.clone(), it.address.clone())));
    let mut others: BTreeMap<u64, DeadNode> =
        nodes.map(|(node, name, address)| (node, DeadNode { node, name, address })).collect();
    let all = Vec::from_iter(others.values().map(|it| it.name.as_str())).join(", ");
    for Report { node, name, .. } in reports {
        if layout.node(NodeId(*node)).is_none() {
            return Err(mismatch(format!(
                "node {name:?} was removed or never finished joining; leave it out"
            )));
        }
        if declared.contains(name) {
            return Err(mismatch(format!("node {name:?} is both inspected and declared dead")));
        }
        others.remove(node);
    }
    if let Some(name) = declared.iter().find(|name| others.values().all(|it| it.name != **name)) {
        return Err(mismatch(format!("the cluster has no node {name:?}; its nodes are {all}")));
    }
    let missing =
        Vec::from_iter(others.values().filter(|it| !declared.contains(&it.name)).map(|it| it.name.as_str()));
    if !missing.is_empty() {
        return Err(mismatch(format!("neither inspected nor declared dead: {}", missing.join(", "))));
    }
    Ok(others.into_values().collect())
}
