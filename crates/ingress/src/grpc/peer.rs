//! What is known about the client at the other end of a connection.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use node::worker_connections::WorkerConnection;

use super::workers::Latest;
use super::workers::retention::Liveness;

/// Shared by the calls of one connection.
#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) address: Option<SocketAddr>,
    /// It has opened a work item stream with Dapr's capabilities. Its responses may not show that.
    pub(super) is_dapr: AtomicBool,
    pub(super) latest: Latest,
    pub(super) liveness: Liveness,
    /// Set by its first call as a worker.
    pub(super) worker: OnceLock<Arc<WorkerConnection>>,
}
