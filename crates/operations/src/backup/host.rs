//! Gives the restore and recovery procedures access to a running node.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use archive::{Archive, Bucket};
use engine::catalog::{Command, HubView, Reply};
use engine::id::{Lineage, NodeId};
use engine::serving::Group;
use node::Node;
use partition::messages::Unavailable;
use procedures::{Host, OperationError, Work};

use super::{ObjectStores, off_runtime};

/// The production [`Host`]. `restore::replaced` and `recovery::host` implement its two extensions.
pub(crate) struct JobHost {
    pub(crate) node: Arc<Node>,
    pub(crate) stores: Arc<ObjectStores>,
}

impl JobHost {
    pub(crate) fn new(stores: &Arc<ObjectStores>) -> Self {
        Self { node: Arc::clone(stores.node()), stores: Arc::clone(stores) }
    }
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
        self.stores.bucket(url)
    }

    fn staged_path(&self, (hub, partition): Group, lineage: Lineage) -> PathBuf {
        self.node.staged_path(hub, partition, lineage)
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
            Some(archive) => self.stores.staging(&archive, work).await,
            None => off_runtime(work).await,
        }
    }

    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }
}
