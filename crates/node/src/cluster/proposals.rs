//! Sends the controllers' commands to the catalog. If one fails or is outdated, the next round decides again.

use control::placer::move_command;
use control::repair::RepairEvent;
use control::{Event, Layout};
use engine::catalog::placement::Move;
use engine::catalog::upgrade::{RaiseUnlessHeld, UPGRADES_SINCE};
use engine::catalog::{Command, PlaceReplicas, RaiseClusterVersion, Reply};
use runtime::observe::codes;
use storage::GroupKey;

use crate::Node;

impl Node {
    pub(crate) async fn propose_moves(&self, moves: &[Move]) {
        for step in moves {
            match self.catalog.propose(Command::PlaceReplicas(move_command(step))).await {
                Ok(Reply::Placement(_)) => tracing::info!(
                    hub = step.hub.0,
                    partition = step.partition.0,
                    nodes = ?step.nodes,
                    why = ?step.why,
                    "moving the replicas of a partition"
                ),
                Ok(_) => {}
                Err(why) => tracing::debug!(%why, "cannot change a placement"),
            }
        }
    }

    pub(crate) async fn evict(&self, key: GroupKey, placement: PlaceReplicas) -> Option<Event> {
        let reply = self.catalog.propose(Command::PlaceReplicas(placement)).await;
        matches!(reply, Ok(Reply::Placement(_))).then_some(Event::Repair(RepairEvent::Evicted(key)))
    }

    pub(crate) async fn report_shortage(&self, step: Move) -> Option<Event> {
        self.report().await.ok()?;
        let (code, hub, partition) = (codes::ROWS_TOO_LARGE.id, step.hub.0, step.partition.0);
        tracing::warn!(code, hub, partition, "replica does not fit on this disk; moving it to another node");
        Some(Event::Repair(RepairEvent::ShortageReported(step)))
    }

    /// Raises the cluster version of a single-node deployment, which runs no reconciler.
    pub(crate) async fn raise_cluster_version(&self, layout: &Layout) {
        if let Some(raise) = control::edition::next(layout, self) {
            self.propose_cluster_version(raise).await;
        }
    }

    async fn raise_unless_held(&self, raise: RaiseClusterVersion) -> bool {
        let Ok((None, checked)) = self.upgrade_holder().await else { return false };
        // A raise to an older version means that some nodes lack the command.
        raise.to < UPGRADES_SINCE
            || matches!(
                self.catalog.propose(Command::RaiseUnlessHeld(RaiseUnlessHeld { raise, checked })).await,
                Ok(Reply::Noted)
            )
    }

    pub(crate) async fn propose_cluster_version(&self, raise: RaiseClusterVersion) {
        // A new cluster has no release to return to. Otherwise an unreadable audit log counts as a hold,
        // because the raise cannot be undone.
        let is_new =
            self.catalog.cluster_settings().await.is_ok_and(|settings| settings.cluster_version() == 1);
        if !is_new && !Box::pin(self.raise_unless_held(raise.clone())).await {
            return;
        }
        // Also after a conditional raise, which a node skips if it was downgraded at that very moment.
        let cluster_version = raise.to;
        if matches!(self.catalog.propose(Command::RaiseClusterVersion(raise)).await, Ok(Reply::Noted)) {
            tracing::info!(edition = cluster_version, "raised the cluster version: all nodes support it");
            self.gateway().agreed().raise_to(cluster_version);
            self.catalog.announce_change();
        }
    }
}
