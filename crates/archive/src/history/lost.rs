//! Finds the archives that a history names and the store has lost, in whole or their descriptors.

use std::collections::{BTreeMap, BTreeSet};

use engine::catalog::CreateHub;
use futures_util::future::try_join_all;

use super::{Histories, History, Record};
use crate::objects::Descriptor;
use crate::{Archive, Bucket, Error};

/// How far the search for the data of a corrupt descriptor goes back.
const LINEAGES_MAX: usize = 256;

async fn has_data(archive: &Archive, partition: u32) -> Result<bool, Error> {
    let store = &archive.bucket.store;
    Ok(store.exists(&archive.partition_path(partition, "head")).await?
        || !archive.bucket.list_indexes(&archive.partition_path(partition, "snapshots")).await?.is_empty())
}

/// An archive without its descriptor, in the first of the `lineages` that has data. Otherwise it has no partitions.
async fn discover(bucket: &Bucket, id: &str, lineages: BTreeSet<u64>) -> Result<Archive, Error> {
    let mut archive = Archive::new(bucket.clone(), id.to_owned(), 1, 0);
    for lineage in lineages.into_iter().rev() {
        archive.lineage = lineage;
        while has_data(&archive, archive.partitions).await? {
            archive.partitions += 1;
        }
        if archive.partitions > 0 {
            break;
        }
    }
    Ok(archive)
}

impl Histories {
    /// Returns the damage by archive id. Each of those archives is then in [`Self::archives`], so that it can be listed,
    /// marked and deleted, but its descriptor may be a stand-in from which nothing may be restored.
    pub async fn find_lost(
        &mut self,
        bucket: &Bucket,
        is_wanted: impl Fn(&History, &str) -> bool,
    ) -> Result<BTreeMap<String, Error>, Error> {
        let records = self.all.iter().flat_map(|it| it.foundings().map(move |record| (it, record)));
        let checks: Vec<_> = records
            .filter(|it| is_wanted(it.0, &it.1.archive))
            .map(|(history, record)| self.check(bucket, history, record))
            .collect();
        let mut lost = BTreeMap::new();
        for (archive, descriptor, error) in try_join_all(checks).await?.into_iter().flatten() {
            lost.insert(archive.id.clone(), error);
            self.archives.insert(archive.id.clone(), (archive, descriptor));
        }
        Ok(lost)
    }

    async fn check(
        &self,
        bucket: &Bucket,
        history: &History,
        record: &Record,
    ) -> Result<Option<(Archive, Descriptor, Error)>, Error> {
        let id = &record.archive;
        if let Some((archive, descriptor)) = self.archives.get(id) {
            let was_restored = history.records.iter().any(|it| it.parent == *id && it.cut_at.is_some());
            let is_emptied = was_restored && !has_data(archive, 0).await?;
            return Ok(is_emptied
                .then(|| (archive.clone(), descriptor.clone(), Error::Missing(format!("data/{id}")))));
        }
        // A recovery raises the lineage in the record, but not that in the paths.
        let own = history.records.iter().filter(|it| it.incarnation == record.incarnation);
        let mut lineages = BTreeSet::from_iter(own.map(|it| it.lineage).chain([1]));
        if self.unreadable.get(id).is_some_and(Error::is_damage) {
            lineages.extend((1..record.lineage).rev().take(LINEAGES_MAX));
        }
        let archive = discover(bucket, id, lineages).await?;
        let error = match bucket.open(id).await {
            // A takeover that backs up elsewhere has only its record here.
            Err(Error::Missing(_)) if archive.partitions == 0 => return Ok(None),
            Err(error) if error.is_damage() => error,
            Ok(_) | Err(Error::Newer(_)) => return Ok(None),
            Err(error) => return Err(error),
        };
        let (name, partitions) = (history.hub.clone(), archive.partitions.max(1));
        let descriptor = Descriptor {
            archive: id.clone(),
            cluster: record.cluster.clone(),
            lineage: archive.lineage,
            hub: CreateHub { name, partitions, ..CreateHub::default() },
            started: record.at,
            ..Descriptor::default()
        };
        Ok(Some((archive, descriptor, error)))
    }
}
