//! Turns a seed into a sequence of steps, each of which is possible after the ones before it.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

use super::store::Fault;

/// The first cluster. Those that take over from it are standalone nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Topology {
    Standalone,
    /// Three nodes, each with a replica of every partition.
    Replicated,
    /// Three nodes and one replica per partition, so that a partition can be lost while the catalog has a quorum.
    SingleCopy,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Write,
    /// `backup create --snapshot`.
    Snapshot,
    /// `hub restore --replace` to a listed point.
    Replace,
    /// `hub restore --as` from a listed point.
    RestoreCopy,
    /// The owner is killed, and a new cluster runs `cluster restore`.
    RestoreCluster,
    /// The same while the owner keeps running.
    TakeOver,
    /// The former owner restores the hub and takes it back.
    FailBack,
    Replay,
    /// Deletes the hub permanently, and creates another of the same name.
    Recreate,
    /// The store loses a segment or part of a snapshot.
    LoseObject,
    /// Kills a standalone node, copies its disk and restarts it.
    Crash,
    /// Kills one node of three.
    LoseNode,
    /// Kills the node with a partition's only replica, and runs `partition recover`.
    RecoverPartitions,
    /// Kills all nodes, and runs `cluster recover` on one.
    RecoverCluster,
    /// Starts the lost node.
    ReturnNode,
    /// Starts the former owner, or the nodes that a recovery declared dead.
    ReturnCluster,
    /// Starts the disk copy as a second cluster, after the hub has moved on to another archive.
    ReturnCopy,
}

/// Some writes and then an operation, both under the same store fault.
#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) operation: Operation,
    pub(super) fault: Option<Fault>,
    /// Seeds the choices within the step, so that the timing of earlier steps does not change them.
    pub(super) seed: u64,
}

pub(super) struct Plan {
    pub(super) topology: Topology,
    pub(super) steps: Vec<Step>,
}

impl Plan {
    pub(super) fn generate(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let topology = match rng.random_range(0..20) {
            0..3 => Topology::Replicated,
            3 => Topology::SingleCopy,
            _ => Topology::Standalone,
        };
        let mut plan = Self { topology, steps: Vec::new() };
        for _ in 0..rng.random_range(5..=15) {
            let operation = plan.weights().choose_weighted(&mut rng, |it| it.1).unwrap().0;
            let faults = [Fault::Outage, Fault::ReadOnly, Fault::LostReplies];
            let fault = faults.get(rng.random_range(0..8_usize)).copied();
            plan.steps.push(Step { operation, fault, seed: rng.random() });
        }
        plan
    }

    /// Whether one of `these` has run, and none of `those` after it.
    fn ran_since(&self, these: &[Operation], those: &[Operation]) -> bool {
        let last = |kinds: &[Operation]| self.steps.iter().rposition(|it| kinds.contains(&it.operation));
        last(these) > last(those)
    }

    /// Every operation, with its weight as the next step: 0 if it is not possible.
    fn weights(&self) -> Vec<(Operation, u32)> {
        use Operation::*;
        let is_standalone = self.topology == Topology::Standalone;
        let has_three = !is_standalone && !self.ran_since(&[RestoreCluster, TakeOver, RecoverCluster], &[]);
        let is_node_down = self.ran_since(&[LoseNode, RecoverPartitions], &[ReturnNode]);
        // Three nodes are expensive, so such a cluster loses one before it is given up.
        let may_move = !has_three || self.ran_since(&[LoseNode, RecoverPartitions], &[]);
        let rollbacks = [Replace, RestoreCluster, TakeOver, FailBack, RecoverPartitions, RecoverCluster];
        let has_old_copy = self.ran_since(&[Crash], &[ReturnCopy])
            && (self.ran_since(&rollbacks, &[Crash]) || self.ran_since(&[Recreate], &[Crash]));
        let table = [
            (Write, 2, true),
            (Snapshot, 2, true),
            (Replace, 6, true),
            (RestoreCopy, 1, true),
            (RestoreCluster, 2, may_move),
            (TakeOver, 1, may_move),
            (FailBack, 2, self.ran_since(&[RestoreCluster, TakeOver], &[ReturnCopy])),
            (Replay, 7, self.ran_since(&rollbacks, &[Recreate, Replay])),
            (Recreate, 2, true),
            (LoseObject, 2, true),
            (Crash, 2, is_standalone),
            (LoseNode, 30, has_three && !is_node_down && self.topology == Topology::Replicated),
            (RecoverPartitions, 30, has_three && !is_node_down && self.topology == Topology::SingleCopy),
            (RecoverCluster, 10, has_three),
            (ReturnNode, 4, has_three && is_node_down),
            (ReturnCluster, 6, self.ran_since(&[RestoreCluster, TakeOver, RecoverCluster], &[ReturnCluster])),
            (ReturnCopy, 6, has_old_copy),
        ];
        table.map(|(operation, weight, is_possible)| (operation, if is_possible { weight } else { 0 })).into()
    }
}
