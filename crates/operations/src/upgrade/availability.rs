//! Gathers the input of [`control::availability`] for the restart of a node.

use control::Layout;
use control::availability::{Availability, InstanceSet, volatile_hubs};
use engine::catalog::SetReplication;
use engine::catalog::upgrade::Upgrade;
use engine::id::NodeId;
use node::Node;
use partition::messages::Unavailable;
use procedures::OperationError;
use runtime::observe::codes;

use crate::hosting::Hosts;

/// An `upgrade` leaves out single instances that it cannot move. They were accepted when it started.
pub(super) async fn gather(
    node: &Node,
    layout: &Layout,
    upgrade: Option<&Upgrade>,
) -> Result<Availability, Unavailable> {
    let (mut services, fixed) = instance_sets(node).await?;
    if upgrade.is_none() {
        services.extend(fixed);
    }
    let volatile = volatile_hubs(layout, node.gateway().me());
    let mut voters = Box::pin(node.inspector().voter_sets(layout)).await;
    // To accept the loss of a hub is to accept its outage.
    voters.retain(|set| {
        set.is_redundant()
            || !volatile.iter().any(|it| set.group.starts_with(&format!("partition {}/", it.name)))
    });
    Ok(Availability { voters, services, volatile })
}

/// The services that can stay available while nodes restart in turn, and those that cannot.
pub(super) async fn instance_sets(node: &Node) -> Result<(Vec<InstanceSet>, Vec<InstanceSet>), Unavailable> {
    let services = node.catalog().services().await?;
    let hosts = Hosts::survey(node, &services).await;
    let (mut available, mut fixed) = (Vec::new(), Vec::new());
    for service in &services {
        let set = hosts.instance_set(service);
        if set.size > 1 || hosts.eligible(service, &services).len() > 1 {
            available.push(set);
        } else if !set.ready.is_empty() {
            fixed.push(set);
        }
    }
    Ok((available, fixed))
}

/// Describes the data that restarting `nodes` in turn would erase, and fails unless that is accepted.
pub(super) fn check_erasure(
    node: &Node,
    layout: &Layout,
    nodes: &[NodeId],
    is_accepted: bool,
) -> Result<Option<String>, OperationError> {
    let mut hubs = volatile_hubs(layout, node.gateway().me());
    hubs.retain(|hub| nodes.iter().any(|it| hub.nodes.contains(it)));
    if hubs.is_empty() {
        return Ok(None);
    }
    let names: Vec<String> = hubs.iter().map(|it| format!("volatile hub {}", it.name)).collect();
    let risk = format!("restarting the nodes erases {}", names.join(" and "));
    if is_accepted { Ok(Some(risk)) } else { Err(OperationError::Coded(&codes::STOP_ERASES_HUB, risk)) }
}

/// Keeps a volatile hub from becoming one that the upgrade in progress would erase without having asked.
pub async fn check_replication(node: &Node, change: &SetReplication) -> Result<(), OperationError> {
    let hubs = node.catalog().hubs().await?;
    if change.target >= 3
        || !hubs.iter().any(|it| it.name == change.name && it.volatile && it.replicas_target >= 3)
    {
        return Ok(());
    }
    let upgrades = node.catalog().upgrades().await?;
    upgrades.iter().find(|it| it.is_cluster() && it.is_active()).map_or(Ok(()), |it| {
        let detail = format!(
            "with fewer than three replicas, upgrade {} would erase volatile hub {}",
            it.id, change.name
        );
        Err(OperationError::Coded(&codes::UPGRADE_IN_PROGRESS, detail))
    })
}
