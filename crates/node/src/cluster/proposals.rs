//! Sends the controllers' commands to the catalog. If one fails or is outdated, the next round decides again.

use control::Event;
use control::placer::move_command;
use control::repair::RepairEvent;
use engine::catalog::placement::Move;
use engine::catalog::{Command, PlaceReplicas, Reply};
use runtime::observe::codes;
use storage::GroupKey;

use crate::cluster::reconciler::ActionExecutor;

impl ActionExecutor {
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
        self.health.report().await.ok()?;
        let (code, hub, partition) = (codes::ROWS_TOO_LARGE.id, step.hub.0, step.partition.0);
        tracing::warn!(code, hub, partition, "replica does not fit on this disk; moving it to another node");
        Some(Event::Repair(RepairEvent::ShortageReported(step)))
    }
}
