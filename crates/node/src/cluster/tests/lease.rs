//! Tests of the app lease with three sites and workers at two: only the owner's worker receives work.

use std::sync::atomic::{AtomicU32, Ordering};

use engine::catalog::{CATALOG, Lease, MoveLease};
use engine::partition::feed::command::LeaseCause;
use partition::dispatch::{Filter, Names, PerKind, Worker};
use partition::messages::Event;
use partition::query;
use platform::clock::Clock as _;

use super::work::{ends, tick, work};
use super::*;
use crate::leases::preflight::takes_all;

impl Member {
    /// Waits until a site owns the hub and no move is in progress.
    async fn is_owned_by(&self, site: &str) -> Lease {
        let owned = async {
            let mut ticker = tokio::time::interval(Duration::from_millis(20));
            loop {
                ticker.tick().await;
                let leases = self.node.catalog().leases().await.unwrap_or_default();
                if let Some(lease) = leases.into_iter().find(|lease| lease.owner == site)
                    && lease.moving.is_none()
                {
                    return lease;
                }
            }
        };
        tokio::time::timeout(TIMEOUT, owned).await.unwrap_or_else(|_| panic!("{site} does not own it"))
    }

    /// Makes this node lead both partitions of a hub, regardless of the owner.
    async fn become_leader(&self, hub: &Hub) {
        let leads = async {
            for partition in [0, 1].map(PartitionId) {
                while !self.node.balancer.move_leader((hub.id(), partition), self.id).await {}
            }
        };
        tokio::time::timeout(TIMEOUT, leads).await.expect("it leads the hub");
    }

    /// Transfers catalog leadership from either of the others to this node.
    async fn takes_catalog_from(&self, others: [&Member; 2]) {
        let leads = async {
            let mut ticker = tokio::time::interval(Duration::from_millis(100));
            while self.node.gateway.leader_of((CATALOG, PartitionId(0))) != Some(self.id) {
                for other in others {
                    let (replica_handle, address) =
                        other.node.registry.get(CATALOG, PartitionId(0)).expect("a replica");
                    address.send(Event::HandOver {
                        to: replica_handle.replica_on(self.id).into_iter().collect(),
                    });
                }
                ticker.tick().await;
            }
        };
        tokio::time::timeout(TIMEOUT, leads).await.expect("it leads the catalog");
    }
}

/// Runs a batch of orchestrations to completion.
async fn orders(hub: &Hub, name: &str) {
    for number in 0..10 {
        assert!(matches!(begin(hub, &format!("{name}-{number}")).await, Reply::Started { .. }));
    }
    for number in 0..10 {
        ends(hub, &format!("{name}-{number}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hub_changes_site_by_handover_and_by_failover() {
    let net = Net::new();
    let first = start_at(&net, (1, "west"), platform::fault::SimDisk::new(1)).await;
    first.has_voters(1).await;
    let second = first.with_another_at(&net, (2, "east")).await;
    let third = first.with_another_at(&net, (3, "south")).await;
    third.has_voters(3).await;
    let (client_hub, west, east) =
        (third.hub().await, Arc::new(AtomicU32::new(0)), Arc::new(AtomicU32::new(0)));
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(work(first.hub().await, Arc::clone(&west)));
    let in_east = tasks.spawn(work(second.hub().await, Arc::clone(&east)));
    for member in [&first, &second, &third] {
        tasks.spawn(tick(Arc::clone(&member.node)));
    }
    let began = first.is_owned_by("west").await;
    orders(&client_hub, "first").await;
    assert_eq!(east.load(Ordering::SeqCst), 0, "its worker stands by");

    let hand_over = MoveLease {
        hub: began.hub,
        version: began.version,
        to: "east".to_owned(),
        cause: LeaseCause::HandOver.into(),
        operation: "by-hand".to_owned(),
        ..MoveLease::default()
    };
    let moved = third.node.catalog().propose(catalog::Command::MoveLease(hand_over)).await;
    assert!(matches!(moved, Ok(catalog::Reply::Lease(_))), "{moved:?}");
    third.node.catalog().announce_change();
    let handed = third.is_owned_by("east").await;
    assert!(handed.epoch > began.epoch);
    let before = west.load(Ordering::SeqCst);
    orders(&client_hub, "second").await;
    assert_eq!((west.load(Ordering::SeqCst), east.load(Ordering::SeqCst) >= 10), (before, true));

    // The catalog leader leads no partition, so it cannot see the worker in the west. By name, south would win.
    first.become_leader(&client_hub).await;
    third.takes_catalog_from([&first, &second]).await;
    in_east.abort();
    second.end(&net).await;
    let taken = third.is_owned_by("west").await;
    assert_eq!((taken.cause(), taken.epoch > handed.epoch), (LeaseCause::Failover, true));
    orders(&client_hub, "third").await;
    assert!(west.load(Ordering::SeqCst) >= before + 10);
    tasks.shutdown().await;
    drop(client_hub);
    for member in [first, third] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn query_for_one_lease_does_not_return_the_others() {
    let net = Net::new();
    let member = start_at(&net, (1, "west"), platform::fault::SimDisk::new(1)).await;
    member.has_voters(1).await;
    let hub = member
        .node
        .hub_admin
        .create("later", (1, Mode::Conservative), "ann")
        .await
        .expect("it is created")
        .id();
    let leases = member.node.catalog.query(query::Lease { hub }).await.unwrap();
    assert_eq!(leases.iter().map(|lease| lease.hub).collect::<Vec<_>>(), [hub.0]);
    member.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_traffic_does_not_grow_with_workers() {
    let net = Net::new();
    let member = start_at(&net, (1, "west"), platform::fault::SimDisk::new(1)).await;
    member.has_voters(1).await;
    member.is_owned_by("west").await;
    let hub = member.hub().await;
    let messages = || member.node.metrics.leases.messages.get();
    let clock = platform::real::RealClock::new();
    let mut workers = Vec::new();
    for count in [1, 1_000] {
        let slots = PerKind { turns: 1, activities: 1, batches: 1 };
        workers.resize_with(count, || hub.dispatch().connect(Worker::of_all(slots, "west")));
        let (before, began) = (messages(), clock.monotonic());
        let pending = async {
            let mut ticker = tokio::time::interval(Duration::from_millis(20));
            while messages() < before + 3 {
                ticker.tick().await;
            }
        };
        tokio::time::timeout(TIMEOUT, pending).await.expect("the node checks its hubs' owners");
        // At most one query per half second, plus a few for change notifications.
        let most = u64::try_from((clock.monotonic() - began).as_millis() / 500).expect("a short time") + 5;
        let sent_count = messages() - before;
        assert!(sent_count <= most, "{sent_count} messages with {count} workers, expected at most {most}");
    }
    drop((hub, workers));
    member.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failback_checks_even_the_last_of_many_open_instances() {
    let net = Net::new();
    let member = start_at(&net, (1, "west"), platform::fault::SimDisk::new(1)).await;
    member.has_voters(1).await;
    let (hub, first) = (member.hub().await, PartitionId(0));
    let ids = |letter: char, count: usize| -> Vec<InstanceId> {
        let all = (0_u32..).map(|number| instance(&format!("{letter}{number}")));
        all.filter(|id| id.partition(hub.partitions()) == first).take(count).collect()
    };
    // Schedule them far in the future, so that no turn is dispatched.
    let later = |id: &InstanceId, name: &str| {
        Command::StartOrchestration(StartOrchestration {
            instance: id.as_str().to_owned(),
            execution: "e".repeat(32),
            name: name.to_owned(),
            scheduled_start: Some(engine::time::Timestamp::new(8_000_000_000, 0).into()),
            ..StartOrchestration::default()
        })
    };
    for (ids, name) in [(ids('a', 4_096), "order"), (ids('z', 1), "rare")] {
        for some in ids.chunks(64) {
            let started = some.iter().map(|id| hub.submit(id, later(id, name)));
            futures_util::future::try_join_all(started).await.expect("a leader takes them");
        }
    }
    let (partitions, west) = (BTreeSet::from([first]), catalog::LeaseOwner { site: "west", app: "" });
    let of_all = || Worker::of_all(PerKind { turns: 1, activities: 1, batches: 1 }, "west");
    let turns = Names::from([("order".to_owned(), BTreeSet::new())]);
    let filter = Filter::Named { turns, activities: Names::new(), batches: Names::new() };
    let one = hub.dispatch().connect(Worker { filter, ..of_all() });
    assert!(!takes_all(&hub, &partitions, west).await, "no leader accepts the last one");
    let other = hub.dispatch().connect(of_all());
    assert!(takes_all(&hub, &partitions, west).await);
    drop((one, other));
    drop(hub);
    member.end(&net).await;
    net.cable.unplug();
}
