//! Protects this node from a catalog that was restored from an older copy. [`control::rollback`] has the rules.

use engine::catalog::HubView;
use engine::id::{NodeId, PartitionId};
use runtime::observe::codes;

use crate::cluster::reconciler::ActionExecutor;
use crate::replicas::closed::ClosedReason;

impl ActionExecutor {
    pub(crate) fn report_rollback(&self, node: Option<NodeId>) {
        if self.metrics.partitions.catalog_older.set(1) == 0 {
            let code = codes::CATALOG_OLDER.id;
            tracing::error!(code, ?node, "catalog rollback detected: it lacks changes this node has seen");
        }
    }

    pub(crate) async fn close_contested(&self, hub: &HubView) {
        if !self.replicas.closed.is_contested(hub.id) {
            let code = codes::CATALOG_OLDER.id;
            tracing::error!(code, hub = hub.name, "closing task hub: the catalog gave its id to another hub");
        }
        self.hub_registry.close(hub.id).await;
        for partition in (0..hub.partitions).map(PartitionId) {
            self.replicas.close_replica((hub.id, partition), ClosedReason::Contested).await;
        }
    }
}
