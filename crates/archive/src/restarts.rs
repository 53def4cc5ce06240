//! The intervals in which a rollback of the cluster's disks may have erased acknowledged writes.
//!
//! An older disk that has everything in the store continues the archive like one that crashed at that moment. A leader
//! that cannot rule this out records the interval before it uploads anything later.

use engine::partition::command::Moment;
use engine::time::Timestamp;
use futures_util::future::try_join;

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

/// What a node knows of its disk.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DiskEvidence {
    /// It has been in place since this time.
    #[prost(message, required, tag = "1")]
    pub since: Moment,
    /// If the clock jumped then, the machine may have run from a snapshot, and uploaded, at any time after this.
    #[prost(message, optional, tag = "2")]
    pub before_jump: Option<Moment>,
}

impl Restart {
    /// Judges a partition that is archived `through` a time, by the evidence of those replicas that have answered. A
    /// majority that has been in place since then has every later write.
    pub fn of(through: Timestamp, disks: &[Option<DiskEvidence>]) -> Option<Self> {
        let (verified, others): (Vec<&DiskEvidence>, _) =
            disks.iter().flatten().partition(|it| Timestamp::from(it.since) <= through);
        let from = others.iter().filter_map(|it| it.before_jump).map(Timestamp::from).fold(through, Ord::min);
        let to = others.iter().map(|it| it.since.into()).max()?;
        (verified.len() <= disks.len() / 2).then_some(Self { from, to })
    }
}

/// Adds a restart to an archive if the store confirms it. Safe to repeat.
///
/// `archived` is the time of the partition's last archived entry. Uploads after `checked` do not count.
pub async fn record(
    (archive, partition): (&Archive, u32),
    archived: Timestamp,
    checked: Option<Timestamp>,
    disks: &[Option<DiskEvidence>],
) -> Result<(), Error> {
    let judge = |through: Timestamp| Restart::of(through.min(checked.unwrap_or(through)), disks);
    if judge(archived).is_none() {
        return Ok(());
    }
    let (head, (_, descriptor)) = try_join(archive.head(partition), archive.bucket.open(&archive.id)).await?;
    let (idle, started) = (head.map_or(archived, |it| it.through.into()), descriptor.started.into());
    let Some(Restart { from, to }) = judge(archived.max(idle).max(started)) else { return Ok(()) };
    time_pairs::add(archive, FOLDER, [from.max(started), to]).await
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

    fn disk(since: i64, before_jump: Option<i64>) -> DiskEvidence {
        let at = |second| Timestamp::new(second, 0).into();
        DiskEvidence { since: at(since), before_jump: before_jump.map(at) }
    }

    #[test]
    fn a_clock_jump_casts_doubt_on_the_uploads_before_it() {
        let judge = |through| Restart::of(Timestamp::new(through, 0), &[Some(disk(6, Some(2)))]);
        assert_eq!([5, 6].map(judge), [Some(restart((2, 6))), None]);
    }

    #[test]
    fn a_restart_counts_unless_a_majority_has_stayed_in_place() {
        for (disks, to) in [
            (&[Some(5)][..], None),
            (&[Some(6)], Some(6)),
            (&[Some(6), Some(1), Some(1)], None),
            (&[Some(6), Some(1), None], Some(6)),
            (&[Some(6), Some(7), Some(1)], Some(7)),
            (&[Some(1), None, None], None),
        ] {
            let times = Vec::from_iter(disks.iter().map(|it| it.map(|it| disk(it, None))));
            assert_eq!(Restart::of(Timestamp::new(5, 0), &times), to.map(|to| restart((5, to))), "{disks:?}");
        }
    }

    #[test]
    fn overlapping_intervals_become_one() {
        assert_eq!(
            merge([(1, 5), (2, 3), (4, 6), (8, 9)].map(restart).into()),
            [(1, 6), (8, 9)].map(restart)
        );
    }
}
