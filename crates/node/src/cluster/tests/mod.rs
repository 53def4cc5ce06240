//! Tests of several nodes in one process, over links that can be cut: growth from one node, and node failure.

mod cluster_version;
mod disk_space;
mod evidence;
mod leader_balance;
mod lease;
mod liveness;
mod node_lease;
mod panics;
mod repair;
mod restoring;
mod rollback;
mod work;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use control::placer;
use engine::catalog::{self, CreateCredential, Mode, NodeState, RemoveNode, Role, SetNodeState};
use engine::id::{InstanceId, NodeId, PartitionId};
use engine::partition::command::{Command, RaiseEvent, StartOrchestration};
use engine::partition::effect::Reply;
use partition::messages::Unavailable;
use replication::Membership;

use super::reconciler::Driver;
use crate::catalog::credentials::{Access, Refresh, token_hash};
use crate::testing::cluster::*;
use crate::{Hub, HubError, Node, StartError};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_grows_from_one_node_and_survives_losing_it() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let hub = first.hub().await;
    for number in 0..20 {
        assert!(matches!(begin(&hub, &format!("order-{number}")).await, Reply::Started { .. }));
    }
    first.has_voters(1).await;
    let second = first.with_another(&net, 2).await;
    let third = first.with_another(&net, 3).await;
    third.has_voters(3).await;
    // Any node serves.
    let there = third.hub().await;
    assert!(matches!(begin(&there, "order-20").await, Reply::Started { .. }));
    assert!(second.hub().await.instance(&instance("order-3"), false).await.expect("an answer").is_some());
    drop(hub);
    let disk = first.end(&net).await;
    assert!(matches!(begin(&there, "order-21").await, Reply::Started { .. }));
    for number in 0..22 {
        let id = instance(&format!("order-{number}"));
        assert!(there.instance(&id, false).await.expect("an answer").is_some(), "{id} is lost");
    }
    // The node restarts with its old disk and catches up.
    let first = start(&net, 1, disk).await;
    let hub = first.hub().await;
    let event = Command::RaiseEvent(RaiseEvent {
        instance: "order-21".to_owned(),
        name: "paid".to_owned(),
        ..RaiseEvent::default()
    });
    assert_eq!(hub.submit(&instance("order-21"), event).await.expect("a leader takes it"), Reply::Done);
    drop((hub, there));
    for member in [first, second, third] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_node_can_be_lost_without_reducing_availability() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let hub = first.hub().await;
    assert!(matches!(begin(&hub, "order-1").await, Reply::Started { .. }));
    let second = first.with_another(&net, 2).await;
    first.node.hub_admin.create("later", (2, Mode::Conservative), "ann").await.expect("it is created");
    let mut watch = first.node.catalog().watch();
    let placed = watch.wait_for(|layout| {
        let is_whole = layout.nodes.len() == 2 && layout.placements.len() == 5;
        is_whole && placer::moves(layout, &BTreeSet::new()).is_empty()
    });
    let placed = tokio::time::timeout(TIMEOUT, placed).await.expect("there is nothing to move");
    let nodes = |it: &catalog::PlacementView| it.replicas.iter().map(|it| it.node.0).collect::<Vec<_>>();
    assert_eq!(placed.placements.iter().map(nodes).collect::<Vec<_>>(), vec![[1]; 5]);
    drop(placed);
    second.end(&net).await;
    assert!(matches!(begin(&hub, "order-2").await, Reply::Started { .. }));
    drop(hub);
    first.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_comes_back_after_all_its_nodes_were_down_at_once() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    assert!(matches!(begin(&*first.hub().await, "order-1").await, Reply::Started { .. }));
    let second = first.with_another(&net, 2).await;
    let third = first.with_another(&net, 3).await;
    third.has_voters(3).await;
    let mut disks = Vec::new();
    for member in [first, second, third] {
        disks.push((member.id.0, member.end(&net).await));
    }
    let mut members = Vec::new();
    for (id, disk) in disks {
        members.push(start(&net, id, disk).await);
    }
    let found = async {
        let mut ticker = tokio::time::interval(Duration::from_millis(50));
        loop {
            ticker.tick().await;
            if let Ok(hub) = members[2].node.hubs.get_or_create("orders").await
                && let Ok(Some(_)) = hub.instance(&instance("order-1"), false).await
            {
                break;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, found).await.expect("the catalog and the hub elect leaders");
    for member in members {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_starting_without_catalog_quorum_reopens_its_cached_hubs() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    assert!(matches!(begin(&*first.hub().await, "order-1").await, Reply::Started { .. }));
    let second = first.with_another(&net, 2).await;
    let third = first.with_another(&net, 3).await;
    third.has_voters(3).await;
    let (name, secret_hash) = ("ann".to_owned(), token_hash("her token").to_vec().into());
    let ann = CreateCredential {
        name,
        secret_hash,
        roles: vec![Role::Viewer.into()],
        ..CreateCredential::default()
    };
    let created =
        Access::default().change(third.node.credentials(), catalog::Command::CreateCredential(ann)).await;
    assert_eq!(created, Ok(catalog::Reply::Noted));
    let disk = first.end(&net).await;
    second.end(&net).await;
    let third = start(&net, 3, third.end(&net).await).await;
    let (mut watch, access) = (third.node.catalog().watch(), Arc::new(Access::default()));
    access.spawn(third.node.credentials(), third.node.tasks(), Refresh::FromStart);
    let knows_ann = async {
        let mut ticker = tokio::time::interval(Duration::from_millis(20));
        while access.by_token("her token", engine::time::Timestamp::ZERO).is_err() {
            ticker.tick().await;
        }
    };
    tokio::time::timeout(TIMEOUT, knows_ann).await.expect("it is cached");
    assert!(watch.layout().is_kept);
    let hub = third.node.hub_registry.by_name("orders").expect("the hub is open");
    assert!((0..2).all(|partition| third.node.registry.get(hub.id(), PartitionId(partition)).is_some()));
    assert!(third.node.is_ready());
    // A second node restores the quorum of both the hub and the catalog.
    let first = start(&net, 1, disk).await;
    let updated = watch.wait_for(|layout| !layout.is_kept);
    drop(tokio::time::timeout(TIMEOUT, updated).await.expect("the catalog is reachable"));
    assert!(hub.instance(&instance("order-1"), false).await.expect("an answer").is_some());
    drop(hub);
    for member in [first, third] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_node_gives_its_replicas_to_others_and_can_be_removed() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let hub = first.hub().await;
    assert!(matches!(begin(&hub, "order-1").await, Reply::Started { .. }));
    let mut others = Vec::new();
    for number in 2..=4 {
        others.push(first.with_another(&net, number).await);
    }
    first.has_voters(3).await;
    // A deleted hub can be undeleted, so its replicas move too.
    first.node.hub_admin.create("old", (1, Mode::Conservative), "ann").await.expect("it is created");
    first.node.hub_admin.delete("old", "ann").await.expect("it is deleted");
    let drain = SetNodeState { node: 1, state: NodeState::Draining.into(), version: None };
    let reply = first.node.catalog().propose(catalog::Command::SetNodeState(drain)).await.expect("a leader");
    assert!(matches!(reply, catalog::Reply::Node(_)), "{reply:?}");
    others[0].node.catalog().announce_change();
    let mut watch = others[1].node.catalog().watch();
    let emptied = watch.wait_for(|layout| {
        layout
            .placements
            .iter()
            .flat_map(|placement| &placement.replicas)
            .all(|replica| replica.node != first.id)
    });
    drop(tokio::time::timeout(TIMEOUT, emptied).await.expect("replicas are placed elsewhere"));
    others[0].has_voters(3).await;
    let left = async {
        let mut watch = first.node.catalog().watch();
        while !first.node.registry.all().is_empty() {
            watch.next_layout().await;
        }
    };
    tokio::time::timeout(TIMEOUT, left).await.expect("nothing of it stays");
    let remove = catalog::Command::RemoveNode(RemoveNode { node: 1 });
    let reply = others[0].node.catalog().propose(remove).await.expect("a leader");
    assert!(matches!(reply, catalog::Reply::Node(_)), "{reply:?}");
    drop(hub);
    first.end(&net).await;
    let hub = others[2].hub().await;
    assert!(hub.instance(&instance("order-1"), false).await.expect("an answer").is_some());
    drop(hub);
    for member in others {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_that_failed_to_open_is_not_recreated() {
    let net = Net::new();
    let disk = platform::fault::SimDisk::new(1);
    let member = start(&net, 1, disk.clone()).await;
    assert!(matches!(begin(&*member.hub().await, "order-1").await, Reply::Started { .. }));
    member.node.hub_admin.delete("orders", "ann").await.expect("it is deleted");
    member.end(&net).await;
    for partition in 0..2 {
        let path = format!("/data/tables/hub-1-partition-{partition}.redb");
        assert!(disk.flip_bit(Path::new(&path), 0, 0), "there is a file");
    }
    let member = start(&net, 1, disk).await;
    member.node.hub_admin.undelete("orders", "ann").await.expect("the catalog restores it");
    let hub = member.hub().await;
    let metrics = member.node.metrics();
    let halted = async {
        while metrics.partitions.halted.get() < 2 {
            member.node.catalog().announce_change();
            let mut watch = member.node.catalog().watch();
            watch.next_layout().await;
        }
    };
    tokio::time::timeout(TIMEOUT, halted).await.expect("it is counted");
    for _ in 0..3 {
        member.node.catalog().announce_change();
        let mut watch = member.node.catalog().watch();
        watch.next_layout().await;
    }
    assert_eq!(metrics.partitions.halted.get(), 2, "it is not tried again");
    assert!(
        member.node.registry.all().iter().all(|(replica_handle, _)| replica_handle.hub != hub.id()),
        "nothing was made in its place"
    );
    drop(hub);
    member.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn created_hub_that_cannot_open_yet_is_not_reported_as_unchanged() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    first.has_voters(1).await;
    // The node misses the removal of the hub with this name, as if it happened through another node.
    first.node.tasks().shut_down().await;
    let delete = catalog::Command::DeleteHub(catalog::DeleteHub { name: "orders".to_owned() });
    let remove = catalog::Command::RemoveHub(catalog::RemoveHub { name: "orders".to_owned() });
    for command in [delete, remove] {
        first.node.catalog().propose(command).await.expect("the catalog answers");
    }
    let message = first.node.hub_admin.create("orders", (1, Mode::Conservative), "ann").await.err();
    assert!(matches!(message, Some(HubError::Unavailable(Unavailable::Unknown))), "{message:?}");
    assert_eq!(first.node.catalog().hubs().await.expect("the catalog answers").len(), 1);
    first.node.stop().await.expect("an orderly stop");
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_catalog_read_does_not_reopen_a_locally_deleted_hub() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    first.has_voters(1).await;
    first.node.tasks().shut_down().await;
    // The reconciler yields after opening each replica, and reaches this hub before "orders".
    let mails =
        first.node.hub_admin.create("mails", (1, Mode::Conservative), "ann").await.expect("it is new").id();
    let node = Arc::clone(&first.node);
    let mut round = Box::pin(async move { Driver::new(&node.executor, None).round().await });
    let half_way = std::future::poll_fn(|context| {
        assert!(round.as_mut().poll(context).is_pending(), "it pauses");
        first.node.registry.get(mails, PartitionId(0)).map_or(Poll::Pending, |_| Poll::Ready(()))
    });
    tokio::time::timeout(TIMEOUT, half_way).await.expect("the replica is opened");
    let continues = async {
        let is_deleted = |hub: &catalog::HubView| hub.deleted.is_some();
        while !first.node.catalog().hubs().await.expect("the catalog answers").iter().any(is_deleted) {}
        round.await.expect("the catalog answers");
    };
    let both = async { tokio::join!(biased; first.node.hub_admin.delete("orders", "ann"), continues).0 };
    tokio::time::timeout(TIMEOUT, both).await.expect("both end").expect("it is deleted");
    let found = first.node.hubs.get("orders").await.err();
    assert!(matches!(found, Some(HubError::Deleted(_))), "{found:?}");
    first.node.stop().await.expect("an orderly stop");
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_to_a_deleted_hub_through_a_stale_node_survive_undelete() {
    let net = Net::new();
    let ([first, second, third], hub) = leader_balance::three(&net).await;
    drop(second.hub().await);
    let does_not_follow = second.node.hub_opener.sync_lock.write().await;
    first.node.hub_admin.delete("orders", "ann").await.expect("it is deleted");
    assert!(matches!(begin(&*second.hub().await, "order-1").await, Reply::Started { .. }));
    drop(does_not_follow);
    let back = first.node.hub_admin.undelete("orders", "ann").await.expect("it is restored");
    assert!(back.instance(&instance("order-1"), false).await.expect("an answer").is_some());
    drop(back);
    leader_balance::end(&net, [first, second, third], hub).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hub_that_reuses_a_removed_hubs_name_is_distinct_on_all_nodes() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let old = first.hub().await;
    let mut others = Vec::new();
    for number in 2..=3 {
        others.push(first.with_another(&net, number).await);
    }
    first.has_voters(3).await;
    first.node.hub_admin.delete("orders", "ann").await.expect("it is deleted");
    first.node.hub_admin.remove("orders", "ann").await.expect("it is removed");
    let new = first.hub().await;
    assert_ne!(new.id(), old.id());
    first.has_voters(3).await;
    for other in &others {
        let opened = async {
            let mut watch = other.node.catalog().watch();
            while other.node.hub_registry.by_name("orders").is_none_or(|hub| hub.id() != new.id())
                || other.node.registry.all().iter().any(|(replica_handle, _)| replica_handle.hub == old.id())
                || other.node.registry.get(new.id(), PartitionId(1)).is_none()
            {
                watch.next_layout().await;
            }
        };
        tokio::time::timeout(TIMEOUT, opened).await.expect("the new hub is open");
    }
    drop(old);
    first.end(&net).await;
    assert!(matches!(begin(&*others[0].hub().await, "order-1").await, Reply::Started { .. }));
    drop(new);
    for member in others {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_version_rises_on_all_nodes_once_the_last_one_connects() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let second = first.with_another(&net, 2).await;
    for member in [&first, &second] {
        let mut watch = member.node.catalog().watch();
        let raised = watch.wait_for(|layout| {
            layout.cluster_settings.cluster_version() == engine::cluster_version::CLUSTER_VERSION
        });
        drop(tokio::time::timeout(TIMEOUT, raised).await.expect("both know it"));
        assert_eq!(member.node.gateway().cluster_version().get(), engine::cluster_version::CLUSTER_VERSION);
    }
    for member in [first, second] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_that_an_older_node_would_misread_does_not_reach_the_log() {
    let node = open(&Net::new(), (1, "none"), &platform::fault::SimDisk::new(1)).await;
    node.catalog.register(about(NodeId(1))).await.expect("the catalog answers").expect("it may join");
    let raise =
        catalog::RaiseClusterVersion { to: engine::cluster_version::CLUSTER_VERSION_MIN, nodes: vec![1] };
    node.catalog().propose(catalog::Command::RaiseClusterVersion(raise)).await.expect("the catalog answers");
    let entries = node.metrics().log.commits.get();
    let take_over = catalog::backup::TakeOver::default();
    let outcome = node.catalog().propose(catalog::Command::TakeOver(take_over)).await;
    assert_eq!(outcome, Ok(catalog::Reply::Refused(catalog::Refusal::NodesOlder)));
    assert_eq!(node.metrics().log.commits.get(), entries);
    node.stop().await.expect("an orderly stop");
}
