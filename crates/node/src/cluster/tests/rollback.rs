//! Tests of two nodes of three that are restored to before a hub was created, and then accept changes.

use platform::Disk as _;
use platform::fault::SimDisk;
use runtime::observe::codes;

use super::leader_balance::three;
use super::*;

/// Returns the two restored nodes, and the disk of the third.
async fn without_a_hub(net: &Net) -> ([Member; 2], SimDisk) {
    let ([first, second, third], _) = three(net).await;
    let older = (first.disk.fork(1), second.disk.fork(2));
    first.node.hub_admin.create("later", (1, Mode::Conservative), "ann").await.expect("it is made");
    let mut watch = third.node.catalog().watch();
    let has_it = watch.wait_for(|layout| layout.hubs.len() == 2);
    drop(tokio::time::timeout(TIMEOUT, has_it).await.expect("the third learns of it"));
    let (newer, ..) = tokio::join!(third.end(net), first.end(net), second.end(net));
    let (first, second) = tokio::join!(start(net, 1, older.0), start(net, 2, older.1));
    first.hub().await;
    ([first, second], newer)
}

/// Starts the third node, which must keep the hub and report the rollback to the others.
async fn comes_back(net: &Net, disk: SimDisk, other: &Member) -> Member {
    let third = start(net, 3, disk).await;
    let mut watch = third.node.catalog().watch();
    let is_kept = watch.wait_for(|layout| !layout.nodes.is_empty());
    assert!(tokio::time::timeout(TIMEOUT, is_kept).await.expect("it gives up").is_kept);
    assert!(third.disk.exists(Path::new("/data/tables/hub-2-partition-0.redb")).expect("it reads"));
    third.node.health.report().await.expect("the catalog takes it");
    let reports = other.node.catalog().reports().await.expect("the catalog answers");
    assert!(reports.iter().any(|report| report.key.property == codes::CATALOG_OLDER.id), "{reports:?}");
    third
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hub_survives_on_its_only_node_however_far_the_rolled_back_catalog_advances() {
    let net = Net::new();
    let ([first, second], newer) = without_a_hub(&net).await;
    let name = first.hub().await.name().to_owned();
    first.node.hub_admin.delete(&name, "ann").await.expect("it is deleted");
    first.node.hub_admin.undelete(&name, "ann").await.expect("it is back");
    let third = comes_back(&net, newer, &first).await;
    assert!(third.node.hubs.get("later").await.is_ok(), "what is here of it can be read");
    tokio::join!(first.end(&net), second.end(&net), third.end(&net));
    net.cable.unplug();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hub_is_not_confused_with_another_that_reused_its_id() {
    let net = Net::new();
    let ([first, second], newer) = without_a_hub(&net).await;
    let other =
        first.node.hub_admin.create("other", (1, Mode::Conservative), "ann").await.expect("it is made").id();
    let third = comes_back(&net, newer, &first).await;
    assert!(third.node.registry.get(other, PartitionId(0)).is_none());
    for name in ["later", "other"] {
        assert!(matches!(third.node.hubs.get(name).await, Err(HubError::Unavailable(_))), "{name}");
    }
    tokio::join!(first.end(&net), second.end(&net), third.end(&net));
    net.cable.unplug();
}
