//! Tells a partition's new leader which of its work items this node's workers are running.
//!
//! A delivery is either in the report, or its result was already in flight. The report's last frame waits for those
//! results, so the leader redelivers neither.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use engine::id::{HubId, NodeId, PartitionId};
use partition::dispatch::{Dispatch, Token, WorkerStream};
use runtime::transport::frame::{Kind, LeaderAnnouncement, RunningWork};

use crate::gateway::Gateway;
use crate::routing::Key;

/// Node, worker and partition.
type Reporter = (NodeId, u64, u32);

#[derive(Debug, Default)]
pub(super) struct Takeovers {
    /// Reported work, and whether its report was exact. Dropping it redelivers it.
    inherited: Mutex<BTreeMap<Reporter, (WorkerStream, bool)>>,
    results: Mutex<BTreeMap<Key, Arc<ResultsInFlight>>>,
    /// Nodes that have announced a graceful shutdown.
    leaving: Mutex<BTreeSet<NodeId>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Takeovers {
    /// Takes a worker's reported work. Dropping it redelivers it.
    pub(super) fn remove_worker(&self, node: NodeId, worker: u64) -> Vec<WorkerStream> {
        let mut inherited = lock(&self.inherited);
        let of_worker = inherited.range((node, worker, 0)..=(node, worker, u32::MAX));
        let keys: Vec<Reporter> = of_worker.map(|(key, _)| *key).collect();
        keys.iter().filter_map(|key| Some(inherited.remove(key)?.0)).collect()
    }

    /// Handles a lost session. Returns whether the node failed, and so may have lost other nodes' workers' results.
    pub(super) fn lost(&self, node: NodeId) -> bool {
        let has_failed = !lock(&self.leaving).remove(&node);
        lock(&self.inherited).retain(|key, (_, is_exact)| key.0 != node && (*is_exact || !has_failed));
        has_failed
    }
}

/// Shared by the results that set out for a partition between two of its leader changes.
#[derive(Debug, Default)]
pub struct ResultsInFlight(OnceLock<ReportEnd>);

/// Sends a report's last frame when dropped.
#[derive(Debug)]
struct ReportEnd {
    gateway: Weak<Gateway>,
    to: NodeId,
    leader: LeaderAnnouncement,
    /// The next leader must wait for these results too.
    _later: Arc<ResultsInFlight>,
}

impl Drop for ReportEnd {
    fn drop(&mut self) {
        if let Some(gateway) = self.gateway.upgrade() {
            gateway
                .send_report(self.to, RunningWork { leader: self.leader.clone(), ..RunningWork::default() });
        }
    }
}

impl Gateway {
    /// Hold this from before [`Self::answered`] until the partition has replied. `None` without other nodes.
    pub fn track_result(&self, token: &Token) -> Option<Arc<ResultsInFlight>> {
        if self.endpoint.is_alone() {
            return None;
        }
        Some(Arc::clone(
            lock(&self.registry().takeovers.results).entry((token.hub, token.partition)).or_default(),
        ))
    }

    pub(in crate::gateway) fn forget_results(&self, hub: HubId) {
        lock(&self.registry().takeovers.results).retain(|key, _| key.0 != hub);
    }

    pub(in crate::gateway) fn note_leaving(&self, node: NodeId) {
        lock(&self.registry().takeovers.leaving).insert(node);
    }

    /// Replies to the announcement of node `to`, which may be this one. Routes and slot shares must be up to date.
    pub(in crate::gateway) fn report_running(&self, to: NodeId, leader: &LeaderAnnouncement) {
        let key = (HubId(leader.hub), PartitionId(leader.partition));
        if key.0 == HubId(0) {
            return;
        }
        if let Some(hub) = self.hub(key.0) {
            self.report_workers(to, leader, hub.dispatch());
        }
        let later = Arc::<ResultsInFlight>::default();
        let earlier = lock(&self.registry().takeovers.results)
            .get_mut(&key)
            .map(|current| std::mem::replace(current, Arc::clone(&later)));
        let end = ReportEnd { gateway: Weak::clone(&self.this), to, leader: leader.clone(), _later: later };
        drop(earlier.unwrap_or_default().0.set(end));
    }

    fn report_workers(&self, to: NodeId, leader: &LeaderAnnouncement, dispatch: &Dispatch) {
        for (number, near) in self.registry().near().iter_mut().filter(|(_, near)| near.hub.0 == leader.hub) {
            // Held until the report is sent, so that no response to a reported item overtakes it.
            let holders = self.registry().holders();
            let (running, is_exact) = near.gate.running(PartitionId(leader.partition));
            let tokens: Vec<_> =
                running.iter().filter_map(|out| Some(dispatch.sign(&holders.get(out)?.1))).collect();
            if tokens.is_empty() {
                continue;
            }
            if to != self.me() {
                // The leader must learn when the worker leaves, even if it has no share of its slots.
                near.announced.entry(to).or_default();
            }
            self.send_report(
                to,
                RunningWork { leader: leader.clone(), worker: Some(*number), tokens, is_exact },
            );
        }
    }

    fn send_report(&self, to: NodeId, report: RunningWork) {
        if to == self.me() {
            self.on_running_work(to, &report)
        } else {
            self.send(to, Kind::RunningWork(report))
        }
    }

    pub(in crate::gateway) fn on_running_work(&self, from: NodeId, report: &RunningWork) {
        let Some(hub) = self.hub(HubId(report.leader.hub)) else { return };
        let Some(worker) = report.worker else { return hub.dispatch().reported(from, Some(&report.leader)) };
        if let Some(stream) = hub.dispatch().inherit(report, Some(from).filter(|node| *node != self.me())) {
            let key = (from, worker, report.leader.partition);
            lock(&self.registry().takeovers.inherited).insert(key, (stream, report.is_exact));
        }
    }
}
