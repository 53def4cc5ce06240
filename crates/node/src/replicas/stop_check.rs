//! Gathers the input of [`control::stop_check`] from the running replicas.

use std::time::Duration;

use control::Layout;
use control::stop_check::{self, VoterSet};
use engine::catalog::CATALOG;

use crate::replicas::inspector::GroupInspector;

/// How long the replicas have to respond.
const RESPONSE_WAIT: Duration = Duration::from_secs(3);

impl GroupInspector {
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
