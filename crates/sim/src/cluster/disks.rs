//! Models each process's WAL and checkpoint threads on the event queue.
//!
//! All pending records become one append and one sync. Waiters are notified slightly later, and a
//! crash may come in between.

use std::sync::Arc;

use engine::id::PartitionId;
use partition::core::Halt;
use partition::messages::{Event, LogOutput, StoreOutput};
use replication::SyncLevel;
use storage::{Durability, Tables};

use super::World;
use super::process::{Job, LogWriter, Process};
use super::queue::{MS, ProcessId, SimEvent};
use crate::violation::{Violation, require};

/// The delay before an idle WAL writes a durability marker, as in the server.
const IDLE: u64 = 500 * MS;
/// `storage.stall_after`: shorter than an election, so that many stalls end in the middle of one.
const STALL_AFTER: u64 = 80 * MS;

impl World {
    pub(super) fn write(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        outputs: Vec<LogOutput>,
        flush: bool,
    ) {
        let soon = self.soon(10, 100);
        let Some(process) = self.process(process_id) else { return };
        let Some(hosted) = process.replicas.get_mut(&partition) else { return };
        process.jobs.extend(hosted.write(partition, outputs, flush));
        process.marked_durable &= process.jobs.is_empty();
        if process.writer == LogWriter::Idle && !process.jobs.is_empty() {
            process.writer = LogWriter::Busy;
            self.queue.push(soon, SimEvent::LogWrite(process_id));
        }
    }

    pub(super) fn log_write(&mut self, process_id: ProcessId) -> Result<(), Violation> {
        self.fail_log_if_due(process_id);
        let Some(machine) = self.nodes.get_mut(process_id.node) else { return Ok(()) };
        let delayed_before = machine.disk.counters().sync_delay;
        let Some(process) = machine.process(process_id) else { return Ok(()) };
        let recycled = process.log.usage().recycled;
        let jobs = std::mem::take(&mut process.jobs);
        let outcome = commit(process, &jobs);
        let recycled = process.log.usage().recycled - recycled;
        let slow = machine.disk.counters().sync_delay - delayed_before;
        self.marks.reach_times("segment recycled", recycled);
        let took = u64::try_from(slow.as_micros()).unwrap_or(0);
        match outcome {
            Ok(()) => self.log_written(process_id, &jobs, took),
            Err(storage::Error::Full { .. }) => self.log_full(process_id, jobs)?,
            Err(error) => self.log_failed(process_id, &jobs, &error),
        }
        self.check_disk(process_id.node);
        Ok(())
    }

    fn log_written(&mut self, process_id: ProcessId, jobs: &[Job], took: u64) {
        let owners: Vec<_> = jobs.iter().map(|job| (job.partition, job.number)).collect();
        let mut has_voted = false;
        for job in jobs {
            has_voted |= self.checkers.elections.on_durable(job.partition, job.replica, job.term);
            self.checkers.members.on_durable(job.partition, job.replica, &job.records);
        }
        let at = self.soon(80, 400) + took;
        let was_full = self.process(process_id).is_some_and(|process| process.writer == LogWriter::Full);
        if was_full {
            self.marks.reach("disk full and room again");
            self.notify_replicas(process_id, jobs, || Event::DiskFull(false));
        }
        if let Some(process) = self.process(process_id) {
            process.writer = LogWriter::Busy;
            process.refused.clear();
        }
        self.trace.line(format_args!(
            "{} node {} wrote {} of the log",
            self.now,
            process_id.node,
            jobs.len()
        ));
        self.queue.push(at, SimEvent::LogDone(process_id, owners));
        if took > STALL_AFTER {
            self.queue.push(self.now + STALL_AFTER, SimEvent::Stalled(process_id, true));
            self.queue.push(at + super::TICK, SimEvent::Stalled(process_id, false));
        }
        if has_voted {
            self.voted(process_id.node);
        }
    }

    pub(super) fn stalled(&mut self, process_id: ProcessId, is_stalled: bool) -> Result<(), Violation> {
        self.partitions_on(process_id)
            .into_iter()
            .try_for_each(|it| self.feed(process_id, it, Event::Stalled(is_stalled)))
    }

    fn log_full(&mut self, process_id: ProcessId, jobs: Vec<Job>) -> Result<(), Violation> {
        self.marks.reach("disk full refused a record");
        // Partitions notified earlier. Several jobs of one partition may be rejected at once.
        let refused = self.process(process_id).map(|process| process.refused.clone()).unwrap_or_default();
        for job in &jobs {
            let Some(process) = self.process(process_id) else { continue };
            process.refused.insert(job.partition);
            let knows = refused.contains(&job.partition);
            let Some(hosted) = process.replicas.get(&job.partition) else { continue };
            let leads = hosted.core.leads().is_some() && !hosted.core.group().is_lone_voter();
            require(!(knows && leads), "FullDisksLeadNothing", || {
                format!("{:?} is led by node {}, whose disk is full", job.partition, process_id.node)
            })?;
        }
        self.notify_replicas(process_id, &jobs, || Event::DiskFull(true));
        let Some(process) = self.process(process_id) else { return Ok(()) };
        process.writer = LogWriter::Full;
        process.jobs.splice(0..0, jobs);
        self.queue.push(self.now + 20 * MS, SimEvent::LogWrite(process_id));
        Ok(())
    }

    fn log_failed(&mut self, process_id: ProcessId, jobs: &[Job], error: &storage::Error) {
        let why = error.to_string();
        self.trace.line(format_args!("{} node {} log failed: {why}", self.now, process_id.node));
        self.notify_replicas(process_id, jobs, || Event::Failed { why: why.clone() });
        if let Some(process) = self.process(process_id) {
            process.writer = LogWriter::Idle;
        }
    }

    fn notify_replicas(&mut self, process_id: ProcessId, jobs: &[Job], event: impl Fn() -> Event) {
        for job in jobs {
            let at = self.soon(1, 20);
            self.queue.push(at, SimEvent::Feed(process_id, job.partition, Box::new(event())));
        }
    }

    pub(super) fn log_done(
        &mut self,
        process_id: ProcessId,
        owners: Vec<(PartitionId, u64)>,
    ) -> Result<(), Violation> {
        let (soon, idle) = (self.soon(10, 50), self.now + IDLE);
        let Some(process) = self.process(process_id) else { return Ok(()) };
        if process.jobs.is_empty() {
            process.writer = LogWriter::Idle;
            let appends = process.log.usage().appends;
            self.queue.push(idle, SimEvent::LogIdle(process_id, appends));
        } else {
            self.queue.push(soon, SimEvent::LogWrite(process_id));
        }
        for (partition, number) in owners {
            self.feed(process_id, partition, Event::Persisted { number })?;
        }
        Ok(())
    }

    pub(super) fn log_idle(&mut self, process_id: ProcessId, appends: u64) -> Result<(), Violation> {
        let Some(process) = self.process(process_id) else { return Ok(()) };
        if process.writer != LogWriter::Idle || process.log.usage().appends != appends {
            return Ok(());
        }
        // Losing the marker is harmless, because it only covers data that is already durable.
        let frames = process.log.usage().frames;
        let _noted = process.log.note_durable();
        process.marked_durable = process.log.usage().frames > frames;
        self.check_disk(process_id.node);
        Ok(())
    }

    pub(super) fn store(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        (tables, store): (Arc<Tables>, StoreOutput),
    ) -> Result<(), Violation> {
        if self.process(process_id).is_none() {
            return Ok(());
        }
        let StoreOutput { batch, upto } = store;
        // Sometimes close the tables as idle, so that the next use reopens them.
        let rests = || {
            tables.rest()?;
            tables.rest()
        };
        let stored = tables.store(batch, Durability::Checkpoint);
        let event = match stored.and_then(|()| if upto.is_multiple_of(4) { rests() } else { Ok(()) }) {
            Ok(()) => Event::Stored { upto },
            Err(storage::Error::Full { .. }) => Event::StoreDeferred,
            Err(error) => Event::from(&Halt::Tables(error)),
        };
        if matches!(event, Event::Stored { .. }) {
            self.marks.reach("checkpoint stored");
            if upto.is_multiple_of(4) {
                self.marks.reach("a table file rested");
            }
            self.trace
                .line(format_args!("{} node {} stored {partition:?} to {upto}", self.now, process_id.node));
        }
        let at = self.soon(10, MS);
        self.queue.push(at, SimEvent::Feed(process_id, partition, Box::new(event)));
        self.check_disk(process_id.node);
        Ok(())
    }
}

fn commit(process: &mut Process, jobs: &[Job]) -> Result<(), storage::Error> {
    let fresh = jobs.iter().skip(process.written);
    let records: Vec<_> = fresh.flat_map(|job| job.records.iter().cloned()).collect();
    process.log.append(&records)?;
    process.log.sync()?;
    process.written = jobs.len();
    if jobs.iter().any(|job| job.proof == SyncLevel::MarkedDurable) {
        process.log.mark_durable()?;
    }
    process.written = 0;
    Ok(())
}
