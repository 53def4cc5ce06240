//! The threads on which a node without others answers gRPC.
//!
//! There a connection's task does a runner's work itself, the sync included (`server::partition::runner::handle`). While
//! it waits, nobody may look at the sockets of its runtime; so HTTP, which has to tell of a disk that hangs, is on
//! another. Not here: nodes of a cluster, whose connections wait for no disk.

use server::node::{Node, StartError};
use tokio::runtime::{Builder, Handle, Runtime};

/// See the file's header. `None`: those of whoever starts the server.
#[derive(Debug)]
pub(crate) struct CallThreads(Option<Runtime>);

impl CallThreads {
    /// One for each core that no runner has: more would only pass connections around.
    pub(crate) fn of(node: &Node) -> Result<Self, StartError> {
        if node.is_one_of_several() {
            return Ok(Self(None));
        }
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = cores.saturating_sub(node.runner_count()).max(cores.div_ceil(2));
        let runtime =
            crate::runtime(Builder::new_multi_thread().worker_threads(threads).thread_name("outlast-grpc"));
        Ok(Self(Some(runtime.map_err(|error| StartError::System { what: "start a thread", error })?)))
    }

    pub(crate) fn handle(&self) -> Handle {
        self.0.as_ref().map_or_else(Handle::current, |runtime| runtime.handle().clone())
    }
}

impl Drop for CallThreads {
    fn drop(&mut self) {
        // A task may not wait for threads.
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}
