//! Finds the copies of a hub's data that an erasure would not reach. Each is a refusal that names the way out.

use archive::history::{Histories, expiry_time};
use engine::catalog::HubView;
use engine::catalog::backup::RestoreJob;
use engine::time::Timestamp;
use node::Hub;
use procedures::OperationError;

use super::{Eraser, refused};

/// Refuses while a deleted hub holds an earlier state of the hub. Its replicas are closed, and it can be undeleted.
pub(super) fn check_deleted(name: &str, hubs: &[HubView]) -> Result<(), OperationError> {
    let prefixes = ["replaced", "retired"].map(|kind| format!("{name:.44}-{kind}-"));
    let is_copy =
        |it: &&HubView| it.name == name || prefixes.iter().any(|prefix| it.name.starts_with(prefix));
    match hubs.iter().filter(is_copy).find(|it| it.deleted.is_some()) {
        Some(HubView { name, .. }) => Err(refused(format!(
            "the deleted task hub {name:?} holds a copy; run `outlast hub remove {name}`"
        ))),
        None => Ok(()),
    }
}

fn not_expiring(hub: &str, url: &str, archive: &str) -> OperationError {
    let command = format!("outlast backup expire {hub} --from {} --archive {archive}", api::shell_word(url));
    refused(format!("retention does not delete archive {archive}, which holds a copy; run `{command}`"))
}

/// The archives that still have their objects.
fn held(histories: &Histories) -> impl Iterator<Item = &String> {
    let is_expired = |id: &str| histories.of_archive(id).is_some_and(|it| it.is_expired(id));
    histories.archives.keys().filter(move |id| !is_expired(id))
}

impl Eraser {
    /// Everything that must hold before an erasure starts.
    pub(super) async fn check_start(
        &self,
        view: &HubView,
        hub: &Hub,
        lost: &[String],
    ) -> Result<(), OperationError> {
        let name = &view.name;
        self.check_copies(name).await?;
        if hub.maintenance_of_all().await?.iter().any(|it| !it.state.freezes.is_empty()) {
            return Err(refused(format!("task hub {name:?} is frozen; run `outlast hub thaw {name}`")));
        }
        for url in view.former_locations.iter().filter(|it| !lost.contains(it)) {
            let unread = |why| {
                let option = format!("--lost-store {}", api::shell_word(url));
                refused(format!(
                    "a former backup location may hold a copy: {why}; if it is gone, pass {option}"
                ))
            };
            if let Some(archive) = held(&self.stores.histories(url, name).await.map_err(unread)?).next() {
                return Err(not_expiring(name, url, archive));
            }
        }
        if view.backup.is_enabled() {
            self.earlier_archives_expire(view).await?;
        }
        Ok(())
    }

    /// Refuses while the cluster has or makes a copy of the hub's tables. Returns the hub, unless it has been removed.
    pub(super) async fn check_copies(&self, name: &str) -> Result<Option<HubView>, OperationError> {
        let catalog = self.node.catalog();
        let (hubs, backups) = (catalog.hubs().await?, catalog.backups().await?);
        check_deleted(name, &hubs)?;
        let view = hubs.into_iter().find(|it| it.name == name);
        let id = view.as_ref().map(|it| it.id.0);
        let running = if backups.restores.iter().any(RestoreJob::is_running) {
            "a restore"
        } else if backups.transfers.iter().any(|it| it.is_running() && Some(it.replaces) == id) {
            "a resize"
        } else if catalog.recoveries().await?.iter().any(|it| it.is_running() && Some(it.hub) == id) {
            "a recovery"
        } else {
            return Ok(view);
        };
        Err(refused(format!("{running} is running, and may copy the data; wait for its end")))
    }

    /// When retention deletes the last of the hub's earlier archives in its current location.
    pub(super) async fn earlier_archives_expire(&self, view: &HubView) -> Result<Timestamp, OperationError> {
        let (backup, mut last) = (&view.backup, Timestamp::ZERO);
        let histories = self.stores.histories(&backup.url, &view.name).await?;
        for id in held(&histories).filter(|id| **id != backup.archive) {
            let history = histories.of_archive(id).filter(|it| it.head().archive == backup.archive);
            let end = history.filter(|it| it.expires_automatically(id)).and_then(|it| it.end_of(id));
            let end = end.ok_or_else(|| not_expiring(&view.name, &backup.url, id))?;
            last = last.max(expiry_time(end.time(), backup.keep_days));
        }
        Ok(last)
    }
}
