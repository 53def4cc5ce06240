//! Tests of permanent node loss: replicas are replaced, and the cluster survives the next loss.

use replication::ReplicaId;

use super::*;
use crate::catalog::layout::Layout;

impl Member {
    /// Waits until every group has three voters, none of them on the lost node.
    pub(super) async fn sees_replaced(&self, lost: NodeId) {
        let mut watch = self.node.catalog().watch();
        let replaced = async {
            loop {
                let layout = watch.layout();
                if self.is_replaced_in(&layout, lost).await {
                    return;
                }
                // Membership also changes without a catalog change.
                drop(tokio::time::timeout(Duration::from_millis(50), watch.next_layout()).await);
            }
        };
        if tokio::time::timeout(TIMEOUT, replaced).await.is_err() {
            let layout = self.node.catalog().cached();
            let Layout { placements, absent, .. } = &*layout;
            panic!("no node replaces {lost}: {absent:?}, {placements:?}");
        }
    }

    async fn is_replaced_in(&self, layout: &Layout, lost: NodeId) -> bool {
        for placement in &layout.placements {
            let members = self.members(placement.hub, placement.partition).await.unwrap_or_default();
            let wanted = placement.replicas.iter().map(|replica| ReplicaId(replica.replica));
            let is_whole = placement.replicas.len() == 3 && members == Membership::of_voters(wanted);
            if !is_whole || placement.replicas.iter().any(|replica| replica.node == lost) {
                return false;
            }
        }
        true
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_node_is_replaced_and_returns_as_an_ordinary_node() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let hub = first.hub().await;
    assert!(matches!(begin(&hub, "order-1").await, Reply::Started { .. }));
    let second = first.with_another(&net, 2).await;
    let third = first.with_another(&net, 3).await;
    first.has_voters(3).await;
    let lost = second.id;
    let disk = second.end(&net).await;
    // Its replicas have no destination until this node joins.
    let fourth = first.with_another(&net, 4).await;
    first.sees_replaced(lost).await;
    drop(hub);
    first.end(&net).await;
    let there = fourth.hub().await;
    assert!(matches!(begin(&there, "order-2").await, Reply::Started { .. }));
    assert!(there.instance(&instance("order-1"), false).await.expect("an answer").is_some());
    let second = start(&net, 2, disk).await;
    // Now the first node is lost, and the returned node can replace it.
    fourth.sees_replaced(NodeId(1)).await;
    // Its failure timeout starts at its own first observation.
    let mut watch = second.node.catalog().watch();
    let agrees = watch.wait_for(|layout| layout.absent.is_replaced(NodeId(1)));
    drop(tokio::time::timeout(TIMEOUT, agrees).await.expect("it is lost to this one too"));
    drop(there);
    for member in [second, third, fourth] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_node_keeps_entries_that_the_others_lost_until_an_operator_discards_them() {
    let orders = async |member: &Member, numbers: std::ops::Range<u32>| {
        let hub = member.hub().await;
        for number in numbers {
            assert!(matches!(begin(&hub, &format!("order-{number}")).await, Reply::Started { .. }));
        }
    };
    let mut net = Net::new();
    let ([first, second, third], _) = leader_balance::three(&net).await;
    orders(&first, 0..8).await;
    let older = (first.disk.fork(1), second.disk.fork(2));
    orders(&first, 8..40).await;
    first.has_caught_up(third.id).await;
    let keys = |member: &Member| -> BTreeSet<_> {
        member
            .node
            .registry
            .all()
            .iter()
            .filter(|(replica_handle, _)| replica_handle.hub.0 > 0)
            .map(|(replica_handle, _)| replica_handle.key)
            .collect()
    };
    let had = keys(&third);
    let (newer, ..) = tokio::join!(third.end(&net), first.end(&net), second.end(&net));
    let (first, second) = tokio::join!(start(&net, 1, older.0), start(&net, 2, older.1));
    let fourth = first.with_another(&net, 4).await;
    first.sees_replaced(NodeId(3)).await;

    let third = start(&net, 3, newer).await;
    let is_forked = |it| {
        third
            .node
            .registry
            .all()
            .iter()
            .any(|(replica_handle, _)| replica_handle.key == it && replica_handle.is_forked())
    };
    until(async || had.iter().copied().all(is_forked)).await;
    until(async || third.node.metrics().partitions.state_mismatches.get() >= 2).await;
    orders(&third, 40..48).await;
    assert_eq!(keys(&third), had);

    net.discard_forked = true;
    let third = start(&net, 3, third.end(&net).await).await;
    until(async || third.node.is_ready() && keys(&third).is_disjoint(&had)).await;
    tokio::join!(first.end(&net), second.end(&net), third.end(&net), fourth.end(&net));
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_a_failed_wal_is_replaced_while_running_and_is_usable_after_a_restart() {
    let net = Net::new();
    let ([first, second, third], hub) = leader_balance::three(&net).await;
    third.disk.fail_syncs(u64::MAX);
    // The fourth node's registration is its first write to fail.
    let fourth = first.with_another(&net, 4).await;
    first.sees_replaced(third.id).await;
    assert!(first.node.detector.connected().contains(&third.id), "it stays reachable");
    assert_eq!(first.node.layouts.cached().absent.failed, BTreeSet::from([third.id]));
    assert!(matches!(begin(&hub, "order-1").await, Reply::Started { .. }));

    let Member { id, node, disk } = third;
    net.leave(id);
    node.tasks().shut_down().await;
    disk.fail_syncs(0);
    assert!(node.stop().await.is_err(), "such a log is not closed");
    drop(node);
    let third = start(&net, id.0, disk).await;
    for member in [&first, &third] {
        let mut watch = member.node.catalog().watch();
        let counts = watch.wait_for(|layout| layout.nodes.len() == 4 && layout.absent.nodes.is_empty());
        drop(tokio::time::timeout(TIMEOUT, counts).await.expect("all nodes respond"));
    }
    drop(hub);
    for member in [first, second, third, fourth] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_reachable_by_one_peer_is_not_unresponsive() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    first.has_voters(1).await;
    let second = first.with_another(&net, 2).await;
    let third = first.with_another(&net, 3).await;
    first.has_voters(3).await;
    let nodes = first.node.catalog().cached().nodes.clone();
    net.cable.cut(first.id, second.id);
    let notified = async {
        let mut ticker = tokio::time::interval(Duration::from_millis(20));
        while !first.node.detector.absent(&nodes).nodes.is_empty()
            || first.node.detector.connected().len() > 1
        {
            ticker.tick().await;
        }
    };
    tokio::time::timeout(TIMEOUT, notified).await.expect("the third reports the second as reachable");
    third.node.status_reporter.report();
    assert!(first.node.detector.absent(&nodes).nodes.is_empty());
    for member in [first, second, third] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failure_timeout_starts_at_node_loss_even_without_a_catalog() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let second = first.with_another(&net, 2).await;
    let third = first.with_another(&net, 3).await;
    first.has_voters(3).await;
    for member in [second, third] {
        member.end(&net).await;
    }
    let counted = async {
        let mut ticker = tokio::time::interval(Duration::from_millis(20));
        while first.node.detector.silent() < 2 {
            ticker.tick().await;
        }
    };
    tokio::time::timeout(TIMEOUT, counted).await.expect("it happens automatically");
    first.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_conditions_are_visible_from_other_nodes() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let second = first.with_another(&net, 2).await;
    second.node.metrics().partitions.halted.inc();
    let reported = async {
        let mut watch = first.node.catalog().watch();
        loop {
            if let Some(report) = first.node.catalog().reports().await.unwrap_or_default().pop() {
                return report;
            }
            watch.next_layout().await;
        }
    };
    let report = tokio::time::timeout(TIMEOUT, reported).await.expect("it is reported");
    assert_eq!(report.key.subject.kind(), catalog::health::Kind::Node(second.id));
    assert_eq!(report.key.property, runtime::observe::codes::PARTITION_HALTED.id);
    assert!(report.remove_when_expired, "it clears when no longer reported");
    second.end(&net).await;
    first.end(&net).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_process_is_rejected_even_if_no_peer_is_connected_to_both() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    drop(first.hub().await);
    let (second, third) = (first.with_another(&net, 2).await, first.with_another(&net, 3).await);
    first.has_voters(3).await;
    let refused =
        tokio::time::timeout(TIMEOUT, net.cable.until_duplicate_is_rejected(second.id, third.id)).await;
    let (by, duplicate) = refused.expect("it is noticed").remove(0);
    assert_eq!((by, duplicate.node, duplicate.incarnation), (second.id, third.id, 0));
    for member in [first, second, third] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

/// Three nodes. The last has removed a replica and moved its tables aside, because its disk fails deletions.
async fn with_rows_put_aside(net: &Net) -> [Member; 3] {
    let ([first, second, third], _) = leader_balance::three(net).await;
    first.has_caught_up(third.id).await;
    let (hub, partition) = (first.hub().await.id(), PartitionId(0));
    let damaged_path = third.node.registry.get(hub, partition).unwrap().0.path.with_extension("damaged");
    third.disk.fail_removals(u64::MAX);
    let version = first.node.catalog().cached().placement(hub, partition).expect("it is placed").version;
    let rebuild = catalog::PlaceReplicas { hub: hub.0, partition: 0, version, nodes: vec![1, 2] };
    let placed = first.node.catalog().propose(catalog::Command::PlaceReplicas(rebuild)).await;
    assert!(matches!(placed, Ok(catalog::Reply::Placement(_))), "{placed:?}");
    until(async || third.disk.contents(&damaged_path).is_some()).await;
    [first, second, third]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undeletable_tables_are_moved_aside_for_the_next_replica() {
    let net = Net::new();
    let [first, second, third] = with_rows_put_aside(&net).await;
    third.disk.fail_removals(0);
    first.has_voters(3).await;
    until(async || third.node.metrics().partitions.halted.get() == 0).await;
    tokio::join!(first.end(&net), second.end(&net), third.end(&net));
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn power_cut_after_moving_tables_aside_does_not_block_the_next_replica() {
    let net = Net::new();
    let [first, second, third] = with_rows_put_aside(&net).await;
    // Disconnect first, or the node would send messages that the forked disk does not reflect.
    net.leave(third.id);
    let disk = third.disk.fork(1);
    third.end(&net).await;
    disk.restart(platform::fault::Restart::PowerCut);
    let third = start(&net, 3, disk).await;
    first.has_voters(3).await;
    first.has_caught_up(third.id).await;
    until(async || third.node.metrics().partitions.halted.get() == 0).await;
    tokio::join!(first.end(&net), second.end(&net), third.end(&net));
    net.cable.unplug();
}
