//! Tests that a node's report of its replicas leaves none out.

use std::time::Duration;

use engine::id::PartitionId;
use platform::fault::SimDisk;

use crate::testing::cluster::{Net, TIMEOUT, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_report_waits_for_a_replica_that_is_opening_or_is_partial() {
    let net = Net::new();
    let member = start(&net, 1, SimDisk::new(1)).await;
    member.has_voters(1).await;
    let groups = [(member.hub().await.id(), PartitionId(0))];
    let (node, opening) = (&member.node, &member.node.replicas.opening);

    opening.send_modify(|it| it.extend(groups));
    let partial = node.inspector.collect_evidence(&groups, Duration::from_millis(500)).await;
    assert!(partial.unanswered.contains(&member.id), "{partial:?}");
    assert!(node.inspector.collect_evidence(&[], TIMEOUT).await.reported.contains(&member.id));

    let finish = async { opening.send_modify(|it| it.clear()) };
    let (whole, ()) = tokio::join!(biased; node.inspector.collect_evidence(&groups, TIMEOUT), finish);
    assert!(whole.reported.contains(&member.id) && whole.of(groups[0]).len() == 1, "{whole:?}");
    member.end(&net).await;
    net.cable.unplug();
}
