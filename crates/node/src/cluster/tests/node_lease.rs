//! Tests of the node lease with too few reachable seed nodes, and with a stalled catalog.

use engine::id::Lineage;

use super::*;

const LEASE: Duration = Duration::from_secs(1);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hubs_keep_serving_through_a_catalog_stall_longer_than_any_lease() {
    let net = Net::with_leases(LEASE);
    let members = three(&net).await;
    let hub = members[1].hub().await;
    for member in &members {
        member.serves(true).await;
        member.node.catalog.member.release().await;
    }
    // The worker connects while the catalog is already down.
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(work::work(Arc::clone(&hub), Arc::default()));
    for member in &members {
        tasks.spawn(work::tick(Arc::clone(&member.node)));
    }
    let clock = &members[0].node.platform().clock;
    let (until, mut number) = (clock.monotonic() + LEASE * 3, 0);
    while clock.monotonic() < until {
        assert!(matches!(begin(&hub, &format!("order-{number}")).await, Reply::Started { .. }));
        work::ends(&hub, &format!("order-{number}")).await;
        number += 1;
    }
    tasks.shutdown().await;
    drop(hub);
    for member in members {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fenced_replicas_do_not_serve_even_if_they_regain_a_quorum() {
    let net = Net::with_leases(LEASE);
    let mut members = three(&net).await;
    let hub = members[0].hub().await;
    let group = (hub.id(), PartitionId(0));
    let (lost, none) = ([NodeId(3)].into(), [].into());
    let first = Arc::clone(&members[0].node);
    let mut watch = first.catalog().watch();
    let reported = watch.wait_for(|layout| {
        layout.placements[0].replicas.len() == 3 && first.fences.unfenceable(layout, &lost).is_empty()
    });
    drop(tokio::time::timeout(TIMEOUT, reported).await.expect("the third reports its seed set"));
    // The third node is down while the partition is fenced.
    let third = members.remove(2);
    let disk = third.end(&net).await;
    let lineages = [(group, Lineage(2))].into_iter().collect();
    let fenced = async { while first.fences.fence(&lineages, &lost, &none).await.is_err() {} };
    tokio::time::timeout(TIMEOUT, fenced).await.expect("a quorum of seeds is up");
    let (layout, unknown) = (first.layouts.read().await.expect("a quorum"), [NodeId(9)].into());
    assert_eq!(layout.placements[0].fences(), lineages);
    assert_eq!(first.fences.unfenceable(&layout, &unknown), unknown, "it may remember any seed set");
    first.fences.fence(&lineages, &unknown, &unknown).await.expect("it is attested");
    assert!(!first.replicas.closed.must_stay_closed(group.0, group.1), "the new lineage may open");
    drop(first);
    let closed = |member: &Member| member.node.registry.get(group.0, group.1).is_none();
    for member in &members {
        // A delayed node has no lease, and gets none until it has closed its replica.
        assert!(!member.node.node_lease.serves() || closed(member), "no node serves the old lineage");
    }
    for member in &members {
        member.serves(true).await;
        assert!(closed(member));
    }
    // The third node returns, and the second restarts with only its durable state.
    let second = members.remove(1);
    let again = second.end(&net).await;
    for (id, disk) in [(3, disk), (2, again)] {
        members.push(start(&net, id, disk).await);
    }
    for member in &members {
        member.serves(true).await;
        assert!(closed(member));
    }
    // The hub's other partition keeps working.
    let id = (0..).map(|number| format!("order-{number}")).find(|id| instance(id).partition(2).0 == 1);
    assert!(matches!(begin(&hub, &id.expect("half of them")).await, Reply::Started { .. }));
    drop(hub);
    for member in members {
        member.end(&net).await;
    }
    net.cable.unplug();
}
