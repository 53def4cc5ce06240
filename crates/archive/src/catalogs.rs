//! Catalog snapshots: the definitions of a cluster over time, and the record of its last offline recovery.

use std::collections::BTreeSet;

use engine::time::Timestamp;
use futures_util::future::{BoxFuture, try_join, try_join_all};

use crate::download::Download;
use crate::layout::parse_index;
use crate::objects::{CatalogSnapshot, ClusterRecovery};
use crate::{Bucket, Error};

/// Snapshots of a cluster that are kept whatever their age, so that a corrupt one has a fallback.
const KEPT_MIN: usize = 10;

/// The snapshot that was found for a time.
#[derive(Debug, Clone)]
pub struct FoundCatalog {
    /// The last intact one at or before the time, or else the oldest.
    pub snapshot: CatalogSnapshot,
    /// The paths of corrupt snapshots that the search has skipped.
    pub corrupt: Vec<String>,
}

fn path(cluster: &str, audit_number: u64) -> String {
    format!("catalogs/{cluster}-{audit_number:020}")
}

impl Bucket {
    /// Stores a catalog snapshot.
    pub async fn put_catalog(&self, snapshot: &CatalogSnapshot) -> Result<(), Error> {
        let path = path(&snapshot.cluster, snapshot.audit_number);
        // An unchanged catalog keeps the time since which it has been valid.
        let known = match self.intact_catalog(path.clone()).await {
            Err(Error::ArchiveTier(_)) => None,
            known => known?,
        };
        if known.is_some_and(|known| CatalogSnapshot { at: snapshot.at, ..known } == *snapshot) {
            return Ok(());
        }
        self.put(&path, snapshot).await
    }

    /// Whether a holder of the location's key has written this snapshot.
    pub async fn is_authentic(&self, snapshot: &CatalogSnapshot) -> Result<bool, Error> {
        let stored = self.find_encrypted(&path(&snapshot.cluster, snapshot.audit_number)).await?;
        Ok(stored.as_ref() == Some(snapshot))
    }

    async fn intact_catalog(&self, path: String) -> Result<Option<CatalogSnapshot>, Error> {
        match self.find(&path).await {
            Err(Error::Corrupt { .. }) => Ok(None),
            found => found,
        }
    }

    /// The audit numbers of a cluster's snapshots, ascending.
    async fn catalog_numbers(&self, cluster: &str) -> Result<Vec<u64>, Error> {
        let listed = self.list("catalogs").await?;
        Ok(listed
            .iter()
            .filter_map(|it| parse_index(it.name.strip_prefix(cluster)?.strip_prefix('-')?))
            .collect())
    }

    /// Reads every snapshot of a cluster. Returns an error for each that is corrupt.
    pub async fn audit_catalogs(&self, cluster: &str) -> Result<Vec<Error>, Error> {
        let (mut listed, mut damage) = (self.list("catalogs").await?, Vec::new());
        listed.retain(|it| {
            it.name.split_once('-').is_some_and(|(of, it)| of == cluster && parse_index(it).is_some())
        });
        let objects = listed.into_iter().map(|it| (format!("catalogs/{}", it.name), it.bytes)).collect();
        let mut download = Download::new(self, objects);
        while let Some(read) = download.next::<CatalogSnapshot>().await {
            match read {
                // Retention may have deleted it since the listing.
                Ok(_) | Err(Error::Missing(_)) => {}
                Err(error) if error.is_damage() => damage.push(error),
                Err(error) => return Err(error),
            }
        }
        Ok(damage)
    }

    async fn lost_catalogs(&self, cluster: &str) -> Result<Vec<CatalogSnapshot>, Error> {
        let listed = self.list("lost-catalogs").await?;
        let reads: Vec<_> =
            listed.iter().map(|it| self.intact_catalog(format!("lost-catalogs/{}", it.name))).collect();
        Ok(try_join_all(reads).await?.into_iter().flatten().filter(|it| it.cluster == cluster).collect())
    }

    /// The backup ids of the clusters that have a snapshot.
    pub async fn catalog_clusters(&self) -> Result<BTreeSet<String>, Error> {
        let listed = self.list("catalogs").await?;
        let names = listed.iter().filter_map(|it| it.name.split_once('-'));
        Ok(names.filter(|it| parse_index(it.1).is_some()).map(|it| it.0.to_owned()).collect())
    }

    /// A cluster's catalog at a time, or its newest one.
    pub fn catalog_at<'a>(
        &'a self,
        cluster: &'a str,
        at: Option<Timestamp>,
    ) -> BoxFuture<'a, Result<FoundCatalog, Error>> {
        Box::pin(async move {
            let (mut numbers, lost) =
                try_join(self.catalog_numbers(cluster), self.lost_catalogs(cluster)).await?;
            let (mut before, mut after, mut corrupt) = (None, None, Vec::new());
            let time = |it: &CatalogSnapshot| Timestamp::from(it.at);
            while !numbers.is_empty() {
                let probe = if at.is_some() { numbers.len() / 2 } else { numbers.len() - 1 };
                let path = path(cluster, numbers.remove(probe));
                match self.intact_catalog(path.clone()).await? {
                    None => corrupt.push(path),
                    // The store has refused to delete it.
                    Some(snapshot) if lost.contains(&snapshot) => {}
                    Some(snapshot) if at.is_none_or(|at| time(&snapshot) <= at) => {
                        numbers.drain(..probe);
                        before = Some(snapshot);
                    }
                    Some(snapshot) => {
                        numbers.truncate(probe);
                        after = Some(snapshot);
                    }
                }
            }
            let lost = lost.into_iter().filter(|it| Some(time(it)) <= at);
            match (lost.chain(before).max_by_key(time).or(after), corrupt.first()) {
                (Some(snapshot), _) => Ok(FoundCatalog { snapshot, corrupt }),
                (None, Some(path)) => {
                    Err(Error::corrupt(path, "no catalog snapshot of its cluster is intact"))
                }
                (None, None) => Err(Error::Missing(format!("catalogs/{cluster}-*"))),
            }
        })
    }

    /// The newest intact snapshot of each cluster, or of `only` that one.
    pub async fn catalogs(&self, only: Option<&str>) -> Result<Vec<CatalogSnapshot>, Error> {
        let mut clusters = self.catalog_clusters().await?;
        clusters.retain(|cluster| only.is_none_or(|only| only == cluster));
        let reads: Vec<_> = clusters.iter().map(|it| self.catalog_at(it, None)).collect();
        Ok(try_join_all(reads).await?.into_iter().map(|it| it.snapshot).collect())
    }

    /// Deletes the snapshots of a cluster that no time from `horizon` on needs.
    pub async fn prune_catalogs(&self, cluster: &str, horizon: Timestamp) -> Result<(), Error> {
        let mut numbers = self.catalog_numbers(cluster).await?;
        numbers.truncate(numbers.len().saturating_sub(KEPT_MIN));
        if numbers.is_empty() {
            return Ok(());
        }
        let needed = self.catalog_at(cluster, Some(horizon)).await?.snapshot.audit_number;
        let paths: Vec<_> =
            numbers.into_iter().filter(|it| *it < needed).map(|it| path(cluster, it)).collect();
        self.store.delete_many(&paths).await
    }

    /// The latest offline recovery of a cluster.
    pub async fn recovery(&self, cluster: &str) -> Result<Option<ClusterRecovery>, Error> {
        self.find(&format!("recoveries/{cluster}")).await
    }

    /// Records a recovery. Snapshots of the lost catalog that would outrank the recovered one's are moved aside first.
    pub async fn record_recovery(&self, cluster: &str, recovery: &ClusterRecovery) -> Result<(), Error> {
        let since = (recovery.audit_number, recovery.at.into());
        self.set_catalogs_aside(&recovery.backup_cluster, since, &recovery.plan).await?;
        self.put(&format!("recoveries/{cluster}"), recovery).await
    }

    /// Moves away the snapshots that outrank a catalog which had `audit_number` at `at`. Earlier times still find them.
    pub async fn set_catalogs_aside(
        &self,
        cluster: &str,
        (audit_number, at): (u64, Timestamp),
        label: &str,
    ) -> Result<(), Error> {
        for number in self.catalog_numbers(cluster).await? {
            let path = path(cluster, number);
            if number > audit_number
                && let Some(snapshot) = self.intact_catalog(path.clone()).await?
                && Timestamp::from(snapshot.at) < at
            {
                self.put(&format!("lost-catalogs/{label}-{number:020}"), &snapshot).await?;
                match self.store.delete(&path).await {
                    Err(Error::Denied(_)) => {}
                    deleted => deleted?,
                }
            }
        }
        Ok(())
    }
}
