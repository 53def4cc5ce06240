//! Lists a hub's workers on all nodes.

use std::time::Duration;

use api::{ConnectedWorker, SCHEMA, WorkerList, WorkerState};
use engine::catalog::Lease;
use engine::id::HubId;
use partition::dispatch::Whose;
use peers::node_calls::{NodeCall, Service};
use peers::work::WorkerSummary;
use runtime::observe::rfc3339;
use serde::{Deserialize, Serialize};

use crate::survey::{Survey, missing_nodes};
use crate::{Hub, Node};

const ANSWER_WAIT: Duration = Duration::from_secs(2);
const PER_NODE_MAX: usize = 200;

#[derive(Serialize, Deserialize)]
struct NodeWorkers {
    workers: Vec<WorkerSummary>,
    total: usize,
    /// By label. Partition leaders notice this, wherever the worker is connected.
    unresponsive: Vec<(String, Duration)>,
}

const WORKERS: Survey<u32, NodeWorkers> = Survey {
    call: NodeCall::json(Service::Workers),
    answer: |node, hub| {
        let (workers, total) = node.gateway().local_workers(HubId(*hub), PER_NODE_MAX);
        let unresponsive = node.open_hub_of(HubId(*hub)).map(|hub| hub.dispatch().unresponsive_workers());
        NodeWorkers {
            workers,
            total,
            unresponsive: unresponsive.into_iter().flatten().take(PER_NODE_MAX).collect(),
        }
    },
};

/// Answers other nodes. Never returns.
pub(crate) async fn serve(node: &Node) {
    WORKERS.serve(node).await;
}

/// Which work the connected workers of a site and app receive.
pub fn worker_state(lease: &Lease, site: &str, app: &str) -> WorkerState {
    if lease.is_every_sites() || Whose::from(lease.party()).includes(site, app) {
        WorkerState::Works
    } else if lease.runs_activities(site, app) {
        WorkerState::RunsActivities
    } else {
        WorkerState::StandsBy
    }
}

impl Node {
    /// The workers of a hub on the nodes that respond.
    pub async fn workers(&self, hub: &Hub) -> WorkerList {
        let answers = WORKERS.ask_all(self, &hub.id().0, ANSWER_WAIT).await;
        let (layout, lease) = (self.catalog.cached(), hub.lease().borrow().clone());
        let missing_nodes = missing_nodes(self, &answers);
        let mut list = WorkerList { schema: SCHEMA, missing_nodes, ..WorkerList::default() };
        let unresponsive = Vec::from_iter(answers.values().flatten().flat_map(|it| it.unresponsive.clone()));
        for (node, answer) in answers {
            let Some(NodeWorkers { workers, total, .. }) = answer else { continue };
            list.total += total;
            for it in workers {
                let owed =
                    unresponsive.iter().filter(|(label, _)| *label == it.label).map(|(_, time)| *time).max();
                list.workers.push(ConnectedWorker {
                    node: layout.node(node).map(|node| node.name.clone()).unwrap_or_default(),
                    state: lease.as_ref().map(|lease| worker_state(lease, &it.site, &it.app)),
                    connected_at: rfc3339::since_1970(it.connected_at),
                    unresponsive_ms: owed.and_then(|time| time.as_millis().try_into().ok()),
                    label: it.label,
                    site: it.site,
                    app: it.app,
                    running: it.running,
                    activity_slots: it.activity_slots,
                    names: it.names,
                    name_count: it.name_count,
                });
            }
        }
        list
    }
}
