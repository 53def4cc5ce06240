//! Puts replicas where they should be: the node that leads the catalog proposes the next moves.
//!
//! A group that is still changing its members is left alone, so at most one replica of a group is on
//! its way at a time. Not here: which moves (`engine::catalog::placement`), and making them so (each
//! group's leader).

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::catalog::placement::{Move, next_moves};
use engine::catalog::{self, NodeState, PlaceReplicas};
use engine::id::{HubId, NodeId, PartitionId};
use replication::{Membership, ReplicaId};

use crate::node::Node;
use crate::node::layout::Layout;
use crate::partition::messages::{ReplicationProgress, Unavailable};

/// Moves that are begun at once.
const MOVES_MAX: usize = 16;

impl Node {
    /// Proposes the next moves, if this node leads the catalog. `at_rest`: the last layout that needed none.
    pub(super) async fn place_replicas(&self, layout: &Arc<Layout>, at_rest: &mut Option<Arc<Layout>>) {
        let rests = |before: &Arc<Layout>| needs_the_same(before, layout);
        if self.catalog.route.at_home(|_| ()).is_none() || at_rest.as_ref().is_some_and(rests) {
            return;
        }
        let mut changing = BTreeSet::new();
        loop {
            // Every node is weighed for every partition, and the node's lease is renewed by this very task.
            let (of, but) = (Arc::clone(layout), changing.clone());
            let Ok(moves) = tokio::task::spawn_blocking(move || moves(&of, &but)).await else { return };
            *at_rest = (moves.is_empty() && changing.is_empty()).then(|| Arc::clone(layout));
            let mut still_changing = Vec::new();
            // Together: each leader may take its time, and the catalog is not followed meanwhile.
            let asked = moves.iter().map(|step| self.members_soon((step.hub, step.partition)));
            let told = futures_util::future::join_all(asked).await;
            for (step, members) in moves.iter().zip(told) {
                let group = (step.hub, step.partition);
                if leads_nowhere(layout, step, self.leader_of(group))
                    || !members.is_some_and(|(it, following)| {
                        has_settled(layout, group, &it) && !shrinks_to_the_unheard(layout, step, &following)
                    })
                {
                    still_changing.push((step.hub, step.partition));
                }
            }
            if still_changing.is_empty() {
                return self.make(&moves).await;
            }
            // Others may have their turn meanwhile.
            changing.extend(still_changing);
        }
    }

    pub(super) async fn make(&self, moves: &[Move]) {
        for step in moves {
            match self.place(step).await {
                Ok(true) => tracing::info!(
                    hub = step.hub.0,
                    partition = step.partition.0,
                    nodes = ?step.nodes,
                    why = ?step.why,
                    "replicas of a partition are to be elsewhere"
                ),
                // Somebody else has changed it: there will be another look.
                Ok(false) => {}
                Err(why) => tracing::debug!(%why, "a placement was not changed"),
            }
        }
        if !moves.is_empty() {
            self.catalog_moved();
        }
    }

    async fn place(&self, step: &Move) -> Result<bool, Unavailable> {
        let command = catalog::Command::PlaceReplicas(place(step));
        Ok(matches!(self.change_layout(command).await?, catalog::Reply::Placement(_)))
    }
}

/// The next moves of groups that are not among those that still change.
pub fn moves(layout: &Layout, changing: &BTreeSet<(HubId, PartitionId)>) -> Vec<Move> {
    next_moves(layout.cluster(changing), MOVES_MAX).moves
}

/// Whether two layouts are alike in all that [`moves`] looks at.
fn needs_the_same(one: &Layout, other: &Layout) -> bool {
    let is_as_absent = |node: &NodeId| {
        one.absent.is_silent(*node) == other.absent.is_silent(*node)
            && one.absent.is_replaced(*node) == other.absent.is_replaced(*node)
    };
    one.nodes == other.nodes
        && one.hubs == other.hubs
        && one.placements == other.placements
        && one.absent.full == other.absent.full
        && one.absent.nodes.keys().chain(other.absent.nodes.keys()).all(is_as_absent)
}

/// Whether a group with these members has become what it was to be, or never will: a replica may have been on its
/// way to a node that is lost, and others that came with it wait for it.
pub fn has_settled(layout: &Layout, group: (HubId, PartitionId), members: &Membership) -> bool {
    let Some(placement) = layout.placement(group.0, group.1) else { return false };
    if placement.replicas.iter().any(|placed| is_given_up(layout, placed.node)) {
        return !members.is_joint();
    }
    let wanted = placement.replicas.iter().map(|replica| ReplicaId(replica.replica));
    *members == Membership::of_voters(wanted)
}

/// Whether a partition's only replica would go back to where its predecessor still leads. That one could not make room
/// before the new one votes, and the new one not open before.
pub fn leads_nowhere(layout: &Layout, step: &Move, leader: Option<NodeId>) -> bool {
    let [only] = step.nodes[..] else { return false };
    let mut placed = layout.placement(step.hub, step.partition).into_iter().flat_map(|it| &it.replicas);
    leader == Some(only) && placed.all(|it| it.node != only)
}

/// Whether a step only takes replicas away, and leaves no majority that the leader hears. It would never come to its end,
/// and a replica that has halted is made anew only in a group that has.
pub fn shrinks_to_the_unheard(layout: &Layout, step: &Move, following: &ReplicationProgress) -> bool {
    let placed = layout.placement(step.hub, step.partition).into_iter().flat_map(|it| &it.replicas);
    let kept = placed.filter(|it| step.nodes.contains(&it.node));
    let heard = kept.clone().filter(|it| !following.unheard.contains(&it.replica));
    kept.count() == step.nodes.len() && heard.count() * 2 <= step.nodes.len()
}

/// Whether a node counts as lost: it is silent for too long, or silent and drained. Where half of all nodes are
/// silent none is replaced, unless a person says so in this way.
pub fn is_given_up(layout: &Layout, node: NodeId) -> bool {
    let is_drained = layout.node(node).is_some_and(|node| node.state == NodeState::Draining);
    layout.absent.is_replaced(node) || (is_drained && layout.absent.is_silent(node))
}

/// Whether a damaged replica of a group with these members can be given up. Another change comes to its end first, if
/// it can: one that waits for the damaged replica to become a voter never does.
pub fn can_go(layout: &Layout, group: (HubId, PartitionId), members: &Membership, damaged: u64) -> bool {
    has_no_vote(members, damaged) || has_settled(layout, group, members)
}

/// Whether a replica does not vote, in a group whose voters are not changing.
pub(super) fn has_no_vote(members: &Membership, replica: u64) -> bool {
    !members.is_joint() && !members.voters.contains(&ReplicaId(replica))
}

/// Asks the catalog for a move.
pub fn place(step: &Move) -> PlaceReplicas {
    PlaceReplicas {
        hub: step.hub.0,
        partition: step.partition.0,
        version: step.version,
        nodes: step.nodes.iter().map(|node| node.0).collect(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use engine::catalog::placement::{Absence, Absent, Why};
    use engine::catalog::{NodeView, PlacementView, ReplicaView};

    use super::*;
    use crate::node::layout::tests::node;

    const GROUP: (HubId, PartitionId) = (HubId(1), PartitionId(0));

    /// Whether a group settles that is to have the replicas 1, 2 and 4, each on the node of its number.
    fn settles(voters: &[u64], learners: &[u64], lost: &[u64]) -> bool {
        let (layout, members) = group(voters, learners, lost);
        has_settled(&layout, GROUP, &members)
    }

    fn group(voters: &[u64], learners: &[u64], lost: &[u64]) -> (Layout, Membership) {
        let set = |replicas: &[u64]| replicas.iter().copied().map(ReplicaId).collect::<BTreeSet<_>>();
        let replicas = [1, 2, 4].map(|replica| ReplicaView { replica, node: NodeId(replica) }).into();
        let placement = PlacementView {
            hub: GROUP.0,
            partition: GROUP.1,
            first: vec![1],
            replicas,
            version: 1,
            left: Vec::new(),
        };
        let absence = Absence { since: Duration::ZERO, replaced_at: Some(Duration::ZERO) };
        let nodes = lost.iter().map(|node| (NodeId(*node), absence)).collect();
        let absent = Absent { nodes, ..Absent::default() };
        let layout = Layout { placements: vec![placement], absent, ..Layout::default() };
        (layout, Membership { learners: set(learners), ..Membership::of_voters(set(voters)) })
    }

    #[test]
    fn a_damaged_replica_is_given_up_also_on_its_way_to_become_a_voter() {
        let (layout, members) = group(&[1, 2, 3], &[4], &[]);
        assert!(can_go(&layout, GROUP, &members, 4), "it never becomes one");
        assert!(!can_go(&layout, GROUP, &members, 2), "the fourth is to become one first");
        let joint = Membership { outgoing: members.voters.clone(), ..members };
        assert!(!can_go(&layout, GROUP, &joint, 4), "a change is under way");
    }

    #[test]
    fn a_move_to_a_silent_node_is_given_up_by_draining_that() {
        let (mut layout, members) = group(&[1, 2, 3], &[4], &[]);
        layout.nodes = vec![NodeView { state: NodeState::Draining, ..node(4) }];
        assert!(!has_settled(&layout, GROUP, &members), "it gets there, and moves on then");
        layout.absent.nodes.insert(NodeId(4), Absence { since: Duration::ZERO, replaced_at: None });
        assert!(has_settled(&layout, GROUP, &members));
        layout.nodes = vec![node(4)];
        assert!(!has_settled(&layout, GROUP, &members), "it may come back");
    }

    #[test]
    fn moves_are_sought_again_when_something_has_changed_and_not_because_time_passes() {
        let (mut before, _) = group(&[1, 2, 4], &[], &[]);
        let absence = Absence { since: Duration::ZERO, replaced_at: Some(Duration::from_secs(10)) };
        before.absent.nodes.insert(NodeId(4), absence);
        let is_same_after = |change: fn(&mut Layout)| {
            let mut after = before.clone();
            change(&mut after);
            needs_the_same(&before, &after)
        };
        assert!(is_same_after(|it| it.absent.at = Duration::from_secs(9)));
        assert!(!is_same_after(|it| it.absent.at = Duration::from_secs(11)), "others take its place");
        assert!(!is_same_after(|it| it.absent.nodes.clear()));
        assert!(!is_same_after(|it| it.absent.full.extend([NodeId(2)])));
        assert!(!is_same_after(|it| it.nodes.push(node(5))));
        assert!(!is_same_after(|it| it.placements.clear()));
    }

    #[test]
    fn an_only_replica_is_not_sent_back_to_where_the_one_before_it_leads() {
        let (layout, _) = group(&[3], &[], &[]);
        let (hub, partition) = GROUP;
        let to = |node| Move { hub, partition, version: 1, nodes: vec![NodeId(node)], why: Why::Leaves };
        let is_kept_back = |node, leader| leads_nowhere(&layout, &to(node), Some(NodeId(leader)));
        assert!(is_kept_back(3, 3) && !is_kept_back(5, 3));
        assert!(!is_kept_back(1, 1), "that replica stays what it is");
    }

    #[test]
    fn a_group_does_not_shrink_to_a_replica_that_has_halted() {
        let ((layout, _), (hub, partition)) = (group(&[1, 2, 4], &[], &[]), GROUP);
        let following = ReplicationProgress { unheard: [1].into(), ..ReplicationProgress::default() };
        let waits = |nodes: &[u64]| {
            let nodes = nodes.iter().copied().map(NodeId).collect();
            let step = Move { hub, partition, version: 1, nodes, why: Why::TooMany };
            shrinks_to_the_unheard(&layout, &step, &following)
        };
        assert!(waits(&[1]) && waits(&[1, 2]));
        assert!(!waits(&[2]) && !waits(&[2, 4]) && !waits(&[1, 2, 5]));
    }

    #[test]
    fn a_group_changes_again_when_it_has_its_members_or_one_of_them_is_lost() {
        assert!(settles(&[1, 2, 4], &[], &[]));
        assert!(!settles(&[1, 2, 3], &[4], &[]), "the fourth is on its way");
        assert!(!settles(&[1, 2, 3, 4], &[], &[]), "the third is to go");
        assert!(settles(&[1, 2, 3], &[4], &[4]), "the fourth was lost on its way");
        assert!(settles(&[1], &[2, 4], &[4]), "the second came with it, and waits for it");
    }
}
