//! Tests of disk corruption on one node of three, whose replicas are rebuilt from the others.

use std::path::Path;

use control::replicas::place_of;
use engine::catalog::{AdminOp, CATALOG};
use engine::id::HubId;
use engine::partition::command::Terminate;
use partition::messages::Event;
use platform::Disk as _;
use storage::{GroupKey, Recovered, Roster, Wal};

use runtime::testing::noise;

use super::leader_balance::{end, three};
use super::*;
use crate::catalog::access::audit_event;
use crate::doctor::{Finding, OverlayDisk, examine_on};
use crate::replicas::inspector::VotersOf;

fn keys(member: &Member) -> BTreeSet<GroupKey> {
    member.node.registry.all().iter().map(|(replica_handle, _)| replica_handle.key).collect()
}

impl Member {
    /// Waits until some of these replicas have been replaced.
    async fn has_others_than(&self, before: &BTreeSet<GroupKey>) {
        let metrics = self.node.metrics();
        let replaced = async {
            let mut watch = self.node.catalog().watch();
            loop {
                let now = keys(self);
                if now.len() == before.len() && now != *before && metrics.partitions.halted.get() == 0 {
                    return;
                }
                watch.next_layout().await;
            }
        };
        tokio::time::timeout(TIMEOUT, replaced).await.expect("damaged replicas are replaced");
    }

    /// Waits until the leaders report no lag for a node's replicas.
    pub(super) async fn has_caught_up(&self, node: NodeId) {
        let caught_up = async {
            let mut ticker = tokio::time::interval(Duration::from_millis(20));
            loop {
                let layout =
                    self.node.inspector.layout_with_voters(&VotersOf::All, TIMEOUT).await.unwrap_or_default();
                let there = layout.placements.iter().flat_map(|it| &it.replicas).filter(|it| it.node == node);
                let places = layout.placements.iter().map(|it| (it.hub, it.partition));
                let lags: Vec<_> =
                    places.zip(there).map(|(group, it)| layout.lag(group, it.replica)).collect();
                if lags == [Some(0); 3] {
                    return;
                }
                ticker.tick().await;
            }
        };
        tokio::time::timeout(TIMEOUT, caught_up).await.expect("it catches up");
    }
}

/// Starts three nodes with one instance, then stops a node, corrupts its disk with `corrupt`, and restarts it.
async fn check(corrupt: impl Fn(&platform::fault::SimDisk)) {
    let net = Net::new();
    let ([first, second, third], hub) = three(&net).await;
    assert!(matches!(begin(&hub, "order-1").await, Reply::Started { .. }));
    let before = keys(&second);
    let disk = second.end(&net).await;
    let findings = examine_on(&(Arc::new(disk.clone()) as Arc<dyn platform::Disk>), Path::new("/data"));
    assert!(!findings.iter().any(Finding::is_damage), "{findings:?}");
    corrupt(&disk);
    let second = start(&net, 2, disk).await;
    second.has_others_than(&before).await;
    first.has_voters(3).await;

    // Repeat with corruption found at run time.
    let before = keys(&second);
    let (_, address) = second.node.registry.get(hub.id(), PartitionId(1)).expect("a replica");
    address.send(Event::Damaged { why: "a test says so".to_owned() });
    second.has_others_than(&before).await;
    first.has_voters(3).await;

    // The rebuilt replica votes: the quorum survives the loss of another node.
    third.end(&net).await;
    assert!(matches!(begin(&hub, "order-2").await, Reply::Started { .. }));
    drop(hub);
    first.end(&net).await;
    second.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_with_corrupt_tables_is_rebuilt_from_the_others() {
    check(|disk| assert!(disk.flip_bit(Path::new("/data/tables/hub-1-partition-0.redb"), 0, 0))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_on_a_bad_sector_is_replaced_by_the_others() {
    check(|disk| assert!(disk.fail_reads(Path::new("/data/tables/hub-1-partition-0.redb"), 0..512))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_with_a_corrupt_log_are_rebuilt_from_the_others() {
    // A replica that knew where its log ended would wipe and resync if there were an election.
    check(|disk| corrupt_log(disk, |found| !found.quarantined.is_empty() && found.remains.is_empty())).await;
}

/// Destroys a destroyed group again, in a separate append. The node's own append may hold records of other groups,
/// which would be corrupted with it.
fn end_apart(disk: &platform::fault::SimDisk, group: GroupKey) {
    let options = storage::log::Options { segment_bytes: 1 << 20, ..Default::default() };
    let (mut log, _) = Wal::open(Arc::new(disk.clone()), Path::new("/data/log"), options).expect("it opens");
    log.append(&[storage::Record::Opened { group }]).expect("it has ended");
    // More bytes than `corrupt_log` steps over.
    let last = storage::Record::State { group, state: vec![7_u8; 100].into() };
    log.append(&[last, storage::Record::Destroyed { group }]).expect("room");
    log.mark_durable().expect("room");
    log.close().expect("room");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_with_a_corrupt_destroy_record_does_not_block_its_successor() {
    let net = Net::new();
    let ([first, second, third], hub) = three(&net).await;
    let before = keys(&second);
    let (old, address) = second.node.registry.get(CATALOG, PartitionId(0)).expect("a replica");
    address.send(Event::Damaged { why: "a test says so".to_owned() });
    second.has_others_than(&before).await;
    first.has_voters(3).await;
    first.has_caught_up(second.id).await;
    let (now, old) = (keys(&second), old.key);
    let disk = second.end(&net).await;
    end_apart(&disk, old);
    corrupt_log(&disk, |found| found.quarantined.keys().eq([&old]) && found.groups.keys().eq(&now));
    let second = start(&net, 2, disk).await;
    third.end(&net).await;
    assert!(matches!(begin(&hub, "order-1").await, Reply::Started { .. }));
    assert_eq!(found_on(&second.end(&net).await).expect("it opens").quarantined, [].into());
    drop(hub);
    first.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_is_destroyed_again_if_corruption_also_hits_its_successors_open_record() {
    use storage::Record::{Destroyed, Opened, State};
    let key =
        |partition: u64, replica: u64| GroupKey { partition: (1_u64 << 32) + partition, lineage: 1, replica };
    let (old, new, other) = (key(0, 3), key(0, 7), key(1, 4));
    let disk = platform::fault::SimDisk::new(2);
    let options = storage::log::Options { segment_bytes: 1 << 20, ..Default::default() };
    let (mut log, _) = Wal::open(Arc::new(disk.clone()), Path::new("/data/log"), options).expect("room");
    log.append(&[Opened { group: old }, Opened { group: other }]).expect("room");
    // More bytes than `corrupt_log` steps over.
    let vote = State { group: other, state: vec![7_u8; 100].into() };
    log.append(&[Destroyed { group: old }, Opened { group: new }, vote]).expect("room");
    log.mark_durable().expect("room");
    log.close().expect("room");
    corrupt_log(&disk, |found| found.quarantined.keys().eq([&old, &new, &other]));

    // The node reaches no peer, so replicas without a successor stay quarantined.
    let net = Net::new();
    let node = open(&net, (2, "none"), &disk).await;
    assert_eq!(node.metrics().partitions.halted.get(), 2, "one for each partition");
    node.stop().await.expect("an orderly stop");
    let left: Vec<GroupKey> = found_on(&disk).expect("it opens").quarantined.into_keys().collect();
    assert_eq!(left, [new, other]);
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_replicas_but_no_identity_does_not_found_a_new_catalog() {
    let disk = platform::fault::SimDisk::new(1);
    let options = storage::log::Options::default;
    let (mut log, _) = Wal::open(Arc::new(disk.clone()), Path::new("/data/log"), options()).expect("room");
    let group = GroupKey { partition: 1 << 32, lineage: 1, replica: 7 };
    log.append(&[storage::Record::Opened { group }]).and_then(|()| log.close()).expect("room");
    let net = Net::new();
    assert!(matches!(try_open(&net, (1, "none"), &disk).await, Err(StartError::IdentityGone)));
    assert!(found_on(&disk).expect("it opens").groups.keys().eq([&group]));
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_node_restored_to_its_standalone_state_is_not_followed() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    first.has_voters(1).await;
    let disk = first.end(&net).await;
    let (old, first) = (disk.fork(1), start(&net, 1, disk).await);
    let (second, third) = (first.with_another(&net, 2).await, first.with_another(&net, 3).await);
    second.has_voters(3).await;
    let before = keys(&second);
    let mut disks = disks_of(&net, [first, second, third]).await;
    let (first, second) = (start(&net, 1, old).await, start(&net, 2, disks.remove(1).1).await);
    // Without an acceptable catalog, the node falls back to its cached layout.
    let mut watch = second.node.catalog().watch();
    let is_kept = watch.wait_for(|layout| !layout.nodes.is_empty());
    assert!(tokio::time::timeout(TIMEOUT, is_kept).await.expect("it gives up").is_kept);
    assert!(second.node.hub_opener.follow_hubs().await.is_err(), "as after a plan");
    assert_eq!(keys(&second), before);
    let found = second.node.hubs.get("later").await.err();
    assert!(matches!(found, Some(HubError::Unavailable(_))), "it cannot know: {found:?}");
    assert!(
        second
            .node
            .catalog()
            .record_audit_event("ann", audit_event(AdminOp::FreezeHub, "order", ""))
            .await
            .is_err(),
        "it would be lost"
    );
    assert!(
        Access::default().submit(second.node.credentials()).await.is_err(),
        "revoked credentials would be valid again"
    );
    first.end(&net).await;
    second.end(&net).await;
    net.cable.unplug();
}

/// Runs WAL recovery without changing the disk.
fn found_on(disk: &platform::fault::SimDisk) -> Result<Recovered, storage::Error> {
    let overlay = Arc::new(OverlayDisk::new(Arc::new(disk.clone())));
    Ok(Wal::open(overlay, Path::new("/data/log"), storage::log::Options::default())?.1)
}

/// Flips the last WAL bit whose corruption satisfies `is_wanted`. Corrupting a superseded record may have no effect.
fn corrupt_log(disk: &platform::fault::SimDisk, is_wanted: impl Fn(&Recovered) -> bool) {
    let log = disk.list(Path::new("/data/log")).expect("a log");
    let segment = log.iter().find(|path| path.extension().is_some_and(|it| it == "log"));
    let segment = segment.expect("a segment").as_path();
    let bytes = disk.contents(segment).expect("a segment");
    let written = (0..).zip(&bytes).filter(|(_, byte)| **byte != 0).map(|(at, _)| at);
    let matters = written.collect::<Vec<u64>>().into_iter().rev().step_by(50).find(|at| {
        assert!(disk.flip_bit(segment, *at, 3));
        let is_enough =
            found_on(disk).is_ok_and(|found| found.roster == Roster::Complete && is_wanted(&found));
        is_enough || !disk.flip_bit(segment, *at, 3)
    });
    assert!(matters.is_some(), "some of it matters");
}

/// Waits until all replicas have caught up, so that the next write is a separate append in every WAL.
async fn has_all(members: &[Member]) {
    for member in members {
        members[0].has_caught_up(member.id).await;
    }
}

/// Three nodes with instances in the first partition, and an audit event for each.
async fn three_with_orders(net: &Net) -> ([Member; 3], Vec<InstanceId>) {
    let (members, hub) = three(net).await;
    let orders = (0..).map(|number| instance(&format!("order-{number}")));
    let orders: Vec<_> = orders.filter(|id| id.partition(2) == PartitionId(0)).take(6).collect();
    for order in &orders {
        assert!(matches!(begin(&hub, order.as_str()).await, Reply::Started { .. }));
        has_all(&members).await;
    }
    for order in &orders {
        members[0]
            .node
            .catalog()
            .record_audit_event("ann", audit_event(AdminOp::FreezeHub, order.as_str(), ""))
            .await
            .expect("it is persisted");
        has_all(&members).await;
    }
    (members, orders)
}

async fn disks_of(net: &Net, members: [Member; 3]) -> Vec<(u64, platform::fault::SimDisk)> {
    let mut disks = Vec::new();
    for member in members {
        disks.push((member.id.0, member.end(net).await));
    }
    disks
}

/// Stops all three nodes and corrupts all but the longest log of one partition of this hub.
async fn check_two_damaged(damaged: HubId) {
    let net = Net::new();
    let (members, orders) = three_with_orders(&net).await;
    let mut disks = disks_of(&net, members).await;
    disks.sort_by_cached_key(|(_, disk)| {
        let groups = found_on(disk).expect("it opens").groups;
        groups.iter().find(|(key, _)| place_of(**key) == (damaged, PartitionId(0))).map(|(_, log)| log.last())
    });
    let is_damaged = |found: &Recovered| {
        let places = found.quarantined.keys().map(|key| (place_of(*key), found.remains.contains_key(key)));
        places.eq([((damaged, PartitionId(0)), true)]) && found.salvageable.is_empty()
    };
    disks.iter().take(2).for_each(|(_, disk)| corrupt_log(disk, is_damaged));
    check_all_is_back(&net, disks, &orders).await;
}

/// Restarts three nodes. Any two must have all instances and audit events, and no log may remain quarantined.
async fn check_all_is_back(net: &Net, disks: Vec<(u64, platform::fault::SimDisk)>, orders: &[InstanceId]) {
    let mut members = Vec::new();
    for (id, disk) in disks {
        members.push(start(net, id, disk).await);
    }
    let mut watch = members[0].node.catalog().watch();
    let updated = watch.wait_for(|layout| !layout.hubs.is_empty() && !layout.is_kept);
    drop(tokio::time::timeout(TIMEOUT, updated).await.expect("the catalog has a leader"));
    has_all(&members).await;
    // A replica that missed the election is replaced, and catches up before it votes.
    members[0].has_voters(3).await;
    let is_repaired = async {
        let mut ticker = tokio::time::interval(Duration::from_millis(20));
        while members.iter().any(|member| member.node.metrics().partitions.halted.get() != 0) {
            ticker.tick().await;
        }
    };
    tokio::time::timeout(TIMEOUT, is_repaired).await.expect("none counts as halted");
    members.pop().expect("the third").end(net).await;
    let hub = members[0].hub().await;
    for id in orders {
        assert!(hub.instance(id, false).await.expect("the two are a quorum").is_some(), "{id} is lost");
    }
    let audit_events =
        members[0].node.catalog().audit_events(0, 100).await.expect("the two are a quorum").audit_events;
    assert_eq!(
        audit_events.iter().filter(|audit_event| audit_event.verb == "freeze-hub").count(),
        orders.len()
    );
    drop(hub);
    for member in members {
        assert_eq!(found_on(&member.end(net).await).expect("it opens").quarantined, [].into());
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_corrupt_logs_of_three_are_resynced_from_the_third() {
    check_two_damaged(HubId(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_corrupt_catalog_logs_are_resynced_without_a_working_catalog() {
    check_two_damaged(CATALOG).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_logs_recover_if_only_checkpointed_entries_are_corrupt() {
    let net = Net::new();
    let (members, orders) = three_with_orders(&net).await;
    let is_theirs = |key: &GroupKey| place_of(*key) == (HubId(1), PartitionId(0));
    let has_compacted = |member: &Member| {
        let disk = member.disk.fork(1);
        disk.restart(platform::fault::Restart::ProcessKilled);
        let groups = found_on(&disk).expect("it opens").groups;
        groups.iter().any(|(key, log)| is_theirs(key) && log.entries.len() <= orders.len() / 2)
    };
    let checkpoints = async {
        let mut ticker = tokio::time::interval(Duration::from_millis(500));
        while !members.iter().all(has_compacted) {
            ticker.tick().await;
        }
    };
    tokio::time::timeout(TIMEOUT, checkpoints).await.expect("the logs are compacted");
    let disks = disks_of(&net, members).await;
    let is_harmless = |found: &Recovered| {
        found.salvageable.keys().any(is_theirs) && found.quarantined.keys().eq(found.salvageable.keys())
    };
    disks.iter().for_each(|(_, disk)| corrupt_log(disk, is_harmless));
    check_all_is_back(&net, disks, &orders).await;
}

/// Starts instances with these numbers. Each has another input of 350 kB.
pub(super) async fn begin_large(hub: &Hub, numbers: std::ops::Range<u32>) {
    for number in numbers {
        let (id, input) = (format!("order-{number}"), Some(noise(number.into(), 350_000)));
        let start = StartOrchestration { instance: id.clone(), input, ..StartOrchestration::default() };
        hub.submit(&instance(&id), Command::StartOrchestration(start)).await.expect("a leader takes it");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_transfer_resumes_at_a_lost_part() {
    let net = Net::new();
    // A restarted transfer would lose the part again, and never complete.
    net.cable.lose_part(1);
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let hub = first.hub().await;
    begin_large(&hub, 0..8).await;
    let (second, third) = (first.with_another(&net, 2).await, first.with_another(&net, 3).await);
    first.has_voters(3).await;
    assert!(net.cable.snapshots_torn() >= 4, "two partitions went to two nodes");
    assert!(second.node.metrics().partitions.copied_bytes.get() >= 8 * 350_000, "the inputs are counted");
    first.end(&net).await;
    let found = second.hub().await.instance(&instance("order-7"), true).await.expect("another leads");
    assert_eq!(found.and_then(|order| order.input), Some(noise(7, 350_000)));
    second.end(&net).await;
    third.end(&net).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_restored_from_an_older_disk_catches_up() {
    let net = Net::new();
    let ([first, second, third], hub) = three(&net).await;
    let disk = third.end(&net).await;
    let (older, third) = (disk.fork(3), start(&net, 3, disk).await);
    // Without the second node, nothing is committed that the third has not acknowledged.
    let away = second.end(&net).await;
    let orders = async |numbers: std::ops::Range<u32>| {
        for number in numbers {
            assert!(matches!(begin(&hub, &format!("order-{number}")).await, Reply::Started { .. }));
        }
    };
    orders(0..8).await;
    let second = start(&net, 2, away).await;
    first.has_caught_up(second.id).await;
    third.end(&net).await;
    let third = start(&net, 3, older).await;
    orders(8..16).await;
    first.has_caught_up(third.id).await;
    end(&net, [first, second, third], hub).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fork_is_reported_if_a_node_has_entries_that_two_restored_disks_lack() {
    let orders = async |member: &Member, numbers: std::ops::Range<u32>| {
        let hub = member.hub().await;
        for number in numbers {
            assert!(matches!(begin(&hub, &format!("order-{number}")).await, Reply::Started { .. }));
        }
    };
    // Cover leader logs both shorter and longer than the third node's.
    for since in [0, 80] {
        let net = Net::new();
        let ([first, second, third], _) = three(&net).await;
        let older = [first.disk.fork(1), second.disk.fork(2)];
        orders(&first, 0..40).await;
        first.has_caught_up(third.id).await;
        let newer = third.end(&net).await;
        tokio::join!(first.end(&net), second.end(&net));
        let [first, second] = older;
        let (first, second) = tokio::join!(start(&net, 1, first), start(&net, 2, second));
        orders(&first, 100..108 + since).await;
        let members = [first, second, start(&net, 3, newer).await];
        let notified = async {
            let mut ticker = tokio::time::interval(Duration::from_millis(20));
            while members.iter().all(|member| member.node.metrics().partitions.state_mismatches.get() == 0) {
                ticker.tick().await;
            }
        };
        tokio::time::timeout(TIMEOUT, notified).await.expect("the fork is reported");
        let hub = members[0].hub().await;
        end(&net, members, hub).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unopened_replica_is_removed_with_its_hub() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    for number in 0..8 {
        assert!(matches!(
            begin(&*first.hub().await, &format!("order-{number}")).await,
            Reply::Started { .. }
        ));
    }
    let disk = first.end(&net).await;
    let file = Path::new("/data/tables/hub-1-partition-0.redb");
    assert!(disk.flip_bit(file, 0, 0));
    let first = start(&net, 1, disk).await;
    let mut watch = first.node.catalog().watch();
    watch.wait_for(|layout| !layout.hubs.is_empty() && !layout.is_kept).await;
    let halted = || first.node.metrics().partitions.halted.get();
    assert_eq!(halted(), 1);
    first.node.hub_admin.delete("orders", "ann").await.expect("it is deleted");
    first.node.hub_admin.remove("orders", "ann").await.expect("it is removed");
    assert_eq!((halted(), first.disk.contents(file)), (0, None));
    first.end(&net).await;
    net.cable.unplug();
}

/// A large value that is stored with this text in it.
fn marked(text: &str) -> String {
    text.to_owned() + &noise(1, 700_000)
}

/// Flips a bit in every occurrence of `text` in the hub's tables, and returns the affected partition.
fn corrupt_rows_with(disk: &platform::fault::SimDisk, text: &str) -> PartitionId {
    let corrupted = (0..2).find(|partition| {
        let file = format!("/data/tables/hub-1-partition-{partition}.redb");
        let bytes = disk.contents(Path::new(&file)).unwrap_or_default();
        let places = (0..).zip(bytes.windows(text.len())).filter(|(_, there)| *there == text.as_bytes());
        places.filter(|(at, _)| disk.flip_bit(Path::new(&file), *at, 1)).count() > 0
    });
    PartitionId(corrupted.expect("a row has it"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_cannot_read_its_snapshot_steps_down_and_is_replaced() {
    const INPUT: &str = "what nobody reads until it is copied";
    let net = Net { cache: "1MiB", ..Net::new() };
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let hub = first.hub().await;
    let (order, input) = (instance("order-1"), Some(marked(INPUT)));
    let begun = StartOrchestration { instance: "order-1".to_owned(), input, ..StartOrchestration::default() };
    hub.submit(&order, Command::StartOrchestration(begun)).await.expect("a leader takes it");
    // A terminated instance has no work left, so no leader reads it.
    let ended = Terminate { instance: "order-1".to_owned(), ..Terminate::default() };
    hub.submit(&order, Command::Terminate(ended)).await.expect("a leader takes it");
    // Pin the leader against balancing. During a transfer it would still appear to be here, and another replica would
    // send the snapshot.
    let group = (hub.id(), order.partition(2));
    assert!(first.node.balancer.move_leader(group, first.id).await);
    // The new nodes receive snapshots, so by then the rows are in the table file and the log is compacted.
    let (second, third) = (first.with_another(&net, 2).await, first.with_another(&net, 3).await);
    first.has_voters(3).await;
    let before = keys(&first);
    assert_eq!(corrupt_rows_with(&first.disk, INPUT), group.1);
    assert!(second.node.balancer.move_leader(group, first.id).await);
    assert_eq!(keys(&first), before, "nothing has read the row yet");

    let (_, address) = second.node.registry.get(group.0, group.1).expect("a replica");
    address.send(Event::Damaged { why: "a test says so".to_owned() });
    first.has_others_than(&before).await;
    second.has_voters(3).await;
    third.end(&net).await;
    let found = hub.instance(&order, true).await.expect("the two new replicas are a quorum");
    assert_eq!(found.and_then(|order| order.input), Some(marked(INPUT)));
    drop(hub);
    first.end(&net).await;
    second.end(&net).await;
    net.cable.unplug();
}

const COLD: &str = "what nobody reads but the scrubber";

/// A first node with a finished instance whose input exceeds the page cache.
async fn first_with_cold_rows(net: &Net) -> Member {
    let first = start(net, 1, platform::fault::SimDisk::new(1)).await;
    let (hub, order, input) = (first.hub().await, instance("order-1"), Some(marked(COLD)));
    let begun = StartOrchestration { instance: "order-1".to_owned(), input, ..StartOrchestration::default() };
    hub.submit(&order, Command::StartOrchestration(begun)).await.expect("a leader takes it");
    let ended = Terminate { instance: "order-1".to_owned(), ..Terminate::default() };
    hub.submit(&order, Command::Terminate(ended)).await.expect("a leader takes it");
    first
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_with_corruption_in_an_unread_row_is_replaced() {
    let net = Net { cache: "1MiB", scrub: "200ms", ..Net::new() };
    let first = first_with_cold_rows(&net).await;
    // The new nodes receive snapshots, so by then the rows are in the table file.
    let (second, third) = (first.with_another(&net, 2).await, first.with_another(&net, 3).await);
    first.has_voters(3).await;
    let (hub, before) = (first.hub().await, keys(&first));
    corrupt_rows_with(&first.disk, COLD);
    first.has_others_than(&before).await;
    end(&net, [first, second, third], hub).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sole_replica_reports_corruption_in_an_unread_row_and_keeps_serving() {
    let net = Net { cache: "1MiB", scrub: "200ms", ..Net::new() };
    // A clean shutdown checkpoints all rows.
    let disk = first_with_cold_rows(&net).await.end(&net).await;
    let first = start(&net, 1, disk).await;
    let mut watch = first.node.catalog().watch();
    watch.wait_for(|layout| !layout.hubs.is_empty() && !layout.is_kept).await;
    first.has_voters(1).await;
    corrupt_rows_with(&first.disk, COLD);
    let metrics = Arc::clone(first.node.metrics());
    let found = async {
        let mut ticker = tokio::time::interval(Duration::from_millis(20));
        while metrics.log.corrupted.get() == 0 || metrics.log.scrubbed_at.get() == 0 {
            ticker.tick().await;
        }
    };
    tokio::time::timeout(TIMEOUT, found).await.expect("it is found");
    let conditions = runtime::health::standing(first.node.config(), &metrics);
    assert!(conditions.iter().any(|it| it.code.id == "OL-S014"), "{conditions:?}");
    Driver::new(&first.node.executor, None).round().await.expect("the catalog answers");
    // A barrier: the leader replies only after handling all earlier messages.
    first.has_voters(1).await;
    assert_eq!((metrics.log.corrupted.get(), metrics.partitions.halted.get()), (1, 0));
    first.end(&net).await;
    net.cable.unplug();
}
