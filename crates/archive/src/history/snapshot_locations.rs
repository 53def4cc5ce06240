//! Suggests where release 0.1.0 may have moved a hub's backup. It recorded no moves, but its catalog snapshots name the
//! locations of all hubs.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;

use super::{Histories, History, Record};
use crate::objects::CatalogSnapshot;
use crate::{Bucket, Error};

/// The owners' records that are derived and not in the store yet.
fn unsaved(history: &mut History) -> impl Iterator<Item = &mut Record> {
    let stored = history.stored;
    history
        .records
        .iter_mut()
        .filter(move |it| it.is_derived && it.number > stored && it.cause().names_owner())
}

impl Histories {
    /// Adds the other locations of their clusters to the records that have just been derived.
    pub(super) async fn add_snapshot_locations(&mut self, bucket: &Bucket) -> Result<(), Error> {
        let clusters =
            BTreeSet::from_iter(self.all.iter_mut().flat_map(unsaved).map(|it| it.cluster.clone()));
        let reads: Vec<_> = clusters.iter().map(|it| bucket.recent_catalogs(it)).collect();
        for (cluster, snapshots) in clusters.iter().zip(try_join_all(reads).await?) {
            let urls = self.other_locations(&snapshots);
            for record in self.all.iter_mut().flat_map(unsaved).filter(|it| it.cluster == *cluster) {
                record.former_locations.clone_from(&urls);
            }
        }
        Ok(())
    }

    fn other_locations(&self, snapshots: &[CatalogSnapshot]) -> Vec<String> {
        let hubs = || snapshots.iter().flat_map(|it| &it.hubs);
        let defaults = snapshots.iter().filter_map(|it| it.default_backup.as_ref()).map(|it| &it.url);
        let mut urls = BTreeSet::from_iter(hubs().map(|it| &it.url).chain(defaults));
        for here in hubs().filter(|it| self.archives.contains_key(&it.archive)) {
            urls.remove(&here.url);
        }
        urls.into_iter().filter(|it| !it.is_empty()).cloned().collect()
    }
}
