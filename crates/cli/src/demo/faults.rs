//! The kinds of fault, and the choice of their targets.
//!
//! A region or worker fault targets the region that owns the hub. Other faults target the node that leads the most
//! partitions.

use super::places::{Place, regions};

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// A process is killed.
    Node,
    /// A fault domain loses power.
    Domain,
    /// A region loses power.
    Region,
    /// A fault domain is isolated from the network and keeps running.
    Cut,
    /// The owner region's workers die, and its nodes keep running.
    Workers,
}

impl Fault {
    /// Whether packets are dropped, so that peers do not even see connections close.
    pub(super) fn silences(self) -> bool {
        !matches!(self, Self::Node | Self::Workers)
    }

    /// Whether processes end.
    pub(super) fn kills(self) -> bool {
        self != Self::Cut
    }
}

/// The target of a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hit {
    /// Description for the event log.
    pub(super) what: String,
    pub(super) nodes: Vec<usize>,
    /// The region that loses its workers.
    pub(super) region: Option<usize>,
}

/// Chooses among the nodes that are up; `owner` is the region that owns the hub.
pub(super) fn choose(
    fault: Fault,
    places: &[Place],
    up: &[usize],
    leads: &[usize],
    owner: Option<usize>,
) -> Option<Hit> {
    let leads = |node: usize| leads.get(node).copied().unwrap_or(0);
    // The first wins a tie.
    let most = |of: &dyn Fn(usize) -> usize| up.iter().copied().rev().max_by_key(|node| of(*node));
    match fault {
        Fault::Node | Fault::Domain | Fault::Cut => {
            let node = most(&leads)?;
            let Place { name, domain, .. } = &places[node];
            let what = match fault {
                Fault::Domain => format!("fault domain {domain} lost"),
                Fault::Cut => format!("fault domain {domain} cut off"),
                _ => format!("{name} killed"),
            };
            Some(Hit { what, nodes: vec![node], region: None })
        }
        Fault::Workers => {
            let what = format!("workers in {} killed", regions(places.len())[owner?]);
            Some(Hit { what, nodes: Vec::new(), region: owner })
        }
        Fault::Region => {
            let of_region =
                |region: usize| up.iter().copied().filter(move |node| places[*node].region == region);
            let busiest = places[most(&|node| of_region(places[node].region).map(leads).sum())?].region;
            let region = owner.filter(|owner| of_region(*owner).next().is_some()).unwrap_or(busiest);
            let what = format!("region {} lost", regions(places.len())[region]);
            Some(Hit { what, nodes: of_region(region).collect(), region: Some(region) })
        }
    }
}

/// Whether the layout tolerates the loss of all other nodes: failures must be within one region.
pub(super) fn is_survived(places: &[Place], left: &[usize]) -> bool {
    let gone = (0..places.len()).filter(|node| !left.contains(node));
    let mut affected: Vec<usize> = gone.map(|node| places[node].region).collect();
    affected.dedup();
    affected.len() <= 1
}

#[cfg(test)]
mod tests {
    use super::super::places::places;
    use super::*;

    #[test]
    fn faults_target_the_live_node_with_the_most_leaders() {
        let places = places(9);
        let leads = [0, 1, 1, 0, 0, 3, 0, 0, 1];
        let all: Vec<usize> = (0..9).collect();
        let hit = |fault, up: &[usize]| choose(fault, &places, up, &leads, None).expect("a node is up");
        assert_eq!(hit(Fault::Node, &all).what, "north-3 killed");
        assert_eq!(hit(Fault::Domain, &all).what, "fault domain /north/3 lost");
        assert_eq!(hit(Fault::Cut, &all).what, "fault domain /north/3 cut off");
        assert_eq!(hit(Fault::Region, &all).nodes, [3, 4, 5]);
        assert_eq!(hit(Fault::Region, &[0, 1, 2, 6, 7]).region, Some(0));
        assert_eq!(hit(Fault::Node, &[0, 3]).nodes, [0]);
        let owned = |up: &[usize]| choose(Fault::Region, &places, up, &leads, Some(2)).expect("some are up");
        assert_eq!((owned(&all).nodes, owned(&[0, 1, 2]).region), (vec![6, 7, 8], Some(0)));
        assert_eq!(choose(Fault::Node, &places, &[], &leads, None), None);
    }

    #[test]
    fn failures_within_one_region_are_tolerated() {
        let places = places(9);
        assert!(is_survived(&places, &[3, 4, 5, 6, 7, 8]));
        assert!(is_survived(&places, &[1, 3, 4, 5, 6, 7, 8]));
        assert!(!is_survived(&places, &[1, 2, 4, 5, 6, 7, 8]));
    }
}
