//! Tests that a panic on a runner thread is reported.

use std::sync::Arc;

use engine::id::PartitionId;
use partition::panics::{install, load};
use platform::fault::SimDisk;

use crate::testing::cluster::{Net, TIMEOUT, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_on_a_runner_is_reported_for_its_replica_and_stored() {
    let (net, disk) = (Net::new(), SimDisk::new(2));
    let member = start(&net, 1, SimDisk::new(1)).await;
    member.has_voters(1).await;
    install(Arc::new(disk.clone()), member.node.time.clock(), "/data".as_ref());
    let hub = member.hub().await;
    let caught = hub.visit(PartitionId(0), |_| std::panic::catch_unwind(|| panic!("two\nlines")).is_err());
    assert_eq!(caught.await, Ok(true));
    assert!(std::panic::catch_unwind(|| panic!("outside a replica")).is_err());

    let reported = member.node.inspector.collect_evidence(&[], TIMEOUT).await.panics;
    let panic = &reported[&((hub.id(), PartitionId(0)), member.id)];
    assert!(panic.message.contains("panics.rs") && panic.message.ends_with("two lines"), "{panic:?}");
    assert!(load(&disk, "/data/panics".as_ref()).contains(panic));
    drop(hub);
    member.end(&net).await;
    net.cable.unplug();
}
