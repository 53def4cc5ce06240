//! Detects two processes with one node identity that are connected to different peers.
//!
//! A node that meets both rejects the second (`peers::net`). If no node does, both would vote as the same replicas.
//! Nodes therefore report which process they are connected to, and the report of the lowest node id wins.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::id::NodeId;
use runtime::transport::links::Peer;

/// The incarnation of each connected node.
pub(crate) type Processes = BTreeMap<NodeId, u64>;

/// Compares this node's sessions with those that its peers report.
#[derive(Debug, Default)]
pub(crate) struct DuplicateNodes {
    /// This node's sessions.
    pub(crate) own: Processes,
    /// The sessions that each peer last reported.
    pub(crate) reported: BTreeMap<NodeId, Processes>,
    /// When a connected process first conflicted with the given winning incarnation.
    since: BTreeMap<(Peer, u64), Duration>,
    refused: BTreeSet<Peer>,
}

impl DuplicateNodes {
    /// The processes to reject, if that set has changed. A restarting node looks like two until the last session of
    /// its old process ends, so `timeout` must be longer than that. Reports can be stale, so a rejection lasts only
    /// as long as the report behind it.
    pub(crate) fn observe(&mut self, me: NodeId, now: Duration, timeout: Duration) -> Option<BTreeSet<Peer>> {
        let differs = |peer: Peer| {
            let counts = *self.reported.range(..me).find_map(|(_, reported)| reported.get(&peer.node))?;
            let case = (peer, counts);
            let since = self.since.get(&case).copied().unwrap_or(now);
            (counts != case.0.incarnation).then_some((case, since))
        };
        let reported =
            self.own.iter().map(|(node, incarnation)| Peer { node: *node, incarnation: *incarnation });
        self.since = reported.chain(self.refused.iter().cloned()).filter_map(differs).collect();
        let certain = self.since.iter().filter(|(_, since)| **since + timeout <= now);
        let refused: BTreeSet<Peer> = certain.map(|((peer, _), _)| peer.clone()).collect();
        (std::mem::replace(&mut self.refused, refused) != self.refused).then(|| self.refused.clone())
    }

    /// Whether a pending conflict may become a rejection without any new report.
    pub(crate) fn has_pending_conflict(&self) -> bool {
        self.since.len() > self.refused.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether node 3 rejects process 70 of node 9, given its peers' reports in each second.
    fn refused(seconds: &[&[(u64, u64)]]) -> bool {
        let of_nine = |incarnation| Processes::from([(NodeId(9), incarnation)]);
        let mut duplicates = DuplicateNodes { own: of_nine(70), ..DuplicateNodes::default() };
        for (second, reported) in (0..).zip(seconds) {
            duplicates.reported =
                reported.iter().map(|(node, heard)| (NodeId(*node), of_nine(*heard))).collect();
            if duplicates.observe(NodeId(3), Duration::from_secs(second), Duration::from_secs(2)).is_some() {
                duplicates.own.clear();
            }
        }
        !duplicates.refused.is_empty()
    }

    #[test]
    fn process_reported_by_the_lowest_node_id_wins() {
        assert!(refused(&[&[(2, 71)][..]; 3]));
        assert!(!refused(&[&[(4, 71)][..]; 3]), "that node gives way");
        assert!(!refused(&[&[(1, 70), (2, 71)][..]; 3]), "and so does this one");
    }

    #[test]
    fn process_is_rejected_while_another_is_reported() {
        let other = &[(2, 71)][..];
        assert!(refused(&[other; 9]));
        assert!(!refused(&[other, other, other, &[]]));
        assert!(!refused(&[other, other, other, &[(2, 70)]]));
    }

    #[test]
    fn restarting_node_is_not_mistaken_for_a_duplicate() {
        assert!(!refused(&[&[(2, 69)], &[(2, 69)], &[], &[(2, 70)], &[(2, 70)]]));
        assert!(!refused(&[&[(2, 69)], &[(2, 69)], &[(2, 71)], &[(2, 71)]]));
    }
}
