//! Sends the log of a sealed replica to the founder of a recovered partition.

use std::time::Duration;

use archive::stage::recovery::SealedLog;
use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::serving::Group;
use node::Node;
use peers::node_calls::{NodeCall, Service};
use prost::Message;

use crate::backup::off_runtime;

const READ_LOG: NodeCall<LogRequest, SealedLog> = NodeCall::protobuf(Service::SealedLog);
/// With one entry of the largest size after it, a page still fits in a frame.
const LOG_PAGE_BYTES: usize = 4 << 20;
const LOG_PAGE_WAIT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, PartialEq, Message)]
struct LogRequest {
    #[prost(uint32, tag = "1")]
    hub: u32,
    #[prost(uint32, tag = "2")]
    partition: u32,
    #[prost(uint64, tag = "3")]
    lineage: u64,
    #[prost(uint64, tag = "4")]
    first: u64,
}

/// Serves pages of this node's sealed logs. An empty page means that the entries cannot be read. Never returns.
pub(super) async fn serve(node: &Node) {
    let handle = |LogRequest { hub, partition, lineage, first }| async move {
        let files = node.replicas().seal_files((HubId(hub), PartitionId(partition)), Lineage(lineage));
        let log = off_runtime(async move || files.log()).await;
        log.unwrap_or_default().page(first, LOG_PAGE_BYTES)
    };
    READ_LOG.serve(node.gateway(), handle).await;
}

/// Reads the page that starts at index `first` from another node.
pub(super) async fn fetch(
    node: &Node,
    from: NodeId,
    (hub, partition): Group,
    lineage: Lineage,
    first: u64,
) -> Option<SealedLog> {
    let request = LogRequest { hub: hub.0, partition: partition.0, lineage: lineage.0, first };
    READ_LOG.call(node.gateway(), from, &request, LOG_PAGE_WAIT).await
}
