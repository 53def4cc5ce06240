//! Validates the placement constraints and replication settings of a task hub.

use std::collections::BTreeSet;

use api::{HubPlacement, HubReplication, NewHub};
use engine::catalog::placement::obstacle_to;
use engine::catalog::{HubView, PlacementPolicy, REPLICAS_MIN, REPLICAS_TARGET};

use super::AdminError;
use super::convert::survive_of;
use crate::node::layout::Layout;

/// Converts constraints without validating them.
pub fn to_policy(constraints: &HubPlacement) -> PlacementPolicy {
    PlacementPolicy {
        required: constraints.required_domains.clone(),
        invalid: constraints.invalid_domains.clone(),
        preferred_leader: constraints.preferred_leader_domain.clone(),
    }
}

/// `None` where nothing is wanted.
pub fn from_policy(policy: &PlacementPolicy) -> Option<HubPlacement> {
    (policy != PlacementPolicy::ANYWHERE).then(|| HubPlacement {
        required_domains: policy.required.clone(),
        invalid_domains: policy.invalid.clone(),
        preferred_leader_domain: policy.preferred_leader.clone(),
    })
}

/// The policy, if it is one.
pub fn parse_policy(constraints: &HubPlacement) -> Result<PlacementPolicy, AdminError> {
    let policy = to_policy(constraints);
    policy.complaint().map_or(Ok(policy), |why| Err(AdminError::PlacementRejected(why)))
}

/// Whether a new hub may begin with it.
pub fn check_new_policy(constraints: &HubPlacement, layout: &Layout) -> Result<(), AdminError> {
    mistyped(layout, &parse_policy(constraints)?)
        .map_or(Ok(()), |why| Err(AdminError::PlacementRejected(why)))
}

/// An invalid domain with a slip in its name would keep the hub off nothing.
fn mistyped(layout: &Layout, policy: &PlacementPolicy) -> Option<String> {
    policy.empty_domain(&layout.nodes).map(|domain| format!("no node is in {domain}"))
}

/// What speaks against another policy for a hub.
pub fn policy_blocker(layout: &Layout, hub: &HubView, policy: &PlacementPolicy) -> Option<String> {
    if policy == PlacementPolicy::ANYWHERE {
        return None;
    }
    let wanted = HubView { placement: policy.clone(), ..hub.clone() };
    mistyped(layout, policy).or_else(|| change_blocker(layout, hub, &wanted))
}

/// What speaks against a hub's becoming as it is wanted.
pub fn change_blocker(layout: &Layout, hub: &HubView, wanted: &HubView) -> Option<String> {
    obstacle_to(layout.cluster(&BTreeSet::new()), hub, wanted)
}

/// What a hub becomes by it.
pub fn with_replication(change: HubReplication, hub: &HubView) -> Result<HubView, AdminError> {
    let replicas_target = change.replicas.unwrap_or(hub.replicas_target);
    validate_replicas(&hub.name, replicas_target, change.replicas_min).map_err(AdminError::InvalidRequest)?;
    // One of one was nobody's choice.
    let before = if hub.replicas_target == 1 { REPLICAS_MIN } else { hub.replicas_min };
    let replicas_min = change.replicas_min.unwrap_or(before.min(replicas_target));
    let survive = change.survive.map_or(hub.survive, survive_of);
    Ok(HubView { survive, replicas_target, replicas_min, ..hub.clone() })
}

/// Validates the replica counts of a new hub.
pub fn check_new_hub_replicas(new: &NewHub) -> Result<(), AdminError> {
    validate_replicas(&new.name, new.replicas.unwrap_or(REPLICAS_TARGET), new.replicas_min)
        .map_err(AdminError::InvalidRequest)
}

/// What is wrong with these numbers of replicas for the hub of this name.
fn validate_replicas(name: &str, target: u32, min: Option<u32>) -> Result<(), String> {
    match min {
        _ if !(1..=9).contains(&target) => Err(format!("replicas of {name} is not 1 to 9")),
        Some(min) if !(1..=target).contains(&min) => {
            Err(format!("replicas_min of {name} is {min}, and has to be 1 to its {target} replicas"))
        }
        Some(_) | None => Ok(()),
    }
}
