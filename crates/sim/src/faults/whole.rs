//! Schedules cluster-level faults: of nodes, of sites, and of the catalog leader during a lease
//! move.

use platform::fault::{Restart, SimEntropy};

use super::damage::{self, One};
use super::{CrashKind, Fault as Any};
use crate::cluster::process::CATALOG;
use crate::cluster::queue::{MS, Micros};

/// The usual replica count. Replacing a lost node takes more nodes than this.
pub(super) const VOTERS: usize = 3;
/// Extra faults on seeds that keep moving replicas.
const CHURN: usize = 16;

/// A cluster-level fault or concurrent operator command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// A leader's process crashes and restarts late.
    StopLeader {
        /// The affected partition.
        partition: u32,
        /// The restart delay in milliseconds.
        ms: u64,
    },
    /// A site is isolated for a while, in one or both directions.
    CutSite {
        /// The affected site.
        site: u64,
        /// Duration in milliseconds.
        ms: u64,
    },
    /// Most links are cut for a while: no node is isolated, but few reach a quorum.
    CutLinks {
        /// The links that stay up.
        left: RemainingLinks,
        /// Duration in milliseconds.
        ms: u64,
    },
    /// The operator hands the hub over to another site.
    HandOver {
        /// The target site.
        site: u64,
        /// Timeout after which the move may be aborted; 0 for none.
        seconds_max: u32,
    },
    /// The operator aborts the handover.
    GiveUp,
    /// A majority of the seed nodes crash and restart late.
    StopSeeds {
        /// The restart delay in milliseconds.
        ms: u64,
    },
    /// A group starts a new lineage while a node with an earlier lease is isolated.
    EndHistory {
        /// The isolated node.
        node: usize,
        /// Duration in milliseconds.
        ms: u64,
    },
    /// Half of the nodes, including as few seed nodes as possible, crash and restart late.
    StopHalf {
        /// The restart delay in milliseconds.
        ms: u64,
    },
    /// A machine and its disk are lost, and never come back: the operator removes the node.
    LoseNode {
        /// The lost node.
        node: usize,
    },
    /// A disk ignores syncs. Its machine then loses power, and returns after the others have continued without it.
    LyingDisk {
        /// The affected node.
        node: usize,
        /// Duration in milliseconds.
        ms: u64,
    },
    /// A disk fault on one node.
    DiskDamage(One),
    /// The catalog's Raft messages are dropped for a while; the nodes stay connected.
    MuteCatalog {
        /// Duration in milliseconds.
        ms: u64,
    },
    /// A node restarts with its wall clock an hour off.
    HourOff {
        /// The affected node.
        node: usize,
        /// Whether the clock is ahead.
        ahead: bool,
    },
    /// The operator temporarily excludes a node's fault domain from placement.
    Bar {
        /// The excluded node.
        node: usize,
        /// Duration in milliseconds.
        ms: u64,
    },
    /// Excludes the target node of the hub's next replica move, just as the move is requested.
    BarNext,
    /// The operator moves a replica to another node.
    MoveByHand {
        /// The affected partition.
        partition: u32,
    },
    /// The operator changes the replica count.
    Replicate {
        /// The new count, limited by the number of nodes.
        replicas: u64,
    },
    /// The operator drains a node for a while.
    Drain {
        /// The drained node.
        node: usize,
        /// Duration in milliseconds.
        ms: u64,
    },
}

/// The topology that remains when most links are cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemainingLinks {
    /// Each node reaches only its two neighbours.
    Ring,
    /// Two halves are disconnected, but both reach one node.
    Bridge {
        /// The node that both halves reach.
        node: usize,
    },
}

/// The size of the cluster for which faults are planned.
#[derive(Debug, Clone, Copy)]
pub struct ClusterSize {
    /// The number of nodes.
    pub nodes: usize,
    /// The number of sites.
    pub sites: u64,
    /// Partitions of its hub.
    pub partitions: u32,
}

/// The faults of a run on a whole cluster that lasts until `end`.
pub fn plan(seed: u64, of: ClusterSize, end: Micros) -> Vec<(Micros, Any)> {
    let random = SimEntropy::new(seed ^ 0x7768_6f6c_6500);
    let count = 1 + random.below(6);
    let mut plan: Vec<_> =
        (0..count).map(|_| (20 * MS + random.below(end - 20 * MS), fault(&random, of))).collect();
    // Hand the hub over, often losing the lease controller at some step.
    for _ in 0..random.below(4) {
        let at = 20 * MS + random.below(end - 20 * MS);
        let seconds_max = u32::from(random.chance(300));
        plan.push((at, Any::Whole(Fault::HandOver { site: random.below(of.sites), seconds_max })));
        let later = at + random.below(if random.chance(500) { 20 * MS } else { 1_200 * MS });
        let ms = 50 + random.below(2_000);
        match random.below(5) {
            0 => plan.push((later, Any::Whole(Fault::StopLeader { partition: CATALOG.0, ms }))),
            1 => plan.push((later, Any::IsolateLeader { partition: CATALOG.0, ms })),
            2 => plan.push((later, Any::PauseLeader { partition: CATALOG.0, ms })),
            3 => plan.push((at + ms % 100 * MS, Any::Whole(Fault::GiveUp))),
            _ => {}
        }
    }
    // A separate random stream leaves the other faults unchanged.
    let random = SimEntropy::new(seed ^ 0x7365_6564_7300);
    let at = 20 * MS + random.below(end / 2);
    match random.below(6) {
        0 => plan.push((at, Any::Whole(Fault::StopSeeds { ms: 300 + random.below(1_500) }))),
        1 | 2 => plan.push((at, Any::Whole(Fault::MuteCatalog { ms: 300 + random.below(2_000) }))),
        _ => {}
    }
    // Another separate stream.
    let random = SimEntropy::new(seed ^ 0x636c_6f63_6b00);
    if random.chance(300) {
        let node = usize::try_from(random.below(of.nodes as u64)).unwrap_or(0);
        let at = 20 * MS + random.below(end / 2);
        plan.push((at, Any::Whole(Fault::HourOff { node, ahead: random.chance(500) })));
    }
    cut_links(&SimEntropy::new(seed ^ 0x6c69_6e6b_7300), (of, end), &mut plan);
    end_history(&SimEntropy::new(seed ^ 0x6f76_6572_0000), (of, end), &mut plan);
    let random = SimEntropy::new(seed ^ 0x6c6f_7374_0000);
    if of.nodes > VOTERS && random.chance(300) {
        // Only as many are lost as the groups can tolerate at that time.
        for _ in VOTERS..of.nodes {
            let node = usize::try_from(random.below(of.nodes as u64)).unwrap_or(0);
            plan.push((20 * MS + random.below(end - 20 * MS), Any::Whole(Fault::LoseNode { node })));
        }
    } else if of.nodes > VOTERS && random.chance(400) {
        let (node, ms) =
            (usize::try_from(random.below(of.nodes as u64)).unwrap_or(0), 10 + random.below(200));
        // Late, so that it often returns before it is replaced as unresponsive.
        let at = end - ms * MS - random.below(end / 8);
        plan.push((at, Any::Whole(Fault::LyingDisk { node, ms })));
        // Its proposals during isolation are overwritten while its disk ignores syncs, and reappear afterwards.
        plan.extend(random.chance(500).then_some((at - 500 * MS, Any::Isolate { node, ms: 500 })));
    }
    add_placement_fault(&SimEntropy::new(seed ^ 0x706c_6163_6500), (of, end), &mut plan);
    plan.extend(damage::of_one(seed, (of, end), &plan));
    let random = SimEntropy::new(seed ^ 0x736c_6f77_0000);
    if random.chance(300) {
        let (node, ms) =
            (usize::try_from(random.below(of.nodes as u64)).unwrap_or(0), 10 + random.below(300));
        plan.push((20 * MS + random.below(end - 20 * MS), Any::SlowDisk { node, ms }));
    }
    let random = SimEntropy::new(seed ^ 0x7374_6f72_6d00);
    if random.chance(120) {
        plan.extend((0..CHURN).map(|_| (random.below(end), churn(&random, of))));
    }
    // A group with fewer replicas tolerates fewer losses.
    let takes_one = |fault: &Any| {
        matches!(fault, Any::Whole(Fault::LoseNode { .. } | Fault::LyingDisk { .. } | Fault::DiskDamage(_)))
    };
    if random.chance(250) && !plan.iter().any(|(_, fault)| takes_one(fault)) {
        plan.extend(
            (0..3)
                .map(|_| (random.below(end), Any::Whole(Fault::Replicate { replicas: 1 + random.below(6) }))),
        );
    }
    plan.sort_by_key(|(at, _)| *at);
    plan
}

/// The faults of a run with a halted catalog: partition leaders crash in turn under client load, plus one other fault.
pub fn plan_without_catalog(seed: u64, of: ClusterSize, end: Micros) -> Vec<(Micros, Any)> {
    const STOPS: u64 = 4;
    let random = SimEntropy::new(seed ^ 0x6861_6c74_0000);
    let stop = |number: u64| {
        let partition = u32::try_from(random.below(u64::from(of.partitions))).unwrap_or(0);
        let at = (number * end + random.below(end)) / (STOPS + 1);
        (at, Any::Whole(Fault::StopLeader { partition, ms: random.below(300) }))
    };
    let mut plan: Vec<_> = (0..STOPS).map(stop).collect();
    plan.push((random.below(end), fault(&random, of)));
    plan.sort_by_key(|(at, _)| *at);
    plan
}

/// Adds a fault that overrides normal placement: half of the nodes are unresponsive, the hub's policy changes during a
/// move, or an operator moves replicas. The first needs six nodes, to leave a catalog quorum and a free node.
fn add_placement_fault(random: &SimEntropy, (of, end): (ClusterSize, Micros), plan: &mut Vec<(Micros, Any)>) {
    let node = usize::try_from(random.below(of.nodes as u64)).unwrap_or(0);
    let at = 200 * MS + random.below(end / 4);
    if of.nodes >= 2 * VOTERS && of.nodes.is_multiple_of(2) && random.chance(400) {
        // Late, so that the catalog has grown and the failure detector runs undisturbed.
        plan.push((end - at / 2, Any::Whole(Fault::StopHalf { ms: 2_300 + random.below(300) })));
    } else if of.nodes > VOTERS && random.chance(150) {
        plan.extend([Fault::BarNext, Fault::Drain { node, ms: 600 }].map(|fault| (at, Any::Whole(fault))));
    } else if random.chance(300) {
        let partition = u32::try_from(random.below(u64::from(of.partitions))).unwrap_or(0);
        plan.extend((0..3).map(|_| (random.below(end), Any::Whole(Fault::MoveByHand { partition }))));
    }
}

/// Adds a network partition that ignores site boundaries, or makes one node's links flap.
fn cut_links(random: &SimEntropy, (of, end): (ClusterSize, Micros), plan: &mut Vec<(Micros, Any)>) {
    let node = usize::try_from(random.below(of.nodes as u64)).unwrap_or(0);
    let (at, ms) = (20 * MS + random.below(end / 2), 300 + random.below(1_500));
    match random.below(10) {
        0 | 1 => plan.push((at, Any::Whole(Fault::CutLinks { left: RemainingLinks::Ring, ms }))),
        2 | 3 => plan.push((at, Any::Whole(Fault::CutLinks { left: RemainingLinks::Bridge { node }, ms }))),
        4 | 5 => plan.extend((0..10).map(|time| (at + time * 100 * MS, Any::Isolate { node, ms: 60 }))),
        _ => {}
    }
}

fn end_history(random: &SimEntropy, (of, end): (ClusterSize, Micros), plan: &mut Vec<(Micros, Any)>) {
    if random.chance(120) {
        let node = usize::try_from(random.below(of.nodes as u64)).unwrap_or(0);
        let fault = Fault::EndHistory { node, ms: 200 + random.below(800) };
        plan.push((20 * MS + random.below(end / 2), Any::Whole(fault)));
    }
}

/// One random fault that moves replicas, blocks a disk or crashes a process.
fn churn(random: &SimEntropy, of: ClusterSize) -> Any {
    let node = usize::try_from(random.below(of.nodes as u64)).unwrap_or(0);
    let partition = u32::try_from(random.below(u64::from(of.partitions))).unwrap_or(0);
    let ms = 100 + random.below(700);
    match random.below(12) {
        0 | 1 => Any::FullDisk { node, ms },
        2 => Any::FailSync { node },
        3 => Any::Kill { node, death: CrashKind::AtIo(random.below(60)) },
        4..8 => Any::Whole(Fault::Drain { node, ms }),
        _ => Any::Whole(Fault::MoveByHand { partition }),
    }
}

fn fault(random: &SimEntropy, of: ClusterSize) -> Any {
    let node = usize::try_from(random.below(of.nodes as u64)).unwrap_or(0);
    let partition = u32::try_from(random.below(u64::from(of.partitions))).unwrap_or(0);
    let ms = 50 + random.below(if random.chance(500) { 300 } else { 2_000 });
    match random.below(15) {
        0 => Any::Kill { node, death: CrashKind::Now(Restart::PowerCut) },
        1 | 2 => Any::Kill { node, death: CrashKind::AtIo(random.below(60)) },
        3 => Any::Whole(Fault::StopLeader { partition, ms }),
        4 => Any::PauseLeader { partition, ms },
        5 => Any::IsolateLeader { partition, ms },
        6 => Any::Isolate { node, ms },
        7 => Any::PowerCut,
        8 => Any::ClockJump { node, forward: random.chance(500), ms: ms * 20 },
        9..11 => Any::Whole(Fault::Drain { node, ms: ms * 2 }),
        11 => Any::Whole(Fault::Bar { node, ms: ms * 2 }),
        _ => Any::Whole(Fault::CutSite { site: random.below(of.sites), ms }),
    }
}
