//! Finds in the store how much of its earlier archives each recovery has kept.

use std::ops::RangeInclusive;

use archive::history::Record;
use archive::stage::salvage::{extent, kept_through};
use engine::catalog::recovery::RecoveryJob;
use engine::recovery::Loss;
use procedures::OperationError;

use super::ancestry::DeepRollback;
use super::log::HubLog;
use crate::backup::LOCATION_WAIT;

/// Entries of one partition in an archive.
#[derive(Clone)]
pub(super) struct Uncertain {
    pub(super) archive: String,
    /// The archive that the recovery has started.
    pub(super) child: String,
    pub(super) partition: u32,
    pub(super) indexes: RangeInclusive<u64>,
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
            for (partition, commit) in recovered.clone() {
                let holders = self.holders_since(&parent, partition, commit);
                let holders =
                    tokio::time::timeout(LOCATION_WAIT, Box::pin(holders)).await.unwrap_or_default();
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
                        self.uncertain.push(Uncertain { archive, child, partition, indexes });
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
                    self.uncertain.push(Uncertain { archive, child, partition, indexes });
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
