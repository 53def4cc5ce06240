//! The WAL thread: batches all pending records into one write and one fdatasync, then notifies the
//! waiters.
//!
//! It waits out a full disk; a failed write or sync stops the WAL permanently. An otherwise idle
//! runner writes inline if the WAL is free, which saves a thread wake-up. If that fails, it passes
//! the same records to the WAL thread, which hits the same error and reports it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::Duration;

use platform::clock::Clock;
use platform::entropy::Entropy;
use storage::{GroupKey, GroupLog, Record, Usage, Wal};
use tokio::sync::oneshot;

use crate::observe::codes;
use crate::observe::metrics::LogMetrics;
use crate::observe::pulse::{Limp, Pulse};
use crate::partition::address::Address;
use crate::partition::mailbox::Mailbox;
use crate::partition::messages::Event;

type ReadReply = oneshot::Sender<Result<Option<GroupLog>, storage::Error>>;

/// A request to the WAL thread.
#[derive(Debug)]
pub enum Job {
    /// Records of one partition; their owner receives `Persisted { number }`.
    Append {
        /// The replica to notify.
        owner: Address,
        /// The highest number among them.
        number: u64,
        /// In order.
        records: Vec<Record>,
        /// Write a durability marker: the records include a vote, so corruption must not look like
        /// a torn write.
        vouch: bool,
    },
    /// See [`SharedLog::read`].
    Read(GroupKey, ReadReply),
    /// A runner wrote inline: start watching for idleness.
    Watch,
    /// Close the log cleanly and end.
    Close {
        /// Told once the log is closed.
        done: SyncSender<Result<(), storage::Error>>,
    },
}

/// WAL options, with unpredictable segment ordinals.
pub fn options(segment_bytes: u64, entropy: &dyn Entropy) -> storage::log::Options {
    let mut bytes = [0; 8];
    entropy.fill(&mut bytes);
    // Half of all numbers are above the first, and none is 0.
    let first_ordinal = (u64::from_le_bytes(bytes) >> 1).max(1);
    storage::log::Options { segment_bytes, first_ordinal, ..Default::default() }
}

/// How often a full disk is tried again.
const RETRY: Duration = Duration::from_millis(250);
/// How long an idle log waits before it records how far it is durable.
const IDLE: Duration = Duration::from_millis(500);

/// Runners do not write inline to a slower disk, which would stall their other partitions.
const QUICK: Duration = Duration::from_millis(1);
/// Slower syncs are logged.
const SLOW: Duration = Duration::from_secs(1);

/// Bytes of entries in one append; what waits is split into several, with one sync for all.
const APPEND_BYTES: usize = 8 << 20;

/// A cloneable handle for writing to the WAL.
#[derive(Debug, Clone, Default)]
pub struct SharedLog {
    jobs: Mailbox<Job>,
    /// `None`: not open yet, or closed.
    open: Arc<Mutex<Option<OpenLog>>>,
    /// The WAL thread's liveness signal.
    pulse: Pulse,
    limp: Arc<Limp>,
}

/// The WAL and its metrics. The lock holder may write.
#[derive(Debug)]
struct OpenLog {
    log: Wal,
    metrics: LogMetrics,
    clock: Arc<dyn Clock>,
    counted: Usage,
    /// How long the last sync took.
    sync_took: Duration,
    limp: Arc<Limp>,
    watch: Watch,
}

/// Whether the WAL thread is waiting for idleness to write a durability marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Watch {
    /// It is asleep; an inline writer must wake it.
    Asleep,
    /// A check is scheduled.
    Awake,
    /// A check is scheduled, and runners have written since the last one.
    Used,
}

impl SharedLog {
    /// Starts accepting records.
    pub fn open(&self, log: Wal, metrics: LogMetrics, clock: Arc<dyn Clock>) {
        let (counted, sync_took, watch) = (Usage::default(), Duration::ZERO, Watch::Asleep);
        let limp = Arc::clone(&self.limp);
        *self.lock() = Some(OpenLog { log, metrics, clock, counted, sync_took, limp, watch });
    }

    /// Queues a job for the WAL thread.
    pub fn send(&self, job: Job) {
        self.jobs.send(job);
    }

    /// Reads a group's durable log, including all appends queued so far. `None` if it has none.
    ///
    /// Appends of all groups wait meanwhile, and the read waits while the disk is full.
    pub async fn read(&self, group: GroupKey) -> Result<Option<GroupLog>, storage::Error> {
        let (reply, log) = oneshot::channel();
        self.send(Job::Read(group, reply));
        log.await.map_err(|_| storage::Error::Io {
            doing: "read",
            path: "the WAL".into(),
            source: std::io::Error::other("it is closed"),
        })?
    }

    pub(crate) fn pulse(&self) -> &Pulse {
        &self.pulse
    }

    pub(crate) fn limp(&self) -> &Limp {
        &self.limp
    }

    fn lock(&self) -> MutexGuard<'_, Option<OpenLog>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Persists records inline if the WAL is free and the disk fast. On `false`, the caller must
    /// send them to the WAL thread. All earlier records of their group must be durable.
    pub fn write_now(&self, records: &[Record]) -> bool {
        let mut open = match self.open.try_lock() {
            Ok(open) => open,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return false,
        };
        let Some(open) = open.as_mut().filter(|open| open.sync_took <= QUICK && self.jobs.is_empty()) else {
            return false;
        };
        if open.log.append(records).and_then(|()| open.sync(entries(records))).is_err() {
            return false;
        }
        open.count();
        if std::mem::replace(&mut open.watch, Watch::Used) == Watch::Asleep {
            self.jobs.send(Job::Watch);
        }
        true
    }
}

impl OpenLog {
    /// Syncs the appended records, which contain `entries` entries.
    fn sync(&mut self, entries: u64) -> Result<(), storage::Error> {
        let begun = self.clock.monotonic();
        self.log.sync()?;
        self.sync_took = self.clock.monotonic().saturating_sub(begun);
        self.metrics.sync_seconds.observe(self.sync_took);
        self.limp.answered(self.sync_took);
        if self.sync_took > SLOW {
            let milliseconds = u64::try_from(self.sync_took.as_millis()).unwrap_or(u64::MAX);
            tracing::warn!(code = codes::SYNC_SLOW.id, milliseconds, "slow WAL sync");
        }
        self.metrics.commits.inc_by(entries);
        Ok(())
    }

    /// Updates the metrics from the WAL's counters.
    fn count(&mut self) {
        let (usage, counted, metrics) = (self.log.usage(), &mut self.counted, &self.metrics);
        metrics.syncs.inc_by(usage.syncs - counted.syncs);
        metrics.bytes.inc_by(usage.bytes - counted.bytes);
        metrics.frames.inc_by(usage.frames - counted.frames);
        metrics.segments.set(i64::try_from(usage.segments).unwrap_or(i64::MAX));
        if let Some(segment) = usage.unreadable.filter(|_| usage.unreadable != counted.unreadable) {
            let code = codes::LOG_PINNED.id;
            tracing::error!(code, segment, "a live WAL record is corrupt; segments cannot be reclaimed");
        }
        *counted = usage;
    }

    /// Writes a durability marker if nothing was written since the last call. On `false`, call
    /// again later.
    fn rest(&mut self) -> Result<bool, storage::Error> {
        if self.watch == Watch::Used {
            self.watch = Watch::Awake;
            return Ok(false);
        }
        self.watch = Watch::Asleep;
        self.log.note_durable()?;
        self.count();
        Ok(true)
    }
}

/// Runs until told to close.
pub fn run(shared: &SharedLog, calm: fn()) {
    let mut writer = Writer { shared, waiting: Vec::new(), refused: Vec::new(), close: None };
    let mut idle = true;
    while writer.close.is_none() {
        let mut jobs = std::mem::take(&mut writer.waiting);
        if jobs.is_empty() {
            shared.jobs.receive(&mut jobs, || (!idle).then_some(IDLE));
        }
        idle = jobs.is_empty() && shared.pulse.step(|| writer.rest());
        if idle {
            calm();
        } else if !jobs.is_empty() {
            shared.pulse.step(|| writer.work(jobs));
        }
    }
    let closed = shared.lock().take().map_or(Ok(()), |open| open.log.close());
    if let Err(error) = &closed {
        tracing::warn!(code = error.code(), %error, "WAL not closed cleanly; the next start will run crash recovery");
    }
    if writer.close.is_some_and(|done| done.send(closed).is_err()) {
        tracing::debug!("no caller is waiting for the WAL to close");
    }
}

type Close = Option<SyncSender<Result<(), storage::Error>>>;

/// What is written and synced together.
#[derive(Default)]
struct Batch {
    /// Those that are not in a portion yet.
    records: Vec<Record>,
    /// How many entries there are in all.
    entries: u64,
    vouch: bool,
    owners: Vec<(Address, u64)>,
    /// Each owner's group.
    groups: Vec<Option<GroupKey>>,
    /// Served after the records are durable.
    reads: Vec<(GroupKey, ReadReply)>,
}

struct Writer<'a> {
    shared: &'a SharedLog,
    /// Jobs that came while the disk was full.
    waiting: Vec<Job>,
    /// Replicas notified of the full disk.
    refused: Vec<Address>,
    /// A pending close request, after which no new work starts.
    close: Close,
}

impl Writer<'_> {
    /// Writes a durability marker unless runners have written meanwhile.
    fn rest(&self) -> bool {
        let mut open = self.shared.lock();
        let Some(open) = open.as_mut() else { return true };
        open.rest().unwrap_or_else(|error| {
            failed(open, &[], &error);
            true
        })
    }

    /// Appends jobs to a batch.
    fn gather(&mut self, jobs: Vec<Job>, batch: &mut Batch) {
        for job in jobs {
            match job {
                Job::Append { owner, number, records, vouch } => {
                    batch.vouch |= vouch;
                    batch.entries += entries(&records);
                    batch.owners.push((owner, number));
                    batch.groups.push(records.first().map(Record::group));
                    batch.records.extend(records);
                }
                Job::Read(group, reply) => batch.reads.push((group, reply)),
                Job::Watch => {}
                Job::Close { done } => self.close = Some(done),
            }
        }
    }

    fn work(&mut self, jobs: Vec<Job>) {
        let mut batch = Batch::default();
        self.gather(jobs, &mut batch);
        // Runners find the log busy until all of this is done, and send their records here.
        let mut open = self.shared.lock();
        let Some(open) = open.as_mut() else { return };
        if open.watch == Watch::Asleep {
            open.watch = Watch::Awake;
        }
        let mut faults = BTreeMap::new();
        match self.commit(open, &mut batch, &mut faults) {
            Ok(()) => {
                for ((owner, number), group) in batch.owners.iter().zip(&batch.groups) {
                    owner.send(match group.and_then(|group| faults.get(&group)) {
                        None => Event::Persisted { number: *number },
                        Some(why) => Event::Failed { why: String::clone(why) },
                    });
                }
            }
            // Only a stop gives up on a full disk. What was not written was never acknowledged, and
            // the log is as good as before.
            Err(error @ storage::Error::Full { .. }) => {
                tracing::warn!(code = error.code(), %error, "stopped with a full disk; unacknowledged writes were discarded");
            }
            Err(error) => failed(open, &batch.owners, &error),
        }
        for (group, reply) in batch.reads {
            self.shared.pulse.beat();
            drop(reply.send(open.log.read_back(group)));
        }
        open.count();
    }

    /// As few writes as the limits allow, and one sync; a vote costs a second.
    fn commit(
        &mut self,
        open: &mut OpenLog,
        batch: &mut Batch,
        faults: &mut BTreeMap<GroupKey, String>,
    ) -> Result<(), storage::Error> {
        if batch.records.is_empty() {
            return Ok(());
        }
        let mut rest = VecDeque::from(portions(std::mem::take(&mut batch.records)));
        while let Some(mut portion) = rest.pop_front() {
            let Err(error) = open.log.append(&portion) else { continue };
            // The WAL is unchanged, and the error affects only that group.
            if let storage::Error::Refused { group, .. } | storage::Error::Quarantined { group } = error {
                tracing::error!(code = error.code(), %error, "the WAL rejected a partition's records; halting the partition");
                portion.retain(|record| record.group() != group);
                faults.insert(group, error.to_string());
                rest.push_front(portion);
                continue;
            }
            self.wait_if_full(open, &batch.owners, error)?;
            // Retry together with newer jobs, in order: one may be a compaction that frees space.
            batch.records = portion.into_iter().chain(rest.into_iter().flatten()).collect();
            let waiting = std::mem::take(&mut self.waiting);
            self.gather(waiting, batch);
            rest = portions(std::mem::take(&mut batch.records)).into();
        }
        open.sync(batch.entries)?;
        while batch.vouch
            && let Err(error) = open.log.vouch()
        {
            self.wait_if_full(open, &batch.owners, error)?;
        }
        if !self.refused.is_empty() {
            tracing::info!("disk space recovered; accepting work");
            open.metrics.disk_full.set(0);
            self.refused.drain(..).for_each(|owner| owner.send(Event::DiskFull(false)));
        }
        Ok(())
    }

    /// Waits out a full disk, unless stopping; nothing in the batch was acknowledged. `Ok` means
    /// retry.
    fn wait_if_full(
        &mut self,
        open: &OpenLog,
        owners: &[(Address, u64)],
        error: storage::Error,
    ) -> Result<(), storage::Error> {
        if !matches!(error, storage::Error::Full { .. }) {
            return Err(error);
        }
        open.metrics.disk_full.set(1);
        if self.refused.is_empty() {
            tracing::error!(code = error.code(), %error, "the disk is full; rejecting new work");
            owners.iter().for_each(|(owner, _)| self.refuse(owner));
        }
        if self.close.is_some() {
            return Err(error);
        }
        self.wait_for_room();
        Ok(())
    }

    fn wait_for_room(&mut self) {
        self.shared.pulse.beat();
        let mut jobs = Vec::new();
        self.shared.jobs.receive(&mut jobs, || Some(RETRY));
        for job in jobs {
            match job {
                Job::Append { ref owner, .. } => {
                    self.refuse(&owner.clone());
                    self.waiting.push(job);
                }
                Job::Read(..) => self.waiting.push(job),
                Job::Watch => {}
                Job::Close { done } => self.close = Some(done),
            }
        }
    }

    fn refuse(&mut self, owner: &Address) {
        owner.send(Event::DiskFull(true));
        self.refused.push(owner.clone());
    }
}

fn failed(open: &OpenLog, owners: &[(Address, u64)], error: &storage::Error) {
    owners.iter().for_each(|(owner, _)| owner.send(Event::Failed { why: error.to_string() }));
    open.metrics.poisoned.set(1);
    tracing::error!(code = error.code(), %error, "the WAL has failed; halting this node's partitions");
}

fn entries(records: &[Record]) -> u64 {
    let count = |record: &Record| match record {
        Record::Entries { entries, .. } => entries.len(),
        Record::Opened { .. }
        | Record::State { .. }
        | Record::Compacted { .. }
        | Record::Sealed { .. }
        | Record::Destroyed { .. } => 0,
    };
    u64::try_from(records.iter().map(count).sum::<usize>()).unwrap_or(u64::MAX)
}

/// Records in order, in portions of at most [`APPEND_BYTES`] or one entry. Splitting the entries of
/// one record is harmless: a crash between two portions leaves a shorter log, and nothing was
/// acknowledged. Only entries begin a portion: a replica that wipes its data must not be found
/// ended, or begun without its state.
fn portions(records: Vec<Record>) -> Vec<Vec<Record>> {
    let mut portions = vec![Vec::new()];
    let mut bytes = 0;
    let mut push = |record: Record, size: usize| {
        if bytes > 0 && bytes + size > APPEND_BYTES && matches!(record, Record::Entries { .. }) {
            portions.push(Vec::new());
            bytes = 0;
        }
        bytes += size;
        if let Some(portion) = portions.last_mut() {
            portion.push(record);
        }
    };
    for record in records {
        match record {
            Record::Entries { group, mut first, entries } if size(&entries) > APPEND_BYTES => {
                for entry in entries {
                    let size = entry.len();
                    push(Record::Entries { group, first, entries: vec![entry] }, size);
                    first += 1;
                }
            }
            Record::Entries { group, first, entries } => {
                let size = size(&entries);
                push(Record::Entries { group, first, entries }, size);
            }
            other @ (Record::Opened { .. }
            | Record::State { .. }
            | Record::Compacted { .. }
            | Record::Sealed { .. }
            | Record::Destroyed { .. }) => push(other, SMALL_RECORD_BYTES),
        }
    }
    portions
}

/// The assumed size of a record without entries.
const SMALL_RECORD_BYTES: usize = 64;

fn size(entries: &[bytes::Bytes]) -> usize {
    entries.iter().map(bytes::Bytes::len).sum()
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use bytes::Bytes;
    use platform::fault::SimDisk;

    use super::*;
    use crate::partition::address::Delivery;
    use crate::partition::runner::handle::RunnerHandle;

    const GROUP: GroupKey = GroupKey { partition: 0, lineage: 1, replica: 1 };

    fn shared(log: Wal) -> (SharedLog, LogMetrics) {
        let (shared, metrics) = (SharedLog::default(), LogMetrics::default());
        shared.open(log, metrics.clone(), Arc::new(platform::real::RealClock::new()));
        (shared, metrics)
    }

    fn entry(first: u64) -> Vec<Record> {
        vec![Record::Entries { group: GROUP, first, entries: vec![Bytes::from_static(b"entry")] }]
    }

    #[test]
    fn who_writes_by_himself_finds_it_durable_and_leaves_a_note_to_the_log_thread() {
        let disk = SimDisk::new(1);
        let open = || Wal::open(Arc::new(disk.clone()), Path::new("/log"), Default::default());
        let (mut log, _) = open().expect("a new log");
        log.append(&[Record::Opened { group: GROUP }]).expect("there is room");
        let (shared, metrics) = shared(log);
        assert!(shared.write_now(&entry(1)) && metrics.commits.get() == 1);
        assert!(!shared.write_now(&entry(2)), "the log thread has been told to watch, and has not looked");
        let mut jobs = Vec::new();
        shared.jobs.receive(&mut jobs, || None);
        assert!(matches!(jobs[..], [Job::Watch]), "{jobs:?}");
        assert!(shared.write_now(&entry(2)) && shared.jobs.is_empty(), "it is told once");
        let rested = || shared.lock().as_mut().expect("it is open").rest().expect("it notes");
        assert_eq!([rested(), rested()], [false, true], "somebody has written since it looked");
        assert!(shared.write_now(&entry(3)) && !shared.jobs.is_empty(), "it does not look any more");
        drop(shared);
        disk.halt();
        disk.restart(platform::fault::Restart::PowerCut);
        assert_eq!(open().expect("the log opens").1.groups[&GROUP].entries.len(), 3);
    }

    #[test]
    fn what_cannot_be_written_on_the_spot_is_left_to_the_log_thread() {
        let (log, _) =
            Wal::open(Arc::new(SimDisk::new(1)), Path::new("/log"), Default::default()).expect("a new log");
        let (shared, metrics) = shared(log);
        assert!(!shared.write_now(&entry(1)), "the group was never opened");
        let busy = shared.lock();
        assert!(!shared.write_now(&[Record::Opened { group: GROUP }]), "somebody else writes");
        drop(busy);
        assert!(shared.write_now(&[Record::Opened { group: GROUP }]));
        assert_eq!(metrics.commits.get(), 0, "no entry was written");
    }

    /// Waits for the disk-full notification.
    fn hear_full(owner: &RunnerHandle) {
        let mut heard = Vec::new();
        owner.mail().receive(&mut heard, || None);
        assert!(matches!(heard[..], [Delivery::Event { event: Event::DiskFull(true), .. }]), "{heard:?}");
    }

    #[test]
    fn a_stop_while_the_disk_is_full_closes_a_log_that_is_as_good_as_before() {
        let disk = SimDisk::new(1);
        let options = storage::log::Options::small();
        let open = || Wal::open(Arc::new(disk.clone()), Path::new("/log"), options.clone());
        let (mut log, _) = open().expect("a new log");
        log.append(&[Record::Opened { group: GROUP }]).expect("there is room");
        disk.set_capacity(Some(64 << 10));
        let owner = RunnerHandle::default();
        let (jobs, metrics) = shared(log);
        let writer = std::thread::spawn({
            let shared = jobs.clone();
            move || run(&shared, || {})
        });
        let append = |number, first| Job::Append {
            owner: Address::new(owner.clone(), 1),
            number,
            vouch: false,
            records: vec![Record::Entries { group: GROUP, first, entries: vec![vec![1; 100_000].into()] }],
        };
        jobs.send(append(1, 1));
        hear_full(&owner);
        jobs.send(append(2, 2));
        hear_full(&owner);
        assert_eq!(metrics.disk_full.get(), 1);
        let (done, closed) = std::sync::mpsc::sync_channel(1);
        jobs.send(Job::Close { done });
        let closed = closed.recv().expect("the log says how it was closed");
        writer.join().expect("the writer does not panic");
        assert!(closed.is_ok(), "{closed:?}");
        assert_eq!(metrics.poisoned.get(), 0, "a full disk is no failed sync");
        disk.set_capacity(None);
        let (_log, found) = open().expect("the log opens");
        assert!(found.was_clean && found.groups[&GROUP].entries.is_empty());
    }

    #[test]
    fn a_compaction_behind_entries_that_wait_for_room_makes_it() {
        let (disk, options) = (SimDisk::new(1), storage::log::Options::small());
        let (mut log, _) = Wal::open(Arc::new(disk.clone()), Path::new("/log"), options).expect("a new log");
        log.append(&[Record::Opened { group: GROUP }]).expect("there is room");
        disk.set_capacity(Some(100 << 10));
        let long = |first| Record::Entries { group: GROUP, first, entries: vec![vec![1; 1000].into()] };
        let upto = (1..200).take_while(|first| log.append(&[long(*first)]).is_ok()).last().expect("some fit");
        let ((shared, metrics), owner) = (shared(log), RunnerHandle::default());
        let job = |number, record| Job::Append {
            owner: Address::new(owner.clone(), 1),
            number,
            vouch: false,
            records: vec![record],
        };
        shared.send(job(2, Record::Compacted { group: GROUP, upto }));
        // Avoid waiting forever if no space is freed.
        shared.send(Job::Close { done: std::sync::mpsc::sync_channel(1).0 });
        let mut writer = Writer { shared: &shared, waiting: Vec::new(), refused: Vec::new(), close: None };
        writer.work(vec![job(1, long(upto + 1))]);
        assert_eq!((metrics.commits.get(), metrics.disk_full.get()), (1, 0));
        let mut heard = Vec::new();
        owner.mail().receive(&mut heard, || None);
        let last = heard.last();
        assert!(
            matches!(last, Some(Delivery::Event { event: Event::Persisted { number: 2 }, .. })),
            "{heard:?}"
        );
    }

    #[test]
    fn records_that_contradict_one_group_s_log_stop_no_other() {
        let (mut log, _) =
            Wal::open(Arc::new(SimDisk::new(1)), Path::new("/log"), Default::default()).expect("a new log");
        log.append(&[Record::Opened { group: GROUP }]).expect("there is room");
        let (shared, metrics) = shared(log);
        let (wrong, right) = (RunnerHandle::default(), RunnerHandle::default());
        let job = |owner: &RunnerHandle, records| Job::Append {
            owner: Address::new(owner.clone(), 1),
            number: 1,
            vouch: false,
            records,
        };
        let stranger = GroupKey { partition: 7, ..GROUP };
        let unknown = vec![Record::Entries { group: stranger, first: 1, entries: vec![Bytes::new()] }];
        let mut writer = Writer { shared: &shared, waiting: Vec::new(), refused: Vec::new(), close: None };
        writer.work(vec![job(&wrong, unknown), job(&right, entry(1))]);
        let heard = |owner: &RunnerHandle| {
            let mut heard = Vec::new();
            owner.mail().receive(&mut heard, || None);
            heard
        };
        let halted = heard(&wrong);
        assert!(matches!(halted[..], [Delivery::Event { event: Event::Failed { .. }, .. }]), "{halted:?}");
        let told = heard(&right);
        assert!(
            matches!(told[..], [Delivery::Event { event: Event::Persisted { number: 1 }, .. }]),
            "{told:?}"
        );
        assert_eq!((metrics.poisoned.get(), metrics.commits.get()), (0, 2));
    }

    #[test]
    fn the_metrics_say_how_many_segments_there_are_whether_more_or_fewer() {
        let options = storage::log::Options::small();
        let (mut log, _) =
            Wal::open(Arc::new(SimDisk::new(1)), Path::new("/log"), options).expect("a new log");
        log.append(&[Record::Opened { group: GROUP }]).expect("there is room");
        let (shared, metrics) = shared(log);
        let mut open = shared.lock();
        let open = open.as_mut().expect("it is open");
        let mut seen = Vec::new();
        for first in 1..=5 {
            if first == 5 {
                // What is no longer needed goes when the next segment begins.
                open.log.append(&[Record::Compacted { group: GROUP, upto: 4 }]).expect("there is room");
            }
            let entries = vec![vec![1; 50_000].into()];
            open.log.append(&[Record::Entries { group: GROUP, first, entries }]).expect("there is room");
            open.count();
            seen.push(metrics.segments.get());
        }
        assert!(seen[0] < seen[3] && seen[4] < seen[3], "{seen:?}");
    }

    #[test]
    fn more_than_one_append_may_hold_is_split_at_entries() {
        let entries = vec![Bytes::from(vec![0; 5 << 20]); 3];
        let records =
            vec![Record::Opened { group: GROUP }, Record::Entries { group: GROUP, first: 7, entries }];
        let firsts: Vec<Vec<u64>> = portions(records)
            .iter()
            .map(|portion| {
                portion
                    .iter()
                    .filter_map(|record| match record {
                        Record::Entries { first, .. } => Some(*first),
                        _ => None,
                    })
                    .collect()
            })
            .collect();
        assert_eq!(firsts, [vec![7], vec![8], vec![9]]);
    }

    #[test]
    fn the_end_of_a_log_and_its_new_beginning_are_in_one_append() {
        let group = GROUP;
        let entries = vec![Bytes::from(vec![0; APPEND_BYTES - SMALL_RECORD_BYTES])];
        let records = vec![
            Record::Entries { group, first: 1, entries },
            Record::Destroyed { group },
            Record::Opened { group },
            Record::State { group, state: Bytes::new() },
        ];
        assert_eq!(portions(records).len(), 1);
    }

    #[test]
    fn what_fits_is_one_append() {
        let entries = vec![Bytes::from_static(b"entry"); 100];
        assert_eq!(portions(vec![Record::Entries { group: GROUP, first: 1, entries }]).len(), 1);
    }
}
