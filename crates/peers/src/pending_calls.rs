//! Tracks calls to peers that await a reply.
//!
//! Each caller waits on its own channel, which yields the reply or closes with the session. Timeouts are in
//! `route`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use engine::id::NodeId;
use platform::entropy::Entropy;
use runtime::transport::frame::{CallReply, Kind};
use tokio::sync::oneshot;

use super::backlog::SendBacklog;

/// Pending calls by number. Numbers are never reused within a process.
#[derive(Debug, Default)]
pub(super) struct PendingCalls {
    last: AtomicU64,
    open: Mutex<BTreeMap<u64, Open>>,
}

#[derive(Debug)]
struct Open {
    node: NodeId,
    reply: oneshot::Sender<Bytes>,
}

/// A pending call, which is unregistered on drop.
#[derive(Debug)]
pub(super) struct PendingCall<'a> {
    pending_calls: &'a PendingCalls,
    number: u64,
    reply: oneshot::Receiver<Bytes>,
}

impl PendingCalls {
    /// Starts at a random number, because replies to this node's previous process may still arrive.
    pub(super) fn new(entropy: &dyn Entropy) -> Self {
        Self { last: AtomicU64::new(entropy.next_u64() >> 8), open: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Open>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends the frame that is built from a new call number; `None`: it was not sent.
    pub(super) fn call(
        &self,
        backlog: &SendBacklog,
        node: NodeId,
        frame: impl FnOnce(u64) -> Kind,
    ) -> Option<PendingCall<'_>> {
        let number = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        let (sender, receiver) = oneshot::channel();
        // Register before sending, so that a session ending in between fails this call.
        self.lock().insert(number, Open { node, reply: sender });
        let called = PendingCall { pending_calls: self, number, reply: receiver };
        backlog.send_now(node, frame(number)).then_some(called)
    }

    /// Completes a call with its reply.
    pub(super) fn reply(&self, from: NodeId, outcome: CallReply) {
        let mut open = self.lock();
        if open.get(&outcome.call).is_some_and(|open| open.node == from)
            && let Some(called) = open.remove(&outcome.call)
        {
            // The caller may have stopped waiting.
            drop(called.reply.send(outcome.outcome));
        }
    }

    /// Fails all pending calls to a node.
    pub(super) fn lost(&self, node: NodeId) {
        self.lock().retain(|_, open| open.node != node);
    }
}

impl PendingCall<'_> {
    /// Waits for the reply; `None` if the session ended.
    pub(super) async fn reply(mut self) -> Option<Bytes> {
        (&mut self.reply).await.ok()
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.pending_calls.lock().remove(&self.number);
    }
}
