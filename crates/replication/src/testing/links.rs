//! Network partitions in the in-memory cluster.

use super::Cluster;

impl Cluster {
    pub(super) fn change_link(&mut self) {
        let link = (self.pick(), self.pick());
        if self.random.percent(50) || self.cut.len() > 3 {
            self.cut.clear();
        } else {
            self.cut.push(link);
        }
    }

    /// Cuts one replica off from all others, both ways.
    pub fn isolate(&mut self, id: u64) {
        let others = self.all.iter().map(|voter| voter.0).filter(|other| *other != id);
        self.cut = others.flat_map(|other| [(id, other), (other, id)]).collect();
    }

    /// Cuts two replicas off from each other.
    pub fn part(&mut self, one: u64, other: u64) {
        self.cut = vec![(one, other), (other, one)];
    }

    /// Restores all links.
    pub fn heal_links(&mut self) {
        self.cut.clear();
    }
}
