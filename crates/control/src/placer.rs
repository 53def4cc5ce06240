//! Moves replicas to the nodes where they belong. Active on the catalog leader only.
//!
//! The machine plans moves (`engine::catalog::placement`) and queries the leader of each affected group. If a group is
//! still changing its members, it plans again without that group, so each group has at most one move in progress.
//! Each group's leader executes the move once the catalog has accepted it.

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::catalog::placement::{Move, next_moves};
use engine::catalog::{NodeState, PlaceReplicas};
use engine::id::{HubId, NodeId, PartitionId};
use engine::serving::Group;
use replication::{Membership, ReplicaId};

use crate::protocol::{MembersQuery, MembersReport};
use crate::replicas::ReplicationProgress;
use crate::{Action, Event, Layout, LocalState};

/// The most moves that one round starts.
const MOVES_MAX: usize = 16;

/// An input of the placement machine.
#[derive(Debug)]
pub enum PlacerEvent {
    /// Discards any unfinished plan and starts a new one.
    Start,
    /// The response to [`Action::PlanMoves`].
    Planned(Vec<Move>),
    /// The response to [`MembersQuery::Placement`]; `None` if the query failed.
    Members(Group, Option<MembersReport>),
}

/// A pure computation that scores every node for every partition. A driver may run it on another thread.
#[derive(Debug)]
pub struct PlanRequest {
    layout: Arc<Layout>,
    changing: BTreeSet<Group>,
}

impl PlanRequest {
    /// Computes the plan.
    pub fn run(self) -> Event {
        Event::Placer(PlacerEvent::Planned(moves(&self.layout, &self.changing)))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Placer {
    /// The last layout that needed no move. An equivalent layout is not planned again.
    balanced: Option<Arc<Layout>>,
    plan: Vec<Move>,
    /// Groups of the plan whose leader has not responded yet.
    awaited: BTreeSet<Group>,
    /// Groups that cannot move in this round.
    changing: BTreeSet<Group>,
}

impl Placer {
    pub(crate) fn step(
        &mut self,
        event: PlacerEvent,
        layout: &Arc<Layout>,
        local: &dyn LocalState,
    ) -> Vec<Action> {
        match event {
            PlacerEvent::Start => {
                *self = Self { balanced: self.balanced.take(), ..Self::default() };
                let is_balanced = || self.balanced.as_ref().is_some_and(|it| needs_the_same(it, layout));
                if local.leads_catalog() && !is_balanced() { self.request_plan(layout) } else { Vec::new() }
            }
            PlacerEvent::Planned(plan) => {
                self.balanced = (plan.is_empty() && self.changing.is_empty()).then(|| Arc::clone(layout));
                self.awaited = plan.iter().map(group_of).collect();
                self.plan = plan;
                let queries: Vec<_> = self.awaited.iter().copied().map(MembersQuery::Placement).collect();
                Vec::from_iter((!queries.is_empty()).then_some(Action::QueryMembers(queries)))
            }
            PlacerEvent::Members(group, report) => {
                if !self.awaited.remove(&group) {
                    return Vec::new();
                }
                let can_move = report.is_some_and(|(members, progress)| {
                    let mut steps = self.plan.iter().filter(|step| group_of(step) == group);
                    has_settled(layout, group, &members)
                        && !steps.any(|step| {
                            returns_to_old_leader(layout, step, local.known_leader(group))
                                || shrinks_below_quorum(layout, step, &progress)
                        })
                });
                self.changing.extend((!can_move).then_some(group));
                if !self.awaited.is_empty() {
                    Vec::new()
                } else if self.plan.iter().any(|step| self.changing.contains(&group_of(step))) {
                    self.request_plan(layout)
                } else {
                    vec![Action::ProposeMoves(std::mem::take(&mut self.plan)), Action::AnnounceChange]
                }
            }
        }
    }

    fn request_plan(&self, layout: &Arc<Layout>) -> Vec<Action> {
        vec![Action::PlanMoves(PlanRequest { layout: Arc::clone(layout), changing: self.changing.clone() })]
    }
}

fn group_of(step: &Move) -> Group {
    (step.hub, step.partition)
}

/// Plans the next moves, leaving the `changing` groups alone.
pub fn moves(layout: &Layout, changing: &BTreeSet<(HubId, PartitionId)>) -> Vec<Move> {
    next_moves(layout.cluster(changing), MOVES_MAX).moves
}

/// Whether two layouts are equal in every input of [`moves`].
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

/// Whether a group has reached its placement, or never will: a replica may be placed on a lost node, and the
/// learners added with it wait for it.
pub fn has_settled(layout: &Layout, group: (HubId, PartitionId), members: &Membership) -> bool {
    let Some(placement) = layout.placement(group.0, group.1) else { return false };
    if placement.replicas.iter().any(|placed| is_lost(layout, placed.node)) {
        return !members.is_joint();
    }
    let wanted = placement.replicas.iter().map(|replica| ReplicaId(replica.replica));
    *members == Membership::of_voters(wanted)
}

/// Whether a partition's only replica would return to the node where its predecessor still leads. That deadlocks:
/// the old replica cannot leave before the new one votes, and the new one cannot open before the old one has left.
pub(crate) fn returns_to_old_leader(layout: &Layout, step: &Move, leader: Option<NodeId>) -> bool {
    let [only] = step.nodes[..] else { return false };
    let mut placed = layout.placement(step.hub, step.partition).into_iter().flat_map(|it| &it.replicas);
    leader == Some(only) && placed.all(|it| it.node != only)
}

/// Whether a move only removes replicas, and leaves no responsive quorum. It would never complete, and a halted
/// replica is rebuilt only in a settled group.
pub(crate) fn shrinks_below_quorum(layout: &Layout, step: &Move, progress: &ReplicationProgress) -> bool {
    let placed = layout.placement(step.hub, step.partition).into_iter().flat_map(|it| &it.replicas);
    let kept = placed.filter(|it| step.nodes.contains(&it.node));
    let reachable = kept.clone().filter(|it| !progress.unresponsive.contains(&it.replica));
    kept.count() == step.nodes.len() && reachable.count() * 2 <= step.nodes.len()
}

/// Whether a node has been unresponsive for too long, or is unresponsive and draining. While half of the nodes are
/// unresponsive, none is replaced unless an operator drains it.
pub(crate) fn is_lost(layout: &Layout, node: NodeId) -> bool {
    let is_drained = layout.node(node).is_some_and(|node| node.state == NodeState::Draining);
    layout.absent.is_replaced(node) || (is_drained && layout.absent.is_silent(node))
}

/// Whether a corrupt replica can be evicted. A membership change in progress completes first, unless it is waiting
/// to promote that very replica.
pub(crate) fn can_evict(
    layout: &Layout,
    group: (HubId, PartitionId),
    members: &Membership,
    damaged: u64,
) -> bool {
    has_no_vote(members, damaged) || has_settled(layout, group, members)
}

/// Whether a replica is a non-voter, and no joint configuration is in progress.
pub(crate) fn has_no_vote(members: &Membership, replica: u64) -> bool {
    !members.is_joint() && !members.voters.contains(&ReplicaId(replica))
}

/// The catalog command for a move.
pub fn move_command(step: &Move) -> PlaceReplicas {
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

    use engine::catalog::placement::{MoveCause, UnresponsiveNode, UnresponsiveNodes};
    use engine::catalog::{NodeView, PlacementView, ReplicaView};

    use super::*;
    use crate::layout::tests::node;

    const GROUP: (HubId, PartitionId) = (HubId(1), PartitionId(0));

    /// Whether a group with the desired replicas 1, 2 and 4 has settled. Replica ids equal node ids.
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
            fencing: None,
            left: Vec::new(),
            founded: None,
        };
        let unresponsive = UnresponsiveNode { since: Duration::ZERO, replaced_at: Some(Duration::ZERO) };
        let nodes = lost.iter().map(|node| (NodeId(*node), unresponsive)).collect();
        let absent = UnresponsiveNodes { nodes, ..UnresponsiveNodes::default() };
        let layout = Layout { placements: vec![placement], absent, ..Layout::default() };
        (layout, Membership { learners: set(learners), ..Membership::of_voters(set(voters)) })
    }

    #[test]
    fn corrupt_learner_can_be_evicted_while_awaiting_promotion() {
        let (layout, members) = group(&[1, 2, 3], &[4], &[]);
        assert!(can_evict(&layout, GROUP, &members, 4), "it never becomes one");
        assert!(!can_evict(&layout, GROUP, &members, 2), "the fourth is to become one first");
        let joint = Membership { outgoing: members.voters.clone(), ..members };
        assert!(!can_evict(&layout, GROUP, &joint, 4), "a change is under way");
    }

    #[test]
    fn draining_an_unresponsive_node_aborts_the_move_to_it() {
        let (mut layout, members) = group(&[1, 2, 3], &[4], &[]);
        layout.nodes = vec![NodeView { state: NodeState::Draining, ..node(4) }];
        assert!(!has_settled(&layout, GROUP, &members), "it gets there, and moves on then");
        layout.absent.nodes.insert(NodeId(4), UnresponsiveNode { since: Duration::ZERO, replaced_at: None });
        assert!(has_settled(&layout, GROUP, &members));
        layout.nodes = vec![node(4)];
        assert!(!has_settled(&layout, GROUP, &members), "it may come back");
    }

    #[test]
    fn moves_are_replanned_on_layout_changes_but_not_on_elapsed_time() {
        let (mut before, _) = group(&[1, 2, 4], &[], &[]);
        let unresponsive =
            UnresponsiveNode { since: Duration::ZERO, replaced_at: Some(Duration::from_secs(10)) };
        before.absent.nodes.insert(NodeId(4), unresponsive);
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
    fn sole_replica_is_not_moved_back_to_where_its_predecessor_leads() {
        let (layout, _) = group(&[3], &[], &[]);
        let (hub, partition) = GROUP;
        let to =
            |node| Move { hub, partition, version: 1, nodes: vec![NodeId(node)], why: MoveCause::Leaves };
        let is_kept_back = |node, leader| returns_to_old_leader(&layout, &to(node), Some(NodeId(leader)));
        assert!(is_kept_back(3, 3) && !is_kept_back(5, 3));
        assert!(!is_kept_back(1, 1), "that replica stays what it is");
    }

    #[test]
    fn a_group_does_not_shrink_to_a_replica_that_has_halted() {
        let ((layout, _), (hub, partition)) = (group(&[1, 2, 4], &[], &[]), GROUP);
        let progress = ReplicationProgress { unresponsive: [1].into(), ..ReplicationProgress::default() };
        let waits = |nodes: &[u64]| {
            let nodes = nodes.iter().copied().map(NodeId).collect();
            let step = Move { hub, partition, version: 1, nodes, why: MoveCause::TooMany };
            shrinks_below_quorum(&layout, &step, &progress)
        };
        assert!(waits(&[1]) && waits(&[1, 2]));
        assert!(!waits(&[2]) && !waits(&[2, 4]) && !waits(&[1, 2, 5]));
    }

    #[test]
    fn group_is_settled_once_it_has_its_members_or_one_is_lost() {
        assert!(settles(&[1, 2, 4], &[], &[]));
        assert!(!settles(&[1, 2, 3], &[4], &[]), "the fourth is joining");
        assert!(!settles(&[1, 2, 3, 4], &[], &[]), "the third is being removed");
        assert!(settles(&[1, 2, 3], &[4], &[4]), "the fourth was lost while joining");
        assert!(settles(&[1], &[2, 4], &[4]), "the second came with it, and waits for it");
    }
}
