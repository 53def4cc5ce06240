//! Hub histories on a running node. Their format and rules are in `archive::history`.

mod audited_locations;
mod departures;
mod duplicates;
mod expiry;
mod fork;
mod locations;
mod lookup;
mod moves;
mod ownership;
mod reused_names;
mod source_check;
mod survey;
mod takeover;
mod watcher;

use std::sync::Arc;

use archive::history::{Histories, LocalCatalog};
pub(super) use audited_locations::AuditedLocations;
pub(super) use fork::{ForkChecks, fork_error};
pub use lookup::HubHistory;
pub(super) use ownership::Ownership;
use procedures::OperationError;
use runtime::tasks::Supervisor;
pub use source_check::Blocker;
pub(super) use source_check::SourceCheck;

use super::{BackupService, ObjectStores};

pub(super) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    watcher::spawn(service, tasks);
    departures::spawn(service, tasks);
    duplicates::spawn(service, tasks);
    locations::spawn(service, tasks);
    reused_names::spawn(service, tasks);
    expiry::spawn(service, tasks);
}

impl ObjectStores {
    /// All histories of a hub name in a location.
    pub(crate) async fn histories(&self, url: &str, hub: &str) -> Result<Histories, OperationError> {
        let bucket = self.bucket(url)?;
        Ok(Histories::load_with(&bucket, hub, &self.hub_names).await?)
    }

    pub(super) async fn local_catalog(&self) -> Result<LocalCatalog, OperationError> {
        let catalog = self.node.catalog();
        Ok(LocalCatalog {
            hubs: self.hubs_with_locations().await?,
            backups: catalog.backups().await?,
            recoveries: catalog.recoveries().await?,
            generation: catalog.cluster_settings().await?.backup_generation,
            now: self.node.time_of_day(),
        })
    }
}
