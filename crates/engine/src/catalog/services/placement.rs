//! Chooses the nodes that run a service.
//!
//! Instances are spread over sites, then fault domains from the outside in, then upgrade domains. A running instance
//! moves only if its node becomes ineligible, it keeps failing there or the spread improves, never to balance load.

use super::Service;
use crate::catalog::placement::Level;
use crate::catalog::{NodeState, NodeView};

/// What the catalog leader knows about a node's ability to host a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostState {
    /// It responds and has hosting enabled.
    Available,
    /// It keeps its instances but receives no new ones.
    Unresponsive,
    /// The service keeps failing there, so it is chosen only if there are too few other nodes.
    Failing,
    /// Hosting is disabled, the service does not fit, or it has been unresponsive for too long.
    Unavailable,
}

/// A node as a candidate for instances.
#[derive(Debug, Clone, Copy)]
pub struct Host<'a> {
    /// Its location and labels.
    pub node: &'a NodeView,
    /// Whether it can run processes.
    pub state: HostState,
    /// Instances of all services assigned to it.
    pub load: usize,
}

/// Why the catalog's description of a node excludes it, if it does.
pub fn exclusion(service: &Service, node: &NodeView) -> Option<&'static str> {
    if node.state != NodeState::Active {
        Some("is draining")
    } else if node.witness {
        Some("is a witness")
    } else {
        let matches = service.labels.iter().all(|(name, value)| node.labels.get(name) == Some(value));
        (!matches).then_some("lacks a required label")
    }
}

/// The ids of the nodes that should run the service, in ascending order. Fewer than desired if too few are eligible.
pub fn choose(service: &Service, hosts: &[Host<'_>]) -> Vec<u64> {
    let is_assigned = |host: &Host<'_>| service.version_on(host.node.id).is_some();
    let is_allowed = |host: &Host<'_>| service.deleted.is_none() && exclusion(service, host.node).is_none();
    let is_eligible = |host: &Host<'_>| {
        let is_up = host.state == HostState::Available
            || (host.state == HostState::Unresponsive && is_assigned(host));
        is_up && is_allowed(host)
    };
    let mut chosen: Vec<Host<'_>> = hosts.iter().copied().filter(is_eligible).collect();
    if let Some(count) = usize::try_from(service.instances).ok().filter(|count| *count < chosen.len()) {
        chosen.sort_by_key(|it| (!is_assigned(it), it.state != HostState::Available, it.load, it.node.id));
        let kept: Vec<Host<'_>> = chosen.iter().copied().filter(is_assigned).collect();
        let (spread, overlap) = spread_over(chosen, count);
        // The greedy search may find a different choice that is no better.
        let (kept, kept_overlap) = spread_over(kept, count);
        chosen = if kept.len() == count && kept_overlap <= overlap { kept } else { spread };
    }
    let mut failing = hosts.to_vec();
    failing.retain(|host| host.state == HostState::Failing && is_allowed(host));
    failing.sort_by_key(|it| (!is_assigned(it), it.node.id));
    failing.truncate(usize::try_from(service.instances).unwrap_or(usize::MAX) - chosen.len());
    chosen.extend(failing);
    let mut nodes: Vec<u64> = chosen.iter().map(|host| host.node.id.0).collect();
    nodes.sort_unstable();
    nodes
}

/// Pairs of instances that share a site, region, zone, rack, whole fault domain and upgrade domain.
type Overlap = [usize; 6];

fn domains(node: &NodeView) -> [&str; 6] {
    let [region, zone, rack] = [1, 2, 3].map(|depth| Level::Domain(depth).domain(node));
    [node.site.as_str(), region, zone, rack, node.fault_domain.as_str(), node.upgrade_domain.as_str()]
}

/// Repeatedly picks the candidate that overlaps least with those picked. Earlier candidates win ties.
fn spread_over(candidates: Vec<Host<'_>>, count: usize) -> (Vec<Host<'_>>, Overlap) {
    let mut open: Vec<_> = candidates.into_iter().map(|host| (host, Overlap::default())).collect();
    let (mut picked, mut total) = (Vec::new(), Overlap::default());
    while picked.len() < count {
        let best = open.iter().enumerate().min_by_key(|(_, (_, overlap))| *overlap).map(|(index, _)| index);
        let Some(best) = best else { break };
        let (host, added) = open.remove(best);
        total.iter_mut().zip(added).for_each(|(sum, pairs)| *sum += pairs);
        for (other, overlap) in &mut open {
            let levels = domains(host.node).into_iter().zip(domains(other.node));
            overlap
                .iter_mut()
                .zip(levels)
                .for_each(|(pairs, (ours, theirs))| *pairs += usize::from(ours == theirs));
        }
        picked.push(host);
    }
    (picked, total)
}
