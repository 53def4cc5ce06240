//! Validates a fault request and turns it into one effect per node, without I/O.

use std::collections::{BTreeMap, BTreeSet};

use api::{FAULT_SECONDS_MAX, FaultKind, NewFault};
use engine::catalog::{HubView, Lease, PlacementView, ReplicaView};
use engine::id::NodeId;
use node::catalog::layout::Layout;
use node::faults::FaultEffect;

use crate::admin::lookup::find_node;
use crate::admin::replicas::cannot_lead;

/// The cluster as the planning node sees it.
pub(super) struct Cluster<'a> {
    pub(super) layout: &'a Layout,
    pub(super) me: NodeId,
    pub(super) leases: &'a [Lease],
    /// The nodes that run the requested service.
    pub(super) hosts: BTreeSet<NodeId>,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) effects: BTreeMap<NodeId, FaultEffect>,
    /// The nodes whose votes the fault takes away.
    pub(super) impaired: BTreeSet<NodeId>,
    /// A human-readable description of the target.
    pub(super) target: String,
}

/// Checks that the request has the options of its kind and no others. Returns its duration in seconds.
pub(super) fn validate(request: &NewFault) -> Result<u32, String> {
    let kind = request.kind;
    let (required, optional, default): (&[&str], &[&str], u32) = match kind {
        FaultKind::RestartNode => (&["node"], &["for"], 0),
        FaultKind::RestartService => (&["service"], &["node"], 0),
        FaultKind::PauseReplica => (&["hub", "node"], &["partition", "for"], 60),
        FaultKind::MoveLeader => (&["hub"], &["node", "partition", "for"], 60),
        FaultKind::CutLinks => (&["node"], &["peer", "for"], 60),
        FaultKind::BlockArchive => (&[], &["hub", "node", "for"], 60),
        FaultKind::QuorumLoss => (&["hub"], &["partition", "for"], 60),
        FaultKind::PartialDataLoss | FaultKind::FullDataLoss => (&["hub"], &["partition", "for"], 600),
    };
    for (option, is_given) in [
        ("node", !request.nodes.is_empty()),
        ("peer", !request.peers.is_empty()),
        ("hub", request.hub.is_some()),
        ("partition", request.partition.is_some()),
        ("service", request.service.is_some()),
        ("for", request.seconds.is_some()),
    ] {
        if is_given != required.contains(&option) && !optional.contains(&option) {
            return Err(format!("{kind} {} --{option}", if is_given { "does not take" } else { "needs" }));
        }
    }
    let (seconds, min) = (request.seconds.unwrap_or(default), default.min(1));
    if !(min..=FAULT_SECONDS_MAX).contains(&seconds) {
        return Err(format!("{kind} lasts from {min}s to 1h, not {seconds}s"));
    }
    Ok(seconds)
}

impl Cluster<'_> {
    /// The request must be valid.
    pub(super) fn plan(&self, request: &NewFault) -> Result<Plan, String> {
        let (nodes, all) =
            (self.find(&request.nodes)?, BTreeSet::from_iter(self.layout.nodes.iter().map(|it| it.id)));
        let hub = request.hub.as_deref().map(|name| self.hub(name)).transpose()?;
        let or = |default: &BTreeSet<NodeId>| if nodes.is_empty() { default.clone() } else { nodes.clone() };
        let on = |nodes: BTreeSet<NodeId>, effect: FaultEffect, what: &str| Plan {
            target: format!("{what}{}", self.names(&nodes)),
            effects: nodes.into_iter().map(|node| (node, effect.clone())).collect(),
            impaired: BTreeSet::new(),
        };
        match (request.kind, hub) {
            (FaultKind::RestartNode, _) => {
                let mut plan = on(nodes.clone(), FaultEffect::Crash, "");
                if request.seconds.is_some_and(|it| it > 0) {
                    plan.effects.extend(self.sever(&(&all - &nodes), &nodes)?);
                }
                Ok(Plan { impaired: nodes, ..plan })
            }
            (FaultKind::RestartService, _) => {
                let name = request.service.clone().unwrap_or_default();
                if self.hosts.is_empty() || !nodes.is_subset(&self.hosts) {
                    return Err(format!("service {name:?} has no such instance; see `outlast service list`"));
                }
                let first = self.hosts.iter().copied().take(1).collect();
                Ok(on(or(&first), FaultEffect::KillService(name.clone()), &format!("{name} on ")))
            }
            (FaultKind::BlockArchive, Some(hub)) if !hub.backup.is_enabled() => {
                Err(format!("task hub {:?} has no backup to block", hub.name))
            }
            (FaultKind::BlockArchive, _) => {
                let what = format!("{} on ", hub.map_or("all hubs", |it| it.name.as_str()));
                Ok(on(or(&self.responsive(&all)), FaultEffect::BlockArchive(hub.map(|it| it.id.0)), &what))
            }
            (FaultKind::CutLinks, _) => {
                let peers = if request.peers.is_empty() { &all - &nodes } else { self.find(&request.peers)? };
                // This node's side enforces the cut, so that a stop through this node reaches every enforcer.
                let effects = if nodes.contains(&self.me) {
                    self.sever(&nodes, &peers)?
                } else {
                    self.sever(&peers, &nodes)?
                };
                Ok(Plan {
                    effects,
                    target: format!("{} from {}", self.names(&nodes), self.names(&peers)),
                    impaired: nodes,
                })
            }
            (kind, Some(hub)) if hub.volatile && kind != FaultKind::MoveLeader => Err(format!(
                "{:?} is volatile, so a closed replica counts as lost; use restart-node or cut-links",
                hub.name
            )),
            (_, Some(hub)) if all.len() > 1 => self.plan_replicas(request, hub, &nodes),
            (kind, _) => Err(format!("{kind} needs a cluster of several nodes")),
        }
    }

    fn plan_replicas(
        &self,
        request: &NewFault,
        hub: &HubView,
        nodes: &BTreeSet<NodeId>,
    ) -> Result<Plan, String> {
        let (kind, name, mut chosen) = (request.kind, &hub.name, BTreeMap::<NodeId, Vec<u32>>::new());
        if request.partition.is_some_and(|it| it >= hub.partitions) {
            return Err(format!("the partitions of {name:?} are 0 to {}", hub.partitions - 1));
        }
        let is_selected = |it: &&PlacementView| {
            it.hub == hub.id && request.partition.is_none_or(|wanted| wanted == it.partition.0)
        };
        for placement in self.layout.placements.iter().filter(is_selected) {
            for node in self.choose(kind, placement, nodes) {
                chosen.entry(node).or_default().push(placement.partition.0);
            }
        }
        let what = request.partition.map_or_else(|| name.clone(), |it| format!("{name}/{it}"));
        let on: BTreeSet<NodeId> = chosen.keys().copied().collect();
        let moves = kind == FaultKind::MoveLeader;
        if moves && on.is_empty() {
            return Err(format!(
                "no such follower of {what} may lead; leaders stay at the owner site, which `outlast lease handover` changes"
            ));
        }
        if !moves && !nodes.is_subset(&on) {
            return Err(format!("{what} has no replica on {}", self.names(&(nodes - &on))));
        }
        let effect = |partitions| match moves {
            true => FaultEffect::Lead { hub: hub.id.0, partitions },
            false => FaultEffect::Pause { hub: hub.id.0, partitions, is_lost: kind.loses_data() },
        };
        Ok(Plan {
            effects: chosen.into_iter().map(|(node, partitions)| (node, effect(partitions))).collect(),
            target: format!("{what} {} {}", if moves { "to" } else { "on" }, self.names(&on)),
            impaired: if moves { BTreeSet::new() } else { on },
        })
    }

    /// The nodes whose replica of one partition is paused, or becomes the leader.
    fn choose(&self, kind: FaultKind, placement: &PlacementView, named: &BTreeSet<NodeId>) -> Vec<NodeId> {
        let leader = self.layout.leaders.get(&(placement.hub, placement.partition)).copied();
        let mut replicas: Vec<&ReplicaView> = placement.replicas.iter().collect();
        // The leader's loss costs most, and a surviving witness would have no rows.
        replicas.sort_by_key(|it| (Some(it.node) != leader, !it.is_witness()));
        let nodes =
            replicas.into_iter().map(|it| it.node).filter(|it| named.is_empty() || named.contains(it));
        if kind == FaultKind::MoveLeader {
            let lease = self.leases.iter().find(|it| it.hub == placement.hub.0).cloned().unwrap_or_default();
            let may_lead = |id: NodeId| {
                self.layout
                    .node(id)
                    .is_some_and(|it| cannot_lead(self.layout, placement, it, &lease).is_none())
            };
            return nodes.filter(|it| Some(*it) != leader && may_lead(*it)).take(1).collect();
        }
        let spares_some = matches!(kind, FaultKind::QuorumLoss | FaultKind::PartialDataLoss);
        nodes.take(placement.replicas.len().div_ceil(if spares_some { 2 } else { 1 })).collect()
    }

    fn sever(
        &self,
        enforcers: &BTreeSet<NodeId>,
        others: &BTreeSet<NodeId>,
    ) -> Result<BTreeMap<NodeId, FaultEffect>, String> {
        let enforcers = self.responsive(enforcers);
        if enforcers.is_empty() || others.is_empty() || !enforcers.is_disjoint(others) {
            return Err("disconnecting nodes needs running nodes on both sides, and none on both".to_owned());
        }
        let effect = FaultEffect::Sever(others.iter().map(|it| it.0).collect());
        Ok(enforcers.into_iter().map(|node| (node, effect.clone())).collect())
    }

    fn responsive(&self, nodes: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        nodes.iter().copied().filter(|it| !self.layout.absent.is_silent(*it)).collect()
    }

    fn find(&self, names: &[String]) -> Result<BTreeSet<NodeId>, String> {
        let unknown = |why| {
            format!(
                "{why}; the nodes are {}",
                self.names(&self.layout.nodes.iter().map(|it| it.id).collect())
            )
        };
        names.iter().map(|name| find_node(self.layout, name).map(|it| it.id).map_err(unknown)).collect()
    }

    fn hub(&self, name: &str) -> Result<&HubView, String> {
        let found = self.layout.hubs.iter().find(|it| it.name == name && it.deleted.is_none());
        found.ok_or_else(|| format!("there is no task hub {name:?}; name one with --hub"))
    }

    pub(super) fn names(&self, nodes: &BTreeSet<NodeId>) -> String {
        let names: Vec<&str> =
            nodes.iter().filter_map(|it| self.layout.node(*it)).map(|it| it.name.as_str()).collect();
        format!("{:.500}", names.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use engine::id::{HubId, PartitionId};
    use serde_json::{Value, json};

    use super::*;

    /// Planned on n1, while n3 leads partition 0.
    fn effects(request: &Value) -> Result<Vec<(u64, FaultEffect)>, String> {
        let (request, mut layout) = (
            serde_json::from_str::<NewFault>(&request.to_string()).unwrap(),
            node::testing::layout::layout(),
        );
        layout.leaders.insert((HubId(1), PartitionId(0)), NodeId(3));
        validate(&request)?;
        let plan =
            Cluster { layout: &layout, me: NodeId(1), leases: &[], hosts: BTreeSet::new() }.plan(&request)?;
        Ok(plan.effects.into_iter().map(|(node, effect)| (node.0, effect)).collect())
    }

    #[test]
    fn the_contacted_nodes_side_enforces_a_cut() {
        let cut = |node: &str| effects(&json!({ "kind": "cut-links", "nodes": [node] })).unwrap();
        assert_eq!(cut("n1"), [(1, FaultEffect::Sever(vec![2, 3]))]);
        assert_eq!(cut("n3"), [1, 2].map(|node| (node, FaultEffect::Sever(vec![3]))));
    }

    #[test]
    fn a_lost_majority_includes_the_leader_and_only_data_loss_discards_it() {
        for (kind, is_lost) in [("quorum-loss", false), ("partial-data-loss", true)] {
            let planned = effects(&json!({ "kind": kind, "hub": "orders", "partition": 0 })).unwrap();
            assert_eq!(
                planned,
                [1, 3].map(|node| (node, FaultEffect::Pause { hub: 1, partitions: vec![0], is_lost }))
            );
        }
    }

    #[test]
    fn a_request_that_does_not_fit_is_refused_with_the_reason() {
        for (request, reason) in [
            (json!({ "kind": "restart-node", "nodes": ["n2"], "hub": "orders" }), "does not take --hub"),
            (json!({ "kind": "cut-links", "nodes": ["n2"], "seconds": 0 }), "from 1s to 1h"),
            (json!({ "kind": "cut-links", "nodes": ["n2"], "peers": ["n2"] }), "both sides"),
            (json!({ "kind": "quorum-loss", "hub": "orders", "partition": 2 }), "0 to 1"),
            (
                json!({ "kind": "pause-replica", "hub": "orders", "partition": 1, "nodes": ["n2"] }),
                "no replica on n2",
            ),
            (json!({ "kind": "block-archive", "hub": "orders" }), "no backup"),
        ] {
            assert!(effects(&request).unwrap_err().contains(reason), "{request}");
        }
    }
}
