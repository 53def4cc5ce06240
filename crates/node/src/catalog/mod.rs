//! A node's access to the catalog, wherever its leader is: `reads`, `commands` and the `watch`.
//!
//! Methods return boxed futures, so that they are compiled once and do not enlarge their callers' futures.

pub mod access;
pub mod catalog_cache;
mod commands;
pub mod credentials;
pub mod layout;
mod reads;
mod watch;

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use engine::catalog::CATALOG;
use engine::id::PartitionId;
use partition::mailbox::Admission;
use peers::gateway::Gateway;
use platform::{Clock, Disk};
use runtime::observe::metrics::Metrics;
use runtime::tasks::Task;
use tokio::sync::Notify;

use self::catalog_cache::CacheFileState;
pub use self::watch::CatalogWatch;
use self::watch::Published;
use crate::Platform;
use crate::group::uploads::UploadBudget;
use crate::group::{ADMITTED_MAX, GroupHandle};
use crate::liveness::FailureDetector;
use crate::wakeups::Wakeups;

/// Reads, changes and watches the catalog.
#[derive(Debug)]
pub struct CatalogClient {
    pub(crate) member: GroupHandle,
    pub(crate) admission: Admission,
    gateway: Arc<Gateway>,
    detector: Arc<FailureDetector>,
    wakeups: Arc<Wakeups>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    /// With `data_dir`, locates the layout cache.
    disk: Arc<dyn Disk>,
    data_dir: PathBuf,
    /// The state of the layout cache.
    pub(crate) layout_file: Mutex<CacheFileState>,
    published: Published,
    /// Notified when the open hubs may differ from the catalog's, for example after an unknown outcome.
    pub(crate) hub_sync_needed: Notify,
}

impl CatalogClient {
    pub(crate) fn new(
        gateway: &Arc<Gateway>,
        (detector, wakeups): (&Arc<FailureDetector>, &Arc<Wakeups>),
        metrics: &Arc<Metrics>,
        platform: &Platform,
        data_dir: PathBuf,
    ) -> Self {
        Self {
            member: GroupHandle::new(gateway.route((CATALOG, PartitionId(0))), UploadBudget::default()),
            admission: Admission::new(ADMITTED_MAX),
            gateway: Arc::clone(gateway),
            detector: Arc::clone(detector),
            wakeups: Arc::clone(wakeups),
            metrics: Arc::clone(metrics),
            clock: Arc::clone(&platform.clock),
            disk: Arc::clone(&platform.disk),
            data_dir,
            layout_file: Mutex::default(),
            published: Published::default(),
            hub_sync_needed: Notify::new(),
        }
    }

    /// Whether this node leads the catalog.
    pub fn is_leader(&self) -> bool {
        self.member.route.at_home(|_| ()).is_some()
    }

    /// Reports an attempt of a task that needs the catalog. An unreachable catalog has its own finding.
    pub(crate) fn report_attempt(&self, task: &Task, outcome: &Result<(), impl Display>) {
        match outcome {
            Err(why) if self.is_reachable() => {
                task.failed(why);
            }
            Ok(()) | Err(_) => task.succeeded(),
        }
    }

    /// Whether this node knows a leader and holds its node lease.
    pub(crate) fn is_reachable(&self) -> bool {
        self.member.route.is_led() && self.gateway.serves()
    }
}
