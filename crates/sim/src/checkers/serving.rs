//! ServesWhileGranted: a node has externally visible effects only while a quorum of seed nodes
//! grants its lease, as measured by the seed nodes.

use std::collections::{BTreeMap, BTreeSet};

use engine::id::NodeId;

use crate::cluster::queue::{Micros, ProcessId};
use crate::control::node_lease::LEASE;
use crate::violation::{Violation, require};

/// A set of seed nodes, and when it stops counting. Grants of replaced seed nodes stay valid for a while.
type KnownSeedSet = (BTreeSet<NodeId>, Option<Micros>);

/// The grants of seed nodes, and the sets of seed nodes that each process has known.
#[derive(Debug, Default)]
pub struct Serving {
    /// When each seed node's grant to each process expires.
    granted: BTreeMap<(ProcessId, NodeId), Micros>,
    seeds: BTreeMap<ProcessId, Vec<KnownSeedSet>>,
}

impl Serving {
    /// A process learns the set of seed nodes.
    pub fn on_known(&mut self, process_id: ProcessId, seeds: &BTreeSet<NodeId>, now: Micros) {
        let known = self.seeds.entry(process_id).or_default();
        if known.last().is_some_and(|(last, _)| last == seeds) {
            return;
        }
        if let Some((_, until)) = known.last_mut() {
            *until = Some(now + LEASE);
        }
        known.push((seeds.clone(), None));
    }

    /// Records a seed node's grant to a process.
    pub fn on_granted(&mut self, process_id: ProcessId, seed: NodeId, until: Micros) {
        self.granted.insert((process_id, seed), until);
    }

    /// Checks an externally visible effect of a process.
    pub fn on_served(&self, process_id: ProcessId, what: &str, now: Micros) -> Result<(), Violation> {
        let has_granted =
            |seed: &&NodeId| self.granted.get(&(process_id, **seed)).is_some_and(|until| *until > now);
        let is_majority = |(seeds, until): &KnownSeedSet| {
            until.is_none_or(|until| until > now)
                && seeds.iter().filter(has_granted).count() > seeds.len() / 2
        };
        let known = self.seeds.get(&process_id);
        require(known.into_iter().flatten().any(is_majority), "ServesWhileGranted", || {
            format!("{what} leaves node {} at {now}; of its seeds {known:?} too few let it", process_id.node)
        })
    }
}
