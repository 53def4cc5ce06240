//! Tests of disk corruption on one node of three, whose replicas are rebuilt from the others.

use std::path::Path;

use engine::id::HubId;
use engine::partition::command::Terminate;
use platform::Disk as _;
use storage::{GroupKey, Recovered, Roster, Wal};

use super::leader_balance::{end, three};
use super::*;
use crate::doctor::{Finding, OverlayDisk, examine_on};
use crate::node::access::deed;
use crate::node::layout::VotersOf;
use crate::node::opening::{CATALOG, place_of};
use crate::partition::messages::Event;

fn keys(member: &Member) -> BTreeSet<GroupKey> {
    member.node.seats.all().iter().map(|(seat, _)| seat.key).collect()
}

impl Member {
    /// Waits until other replicas have taken the place of some of these.
    async fn has_others_than(&self, before: &BTreeSet<GroupKey>) {
        let metrics = self.node.metrics();
        let replaced = async {
            let mut known = self.node.known();
            loop {
                let now = keys(self);
                if now.len() == before.len() && now != *before && metrics.partitions.halted.get() == 0 {
                    return;
                }
                known.changed().await.expect("the node is there");
            }
        };
        tokio::time::timeout(PATIENCE, replaced).await.expect("damaged replicas are replaced");
    }

    /// Waits until the replicas of a node lack nothing, as their leaders say.
    pub(super) async fn has_caught_up(&self, node: NodeId) {
        let caught_up = async {
            let mut often = tokio::time::interval(Duration::from_millis(20));
            loop {
                let layout = self.node.layout_with_voters(&VotersOf::All, PATIENCE).await.unwrap_or_default();
                let there = layout.placements.iter().flat_map(|it| &it.replicas).filter(|it| it.node == node);
                let places = layout.placements.iter().map(|it| (it.hub, it.partition));
                let lags: Vec<_> =
                    places.zip(there).map(|(group, it)| layout.lag(group, it.replica)).collect();
                if lags == [Some(0); 3] {
                    return;
                }
                often.tick().await;
            }
        };
        tokio::time::timeout(PATIENCE, caught_up).await.expect("it catches up");
    }
}

/// Three nodes with an order. Stops one, lets `rot` have its disk, and starts it again.
async fn check(rot: impl Fn(&platform::fault::SimDisk)) {
    let net = Net::new();
    let ([first, second, third], hub) = three(&net).await;
    assert!(matches!(begin(&hub, "order-1").await, Reply::Started { .. }));
    let before = keys(&second);
    let disk = second.end(&net).await;
    let findings = examine_on(&(Arc::new(disk.clone()) as Arc<dyn platform::Disk>), Path::new("/data"));
    assert!(!findings.iter().any(Finding::is_damage), "{findings:?}");
    rot(&disk);
    let second = start(&net, 2, disk).await;
    second.has_others_than(&before).await;
    first.has_voters(3).await;

    // The same while it runs.
    let before = keys(&second);
    let (_, address) = second.node.seats.get(hub.id(), PartitionId(1)).expect("a replica");
    address.send(Event::Damaged { why: "a test says so".to_owned() });
    second.has_others_than(&before).await;
    first.has_voters(3).await;

    // It counts: without another node there is still a majority.
    third.end(&net).await;
    assert!(matches!(begin(&hub, "order-2").await, Reply::Started { .. }));
    drop(hub);
    first.end(&net).await;
    second.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_whose_rows_have_rotted_is_replaced_by_the_others() {
    check(|disk| assert!(disk.flip_bit(Path::new("/data/tables/hub-1-partition-0.redb"), 0, 0))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_on_a_bad_sector_is_replaced_by_the_others() {
    check(|disk| assert!(disk.fail_reads(Path::new("/data/tables/hub-1-partition-0.redb"), 0..512))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_whose_log_has_rotted_are_replaced_by_the_others() {
    // One that knew how it ended would begin blank if there were an election.
    check(|disk| rot_log(disk, |found| !found.quarantined.is_empty() && found.remains.is_empty())).await;
}

/// Ends a group that has ended once more, in an append of its own. The node's may hold records of other groups, which
/// would rot with it.
fn end_apart(disk: &platform::fault::SimDisk, group: GroupKey) {
    let options = storage::log::Options { segment_bytes: 1 << 20, ..Default::default() };
    let (mut log, _) = Wal::open(Arc::new(disk.clone()), Path::new("/data/log"), options).expect("it opens");
    log.append(&[storage::Record::Opened { group }]).expect("it has ended");
    // More bytes than `rot_log` steps over.
    let last = storage::Record::State { group, state: vec![7_u8; 100].into() };
    log.append(&[last, storage::Record::Destroyed { group }]).expect("room");
    log.vouch().expect("room");
    log.close().expect("room");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_whose_end_has_rotted_is_not_in_the_way_of_its_successor() {
    let net = Net::new();
    let ([first, second, third], hub) = three(&net).await;
    let before = keys(&second);
    let (old, address) = second.node.seats.get(CATALOG, PartitionId(0)).expect("a replica");
    address.send(Event::Damaged { why: "a test says so".to_owned() });
    second.has_others_than(&before).await;
    first.has_voters(3).await;
    first.has_caught_up(second.id).await;
    let (now, old) = (keys(&second), old.key);
    let disk = second.end(&net).await;
    end_apart(&disk, old);
    rot_log(&disk, |found| found.quarantined.keys().eq([&old]) && found.groups.keys().eq(&now));
    let second = start(&net, 2, disk).await;
    third.end(&net).await;
    assert!(matches!(begin(&hub, "order-1").await, Reply::Started { .. }));
    assert_eq!(found_on(&second.end(&net).await).expect("it opens").quarantined, [].into());
    drop(hub);
    first.end(&net).await;
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_whose_end_has_rotted_with_the_beginning_of_its_successor_is_ended_again() {
    use storage::Record::{Destroyed, Opened, State};
    let key =
        |partition: u64, replica: u64| GroupKey { partition: (1_u64 << 32) + partition, lineage: 1, replica };
    let (old, new, other) = (key(0, 3), key(0, 7), key(1, 4));
    let disk = platform::fault::SimDisk::new(2);
    let options = storage::log::Options { segment_bytes: 1 << 20, ..Default::default() };
    let (mut log, _) = Wal::open(Arc::new(disk.clone()), Path::new("/data/log"), options).expect("room");
    log.append(&[Opened { group: old }, Opened { group: other }]).expect("room");
    // More bytes than `rot_log` steps over.
    let vote = State { group: other, state: vec![7_u8; 100].into() };
    log.append(&[Destroyed { group: old }, Opened { group: new }, vote]).expect("room");
    log.vouch().expect("room");
    log.close().expect("room");
    rot_log(&disk, |found| found.quarantined.keys().eq([&old, &new, &other]));

    // It hears nobody, so those without a successor stay as they are.
    let net = Net::new();
    let node = open(&net, (2, "none"), &disk).await;
    assert_eq!(node.metrics().partitions.halted.get(), 2, "one for each partition");
    node.stop().await.expect("an orderly stop");
    let left: Vec<GroupKey> = found_on(&disk).expect("it opens").quarantined.into_keys().collect();
    assert_eq!(left, [new, other]);
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_replicas_and_no_catalog_that_has_lost_its_identity_founds_none() {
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
async fn nobody_follows_a_first_node_that_is_put_back_to_when_it_was_alone() {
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
    // Having heard no catalog that it believes, it opens what it had.
    let mut known = second.node.known();
    let is_kept = known.wait_for(|layout| !layout.nodes.is_empty());
    assert!(tokio::time::timeout(PATIENCE, is_kept).await.expect("it gives up").expect("it runs").is_kept);
    assert!(second.node.follow_hubs().await.is_err(), "as after a plan");
    assert_eq!(keys(&second), before);
    let found = second.node.known_hub("later").await.err();
    assert!(matches!(found, Some(HubError::Unavailable(_))), "it cannot know: {found:?}");
    assert!(second.node.note_deed("ann", deed("look", "order", "")).await.is_err(), "it would be lost");
    assert!(Access::default().ask(&second.node).await.is_err(), "what was revoked since would be good again");
    first.end(&net).await;
    second.end(&net).await;
    net.cable.unplug();
}

/// What a start would find in the log; the disk stays as it is.
fn found_on(disk: &platform::fault::SimDisk) -> Result<Recovered, storage::Error> {
    let glass = Arc::new(OverlayDisk::new(Arc::new(disk.clone())));
    Ok(Wal::open(glass, Path::new("/data/log"), storage::log::Options::default())?.1)
}

/// Flips the last bit of the log with which it is found as wanted. What a later record says again may rot without harm.
fn rot_log(disk: &platform::fault::SimDisk, is_wanted: impl Fn(&Recovered) -> bool) {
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

/// Waits until nobody lacks anything: what is written next is in another append of each log.
async fn has_all(members: &[Member]) {
    for member in members {
        members[0].has_caught_up(member.id).await;
    }
}

/// Three nodes with orders of the first partition, and a deed about each.
async fn three_with_orders(net: &Net) -> ([Member; 3], Vec<InstanceId>) {
    let (members, hub) = three(net).await;
    let orders = (0..).map(|number| instance(&format!("order-{number}")));
    let orders: Vec<_> = orders.filter(|id| id.partition(2) == PartitionId(0)).take(6).collect();
    for order in &orders {
        assert!(matches!(begin(&hub, order.as_str()).await, Reply::Started { .. }));
        has_all(&members).await;
    }
    for order in &orders {
        members[0].node.note_deed("ann", deed("look", order.as_str(), "")).await.expect("it is written down");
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

/// All three nodes stop, and for a partition of this hub the two logs rot that are not the longest.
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
    disks.iter().take(2).for_each(|(_, disk)| rot_log(disk, is_damaged));
    check_all_is_back(&net, disks, &orders).await;
}

/// Starts three nodes again: any two have all orders and deeds, and no log is left in quarantine.
async fn check_all_is_back(net: &Net, disks: Vec<(u64, platform::fault::SimDisk)>, orders: &[InstanceId]) {
    let mut members = Vec::new();
    for (id, disk) in disks {
        members.push(start(net, id, disk).await);
    }
    let mut known = members[0].node.known();
    let heard = known.wait_for(|layout| !layout.hubs.is_empty() && !layout.is_kept);
    drop(tokio::time::timeout(PATIENCE, heard).await.expect("the catalog has a leader"));
    has_all(&members).await;
    // One that was late for the election is replaced, and has everything before it votes.
    members[0].has_voters(3).await;
    let is_mended = async {
        let mut often = tokio::time::interval(Duration::from_millis(20));
        while members.iter().any(|member| member.node.metrics().partitions.halted.get() != 0) {
            often.tick().await;
        }
    };
    tokio::time::timeout(PATIENCE, is_mended).await.expect("none counts as halted");
    members.pop().expect("the third").end(net).await;
    let hub = members[0].hub().await;
    for id in orders {
        assert!(hub.instance(id, false).await.expect("the two are a majority").is_some(), "{id} is lost");
    }
    let deeds = members[0].node.deeds(0, 100).await.expect("the two are a majority").deeds;
    assert_eq!(deeds.iter().filter(|deed| deed.verb == "look").count(), orders.len());
    drop(hub);
    for member in members {
        assert_eq!(found_on(&member.end(net).await).expect("it opens").quarantined, [].into());
    }
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_damaged_logs_of_three_are_filled_again_by_the_third() {
    check_two_damaged(HubId(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_damaged_logs_of_the_catalog_are_filled_again_without_it() {
    check_two_damaged(CATALOG).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logs_that_are_all_damaged_in_what_the_tables_have_go_on() {
    let net = Net::new();
    let (members, orders) = three_with_orders(&net).await;
    let is_theirs = |key: &GroupKey| place_of(*key) == (HubId(1), PartitionId(0));
    let has_let_go = |member: &Member| {
        let disk = member.disk.fork(1);
        disk.restart(platform::fault::Restart::ProcessKilled);
        let groups = found_on(&disk).expect("it opens").groups;
        groups.iter().any(|(key, log)| is_theirs(key) && log.entries.len() <= orders.len() / 2)
    };
    let checkpoints = async {
        let mut often = tokio::time::interval(Duration::from_millis(500));
        while !members.iter().all(has_let_go) {
            often.tick().await;
        }
    };
    tokio::time::timeout(PATIENCE, checkpoints).await.expect("logs let go of what the tables have");
    let disks = disks_of(&net, members).await;
    let is_harmless = |found: &Recovered| {
        found.salvageable.keys().any(is_theirs) && found.quarantined.keys().eq(found.salvageable.keys())
    };
    disks.iter().for_each(|(_, disk)| rot_log(disk, is_harmless));
    check_all_is_back(&net, disks, &orders).await;
}

/// Orders of these numbers, whose input is their id 50,000 times.
pub(super) async fn begin_large(hub: &Hub, numbers: std::ops::Range<u32>) {
    for id in numbers.map(|number| format!("order-{number}")) {
        let input = Some(id.repeat(50_000));
        let start = StartOrchestration { instance: id.clone(), input, ..StartOrchestration::default() };
        hub.ask(&instance(&id), Command::StartOrchestration(start)).await.expect("a leader takes it");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_rows_goes_on_where_a_part_was_lost() {
    let net = Net::new();
    // A copy that was begun anew would lose it again, and none would ever be whole.
    net.cable.lose_part(1);
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let hub = first.hub().await;
    begin_large(&hub, 0..8).await;
    let (second, third) = (first.with_another(&net, 2).await, first.with_another(&net, 3).await);
    first.has_voters(3).await;
    assert!(net.cable.copies_torn() >= 4, "two partitions went to two nodes");
    assert!(second.node.metrics().partitions.copied_bytes.get() >= 8 * 350_000, "the inputs are counted");
    first.end(&net).await;
    let found = second.hub().await.instance(&instance("order-7"), true).await.expect("another leads");
    assert_eq!(found.and_then(|order| order.input), Some("order-7".repeat(50_000)));
    second.end(&net).await;
    third.end(&net).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_back_with_an_older_disk_has_everything_again() {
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
async fn a_node_that_has_what_two_older_disks_have_lost_is_not_passed_over_in_silence() {
    let orders = async |member: &Member, numbers: std::ops::Range<u32>| {
        let hub = member.hub().await;
        for number in numbers {
            assert!(matches!(begin(&hub, &format!("order-{number}")).await, Reply::Started { .. }));
        }
    };
    // The leaders' logs are shorter than the third node's, and longer.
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
        let told = async {
            let mut often = tokio::time::interval(Duration::from_millis(20));
            while members.iter().all(|member| member.node.metrics().partitions.disputed.get() == 0) {
                often.tick().await;
            }
        };
        tokio::time::timeout(PATIENCE, told).await.expect("the fork is told");
        let hub = members[0].hub().await;
        end(&net, members, hub).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_did_not_open_goes_with_its_hub() {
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
    let mut known = first.node.known();
    known.wait_for(|layout| !layout.hubs.is_empty() && !layout.is_kept).await.expect("the node is there");
    let halted = || first.node.metrics().partitions.halted.get();
    assert_eq!(halted(), 1);
    first.node.delete_hub("orders", "ann").await.expect("it is deleted");
    first.node.remove_hub("orders", "ann").await.expect("it is removed");
    assert_eq!((halted(), first.disk.contents(file)), (0, None));
    first.end(&net).await;
    net.cable.unplug();
}

/// Flips a bit wherever the tables of the hub have `text`, and says of which partition those are.
fn rot_rows_with(disk: &platform::fault::SimDisk, text: &str) -> PartitionId {
    let rotted = (0..2).find(|partition| {
        let file = format!("/data/tables/hub-1-partition-{partition}.redb");
        let bytes = disk.contents(Path::new(&file)).unwrap_or_default();
        let places = (0..).zip(bytes.windows(text.len())).filter(|(_, there)| *there == text.as_bytes());
        places.filter(|(at, _)| disk.flip_bit(Path::new(&file), *at, 1)).count() > 0
    });
    PartitionId(rotted.expect("a row has it"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_rows_cannot_be_copied_makes_way_and_is_replaced_too() {
    const INPUT: &str = "what nobody reads until it is copied";
    let net = Net { cache: "1MiB", ..Net::new() };
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let hub = first.hub().await;
    let (order, input) = (instance("order-1"), Some(INPUT.repeat(20_000)));
    let begun = StartOrchestration { instance: "order-1".to_owned(), input, ..StartOrchestration::default() };
    hub.ask(&order, Command::StartOrchestration(begun)).await.expect("a leader takes it");
    // Nothing is left to do for it, so no leader looks at it.
    let ended = Terminate { instance: "order-1".to_owned(), ..Terminate::default() };
    hub.ask(&order, Command::Terminate(ended)).await.expect("a leader takes it");
    // Leaders are evened out after a while. One that is on its way elsewhere still seems to be here, and another
    // would have its rows copied.
    let group = (hub.id(), order.partition(2));
    assert!(first.node.move_leader(group, first.id).await);
    // They are sent copies, so the rows are in the file by then, and the log does not have them any more.
    let (second, third) = (first.with_another(&net, 2).await, first.with_another(&net, 3).await);
    first.has_voters(3).await;
    let before = keys(&first);
    assert_eq!(rot_rows_with(&first.disk, INPUT), group.1);
    assert!(second.node.move_leader(group, first.id).await);
    assert_eq!(keys(&first), before, "nothing has read the row yet");

    let (_, address) = second.node.seats.get(group.0, group.1).expect("a replica");
    address.send(Event::Damaged { why: "a test says so".to_owned() });
    first.has_others_than(&before).await;
    second.has_voters(3).await;
    third.end(&net).await;
    let found = hub.instance(&order, true).await.expect("the two new replicas are a majority");
    assert_eq!(found.and_then(|order| order.input), Some(INPUT.repeat(20_000)));
    drop(hub);
    first.end(&net).await;
    second.end(&net).await;
    net.cable.unplug();
}

const COLD: &str = "what nobody reads but the scrubber";

/// A first node with an order that has ended, whose input is too large for its memory of pages.
async fn first_with_cold_rows(net: &Net) -> Member {
    let first = start(net, 1, platform::fault::SimDisk::new(1)).await;
    let (hub, order, input) = (first.hub().await, instance("order-1"), Some(COLD.repeat(20_000)));
    let begun = StartOrchestration { instance: "order-1".to_owned(), input, ..StartOrchestration::default() };
    hub.ask(&order, Command::StartOrchestration(begun)).await.expect("a leader takes it");
    let ended = Terminate { instance: "order-1".to_owned(), ..Terminate::default() };
    hub.ask(&order, Command::Terminate(ended)).await.expect("a leader takes it");
    first
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_with_rot_in_a_row_that_nobody_reads_is_replaced() {
    let net = Net { cache: "1MiB", scrub: "200ms", ..Net::new() };
    let first = first_with_cold_rows(&net).await;
    // They are sent copies, so the rows are in the file by then.
    let (second, third) = (first.with_another(&net, 2).await, first.with_another(&net, 3).await);
    first.has_voters(3).await;
    let (hub, before) = (first.hub().await, keys(&first));
    rot_rows_with(&first.disk, COLD);
    first.has_others_than(&before).await;
    end(&net, [first, second, third], hub).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_only_replica_with_rot_in_a_row_that_nobody_reads_says_so_and_goes_on() {
    let net = Net { cache: "1MiB", scrub: "200ms", ..Net::new() };
    // An orderly stop leaves all rows in the files.
    let disk = first_with_cold_rows(&net).await.end(&net).await;
    let first = start(&net, 1, disk).await;
    let mut known = first.node.known();
    known.wait_for(|layout| !layout.hubs.is_empty() && !layout.is_kept).await.expect("the node is there");
    first.has_voters(1).await;
    rot_rows_with(&first.disk, COLD);
    let metrics = Arc::clone(first.node.metrics());
    let found = async {
        let mut often = tokio::time::interval(Duration::from_millis(20));
        while metrics.log.rotted.get() == 0 || metrics.log.scrubbed_at.get() == 0 {
            often.tick().await;
        }
    };
    tokio::time::timeout(PATIENCE, found).await.expect("it is found");
    let standing = crate::health::standing(first.node.config(), &metrics);
    assert!(standing.iter().any(|it| it.code.id == "OL-S014"), "{standing:?}");
    Driver::new(&first.node, None).round().await.expect("the catalog answers");
    // Whoever leads says so, after all that it was told before.
    first.has_voters(1).await;
    assert_eq!((metrics.log.rotted.get(), metrics.partitions.halted.get()), (1, 0));
    first.end(&net).await;
    net.cable.unplug();
}
