//! Runs the server's [`Uploader`] wherever a replica leads, and for a while after it was deposed.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use archive::objects::{Frontier, LogEntry, Mark};
use archive::writer::{self, Snapshot};
use archive::{Archive, Error};
use engine::id::PartitionId;
use engine::partition::effect::Reply;
use engine::partition::maintenance::{BackupConfig, Operation};
use engine::time::Timestamp;
use partition::core::Partition;
use partition::maintenance::MaintenanceStatus;
use partition::messages::{Event, Unavailable};
use procedures::OperationError;
use procedures::uploader::{Host, Uploader};

use super::tasks::{Run, unless, until};
use crate::cluster::queue::{MS, Micros, ProcessId, SimEvent};
use crate::violation::Violation;

/// The generation of a run's only backup configuration.
pub(super) const GENERATION: u64 = 1;
const INTERVAL: Micros = 30 * MS;
const SEGMENT_BYTES: usize = 2 << 10;
const PAGE_BYTES: usize = 4 << 10;

struct Replica<'a> {
    run: &'a Run,
    process: ProcessId,
    partition: PartitionId,
}

/// Archives one partition on one node, across restarts.
pub(crate) async fn archive(run: &Run, node: usize, partition: PartitionId) -> Result<(), Violation> {
    let leading = || {
        let world = &mut *run.world();
        let process = world.process_id(node)?;
        Some((process, world.hosted_replica(process, partition)?.core.leads()?.term))
    };
    loop {
        let (process, term) = until(leading).await;
        let has_ended = || {
            let has_died = run.world().process_id(node) != Some(process);
            has_died || (leading() != Some((process, term)) && run.random.chance(10))
        };
        unless(has_ended, Box::pin(Replica { run, process, partition }.upload())).await;
    }
}

impl Replica<'_> {
    /// Runs rounds, and beside them one snapshot at a time. Never returns.
    async fn upload(&self) {
        let (due, finished) = (Cell::new(None), RefCell::new(None));
        let mut rounds = pin!(async {
            let mut uploader = Uploader::new(
                self,
                (self.partition, GENERATION),
                Duration::from_micros(INTERVAL),
                SEGMENT_BYTES,
            );
            loop {
                uploader.finished = finished.take().or(uploader.finished);
                let wanted = uploader.round().await.filter(|_| finished.borrow().is_none());
                due.set(wanted.map(|(_, index)| index));
                self.run.pause(2 * INTERVAL).await;
            }
        });
        let mut snapshots = pin!(async {
            loop {
                finished.replace(Some(self.snapshot(until(|| due.get()).await).await));
                due.set(None);
            }
        });
        poll_fn(|context| {
            let polled = rounds.as_mut().poll(context);
            if polled.is_ready() { polled } else { snapshots.as_mut().poll(context) }
        })
        .await
    }

    async fn snapshot(&self, index: u64) -> Result<Snapshot, OperationError> {
        loop {
            if let Some(rows) = self.visit(|core| core.checkpointed_rows(index)).await.map_err(Error::from)? {
                return Ok(writer::snapshot(&self.run.archive, self.partition.0, rows, PAGE_BYTES).await?);
            }
            let now = self.run.now();
            self.run
                .world()
                .queue
                .push(now, SimEvent::Feed(self.process, self.partition, Box::new(Event::Woke)));
            self.run.pause(INTERVAL).await;
        }
    }

    /// Runs `visit` between two batches of the replica, once its node is not paused.
    async fn visit<T>(&self, visit: impl Fn(&mut Partition) -> T) -> T {
        until(|| {
            let world = &mut *self.run.world();
            let is_running = world.nodes[self.process.node].paused_until <= world.now;
            let replica =
                world.hosted_replica(self.process, self.partition).filter(|it| is_running && !it.settling)?;
            Some(visit(&mut replica.core))
        })
        .await
    }
}

impl Host for Replica<'_> {
    fn now(&self) -> Timestamp {
        self.run.world().nodes[self.process.node].time_of_day()
    }

    fn monotonic(&self) -> Duration {
        Duration::from_micros(self.run.now())
    }

    fn archive(&self, _config: &BackupConfig) -> Result<Archive, OperationError> {
        Ok(self.run.archive.clone())
    }

    async fn retained(&self, bytes_max: usize) -> Result<(MaintenanceStatus, Vec<LogEntry>), Unavailable> {
        Ok(self.visit(|core| (core.maintenance_status(), core.unarchived(bytes_max))).await)
    }

    async fn read(&self, partition: PartitionId) -> Result<MaintenanceStatus, Unavailable> {
        self.run.read(partition).await
    }

    async fn propose(&self, operation: Operation) -> Result<Reply, Unavailable> {
        let description = format!("node {} {:?} {operation:?}", self.process.node, self.partition);
        let reply = self.run.propose(self.partition, operation).await;
        self.run.trace(format_args!("{description}: {reply:?}"));
        self.run.reach_if("archive progress lost a race", reply == Ok(Reply::Unchanged));
        reply
    }

    async fn exchange_marks(&self, _archive: &Archive, mark: &Mark) -> Frontier {
        let mut frontier = self.run.frontier.borrow_mut();
        frontier.marks[self.partition.0 as usize].absorb(mark);
        frontier.clone()
    }

    fn count(&self, bytes: u64, gaps: u64) {
        let is_deposed = self.run.world().leader(self.partition) != Some(self.process.node);
        self.run.reach_if("deposed leader uploaded a segment", is_deposed && bytes > 0);
        self.run.reach_if("archive has a gap", gaps > 0);
    }
}
