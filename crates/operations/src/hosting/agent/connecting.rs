//! Tracks whether a process has a connected worker. It can pass its probe long before it takes work.

use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use engine::catalog::services::Definition;
use node::worker_connections::WorkerConnection;

use super::Agent;
use super::sockets::{Processes, SocketTable};
use crate::hosting::calls;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often other nodes are asked for a worker that is awaited, and for any other.
const REMOTE_AWAITED_INTERVAL: Duration = Duration::from_secs(1);
const REMOTE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Worker {
    /// The process has been without one for less than its start timeout.
    #[default]
    Awaited,
    Connected,
    /// The process is on standby, is broken, or is no worker.
    Absent,
}

pub(super) struct WorkerWatch<'a> {
    agent: &'a Agent,
    /// Connections whose owner is known.
    examined: Vec<Weak<WorkerConnection>>,
}

impl<'a> WorkerWatch<'a> {
    /// Must precede the start of the process, whose predecessor's connections have the same credential name.
    pub(super) fn new(agent: &'a Agent) -> Self {
        Self { agent, examined: agent.node.worker_connections.list().iter().map(Arc::downgrade).collect() }
    }

    pub(super) async fn run(
        mut self,
        service: &str,
        definition: &Definition,
        pid: u32,
        publish: impl Fn(Worker),
    ) -> Infallible {
        let clock = Arc::clone(&self.agent.node.platform().clock);
        let timeout = Duration::from_millis(definition.start_timeout_ms);
        let (mut since, mut owned) = (clock.monotonic(), Vec::<Weak<WorkerConnection>>::new());
        let (listener, mut is_remote, mut ask_at) = (self.agent.endpoints.grpc, false, since);
        loop {
            owned.retain(|it| it.strong_count() > 0);
            let unexamined = self.take_unexamined();
            if !unexamined.is_empty() {
                let (service, hub) = (service.to_owned(), definition.hub.clone());
                let find = move || {
                    Processes::inspect(pid, listener).connections(
                        &SocketTable::read(),
                        &service,
                        &hub,
                        unexamined,
                    )
                };
                let found = tokio::task::spawn_blocking(find).await.unwrap_or_default();
                owned.extend(found.iter().map(Arc::downgrade));
            }
            let now = clock.monotonic();
            let is_local = owned.iter().filter_map(Weak::upgrade).any(|it| it.has_stream());
            if !is_local && now >= ask_at && self.agent.node.layouts().service_hosts().len() > 1 {
                let find = move || Processes::inspect(pid, listener).outgoing(&SocketTable::read());
                let sockets = tokio::task::spawn_blocking(find).await.unwrap_or_default();
                is_remote =
                    !sockets.is_empty() && Box::pin(calls::has_worker(&self.agent.node, sockets)).await;
                let is_awaited = !is_remote && now < since + timeout;
                ask_at = now + if is_awaited { REMOTE_AWAITED_INTERVAL } else { REMOTE_INTERVAL };
            }
            if is_local || is_remote {
                since = now;
                publish(Worker::Connected);
            } else {
                publish(if now < since + timeout { Worker::Awaited } else { Worker::Absent });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn take_unexamined(&mut self) -> Vec<Arc<WorkerConnection>> {
        let mut all = self.agent.node.worker_connections.list();
        self.examined.retain(|it| it.strong_count() > 0);
        self.examined.sort_by_key(Weak::as_ptr);
        all.retain(|it| {
            it.has_stream() && self.examined.binary_search_by_key(&Arc::as_ptr(it), Weak::as_ptr).is_err()
        });
        self.examined.extend(all.iter().map(Arc::downgrade));
        all
    }
}
