//! Reports a replacement as done only once the nodes resolve the name to the new hub.
//!
//! Nodes follow the catalog with a delay, and the frozen hub that was replaced still answers reads.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use engine::catalog::backup::{RestoreJob, RestoreStage};
use futures_util::future::{BoxFuture, join_all};
use node::Node;
use peers::node_calls::{NodeCall, Service};
use runtime::tasks::Supervisor;

use super::RestoreJobs;
use crate::backup::report;

/// Takes the id and the former name of each replaced hub.
const CALL: NodeCall<Vec<(u32, String)>, ()> = NodeCall::json(Service::CloseReplaced);
/// A hung node must not hide a receipt.
const NODE_WAIT: Duration = Duration::from_secs(5);

pub(in crate::backup) fn serve_replacements(node: &Arc<Node>, tasks: &Supervisor) {
    tasks.spawn("replaced hubs", node, |node, _| async move {
        CALL.serve(node.gateway(), |hubs| node.hub_opener().close_replaced(hubs)).await;
    });
}

impl RestoreJobs {
    /// The progress or receipt of each restore.
    pub fn report_restores<'a>(&'a self, jobs: &'a [RestoreJob]) -> BoxFuture<'a, Vec<api::Restore>> {
        Box::pin(async move {
            let (gateway, closed) =
                (self.node.gateway(), || self.replaced.lock().unwrap_or_else(PoisonError::into_inner));
            let hubs: Vec<_> = jobs
                .iter()
                .filter(|it| {
                    it.stage() == RestoreStage::Done && it.replaces != 0 && !closed().contains(&it.replaces)
                })
                .map(|it| (it.replaces, it.hub.name.clone()))
                .collect();
            if !hubs.is_empty() {
                self.node.hub_opener().close_replaced(hubs.clone()).await;
                let layout = self.node.catalog().cached();
                let calls: Vec<_> =
                    layout.nodes.iter().map(|it| CALL.call(gateway, it.id, &hubs, NODE_WAIT)).collect();
                join_all(calls).await;
                closed().extend(hubs.iter().map(|it| it.0));
            }
            jobs.iter().map(report::restore).collect()
        })
    }
}
