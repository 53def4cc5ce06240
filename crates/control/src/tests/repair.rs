//! Transcripts of replica repair.

use super::*;
use crate::repair::RepairEvent;

#[test]
fn a_corrupt_replica_is_evicted_and_quarantined_once_it_has_left() {
    let mut node = TestNode { faulty: vec![(KEY, ReplicaFault::Unopened)], ..TestNode::default() };
    assert_eq!(node.round(layout(&[1, 2, 3])), "QueryMembers, Publish");
    assert_eq!(node.voters_are(&[1, 2, 3]), "Evict leaving [2, 3], AnnounceChange");
    assert_eq!(node.step(Event::Repair(RepairEvent::Evicted(KEY))), "MarkEvicted");
    assert_eq!(node.round(layout(&[2, 3])), "QueryMembers, Publish");
    assert_eq!(node.voters_are(&[1, 2, 3]), "");
    assert_eq!(node.voters_are(&[2, 3]), "Quarantine");
}

#[test]
fn a_replica_that_reopened_during_the_query_is_not_quarantined() {
    let mut node = TestNode { faulty: vec![(KEY, ReplicaFault::Unopened)], ..TestNode::default() };
    assert_eq!(node.round(layout(&[2, 3])), "QueryMembers, Publish");
    node.faulty.clear();
    assert_eq!(node.voters_are(&[2, 3]), "");
}

#[test]
fn a_replica_that_does_not_fit_is_relocated_only_before_it_votes() {
    let mut node = TestNode { oversized: vec![KEY], ..TestNode::default() };
    assert_eq!(node.round(layout(&[1, 2, 3])), "QueryMembers, Publish");
    assert_eq!(node.voters_are(&[1, 2, 3]), "");
    assert_eq!(node.voters_are(&[2, 3]), "ReportShortage");
}
