//! Continuous backup and restore on a running node.
//!
//! Partition leaders upload their logs (`archiver`). The catalog leader configures partitions and uploads definitions
//! (`coordinator`), and verifies and prunes archives (`verifier`). One node stages each restore (`restore`). Formats, cuts
//! and replay are in the `archive` crate, and the steps of uploads and restores in `procedures`.

mod activation;
mod archiver;
mod blocking;
mod caveats;
mod clock_watch;
mod coordinator;
mod diff;
mod events;
pub mod founding;
mod freeze;
mod frontiers;
mod history;
mod host;
mod instance;
mod key_check;
mod link;
mod list;
mod manage;
mod mounts;
mod object_stores;
mod preview;
mod publish;
mod purge_survey;
mod purged;
mod repair;
mod replay;
pub mod report;
pub mod restore;
mod setup;
pub mod shutdown;
mod sources;
mod store;
mod tasks;
mod verifier;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub use archive::stage::Meter;
use control::Layout;
use engine::catalog::backup::BACKUP_SINCE;
use engine::catalog::{self, Refusal};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::{HubError, Node, for_each_open_hub};
use procedures::OperationError;
use runtime::tasks::Supervisor;
use tokio::sync::{Semaphore, watch};

pub(crate) use activation::DescriptorUpload;
pub(crate) use blocking::off_runtime;
pub use diff::{DiffTarget, SAMPLES};
pub use freeze::Thaw;
pub use history::{Blocker, HubHistory, Takeover};
pub(crate) use host::JobHost;
pub use instance::InstanceRequest;
pub(crate) use link::Promoter;
pub use manage::{HubBackup, status};
pub use object_stores::ObjectStores;
pub(crate) use procedures::LOCATION_WAIT;
pub(crate) use publish::awaits_takeover;
pub use purged::PurgedRequest;
pub use replay::Replay;
pub(crate) use replay::instance_or_entity;
pub use setup::{PreparedBackup, set_backup};
pub use sources::{RestorePoint, Scratch, Selector};
pub use store::Location;
pub use tasks::{TaskInfo, TaskOutput, Tasks};
pub use verify::Verified;

/// Snapshots that a node uploads at once, and likewise hubs that it stages. This bounds their memory.
const TRANSFERS_MAX: usize = 2;

/// A node's backup operations and background tasks.
#[derive(Debug)]
pub struct BackupService {
    node: Arc<Node>,
    stores: Arc<ObjectStores>,
    snapshots: Semaphore,
    /// The ids of the replaced hubs that this node has closed on all nodes.
    replaced: Mutex<BTreeSet<u32>>,
    tasks: Tasks,
    links: link::LinkRuntime,
    /// Changes when a verification on this node has ended.
    verifications: watch::Sender<()>,
    /// By archive id: the monotonic time until which a status request need not check the store again.
    confirmed: Mutex<BTreeMap<String, Duration>>,
}

impl BackupService {
    /// Creates the service and removes the scratch files of an earlier process. Nothing runs before [`spawn`].
    pub fn new(stores: Arc<ObjectStores>) -> Arc<Self> {
        let node = Arc::clone(stores.node());
        sources::remove_staged(&node, sources::is_scratch);
        Arc::new(Self {
            node,
            stores,
            replaced: Mutex::default(),
            tasks: Tasks::default(),
            links: link::LinkRuntime::default(),
            snapshots: Semaphore::new(TRANSFERS_MAX),
            verifications: watch::Sender::default(),
            confirmed: Mutex::default(),
        })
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
    ) -> Result<catalog::Reply, OperationError> {
        Ok(self.node.catalog().change_hub(hub, node::catalog::access::audited(by, command)).await?)
    }

    /// The object stores that it uses.
    pub fn stores(&self) -> &Arc<ObjectStores> {
        &self.stores
    }

    /// The node that it runs on.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// See [`Node::time_of_day`]. Deletions use [`Node::time`] instead.
    pub fn now(&self) -> Timestamp {
        self.node.time_of_day()
    }
}

/// Connects to a location without a node, for reading.
pub(crate) fn offline_bucket(
    url: &str,
    config: &runtime::config::Backup,
    disk: &dyn platform::Disk,
) -> Result<archive::Bucket, OperationError> {
    let store = store::Stores::default().connect(&url.parse()?, config, disk)?.store();
    Ok(archive::Bucket { store, cluster_version: BACKUP_SINCE })
}

/// Refuses while a node may run a release that would skip maintenance commands.
pub fn require_cluster_version(node: &Node) -> BoxFuture<'_, Result<(), OperationError>> {
    Box::pin(async move {
        if node.catalog().has_cluster_version(BACKUP_SINCE).await? {
            Ok(())
        } else {
            Err(HubError::Barred(Refusal::NodesOlder).into())
        }
    })
}

/// Starts the background tasks of backup, restore and links. `listens` stands in for an unset `link.address`.
pub fn spawn(service: &Arc<BackupService>, tasks: &Supervisor, listens: String) {
    tasks.spawn("backup marks", service, |service, _| async move {
        futures_util::future::join(service.stores.serve_marks(), service.stores.save_marks()).await;
    });
    let shared = Arc::clone(service);
    for_each_open_hub(&service.node, tasks, "backup archiver", move |hub| {
        archiver::run_hub(Arc::clone(&shared), hub)
    });
    coordinator::spawn(service, tasks);
    history::spawn(service, tasks);
    verifier::spawn(service, tasks);
    repair::spawn(service, tasks);
    key_check::spawn(service, tasks);
    tasks.spawn("replaced hubs", service, |service, _| async move { service.serve_replacements().await });
    link::spawn(service, tasks, listens);
    tasks.spawn("shutdown of backup", service, |service, _| async move {
        let _shutdown = Shutdown(service);
        std::future::pending::<()>().await;
    });
}

/// On drop, cancels the operations that callers have started and closes the standby tables.
struct Shutdown(Arc<BackupService>);

impl Drop for Shutdown {
    fn drop(&mut self) {
        self.0.tasks.clear();
        self.0.links.close_tables();
    }
}

/// An error of a store without its advice, which fits only the current location of a hub without a link.
fn without_advice(error: &OperationError) -> String {
    error.to_string().split(". If the store is lost").next().unwrap_or_default().to_owned()
}

/// Whether the cluster has ever enabled a backup, started a restore or entered a link.
pub(crate) fn is_in_use(layout: &Layout) -> bool {
    layout.cluster_settings.backup_generation > 0
}
