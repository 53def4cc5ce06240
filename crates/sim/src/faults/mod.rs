//! A run's fault schedule, generated from the seed in advance and executed by
//! `cluster::fault_injection`.
//!
//! Each kind has a weight. A run has only a few faults, which keeps failures understandable.

pub mod damage;
pub mod whole;

use std::collections::BTreeSet;

use platform::fault::{Restart, SimEntropy};

use crate::cluster::queue::{MS, Micros};

/// How a process dies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashKind {
    /// At once.
    Now(Restart),
    /// After this many more disk I/Os.
    AtIo(u64),
}

/// An injectable fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// A process dies.
    Kill {
        /// The affected node.
        node: usize,
        /// How the process dies.
        death: CrashKind,
    },
    /// All nodes lose power at once.
    PowerCut,
    /// The next sync fails.
    FailSync {
        /// The affected node.
        node: usize,
    },
    /// Syncs are slow for a while.
    SlowDisk {
        /// The affected node.
        node: usize,
        /// The added delay in milliseconds.
        ms: u64,
    },
    /// There is no space on the disk for a while.
    FullDisk {
        /// The affected node.
        node: usize,
        /// Duration in milliseconds.
        ms: u64,
    },
    /// The wall clock jumps.
    ClockJump {
        /// The affected node.
        node: usize,
        /// Whether it jumps forward.
        forward: bool,
        /// The size of the jump in milliseconds.
        ms: u64,
    },
    /// A partition's leader is paused for a while, like a stopped virtual machine.
    PauseLeader {
        /// The affected partition.
        partition: u32,
        /// Duration in milliseconds.
        ms: u64,
    },
    /// One node is isolated for a while. Then all lose power, a second node's last synced write is corrupted, and the
    /// third restarts late. At most one of the first two voters then has the entries that a quorum acknowledged.
    CorruptTail {
        /// The node whose write is corrupted.
        node: usize,
        /// The isolated node.
        lacks: usize,
        /// Milliseconds of isolation, and also of the late restart's delay.
        ms: u64,
    },
    /// All nodes lose power right after a replica next persists a new term, and its last write is corrupted.
    CorruptVote,
    /// A node's links to the others are cut for a while.
    Isolate {
        /// The affected node.
        node: usize,
        /// Duration in milliseconds.
        ms: u64,
    },
    /// Changes a partition's desired membership.
    Members {
        /// The affected partition.
        partition: u32,
        /// The ids of the desired replicas.
        replicas: BTreeSet<u64>,
    },
    /// The hub gets another owner.
    LeaseMoves {
        /// Milliseconds until the partitions are asked again to raise their epoch.
        ms: u64,
    },
    /// A leader tries to transfer leadership to a temporarily unreachable replica.
    FailedTransfer {
        /// The affected partition.
        partition: u32,
        /// The transfer target's node.
        transferee: usize,
        /// Milliseconds for which the target is unreachable.
        ms: u64,
    },
    /// A fault that needs a cluster with a catalog.
    Whole(whole::Fault),
    /// A partition's leader is isolated for a while.
    IsolateLeader {
        /// The affected partition.
        partition: u32,
        /// Duration in milliseconds.
        ms: u64,
    },
}

/// The faults of a run on `nodes` nodes that lasts until `end`.
pub fn plan(seed: u64, nodes: usize, partitions: u32, end: Micros) -> Vec<(Micros, Fault)> {
    let random = SimEntropy::new(seed ^ 0x6661_756c_7473_0000);
    let count = 1 + random.below(6);
    let mut plan: Vec<_> = (0..count)
        .map(|_| (20 * MS + random.below(end - 20 * MS), fault(&random, nodes, partitions)))
        .collect();
    // A separate random stream leaves the other faults unchanged.
    let random = SimEntropy::new(seed ^ 0x6c65_6173_6573_0000);
    let mut at = 20 * MS + random.below(end / 2);
    for _ in 0..random.below(4) {
        plan.push((at, Fault::LeaseMoves { ms: 20 + random.below(400) }));
        at += MS + random.below(300 * MS);
    }
    // Another separate stream.
    let random = SimEntropy::new(seed ^ 0x6865_6972_0000);
    if nodes > 1 && random.chance(300) {
        let successor = usize::try_from(random.below(nodes as u64)).unwrap_or(0);
        let partition = u32::try_from(random.below(u64::from(partitions))).unwrap_or(0);
        let ms = 200 + random.below(600);
        plan.push((
            20 * MS + random.below(end / 2),
            Fault::FailedTransfer { partition, transferee: successor, ms },
        ));
    }
    let random = SimEntropy::new(seed ^ 0x766f_7465_0000);
    if nodes > 1 && random.chance(200) {
        plan.push((20 * MS + random.below(end / 2), Fault::CorruptVote));
    }
    plan.sort_by_key(|(at, _)| *at);
    plan
}

fn fault(random: &SimEntropy, nodes: usize, partitions: u32) -> Fault {
    let node = usize::try_from(random.below(nodes as u64)).unwrap_or(0);
    let ms = 20 + random.below(400);
    match random.below(if nodes > 1 { 24 } else { 12 }) {
        0 | 1 => Fault::Kill { node, death: CrashKind::Now(Restart::ProcessKilled) },
        2 => Fault::Kill { node, death: CrashKind::Now(Restart::PowerCut) },
        3..7 => Fault::Kill { node, death: CrashKind::AtIo(random.below(60)) },
        7 => Fault::PowerCut,
        8 => Fault::FailSync { node },
        9 => Fault::SlowDisk { node, ms: 1 + ms / 4 },
        10 => Fault::FullDisk { node, ms },
        11 => Fault::ClockJump { node, forward: random.chance(500), ms: ms * 20 },
        12 => Fault::Isolate { node, ms },
        18 | 19 => {
            let other = 1 + usize::try_from(random.below(nodes as u64 - 1)).unwrap_or(0);
            Fault::CorruptTail { node, lacks: (node + other) % nodes, ms }
        }
        20.. => {
            // All but one of them, or all: never fewer than two.
            let replicas =
                (1..=nodes as u64).filter(|replica| *replica != node as u64 + 1 || ms.is_multiple_of(4));
            let partition = u32::try_from(random.below(u64::from(partitions))).unwrap_or(0);
            Fault::Members { partition, replicas: replicas.collect() }
        }
        kind => {
            let partition = u32::try_from(random.below(u64::from(partitions))).unwrap_or(0);
            let ms = ms + 200;
            if kind < 16 {
                Fault::IsolateLeader { partition, ms }
            } else {
                Fault::PauseLeader { partition, ms }
            }
        }
    }
}
