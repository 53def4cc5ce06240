//! Lists a hub's workers on all nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{ConnectedWorker, SCHEMA, WorkerList, WorkerState};
use engine::catalog::Lease;
use engine::id::{HubId, NodeId};
use partition::dispatch::WorkerFilter;
use peers::gateway::work::{WorkerGroup, WorkerSummary};
use peers::node_calls::{NodeCall, Service};
use runtime::observe::rfc3339;
use serde::{Deserialize, Serialize};

use crate::Hub;
use crate::reports::HubReports;
use crate::survey::{Survey, Surveyor, missing_nodes};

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
    answer: |surveyor, hub| {
        let (workers, total) = surveyor.gateway.local_workers(HubId(*hub), PER_NODE_MAX);
        let unresponsive =
            surveyor.hub_registry.by_id(HubId(*hub)).map(|hub| hub.dispatch().unresponsive_workers());
        NodeWorkers {
            workers,
            total,
            unresponsive: unresponsive.into_iter().flatten().take(PER_NODE_MAX).collect(),
        }
    },
};

const GROUPS: Survey<Vec<u32>, Vec<Vec<WorkerGroup>>> = Survey {
    call: NodeCall::json(Service::WorkerGroups),
    answer: |surveyor, hubs| {
        hubs.iter().map(|hub| surveyor.gateway.local_worker_groups(HubId(*hub))).collect()
    },
};

/// Answers other nodes. Never returns.
pub(crate) async fn serve(surveyor: &Surveyor) {
    tokio::join!(WORKERS.serve(surveyor), GROUPS.serve(surveyor));
}

/// Which work the connected workers of a site and app receive.
pub fn worker_state(lease: &Lease, site: &str, app: &str) -> WorkerState {
    if WorkerFilter::of_lease(lease).includes(site, app) {
        WorkerState::Works
    } else if !lease.is_every_sites() && lease.runs_activities(site, app) {
        WorkerState::RunsActivities
    } else {
        WorkerState::StandsBy
    }
}

impl HubReports {
    /// For each node that responds, the workers of these hubs, in the same order.
    pub async fn worker_groups(&self, hubs: &[HubId]) -> BTreeMap<NodeId, Vec<Vec<WorkerGroup>>> {
        let answers =
            GROUPS.ask_all(&self.surveyor, &hubs.iter().map(|hub| hub.0).collect(), ANSWER_WAIT).await;
        answers.into_iter().filter_map(|(node, groups)| Some((node, groups?))).collect()
    }

    /// The workers of a hub on the nodes that respond.
    pub async fn workers(&self, hub: &Hub) -> WorkerList {
        let answers = WORKERS.ask_all(&self.surveyor, &hub.id().0, ANSWER_WAIT).await;
        let (layout, lease) = (self.catalog.cached(), hub.lease().borrow().clone());
        let missing_nodes = missing_nodes(&self.surveyor, &answers);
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
