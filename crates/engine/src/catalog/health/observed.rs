//! Lists all health subjects, with findings derived on demand from the cluster layout.
//!
//! Node-local conditions, such as a full disk, arrive as reports instead.

use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Health, Kind, Subject};
use crate::catalog::placement::{Cluster, Requirements, loads, warnings};
use crate::catalog::{HubView, NodeView, PlacementView, hubs_by_id};
use crate::id::{HubId, NodeId, PartitionId};

/// The findings for each subject. The placements in `cluster` list voters only. `led` holds the groups with a leader.
pub fn observed(
    cluster: Cluster<'_>,
    led: &BTreeSet<(HubId, PartitionId)>,
) -> BTreeMap<Subject, Vec<Finding>> {
    let is_alone = cluster.nodes.len() <= 1;
    let alone = || {
        Finding::own(
            "nodes",
            Health::Warning,
            "single node: the service is unavailable while it is down".to_owned(),
        )
    };
    let mut found = BTreeMap::from([(Kind::Cluster.into(), Vec::from_iter(is_alone.then(alone)))]);
    let loads = loads(cluster.placements);
    for node in cluster.nodes {
        found.insert(
            Kind::Node(node.id).into(),
            of_node(cluster, node, loads.get(&node.id).copied().unwrap_or(0)),
        );
    }
    let hubs = hubs_by_id(cluster.hubs);
    for placement in cluster.placements {
        let hub = hubs.get(&placement.hub).copied();
        if hub.is_some_and(|hub| hub.deleted.is_some()) {
            continue;
        }
        found.extend(hub.map(|hub| (Kind::Hub(hub.id).into(), Vec::new())));
        let mut findings = if is_alone { Vec::new() } else { of_replicas(cluster, hub, placement) };
        if !led.contains(&(placement.hub, placement.partition)) {
            findings.push(Finding::own("leader", Health::Error, "no leader".to_owned()));
        }
        found.insert(Kind::Partition(placement.hub, placement.partition).into(), findings);
    }
    found
}

fn of_node(cluster: Cluster<'_>, node: &NodeView, held: u32) -> Vec<Finding> {
    let mut findings = Vec::new();
    if cluster.absent.is_silent(node.id) {
        let has_failed = cluster.absent.failed.contains(&node.id);
        let message = if has_failed {
            "its WAL has failed (OL-S001) or stalled (OL-S016)"
        } else {
            "unreachable from all other nodes"
        };
        findings.push(Finding::own("silence", Health::Error, message.to_owned()));
    }
    if cluster.absent.slow.contains(&node.id) {
        findings.push(Finding::own("disk", Health::Warning, "its disk is slow (OL-S008)".to_owned()));
    }
    if cluster.absent.slow_links.contains(&node.id) {
        findings.push(Finding::own("links", Health::Warning, "its links are slow (OL-5004)".to_owned()));
    }
    if node.is_over_capacity(held) {
        let message = format!("it holds {held} replicas, which exceeds its capacity");
        findings.push(Finding::own("capacity", Health::Warning, message));
    } else if node.unreserved_capacity().is_some_and(|limit| held > limit) {
        let detail = format!("it holds {held} replicas, which uses its failover reserve");
        findings.push(Finding::own("capacity", Health::Warning, detail));
    }
    findings
}

/// `hub`: none for the catalog.
fn of_replicas(cluster: Cluster<'_>, hub: Option<&HubView>, placement: &PlacementView) -> Vec<Finding> {
    let on: Vec<NodeId> = placement.replicas.iter().map(|replica| replica.node).collect();
    let (reachable, all) = (on.iter().filter(|node| !cluster.absent.is_silent(**node)).count(), on.len());
    let requirements = hub.map(Requirements::of);
    let lacks = requirements
        .or_else(|| Requirements::of_seeds(cluster.hubs))
        .into_iter()
        .flat_map(|requirements| warnings(cluster.nodes, &on, requirements));
    let mut findings: Vec<_> =
        lacks.map(|it| Finding::own("placement", Health::Warning, it.to_string())).collect();
    if reachable < all {
        let (health, means) = if reachable <= all / 2 {
            (Health::Error, ": no quorum")
        } else if requirements.is_some_and(|requirements| reachable < requirements.min) {
            (Health::Error, ": below the minimum")
        } else {
            (Health::Warning, "")
        };
        findings.push(Finding::own("replicas", health, format!("{reachable} of {all} are reachable{means}")));
    }
    findings
}
