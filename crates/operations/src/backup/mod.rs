//! Continuous backup and restore on a running node.
//!
//! Partition leaders upload their logs (`archiver`). The catalog leader configures partitions and uploads definitions
//! (`coordinator`), and verifies and prunes archives (`verify`). One node stages each restore (`restore`). Formats, cuts
//! and replay are in the `archive` crate.

mod archiver;
mod coordinator;
mod diff;
mod error;
mod events;
mod freeze;
mod instance;
mod link;
mod manage;
mod object_stores;
mod preview;
mod publish;
mod replay;
pub mod report;
pub mod restore;
mod sources;
mod store;
mod tasks;
pub mod uploader;
mod verify;

use std::sync::Arc;
use std::time::Duration;

pub use archive::stage::Meter;
use engine::catalog::backup::BACKUP_SINCE;
use engine::catalog::{self, Refusal};
use engine::time::Timestamp;
use node::{HubError, Node, for_each_open_hub};
use tokio::sync::{Semaphore, oneshot, watch};

pub use diff::{Against, SAMPLES};
pub use error::BackupError;
pub use freeze::Thaw;
pub use instance::InstanceRequest;
pub use manage::{HubBackup, set_backup, status};
pub use object_stores::ObjectStores;
pub(crate) use publish::awaits_takeover;
pub use replay::Replay;
pub use sources::{RestorePoint, Scratch, Selector};
pub use store::Location;
pub use tasks::{TaskInfo, TaskOutput, Tasks};
pub use verify::Verified;

/// Snapshots that a node uploads at once, and likewise hubs that it stages. This bounds their memory.
const TRANSFERS_MAX: usize = 2;
/// How often background tasks look at the catalog once backup is in use.
const SURVEY_EVERY: Duration = Duration::from_secs(2);

/// A node's backup operations and background tasks.
#[derive(Debug)]
pub struct BackupService {
    node: Arc<Node>,
    stores: Arc<ObjectStores>,
    snapshots: Semaphore,
    tasks: Tasks,
    links: link::LinkRuntime,
    /// Changes when a verification on this node has ended.
    verifications: watch::Sender<()>,
}

impl BackupService {
    /// Creates the service and removes the scratch files of an earlier process. Nothing runs before [`Self::run`].
    pub fn new(stores: Arc<ObjectStores>) -> Arc<Self> {
        let node = Arc::clone(stores.node());
        sources::remove_staged(&node, sources::is_scratch);
        Arc::new(Self {
            node,
            stores,
            tasks: Tasks::default(),
            links: link::LinkRuntime::default(),
            snapshots: Semaphore::new(TRANSFERS_MAX),
            verifications: watch::Sender::default(),
        })
    }

    /// Runs the background tasks until `stop`.
    pub async fn run(self: Arc<Self>, stop: impl Future<Output = ()>) {
        let service = Arc::clone(&self);
        for_each_open_hub(&self.node, self.node.tasks(), "backup archiver", move |hub| {
            archiver::run_hub(Arc::clone(&service), hub)
        });
        let control = async {
            self.until_in_use().await;
            let (publish, verify, restore) =
                (self.coordinate(), self.verify_regularly(), self.run_restores());
            futures_util::future::join3(Box::pin(publish), Box::pin(verify), Box::pin(restore)).await;
        };
        tokio::select! {
            biased;
            () = stop => {}
            () = control => {}
        }
        self.tasks.clear();
    }

    /// The long operations that callers have started on this node.
    pub fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    async fn change(
        &self,
        hub: &str,
        by: &str,
        command: catalog::Command,
    ) -> Result<catalog::Reply, BackupError> {
        Ok(self.node.change_catalog(hub, node::access::audited(by, command)).await?)
    }

    /// The object stores that it uses.
    pub fn stores(&self) -> &Arc<ObjectStores> {
        &self.stores
    }

    /// The node that it runs on.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// The cluster's agreed time.
    pub fn now(&self) -> Timestamp {
        self.node.now()
    }

    /// Waits without polling until the cluster first enables a backup or starts a restore.
    async fn until_in_use(&self) {
        if self.node.is_one_of_several() {
            let _closed = self
                .node
                .known()
                .wait_for(|layout| layout.cluster_settings.backup_generation > 0)
                .await
                .is_err();
            return;
        }
        let mut commands = self.node.catalog_commands();
        while self.node.cluster_settings().await.is_ok_and(|it| it.backup_generation == 0)
            && commands.changed().await.is_ok()
        {}
    }
}

/// Refuses while a node may run a release that would skip maintenance commands.
pub async fn require_edition(node: &Node) -> Result<(), BackupError> {
    if node.has_edition(BACKUP_SINCE).await? {
        Ok(())
    } else {
        Err(HubError::Barred(Refusal::NodesOlder).into())
    }
}

/// Runs a future that blocks on the disk on a thread of its own. Dropping the result cancels it at its next await.
pub(crate) async fn off_runtime<T: Send + 'static>(work: impl AsyncFnOnce() -> T + Send + 'static) -> T {
    let (mut done, outcome) = oneshot::channel();
    let runtime = tokio::runtime::Handle::current();
    tokio::task::spawn_blocking(move || {
        let finished = runtime.block_on(async {
            tokio::select! {
                biased;
                () = done.closed() => None,
                outcome = work() => Some(outcome),
            }
        });
        finished.map(|outcome| done.send(outcome).is_ok())
    });
    match outcome.await {
        Ok(outcome) => outcome,
        // The runtime is shutting down.
        Err(_) => std::future::pending().await,
    }
}
