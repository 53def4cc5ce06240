//! Keeps a cluster that holds a rehearsal from writing to its source.

use archive::Archive;
use procedures::OperationError;

use crate::backup::ObjectStores;

impl ObjectStores {
    /// Refuses to write to a location that this cluster knows only as the source of a rehearsal.
    pub(in crate::backup) async fn check_not_rehearsed(&self, url: &str) -> Result<(), OperationError> {
        let hubs = self.node.catalog().hubs().await?;
        let copy =
            hubs.iter().find(|hub| hub.origin.as_ref().is_some_and(|it| it.rehearsal && it.url == url));
        match copy.filter(|_| hubs.iter().all(|hub| hub.backup.url != url)) {
            Some(hub) => Err(OperationError::Location(format!(
                "task hub {:?} is a rehearsal of {url}, so this cluster does not write there; use another location, or \
                 delete and remove that hub",
                hub.name
            ))),
            None => Ok(()),
        }
    }

    /// Whether a reader may write pins and markers. After a rehearsal it writes only to this cluster's archives.
    pub(in crate::backup) async fn may_pin(&self, archive: &Archive) -> bool {
        let catalog = self.node.catalog();
        let layout = catalog.cached();
        if layout.hubs.iter().any(|hub| hub.backup.archive == archive.id) {
            return true;
        }
        let Ok(backups) = catalog.backups().await else { return false };
        let has_rehearsed = layout.hubs.iter().any(|hub| hub.origin.as_ref().is_some_and(|it| it.rehearsal))
            || backups.restores.last().is_some_and(|job| job.origin.rehearsal);
        if !has_rehearsed || backups.cluster.is_empty() {
            return !has_rehearsed;
        }
        archive.bucket.open(&archive.id).await.is_ok_and(|it| it.1.cluster == backups.cluster)
    }
}
