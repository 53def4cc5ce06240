//! Aborts a drill whose fault is in effect while a real hub or the catalog has no quorum, and records aborts that
//! happened without the catalog.
//!
//! Only the nodes that enforce the fault judge this: to a disconnected target, every quorum looks lost.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::CATALOG;
use engine::catalog::drills::is_scratch_name;
use futures_util::future::BoxFuture;
use node::Node;
use node::faults::DrillAbort;
use node::jobs::{Job, JobError, Next};
use runtime::observe::codes;

use super::agent::Call;
use super::coordinator::broadcast;
use super::drills::record_abort;

/// A round without an abort reads only this node's memory.
const CHECK_EVERY: Duration = Duration::from_millis(500);

pub(super) struct Guard(pub(super) Arc<Node>);

impl Job for Guard {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let node = &self.0;
            if let Some(abort) = due_abort(node) {
                tracing::warn!(
                    code = codes::DRILL_REFUSED.id,
                    id = abort.drill,
                    why = abort.why,
                    "aborting a drill"
                );
                broadcast(node, Call::Abort(abort)).await;
            }
            let unrecorded = node.faults.unrecorded_abort().clone();
            if let Some(abort) = unrecorded {
                record_abort(node, &abort).await?;
                node.faults.unrecorded_abort().take_if(|it| it.drill == abort.drill);
            }
            Ok(Next::Pause(CHECK_EVERY))
        })
    }
}

fn due_abort(node: &Node) -> Option<DrillAbort> {
    let drill = node.faults.active().values().find_map(|it| it.fault.drill)?;
    let (lost, layout) = (node.outage_detector().lost_quorums(), node.catalog().cached());
    let is_lost = |id| lost.keys().any(|(hub, _)| *hub == id);
    let what = match layout.hubs.iter().find(|it| is_lost(it.id) && !is_scratch_name(&it.name)) {
        Some(hub) => format!("task hub {}", hub.name),
        None if is_lost(CATALOG) => "the catalog".to_owned(),
        None => return None,
    };
    Some(DrillAbort { drill, why: format!("{what} lost its quorum"), by: "drill_guard".to_owned() })
}
