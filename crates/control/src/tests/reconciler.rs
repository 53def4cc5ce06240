//! Transcripts of the reconciler.

use engine::catalog::{AuditCheckpoint, AuditPage, Link, Refusal, RegisterNode};

use super::*;

#[test]
fn a_removed_hub_is_dropped_but_not_one_created_during_the_read() {
    let mut node = TestNode { hubs: [1, 7].map(HubId).into(), ..TestNode::default() };
    assert_eq!(node.step(Event::Start(Arc::default())), "ReadCatalog");
    node.hubs.insert(HubId(8));
    assert_eq!(
        node.step(Event::CatalogRead(Arc::new(layout(&[1, 2, 3])))),
        "Accept, Configure, DropHub 7, SyncHub, OpenReplica 1, HubsSynced, Publish"
    );
}

#[test]
fn a_rolled_back_catalog_deletes_nothing() {
    let mut node = TestNode { hubs: [HubId(7)].into(), open: vec![KEY], ..TestNode::default() };
    let (mut previous, mut now) = (layout(&[1, 2, 3]), layout(&[2, 3, 4]));
    previous.cluster_settings.version = 2;
    assert_eq!(node.read(previous.clone(), now.clone()), "ReportRollback");

    // Its version has caught up, and it has reused the hub's id.
    (now.cluster_settings.version, now.hubs[0].key) = (2, "other".into());
    previous.cluster_settings.audit_head = Some(AuditCheckpoint::new(5, &[1; 8]));
    now.cluster_settings.audit_head = Some(AuditCheckpoint::new(4, &[2; 8]));
    assert_eq!(node.read(previous, now), "ReadAuditEvent");
    let page = AuditPage { audit_events: Vec::new(), last: Link::default() };
    assert_eq!(node.step(Event::AuditRead(page)), "CloseContestedHub, ReportRollback");
}

#[test]
fn an_unplaced_replica_is_removed_after_it_has_left_and_been_compared() {
    let mut node = TestNode { open: vec![KEY], ..TestNode::default() };
    assert_eq!(node.round(layout(&[1, 2, 3])), "SetMembers, Publish");
    assert_eq!(node.round(layout(&[2, 3, 4])), "SetMembers, QueryMembers, Publish");
    assert_eq!(node.voters_are(&[1, 2, 3]), "");
    assert_eq!(node.voters_are(&[2, 3, 4]), "CompareWithLeader");
    assert_eq!(node.step(Event::Redundant(KEY)), "RemoveReplica");
}

#[test]
fn a_cached_layout_only_reopens_stored_replicas() {
    let mut node = TestNode { hubs: [HubId(7)].into(), ..TestNode::default() };
    let unreachable = || Event::CatalogUnreachable(Arc::new(layout(&[1, 2, 3])));
    assert_eq!(node.step(unreachable()), "Configure, SyncHub, Publish");
    node.stored.push(GroupKey { replica: 9, ..KEY });
    assert_eq!(node.step(unreachable()), "Configure, SyncHub, OpenReplica 9, Publish");
}

#[test]
fn the_first_node_adds_itself_to_an_empty_catalog_only() {
    let reconciler = Reconciler::new(Some(RegisterNode::default()), false);
    let mut node = TestNode { reconciler, ..TestNode::default() };
    let actions = node.read(Layout::default(), Layout::default());
    assert_eq!(actions, "Accept, Configure, Register 1, AnnounceChange, HubsSynced, Publish");
    assert_eq!(node.step(Event::RegistrationRefused(1, Refusal::NodeNotFound)), "Register 0");
    node.round(layout(&[2, 3, 4]));
    assert_eq!(node.step(Event::RegistrationRefused(1, Refusal::NodeNotFound)), "ReportRefusal");
}

#[test]
fn the_catalog_leader_raises_the_cluster_version() {
    let cluster_versions = [2, 3, 4].map(|id| (NodeId(id), CLUSTER_VERSION)).into();
    let mut node = TestNode { cluster_versions, ..TestNode::default() };
    assert_eq!(node.round(layout(&[1, 2, 3])), "Publish");
    node.leads_catalog = true;
    assert_eq!(node.round(layout(&[1, 2, 3])), "Publish, PlanMoves [], RaiseClusterVersion");
}

#[test]
fn a_hub_contested_while_the_cache_is_applied_stays_closed() {
    let (mut node, cached) = (TestNode::default(), Arc::new(layout(&[1, 2, 3])));
    let actions = Reconciler::default().step(Event::CatalogUnreachable(cached), &node);
    node.contested = Some(HubId(1));
    let executed: Vec<_> = actions.into_iter().map(|action| node.execute(action)).collect();
    assert_eq!(executed, ["Configure", "", "Publish"]);
}
