//! Finds a hub's other locations in catalog snapshots, which are the only trace of a move by release 0.1.0.
//!
//! A cluster uploads a snapshot to every location in use. So a store shows a move only if it held another hub then.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;

use super::{Histories, History};
use crate::objects::{CatalogHub, CatalogSnapshot};
use crate::{Bucket, Error};

impl Histories {
    /// Adds the other locations to the records that have just been derived.
    pub(super) async fn add_snapshot_locations(&mut self, bucket: &Bucket) -> Result<(), Error> {
        let unsaved =
            self.all.iter().flat_map(|it| it.records.iter().filter(|record| record.number > it.stored));
        let clusters = BTreeSet::from_iter(unsaved.filter(|it| it.is_derived).map(|it| it.cluster.clone()));
        let reads: Vec<_> = clusters.iter().map(|it| bucket.recent_catalogs(it)).collect();
        for (cluster, snapshots) in clusters.iter().zip(try_join_all(reads).await?) {
            for history in &mut self.all {
                let (urls, stored) = (other_locations(history, &snapshots), history.stored);
                let mut derived = history.records.iter_mut().filter(|it| it.is_derived && it.number > stored);
                if let Some(last) = derived.rfind(|it| it.cluster == *cluster && it.cause().names_owner()) {
                    last.former_locations = urls;
                }
            }
        }
        Ok(())
    }
}

/// A snapshot without the hub's name separates it from earlier and later hubs of that name.
fn other_locations(history: &History, snapshots: &[CatalogSnapshot]) -> Vec<String> {
    let entries = Vec::from_iter(snapshots.iter().map(|it| it.hubs.iter().find(|it| it.name == history.hub)));
    let is_here = |it: &&CatalogHub| history.founding(&it.archive).is_some();
    let runs = entries.split(Option::is_none).filter(|run| run.iter().flatten().any(is_here));
    let (here, others): (Vec<&CatalogHub>, Vec<_>) = runs.flatten().flatten().copied().partition(is_here);
    let mut urls = BTreeSet::from_iter(others.into_iter().map(|it| it.url.clone()));
    urls.retain(|url| !url.is_empty() && here.iter().all(|it| it.url != *url));
    Vec::from_iter(urls)
}
