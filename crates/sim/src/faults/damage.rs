//! Plans the disk corruption that `control::corruption` injects into a cluster. Most seeds have
//! none.

use engine::id::PartitionId;
use platform::fault::SimEntropy;

use super::Fault as Any;
use super::whole::{ClusterSize, Fault, VOTERS};
use crate::cluster::process::CATALOG;
use crate::cluster::queue::{MS, Micros};

/// A fault on a single node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum One {
    /// Corrupts its WAL while it is down.
    Log {
        /// The affected node.
        node: usize,
    },
    /// Corrupts a row on one replica.
    Row {
        /// The affected partition.
        partition: u32,
        /// The kind of corruption.
        corruption: Corruption,
    },
    /// The operator rebuilds a replica.
    Rebuilt {
        /// The affected partition.
        partition: u32,
    },
    /// The next WAL sync fails. The process keeps running until it is restarted.
    LogFails {
        /// The affected node.
        node: usize,
        /// Milliseconds until the restart.
        ms: u64,
    },
}

/// How a row is corrupted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Corruption {
    /// A bit of any row flips.
    Any,
    /// A bit flips in the middle of a history, which is not read after its orchestration ends.
    Unread,
    /// The sector of any row cannot be read.
    Sector,
}

/// Corruption of several replicas of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Several {
    /// Corrupts the logs of a quorum.
    Logs,
    /// Corrupts the leader's rows while another replica is being replaced.
    RowsUnderAMove,
    /// Corrupts the rows of two replicas.
    Rows {
        /// Whether one of the two stops participating.
        halts: bool,
    },
}

/// Adds a disk fault on one node to a `plan` that lasts until `end`, unless another node loses
/// data.
pub(super) fn of_one(
    seed: u64,
    (of, end): (ClusterSize, Micros),
    plan: &[(Micros, Any)],
) -> Option<(Micros, Any)> {
    let random = SimEntropy::new(seed ^ 0x6861_726d_0000);
    let loses = |fault: &Any| matches!(fault, Any::Whole(Fault::LoseNode { .. } | Fault::LyingDisk { .. }));
    let node = usize::try_from(random.below(of.nodes as u64)).unwrap_or(0);
    let partition = u32::try_from(random.below(u64::from(of.partitions))).unwrap_or(0);
    let any = if random.chance(300) { CATALOG.0 } else { partition };
    let corruption = match random.below(24) {
        _ if plan.iter().any(|(_, fault)| loses(fault)) => return None,
        0..3 => One::Log { node },
        3 | 4 => One::Row { partition: any, corruption: Corruption::Any },
        5 => One::Row { partition, corruption: Corruption::Unread },
        6 | 7 => One::Row { partition: any, corruption: Corruption::Sector },
        8 | 9 if of.nodes > VOTERS => One::LogFails { node, ms: 2_400 + random.below(500) },
        10..13 => One::Rebuilt { partition },
        _ => return None,
    };
    // Corruption comes while there is work. A log fails late, or other faults would end its process
    // too soon.
    let from = if matches!(corruption, One::LogFails { .. }) { end * 2 / 3 } else { 200 * MS };
    Some((from + random.below(end / 3), Any::Whole(Fault::DiskDamage(corruption))))
}

/// Corruption of several replicas of a partition, once the cluster has settled.
pub fn of_several(seed: u64, partitions: u32) -> Option<(PartitionId, Several)> {
    let random = SimEntropy::new(seed ^ 0x776f_7273_7400);
    let partition = PartitionId(u32::try_from(random.below(u64::from(partitions))).unwrap_or(0));
    match random.below(40) {
        0..4 => Some((CATALOG, Several::Logs)),
        4 | 5 => Some((partition, Several::Logs)),
        6..10 => Some((partition, Several::Rows { halts: random.chance(750) })),
        10..14 => Some((partition, Several::RowsUnderAMove)),
        _ => None,
    }
}
