//! Links between nodes, which delay, drop, duplicate and reorder messages and can be cut in one
//! direction.
//!
//! Client and worker calls are only delayed, and are retried if unanswered.

use std::collections::BTreeSet;

use platform::fault::SimEntropy;

use super::queue::{MS, Micros};
use crate::faults::whole::RemainingLinks;

/// The state and fault rates of all links.
#[derive(Debug)]
pub struct Network {
    random: SimEntropy,
    cut: BTreeSet<(usize, usize)>,
    /// Messages dropped, per thousand.
    pub lost: u64,
    /// Messages duplicated, per thousand.
    pub doubled: u64,
    /// Messages with a long delay, per thousand.
    pub late: u64,
}

impl Network {
    /// A network whose faults are determined by `seed`.
    pub fn new(seed: u64) -> Self {
        Self { random: SimEntropy::new(seed), cut: BTreeSet::new(), lost: 0, doubled: 0, late: 0 }
    }

    /// The delays after which a message arrives: none, one or two.
    pub fn deliveries(&self, from: usize, to: usize) -> Vec<Micros> {
        if self.cut.contains(&(from, to)) || self.random.chance(self.lost) {
            return Vec::new();
        }
        let copies = if self.random.chance(self.doubled) { 2 } else { 1 };
        (0..copies).map(|_| self.delay()).collect()
    }

    fn delay(&self) -> Micros {
        let usual = 100 + self.random.below(MS);
        if self.random.chance(self.late) { usual + self.random.below(100 * MS) } else { usual }
    }

    /// Cuts one link, in both directions.
    pub fn cut(&mut self, one: usize, other: usize) {
        self.cut.extend([(one, other), (other, one)]);
    }

    /// Isolates a node: inbound, outbound or both, at random.
    pub fn isolate(&mut self, node: usize, nodes: usize) {
        let way = self.random.below(3);
        for other in (0..nodes).filter(|other| *other != node) {
            if way != 1 {
                self.cut.insert((node, other));
            }
            if way != 2 {
                self.cut.insert((other, node));
            }
        }
    }

    /// Cuts a site off from all others, in both directions or in one.
    pub fn cut_site(&mut self, is_in: impl Fn(usize) -> bool, nodes: usize) {
        let way = self.random.below(4);
        for inside in (0..nodes).filter(|node| is_in(*node)) {
            for outside in (0..nodes).filter(|node| !is_in(*node)) {
                if way != 1 {
                    self.cut.insert((inside, outside));
                }
                if way != 2 {
                    self.cut.insert((outside, inside));
                }
            }
        }
    }

    /// Cuts every link outside the topology `left`.
    pub fn cut_to(&mut self, left: RemainingLinks, nodes: usize) {
        let is_left = |one: usize, other: usize| match left {
            RemainingLinks::Ring => {
                matches!(one.abs_diff(other), distance if distance <= 1 || distance == nodes - 1)
            }
            RemainingLinks::Bridge { node } => {
                one == node || other == node || (one < nodes / 2) == (other < nodes / 2)
            }
        };
        let links = (0..nodes).flat_map(|one| (0..nodes).map(move |other| (one, other)));
        self.cut.extend(links.filter(|(one, other)| !is_left(*one, *other)));
    }

    /// Whether nothing arrives between two nodes, in at least one direction.
    pub fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cut.contains(&(one, other)) || self.cut.contains(&(other, one))
    }

    /// Reconnects all links.
    pub fn heal_links(&mut self) {
        self.cut.clear();
    }

    /// Reconnects all links and disables their faults.
    pub fn heal(&mut self) {
        self.heal_links();
        (self.lost, self.doubled, self.late) = (0, 0, 0);
    }
}
