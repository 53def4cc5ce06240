//! Attributes this node's worker connections to a service's instances on any node, and reports their work.
//!
//! The caller first collects the [`Claim`]s of all nodes, then sends them to every node in a [`WorkQuery`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};

use engine::catalog::services::Service;
use node::worker_connections::{WorkCounts, WorkEvent, WorkerConnection};
use partition::dispatch::Queue;
use serde::{Deserialize, Serialize};

use super::Agent;
use super::sockets::{Processes, Socket, SocketTable};

const QUEUES_MAX: usize = 1_000;

/// The connections of one hosted process.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) node: u64,
    pub(crate) service: String,
    pub(crate) version: u32,
    /// Its workers on its own node.
    local: Vec<SocketAddr>,
    outgoing: Vec<Socket>,
}

/// Selects a service and a period.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct WorkQuery {
    pub(crate) service: String,
    pub(crate) hub: String,
    pub(crate) upgrade: u32,
    /// Counting starts when this changes. Empty counts all work of the open connections.
    pub(crate) attempt: String,
    pub(crate) claims: Vec<Claim>,
    /// The nodes whose new process may be connecting now.
    pub(crate) starting: Vec<u64>,
    /// The nodes whose previous process may be disconnecting now.
    pub(crate) stopping: Vec<u64>,
}

/// Whose worker a connection is. A proxy or a container hides that, so that only the timing remains.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Owner {
    Instance {
        node: u64,
        version: u32,
    },
    /// Unclaimed, and asked for work after the new version started on these nodes.
    Joined(Vec<u64>),
    /// Unclaimed, and disconnected when the previous version stopped on these nodes.
    Left(Vec<u64>),
    /// Unclaimed, and older than the new version.
    #[default]
    Unknown,
}

/// The work of one connection.
#[derive(Debug, Default, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct ConnectionWork {
    pub(crate) owner: Owner,
    pub(crate) hub: String,
    /// [`WorkerConnection::names`], while it has a stream.
    pub(crate) filter: Option<BTreeSet<String>>,
    pub(crate) item_bytes_max: u32,
    pub(crate) counts: WorkCounts,
    /// It is an instance's, and all that it has run has succeeded, also before this attempt.
    #[serde(default)]
    pub(crate) is_proven: bool,
    /// Activity names by task; see [`node::worker_connections::Activities`].
    pub(crate) failed: Vec<(u64, String)>,
    pub(crate) running: Vec<(u64, String)>,
    pub(crate) succeeded: BTreeSet<String>,
    /// Whether those three cover all its activities.
    pub(crate) is_complete: bool,
}

/// One node's response to a [`WorkQuery`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct WorkReport {
    /// Those of the service, and the unclaimed ones of its hub.
    pub(crate) connections: Vec<ConnectionWork>,
    /// Tasks that had failed or were running before this attempt.
    pub(crate) inherited: BTreeSet<u64>,
    /// The hub's waiting work in the partitions that the node leads.
    pub(crate) waiting: Vec<Queue>,
}

#[derive(Debug, Default)]
struct TrackedConnection {
    connection: Arc<WorkerConnection>,
    owner: Owner,
    /// Another service has claimed it.
    is_foreign: bool,
    /// [`WorkerConnection::streams_opened`] at the last query, and whether one was open.
    streams: Option<(u64, bool)>,
    /// The counts before this attempt.
    earlier: WorkCounts,
}

impl TrackedConnection {
    fn attribute(&mut self, query: &WorkQuery, claims: &[&Claim]) {
        if matches!(self.owner, Owner::Instance { .. }) {
            return;
        }
        let (streams, has_stream) = (self.connection.streams_opened(), self.connection.has_stream());
        // A proxy may carry a new worker's stream on an old connection.
        let is_new = self.streams.is_none_or(|it| it.0 != streams);
        self.is_foreign = !claims.is_empty() || (self.is_foreign && !has_stream);
        if let Some(claim) = claims.iter().find(|it| it.service == query.service) {
            self.owner = Owner::Instance { node: claim.node, version: claim.version };
        } else if is_new {
            let nodes = Some(query.starting.clone()).filter(|it| !it.is_empty());
            self.owner = nodes.map_or(Owner::Unknown, Owner::Joined);
        } else if streams > 0 && !has_stream && self.may_be_stopped_by(&query.stopping) {
            self.owner = Owner::Left(query.stopping.clone());
        }
        self.streams = Some((streams, has_stream));
    }

    fn may_be_stopped_by(&self, stopping: &[u64]) -> bool {
        match &self.owner {
            Owner::Unknown => true,
            // The previous version may have reconnected during an earlier batch.
            Owner::Joined(nodes) => {
                self.streams.is_some_and(|it| it.1) && stopping.iter().any(|it| !nodes.contains(it))
            }
            Owner::Instance { .. } | Owner::Left(_) => false,
        }
    }

    fn work(&self) -> ConnectionWork {
        let connection = &self.connection;
        let mut work = ConnectionWork {
            owner: self.owner.clone(),
            hub: connection.hub.clone(),
            filter: connection.has_stream().then(|| connection.names()),
            item_bytes_max: connection.item_bytes_max.load(Ordering::Relaxed),
            counts: connection.counts(),
            ..ConnectionWork::default()
        };
        for (count, earlier) in work.counts.as_flattened_mut().iter_mut().zip(self.earlier.as_flattened()) {
            *count -= earlier;
        }
        if let Some(activities) = connection.activities().filter(|_| self.owner != Owner::Unknown) {
            work.failed.extend(activities.failed.clone());
            work.running.extend(
                activities.running.values().filter(|it| !activities.succeeded.contains(&it.1)).cloned(),
            );
            work.succeeded.clone_from(&activities.succeeded);
            work.is_complete = !activities.is_incomplete;
        }
        let has = |event: WorkEvent| connection.counts().map(|it| it[event as usize]) != [0; 3];
        work.is_proven = matches!(self.owner, Owner::Instance { .. })
            && has(WorkEvent::Succeeded)
            && !has(WorkEvent::Failed)
            && work.running.is_empty();
        work
    }
}

/// The counting state for the upgrade in progress.
#[derive(Debug, Default)]
pub(super) struct Window {
    upgrade: u32,
    attempt: String,
    /// By the address of the connection's allocation. Includes closed connections, whose work still counts.
    tracked: BTreeMap<usize, TrackedConnection>,
    inherited: BTreeSet<u64>,
}

impl Window {
    fn begin_attempt(&mut self, attempt: &str) {
        attempt.clone_into(&mut self.attempt);
        for tracked in self.tracked.values_mut() {
            tracked.earlier = tracked.connection.counts();
            if let Owner::Left(nodes) = &mut tracked.owner {
                nodes.clear();
            }
            if let Some(it) = tracked.connection.activities() {
                self.inherited.extend(it.failed.keys().copied().chain(it.running.values().map(|it| it.0)));
            }
        }
    }

    fn report(&mut self, agent: &Agent, query: &WorkQuery) -> WorkReport {
        if self.upgrade != query.upgrade {
            *self = Self { upgrade: query.upgrade, ..Self::default() };
        }
        for connection in agent.node.worker_connections.list() {
            let key = Arc::as_ptr(&connection).addr();
            // This node may have missed the queries before the first batch.
            let predates_upgrade = self.attempt.is_empty() && !connection.is_recording();
            let streams = predates_upgrade.then(|| (connection.streams_opened(), connection.has_stream()));
            self.tracked.entry(key).or_insert_with(|| TrackedConnection {
                connection,
                streams,
                ..TrackedConnection::default()
            });
        }
        if self.attempt != query.attempt {
            self.begin_attempt(&query.attempt);
        }
        let mut report = WorkReport { inherited: self.inherited.clone(), ..WorkReport::default() };
        self.tracked.retain(|_, tracked| {
            // A connection that is seen for the first time may be younger than the claims.
            let is_settled = tracked.streams.is_some() || query.attempt.is_empty();
            let claims: Vec<&Claim> =
                query.claims.iter().filter(|it| agent.is_claimed(it, &tracked.connection)).collect();
            tracked.attribute(query, &claims);
            let (is_own, shares_hub) =
                (matches!(tracked.owner, Owner::Instance { .. }), tracked.connection.hub == query.hub);
            if is_own || (shares_hub && is_settled && !tracked.is_foreign) {
                report.connections.push(tracked.work());
            }
            is_own || shares_hub
        });
        report
    }
}

impl Agent {
    fn window(&self) -> MutexGuard<'_, Window> {
        self.work_window.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps records only while a service is being upgraded.
    pub(super) fn follow_upgrades(&self, services: &[Service]) {
        let is_upgrading = services.iter().any(|it| it.upgrading);
        if self.node.worker_connections.set_recording(is_upgrading) && !is_upgrading {
            *self.window() = Window::default();
        }
    }

    fn is_claimed(&self, claim: &Claim, connection: &WorkerConnection) -> bool {
        if claim.node == self.node.gateway().me().0 {
            connection.address.is_some_and(|it| claim.local.contains(&it))
        } else {
            claim.outgoing.iter().any(|it| it.matches(connection, self.endpoints.grpc))
        }
    }

    /// The claims of the hub's services. A successor precedes the process that it replaces.
    pub(in crate::hosting) async fn claims(&self, hub: String) -> Option<Vec<Claim>> {
        // In this order, the process of every listed connection is in the report.
        let (all, report) = (self.node.worker_connections.list(), self.report());
        let (node, listener) = (self.node.gateway().me().0, self.endpoints.grpc);
        let mut instances: Vec<_> = report.successors.into_iter().chain(report.instances).collect();
        instances.retain(|(name, _)| {
            let services = self.node.known_services.borrow();
            services
                .iter()
                .any(|it| it.name == *name && it.versions.iter().any(|it| it.definition.hub == hub))
        });
        let inspect = move || {
            let (table, mut claims) = (SocketTable::read(), Vec::new());
            for (service, instance) in instances {
                let mut claim = Claim { node, service, version: instance.version, ..Claim::default() };
                if let Some(processes) = instance.pid.map(|pid| Processes::inspect(pid, listener)) {
                    let local = processes.connections(&table, &claim.service, &hub, all.clone());
                    claim.local = local.iter().filter_map(|it| it.address).collect();
                    claim.outgoing = processes.outgoing(&table);
                }
                claims.push(claim);
            }
            claims
        };
        tokio::task::spawn_blocking(inspect).await.ok()
    }

    pub(in crate::hosting) fn work(&self, query: &WorkQuery) -> WorkReport {
        if query.attempt.is_empty() {
            return Window::default().report(self, query);
        }
        let hub = self.node.hub_registry().list().into_iter().find(|it| it.name() == query.hub);
        let queues = hub.map(|it| it.dispatch().queues()).unwrap_or_default();
        let waiting = queues.into_iter().filter(|it| it.waiting > 0).take(QUEUES_MAX).collect();
        WorkReport { waiting, ..self.window().report(self, query) }
    }

    /// The instances and entities among `ids` that the connections of `owners` may have worked on.
    pub(in crate::hosting) fn received(&self, owners: &[Owner], ids: &[String]) -> BTreeSet<String> {
        let window = self.window();
        let owned = window.tracked.values().filter(|it| owners.contains(&it.owner));
        owned.flat_map(|it| it.connection.received(ids)).collect()
    }

    /// Whether one of the sockets is a worker's connection to this node.
    pub(in crate::hosting) fn has_worker(&self, sockets: &[Socket]) -> bool {
        let all = self.node.worker_connections.list();
        all.iter()
            .any(|it| it.has_stream() && sockets.iter().any(|socket| socket.matches(it, self.endpoints.grpc)))
    }
}
