//! Enables and disables backup. A location is probed before the catalog decides, and set up only afterwards.

use std::path::PathBuf;
use std::sync::Arc;

use engine::catalog::backup::{KEEP_DAYS_MAX, REGISTER_SINCE, SetBackup};
use engine::catalog::{Command, HubView, Refusal};
use futures_util::future::BoxFuture;
use node::catalog::access::audited;
use node::{HubError, Node};
use procedures::OperationError;

use super::link::LinkMover;
use super::publish::Publisher;
use super::repair::StoreIdentity;
use super::{Location, ObjectStores, mounts, off_runtime};

/// A change of a backup location whose store has passed the probe.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent findings")]
pub struct PreparedBackup {
    /// An empty hub means the cluster default, and an empty URL disables backup.
    pub command: SetBackup,
    /// Whether the URL names a directory that is no store yet.
    is_new: bool,
    /// Whether the cluster has encrypted its backups, and no node has a key any more.
    pub(super) ends_encryption: bool,
}

/// Checks, prepares and changes the backup locations of hubs and of the cluster.
#[derive(Debug, Clone)]
pub struct BackupSetup {
    pub(crate) node: Arc<Node>,
    pub(crate) stores: Arc<ObjectStores>,
    pub(super) publisher: Publisher,
    pub(super) mover: LinkMover,
}

impl BackupSetup {
    /// Validates and probes the command's location. It leaves nothing there, because the catalog may still refuse.
    pub fn prepare_backup(
        &self,
        command: SetBackup,
    ) -> BoxFuture<'_, Result<PreparedBackup, OperationError>> {
        Box::pin(async move {
            let command = SetBackup { nonce: self.stores.nonce(), ..command };
            Box::pin(self.check_can_leave(&command)).await?;
            if command.url.is_empty() {
                return Ok(PreparedBackup { command, is_new: false, ends_encryption: false });
            }
            let location = command.url.parse::<Location>()?;
            if !(1..=KEEP_DAYS_MAX).contains(&command.keep_days) {
                return Err(OperationError::Location(format!(
                    "the retention period must be 1 to {KEEP_DAYS_MAX} days"
                )));
            }
            if let Some(directory) = location.directory()
                && std::path::absolute(&self.node.config().node.data_dir)
                    .is_ok_and(|data| directory.starts_with(data))
            {
                return Err(OperationError::Location(
                    "a backup inside the data directory would be lost with it".to_owned(),
                ));
            }
            let url = location.url();
            self.stores.check_not_rehearsed(url).await?;
            self.stores.client(url)?.check_settings()?;
            // A location that is in use and looks new is not mounted.
            let is_unused = self.stores.hubs_backed_up_to(url).await?.is_empty();
            let parent = self.inspect_directory(&location).await?.filter(|_| is_unused);
            let key = match &parent {
                Some(parent) => self.probe_in(parent.clone()).await.map(|()| None)?,
                None => {
                    Box::pin(self.stores.check_store(url)).await?;
                    self.probe(url).await?
                }
            };
            let ends_encryption = key.is_none() && Box::pin(self.check_same_keys(&command.hub)).await?;
            Box::pin(self.mover.check_link_move(&command.hub, url, parent.is_some())).await?;
            Ok(PreparedBackup {
                command: SetBackup { url: url.to_owned(), ..command },
                is_new: parent.is_some(),
                ends_encryption,
            })
        })
    }

    /// Refuses to move or disable a backup while the catalog cannot record that.
    async fn check_can_leave(&self, command: &SetBackup) -> Result<(), OperationError> {
        let catalog = self.node.catalog();
        if catalog.has_cluster_version(REGISTER_SINCE).await? {
            return Ok(());
        }
        let url = command.url.parse::<Location>().map(|it| it.url().to_owned()).unwrap_or_default();
        let leaves = |it: &HubView| it.name == command.hub && it.backup.is_enabled() && it.backup.url != url;
        if catalog.hubs().await?.iter().any(leaves) {
            Err(HubError::Barred(Refusal::NodesOlder).into())
        } else {
            Ok(())
        }
    }

    /// Refuses a bare mount point. For a directory that is no store yet, returns the longest part that exists.
    async fn inspect_directory(&self, location: &Location) -> Result<Option<PathBuf>, OperationError> {
        let Some(directory) = location.directory().map(PathBuf::from) else { return Ok(None) };
        let inspect = off_runtime(async move || {
            let existing = directory.ancestors().find(|it| it.exists()).map(PathBuf::from);
            mounts::check_mounted(&directory)
                .map(|()| existing.filter(|_| !directory.join("archives").exists()))
        });
        let limit = self.node.config().backup.request_timeout;
        let late = |_| archive::Error::Unavailable(format!("no response within {limit:?}"));
        Ok(tokio::time::timeout(limit, inspect).await.map_err(late)??)
    }

    /// Returns the id of the location's key, if it has one.
    async fn probe(&self, url: &str) -> Result<Option<String>, OperationError> {
        let nonce = self.node.platform().entropy.next_u64();
        self.stores.bucket(url)?.probe(nonce).await?;
        self.stores.client(url)?.probe_listing(nonce).await?;
        Ok(self.stores.client(url)?.current_key().await?)
    }

    /// Probes a file system with a temporary store.
    #[expect(clippy::disallowed_methods, reason = "a backup directory is not on the node's `platform::Disk`")]
    async fn probe_in(&self, parent: PathBuf) -> Result<(), OperationError> {
        let directory = parent.join(format!(".outlast-probe-{}", hex::encode(self.stores.nonce())));
        let outcome = self.set_up_store(&directory.to_string_lossy()).await;
        let remove = off_runtime(async move || std::fs::remove_dir_all(directory));
        drop(tokio::time::timeout(self.node.config().backup.request_timeout, remove).await);
        outcome
    }

    /// Makes a location a store. Existing objects stay.
    fn set_up_store<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            self.inspect_directory(&url.parse()?).await?;
            self.stores.client(url)?.initialize().await?;
            self.probe(url).await.map(drop)
        })
    }

    /// Sets up a new store. It must be called unless the catalog has certainly refused the command.
    pub fn activate_backup<'a>(&'a self, prepared: &'a PreparedBackup) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let url = &prepared.command.url;
            // The archivers report a store that is still missing, with its remedy.
            if prepared.is_new
                && let Err(error) = self.set_up_store(url).await
            {
                tracing::warn!(code = error.code().id, url, %error, "the backup store could not be set up");
            }
        })
    }

    /// A warning if the location is a directory on the same file system as this node's data.
    pub fn location_warning<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let directory = url.parse::<Location>().ok()?.directory()?.to_owned();
            let data = self.node.config().node.data_dir.clone();
            off_runtime(async move || mounts::share_file_system(&directory, &data)).await.then(|| {
                format!(
                    "{url} is on the same file system as the data directory, and would be lost with it. If it is a \
                     mount point, mount it and run `outlast backup create HUB --new-store`"
                )
            })
        })
    }

    /// Probes a location and commits the command. An empty URL disables backup. It may return a warning.
    pub fn set_backup<'a>(
        &'a self,
        command: SetBackup,
        by: &'a str,
    ) -> BoxFuture<'a, Result<Option<String>, OperationError>> {
        Box::pin(async move {
            let (hub, prepared) = (command.hub.clone(), self.prepare_backup(command).await?);
            let command = Command::SetBackup(prepared.command.clone());
            let outcome = self.node.catalog().change_hub(&hub, audited(by, command)).await;
            if matches!(outcome, Ok(_) | Err(HubError::Unavailable(_))) {
                self.activate_backup(&prepared).await;
            }
            outcome?;
            let warning = self.end_encryption(std::slice::from_ref(&prepared), by).await;
            Box::pin(self.mover.await_link_move(&hub, &prepared.command.url)).await?;
            if !hub.is_empty()
                && let Err(why) = self.publisher.publish_hub(&hub).await
            {
                tracing::debug!(hub, %why, "the catalog leader will configure the partitions");
            }
            Ok(warning)
        })
    }

    /// Continues a hub's backup in whatever is at its URL now, because the earlier store is lost.
    pub fn adopt_new_store<'a>(&'a self, view: &'a HubView) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            self.stores.archive_of(view)?;
            self.stores.check_encryption(&self.node.layouts().read().await?)?;
            self.set_up_store(&view.backup.url).await?;
            self.publisher.repair_descriptor(view, StoreIdentity::Attested).await
        })
    }
}
