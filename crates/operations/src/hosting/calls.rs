//! Calls to the agents of the nodes. They need no quorum. Messages are JSON, and new fields must be optional.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::{SCHEMA, ServiceInstance, ServiceLogLine, ServiceLogQuery, ServiceLogs};
use engine::catalog::NodeView;
use engine::catalog::services::Service;
use engine::catalog::services::placement::{Host, HostState};
use engine::id::NodeId;
use futures_util::future::join_all;
use node::Node;
use peers::node_calls::{self, NodeCall};
use procedures::OperationError;
use runtime::observe::codes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::agent::output::Page;
use super::agent::sockets::Socket;
use super::agent::workers::{Claim, Owner, WorkQuery, WorkReport};
use super::{Agent, Hosts, find_host, resources};

/// Each variant of [`Call`] has its own response type.
const CALL: NodeCall<Call, serde_json::Value> = NodeCall::json(node_calls::Service::Hosting);
/// Short enough for `outlast status`.
const REPORT_TIMEOUT: Duration = Duration::from_millis(1_500);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const TAIL_DEFAULT: u16 = 100;

/// How a process is stopped.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopMode {
    /// SIGTERM, then SIGKILL after the service's stop timeout.
    #[default]
    Graceful,
    /// SIGKILL at once.
    Kill,
}

#[derive(Serialize, Deserialize)]
enum Call {
    Report,
    Restart {
        service: String,
        mode: StopMode,
        #[serde(default)]
        needs_worker: bool,
    },
    Logs {
        service: String,
        after: Option<u64>,
        tail: u16,
    },
    Claims {
        hub: String,
    },
    Work(WorkQuery),
    Received {
        owners: Vec<Owner>,
        ids: Vec<String>,
    },
    HasWorker(Vec<Socket>),
}

/// What a node runs.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct HostReport {
    pub(super) enabled: bool,
    /// By service name.
    pub(super) instances: BTreeMap<String, ServiceInstance>,
    /// Services whose process has a connected worker.
    #[serde(default)]
    pub(super) connected: BTreeSet<String>,
    /// Services whose process has not, but is within its start timeout.
    #[serde(default)]
    pub(super) connecting: BTreeSet<String>,
    /// New versions that are starting beside those instances.
    #[serde(default)]
    pub(super) successors: BTreeMap<String, ServiceInstance>,
    /// By service name, also after the instance has left.
    #[serde(default)]
    pub(super) failing: BTreeMap<String, Failing>,
    /// What services can reserve in total.
    pub(super) memory_bytes: Option<u64>,
}

/// A version that keeps failing on a node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Failing {
    pub(super) version: u32,
    /// Without the process's output.
    pub(super) cause: String,
}

/// A node and its report, unless it did not respond.
pub(super) struct SurveyedHost {
    pub(super) view: NodeView,
    pub(super) report: Option<HostReport>,
}

impl SurveyedHost {
    /// An upgrade must see its failures and roll back, so they move no instance.
    fn is_upgrading(&self, service: &Service) -> bool {
        service.upgrading && service.version_on(self.view.id).is_some()
    }

    /// The node as a candidate for a service, given its `state` without regard to that service.
    pub(super) fn candidate(&self, service: &Service, all: &[Service], state: HostState) -> Host<'_> {
        let state = match state {
            _ if self.shortage(service, all).is_some() => HostState::Unavailable,
            HostState::Available if self.failure(service).is_some() => HostState::Failing,
            state => state,
        };
        let load = all.iter().filter(|it| it.version_on(self.view.id).is_some()).count();
        Host { node: &self.view, state, load }
    }

    /// Why the service keeps failing on this node, if that is a reason to avoid it.
    pub(super) fn failure(&self, service: &Service) -> Option<&str> {
        let failing = self.report.as_ref()?.failing.get(&service.name)?;
        (failing.version == service.current && !self.is_upgrading(service)).then_some(failing.cause.as_str())
    }

    /// Why the service does not fit on this node, if that is a reason to avoid it.
    pub(super) fn shortage(&self, service: &Service, all: &[Service]) -> Option<String> {
        let capacity = self.report.as_ref().and_then(|it| it.memory_bytes);
        resources::shortage(service, all, self.view.id, capacity).filter(|_| !self.is_upgrading(service))
    }
}

pub(super) async fn serve(agent: &Agent) {
    let handle = |call: Call| async move {
        let reply = match call {
            Call::Work(query) => serde_json::to_value(agent.work(&query)),
            Call::Claims { hub } => serde_json::to_value(agent.claims(hub).await),
            Call::Received { owners, ids } => serde_json::to_value(agent.received(&owners, &ids)),
            Call::HasWorker(sockets) => serde_json::to_value(agent.has_worker(&sockets)),
            Call::Report => serde_json::to_value(agent.report()),
            Call::Restart { service, mode, needs_worker } => {
                serde_json::to_value(agent.restart(&service, mode, needs_worker))
            }
            Call::Logs { service, after, tail } => {
                serde_json::to_value(agent.output(&service, after, tail.into()))
            }
        };
        reply.ok()
    };
    CALL.serve(agent.node.gateway(), handle).await;
}

async fn call<T: DeserializeOwned>(node: &Node, to: NodeId, call: Call) -> Option<T> {
    let timeout =
        if matches!(call, Call::Report | Call::HasWorker(_)) { REPORT_TIMEOUT } else { CALL_TIMEOUT };
    serde_json::from_value(CALL.call(node.gateway(), to, &call, timeout).await?).ok()
}

/// Asks all nodes for their reports.
pub(super) async fn survey(node: &Node) -> Vec<SurveyedHost> {
    let submit = |view: NodeView| async move {
        SurveyedHost { report: call(node, view.id, Call::Report).await, view }
    };
    join_all(node.layouts().service_hosts().into_iter().map(submit)).await
}

/// Whether one of the sockets is a worker's connection to any node.
pub(super) async fn has_worker(node: &Node, sockets: Vec<Socket>) -> bool {
    let calls: Vec<_> = node
        .layouts()
        .service_hosts()
        .iter()
        .map(|it| call::<bool>(node, it.id, Call::HasWorker(sockets.clone())))
        .collect();
    join_all(calls).await.contains(&Some(true))
}

/// The connections that a node's instances of the hub's services hold.
pub(crate) async fn claims(node: &Node, on: NodeId, hub: String) -> Option<Vec<Claim>> {
    call(node, on, Call::Claims { hub }).await
}

/// The instances and entities among `ids` that a node may have delivered to `owners`.
pub(crate) async fn received(
    node: &Node,
    on: NodeId,
    owners: Vec<Owner>,
    ids: Vec<String>,
) -> Option<Vec<String>> {
    call(node, on, Call::Received { owners, ids }).await
}

/// What the workers that are connected to a node have done.
pub(crate) async fn work(node: &Node, on: NodeId, query: WorkQuery) -> Option<WorkReport> {
    call(node, on, Call::Work(query)).await
}

/// Restarts a node's instance, without waiting for it. False if the node has none or does not respond.
pub async fn restart(node: &Node, service: &str, on: NodeId, mode: StopMode) -> bool {
    let needs_worker = mode == StopMode::Graceful && Hosts::all(node).await.are_all_workers(service);
    call(node, on, Call::Restart { service: service.to_owned(), mode, needs_worker }).await.unwrap_or(false)
}

/// Collects a service's recent output, also from nodes that no longer run it.
pub async fn logs(
    node: &Node,
    service: &Service,
    query: &ServiceLogQuery,
) -> Result<ServiceLogs, OperationError> {
    let invalid =
        || OperationError::Coded(&codes::CURSOR_INVALID, "the cursor is not from this operation".to_owned());
    let mut offsets = parse_cursor(query.cursor.as_deref().unwrap_or_default()).ok_or_else(invalid)?;
    let hosts = match &query.node {
        Some(name) => vec![find_host(node, name)?],
        None => node.layouts().service_hosts(),
    };
    let mut calls = Vec::new();
    for host in &hosts {
        let (after, tail) = (offsets.get(&host.id.0).copied(), query.tail.unwrap_or(TAIL_DEFAULT));
        calls.push(call::<Page>(node, host.id, Call::Logs { service: service.name.clone(), after, tail }));
    }
    let pages = join_all(calls).await;
    let mut logs = ServiceLogs { schema: SCHEMA, ..ServiceLogs::default() };
    for (host, page) in hosts.into_iter().zip(pages) {
        if let Some(page) = page {
            offsets.insert(host.id.0, page.next);
            logs.lines
                .extend(page.lines.into_iter().map(|text| ServiceLogLine { node: host.name.clone(), text }));
        } else if query.node.is_some() || service.version_on(host.id).is_some() {
            logs.unreachable.push(host.name);
        }
    }
    logs.next = offsets.iter().map(|(node, offset)| format!("{node}-{offset}")).collect::<Vec<_>>().join(".");
    Ok(logs)
}

/// Output offsets by node id.
fn parse_cursor(cursor: &str) -> Option<BTreeMap<u64, u64>> {
    let entry = |part: &str| -> Option<(u64, u64)> {
        let (node, offset) = part.split_once('-')?;
        Some((node.parse().ok()?, offset.parse().ok()?))
    };
    cursor.split_terminator('.').map(entry).collect()
}
