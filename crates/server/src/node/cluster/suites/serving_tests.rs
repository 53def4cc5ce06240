//! Nodes that hear too few seeds, and seeds whose catalog stands still.
//!
//! Not here: every order of questions and answers (`engine: models::serving`), and real processes (`it: seeds`).

use engine::catalog::Mode;
use engine::id::Lineage;

use super::*;
use crate::ingress::http::{Addresses, Backend as _, Filter, NodeApi};
use crate::node::layout::ReplicasWanted;
use crate::partition::replica::looking::Looking;

const LEASE: Duration = Duration::from_secs(1);

/// Three nodes whose leases are short, all of them seeds.
async fn three(net: &Net) -> Vec<Member> {
    let first = start(net, 1, platform::fault::SimDisk::new(1)).await;
    drop(first.hub().await);
    let second = first.with_another(net, 2).await;
    let third = first.with_another(net, 3).await;
    first.has_voters(3).await;
    vec![first, second, third]
}

impl Member {
    /// What is told of it.
    fn api(&self) -> NodeApi {
        let (config, platform) = (self.node.config().clone(), self.node.platform().clone());
        let metrics = Arc::new(Metrics::new("test", Duration::ZERO));
        let api = NodeApi::new(config, platform, metrics, Addresses::default());
        api.serve_node(Arc::clone(&self.node));
        api
    }

    async fn serves(&self, serves: bool) {
        let comes = async {
            let mut often = tokio::time::interval(Duration::from_millis(10));
            while self.node.serves() != serves {
                often.tick().await;
            }
        };
        tokio::time::timeout(PATIENCE, comes).await.expect("it comes to that");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_hears_too_few_seeds_serves_nobody_until_it_hears_them_again() {
    let net = Net::with_leases(LEASE);
    let mut members = three(&net).await;
    // Its partition is on one node, whose group needs nobody else.
    let wanted = ReplicasWanted { target: Some(1), ..ReplicasWanted::default() };
    let hub = members[0].node.create_hub_with("lonely", (1, Mode::Conservative), wanted, "ann").await;
    let id = hub.expect("it is created").id();
    let layout = members[0].node.layout().await.expect("the catalog answers");
    let at = layout.placement(id, PartitionId(0)).expect("it is placed").replicas[0].node;
    let alone = members.remove(members.iter().position(|member| member.id == at).expect("one of them"));
    let hub = alone.node.hub("lonely").await.expect("the hub opens");
    assert!(matches!(begin(&hub, "order-1").await, Reply::Started { .. }));
    assert!(alone.api().status().await.expect("it says how it is").ready);
    let mut disks = Vec::new();
    for member in members {
        disks.push((member.id.0, member.end(&net).await));
    }
    alone.serves(false).await;
    assert!(!alone.api().status().await.expect("it says how it is").ready);
    // Whoever asks now is held until somebody leads again.
    let waiting = Arc::clone(&hub);
    let asked = tokio::spawn(async move { begin(&waiting, "order-2").await });
    let (other, disk) = disks.remove(0);
    let back = start(&net, other, disk).await;
    assert!(matches!(asked.await.expect("no panic"), Reply::Started { .. }));
    assert!(alone.node.serves());
    assert!(hub.instance(&instance("order-1"), false).await.expect("an answer").is_some());
    drop(hub);
    for member in [alone, back] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_node_has_is_listed_and_what_it_lacks_is_named() {
    let net = Net::new();
    let members = three(&net).await;
    let node = &members[0].node;
    let wanted = ReplicasWanted { target: Some(1), ..ReplicasWanted::default() };
    let hub = node.create_hub_with("spread", (6, Mode::Conservative), wanted, "ann").await;
    let hub = hub.expect("it is created");
    for number in 0..12 {
        assert!(matches!(begin(&hub, &format!("order-{number}")).await, Reply::Started { .. }));
    }
    let placements = node.placements(hub.id()).await.expect("the catalog answers");
    let away = placements.iter().filter(|placement| placement.replicas[0].node != members[0].id);
    let away: Vec<PartitionId> = away.map(|placement| placement.partition).collect();
    assert!((1..6).contains(&away.len()), "they are spread: {away:?}");

    let api = members[0].api();
    let looking = || Looking::new(Arc::clone(&node.platform().clock), None);
    let listed = api.instances("spread".to_owned(), Filter::default(), None, 100);
    let (page, seen) = looking().around(listed).await.expect("some are here");
    let page = page.expect("a page");
    assert_eq!((seen.expect("it was seen").missing, page.next), (away.clone(), None));
    let is_here = |id: &String| !away.contains(&instance(id).partition(6));
    let here: BTreeSet<String> = (0..12).map(|number| format!("order-{number}")).filter(is_here).collect();
    assert_eq!(page.instances.into_iter().map(|it| it.id).collect::<BTreeSet<_>>(), here);

    let shown = looking().around(api.hub_as_heard("spread".to_owned())).await;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hubs_go_on_for_longer_than_any_lease_while_the_catalog_stands_still() {
    let net = Net::with_leases(LEASE);
    let members = three(&net).await;
    let hub = members[1].hub().await;
    for member in &members {
        member.serves(true).await;
        member.node.catalog.release().await;
    }
    // The worker comes when the catalog is gone already.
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
async fn replicas_that_were_given_up_are_a_majority_again_and_serve_nobody() {
    let net = Net::with_leases(LEASE);
    let mut members = three(&net).await;
    let hub = members[0].hub().await;
    let group = (hub.id(), PartitionId(0));
    // The third is elsewhere while somebody gives the partition up.
    let third = members.remove(2);
    let disk = third.end(&net).await;
    let is_over = members[0].node.begin_history(group, Lineage(2));
    tokio::time::timeout(PATIENCE, is_over).await.expect("most seeds are there");
    let closed = |member: &Member| member.node.seats.get(group.0, group.1).is_none();
    assert!(members.iter().all(closed), "nobody serves by the old history");
    // It comes back with one who has forgotten everything but what is on his disk.
    let second = members.remove(1);
    let again = second.end(&net).await;
    for (id, disk) in [(3, disk), (2, again)] {
        members.push(start(&net, id, disk).await);
    }
    for member in &members {
        member.serves(true).await;
        assert!(closed(member));
    }
    // The hub's other partition goes on.
    let id = (0..).map(|number| format!("order-{number}")).find(|id| instance(id).partition(2).0 == 1);
    assert!(matches!(begin(&hub, &id.expect("half of them")).await, Reply::Started { .. }));
    drop(hub);
    for member in members {
        member.end(&net).await;
    }
    net.cable.unplug();
}
