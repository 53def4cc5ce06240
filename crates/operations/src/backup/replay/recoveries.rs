//! Finds in the store how much of its earlier archives each recovery has kept.

use std::ops::RangeInclusive;

use archive::history::{Cause, Record};
use archive::stage::salvage::{extent, kept_through};
use engine::catalog::recovery::RecoveryJob;
use engine::recovery::Loss;
use futures_util::{StreamExt as _, stream};
use procedures::OperationError;

use super::ancestry::DeepRollback;
use super::log::HubLog;
use crate::backup::LOCATION_WAIT;

const CONCURRENT_SEARCHES: usize = 16;

/// Entries of one partition in an archive.
#[derive(Clone)]
pub(super) struct UncertainEntries {
    pub(super) archive: String,
    /// The archive that the recovery has started.
    pub(super) child: String,
    pub(super) partition: u32,
    pub(super) indexes: RangeInclusive<u64>,
}

/// Adds the lossy recoveries of a hub that its founding records lack.
///
/// A record names a recovery only if its own location has a record of the archive that the recovery closed.
pub(super) fn add_missed_recoveries(
    records: &mut Vec<Record>,
    (hub, incarnation): (u32, &str),
    jobs: &[RecoveryJob],
) {
    let is_lossy = |it: &&RecoveryJob| it.has_founded() && it.loss() != Loss::Impossible;
    let jobs =
        Vec::from_iter(jobs.iter().filter(|it| it.hub == hub && it.backup.is_enabled()).filter(is_lossy));
    for (number, job) in jobs.iter().enumerate() {
        let closed = &job.backup.archive;
        if records.iter().any(|it| it.parent == *closed && !it.recovered.is_empty()) {
            continue;
        }
        let follows = |it: &Record| {
            it.incarnation == incarnation
                && !it.is_derived
                && it.lineage >= job.lineage
                && it.archive != *closed
                && !matches!(it.cause(), Cause::Abandoned | Cause::Forked)
        };
        let Some(at) = records.iter().position(follows).filter(|at| records[*at].recovered.is_empty()) else {
            continue;
        };
        let (record, stored) = (records[at].clone(), &mut records[at]);
        (stored.cut, stored.cut_at) = (Vec::new(), None);
        stored.set_cause(Cause::Recovered);
        jobs[number..]
            .iter()
            .rev()
            .filter(|it| it.lineage <= record.lineage)
            .for_each(|it| stored.add_recovery(it));
        if record.parent != *closed && records.iter().all(|it| it.archive != *closed) {
            records.insert(at, Record { archive: closed.clone(), lineage: 0, ..record });
        }
    }
}

impl HubLog<'_> {
    /// Sets what each recovery has really kept of its parent archive, and notes what is unknown.
    pub(super) async fn refine_recoveries(
        &mut self,
        recoveries: &[RecoveryJob],
    ) -> Result<(), OperationError> {
        for at in 0..self.ancestry.0.len() {
            let Record { archive: child, parent, mut recovered, mut tails, .. } = self.ancestry.0[at].clone();
            let jobs = recoveries.iter().filter(|it| it.has_founded() && it.backup.archive == parent);
            if jobs.map(RecoveryJob::loss).max() == Some(Loss::Impossible) {
                recovered.clear();
            }
            let searches = Vec::from_iter(recovered.iter().map(|(partition, commit)| {
                let holders = Box::pin(self.holders_since(&parent, *partition, *commit));
                async { tokio::time::timeout(LOCATION_WAIT, holders).await.unwrap_or_default() }
            }));
            let found: Vec<_> = stream::iter(searches).buffered(CONCURRENT_SEARCHES).collect().await;
            for ((partition, commit), holders) in recovered.clone().into_iter().zip(found) {
                if let Some(oldest) = holders.last() {
                    let indexes = commit + 1..=tails.remove(&partition).map_or(commit, |it| it.index);
                    for archive in &holders {
                        let through = if archive == oldest { commit } else { 0 };
                        let (archive, child, indexes) = (archive.clone(), child.clone(), indexes.clone());
                        self.ancestry.1.push(DeepRollback {
                            child: child.clone(),
                            archive: archive.clone(),
                            partition,
                            through,
                        });
                        self.uncertain.push(UncertainEntries { archive, child, partition, indexes });
                    }
                }
            }
            tails.retain(|partition, last| recovered.get(partition).is_some_and(|it| *it < last.index));
            if !tails.is_empty()
                && let Ok((archive, _)) = self.open_in(self.location(&parent), &parent).await?
            {
                for (partition, last) in tails {
                    let kept = kept_through(&archive, partition, recovered[&partition], last);
                    let (certain, possible) = Box::pin(kept).await?;
                    recovered.insert(partition, certain);
                    let (archive, child, indexes) = (parent.clone(), child.clone(), certain + 1..=possible);
                    self.uncertain.push(UncertainEntries { archive, child, partition, indexes });
                }
            }
            self.ancestry.0[at].recovered = recovered;
        }
        Ok(())
    }

    /// The archives with a partition's entries after `commit`, from `closed` back. Empty if `closed` has them all.
    ///
    /// An archive that cannot be read ends the search. Its entries then show as a gap.
    async fn holders_since(&self, closed: &str, partition: u32, commit: u64) -> Vec<String> {
        let range = async |id: &str| extent(&self.open(id).await.ok()?.ok()?.0, partition).await.ok();
        let (mut passed, mut needed) = (vec![closed.to_owned()], 0);
        while let Some(later) = passed.last()
            && let Some(earlier) = self.ancestry.continued_by(later, partition)
            && passed.iter().all(|it| it != earlier)
            && range(later).await.is_some_and(|(first, _)| first > commit + 1)
            && let Some((_, last)) = range(earlier).await
        {
            passed.push(earlier.to_owned());
            if last > commit {
                needed = passed.len();
            }
        }
        passed.truncate(needed);
        passed
    }
}

#[cfg(test)]
mod tests {
    use engine::catalog::backup::CutPoint;
    use engine::catalog::recovery::{PartitionRecovery, Selection};
    use engine::partition::maintenance::BackupConfig;

    use super::super::ancestry::Ancestry;
    use super::*;

    #[test]
    fn a_recovery_without_a_record_is_rolled_back_instead_of_the_restore_before_it() {
        let selection = Selection { commit: 30, loss: Loss::Possible.into(), ..Selection::default() };
        let job = RecoveryJob {
            lineage: 3,
            partitions: vec![PartitionRecovery {
                digest: Some(0),
                ..PartitionRecovery::planned(0, selection)
            }],
            backup: BackupConfig { url: "s3://first".into(), archive: "b".into(), ..BackupConfig::default() },
            ..RecoveryJob::default()
        };
        let restored = |archive: &str, lineage| Record {
            archive: archive.into(),
            incarnation: "hub".into(),
            lineage,
            parent: "a".into(),
            cut: vec![CutPoint { snapshot: 1, index: 10 }],
            ..Record::default()
        };
        for mut records in [vec![restored("c", 3)], vec![restored("b", 2), restored("c", 3)]] {
            add_missed_recoveries(&mut records, (0, "hub"), std::slice::from_ref(&job));
            let ancestry = Ancestry::new(records);
            let window = ancestry.rolled_back("c", &[]).unwrap();
            assert_eq!(Vec::from_iter(window.iter().map(|it| (&*it.archive, it.after.of(0)))), [("b", 30)]);
            assert_eq!(ancestry.root("c"), "a");
        }
    }
}
