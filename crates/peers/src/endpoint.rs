//! This node's end of the calls that it sends to leaders. The gateway owns it, and every route shares it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use engine::id::NodeId;
use partition::serving::Serving;
use prometheus_client::metrics::gauge::Gauge;
use runtime::transport::frame::{Call, Kind};
use runtime::transport::links::Links;
use tokio::sync::watch;

use super::backlog::SendBacklog;
use super::pending_calls::{PendingCall, PendingCalls};
use super::request_ids::RequestIds;
use super::routing::{Key, Routing};

#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) me: NodeId,
    pub(super) backlog: Arc<SendBacklog>,
    pub(super) routing: Routing,
    pub(super) pending_calls: PendingCalls,
    pub(super) numbering: RequestIds,
    /// The groups for which requests [fail fast](crate::fail_fast).
    pub(super) lost_quorums: watch::Sender<BTreeSet<Key>>,
    /// The node lease and the disk-full gauge, once the node has provided them.
    pub(super) able: OnceLock<(Serving, Gauge)>,
    here: Mutex<BTreeMap<Key, u32>>,
}

impl Endpoint {
    pub(super) fn new(me: NodeId, links: Links, numbering: RequestIds, pending_calls: PendingCalls) -> Self {
        Self {
            me,
            backlog: Arc::new(SendBacklog::new(links)),
            routing: Routing::default(),
            pending_calls,
            numbering,
            lost_quorums: watch::Sender::default(),
            able: OnceLock::new(),
            here: Mutex::default(),
        }
    }

    /// Whether the node lease is valid.
    pub(super) fn serves(&self) -> bool {
        self.able.get().is_none_or(|(serving, _)| serving.lasts())
    }

    /// Whether this is a single-node deployment.
    pub(super) fn is_alone(&self) -> bool {
        !self.backlog.links().are_some()
    }

    /// Whether a partition has a local replica and the disk is full. That replica would lead if the other disks were
    /// full too.
    pub(super) fn is_full(&self, key: Key) -> bool {
        let disk_full = self.able.get().is_some_and(|(_, disk_full)| disk_full.get() != 0);
        disk_full && self.here().contains_key(&key)
    }

    /// The number of local replicas of each partition: two while one replaces another.
    pub(super) fn here(&self) -> MutexGuard<'_, BTreeMap<Key, u32>> {
        self.here.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn call(&self, node: NodeId, call: Call) -> Option<PendingCall<'_>> {
        self.call_with(node, |number| Kind::Call(Call { call: number, ..call }))
    }

    pub(super) fn call_with(&self, node: NodeId, frame: impl FnOnce(u64) -> Kind) -> Option<PendingCall<'_>> {
        self.pending_calls.call(&self.backlog, node, frame)
    }
}
