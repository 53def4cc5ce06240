//! Storage of volatile task hubs: a second WAL and table files, both in memory.
//!
//! A replica is *lost* when the process that held it has ended. In a cluster it then counts as unusable, so repair
//! replaces it under a new id, or a recovery does if its group has no quorum. A standalone node has no other replica,
//! and starts the hub empty in the next lineage.

mod markers;
mod memory_disk;

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};

use control::replicas::place_of;
use engine::catalog::HubView;
use engine::id::{HubId, Lineage};
use partition::budget::Budget;
use partition::core::Halt;
use partition::log_writer::{self, SharedLog};
use platform::Disk;
use prometheus_client::metrics::gauge::Gauge;
use runtime::config::Config;
use runtime::observe::codes;
use runtime::observe::metrics::LogMetrics;
use storage::{GroupKey, Wal};

use self::markers::Markers;
use self::memory_disk::MemoryDisk;
use crate::node_storage::NodeStorage;
use crate::system::threads::spawn_essential;
use crate::{HubError, Platform};

const SEGMENT_BYTES: u64 = 2 << 20;
/// Twice the size of an empty table file.
const REPLICA_BYTES_MIN: u64 = 2 << 20;
/// The replica id in the markers of a standalone node, whose lineages the catalog does not know.
const STANDALONE: u64 = 0;

/// What all volatile hubs of a node share.
#[derive(Debug)]
pub(crate) struct VolatileStorage {
    disk: Arc<MemoryDisk>,
    /// New work is refused above this, because a table file may double when it grows.
    admitted_bytes: u64,
    /// 1 while new work is refused.
    is_short: Gauge,
    /// Rows that await a checkpoint. A separate budget keeps full memory from slowing other hubs.
    pub(crate) changes: Budget,
    /// Opened with the first replica.
    log: Mutex<Option<SharedLog>>,
    hubs: Mutex<BTreeSet<HubId>>,
    markers: Markers,
    /// The replicas of earlier processes.
    pub(crate) lost: Vec<GroupKey>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl VolatileStorage {
    pub(crate) fn open(config: &Config, platform: &Platform, is_clustered: bool) -> io::Result<Self> {
        let markers =
            Markers { disk: Arc::clone(&platform.disk), directory: config.node.data_dir.join("volatile") };
        let mut lost = markers.read_all()?;
        // A standalone node that has become a cluster holds the first replica of the first lineage.
        for key in lost.iter_mut().filter(|key| is_clustered && key.replica == STANDALONE) {
            (key.lineage, key.replica) = (1, 1);
        }
        Ok(Self {
            disk: Arc::new(MemoryDisk::new(config.storage.volatile_bytes_max)),
            admitted_bytes: config.storage.volatile_bytes_max / 2,
            is_short: Gauge::default(),
            changes: Budget::new(config.storage.checkpoint_bytes),
            log: Mutex::default(),
            hubs: Mutex::new(lost.iter().map(|key| place_of(*key).0).collect()),
            markers,
            lost,
        })
    }

    /// Must precede any access to the hub's files. Returns this storage if the hub uses it.
    pub(crate) fn register(self: &Arc<Self>, view: &HubView) -> Option<Arc<Self>> {
        let mut hubs = lock(&self.hubs);
        hubs.remove(&view.id);
        hubs.extend(view.volatile.then_some(view.id));
        view.volatile.then(|| Arc::clone(self))
    }

    pub(crate) fn holds(&self, hub: HubId) -> bool {
        lock(&self.hubs).contains(&hub)
    }

    pub(crate) fn is_lost(&self, key: GroupKey) -> bool {
        self.lost.contains(&key)
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.disk.used_bytes()
    }

    /// Whether there is memory for commands that add data.
    pub(crate) fn has_space(&self) -> bool {
        let used = self.used_bytes();
        let is_short = used > self.admitted_bytes;
        let was_short = self.is_short.set(is_short.into()) != 0;
        if is_short && !was_short {
            let code = codes::DISK_FULL.id;
            tracing::error!(
                code,
                used,
                "volatile hubs use over half of storage.volatile_bytes_max; rejecting new data"
            );
        }
        !is_short
    }

    /// Deletes the marker of a replica that has left its group or whose lineage has ended.
    pub(crate) fn forget(&self, key: GroupKey) {
        if self.holds(place_of(key).0) {
            self.markers.remove(place_of(key));
        }
    }

    /// Deletes the markers that earlier processes left of a removed hub.
    pub(crate) fn forget_hub(&self, hub: HubId) {
        self.lost.iter().filter(|key| place_of(**key).0 == hub).for_each(|key| self.forget(*key));
    }

    pub(crate) fn close(&self) {
        if let Some(log) = lock(&self.log).as_ref() {
            log.send(log_writer::Job::Close { done: mpsc::sync_channel(1).0 });
        }
    }
}

impl NodeStorage {
    /// The file system that holds a hub's tables, including staged and sealed ones.
    pub fn disk_of(&self, hub: HubId) -> Arc<dyn Disk> {
        if self.volatile.holds(hub) {
            Arc::<MemoryDisk>::clone(&self.volatile.disk)
        } else {
            Arc::clone(&self.platform.disk)
        }
    }

    /// Nonzero while that file system is short of space.
    pub(crate) fn disk_short(&self, hub: HubId) -> Gauge {
        if self.volatile.holds(hub) {
            self.volatile.is_short.clone()
        } else {
            self.metrics.log.disk_full.clone()
        }
    }

    /// The WAL that holds a hub's Raft logs. Until a volatile replica has opened, neither WAL has any of its records.
    pub(crate) fn log_of(&self, hub: HubId) -> SharedLog {
        let in_memory = self.volatile.holds(hub).then(|| lock(&self.volatile.log).clone());
        in_memory.flatten().unwrap_or_else(|| self.log.clone())
    }

    /// Fails if this many more volatile replicas would leave too little memory for data.
    pub(crate) fn has_memory_for(&self, new: usize) -> Result<(), HubError> {
        let open = self.registry.all().iter().filter(|(replica, _)| self.volatile.holds(replica.hub)).count();
        let (held, most) = ((open + new) as u64, self.volatile.admitted_bytes / REPLICA_BYTES_MIN);
        if held > most { Err(HubError::VolatileMemory(held, most)) } else { Ok(()) }
    }

    /// On a standalone node, the lineage in which a volatile hub starts again, so that versions and fences do not repeat.
    pub(crate) fn restarted_lineage(&self, hub: HubId) -> Option<Lineage> {
        let earlier = self.volatile.lost.iter().filter(|key| place_of(**key).0 == hub);
        let last = earlier.map(|key| key.lineage).max()?;
        (!self.gateway.is_clustered() && self.volatile.holds(hub)).then_some(Lineage(last + 1))
    }

    /// Binds a volatile replica's id to this process, and starts the in-memory WAL. Does nothing for other replicas.
    pub(crate) fn prepare_volatile(&self, key: GroupKey) -> Result<(), Halt> {
        let (volatile, hub) = (&self.volatile, place_of(key).0);
        if !volatile.holds(hub) {
            return Ok(());
        }
        if volatile.is_lost(key) {
            return Err(Halt::Damaged(LOST_REPLICA.to_owned()));
        }
        let failed = |error: io::Error| Halt::Storage(format!("cannot prepare a volatile replica: {error}"));
        let replica = if self.gateway.is_clustered() { key.replica } else { STANDALONE };
        volatile.markers.write(GroupKey { replica, ..key }).map_err(failed)?;
        let mut started = lock(&volatile.log);
        if started.is_none() {
            let options = log_writer::options(SEGMENT_BYTES, &*self.platform.entropy);
            let (wal, _) = Wal::open(self.disk_of(hub), &self.config.node.data_dir.join("log"), options)?;
            let (log, on_idle) = (SharedLog::default(), self.platform.calm);
            // The node's WAL metrics describe its disk, and decide whether it may lead other hubs.
            log.open(wal, LogMetrics::default(), Arc::clone(&self.platform.clock));
            let writer = log.clone();
            let thread = spawn_essential("outlast-mem-log", move || log_writer::run(&writer, on_idle));
            lock(&self.threads).push(thread.map_err(failed)?);
            *started = Some(log);
        }
        Ok(())
    }
}

/// Why a lost replica is unusable.
pub(crate) const LOST_REPLICA: &str = "it was volatile, and its node has restarted";
