//! A separate runtime for gRPC on a single-node deployment.
//!
//! There, a connection's task runs partition work inline, including the sync
//! (`partition::runner::handle`). That can block the runtime's sockets, so HTTP, which must be able
//! to report a stalled disk, uses another runtime. In a cluster, connection tasks never wait for the disk.

use node::{Node, StartError};
use tokio::runtime::{Builder, Handle, Runtime};

/// The gRPC runtime; `None` uses the runtime that started the server.
#[derive(Debug)]
pub struct CallThreads(Option<Runtime>);

impl CallThreads {
    /// One thread per core without a runner. More would only move connections between threads.
    pub fn of(node: &Node) -> Result<Self, StartError> {
        if node.gateway().is_clustered() {
            return Ok(Self(None));
        }
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = cores.saturating_sub(node.runners().count()).max(cores.div_ceil(2));
        let runtime =
            crate::runtime(Builder::new_multi_thread().worker_threads(threads).thread_name("outlast-grpc"));
        Ok(Self(Some(runtime.map_err(|error| StartError::System { what: "start a thread", error })?)))
    }

    pub fn handle(&self) -> Handle {
        self.0.as_ref().map_or_else(Handle::current, |runtime| runtime.handle().clone())
    }
}

impl Drop for CallThreads {
    fn drop(&mut self) {
        // An async task must not block on joining threads.
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}
