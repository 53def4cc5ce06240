//! The cluster version as last known to this node.
//!
//! Check it before using a feature that older nodes lack. It rises only after being recorded in the data
//! directory, and every frame carries it. No data of a newer version can therefore reach a WAL or table that
//! an older binary would open. `engine::catalog` defines the versions.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

pub use engine::cluster_version::CLUSTER_VERSION;
use engine::cluster_version::{CLUSTER_VERSION_MIN, CLUSTER_VERSION_OLDEST};
use platform::{Clock, Disk};

use crate::observe::codes;

/// Retry delay after a failed write. Otherwise every frame would retry and block its session.
const AGAIN: Duration = Duration::from_secs(1);

/// A shared handle to the known cluster version.
#[derive(Debug, Clone)]
pub struct ClusterVersion {
    cluster_version: Arc<AtomicU32>,
    directory: Arc<Mutex<Option<Directory>>>,
}

/// The WAL directory, where the cluster version is persisted.
#[derive(Debug)]
struct Directory {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    path: PathBuf,
    failed_at: Option<Duration>,
}

impl Default for ClusterVersion {
    /// Assumes that no node is older.
    fn default() -> Self {
        Self::at(CLUSTER_VERSION)
    }
}

impl ClusterVersion {
    /// The initial value, at which a node opens no hub.
    pub fn not_yet() -> Self {
        Self::at(CLUSTER_VERSION_OLDEST)
    }

    fn at(cluster_version: u32) -> Self {
        Self { cluster_version: Arc::new(AtomicU32::new(cluster_version)), directory: Arc::default() }
    }

    /// The cluster version that all nodes support.
    pub fn get(&self) -> u32 {
        self.cluster_version.load(Ordering::Relaxed)
    }

    /// The oldest cluster version accepted from a peer: the one before this binary's, until the cluster version is higher.
    pub fn oldest(&self) -> u32 {
        self.get().max(CLUSTER_VERSION_MIN)
    }

    /// Registers the open WAL's directory, which records cluster version `noted`. Later versions are persisted there.
    pub fn persist_in(&self, disk: Arc<dyn Disk>, clock: Arc<dyn Clock>, path: PathBuf, noted: u32) {
        self.cluster_version.fetch_max(noted, Ordering::Relaxed);
        *self.directory.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(Directory { disk, clock, path, failed_at: None });
    }

    /// Raises the cluster version, as reported by the catalog or a peer. It takes effect only once it is persisted.
    pub fn raise_to(&self, cluster_version: u32) {
        let cluster_version = cluster_version.min(CLUSTER_VERSION);
        if cluster_version <= self.get() {
            return;
        }
        let mut directory = self.directory.lock().unwrap_or_else(PoisonError::into_inner);
        // Another thread may have persisted it first.
        if cluster_version > self.get()
            && directory.as_mut().is_none_or(|directory| directory.note(cluster_version))
        {
            self.cluster_version.fetch_max(cluster_version, Ordering::Relaxed);
        }
    }
}

impl Directory {
    /// Persists the cluster version and returns whether that succeeded. Blocks on the disk, once per upgrade.
    fn note(&mut self, cluster_version: u32) -> bool {
        if self.failed_at.is_some_and(|at| self.clock.monotonic() < at + AGAIN) {
            return false;
        }
        let noted = storage::log::persist_cluster_version(&*self.disk, &self.path, cluster_version);
        if let (Err(error), None) = (&noted, self.failed_at) {
            let code = codes::CLUSTER_VERSION_NOT_PERSISTED.id;
            tracing::error!(code, edition = cluster_version, %error, "failed to persist the cluster version");
        }
        self.failed_at = noted.is_err().then(|| self.clock.monotonic());
        noted.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::{SimClock, SimDisk};

    use super::*;

    #[test]
    fn a_failed_cluster_version_write_is_not_retried_on_every_frame() {
        let (disk, clock) = (SimDisk::new(1), Arc::new(SimClock::new(Duration::ZERO)));
        let (cluster_version, path) = (ClusterVersion::not_yet(), PathBuf::from("/log"));
        disk.create_dir_all(&path).expect("room");
        cluster_version.persist_in(Arc::new(disk.clone()), clock.clone(), path, 0);
        let observe = || {
            cluster_version.raise_to(CLUSTER_VERSION);
            cluster_version.get()
        };
        disk.fail_writes(1_000);
        assert_eq!(observe(), CLUSTER_VERSION_OLDEST);
        disk.fail_writes(0);
        assert_eq!(observe(), CLUSTER_VERSION_OLDEST);
        clock.advance(AGAIN);
        assert_eq!(observe(), CLUSTER_VERSION);
    }
}
