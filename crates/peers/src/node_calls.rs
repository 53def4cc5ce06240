//! Request and reply between two nodes. Unlike calls to a partition, they need no leader and no node lease.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use engine::id::NodeId;
use futures_util::{StreamExt as _, stream};
use prost::Message;
use runtime::transport::frame::{Kind, NodeCall, Told};
use tokio::sync::{mpsc, oneshot};

use super::gateway::Gateway;

/// Per service, this many calls run and as many wait. Further ones are rejected.
const CALLS_MAX: usize = 256;

/// The queue of each service's handler.
#[derive(Debug, Default)]
pub(super) struct Services(Mutex<BTreeMap<u32, mpsc::Sender<(Caller, Bytes)>>>);

#[derive(Debug)]
enum Caller {
    Local(oneshot::Sender<Bytes>),
    Peer { node: NodeId, call: u64 },
}

#[derive(Clone, PartialEq, Message)]
struct Reply {
    /// Absent if the call was rejected.
    #[prost(bytes = "bytes", optional, tag = "1")]
    body: Option<Bytes>,
}

impl Services {
    fn enqueue(&self, service: u32, caller: Caller, body: Bytes) -> bool {
        let queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        queues.get(&service).is_some_and(|queue| queue.try_send((caller, body)).is_ok())
    }
}

impl Gateway {
    /// Calls a service on a node, which may be this one. `None` if the call was rejected or the session is lost.
    ///
    /// The caller needs a timeout: nodes before edition 5 never reply.
    pub async fn call_node(&self, to: NodeId, service: u32, body: Bytes) -> Option<Bytes> {
        if to == self.me() {
            let (sender, reply) = oneshot::channel();
            // A rejection drops the sender.
            self.services.enqueue(service, Caller::Local(sender), body);
            return reply.await.ok();
        }
        let pending = self.call_with(to, |call| Kind::NodeCall(NodeCall { call, service, body }))?;
        Reply::decode(pending.told().await?).ok()?.body
    }

    /// Handles the calls of a service concurrently, until cancelled. A call runs to its end even if its caller leaves.
    pub async fn serve_calls<F: Future<Output = Bytes>>(
        &self,
        service: u32,
        handle: impl Fn(NodeId, Bytes) -> F,
    ) {
        let (queue, mut calls) = mpsc::channel(CALLS_MAX);
        self.services.0.lock().unwrap_or_else(PoisonError::into_inner).insert(service, queue);
        let handle = &handle;
        let serve = |(caller, body): (Caller, Bytes)| async move {
            match caller {
                Caller::Local(sender) => drop(sender.send(handle(self.me(), body).await)),
                Caller::Peer { node, call } => self.reply(node, call, Some(handle(node, body).await)),
            }
        };
        stream::poll_fn(|context| calls.poll_recv(context)).for_each_concurrent(CALLS_MAX, serve).await;
    }

    pub(super) fn accept_node_call(&self, node: NodeId, NodeCall { call, service, body }: NodeCall) {
        if !self.services.enqueue(service, Caller::Peer { node, call }, body) {
            self.reply(node, call, None);
        }
    }

    fn reply(&self, node: NodeId, call: u64, body: Option<Bytes>) {
        self.send(node, Kind::Told(Told { call, outcome: Reply { body }.encode_to_vec().into() }));
    }
}
