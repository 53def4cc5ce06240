//! Tracks whether each instance has connected a worker. A process can be ready long before it takes work.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use api::ServiceInstanceState as State;
use node::worker_connections::WorkerConnection;

use super::workers::{WorkQuery, owned_by};
use super::{Agent, HostReport};

/// The latest process of each service.
pub(super) type Processes = tokio::sync::Mutex<BTreeMap<String, Process>>;

#[derive(Debug, Default)]
pub(super) struct Process {
    pid: u32,
    first_seen: Duration,
    has_connected: bool,
    /// A process with a worker that an operator has restarted. Its successor is starting until it has one too.
    restarted: Option<u32>,
    /// Connections that are known to belong to others.
    examined: Vec<Weak<WorkerConnection>>,
}

impl Agent {
    pub(in crate::hosting) async fn expect_worker(&self, service: &str) {
        if let Some(process) = self.processes.lock().await.get_mut(service).filter(|it| it.has_connected) {
            process.restarted = Some(process.pid);
        }
    }

    /// [`Self::report`] with the state of the workers.
    pub(in crate::hosting) async fn report_with_workers(&self) -> HostReport {
        let mut processes = self.processes.lock().await;
        let (mut report, now) = (self.report(), self.node.platform().clock.monotonic());
        processes.retain(|name, _| report.instances.contains_key(name));
        for (name, instance) in &mut report.instances {
            let (Some(pid), Some((hub, timeout))) =
                (instance.pid, self.hub_and_timeout(name, instance.version))
            else {
                continue;
            };
            let process = processes.entry(name.clone()).or_default();
            if process.pid != pid {
                let restarted = process.restarted.filter(|it| *it == process.pid);
                *process = Process { pid, first_seen: now, restarted, ..Process::default() };
            }
            if let Some(grpc) = self.endpoints.grpc.filter(|_| !process.has_connected) {
                let unexamined = process.take_unexamined(self.node.worker_connections.list());
                if !unexamined.is_empty() {
                    let query = WorkQuery { service: name.clone(), hub, attempt: String::new() };
                    let find = move || !owned_by(pid, grpc.address.port(), &query, unexamined).is_empty();
                    process.has_connected = tokio::task::spawn_blocking(find).await.unwrap_or(false);
                }
            }
            if process.has_connected {
                report.connected.insert(name.clone());
            } else if now < process.first_seen + timeout {
                report.connecting.insert(name.clone());
                if process.restarted.is_some() && instance.state == State::Ready {
                    instance.state = State::Starting;
                }
            }
        }
        report
    }

    fn hub_and_timeout(&self, service: &str, version: u32) -> Option<(String, Duration)> {
        let services = self.node.known_services.borrow();
        let definition = &services.iter().find(|it| it.name == service)?.version(version)?.definition;
        Some((definition.hub.clone(), Duration::from_millis(definition.start_timeout_ms)))
    }
}

impl Process {
    fn take_unexamined(&mut self, mut all: Vec<Arc<WorkerConnection>>) -> Vec<Arc<WorkerConnection>> {
        all.retain(|it| it.has_stream());
        let mut before = std::mem::replace(&mut self.examined, all.iter().map(Arc::downgrade).collect());
        before.sort_by_key(Weak::as_ptr);
        all.retain(|it| before.binary_search_by_key(&Arc::as_ptr(it), Weak::as_ptr).is_err());
        all
    }
}
