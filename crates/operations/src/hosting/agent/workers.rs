//! Finds the worker connections of a service's instance, and reports their work.
//!
//! A connection belongs to the instance if one of its processes holds the other end. Where `/proc` does not show that,
//! the service's credential decides, and on an open listener the socket's user and the task hub.

#![expect(clippy::disallowed_methods, reason = "reads the kernel's tables in /proc")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::sync::{Arc, PoisonError, Weak};

use node::worker_connections::{WorkCounts, WorkerConnection};
use serde::{Deserialize, Serialize};

use super::{Agent, tree};

/// Selects a service and a period.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct WorkQuery {
    pub(crate) service: String,
    pub(crate) hub: String,
    /// Counting starts when this or the instance's version changes. Empty counts all work of the open connections.
    pub(crate) attempt: String,
}

/// The workers of one instance.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct WorkReport {
    pub(crate) version: u32,
    /// For each connected worker, [`WorkerConnection::names`].
    pub(crate) workers: Vec<BTreeSet<String>>,
    pub(crate) counts: WorkCounts,
    /// The hubs of the connected workers.
    pub(crate) hubs: BTreeSet<String>,
    /// Activity names by task; see [`node::worker_connections::Activities`].
    pub(crate) failed: Vec<(u64, String)>,
    pub(crate) running: Vec<(u64, String)>,
    pub(crate) succeeded: BTreeSet<String>,
    pub(crate) is_incomplete: bool,
    /// Tasks that had failed or were running before this attempt, or failed on this node's previous version.
    pub(crate) inherited: BTreeSet<u64>,
}

/// The counting state for the upgrade in progress.
#[derive(Debug, Default)]
pub(super) struct Window {
    attempt: String,
    version: u32,
    /// Includes closed connections, whose work still counts.
    owned: Vec<Arc<WorkerConnection>>,
    inherited: BTreeSet<u64>,
    /// Counts to subtract. The last entry of a connection applies.
    earlier: Vec<(Weak<WorkerConnection>, WorkCounts)>,
}

impl Window {
    fn advance(&mut self, attempt: String, version: u32, all: &[Arc<WorkerConnection>]) {
        let mark = |it: &Arc<WorkerConnection>| (Arc::downgrade(it), it.counts());
        if self.attempt != attempt {
            *self = Self { attempt, version, earlier: all.iter().map(mark).collect(), ..Self::default() };
            for activities in all.iter().filter(|it| it.has_stream()).filter_map(|it| it.activities()) {
                self.inherited.extend(
                    activities.failed.keys().copied().chain(activities.running.values().map(|it| it.0)),
                );
            }
        } else if self.version != version {
            for activities in self.owned.iter().filter_map(|it| it.activities()) {
                self.inherited.extend(activities.failed.keys().copied());
            }
            self.earlier.extend(std::mem::take(&mut self.owned).iter().map(mark));
            self.version = version;
        }
    }

    fn report(&mut self, mut found: Vec<Arc<WorkerConnection>>) -> WorkReport {
        found.retain(|new| !self.owned.iter().any(|it| Arc::ptr_eq(it, new)));
        self.owned.extend(found);
        let mut report =
            WorkReport { version: self.version, inherited: self.inherited.clone(), ..WorkReport::default() };
        for connection in &self.owned {
            report.hubs.extend(connection.has_stream().then(|| connection.hub.clone()));
            if let Some(activities) = connection.activities() {
                report.failed.extend(activities.failed.clone());
                report.running.extend(
                    activities.running.values().filter(|it| !activities.succeeded.contains(&it.1)).cloned(),
                );
                report.succeeded.extend(activities.succeeded.iter().cloned());
                report.is_incomplete |= activities.is_incomplete;
            }
            report.workers.extend(connection.has_stream().then(|| connection.names()));
            let earlier =
                self.earlier.iter().rfind(|it| std::ptr::eq(it.0.as_ptr(), Arc::as_ptr(connection)));
            let (now, earlier) = (connection.counts(), earlier.map(|it| it.1).unwrap_or_default());
            for (index, sum) in report.counts.as_flattened_mut().iter_mut().enumerate() {
                *sum += now.as_flattened()[index] - earlier.as_flattened()[index];
            }
        }
        report
    }
}

impl Agent {
    pub(in crate::hosting) async fn work(&self, query: WorkQuery) -> Option<WorkReport> {
        let instance = self.report().instances.remove(&query.service).unwrap_or_default();
        let (all, version, mut found) = (self.node.worker_connections.list(), instance.version, Vec::new());
        if let Some((pid, grpc)) = instance.pid.zip(self.endpoints.grpc).filter(|_| !all.is_empty()) {
            let (all, query) = (all.clone(), query.clone());
            found = tokio::task::spawn_blocking(move || owned_by(pid, grpc.address.port(), &query, all))
                .await
                .ok()?;
        }
        if query.attempt.is_empty() {
            return Some(Window { version, ..Window::default() }.report(found));
        }
        let mut window = self.work_window.lock().unwrap_or_else(PoisonError::into_inner);
        window.advance(query.attempt, version, &all);
        Some(window.report(found))
    }
}

pub(super) fn owned_by(
    pid: u32,
    port: u16,
    query: &WorkQuery,
    mut all: Vec<Arc<WorkerConnection>>,
) -> Vec<Arc<WorkerConnection>> {
    let (sockets, files) = (sockets_to(port), open_files(pid));
    let socket = |it: &WorkerConnection| it.address.and_then(|address| sockets.get(&address.port()));
    let is_held = |it: &Arc<WorkerConnection>| socket(it).is_some_and(|(_, file)| files.contains(file));
    if all.iter().any(is_held) {
        all.retain(is_held);
        return all;
    }
    let user = fs::metadata(format!("/proc/{pid}")).ok().map(|it| it.uid());
    all.retain(|it| match it.credential.as_deref().and_then(|name| name.strip_prefix("service.")) {
        Some(service) => service == query.service,
        None if !files.is_empty() || it.hub != query.hub => false,
        None if cfg!(target_os = "linux") => socket(it).is_some_and(|(owner, _)| Some(*owner) == user),
        None => it.address.is_some_and(|address| address.ip().is_loopback()),
    });
    all
}

/// The user and the descriptor's link text of each socket that is connected to `port`, by its own port.
fn sockets_to(port: u16) -> BTreeMap<u16, (u32, String)> {
    const ESTABLISHED: &str = "01";
    let port_of = |address: &str| u16::from_str_radix(address.rsplit_once(':')?.1, 16).ok();
    let parse = |line: &str| -> Option<(u16, (u32, String))> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, local, remote, ESTABLISHED, _, _, _, user, _, inode, ..] = fields[..] else { return None };
        (port_of(remote)? == port)
            .then_some((port_of(local)?, (user.parse().ok()?, format!("socket:[{inode}]"))))
    };
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| fs::read_to_string(path).unwrap_or_default());
    tables.concat().lines().filter_map(parse).collect()
}

/// What the descendants of the process's shim have open. Empty if this node may not inspect them.
fn open_files(pid: u32) -> BTreeSet<String> {
    let shim = tree::parse_pid(&pid.to_string()).and_then(tree::parent);
    let processes = shim.into_iter().flat_map(tree::descendants);
    let entries =
        processes.filter_map(|it| fs::read_dir(format!("/proc/{}/fd", it.as_raw_nonzero())).ok()).flatten();
    entries.filter_map(|it| Some(fs::read_link(it.ok()?.path()).ok()?.display().to_string())).collect()
}
