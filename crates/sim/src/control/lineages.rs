//! Ends a lineage: seed nodes persist the new one, may crash right after, and confirm the end.
//!
//! HistoriesEnd: once a seed node has confirmed, none of its grants is valid for a process unaware of the new
//! lineage. The group used here has no replicas, so a process abandons the old lineage as soon as it learns of the
//! new one.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::serving::Group;
use platform::fault::Restart;

use crate::cluster::World;
use crate::cluster::process::node_id;
use crate::cluster::queue::ProcessId;
use crate::violation::{Violation, require};

const GROUP: Group = (HubId(2), PartitionId(0));
/// The group's new lineage.
const NEXT: Lineage = Lineage(2);

/// A lineage change in progress.
#[derive(Debug)]
pub struct Ending {
    /// A node that is isolated at first, and never receives the request.
    without: usize,
    /// The seed nodes that have confirmed.
    confirmed_by: BTreeSet<NodeId>,
}

impl World {
    /// Starts the change and isolates a node. Returns `false` if it has already started.
    pub(super) fn end_history(&mut self, without: usize) -> bool {
        if self.ending.is_some() {
            return false;
        }
        self.network.isolate(without, self.nodes.len());
        self.ending = Some(Ending { without, confirmed_by: BTreeSet::new() });
        true
    }

    /// Asks a process for confirmation at its local time `now`. A seed node persists the lineage if it is new.
    pub(super) fn confirm_lineage_ended(&mut self, process_id: ProcessId, now: Duration) {
        let Some(ending) = self.ending.as_mut().filter(|it| it.without != process_id.node) else { return };
        let Some(machine) = self.nodes.get_mut(process_id.node) else { return };
        let Some(control) = machine.process(process_id).map(|process| &mut process.control) else { return };
        let Some(seed) = &mut control.seed else { return };
        if seed.is_over(GROUP, NEXT, now) {
            if ending.confirmed_by.insert(node_id(process_id.node)) {
                self.marks.reach("seed says that a history is over");
            }
        } else if control.lease.seeds().contains(&node_id(process_id.node))
            && !seed.lineages().knows(GROUP, NEXT)
        {
            seed.raise(GROUP, NEXT, now);
            machine.lineages.raise(GROUP, NEXT);
            if !self.healed && self.random.chance(400) {
                self.marks.reach("seed ends when it has kept that a history is over");
                self.kill(process_id.node, Restart::ProcessKilled);
            }
        }
    }

    /// Checks HistoriesEnd.
    pub(super) fn check_history(&mut self, process_id: ProcessId, now: Duration) -> Result<(), Violation> {
        let process = self.nodes.get_mut(process_id.node).and_then(|machine| machine.process(process_id));
        let (Some(ending), Some(process)) = (&self.ending, process) else { return Ok(()) };
        let lease = &process.control.lease;
        let has_granted = |seed: &&NodeId| !lease.missing(now).any(|missing| missing == **seed);
        let seed = ending.confirmed_by.intersection(lease.seeds()).find(has_granted);
        require(seed.is_none() || lease.lineages().knows(GROUP, NEXT), "HistoriesEnd", || {
            format!(
                "node {} goes on with a history, and {seed:?} lets it, who says that it is over",
                process_id.node
            )
        })
    }
}
