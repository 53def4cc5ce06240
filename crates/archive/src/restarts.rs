//! The intervals in which a rollback of the cluster's disks may have erased acknowledged writes.
//!
//! Leaders of cluster version 6 stored one for each start at which they could not verify their disks. Later versions
//! only read and prune them.

use engine::time::Timestamp;

use crate::{Archive, Error, time_pairs};

const FOLDER: &str = "restarts";

/// A start without evidence of the latest disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restart {
    /// The archive was complete through this time.
    pub from: Timestamp,
    /// The disks have been in place since this time.
    pub to: Timestamp,
}

/// They must be sorted.
fn merge(mut restarts: Vec<Restart>) -> Vec<Restart> {
    restarts.dedup_by(|next, kept| {
        let overlaps = next.from <= kept.to;
        if overlaps {
            kept.to = kept.to.max(next.to);
        }
        overlaps
    });
    restarts
}

/// The disjoint intervals of all partitions, oldest first. Call it after reading the restore points that it qualifies.
pub async fn load(archive: &Archive) -> Result<Vec<Restart>, Error> {
    Ok(merge(
        time_pairs::list(archive, FOLDER).await?.into_iter().map(|[from, to]| Restart { from, to }).collect(),
    ))
}

/// Deletes the intervals that ended before the oldest restore point that retention keeps.
pub async fn prune(archive: &Archive) -> Result<(), Error> {
    time_pairs::prune(archive, FOLDER, |[_, to]| to).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restart((from, to): (i64, i64)) -> Restart {
        Restart { from: Timestamp::new(from, 0), to: Timestamp::new(to, 0) }
    }

    #[test]
    fn overlapping_intervals_become_one() {
        assert_eq!(
            merge([(1, 5), (2, 3), (4, 6), (8, 9)].map(restart).into()),
            [(1, 6), (8, 9)].map(restart)
        );
    }
}
