//! Gives the restore and recovery procedures access to a running node.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use archive::erasure::Erasures;
use archive::{Archive, Bucket};
use engine::catalog::{Command, HubView, Reply};
use engine::id::{Lineage, NodeId};
use engine::serving::Group;
use node::Node;
use partition::messages::Unavailable;
use procedures::{Host, OperationError, Work};

use super::erasure::record_of;
use super::object_stores::read_pinned;
use super::publish::Publisher;
use super::restore::{Pause, PausingStore};
use super::{ObjectStores, off_runtime};

/// The production [`Host`]. `restore::replaced` and `recovery::host` implement its two extensions.
#[derive(Debug, Clone)]
pub struct JobHost {
    pub(crate) node: Arc<Node>,
    pub(crate) stores: Arc<ObjectStores>,
    pub(crate) publisher: Publisher,
    /// Set for a restore, which waits for its store instead of failing.
    pub(super) pause: Option<Arc<Pause>>,
}

impl Host for JobHost {
    fn id(&self) -> NodeId {
        self.node.gateway().me()
    }

    async fn hubs(&self) -> Result<Vec<HubView>, Unavailable> {
        self.node.catalog().hubs().await
    }

    async fn change_catalog(&self, command: Command) -> Result<Reply, Unavailable> {
        self.node.catalog().propose(command).await
    }

    fn bucket(&self, url: &str) -> Result<Bucket, OperationError> {
        match &self.pause {
            Some(pause) => Ok(self.stores.bucket_on(Arc::new(PausingStore::new(&self.stores, url, pause)))),
            None => self.stores.bucket(url),
        }
    }

    fn staged_path(&self, (hub, partition): Group, lineage: Lineage) -> PathBuf {
        self.node.storage().staged_path(hub, partition, lineage)
    }

    async fn write_staged<T: Send + 'static>(
        &self,
        group: Group,
        source: Option<Archive>,
        work: Work<T>,
    ) -> Result<T, OperationError> {
        // The thread holds the lock, because it may outlive a round that was cancelled or has panicked.
        let writing = self.stores.staging_lock(group).lock_owned().await;
        let work = async move || {
            let _writing = writing;
            work.run().await
        };
        match source {
            // Restores take turns instead of staging slots, which a paused one would keep.
            Some(archive) if self.pause.is_some() => read_pinned(self.stores.pin(&archive).await, work).await,
            Some(archive) => self.stores.staging(&archive, work).await,
            None => off_runtime(work).await,
        }
    }

    async fn erasures(&self, hub: &str, store: Option<&Bucket>) -> Result<Erasures, OperationError> {
        let jobs = self.node.catalog().backups().await?.erasures;
        let running = jobs.iter().filter(|it| it.is_running() && it.ids.hub == hub);
        let mut records = Vec::from_iter(running.map(|it| record_of(it, self.node.time().time_of_day())));
        if let Some(store) = store {
            records.extend(Erasures::load(store, hub).await?.0);
        }
        Ok(Erasures(records))
    }

    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }
}
