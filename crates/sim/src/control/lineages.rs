//! A history is over: seeds are told, keep it, end at once, and say when nobody goes on with it any more.
//!
//! HistoriesEnd: once a seed has said so, nothing that it has granted counts for a process which has not heard of it.
//! Not here: replicas. Nothing begins a new history yet, so the group is one that has none, and a process has given
//! it up as soon as it has heard.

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
/// What it stands on from now on.
const NEXT: Lineage = Lineage(2);

/// A history that is to be over.
#[derive(Debug)]
pub struct Ending {
    /// A node that is not told, if it is a seed: it is cut off at first.
    without: usize,
    /// Seeds that have said that it is.
    said: BTreeSet<NodeId>,
}

impl World {
    /// Somebody begins to tell the seeds, unless that was done before, and a node is cut off; whether it is.
    pub(super) fn end_history(&mut self, without: usize) -> bool {
        if self.ending.is_some() {
            return false;
        }
        self.network.isolate(without, self.nodes.len());
        self.ending = Some(Ending { without, said: BTreeSet::new() });
        true
    }

    /// A process is asked whether it is over, at this time of its clock; a seed that did not know keeps it.
    pub(super) fn ask_whether_over(&mut self, life: ProcessId, now: Duration) {
        let Some(ending) = self.ending.as_mut().filter(|it| it.without != life.node) else { return };
        let Some(machine) = self.nodes.get_mut(life.node) else { return };
        let Some(control) = machine.process(life).map(|process| &mut process.control) else { return };
        let Some(seed) = &mut control.seed else { return };
        if seed.is_over(GROUP, NEXT, now) {
            if ending.said.insert(node_id(life.node)) {
                self.marks.reach("seed says that a history is over");
            }
        } else if control.lease.seeds().contains(&node_id(life.node)) && !seed.lineages().knows(GROUP, NEXT) {
            seed.raise(GROUP, NEXT, now);
            machine.lineages.raise(GROUP, NEXT);
            if !self.healed && self.random.chance(400) {
                self.marks.reach("seed ends when it has kept that a history is over");
                self.kill(life.node, Restart::ProcessKilled);
            }
        }
    }

    /// See the file's header.
    pub(super) fn look_at_history(&mut self, life: ProcessId, now: Duration) -> Result<(), Violation> {
        let process = self.nodes.get_mut(life.node).and_then(|machine| machine.process(life));
        let (Some(ending), Some(process)) = (&self.ending, process) else { return Ok(()) };
        let lease = &process.control.lease;
        let lets = |seed: &&NodeId| !lease.missing(now).any(|missing| missing == **seed);
        let seed = ending.said.intersection(lease.seeds()).find(lets);
        require(seed.is_none() || lease.lineages().knows(GROUP, NEXT), "HistoriesEnd", || {
            format!(
                "node {} goes on with a history, and {seed:?} lets it, who says that it is over",
                life.node
            )
        })
    }
}
