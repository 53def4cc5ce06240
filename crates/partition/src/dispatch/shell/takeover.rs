//! The calls with which a partition's new leader learns what workers are still running.

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::id::{NodeId, PartitionId};
use runtime::transport::frame::{LeaderAnnouncement, RunningWork};

use super::{Dispatch, Past, Route, SizeLimit, Task, Token, WorkerStream};

fn leadership(leader: &LeaderAnnouncement) -> (PartitionId, (u64, u64)) {
    (PartitionId(leader.partition), (leader.lineage, leader.term))
}

impl Dispatch {
    /// Pauses a partition's activities and entity batches until `nodes` have replied to its announcement.
    pub fn begin_takeover(&self, leader: &LeaderAnnouncement, nodes: BTreeSet<NodeId>) {
        let (partition, leadership) = leadership(leader);
        self.change_now(|matcher| matcher.begin_takeover(partition, leadership, nodes));
    }

    /// Leaves the reported work with its worker until the returned stream is dropped. `node` is the worker's, if it is
    /// another. `None` if the report is late.
    pub fn inherit(&self, report: &RunningWork, node: Option<NodeId>) -> Option<WorkerStream> {
        let tokens: Vec<_> = report.tokens.iter().filter_map(|text| self.token(text).ok()).collect();
        let route = Arc::new(Route::new(Past::Inline, SizeLimit::default(), node, String::new()));
        let mut inner = self.lock();
        let id = inner.matcher.inherit(leadership(&report.leader), &tokens, report.is_exact)?;
        inner.routes.insert(id, Arc::clone(&route));
        self.unlock(inner);
        Some(WorkerStream { dispatch: self.clone(), id, route })
    }

    /// Like [`Self::unanswered`], for a response that its gateway will send again.
    pub fn await_retry(&self, token: &Token) {
        match token.task {
            Task::Turn { .. } => self.unanswered(token),
            Task::Activity { .. } | Task::Batch { .. } => {
                self.change_now(|matcher| matcher.await_retry(token.hand_out, token.work_name()))
            }
        }
    }

    /// Stops waiting for a node's reply to one announcement, or to all.
    pub fn reported(&self, node: NodeId, leader: Option<&LeaderAnnouncement>) {
        self.change_now(|matcher| matcher.reported(node, leader.map(leadership)));
    }
}
