//! The demo's topology: regions, their fault domains, and the latency between regions.
//!
//! Latencies are one-way, and typical of long-distance fibre.

use std::time::Duration;

const REGIONS: [&str; 3] = ["west", "north", "east"];
const WEST_NORTH: Duration = Duration::from_millis(9);
const NORTH_EAST: Duration = Duration::from_millis(28);
const WEST_EAST: Duration = Duration::from_millis(35);

/// A node's location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place {
    /// The node's name.
    pub(super) name: String,
    /// The index of its region in `regions`.
    pub(super) region: usize,
    /// Its fault domain, `/REGION/NUMBER`.
    pub(super) domain: String,
}

/// The region names for a cluster of this size.
pub(super) fn regions(nodes: usize) -> &'static [&'static str] {
    if nodes == 1 { &["here"] } else { &REGIONS }
}

/// A location for each node, by region, each in its own fault domain.
pub(super) fn places(nodes: usize) -> Vec<Place> {
    let regions = regions(nodes);
    let each = nodes.div_ceil(regions.len());
    let place = |node: usize| {
        let (region, number) = (node / each, node % each + 1);
        let name = regions[region];
        Place { name: format!("{name}-{number}"), region, domain: format!("/{name}/{number}") }
    };
    (0..nodes).map(place).collect()
}

/// One-way latency between two regions.
pub(super) fn delay(from: usize, to: usize) -> Duration {
    match (from.min(to), from.max(to)) {
        (0, 1) => WEST_NORTH,
        (1, 2) => NORTH_EAST,
        (0, 2) => WEST_EAST,
        _ => Duration::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nine_nodes_are_in_three_regions_of_three_fault_domains() {
        let places = places(9);
        for region in 0..3 {
            assert_eq!(places.iter().filter(|place| place.region == region).count(), 3);
        }
        assert_eq!((places[0].name.as_str(), places[8].domain.as_str()), ("west-1", "/east/3"));
        let mut domains: Vec<_> = places.iter().map(|place| &place.domain).collect();
        domains.dedup();
        assert_eq!(domains.len(), 9);
        assert_eq!(delay(2, 0), delay(0, 2));
    }
}
