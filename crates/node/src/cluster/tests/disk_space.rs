//! Tests of a node with disk space for its WAL but not for a partition's snapshot.

use runtime::observe::codes;

use super::repair::begin_large;
use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_whose_snapshot_does_not_fit_is_relocated() {
    let net = Net::new();
    let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
    let hub = first.hub().await;
    // About 12 MB in each partition.
    begin_large(&hub, 10..70).await;
    let (second, third) = (first.with_another(&net, 2).await, first.with_another(&net, 3).await);
    first.has_voters(3).await;

    // It holds nothing, so it is given a replica.
    let fourth = first.with_another(&net, 4).await;
    fourth.disk.set_capacity(Some(10 << 20));
    let mut watch = first.node.catalog().watch();
    let notified = watch.wait_for(|layout| layout.absent.full.contains(&fourth.id));
    drop(tokio::time::timeout(TIMEOUT, notified).await.expect("it is chosen no more"));
    first.sees_replaced(fourth.id).await;
    let is_reported =
        || fourth.node.health.findings().iter().any(|it| it.property == codes::ROWS_TOO_LARGE.id);
    assert!(is_reported());
    fourth.disk.set_capacity(None);
    assert!(!is_reported());
    drop(hub);
    for member in [first, second, third, fourth] {
        member.end(&net).await;
    }
    net.cable.unplug();
}
