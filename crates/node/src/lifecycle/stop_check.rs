//! Gathers the input of [`control::stop_check`] from the running replicas.

use std::collections::BTreeSet;
use std::time::Duration;

use control::Layout;
use control::stop_check::{self, StopBlocker, VoterSet};
use engine::catalog::CATALOG;
use engine::id::NodeId;

use crate::Node;

/// How long the catalog, and then the replicas, have to respond.
const RESPONSE_WAIT: Duration = Duration::from_secs(3);

impl Node {
    /// Checks that every partition, the catalog and the seed nodes keep a quorum without these nodes.
    pub async fn check_stop(&self, stopping: &BTreeSet<NodeId>) -> Result<(), StopBlocker> {
        let Ok(Ok(layout)) = tokio::time::timeout(RESPONSE_WAIT, Box::pin(self.layout())).await else {
            let size = self.catalog.cached().placements.first().map_or(1, |it| it.replicas.len());
            return Err(StopBlocker { group: "the catalog (unavailable)".to_owned(), size, remaining: 0 });
        };
        stop_check::check(&self.voter_sets(&layout).await, stopping)
    }

    /// The voter sets of the catalog, the seed nodes and all hubs that are not deleted.
    pub async fn voter_sets(&self, layout: &Layout) -> Vec<VoterSet> {
        let groups: Vec<_> = layout.placements.iter().map(|it| (it.hub, it.partition)).collect();
        let collected = Box::pin(self.collect_evidence(&groups, RESPONSE_WAIT)).await;
        let mut sets = Vec::new();
        for placement in &layout.placements {
            let (size, replicas) =
                (placement.replicas.len(), collected.of((placement.hub, placement.partition)));
            if placement.hub == CATALOG {
                sets.extend(stop_check::voter_sets("the catalog", size, replicas));
                // A node is a seed node as soon as the catalog is placed on it, before it votes.
                let seeds = placement.replicas.iter().map(|it| it.node);
                let healthy = seeds.filter(|node| collected.reported.contains(node)).collect();
                sets.push(VoterSet { group: "the seed nodes".to_owned(), size, healthy });
            } else if let Some(hub) =
                layout.hubs.iter().find(|it| it.id == placement.hub && it.deleted.is_none())
            {
                let name = format!("partition {}/{}", hub.name, placement.partition);
                sets.extend(stop_check::voter_sets(&name, size, replicas));
            }
        }
        for set in &mut sets {
            // A replica on a full disk acknowledges nothing.
            set.healthy.retain(|node| !layout.absent.full.contains(node));
        }
        sets
    }
}
