//! Finds a hub's queued writes on all nodes. They are acknowledged but in no log, so no archive has them.

use std::sync::Arc;
use std::time::Duration;

use archive::link::{LostRequest, Record};
use archive::show_time;
use engine::id::HubId;
use engine::time::Timestamp;
use futures_util::future::join_all;
use node::Node;
use node::queued::WriteStatus;
use peers::node_calls::{NodeCall, Service};
use procedures::OperationError;
use prost::Message;
use runtime::tasks::Supervisor;
use tokio::time::sleep;

use super::refused;
use crate::backup::replay::client_request;

const CALL: NodeCall<Call, Reply> = NodeCall::protobuf(Service::QueuedWrites);
const REPLY_WAIT: Duration = Duration::from_secs(5);
const DRAIN_POLL: Duration = Duration::from_millis(250);
const DRAIN_POLLS: usize = 20;

#[derive(Clone, Copy, PartialEq, Message)]
struct Call {
    #[prost(uint32, tag = "1")]
    hub: u32,
    /// The node stops queueing until it reads a later record.
    #[prost(uint64, tag = "2")]
    record: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Reply {
    #[prost(message, repeated, tag = "1")]
    requests: Vec<LostRequest>,
    /// Why the queue could not be read; otherwise empty.
    #[prost(string, tag = "2")]
    note: String,
    // Tag 3 is reserved.
}

/// The queued writes of a hub.
#[derive(Default)]
pub(super) struct QueuedWrites {
    pub(super) requests: Vec<LostRequest>,
    /// The nodes whose queue could not be read.
    pub(super) unchecked: Vec<String>,
}

pub(super) fn spawn(node: &Arc<Node>, tasks: &Supervisor) {
    tasks.spawn("link queue check", node, |node, _| async move {
        CALL.serve(node.gateway(), |call| std::future::ready(hold_queue(&node, call))).await;
    });
}

fn hold_queue(node: &Node, call: Call) -> Reply {
    let queued = node.queued();
    if let Some(hub) = node.hub_registry().by_id(HubId(call.hub)) {
        hub.gate().hold_queue(call.record);
    }
    let mut writes = queued.list();
    writes.retain(|(_, write, status)| write.hub == call.hub && !matches!(status, WriteStatus::Ended(_)));
    let name = |number| Some(client_request((0, number), Timestamp::ZERO, &queued.command(number)?)?.name);
    let requests = writes.into_iter().map(|(number, write, _)| LostRequest {
        position: number.to_string(),
        at: show_time(Timestamp::ZERO.plus(Duration::from_millis(write.queued_ms))),
        kind: write.verb,
        id: write.instance,
        name: name(number).unwrap_or_default(),
    });
    let note = queued.fault().map(|error| error.to_string()).unwrap_or_default();
    Reply { requests: requests.collect(), note }
}

/// Stops queueing on every node, and lists what is queued.
pub(super) async fn queued_writes(
    node: &Node,
    hub: HubId,
    record: u64,
) -> Result<QueuedWrites, OperationError> {
    let (gateway, layout) = (node.gateway(), Box::pin(node.layouts().read()).await?);
    let mut nodes: Vec<_> = layout.nodes.into_iter().map(|node| (node.id, node.name)).collect();
    if nodes.is_empty() {
        nodes.push((gateway.me(), "local".to_owned()));
    }
    let calls = nodes.iter().map(|(id, _)| CALL.call(gateway, *id, &Call { hub: hub.0, record }, REPLY_WAIT));
    let (replies, mut found) = (join_all(calls).await, QueuedWrites::default());
    for ((_, node), reply) in nodes.into_iter().zip(replies) {
        match reply {
            Some(Reply { requests, note }) if note.is_empty() => {
                let place = |it: LostRequest| LostRequest {
                    position: format!("queued:{node}:{}", it.position),
                    ..it
                };
                found.requests.extend(requests.into_iter().map(place));
            }
            Some(_) | None => found.unchecked.push(node),
        }
    }
    Ok(found)
}

/// Waits until no write of the hub is queued. Returns whether it has passed over unreachable nodes.
pub(super) async fn drain_queues(node: &Node, hub: HubId, record: &Record) -> Result<bool, OperationError> {
    let mut first = String::new();
    for _ in 0..DRAIN_POLLS {
        let QueuedWrites { requests, unchecked } = queued_writes(node, hub, record.number).await?;
        if !unchecked.is_empty() && !record.request.ignore_unreachable {
            return Err(refused(format!(
                "cannot check for queued writes on {}; bring those nodes back, or pass --ignore-unreachable",
                unchecked.join(", ")
            )));
        }
        let Some(write) = requests.into_iter().next() else { return Ok(!unchecked.is_empty()) };
        first = write.position;
        sleep(DRAIN_POLL).await;
    }
    Err(refused(format!("writes are still queued ({first}); send or drop them with `outlast node queued`")))
}
