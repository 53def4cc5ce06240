//! Continuous backup and restore on a running node.
//!
//! [`BackupService`] builds the parts and starts their tasks.
//!
//! Partition leaders upload their logs (`archiver`). The catalog leader configures partitions and uploads definitions
//! (`coordinator`), and verifies and prunes archives (`verifier`). One node stages each restore (`restore`). Formats, cuts
//! and replay are in the `archive` crate, and the steps of uploads and restores in `procedures`.

mod activation;
mod after_backup;
mod archiver;
mod audit_log;
mod blocking;
mod caveats;
mod clock_watch;
mod coordinator;
mod diff;
mod erasure;
mod events;
mod flush;
pub mod founding;
mod freeze;
mod frontiers;
mod history;
mod host;
mod identity;
mod instance;
mod key_check;
mod link;
mod list;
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
mod service;
mod setup;
pub mod shutdown;
mod sources;
mod status;
mod store;
mod tasks;
mod transfer;
mod upload_requests;
mod verifier;
mod verify;

pub use archive::Meter;
use control::Layout;
use engine::catalog::backup::BACKUP_SINCE;
use procedures::OperationError;

pub(crate) use activation::DescriptorUpload;
pub(crate) use blocking::off_runtime;
pub use diff::{DiffTarget, SAMPLES};
pub use freeze::Thaw;
pub use history::{Blocker, HubHistory, Takeover};
pub use host::JobHost;
pub(crate) use identity::distinctive_settings;
pub use instance::InstanceRequest;
pub(crate) use link::{LinkDriver, Promoter};
pub use object_stores::ObjectStores;
pub(crate) use procedures::LOCATION_WAIT;
pub(crate) use publish::awaits_takeover;
pub use purged::PurgedRequest;
pub use replay::Replay;
pub(crate) use replay::instance_or_entity;
pub use service::BackupService;
pub use setup::{BackupSetup, PreparedBackup};
pub use sources::{RestorePoint, Scratch, Selector};
pub(crate) use status::status;
pub use store::Location;
pub use tasks::{TaskInfo, TaskOutput, Tasks};
pub use verify::Verified;

/// Snapshots that a node uploads at once, and likewise hubs that it stages. This bounds their memory.
const TRANSFERS_MAX: usize = 2;

/// Connects to a location without a node, for reading.
pub(crate) fn offline_bucket(
    url: &str,
    config: &runtime::config::Backup,
    disk: &dyn platform::Disk,
) -> Result<archive::Bucket, OperationError> {
    let store = store::Stores::default().connect(&url.parse()?, config, disk)?.store();
    Ok(archive::Bucket { store, cluster_version: BACKUP_SINCE })
}

/// An error of a store without its advice, which fits only the current location of a hub without a link.
fn without_advice(error: &OperationError) -> String {
    if let OperationError::Archive(archive::Error::WrongStore { why, .. }) = error {
        archive::Error::Unavailable(why.clone()).to_string()
    } else {
        error.to_string()
    }
}

/// Whether the cluster has ever enabled a backup, started a restore or entered a link.
pub(crate) fn is_in_use(layout: &Layout) -> bool {
    layout.cluster_settings.backup_generation > 0
}
