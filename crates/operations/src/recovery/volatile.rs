//! Decides when a volatile hub is recovered without waiting.
//!
//! Waiting helps only while a quorum could return. A restarted node reports its former replica as unusable, which
//! proves that it cannot. An unreachable node proves nothing, because its process may still hold the data.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::catalog::recovery::RecoveryJob;
use engine::catalog::{HubView, PlacementView};
use engine::id::{NodeId, PartitionId};
use engine::recovery::{Condition, Evidence};
use node::Node;
use node::replicas::evidence::Collected;

const EVIDENCE_WAIT: Duration = Duration::from_secs(3);

/// The partitions to recover now, if any. `lost` are those without a quorum.
///
/// A `running` recovery is taken over only if it is blocked by further restarts.
pub(super) async fn due_partitions(
    node: &Node,
    hub: &HubView,
    mut lost: BTreeSet<u32>,
    running: Option<&RecoveryJob>,
) -> Option<Vec<u32>> {
    if running.map_or(lost.is_empty(), |job| job.blocked.is_empty()) {
        return None;
    }
    let group = |partition: u32| (hub.id, PartitionId(partition));
    let groups: Vec<_> = (0..hub.partitions).map(group).collect();
    let layout = node.layouts().read().await.ok()?;
    let collected = node.inspector().collect_evidence(&groups, EVIDENCE_WAIT).await;
    let sealed = running.map_or(&[][..], |job| job.partitions.as_slice());
    lost.retain(|partition| sealed.iter().all(|it| it.partition != *partition));
    let (mut has_lost_source, mut has_unreachable_source) = (false, false);
    for part in sealed.iter().filter(|it| !it.selected.is_empty()) {
        for source in part.selected.tail_node.into_iter().chain([part.selected.founder]) {
            has_lost_source |=
                collected.of(group(part.partition)).iter().any(|it| it.node == source && has_ended(it));
            has_unreachable_source |= !collected.reported.contains(&NodeId(source));
        }
    }
    let all_reported = layout.nodes.iter().all(|it| collected.reported.contains(&it.id));
    let is_final = |partition: &u32| {
        let placement = layout.placement(hub.id, PartitionId(*partition));
        placement.is_some_and(|it| is_permanent(it, &collected, all_reported))
    };
    let is_due =
        (has_lost_source || !lost.is_empty()) && !has_unreachable_source && lost.iter().all(is_final);
    is_due.then(|| lost.into_iter().chain(sealed.iter().map(|it| it.partition)).collect())
}

fn has_ended(replica: &Evidence) -> bool {
    replica.condition() == Condition::Unusable
}

/// Whether a group without a quorum can never regain it. Voters may differ from the placement during a move, so an
/// ended replica also suffices once every node has reported.
fn is_permanent(placement: &PlacementView, collected: &Collected, all_reported: bool) -> bool {
    let lineage = placement.founded.map_or(0, |it| it.lineage);
    let found = collected.of((placement.hub, placement.partition));
    let ended = || found.iter().filter(|it| it.lineage >= lineage && has_ended(it));
    let placed = placement.replicas.iter().filter(|placed| ended().any(|it| it.replica == placed.replica));
    2 * placed.count() >= placement.replicas.len() || (all_reported && ended().next().is_some())
}

#[cfg(test)]
mod tests {
    use node::testing::layout::layout;

    use super::*;

    /// Judges three voters: `i`ntact, `r`estarted or `u`nreachable.
    fn judge(states: &str) -> bool {
        let placement = layout().placements.into_iter().find(|it| it.replicas.len() == 3).unwrap();
        let mut collected = Collected::default();
        for (placed, state) in placement.replicas.iter().zip(states.chars()).filter(|(_, it)| *it != 'u') {
            let mut evidence = Evidence { replica: placed.replica, lineage: 1, ..Evidence::default() };
            evidence.set_condition(if state == 'i' { Condition::Intact } else { Condition::Unusable });
            collected.replicas.entry((placement.hub, placement.partition)).or_default().push(evidence);
        }
        is_permanent(&placement, &collected, !states.contains('u'))
    }

    #[test]
    fn only_restarts_prove_that_a_quorum_cannot_return() {
        assert_eq!(["irr", "urr", "rrr"].map(judge), [true; 3]);
        assert_eq!(["iuu", "iru", "ruu", "iii"].map(judge), [false; 4]);
    }
}
