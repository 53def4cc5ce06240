//! Counts the work of each worker connection, so that an upgrade can judge a hosted service by its own results.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use partition::dispatch::{Filter, Kind};

/// A worker with more orchestrations and entities counts as accepting all.
pub const NAMES_MAX: usize = 200;

/// What happened to a work item or an entity operation.
#[derive(Debug, Clone, Copy)]
pub enum WorkEvent {
    Delivered,
    /// The worker has not registered it.
    Declined,
    Succeeded,
    Failed,
}

/// For turns, activities and entity operations, the count of each [`WorkEvent`].
pub type WorkCounts = [[u64; 4]; 3];

/// A gRPC connection that has asked for work or returned a result.
#[derive(Debug, Default)]
pub struct WorkerConnection {
    /// The worker's end.
    pub address: Option<SocketAddr>,
    /// The caller, unless the listener is open.
    pub credential: Option<String>,
    /// The hub of its first call.
    pub hub: String,
    /// Each open stream holds a clone.
    streams: Arc<()>,
    names: Mutex<BTreeSet<String>>,
    counts: [[AtomicU64; 4]; 3],
}

impl WorkerConnection {
    /// Adds one event to the counts.
    pub fn count(&self, kind: Kind, event: WorkEvent) {
        let [turns, activities, operations] = &self.counts;
        let counts = match kind {
            Kind::Turn => turns,
            Kind::Activity => activities,
            Kind::Batch => operations,
        };
        counts[event as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// The counts since the connection was opened.
    pub fn counts(&self) -> WorkCounts {
        self.counts.each_ref().map(|kind| kind.each_ref().map(|it| it.load(Ordering::Relaxed)))
    }

    /// The connection has a stream until the result is dropped.
    pub fn open_stream(&self) -> Arc<()> {
        Arc::clone(&self.streams)
    }

    /// Whether the worker is asking for work.
    pub fn has_stream(&self) -> bool {
        Arc::strong_count(&self.streams) > 1
    }

    /// Records the filter of a stream that is open. Several workers on one connection count as accepting all.
    pub fn set_filter(&self, filter: &Filter) {
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        names.clear();
        if let Filter::Named { turns, batches, .. } = filter
            && turns.len() + batches.len() <= NAMES_MAX
            && Arc::strong_count(&self.streams) == 2
        {
            names.extend(turns.keys().chain(batches.keys()).cloned());
        }
    }

    /// The orchestrations and entities that the worker accepts. Empty stands for all.
    pub fn names(&self) -> BTreeSet<String> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// A node's worker connections.
#[derive(Debug, Default)]
pub struct WorkerConnections(Mutex<Vec<Weak<WorkerConnection>>>);

impl WorkerConnections {
    /// The connection is listed until the result and its clones are dropped.
    pub fn add(
        &self,
        address: Option<SocketAddr>,
        credential: Option<String>,
        hub: String,
    ) -> Arc<WorkerConnection> {
        let connection =
            Arc::new(WorkerConnection { address, credential, hub, ..WorkerConnection::default() });
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() == all.capacity() {
            all.retain(|it| it.strong_count() > 0);
        }
        all.push(Arc::downgrade(&connection));
        connection
    }

    /// The connections that are still in use.
    pub fn list(&self) -> Vec<Arc<WorkerConnection>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().filter_map(Weak::upgrade).collect()
    }
}
