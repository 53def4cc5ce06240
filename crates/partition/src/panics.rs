//! Records the last panic of each replica.
//!
//! Most panics abort the process, so the hook writes `panics/hub-H-partition-P.txt` in the data directory for the next
//! process to report: a line of JSON, then the backtrace. Like the hook, the records belong to the process.

use std::backtrace::Backtrace;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use engine::id::{HubId, PartitionId};
use engine::serving::Group;
use platform::{Clock, Disk, Mode};
use serde::{Deserialize, Serialize};

use super::replica::ReplicaHandle;

const MESSAGE_CHARS_MAX: usize = 500;
/// Covers the first line of a file, even if every character of the message is escaped.
const HEAD_BYTES: u64 = 4_096;

static LAST: Mutex<BTreeMap<Group, Panic>> = Mutex::new(BTreeMap::new());

thread_local! {
    /// The replica that this thread is running.
    static RUNNING: Cell<Option<Group>> = const { Cell::new(None) };
}

/// A panic while a runner ran a replica.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
pub struct Panic {
    /// The hub, 0 for the catalog.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The partition.
    #[prost(uint32, tag = "2")]
    pub partition: u32,
    /// Unix time in seconds.
    #[prost(uint64, tag = "3")]
    pub at: u64,
    /// The source location and the message, on one line.
    #[prost(string, tag = "4")]
    pub message: String,
}

impl Panic {
    /// The replica's Raft group.
    pub fn group(&self) -> Group {
        (HubId(self.hub), PartitionId(self.partition))
    }
}

/// Ends [`attribute_to`] when dropped, because runners also run inline on threads that do other work.
pub(super) struct Attribution;

impl Drop for Attribution {
    fn drop(&mut self) {
        RUNNING.set(None);
    }
}

pub(super) fn attribute_to(replica: &ReplicaHandle) {
    RUNNING.set(Some((replica.hub, replica.partition)));
}

/// Loads earlier records and installs the panic hook. Call it once per process.
pub fn install(disk: Arc<dyn Disk>, clock: Arc<dyn Clock>, data_dir: &Path) {
    let (dir, previous) = (data_dir.join("panics"), std::panic::take_hook());
    load(&*disk, &dir).into_iter().for_each(remember);
    std::panic::set_hook(Box::new(move |info| {
        previous(info);
        let Some((hub, partition)) = RUNNING.get() else { return };
        let message = info.to_string().replace('\n', " ").chars().take(MESSAGE_CHARS_MAX).collect();
        let panic = Panic { hub: hub.0, partition: partition.0, at: clock.wall().as_secs(), message };
        // If the disk fails too, standard error still has the message.
        drop(store(&*disk, &dir, &panic));
        remember(panic);
    }));
}

/// The last panic of each replica.
pub fn last() -> Vec<Panic> {
    LAST.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
}

fn remember(panic: Panic) {
    LAST.lock().unwrap_or_else(PoisonError::into_inner).insert(panic.group(), panic);
}

fn store(disk: &dyn Disk, dir: &Path, panic: &Panic) -> std::io::Result<()> {
    let path = dir.join(format!("hub-{}-partition-{}.txt", panic.hub, panic.partition));
    let text = format!("{}\n{}", serde_json::to_string(panic)?, Backtrace::force_capture());
    disk.create_dir_all(dir)?;
    if disk.exists(&path)? {
        disk.remove(&path)?;
    }
    disk.open(&path, Mode::CreatePrivate)?.write_at(text.as_bytes(), 0)
}

/// Skips unreadable files: a torn record must not keep the node from starting.
pub fn load(disk: &dyn Disk, dir: &Path) -> Vec<Panic> {
    let read = |path: &Path| {
        let file = disk.open(path, Mode::Read).ok()?;
        let mut head = vec![0; usize::try_from(file.len().ok()?.min(HEAD_BYTES)).ok()?];
        file.read_at(&mut head, 0).ok()?;
        serde_json::from_slice(head.split(|byte| *byte == b'\n').next()?).ok()
    };
    disk.list(dir).unwrap_or_default().iter().filter_map(|path| read(path)).collect()
}
