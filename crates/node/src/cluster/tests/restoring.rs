//! Tests of a node restored from a copy taken when it held its partitions' only replicas.

use engine::catalog::{PlaceReplicas, SetReplication};

use super::leader_balance::end;
use super::*;

async fn replicate(member: &Member, target: u32) {
    let name = member.hub().await.name().to_owned();
    let set = catalog::Command::SetReplication(SetReplication {
        name,
        target,
        min: 1,
        ..SetReplication::default()
    });
    until(async || member.node.catalog().propose(set.clone()).await == Ok(catalog::Reply::Noted)).await;
}

/// Waits until the first partition has one replica, and returns its node.
async fn alone_with_it(member: &Member) -> NodeId {
    let hub = member.hub().await.id();
    let alone = async || {
        let members = member.members(hub, PartitionId(0)).await.ok()?;
        let placement = member.node.layouts.read().await.ok()?.placement(hub, PartitionId(0))?.clone();
        let [only] = placement.replicas.as_slice() else { return None };
        (members == Membership::of_voters([replication::ReplicaId(only.replica)])).then_some(only.node)
    };
    until(async || alone().await.is_some()).await;
    alone().await.expect("it stays")
}

/// Starts three nodes with a single-replica hub. Returns the first partition's node, and the other two.
async fn one_and_others(net: &Net) -> (Member, Vec<Member>) {
    let mut members = three(net).await;
    replicate(&members[0], 1).await;
    let id = alone_with_it(&members[0]).await;
    (members.remove(members.iter().position(|member| member.id == id).expect("a member")), members)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_restored_to_when_it_was_the_only_one_follows_those_added_since() {
    let net = Net::new();
    let (restored, mut members) = one_and_others(&net).await;
    let id = restored.id;
    let disk = restored.end(&net).await;
    let (older, restored) = (disk.fork(7), start(&net, id.0, disk).await);
    replicate(&restored, 3).await;
    restored.has_voters(3).await;
    let hub = members[0].hub().await;
    let orders = (0..16).map(|number| format!("order-{number}"));
    for order in orders.clone() {
        assert!(matches!(begin(&hub, &order).await, Reply::Started { .. }));
    }

    restored.end(&net).await;
    members.push(start(&net, id.0, older).await);
    let there = members[2].hub().await;
    for order in orders {
        assert!(
            there.instance(&instance(&order), false).await.expect("an answer").is_some(),
            "{order} is lost"
        );
    }
    members[0].has_caught_up(id).await;
    drop(there);
    end(&net, members.try_into().unwrap_or_else(|_| panic!("three")), hub).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sole_replica_resumes_after_a_restart_once_its_move_target_is_abandoned() {
    let net = Net::new();
    let (holder, mut members) = one_and_others(&net).await;
    let (id, hub) = (holder.id, holder.hub().await.id());
    let (lost, other) = (members.remove(0), members.remove(0));
    let nodes = vec![lost.id.0];
    lost.end(&net).await;
    until(async || {
        let Ok(layout) = holder.node.layouts.read().await else { return false };
        let version = layout.placement(hub, PartitionId(0)).expect("it is placed").version;
        let place = PlaceReplicas { hub: hub.0, partition: 0, version, nodes: nodes.clone() };
        let placed = holder.node.catalog().propose(catalog::Command::PlaceReplicas(place)).await;
        matches!(placed, Ok(catalog::Reply::Placement(_)))
    })
    .await;
    let holder = start(&net, id.0, holder.end(&net).await).await;
    until(async || holder.members(hub, PartitionId(0)).await.is_ok()).await;
    tokio::join!(holder.end(&net), other.end(&net));
    net.cable.unplug();
}
