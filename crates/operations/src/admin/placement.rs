//! Validates the placement constraints and replication settings of a task hub.

use std::collections::BTreeSet;

use api::{HubPlacement, HubReplication, NewHub};
use engine::catalog::placement::obstacle_to;
use engine::catalog::{HubView, PlacementPolicy, REPLICAS_MIN, REPLICAS_TARGET};
use node::catalog::layout::Layout;

use super::AdminError;
use super::convert::survive_of;

/// Converts constraints without validating them.
pub fn to_policy(constraints: &HubPlacement) -> PlacementPolicy {
    PlacementPolicy {
        required: constraints.required_domains.clone(),
        invalid: constraints.invalid_domains.clone(),
        preferred_leader: constraints.preferred_leader_domain.clone(),
    }
}

/// Converts a policy to its API form. `None` if it has no constraints.
pub fn from_policy(policy: &PlacementPolicy) -> Option<HubPlacement> {
    (policy != PlacementPolicy::ANYWHERE).then(|| HubPlacement {
        required_domains: policy.required.clone(),
        invalid_domains: policy.invalid.clone(),
        preferred_leader_domain: policy.preferred_leader.clone(),
    })
}

/// Converts constraints and checks that they are well-formed.
pub fn parse_policy(constraints: &HubPlacement) -> Result<PlacementPolicy, AdminError> {
    let policy = to_policy(constraints);
    policy.complaint().map_or(Ok(policy), |why| Err(AdminError::PlacementRejected(why)))
}

/// Validates the constraints of a new hub.
pub fn check_new_policy(constraints: &HubPlacement, layout: &Layout) -> Result<(), AdminError> {
    mistyped(layout, &parse_policy(constraints)?)
        .map_or(Ok(()), |why| Err(AdminError::PlacementRejected(why)))
}

/// Reports a domain without nodes. A mistyped exclusion would otherwise exclude nothing.
fn mistyped(layout: &Layout, policy: &PlacementPolicy) -> Option<String> {
    policy.empty_domain(&layout.nodes).map(|domain| format!("no node is in {domain}"))
}

/// Why changing a hub's placement policy is unsafe, if it is.
pub fn policy_blocker(layout: &Layout, hub: &HubView, policy: &PlacementPolicy) -> Option<String> {
    if policy == PlacementPolicy::ANYWHERE {
        return None;
    }
    let wanted = HubView { placement: policy.clone(), ..hub.clone() };
    mistyped(layout, policy).or_else(|| change_blocker(layout, hub, &wanted))
}

/// Why changing `hub` to `wanted` is unsafe, if it is.
pub fn change_blocker(layout: &Layout, hub: &HubView, wanted: &HubView) -> Option<String> {
    obstacle_to(layout.cluster(&BTreeSet::new()), hub, wanted)
}

/// Returns the hub as it would be after the change.
pub fn with_replication(change: HubReplication, hub: &HubView) -> Result<HubView, AdminError> {
    let replicas_target = change.replicas.unwrap_or(hub.replicas_target);
    validate_replicas(&hub.name, replicas_target, change.replicas_min).map_err(AdminError::InvalidRequest)?;
    // With one replica the minimum of 1 was forced, so restore the default.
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

fn validate_replicas(name: &str, target: u32, min: Option<u32>) -> Result<(), String> {
    match min {
        _ if !(1..=9).contains(&target) => Err(format!("replicas of {name} must be 1 to 9")),
        Some(min) if !(1..=target).contains(&min) => {
            Err(format!("replicas_min of {name} is {min}, but must be 1 to its {target} replicas"))
        }
        Some(_) | None => Ok(()),
    }
}
