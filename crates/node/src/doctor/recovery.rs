//! Lists the recovering replicas of a stopped node, and ends their recovery on an operator's request.
//!
//! See `replication::RecoveringReplica` for the risk. The CLI asks for confirmation.

use std::path::Path;
use std::sync::Arc;

use platform::disk::Disk;
use replication::RecoveringReplica;
use runtime::observe::codes;
use storage::{Error, Recovered, Roster, Wal};

use super::{Finding, OverlayDisk, open_log};

fn recovering_replicas(found: &Recovered) -> Vec<RecoveringReplica> {
    let groups = found.groups.iter().filter(|_| found.roster == Roster::Complete);
    groups.filter_map(|(group, log)| RecoveringReplica::of(*group, log)).collect()
}

/// One finding per replica whose recovery can be ended by force.
pub(super) fn findings(found: &Recovered) -> Vec<Finding> {
    let finding = |replica: &RecoveringReplica| Finding {
        place: format!("group {}", replica.group()),
        detail: format!("recovering: it may have lost acknowledged entries after {}", replica.last().index),
        code: Some(&codes::REPLICA_IN_DOUBT),
    };
    recovering_replicas(found).iter().map(finding).collect()
}

/// Ends recovery for the replicas in a local data directory, and lists them. Changes nothing if there are
/// none or the WAL is unreadable.
pub fn end_doubt(data: &Path) -> Result<Vec<Finding>, Error> {
    let (disk, dir): (Arc<dyn Disk>, _) = (Arc::new(platform::real::RealDisk), data.join("log"));
    let (_, seen) = open_log(Arc::new(OverlayDisk::new(Arc::clone(&disk))), &dir)?;
    if recovering_replicas(&seen).is_empty() {
        return Ok(Vec::new());
    }
    let (log, found) = open_log(disk, &dir)?;
    end_doubt_in(log, &found)
}

/// Ends recovery atomically for all replicas of a freshly opened WAL, then closes it.
pub fn end_doubt_in(mut log: Wal, found: &Recovered) -> Result<Vec<Finding>, Error> {
    let replicas = recovering_replicas(found);
    log.append(&replicas.iter().map(RecoveringReplica::end).collect::<Vec<_>>())?;
    if !partition::mutants::active("end-of-doubt-not-durable") {
        log.close()?;
    }
    let finding = |replica: &RecoveringReplica| Finding {
        place: format!("group {}", replica.group()),
        detail: format!("recovery ended by force: entry {} is now its last", replica.last().index),
        code: None,
    };
    Ok(replicas.iter().map(finding).collect())
}
