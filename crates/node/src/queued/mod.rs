//! Queued writes. If the caller opts in and no leader is reachable, the receiving node stores the write and
//! sends it later.
//!
//! The option applies to a whole request, so a [`QueueRequest`] is scoped around it, where `Hub::submit` finds
//! it. `store` persists the writes, and `engine::partition` deduplicates them.

#[cfg(test)]
mod accidents_tests;
mod sending;
mod store;

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::id::{InstanceId, LogId};
use engine::partition::command::{Command, RequestId};
use engine::partition::effect::Reply;
use partition::messages::Unavailable;
use peers::route::Route;
use platform::{Clock, Disk};
use runtime::observe::metrics::PartitionMetrics;
use tokio::sync::Notify;

pub use self::sending::spawn;
pub use self::store::FILE;
pub use self::store::{Ended, QueueError, Write, WriteStatus};
use self::store::{LIMITS, Store};
use crate::Hub;

/// How long a write waits for a leader before it is queued. Longer than an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

tokio::task_local! {
    static WISH: Arc<QueueRequest>;
}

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

    fn store(&self) -> MutexGuard<'_, Store> {
        let wait = || self.store.lock().unwrap_or_else(PoisonError::into_inner);
        self.store.try_lock().ok().unwrap_or_else(|| tokio::task::block_in_place(wait))
    }

    /// Mutates the durable store.
    fn change<T>(&self, how: impl FnOnce(&mut Store) -> T) -> T {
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
    async fn wait_for_drain(&self, write: &Write) {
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
}

/// A caller's request to queue its write if no leader is reachable.
#[derive(Debug)]
pub struct QueueRequest {
    queued: Arc<Queued>,
    /// A request id for the write, remembered as long as a caller's own.
    key: String,
    outcome: Mutex<Option<Result<Receipt, QueueError>>>,
}

/// Confirms that a write was queued.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// Its number on this node.
    pub number: u64,
    /// The instance or entity.
    pub instance: String,
}

impl QueueRequest {
    /// `key` must be a unique string of 32 hex digits.
    pub fn new(queued: Arc<Queued>, key: String) -> Self {
        Self { queued, key, outcome: Mutex::default() }
    }

    /// Runs `does` with queueing enabled. If a receipt is returned, the result confirms only the queueing.
    pub async fn around<T>(self, does: impl Future<Output = T>) -> Result<(T, Option<Receipt>), QueueError> {
        let queue_request = Arc::new(self);
        let done = WISH.scope(Arc::clone(&queue_request), does).await;
        let outcome = queue_request.outcome().take();
        Ok((done, outcome.transpose()?))
    }

    /// The current task's queue request, if any.
    pub fn now() -> Option<Arc<Self>> {
        WISH.try_with(Arc::clone).ok()
    }

    /// Whether this task's write was queued, in which case there is nothing to read or wait for yet.
    pub fn is_queued() -> bool {
        Self::now().is_some_and(|queue_request| matches!(*queue_request.outcome(), Some(Ok(_))))
    }

    fn outcome(&self) -> MutexGuard<'_, Option<Result<Receipt, QueueError>>> {
        self.outcome.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a command to the instance's partition, and queues it if it was not applied or its outcome is unknown.
    pub async fn submit(
        &self,
        hub: &Hub,
        instance: &InstanceId,
        mut command: Command,
    ) -> Result<Reply, Unavailable> {
        let Some(verb) = verb(&command) else { return hub.submit_now(instance, command).await };
        if let Some(request) = command.request_mut() {
            request.get_or_insert_with(|| RequestId { source: self.key.clone(), counter: 0 });
        }
        let execution = match &command {
            Command::StartOrchestration(start) => start.execution.clone(),
            _ => String::new(),
        };
        let partition = instance.partition(hub.partitions());
        let mut write = Write {
            hub: hub.id().0,
            hub_name: hub.name().to_owned(),
            partition: partition.0,
            instance: instance.as_str().to_owned(),
            verb: verb.to_owned(),
            execution,
            ..Write::default()
        };
        let route = hub.route(partition);
        let is_behind = |is_led| self.queued.store().is_behind(&write, is_led);
        let mut is_led = route.as_ref().is_some_and(Route::is_led);
        if let Some(route) = route.filter(|_| !is_led && !is_behind(false)) {
            is_led = route.leads_within(LEADER_TIMEOUT).await.is_ok();
        }
        if is_led {
            self.queued.wait_for_drain(&write).await;
        }
        let mut why = Unavailable::NotLeading;
        if is_led && !is_behind(true) {
            let began_ms = self.queued.store().now_ms();
            why = match hub.submit_now(instance, command.clone()).await {
                Err(why @ (Unavailable::NotLeading | Unavailable::NotServing | Unavailable::Unknown)) => why,
                outcome => return outcome,
            };
            write.unsure_ms = (why == Unavailable::Unknown).then_some(began_ms);
        }
        let reply = if write.execution.is_empty() {
            Reply::Done
        } else {
            Reply::Started { instance: instance.clone(), by: LogId { term: 0, index: 0 } }
        };
        let queued = self.queued.change(|store| {
            if hub.is_on_a_removed_node() {
                return Some(Err(QueueError::Removed));
            }
            // Checked under the store's lock, which a switchover takes to list the queue.
            if !hub.gate().may_queue() {
                return None;
            }
            let was_sound = store.fault().is_none();
            let queued = store.push(write, command);
            // The disk failed during this write, so the next start may still find and send it.
            if was_sound && store.fault().is_some() {
                why = Unavailable::Unknown;
            }
            Some(queued)
        });
        let Some(queued) = queued else { return Err(why) };
        let is_queued = queued.is_ok();
        // Reporting an unknown outcome takes precedence over a failure to queue.
        if is_queued || why != Unavailable::Unknown {
            let receipt = queued.map(|number| Receipt { number, instance: instance.as_str().to_owned() });
            *self.outcome() = Some(receipt);
        }
        if is_queued { Ok(reply) } else { Err(why) }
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
