//! A node's access to object stores, which backup, recovery, drills, hosting and bootstrap share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use archive::history::{Histories, HubNames};
use archive::link::LinkStore;
use archive::objects::Descriptor;
use archive::{Archive, Bucket, retention};
use bytes::Bytes;
use engine::catalog::HubView;
use engine::catalog::backup::BACKUP_SINCE;
use engine::serving::Group;
use node::Node;
use partition::maintenance::MaintenanceStatus;
use procedures::OperationError;
use procedures::uploader::archive_not_found;
use tokio::sync::Semaphore;

use super::key_check::ClusterRule;
use super::{TRANSFERS_MAX, off_runtime, store};

const REPORT_WAIT: Duration = Duration::from_secs(10);

/// Connects to object stores with a node's credentials, and limits how many archives the node stages at once.
#[derive(Debug)]
pub struct ObjectStores {
    pub(super) node: Arc<Node>,
    hub_names: HubNames,
    clients: store::Stores,
    stagings: Semaphore,
    staging_locks: Mutex<BTreeMap<Group, Arc<tokio::sync::Mutex<()>>>>,
}

impl ObjectStores {
    /// Connects to nothing until a location is used.
    pub(super) fn new(node: Arc<Node>) -> Arc<Self> {
        Arc::new(Self {
            clients: store::Stores::new(Arc::new(ClusterRule(Arc::clone(node.catalog())))),
            node,
            hub_names: HubNames::default(),
            stagings: Semaphore::new(TRANSFERS_MAX),
            staging_locks: Mutex::default(),
        })
    }

    /// The node whose settings and credentials it uses.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    pub(super) fn client(&self, url: &str) -> Result<Arc<store::Connection>, OperationError> {
        self.clients.connect(&url.parse()?, &self.node.config().backup, &*self.node.platform().disk)
    }

    /// Connects to a backup location.
    pub fn bucket(&self, url: &str) -> Result<Bucket, OperationError> {
        self.node.faults.check_archive(None)?;
        Ok(self.bucket_on(self.client(url)?.store()))
    }

    pub(super) fn bucket_on(&self, store: Arc<dyn archive::Store>) -> Bucket {
        Bucket { store, cluster_version: self.node.gateway().cluster_version().get().max(BACKUP_SINCE) }
    }

    /// Reads one object without decrypting it. A result longer than `bytes_max` is incomplete.
    pub(crate) async fn download(
        &self,
        url: &str,
        bytes_max: usize,
    ) -> Result<Option<Bytes>, OperationError> {
        Ok(self.client(url)?.download(bytes_max).await?)
    }

    /// Deletes every object at a drill's scratch location.
    pub(crate) async fn empty_location(&self, url: &str) -> Result<(), OperationError> {
        Ok(self.client(url)?.delete_all().await?)
    }

    /// The archive that a hub currently writes.
    pub fn archive_of(&self, hub: &HubView) -> Result<Archive, OperationError> {
        if !hub.backup.is_enabled() {
            return Err(OperationError::Disabled(hub.name.clone()));
        }
        Ok(Archive::of(hub, self.bucket(&hub.backup.url)?))
    }

    pub(super) fn nonce(&self) -> Bytes {
        Bytes::copy_from_slice(&self.node.platform().entropy.next_u64().to_be_bytes())
    }

    /// The lock on a partition's staged files.
    pub(super) fn staging_lock(&self, group: Group) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.staging_locks.lock().unwrap_or_else(PoisonError::into_inner);
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        Arc::clone(locks.entry(group).or_default())
    }

    /// Runs `work`, which may block on the disk, in one of the node's staging slots while the archive is pinned.
    pub(super) async fn staging<T: Send + 'static>(
        &self,
        archive: &Archive,
        work: impl AsyncFnOnce() -> Result<T, OperationError> + Send + 'static,
    ) -> Result<T, OperationError> {
        let pin = self.pin(archive).await;
        let _permit = self.stagings.acquire().await;
        read_pinned(pin, work).await
    }

    /// Reports the damage that a list or a plan has met. Those never write to the archive of another cluster.
    pub(super) async fn report_findings(&self, archives: &[(Archive, Descriptor)]) {
        for (archive, descriptor) in archives {
            if !archive.findings.is_empty()
                && self.node.catalog().backups().await.is_ok_and(|it| it.cluster == descriptor.cluster)
            {
                report_damage(archive).await;
            }
        }
    }

    /// Best effort, so that read-only credentials suffice. Without the pin, retention can make a reader fail.
    pub(super) async fn pin(&self, archive: &Archive) -> Option<Pin> {
        let may_pin = Box::pin(self.may_pin(archive)).await;
        let pin = may_pin.then(|| Pin { archive: archive.clone(), name: hex::encode(self.nonce()) });
        if let Some(pin) = &pin {
            drop(retention::pin(archive, &pin.name, self.node.time().time_of_day()).await);
        }
        pin
    }

    /// Fails if the store at `url` is not the one to which this cluster's hubs have uploaded.
    pub(super) async fn check_store(&self, url: &str) -> Result<(), OperationError> {
        self.check_archives(&self.hubs_backed_up_to(url).await?).await
    }

    pub(super) async fn hubs_backed_up_to(&self, url: &str) -> Result<Vec<HubView>, OperationError> {
        let mut hubs = self.node.catalog().hubs().await?;
        hubs.retain(|hub| hub.deleted.is_none() && hub.backup.url == url);
        Ok(hubs)
    }

    /// Fails if one of the hubs has uploaded, and the store holds none of their archives.
    pub(super) async fn check_archives(&self, hubs: &[HubView]) -> Result<(), OperationError> {
        for view in hubs {
            if self.archive_of(view)?.exists().await? {
                return Ok(());
            }
        }
        for view in hubs {
            let has_uploaded = |it: &MaintenanceStatus| {
                it.state.config.archive == view.backup.archive && it.state.progress.run > 0
            };
            let (_, hub) = self.node.hubs().current(&view.name).await?;
            // Another node may have started the archive since the first look.
            if hub.maintenance_of_all().await?.iter().any(has_uploaded)
                && !self.archive_of(view)?.exists().await?
            {
                return Err(archive_not_found(&view.backup).into());
            }
        }
        Ok(())
    }

    /// All histories of a hub name in a location.
    pub(crate) async fn histories(&self, url: &str, hub: &str) -> Result<Histories, OperationError> {
        let bucket = self.bucket(url)?;
        Ok(Histories::load_with(&bucket, hub, &self.hub_names).await?)
    }

    pub(super) fn link_store_at(&self, url: &str, hub: &str) -> Result<LinkStore, OperationError> {
        Ok(LinkStore::new(self.bucket(url)?, hub))
    }
}

/// Runs `work` off the runtime. If it may write to the archive, it reports the damage that it has met.
pub(super) async fn read_pinned<T: Send + 'static>(
    pin: Option<Pin>,
    work: impl AsyncFnOnce() -> Result<T, OperationError> + Send + 'static,
) -> Result<T, OperationError> {
    let outcome = off_runtime(work).await;
    if let Some(pin) = &pin {
        report_damage(&pin.archive).await;
    }
    outcome
}

/// Best effort: a verification finds the damage too.
async fn report_damage(archive: &Archive) {
    drop(tokio::time::timeout(REPORT_WAIT, Box::pin(archive::damage::report(archive))).await);
}

/// Removes a retention pin on drop, so also when its reader is cancelled. One that is left behind expires.
pub(super) struct Pin {
    archive: Archive,
    name: String,
}

impl Drop for Pin {
    fn drop(&mut self) {
        let (archive, name) = (self.archive.clone(), std::mem::take(&mut self.name));
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { retention::unpin(&archive, &name).await });
        }
    }
}
