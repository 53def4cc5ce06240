//! Tests what a node reports about itself and its hubs when seed nodes or partitions are unreachable.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::Mode;
use engine::id::PartitionId;
use engine::partition::effect::Reply;
use http_api::{Addresses, Filter, NodeApi};
use node::catalog::layout::ReplicasWanted;
use node::testing::cluster::{Member, Net, TIMEOUT, begin, instance, start, three};
use partition::replica::stale_reads::StaleReads;
use runtime::observe::codes;
use runtime::observe::metrics::Metrics;

/// The member's HTTP API.
fn api(member: &Member) -> NodeApi {
    let (config, platform) = (member.node.config().clone(), member.node.platform().clone());
    let metrics = Arc::new(Metrics::new("test", Duration::ZERO));
    let api = NodeApi::new(config, platform, metrics, Addresses::default());
    api.serve_node(Arc::clone(&member.node));
    api
}

/// Waits until its status reports ready, or not ready with a reason.
async fn wait_for_readiness(member: &Member, ready: bool) {
    let api = api(member);
    let reported = async {
        loop {
            let status = api.status().await;
            if status.ready == ready {
                return status.warnings;
            }
        }
    };
    let warnings = tokio::time::timeout(TIMEOUT, reported).await.expect("the condition is reached");
    let is_warned = warnings.iter().any(|warning| warning.code == codes::NOT_SERVING.id);
    assert_eq!(is_warned, !ready, "{warnings:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_stops_serving_until_it_regains_a_seed_node_quorum() {
    let net = Net::with_leases(Duration::from_secs(1));
    let mut members = three(&net).await;
    // The partition has a single replica, so its Raft group needs no other node.
    let wanted = ReplicasWanted { target: Some(1), ..ReplicasWanted::default() };
    let hub = members[0].node.hub_admin().create_with("lonely", (1, Mode::Conservative), wanted, "ann").await;
    let id = hub.expect("it is created").id();
    let layout = members[0].node.layouts().read().await.expect("the catalog answers");
    let at = layout.placement(id, PartitionId(0)).expect("it is placed").replicas[0].node;
    let alone = members.remove(members.iter().position(|member| member.id == at).expect("one of them"));
    let hub = alone.node.hubs().get_or_create("lonely").await.expect("the hub opens");
    assert!(matches!(begin(&hub, "order-1").await, Reply::Started { .. }));
    wait_for_readiness(&alone, true).await;
    let mut disks = Vec::new();
    for member in members {
        disks.push((member.id.0, member.end(&net).await));
    }
    wait_for_readiness(&alone, false).await;
    // A request now waits until there is a leader again.
    let waiting = Arc::clone(&hub);
    let pending = tokio::spawn(async move { begin(&waiting, "order-2").await });
    wait_for_readiness(&alone, false).await;
    assert!(!pending.is_finished(), "it is not served meanwhile");
    let (other, disk) = disks.remove(0);
    let back = start(&net, other, disk).await;
    assert!(matches!(pending.await.expect("no panic"), Reply::Started { .. }));
    alone.serves(true).await;
    assert!(hub.instance(&instance("order-1"), false).await.expect("an answer").is_some());
    drop(hub);
    for member in [alone, back] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_returns_local_data_and_names_missing_partitions() {
    let net = Net::new();
    let members = three(&net).await;
    let node = &members[0].node;
    let wanted = ReplicasWanted { target: Some(1), ..ReplicasWanted::default() };
    let hub = node.hub_admin().create_with("spread", (6, Mode::Conservative), wanted, "ann").await;
    let hub = hub.expect("it is created");
    for number in 0..12 {
        assert!(matches!(begin(&hub, &format!("order-{number}")).await, Reply::Started { .. }));
    }
    for partition in (0..6).map(PartitionId) {
        hub.counts(partition).await.expect("it is open and led, also without an order");
    }
    let placements = node.catalog().placements(hub.id()).await.expect("the catalog answers");
    let away = placements.iter().filter(|placement| placement.replicas[0].node != members[0].id);
    let away: Vec<PartitionId> = away.map(|placement| placement.partition).collect();
    assert!((1..6).contains(&away.len()), "they are spread: {away:?}");

    let api = api(&members[0]);
    let stale_reads = || StaleReads::new(Arc::clone(&node.platform().clock), None);
    let listed = api.instances("spread".to_owned(), Filter::default(), None, 100);
    let (page, seen) = stale_reads().around(listed).await.expect("some are here");
    let page = page.expect("a page");
    assert_eq!((seen.expect("it was seen").missing, page.next), (away.clone(), None));
    let is_here = |id: &String| !away.contains(&instance(id).partition(6));
    let here: BTreeSet<String> = (0..12).map(|number| format!("order-{number}")).filter(is_here).collect();
    assert_eq!(page.instances.into_iter().map(|it| it.id).collect::<BTreeSet<_>>(), here);

    let shown = stale_reads().around(api.cached_hub("spread".to_owned())).await;
    let (shown, seen) = shown.expect("some partitions are here");
    let counts = shown.expect("an answer").expect("it is known").instances.expect("they are counted");
    assert_eq!(counts.values().sum::<u64>(), here.len() as u64);
    assert_eq!(seen.expect("it was seen").missing, away);
    drop((hub, api));
    for member in members {
        member.end(&net).await;
    }
    net.cable.unplug();
}
