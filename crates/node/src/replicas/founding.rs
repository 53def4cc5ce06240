//! Opens the first replica of a restored or recovered partition from its staged table file.
//!
//! The table is renamed into place before the Raft log is created. A crash in between leaves a table at the founding
//! position without a log, and the next start founds the group again: nothing was acknowledged yet.

use std::path::Path;

use control::replicas::ReplicaSpec;
use engine::catalog::backup::Origin;
use engine::id::PartitionId;
use partition::core::Halt;
use partition::mutants;
use replication::{Config, Group, LogId};
use storage::GroupLog;

/// The index that a replica's staged table must have, if the replica is a founder without a Raft log.
pub fn founding_index(
    (origin, partition): (&Origin, PartitionId),
    spec: &ReplicaSpec,
    log: Option<&GroupLog>,
) -> Option<u64> {
    origin.cut.get(partition.0 as usize).filter(|_| is_founding(spec, log)).map(|point| point.index + 1)
}

/// Whether a replica is a first voter of its lineage and has no Raft log yet.
pub fn is_founding(spec: &ReplicaSpec, log: Option<&GroupLog>) -> bool {
    let has_no_log = log.is_none_or(|log| log.state.is_none()) || mutants::active("founded-at-every-start");
    spec.voters.contains(&spec.replica) && has_no_log
}

/// Opens the Raft group of a table that is at `applied`, or founds it if the replica has a [`founding_index`].
pub fn open_group(
    config: Config,
    log: Option<GroupLog>,
    (table, applied): (&Path, LogId),
    founding: Option<u64>,
) -> Result<Group, Halt> {
    match founding {
        None => Ok(Group::open(config, log, applied)?),
        Some(index) if index == applied.index => Ok(Group::found(config, log.as_ref(), applied)?),
        Some(_) => Err(Halt::Damaged(format!("{} is not the table that was staged", table.display()))),
    }
}
