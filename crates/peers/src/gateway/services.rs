//! Sends and queues the encoded calls of `node_calls`, by the number of their service.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use engine::id::NodeId;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use prost::Message;
use runtime::transport::frame::{self, CallReply, Kind};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::Gateway;

/// Per service, this many calls run and as many wait. Further ones are rejected.
const CALLS_MAX: usize = 256;

pub(crate) type Handler<'a> = Box<dyn Fn(Bytes) -> BoxFuture<'a, Option<Bytes>> + Send + Sync + 'a>;

/// The queue of each service's handler.
#[derive(Debug, Default)]
pub(super) struct Services(Mutex<BTreeMap<u32, mpsc::Sender<(Caller, Bytes)>>>);

#[derive(Debug)]
enum Caller {
    Local(oneshot::Sender<Option<Bytes>>),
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
    pub(crate) fn call_node(
        &self,
        to: NodeId,
        service: u32,
        body: Bytes,
        within: Duration,
    ) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            if to == self.me() {
                let (sender, reply) = oneshot::channel();
                // A rejection drops the sender.
                self.services.enqueue(service, Caller::Local(sender), body);
                return timeout(within, reply).await.ok()?.ok()?;
            }
            let pending = self
                .endpoint
                .call_with(to, |call| Kind::NodeCall(frame::NodeCall { call, service, body }))?;
            Reply::decode(timeout(within, pending.reply()).await.ok()??).ok()?.body
        })
    }

    pub(crate) fn serve_calls<'a>(&'a self, service: u32, handle: Handler<'a>) -> BoxFuture<'a, ()> {
        let (queue, mut calls) = mpsc::channel(CALLS_MAX);
        self.services.0.lock().unwrap_or_else(PoisonError::into_inner).insert(service, queue);
        let serve = move |(caller, body)| {
            handle(body).map(move |response| match caller {
                Caller::Local(sender) => drop(sender.send(response)),
                Caller::Peer { node, call } => self.reply(node, call, response),
            })
        };
        Box::pin(
            stream::poll_fn(move |context| calls.poll_recv(context)).for_each_concurrent(CALLS_MAX, serve),
        )
    }

    pub(super) fn accept_node_call(&self, node: NodeId, frame: frame::NodeCall) {
        let frame::NodeCall { call, service, body } = frame;
        if !self.services.enqueue(service, Caller::Peer { node, call }, body) {
            self.reply(node, call, None);
        }
    }

    fn reply(&self, node: NodeId, call: u64, body: Option<Bytes>) {
        self.send(node, Kind::CallReply(CallReply { call, outcome: Reply { body }.encode_to_vec().into() }));
    }
}
