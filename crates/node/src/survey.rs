//! Asks nodes about their in-memory state, without a leader or a quorum.
//!
//! Questions and answers travel as JSON, so their field names are part of the peer protocol: never rename one, and
//! give a new one a default. An unreadable answer counts as none.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use engine::catalog::FOLLOW_WORKERS_SINCE;
use engine::id::NodeId;
use futures_util::future::join_all;
use peers::gateway::Gateway;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Node;

/// A question of type `Q` that every node can answer with an `A`.
pub(super) struct Survey<Q, A> {
    /// Identifies the question among the gateway's node calls. Never reused.
    pub(super) service: u32,
    pub(super) answer: fn(&Node, &Q) -> A,
}

impl<Q: Serialize + DeserializeOwned, A: Serialize + DeserializeOwned> Survey<Q, A> {
    /// Answers other nodes. Never returns.
    pub(super) async fn serve(&self, node: &Node) {
        let respond = |_: NodeId, body: Bytes| {
            let answer = serde_json::from_slice(&body).map(|question| (self.answer)(node, &question));
            std::future::ready(Bytes::from(answer.and_then(|it| serde_json::to_vec(&it)).unwrap_or_default()))
        };
        node.gateway().serve_calls(self.service, respond).await;
    }

    /// Asks another node. `None` if it is late, or if the cluster version does not allow the call yet.
    pub(super) async fn ask(
        &self,
        gateway: &Gateway,
        to: NodeId,
        question: &Q,
        within: Duration,
    ) -> Option<A> {
        if gateway.agreed().edition() < FOLLOW_WORKERS_SINCE {
            return None;
        }
        let call = gateway.call_node(to, self.service, serde_json::to_vec(question).ok()?.into());
        serde_json::from_slice(&tokio::time::timeout(within, call).await.ok()??).ok()
    }

    /// Asks this node and every connected one.
    pub(super) async fn ask_all(
        &self,
        node: &Node,
        question: &Q,
        within: Duration,
    ) -> BTreeMap<NodeId, Option<A>> {
        let others = node.peer_handler.connected().into_iter();
        let calls =
            others.map(|to| async move { (to, self.ask(node.gateway(), to, question, within).await) });
        let mut answers = BTreeMap::from_iter(join_all(calls).await);
        answers.insert(node.gateway().me(), Some((self.answer)(node, question)));
        answers
    }
}
