//! Site liveness. The caller supplies the time.
//!
//! A site is live while one of its nodes is reachable and has not announced a shutdown. Timeouts only decide when to
//! try another owner; epochs decide who may write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::catalog::{NodeState, NodeView};
use engine::id::NodeId;

/// The sites at one moment. Witnesses do not count, because they cannot lead.
#[derive(Debug)]
pub struct SiteView<'a> {
    /// Reachable nodes, by site.
    there: BTreeMap<&'a str, Vec<&'a NodeView>>,
    /// Sites whose nodes have all announced a shutdown.
    left: BTreeSet<&'a str>,
}

impl<'a> SiteView<'a> {
    /// Takes all nodes, the reachable ones, and those that have announced a shutdown.
    pub fn new(
        nodes: &'a [NodeView],
        reachable: impl Iterator<Item = NodeId>,
        left: &BTreeSet<NodeId>,
    ) -> Self {
        let reachable: BTreeSet<NodeId> = reachable.filter(|node| !left.contains(node)).collect();
        let mut there: BTreeMap<&str, Vec<&NodeView>> = BTreeMap::new();
        let nodes = || nodes.iter().filter(|node| !node.witness);
        for node in nodes().filter(|node| reachable.contains(&node.id)) {
            there.entry(&node.site).or_default().push(node);
        }
        let stays = |site: &str| nodes().any(|node| node.site == site && !left.contains(&node.id));
        let left = nodes().map(|node| node.site.as_str()).filter(|site| !stays(site)).collect();
        Self { there, left }
    }

    /// The site's nodes that are able to lead.
    pub fn at(&self, site: &str) -> impl Iterator<Item = NodeId> {
        let nodes = self.there.get(site).into_iter().flatten();
        nodes.filter(|node| node.state == NodeState::Active).map(|node| node.id)
    }

    /// The live sites.
    pub fn sites(&self) -> impl DoubleEndedIterator<Item = &'a str> {
        self.there.keys().copied()
    }

    /// The live sites that have a node able to lead.
    pub fn eligible(&self) -> Vec<&'a str> {
        self.sites().filter(|site| self.at(site).next().is_some()).collect()
    }
}

/// Tracks since when sites have been unresponsive.
#[derive(Debug, Default)]
pub struct SiteLiveness {
    since: BTreeMap<String, Duration>,
    left: BTreeSet<String>,
}

impl SiteLiveness {
    /// Records whether these sites are live at `now`.
    pub fn observe<'a>(&mut self, seen: &SiteView<'_>, sites: impl Iterator<Item = &'a str>, now: Duration) {
        let silent: BTreeSet<&str> = sites.filter(|site| !seen.there.contains_key(site)).collect();
        self.since.retain(|site, _| silent.contains(site.as_str()));
        for site in silent {
            self.since.entry(site.to_owned()).or_insert(now);
        }
        self.left = seen.left.iter().map(|site| (*site).to_owned()).collect();
    }

    /// Since when a tracked site has been unresponsive.
    pub(crate) fn since(&self, site: &str) -> Option<Duration> {
        self.since.get(site).copied()
    }

    /// Whether a tracked site shut down within `window`.
    pub(crate) fn has_left(&self, now: Duration, window: Duration) -> bool {
        let mut left = self.left.iter().filter_map(|site| self.since.get(site));
        left.any(|since| *since + window > now)
    }

    /// Whether a site has shut down, or has been unresponsive for `timeout`.
    pub fn is_gone(&self, site: &str, now: Duration, timeout: Duration) -> bool {
        let since = self.since.get(site);
        since.is_some_and(|since| self.left.contains(site) || *since + timeout <= now)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use engine::time::Timestamp;

    use super::*;

    pub(crate) fn node(id: u64, site: &str) -> NodeView {
        NodeView {
            id: NodeId(id),
            name: format!("n{id}"),
            address: format!("10.0.0.{id}:4003"),
            incarnation: 1,
            fault_domain: String::new(),
            upgrade_domain: String::new(),
            site: site.to_owned(),
            labels: BTreeMap::new(),
            state: NodeState::Active,
            joined: Timestamp::ZERO,
            witness: false,
            capacity: None,
            reserve: 0,
        }
    }

    fn seen<'a>(nodes: &'a [NodeView], reachable: &[u64], left: &[u64]) -> SiteView<'a> {
        let left = left.iter().copied().map(NodeId).collect();
        SiteView::new(nodes, reachable.iter().copied().map(NodeId), &left)
    }

    #[test]
    fn site_is_down_after_the_failure_timeout_or_when_its_last_node_shuts_down() {
        let nodes = [node(1, "west"), node(2, "west"), node(3, "east")];
        let second = Duration::from_secs;
        let mut liveness = SiteLiveness::default();
        let mut check = |reachable: &[u64], left: &[u64], now: u64| {
            liveness.observe(&seen(&nodes, reachable, left), ["west"].into_iter(), second(now));
            liveness.is_gone("west", second(now), second(10))
        };
        assert!(!check(&[2, 3], &[], 0), "one of its nodes is reachable");
        assert!(!check(&[3], &[], 5));
        assert!(!check(&[3], &[], 14));
        assert!(check(&[3], &[], 15), "unreachable for ten seconds");
        assert!(!check(&[1, 3], &[], 16), "it is back");
        assert!(!check(&[1, 3], &[2], 17), "one of its nodes stays");
        assert!(!check(&[3], &[2], 18), "one has left, the other is unresponsive");
        assert!(check(&[1, 3], &[1, 2], 19), "the last one leaves");
    }

    #[test]
    fn witness_does_not_make_a_site_live() {
        let nodes = [node(1, "west"), NodeView { witness: true, ..node(2, "third") }];
        assert_eq!(seen(&nodes, &[1, 2], &[]).sites().collect::<Vec<&str>>(), ["west"]);
    }

    #[test]
    fn site_without_nodes_counts_as_unresponsive() {
        let nodes = [node(1, "west")];
        let mut liveness = SiteLiveness::default();
        for (now, is_gone) in [(0, false), (10, true)] {
            let now = Duration::from_secs(now);
            liveness.observe(&seen(&nodes, &[1], &[]), ["old-name"].into_iter(), now);
            assert_eq!(liveness.is_gone("old-name", now, Duration::from_secs(10)), is_gone);
        }
    }
}
