//! Tracks unresponsive nodes: they receive no new replicas, and are replaced after a timeout.
//!
//! The caller supplies the time and the reachable nodes. When the evidence is unreliable the
//! timeout restarts, so a node is replaced late rather than needlessly. That happens if at least
//! half of the nodes are unresponsive (a disaster, or this node is isolated), and after a gap in
//! observations (this process was paused).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::catalog::NodeView;
use crate::id::NodeId;
use crate::mutants;

/// A longer gap between observations invalidates the earlier ones.
const BLIND_MAX: Duration = Duration::from_secs(30);

/// When each node became unresponsive, on the observer's clock.
#[derive(Debug, Default)]
pub struct NodeLiveness {
    since: BTreeMap<NodeId, Duration>,
    /// No replacement timeout starts before this time.
    counts_from: Duration,
    checked_at: Duration,
    too_many: bool,
}

impl NodeLiveness {
    /// Resets a node's timeout after any contact, however brief.
    pub fn ends(&mut self, node: NodeId) {
        self.since.remove(&node);
    }

    /// Records which nodes are reachable at `now`.
    pub fn observe(&mut self, nodes: &[NodeView], reachable: &BTreeSet<NodeId>, now: Duration) {
        let silent: BTreeSet<NodeId> =
            nodes.iter().map(|node| node.id).filter(|node| !reachable.contains(node)).collect();
        self.since.retain(|node, _| silent.contains(node));
        for node in &silent {
            self.since.entry(*node).or_insert(now);
        }
        self.too_many = silent.len() * 2 >= nodes.len() && !mutants::active(mutants::HALF_REPLACED);
        if self.too_many || self.checked_at + BLIND_MAX < now {
            self.counts_from = now;
        }
        self.checked_at = now;
    }

    /// Returns the unresponsive nodes and their replacement deadlines.
    pub fn absent(&self, replace_after: Duration) -> UnresponsiveNodes {
        let unresponsive = |since: &Duration| UnresponsiveNode {
            since: *since,
            replaced_at: (!self.too_many).then(|| self.counts_from.max(*since) + replace_after),
        };
        let nodes = self.since.iter().map(|(node, since)| (*node, unresponsive(since))).collect();
        UnresponsiveNodes { at: self.checked_at, nodes, ..UnresponsiveNodes::default() }
    }
}

/// The nodes that are unresponsive or unable to write at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnresponsiveNodes {
    /// That moment. All times here are on the observer's clock.
    pub at: Duration,
    /// The unresponsive nodes.
    pub nodes: BTreeMap<NodeId, UnresponsiveNode>,
    /// The subset that is reachable but reports a failed or stalled WAL.
    pub failed: BTreeSet<NodeId>,
    /// Nodes whose disk is full, or too full for a snapshot. They keep their replicas indefinitely.
    pub full: BTreeSet<NodeId>,
    /// Nodes that report a slow disk. Only leadership moves off them.
    pub slow: BTreeSet<NodeId>,
    /// Nodes that report slow links, treated like `slow`.
    pub slow_links: BTreeSet<NodeId>,
}

/// An unresponsive node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnresponsiveNode {
    /// The last contact, or the start of observation.
    pub since: Duration,
    /// The replacement deadline. `None` if so many nodes are unresponsive that an operator must
    /// decide.
    pub replaced_at: Option<Duration>,
}

impl UnresponsiveNodes {
    /// Whether a node is unresponsive.
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }

    /// Whether a node has passed its replacement deadline.
    pub fn is_replaced(&self, node: NodeId) -> bool {
        let replaced_at = self.nodes.get(&node).and_then(|unresponsive| unresponsive.replaced_at);
        replaced_at.is_some_and(|at| at <= self.at)
    }

    /// The condition that bars a node from new replicas, if any.
    pub fn bars(&self, node: NodeId) -> Option<&'static str> {
        let is_full = self.full.contains(&node);
        self.is_silent(node).then_some("silent").or(is_full.then_some("out of disk space"))
    }

    /// Whether a node may hold a replica. A full node keeps those it has; an unresponsive one does
    /// until its deadline.
    pub(super) fn may_host(&self, node: NodeId, holds_it: bool) -> bool {
        let may_stay = holds_it || mutants::active(mutants::SILENT_CHOSEN);
        self.bars(node).is_none() || (may_stay && !self.is_replaced(node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::placement::tests::node;

    const AFTER: Duration = Duration::from_secs(60);

    /// Five nodes, observed by the first.
    struct Listener(NodeLiveness, Vec<NodeView>);

    impl Listener {
        fn new() -> Self {
            Self(NodeLiveness::default(), (1..=5).map(|id| node(id, "", "", "")).collect())
        }

        /// Observes once per second while `silent` are unresponsive, and returns the replaced
        /// nodes.
        fn observe(&mut self, seconds: std::ops::Range<u64>, silent: &[u64]) -> Vec<u64> {
            let reachable = (1..=5).filter(|id| !silent.contains(id)).map(NodeId).collect();
            for second in seconds {
                self.0.observe(&self.1, &reachable, Duration::from_secs(second));
            }
            let absent = self.0.absent(AFTER);
            assert_eq!(absent.nodes.keys().map(|node| node.0).collect::<Vec<u64>>(), silent);
            silent.iter().copied().filter(|id| absent.is_replaced(NodeId(*id))).collect()
        }
    }

    #[test]
    fn an_unresponsive_node_is_replaced_after_the_timeout() {
        let mut listener = Listener::new();
        assert_eq!(listener.observe(0..100, &[]), []);
        assert_eq!(listener.observe(100..160, &[4]), []);
        assert_eq!(listener.observe(160..161, &[4]), [4]);
        assert_eq!(listener.observe(161..220, &[4, 5]), [4], "each has its own timeout");
        assert_eq!(listener.observe(220..222, &[4, 5]), [4, 5]);
        assert_eq!(listener.observe(222..223, &[5]), [5], "one is back");
        assert_eq!(listener.observe(223..280, &[4, 5]), [5], "its timeout restarts");
    }

    #[test]
    fn contact_between_observations_resets_the_timeout() {
        let mut listener = Listener::new();
        assert_eq!(listener.observe(0..50, &[4]), []);
        listener.0.ends(NodeId(4));
        assert_eq!(listener.observe(50..100, &[4]), []);
        assert_eq!(listener.observe(100..111, &[4]), [4]);
    }

    #[test]
    fn the_timeout_does_not_run_while_half_of_the_nodes_are_unresponsive() {
        let mut listener = Listener::new();
        assert_eq!(listener.observe(0..1_000, &[3, 4, 5]), []);
        assert_eq!(listener.0.absent(AFTER).nodes.get(&NodeId(3)).map(|it| it.replaced_at), Some(None));
        assert_eq!(listener.observe(1_000..1_059, &[4, 5]), [], "it began to count when the third came back");
        assert_eq!(listener.observe(1_059..1_060, &[4, 5]), [4, 5]);
    }

    #[test]
    fn a_gap_in_observations_restarts_the_timeout() {
        let mut listener = Listener::new();
        assert_eq!(listener.observe(0..50, &[4]), []);
        assert_eq!(listener.observe(500..559, &[4]), []);
        assert_eq!(listener.observe(559..561, &[4]), [4]);
    }
}
