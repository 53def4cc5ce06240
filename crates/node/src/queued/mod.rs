//! Queued writes. If the caller opts in and no leader is reachable, the receiving node stores the write and
//! sends it later.
//!
//! `store` persists the writes, and `engine::partition` deduplicates them. `hub::queue_request` adds them, and
//! `queue_sender` sends them.

#[cfg(test)]
mod accidents_tests;
pub(crate) mod outcome;
pub(crate) mod store;

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::partition::command::Command;
use platform::{Clock, Disk};
use runtime::observe::metrics::PartitionMetrics;
use tokio::sync::Notify;

pub use self::store::FILE;
pub use self::store::{Ended, QueueError, Write, WriteStatus};
use self::store::{LIMITS, Store};

/// How long a write waits for a leader before it is queued. Longer than an election.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// The queued writes of a node.
#[derive(Debug)]
pub struct Queued {
    /// Locked during disk I/O.
    store: Mutex<Store>,
    /// At least as recent as the last change. A separate lock keeps status reports from blocking on a hung disk.
    summary: Mutex<Summary>,
    one_ended: Notify,
}

#[derive(Debug, Clone)]
struct Summary {
    waiting: usize,
    undecided: Vec<u64>,
    fault: Option<QueueError>,
}

impl Summary {
    fn of(store: &Store) -> Self {
        Self {
            waiting: store.numbers(|status| !matches!(status, WriteStatus::Ended(_))).count(),
            undecided: store.numbers(|status| status == WriteStatus::Undecided).collect(),
            fault: store.fault().cloned(),
        }
    }
}

impl Queued {
    /// Loads the queue from disk.
    pub fn open(disk: Arc<dyn Disk>, data_dir: &Path, clock: Arc<dyn Clock>) -> Self {
        let store = Store::open(disk, data_dir, clock, LIMITS);
        Self { summary: Mutex::new(Summary::of(&store)), store: Mutex::new(store), one_ended: Notify::new() }
    }

    pub(crate) fn store(&self) -> MutexGuard<'_, Store> {
        let wait = || self.store.lock().unwrap_or_else(PoisonError::into_inner);
        self.store.try_lock().ok().unwrap_or_else(|| tokio::task::block_in_place(wait))
    }

    /// Mutates the durable store.
    pub(crate) fn change<T>(&self, how: impl FnOnce(&mut Store) -> T) -> T {
        let mut store = self.store();
        let outcome = tokio::task::block_in_place(|| how(&mut store));
        let now = Summary::of(&store);
        let waiting = now.waiting;
        if std::mem::replace(&mut *self.summary.lock().unwrap_or_else(PoisonError::into_inner), now).waiting
            > waiting
        {
            self.one_ended.notify_waiters();
        }
        outcome
    }

    /// Waits briefly for the instance's queued writes. They drain at one per round trip, so a caller whose
    /// writes were queued instantly would keep the queue from ever emptying.
    pub(crate) async fn wait_for_drain(&self, write: &Write) {
        let passed = async {
            loop {
                let ended = self.one_ended.notified();
                if !self.store().is_behind(write, true) {
                    return;
                }
                ended.await;
            }
        };
        // On timeout, the write is queued behind them.
        let _late = tokio::time::timeout(LEADER_TIMEOUT, passed).await;
    }

    fn summary(&self) -> Summary {
        let mut summary = self.summary.lock().unwrap_or_else(PoisonError::into_inner);
        // Elapsed time alone can make a write's outcome unknown.
        if let Ok(store) = self.store.try_lock() {
            *summary = Summary::of(&store);
        }
        summary.clone()
    }

    /// All pending and recently finished writes, by number.
    pub fn list(&self) -> Vec<(u64, Write, WriteStatus)> {
        self.store().list()
    }

    /// The command of a pending write, if it can be read.
    pub fn command(&self, number: u64) -> Option<Command> {
        self.store().command(number).ok()
    }

    /// The count of writes that await sending or an operator's decision. At least 1 if the file is unreadable.
    pub fn waiting(&self) -> u32 {
        let Summary { waiting, fault, .. } = self.summary();
        u32::try_from(waiting).unwrap_or(u32::MAX).max(fault.is_some().into())
    }

    /// The numbers of the writes that need an operator's decision.
    pub fn undecided(&self) -> Vec<u64> {
        self.summary().undecided
    }

    /// Sets the gauges.
    pub fn measure(&self, metrics: &PartitionMetrics) {
        metrics.queued.set(self.waiting().into());
        metrics.undecided.set(i64::try_from(self.undecided().len()).unwrap_or(i64::MAX));
    }

    /// The fault that prevents queueing and sending, if any.
    pub fn fault(&self) -> Option<QueueError> {
        self.summary().fault
    }

    /// Resends a write that an operator has confirmed was not applied. `false` if no such write is pending.
    pub fn send(&self, number: u64) -> Result<bool, QueueError> {
        self.change(|store| store.decide(number))
    }

    /// Drops a pending write. `false` if no such write is pending.
    pub fn drop_write(&self, number: u64) -> Result<bool, QueueError> {
        self.change(|store| store.end(number, Ended::Dropped, String::new()))
    }

    /// Removes the matching writes, and the bytes of all that were sent.
    pub fn erase(&self, is_erased: impl Fn(&Write) -> bool) -> Result<(), QueueError> {
        self.change(|store| store.erase(is_erased))
    }
}

/// The verb of a command that can be queued: a client's change to one instance that needs no reply.
pub fn verb(command: &Command) -> Option<&'static str> {
    match command {
        Command::StartOrchestration(_) => Some("start"),
        Command::RaiseEvent(_) => Some("raise"),
        Command::Suspend(_) => Some("suspend"),
        Command::Resume(_) => Some("resume"),
        Command::Terminate(_) => Some("terminate"),
        Command::Purge(_) => Some("purge"),
        Command::SignalEntity(_) => Some("signal"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use engine::partition::command::RaiseEvent;
    use futures_util::FutureExt as _;
    use platform::fault::{SimClock, SimDisk};

    use super::*;

    #[test]
    fn pending_count_is_readable_while_a_change_blocks_on_the_disk() {
        let (disk, dir) = (Arc::new(SimDisk::new(1)), Path::new("/data"));
        disk.create_dir_all(dir).unwrap();
        let queued = Queued::open(disk, dir, Arc::new(SimClock::new(Duration::from_secs(1))));
        queued
            .change(|store| store.push(Write::default(), Command::RaiseEvent(RaiseEvent::default())))
            .unwrap();
        let meanwhile = queued.change(|_| (queued.waiting(), queued.undecided(), queued.fault()));
        assert_eq!(meanwhile, (1, Vec::new(), None));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn new_write_waits_only_for_queued_writes_of_its_instance() {
        let (disk, dir) = (Arc::new(SimDisk::new(1)), Path::new("/data"));
        disk.create_dir_all(dir).unwrap();
        let queued = Queued::open(disk, dir, Arc::new(SimClock::new(Duration::from_secs(1))));
        let [own, other] = ["a", "b"].map(|id| Write { instance: id.to_owned(), ..Write::default() });
        let number =
            queued.change(|store| store.push(own.clone(), Command::RaiseEvent(RaiseEvent::default())));
        let mut waits = Box::pin(queued.wait_for_drain(&own));
        assert_eq!(
            [(&mut waits).now_or_never(), queued.wait_for_drain(&other).now_or_never()],
            [None, Some(())]
        );
        queued.drop_write(number.unwrap()).unwrap();
        assert_eq!(waits.now_or_never(), Some(()));
    }
}
