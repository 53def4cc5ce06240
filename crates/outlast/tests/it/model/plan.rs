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
    /// The same from a location that the backup has left.
    ReplaceFromFormer,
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
    /// Starts the disk copy as a second cluster.
    ReturnCopy,
    /// Kills a standalone node, and starts it together with a copy of its disk.
    RaceCopy,
    /// A new cluster becomes the standby.
    Link,
    /// `link delete` on either side.
    Unlink,
    SwitchOver,
    /// The owner is killed, and the standby takes over.
    FailOver,
    /// The same while the owner keeps running.
    Depose,
    /// `link delete --force` on an owner that cannot reach the store.
    ForceDelete,
    /// The same, followed by a failover.
    SplitBrain,
    /// The backup of a linked hub moves to another bucket.
    MoveBackup,
    /// The same without a link.
    MoveUnlinked,
    /// The standby takes over without the owner and the store. Then the store returns.
    LoseStore,
    /// The same, but the store stays away, and the backup moves to another bucket.
    LoseRegion,
    /// The owner that a failover replaced returns, with its store.
    ReturnOwner,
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
    /// Whether it may use links, and copies of a current archive. Seeds with an odd tens digit do.
    has_links: bool,
    /// Whether the backup may move without a link. Seeds from 100,000 on do.
    has_moves: bool,
    /// Whether restores may read former locations. Seeds from 2,000,000 on do, unless they have links.
    reads_former: bool,
}

impl Plan {
    pub(super) fn generate(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let topology = match rng.random_range(0..20) {
            0..3 => Topology::Replicated,
            3 => Topology::SingleCopy,
            _ => Topology::Standalone,
        };
        let (has_links, has_moves) = (seed % 20 >= 10, seed >= 100_000);
        let reads_former = seed >= 2_000_000 && !has_links;
        let mut plan = Self { topology, steps: Vec::new(), has_links, has_moves, reads_former };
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
        let failovers = [FailOver, Depose, SplitBrain, LoseStore, LoseRegion];
        let restores = [RestoreCluster, TakeOver];
        let departures = [&failovers[..], &restores, &[RecoverCluster, SwitchOver]].concat();
        let has_three = !is_standalone && !self.ran_since(&departures, &[]);
        let is_node_down = self.ran_since(&[LoseNode, RecoverPartitions], &[ReturnNode]);
        // Three nodes are expensive, so such a cluster loses one before it is given up.
        let may_move = !has_three || self.ran_since(&[LoseNode, RecoverPartitions], &[]);
        let rollbacks = [
            &failovers[..],
            &restores,
            &[Replace, ReplaceFromFormer, FailBack, RecoverPartitions, RecoverCluster],
        ]
        .concat();
        let has_copy = self.ran_since(&[Crash], &[ReturnCopy, MoveBackup, LoseRegion])
            && (self.has_links
                || self.ran_since(&rollbacks, &[Crash])
                || self.ran_since(&[Recreate, MoveUnlinked], &[Crash]));
        let is_linked = self.ran_since(&[Link], &[Unlink, RestoreCluster]);
        let is_owner_away = self.ran_since(&[FailOver, LoseStore, LoseRegion], &[ReturnOwner, Unlink]);
        let has_standby = is_linked && !is_owner_away;
        let has_rival = self
            .ran_since(&[RestoreCluster, TakeOver, RecoverCluster], &[ReturnCluster, MoveBackup, LoseRegion])
            || (!is_linked && self.ran_since(&[FailOver, LoseStore], &[ReturnOwner, ReturnCluster, Link]));
        let may_fail_back = self.ran_since(&restores, &[ReturnCopy, RaceCopy, MoveUnlinked])
            && !self.ran_since(&[Link], &[Unlink])
            && self.ran_since(&restores, &[Link]);
        let may_replay =
            self.ran_since(&rollbacks, &[Recreate, Replay, SwitchOver, MoveBackup, RaceCopy, Unlink]);
        let has_store = !self.ran_since(&[LoseRegion], &[ReturnOwner]);
        let table = [
            (Write, 2, true),
            (Snapshot, 2, true),
            (Replace, 6, !is_linked),
            (ReplaceFromFormer, 14, self.reads_former && self.ran_since(&[MoveUnlinked], &[])),
            (RestoreCopy, 1, true),
            (RestoreCluster, 2, may_move && !is_owner_away),
            (TakeOver, 1, may_move && !is_linked),
            (FailBack, 2, may_fail_back),
            (Replay, 7, may_replay && has_store),
            (Recreate, 2, !is_linked),
            (LoseObject, 2, true),
            (Crash, if self.has_links { 4 } else { 2 }, is_standalone),
            (LoseNode, 30, has_three && !is_node_down && self.topology == Topology::Replicated),
            (RecoverPartitions, 30, has_three && !is_node_down && self.topology == Topology::SingleCopy),
            (RecoverCluster, 10, has_three),
            (ReturnNode, 4, has_three && is_node_down),
            (ReturnCluster, 6, has_rival),
            (ReturnCopy, 6, has_copy),
            (RaceCopy, 3, self.has_links && is_standalone && !is_linked),
            (Link, 20, self.has_links && !is_linked),
            (Unlink, 2, is_linked && has_store),
            (SwitchOver, 6, has_standby),
            (FailOver, 4, has_standby),
            (Depose, 2, has_standby),
            (ForceDelete, 2, has_standby),
            (SplitBrain, 2, has_standby),
            (MoveBackup, 2, has_standby),
            (
                MoveUnlinked,
                if is_node_down || self.reads_former { 12 } else { 4 },
                self.has_moves && !is_linked,
            ),
            (LoseStore, 3, has_standby),
            (LoseRegion, 3, has_standby),
            (ReturnOwner, 20, is_owner_away),
        ];
        table.map(|(operation, weight, is_possible)| (operation, if is_possible { weight } else { 0 })).into()
    }
}
