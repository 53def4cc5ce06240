//! Tests of leader balancing and of manual leadership transfer.

use engine::id::HubId;
use partition::messages::Unavailable;

use super::*;

impl Member {
    /// Waits until each partition of a hub has a different leader.
    async fn sees_spread(&self, hub: HubId) -> [NodeId; 2] {
        let spread = async {
            let mut ticker = tokio::time::interval(Duration::from_millis(20));
            loop {
                ticker.tick().await;
                let leaders =
                    [0, 1].map(|partition| self.node.gateway.leader_of((hub, PartitionId(partition))));
                if let [Some(one), Some(other)] = leaders
                    && one != other
                {
                    return [one, other];
                }
            }
        };
        tokio::time::timeout(TIMEOUT, spread).await.expect("leaders are balanced")
    }
}

/// Three nodes, each with a replica of everything, and a hub.
pub(super) async fn three(net: &Net) -> ([Member; 3], Arc<Hub>) {
    let first = start(net, 1, platform::fault::SimDisk::new(1)).await;
    let hub = first.hub().await;
    let second = first.with_another(net, 2).await;
    let third = first.with_another(net, 3).await;
    first.has_voters(3).await;
    ([first, second, third], hub)
}

pub(super) async fn end(net: &Net, members: [Member; 3], hub: Arc<Hub>) {
    drop(hub);
    for member in members {
        member.end(net).await;
    }
    net.cable.unplug();
}

/// Starts an orchestration with a large log entry.
async fn begin_large(hub: &Hub, number: usize) -> Result<Reply, Unavailable> {
    let start = StartOrchestration {
        instance: format!("order-{number}"),
        execution: "e".repeat(32),
        name: "order".to_owned(),
        input: Some(runtime::testing::noise(1, 60_000)),
        ..StartOrchestration::default()
    };
    hub.submit(&instance(&start.instance), Command::StartOrchestration(start)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_are_balanced_and_can_be_moved_manually() {
    let net = Net::new();
    let (members, hub) = three(&net).await;
    let [first, second, third] = &members;
    let [one, other] = third.sees_spread(hub.id()).await;
    // Put both leaders on one node, which the balancer would never do.
    let group = (hub.id(), PartitionId(0));
    assert!(second.node.balancer.move_leader(group, other).await, "{other} takes over from {one}");
    assert!(matches!(begin(&hub, "order-1").await, Reply::Started { .. }));
    for member in [first, second, third] {
        let route = member.node.gateway().route(group);
        tokio::time::timeout(TIMEOUT, route.until_at(other)).await.expect("every node learns of it");
    }
    assert!(!second.node.balancer.move_leader(group, NodeId(9)).await, "there is no such node");
    end(&net, members, hub).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_a_full_disk_yields_leadership_without_client_errors() {
    let net = Net::new();
    let (members, hub) = three(&net).await;
    let [full, _] = members[2].sees_spread(hub.id()).await;
    let disk = &members.iter().find(|member| member.id == full).expect("it is one of them").disk;
    disk.set_capacity(Some(0));
    // The WAL's reserved space is used up first.
    for number in 0..1_000 {
        let outcome = begin_large(&hub, number).await;
        assert!(matches!(outcome, Ok(Reply::Started { .. })), "order {number}: {outcome:?}");
        let leaders =
            [0, 1].map(|partition| members[0].node.gateway.leader_of((hub.id(), PartitionId(partition))));
        if leaders.iter().all(|leader| leader.is_some_and(|leader| leader != full)) {
            break;
        }
        assert!(number < 999, "{full} leads: {leaders:?}");
    }
    disk.set_capacity(None);
    end(&net, members, hub).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_fail_while_all_disks_are_full_and_resume_once_there_is_space() {
    let net = Net::new();
    let (members, hub) = three(&net).await;
    members.iter().for_each(|member| member.disk.set_capacity(Some(0)));
    // The WALs' reserved space is used up first.
    let mut refusals = Vec::new();
    for number in 0..1_000 {
        refusals.extend(begin_large(&hub, number).await.err());
        // Each leader may have accepted one request before it found its disk full.
        if refusals.last().is_some_and(|why| *why != Unavailable::Unknown) || refusals.len() > 6 {
            break;
        }
    }
    assert_eq!(refusals.last(), Some(&Unavailable::DiskFull), "{refusals:?}");
    members.iter().for_each(|member| member.disk.set_capacity(None));
    let accepted = async { while begin_large(&hub, 1_002).await.is_err() {} };
    tokio::time::timeout(TIMEOUT, accepted).await.expect("space is free again");
    end(&net, members, hub).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn caller_with_a_long_deadline_keeps_waiting_after_others_are_refused() {
    let net = Net::new();
    let ([first, second, third], hub) = three(&net).await;
    let (disk, _) = (second.end(&net).await, third.end(&net).await);
    let pending = peers::hold::within(TIMEOUT, begin(&hub, "order"));
    let other = async {
        assert!(hub.counts(instance("order").partition(2)).await.is_err());
        start(&net, 2, disk).await
    };
    let (reply, second) = tokio::join!(pending, other);
    assert!(matches!(reply, Reply::Started { .. }));
    drop(hub);
    for member in [first, second] {
        member.end(&net).await;
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hub_creation_succeeds_once_if_the_catalog_leader_dies_before_replying() {
    let net = Net::new();
    let (members, hub) = three(&net).await;
    drop(hub);
    let mut members = Vec::from(members);
    let leads = members.iter().position(|member| member.node.catalog.is_leader());
    let leader = members.remove(leads.expect("one of them has just answered"));
    let node = &members[0].node;
    let mut watch = node.catalog().watch();
    let raised = watch.wait_for(|layout| {
        layout.cluster_settings.cluster_version() == engine::cluster_version::CLUSTER_VERSION
    });
    drop(tokio::time::timeout(TIMEOUT, raised).await.expect("all know request ids"));
    net.cable.swallow_outcomes(true);
    let dies = async {
        while !node.catalog().hubs().await.expect("the catalog answers").iter().any(|hub| hub.name == "bills")
        {
        }
        net.cable.swallowed(1).await;
        net.cable.swallow_outcomes(false);
        leader.end(&net).await;
    };
    let both = async { tokio::join!(node.hub_admin.create("bills", (1, Mode::Conservative), "ann"), dies).0 };
    drop(tokio::time::timeout(TIMEOUT, Box::pin(both)).await.expect("both end").expect("it is created"));
    let audit_events = node.catalog().audit_events(0, 100).await.expect("the catalog answers").audit_events;
    assert_eq!(
        audit_events.iter().filter(|audit_event| audit_event.on == "bills").count(),
        1,
        "{audit_events:?}"
    );
    for member in members {
        member.end(&net).await;
    }
    net.cable.unplug();
}
