//! Transcripts of replica placement.

use super::*;

#[test]
fn a_move_is_proposed_once_after_its_group_has_settled() {
    let mut node = TestNode { leads_catalog: true, ..TestNode::default() };
    assert_eq!(node.round(layout(&[2, 3])), "Publish, PlanMoves [QueryMembers]");
    assert_eq!(node.voters_are(&[1, 2, 3]), "PlanMoves []");
    assert_eq!(node.round(layout(&[2, 3])), "Publish, PlanMoves [QueryMembers]");
    assert_eq!(node.voters_are(&[2, 3]), "ProposeMoves, AnnounceChange");
    assert_eq!(node.voters_are(&[2, 3]), "");
}

#[test]
fn a_group_whose_leader_does_not_respond_is_not_moved() {
    let mut node = TestNode { leads_catalog: true, ..TestNode::default() };
    node.round(layout(&[2, 3]));
    assert_eq!(node.step(node.queries[0].response(None).unwrap()), "PlanMoves []");
}

#[test]
fn a_balanced_layout_is_planned_once() {
    let mut node = TestNode { leads_catalog: true, ..TestNode::default() };
    assert_eq!(node.round(layout(&[1, 2, 3])), "Publish, PlanMoves []");
    assert_eq!(node.round(layout(&[1, 2, 3])), "Publish");
}
