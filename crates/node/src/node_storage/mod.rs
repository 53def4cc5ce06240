//! What all replicas of a node store their data in: the WAL, the table files and the memory budgets.
//!
//! - `wal` opens the WAL, `files` names and deletes a replica's data, and `threads` runs the writers
//! - `store_writer` writes checkpoints, and [`scrubber`] looks for corruption between them
//! - `budget` and `disk_space` handle a disk that is nearly full; `volatile` stores hubs in memory

pub(crate) mod budget;
mod disk_space;
pub(crate) mod files;
pub mod scrubber;
mod store_writer;
mod threads;
pub(crate) mod volatile;
pub(crate) mod wal;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use control::replicas::place_of;
use engine::id::{HubId, PartitionId};
use partition::budget::Budget;
use partition::disk_space::SpaceShortages;
use partition::jobs::{SnapshotJob, StoreJob};
use partition::log_writer::SharedLog;
use partition::mailbox::Mailbox;
use partition::registry::ReplicaRegistry;
use partition::replica::backpressure::Backpressure;
use peers::gateway::Gateway;
use runtime::config::Config;
use runtime::observe::metrics::Metrics;
use storage::{GroupKey, GroupLog};

use self::budget::DiskBudget;
use self::volatile::VolatileStorage;
use crate::Platform;
use crate::runners::Runners;

/// The page cache gets one part in this many of the node's cache. The rest caches rows.
pub(crate) const PAGES_PART: usize = 4;

/// The storage that all replicas of a node share, and the threads that write it.
#[derive(Debug)]
pub struct NodeStorage {
    pub(crate) config: Arc<Config>,
    pub(crate) platform: Platform,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) registry: ReplicaRegistry,
    pub(crate) runners: Arc<Runners>,
    pub(crate) log: SharedLog,
    /// The logs recovered from the WAL for groups that are not open yet.
    pub(crate) recovered: Mutex<BTreeMap<GroupKey, GroupLog>>,
    pub(crate) stores: Mailbox<StoreJob>,
    pub(crate) snapshots: Mailbox<SnapshotJob>,
    /// Snapshots that did not fit on the disk.
    pub(crate) shortages: SpaceShortages,
    /// Memory budgets shared by all partitions: for cached rows, and for changes that await a checkpoint.
    pub(crate) working_set: Budget,
    pub(crate) changes: Budget,
    pub(crate) unarchived: Budget,
    pub(crate) backpressure: Backpressure,
    pub(crate) disk_budget: Arc<DiskBudget>,
    pub(crate) volatile: Arc<VolatileStorage>,
    pub(crate) threads: Mutex<Vec<JoinHandle<()>>>,
}

impl NodeStorage {
    /// The unopened groups recovered from the WAL whose partition matches `of`.
    pub(crate) fn recovered_of(&self, of: impl Fn((HubId, PartitionId)) -> bool) -> Vec<GroupKey> {
        let recovered = self.recovered.lock().unwrap_or_else(PoisonError::into_inner);
        recovered.keys().filter(|key| of(place_of(**key))).copied().collect()
    }

    /// Whether checkpoints lag more than local leaders would allow, because other nodes' disks are faster.
    pub(crate) fn tables_lag(&self) -> bool {
        self.changes.held() / self.config.storage.checkpoint_bytes > 2 * self.backpressure.leaders_at
    }

    /// Sets the gauges of memory and disk.
    pub(crate) fn measure(&self) {
        let gauge = |bytes: usize| i64::try_from(bytes).unwrap_or(i64::MAX);
        self.metrics.log.cached_bytes.set(gauge(self.working_set.held()));
        self.metrics.log.unstored_bytes.set(gauge(self.changes.held()));
        self.metrics.log.volatile_bytes.set(i64::try_from(self.volatile.used_bytes()).unwrap_or(i64::MAX));
        self.disk_budget.check_space();
    }
}
