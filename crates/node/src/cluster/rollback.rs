//! Protects this node from a catalog that was restored from an older copy. [`control::rollback`] has the rules.

use control::Layout;
use control::rollback::{self, Verdict};
use engine::catalog::{CATALOG, HubView};
use engine::id::{NodeId, PartitionId};
use partition::messages::Unavailable;
use runtime::observe::codes;

use super::Broken;
use crate::Node;

impl Node {
    /// Returns the result of a catalog query, or `NotLeading` if the catalog has been rolled back.
    pub async fn unless_older<T>(
        &self,
        query: impl Future<Output = Result<T, Unavailable>>,
    ) -> Result<T, Unavailable> {
        if !self.is_one_of_several() {
            return query.await;
        }
        let previous = self.last_accepted_layout();
        let (result, cluster_settings, placements) =
            tokio::try_join!(biased; query, self.cluster_settings(), self.placements(CATALOG))?;
        let mut verdict =
            rollback::check(&Layout { cluster_settings, placements, ..Layout::default() }, &previous);
        if let Verdict::Unverified(checkpoint) = verdict {
            verdict = rollback::verify(&self.audit_events(checkpoint.number - 1, 1).await?, checkpoint);
        }
        if verdict == Verdict::Current { Ok(result) } else { Err(Unavailable::NotLeading) }
    }

    pub(super) fn report_rollback(&self, node: Option<NodeId>) {
        if self.metrics.partitions.catalog_older.set(1) == 0 {
            let code = codes::CATALOG_OLDER.id;
            tracing::error!(code, ?node, "catalog rollback detected: it lacks changes this node has seen");
        }
    }

    pub(super) async fn close_contested(&self, hub: &HubView) {
        if !self.peer_handler.is_contested(hub.id) {
            let code = codes::CATALOG_OLDER.id;
            tracing::error!(code, hub = hub.name, "closing task hub: the catalog gave its id to another hub");
        }
        self.close_hub(hub.id).await;
        for partition in (0..hub.partitions).map(PartitionId) {
            self.close_replica((hub.id, partition), Broken::Contested).await;
        }
    }
}
