//! Finds the connections that a service's processes hold, on this node's listener and elsewhere.

#![expect(clippy::disallowed_methods, reason = "reads the kernel's tables in /proc")]

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use node::worker_connections::WorkerConnection;
use platform::real::tcp_sockets;
use procfs_core::net::{TcpNetEntry, TcpState};
use serde::{Deserialize, Serialize};

use super::{Endpoint, tree};

/// Bounds the messages that carry the sockets of one process.
const OUTGOING_MAX: usize = 1_000;

/// A TCP connection, as seen by the side that opened it.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Socket {
    local: SocketAddr,
    remote: SocketAddr,
}

impl Socket {
    fn may_reach(self, listener: Option<Endpoint>) -> bool {
        listener.is_some_and(|Endpoint { address, .. }| {
            address.port() == self.remote.port()
                && (address.ip().is_unspecified() || address.ip().to_canonical() == self.remote.ip())
        })
    }

    /// Whether this is the other end of a connection that `listener` has accepted.
    pub(super) fn matches(self, connection: &WorkerConnection, listener: Option<Endpoint>) -> bool {
        let peer = connection.address.map(|it| SocketAddr::new(it.ip().to_canonical(), it.port()));
        peer == Some(self.local) && self.may_reach(listener)
    }
}

/// The outgoing connections of this machine, each with its user and the link text of its descriptor.
pub(super) struct SocketTable(Vec<(Socket, u32, String)>);

impl SocketTable {
    pub(super) fn read() -> Self {
        let all = Vec::from_iter(tcp_sockets());
        let in_state = |state| all.iter().filter(move |it| it.state == state);
        let listening: BTreeSet<u16> = in_state(TcpState::Listen).map(|it| it.local_address.port()).collect();
        let outgoing =
            in_state(TcpState::Established).filter(|it| !listening.contains(&it.local_address.port()));
        let entry = |it: &TcpNetEntry| {
            (
                Socket { local: it.local_address, remote: it.remote_address },
                it.uid,
                format!("socket:[{}]", it.inode),
            )
        };
        Self(outgoing.map(entry).collect())
    }
}

/// The processes of one start of a service.
pub(super) struct Processes {
    /// Empty if this node may not inspect them.
    files: BTreeSet<String>,
    user: Option<u32>,
    listener: Option<Endpoint>,
}

impl Processes {
    /// Inspects all descendants of the process's shim.
    pub(super) fn inspect(pid: u32, listener: Option<Endpoint>) -> Self {
        let shim = tree::parse_pid(&pid.to_string()).and_then(tree::parent);
        let processes = shim.into_iter().flat_map(tree::descendants);
        let entries = processes
            .filter_map(|it| fs::read_dir(format!("/proc/{}/fd", it.as_raw_nonzero())).ok())
            .flatten();
        let files = entries
            .filter_map(|it| Some(fs::read_link(it.ok()?.path()).ok()?.display().to_string()))
            .collect();
        Self { files, user: fs::metadata(format!("/proc/{pid}")).ok().map(|it| it.uid()), listener }
    }

    /// Their sockets that may lead to another node.
    pub(super) fn outgoing(&self, table: &SocketTable) -> Vec<Socket> {
        let held = table.0.iter().filter(|it| self.files.contains(&it.2)).map(|it| it.0);
        // Every machine has the same loopback addresses.
        held.filter(|it| !(it.local.ip().is_loopback() && it.may_reach(self.listener)))
            .take(OUTGOING_MAX)
            .collect()
    }

    /// Their connections among `all` of this node. Where `/proc` shows none, the service's credential decides, and on
    /// an open listener the socket's user and the task hub.
    pub(super) fn connections(
        &self,
        table: &SocketTable,
        service: &str,
        hub: &str,
        mut all: Vec<Arc<WorkerConnection>>,
    ) -> Vec<Arc<WorkerConnection>> {
        let socket = |it: &WorkerConnection| table.0.iter().find(|entry| entry.0.matches(it, self.listener));
        let is_held =
            |it: &Arc<WorkerConnection>| socket(it).is_some_and(|entry| self.files.contains(&entry.2));
        if all.iter().any(is_held) {
            all.retain(is_held);
            return all;
        }
        all.retain(|it| match it.credential.as_deref().and_then(|name| name.strip_prefix("service.")) {
            Some(name) => name == service,
            None if !self.files.is_empty() || it.hub != hub => false,
            None if cfg!(target_os = "linux") => socket(it).is_some_and(|entry| Some(entry.1) == self.user),
            None => it.address.is_some_and(|address| address.ip().is_loopback()),
        });
        all
    }
}
