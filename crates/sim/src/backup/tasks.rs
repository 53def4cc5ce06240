//! Runs async tasks beside a [`World`]: the world advances by one step, then every task is polled once, in order.

use std::cell::{Cell, RefCell, RefMut};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use archive::objects::Frontier;
use archive::{Archive, Bucket, frame};
use engine::id::PartitionId;
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use engine::partition::maintenance::Operation;
use engine::time::Timestamp;
use partition::maintenance::MaintenanceStatus;
use partition::messages::{Outcome, Request, Settled, Unavailable};
use partition::query::{self, TypedQuery};
use platform::fault::SimEntropy;

use super::store::SimStore;
use crate::checkers::backup::Violation::ArchiveIsCommitted;
use crate::checkers::backup::archive_is_committed;
use crate::cluster::World;
use crate::cluster::node::EPOCH_SECONDS;
use crate::cluster::queue::{MS, Micros, Requester, SimEvent};
use crate::violation::Violation;

const STEP: Micros = MS;
const CALL_TIMEOUT: Micros = 150 * MS;

pub(crate) type Task<'a> = Pin<Box<dyn Future<Output = Result<(), Violation>> + 'a>>;

/// Waits until `ready` returns a value.
pub(crate) async fn until<T>(mut ready: impl FnMut() -> Option<T>) -> T {
    poll_fn(|context| {
        // Combinators such as `buffered` poll only the futures that have woken.
        context.waker().wake_by_ref();
        ready().map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

/// Runs `work`, but drops it at an await point once `is_cancelled` holds.
pub(crate) async fn unless<T>(
    mut is_cancelled: impl FnMut() -> bool,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = pin!(work);
    poll_fn(|context| if is_cancelled() { Poll::Ready(None) } else { work.as_mut().poll(context).map(Some) })
        .await
}

/// What the tasks share. None holds the world across an await.
pub(crate) struct Run {
    pub(crate) world: RefCell<World>,
    pub(crate) store: Arc<SimStore>,
    pub(crate) archive: Archive,
    /// The marks that the nodes have exchanged.
    pub(super) frontier: RefCell<Frontier>,
    pub(crate) random: SimEntropy,
    numbers: Cell<u64>,
    violation: Cell<Option<Violation>>,
}

impl Run {
    pub(crate) fn new(world: World, random: SimEntropy) -> Self {
        let store = Arc::new(SimStore::new(random.below(u64::MAX)));
        let bucket =
            Bucket { store: store.clone(), cluster_version: engine::cluster_version::CLUSTER_VERSION };
        let archive = Archive::new(bucket, "a1b2c3".to_owned(), 1, world.setup.partitions);
        Self {
            world: RefCell::new(world),
            store,
            frontier: RefCell::new(Frontier::new(archive.partitions, Timestamp::ZERO)),
            archive,
            random,
            numbers: Cell::new(0),
            violation: Cell::new(None),
        }
    }

    /// Runs until `main` ends or an invariant breaks.
    pub(crate) fn drive<T>(
        &self,
        main: impl Future<Output = Result<T, Violation>>,
        mut tasks: Vec<Task<'_>>,
    ) -> Result<T, Violation> {
        let (mut main, mut context) = (Box::pin(main), Context::from_waker(Waker::noop()));
        loop {
            let now = self.now() + STEP;
            self.world().run(now, |_| false)?;
            for (path, bytes) in self.store.contents().advance(now) {
                self.on_created(&path, &bytes)?;
            }
            for mut task in std::mem::take(&mut tasks) {
                if task.as_mut().poll(&mut context)?.is_pending() {
                    tasks.push(task);
                }
            }
            let polled = main.as_mut().poll(&mut context);
            self.violation.take().map_or(Ok(()), Err)?;
            if let Poll::Ready(outcome) = polled {
                return outcome;
            }
        }
    }

    /// Ends the run from within production code, which cannot return a violation.
    pub(crate) async fn fail<T>(&self, violation: Violation) -> T {
        self.violation.set(self.violation.take().or(Some(violation)));
        std::future::pending().await
    }

    fn on_created(&self, path: &str, bytes: &[u8]) -> Result<(), Violation> {
        self.trace(format_args!("store has {path}"));
        let Some((partition, first)) = parse_segment_path(path) else { return Ok(()) };
        let segment = frame::open(path, bytes).map_err(|error| ArchiveIsCommitted.because(error))?;
        archive_is_committed(&self.world().checkers.references[partition], first, &segment)
    }

    pub(crate) fn world(&self) -> RefMut<'_, World> {
        self.world.borrow_mut()
    }

    pub(crate) fn now(&self) -> Micros {
        self.world().now
    }

    pub(crate) fn is_healed(&self) -> bool {
        self.world().healed
    }

    /// The time on a correct clock.
    pub(crate) fn time(&self) -> Timestamp {
        Timestamp::new(EPOCH_SECONDS, 0).plus(Duration::from_micros(self.now()))
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.archive.partitions).map(PartitionId)
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.numbers.replace(self.numbers.get() + 1)
    }

    pub(crate) fn reach_if(&self, mark: &'static str, is_reached: bool) {
        self.world().marks.reach_times(mark, is_reached.into());
    }

    pub(crate) fn trace(&self, line: std::fmt::Arguments<'_>) {
        let now = self.now();
        self.world().trace.line(format_args!("{now} {line}"));
    }

    pub(crate) async fn sleep(&self, duration: Duration) {
        let end = self.time().plus(duration);
        until(|| (self.time() >= end).then_some(())).await;
    }

    /// Sleeps for a random time up to `longest`, and at least one step.
    pub(crate) async fn pause(&self, longest: Micros) {
        let end = self.now() + self.random.below(longest);
        until(|| (self.now() > end).then_some(())).await;
    }

    pub(crate) async fn within<T>(&self, timeout: Micros, work: impl Future<Output = T>) -> Option<T> {
        let end = self.now() + timeout;
        unless(|| self.now() > end, work).await
    }

    /// Sends an event to one of the nodes that consider themselves leader.
    async fn call(
        &self,
        partition: PartitionId,
        delay: Micros,
        event: impl FnOnce(usize, Requester) -> SimEvent,
    ) -> Option<Settled> {
        let (call, at) = (self.next_number(), self.now() + delay);
        let leaders = self.world().leaders(partition);
        let (_, to) = *if self.random.chance(300) { leaders.first() } else { leaders.last() }?;
        self.world().queue.push(at, event(to, Requester::Task(call)));
        self.within(CALL_TIMEOUT, until(|| self.world().responses.remove(&call))).await
    }

    pub(crate) async fn propose(
        &self,
        partition: PartitionId,
        operation: Operation,
    ) -> Result<Reply, Unavailable> {
        let is_late =
            matches!(operation, Operation::Progress(_)) && !self.is_healed() && self.random.chance(15);
        let delay = self.random.below(if is_late { 3 * CALL_TIMEOUT } else { STEP });
        let request = Box::new(Request::Partition(operation.into()));
        match self
            .call(partition, delay, |to, caller| SimEvent::Ask { to, partition, request, requester: caller })
            .await
        {
            Some(Settled::Reply(Ok(Outcome::Partition(reply)))) => Ok(reply),
            _ => Err(Unavailable::Unknown),
        }
    }

    /// Sends a command with its large payloads to the newest leader.
    pub(crate) async fn submit(
        &self,
        partition: PartitionId,
        command: Command,
    ) -> Result<Reply, Unavailable> {
        let (call, at) = (self.next_number(), self.now() + self.random.below(STEP));
        let to = self.world().leader(partition).ok_or(Unavailable::NotLeading)?;
        self.world().upload_and_send(at, (to, partition), command, Requester::Task(call));
        match self.within(CALL_TIMEOUT, until(|| self.world().responses.remove(&call))).await {
            Some(Settled::Reply(Ok(Outcome::Partition(reply)))) => Ok(reply),
            _ => Err(Unavailable::Unknown),
        }
    }

    pub(crate) async fn query<Q: TypedQuery>(
        &self,
        partition: PartitionId,
        query: Q,
    ) -> Result<Q::Output, Unavailable> {
        let (question, committed) =
            (Box::new(query.into()), self.world().checkers.committed.highest(partition));
        let event = |to, requester| SimEvent::Query { to, partition, query: question, committed, requester };
        match self.call(partition, self.random.below(STEP), event).await {
            Some(Settled::Answer(Ok(result))) => Q::output(Ok(result)),
            _ => Err(Unavailable::Unknown),
        }
    }

    pub(crate) async fn read(&self, partition: PartitionId) -> Result<MaintenanceStatus, Unavailable> {
        Ok(*self.query(partition, query::Maintenance).await?)
    }

    /// Retries an operation until every partition has committed it.
    pub(crate) async fn maintain_all(&self, operation: Operation) {
        for partition in self.partitions() {
            while self.propose(partition, operation.clone()).await.is_err() {
                self.pause(20 * MS).await;
            }
        }
    }
}

/// The partition and the first index, if the path is a segment's.
fn parse_segment_path(path: &str) -> Option<(usize, u64)> {
    let (folder, first) = path.split_once("/log/")?;
    Some((folder.rsplit('/').next()?.parse().ok()?, first.parse().ok()?))
}
