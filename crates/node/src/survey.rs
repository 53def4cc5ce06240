//! Asks nodes about their in-memory state, without a leader or a quorum.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::NodeState;
use engine::id::NodeId;
use futures_util::future::join_all;
use peers::gateway::Gateway;
use peers::node_calls::NodeCall;
use platform::Clock;

use crate::catalog::CatalogClient;
use crate::hub::registry::HubRegistry;
use crate::liveness::FailureDetector;

/// What a node needs to ask and to answer surveys.
#[derive(Debug)]
pub(crate) struct Surveyor {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) hub_registry: Arc<HubRegistry>,
}

/// A question of type `Q` that every node can answer with an `A`.
pub(super) struct Survey<Q, A> {
    pub(crate) call: NodeCall<Q, A>,
    pub(super) answer: fn(&Surveyor, &Q) -> A,
}

impl<Q: 'static, A: Send + 'static> Survey<Q, A> {
    /// Answers other nodes. Never returns.
    pub(super) async fn serve(&self, surveyor: &Surveyor) {
        self.call.serve(&surveyor.gateway, |query| std::future::ready((self.answer)(surveyor, &query))).await;
    }

    /// Asks another node. `None` if it is late.
    pub(super) async fn submit(
        &self,
        gateway: &Gateway,
        to: NodeId,
        query: &Q,
        within: Duration,
    ) -> Option<A> {
        self.call.call(gateway, to, query, within).await
    }

    /// Asks this node and every connected one.
    pub(super) async fn ask_all(
        &self,
        surveyor: &Surveyor,
        query: &Q,
        within: Duration,
    ) -> BTreeMap<NodeId, Option<A>> {
        let others = surveyor.detector.connected().into_iter();
        let calls =
            others.map(|to| async move { (to, self.submit(&surveyor.gateway, to, query, within).await) });
        let mut answers = BTreeMap::from_iter(join_all(calls).await);
        answers.insert(surveyor.gateway.me(), Some((self.answer)(surveyor, query)));
        answers
    }
}

/// The names of the cluster's members that gave no answer.
pub(super) fn missing_nodes<A>(surveyor: &Surveyor, answers: &BTreeMap<NodeId, Option<A>>) -> Vec<String> {
    let layout = surveyor.catalog.cached();
    let members = layout.nodes.iter().filter(|it| it.state != NodeState::Removed);
    members.filter(|it| answers.get(&it.id).is_none_or(Option::is_none)).map(|it| it.name.clone()).collect()
}
