//! The WAL thread: batches all pending records into one write and one fdatasync, then notifies the
//! waiters.
//!
//! It waits out a full disk; a failed write or sync stops the WAL permanently. An otherwise idle
//! runner commits the queue inline if the WAL is free, which saves thread wake-ups. If that fails, it
//! leaves the same records to the WAL thread, which hits the same error and reports it.

mod policy;
mod queue;

use std::collections::{BTreeMap, VecDeque};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::Duration;

use platform::clock::Clock;
use platform::entropy::Entropy;
use runtime::observe::codes;
use runtime::observe::metrics::LogMetrics;
use runtime::observe::watchdog::{ProgressCounter, SlownessDetector};
use storage::{GroupKey, GroupLog, Record, Usage, Wal};
use tokio::sync::oneshot;

pub(super) use self::policy::Demand;
use self::queue::JobQueue;
use crate::address::Address;
use crate::messages::Event;
use crate::replica::ReplicaHandle;
use crate::runner::handle::BatchGuard;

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
        needs_marker: bool,
    },
    /// See [`SharedLog::read`].
    Read(GroupKey, ReadReply),
    /// Closes the WAL cleanly and stops the thread.
    Close {
        /// Notified once the WAL is closed.
        done: SyncSender<Result<(), storage::Error>>,
    },
}

impl Job {
    fn records(&self) -> &[Record] {
        match self {
            Self::Append { records, .. } => records,
            Self::Read(..) | Self::Close { .. } => &[],
        }
    }
}

/// Whether a runner may block on a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Inline {
    /// It served one partition and has nothing else to do.
    Allowed,
    /// It served several, so more work is likely unless the workers are the bottleneck.
    IfTrickle,
    /// It has more work.
    Never,
}

/// WAL options, with unpredictable segment ordinals.
pub fn options(segment_bytes: u64, entropy: &dyn Entropy) -> storage::log::Options {
    let mut bytes = [0; 8];
    entropy.fill(&mut bytes);
    // Leave half of the range for later ordinals, and avoid 0.
    let first_ordinal = (u64::from_le_bytes(bytes) >> 1).max(1);
    storage::log::Options { segment_bytes, first_ordinal, ..Default::default() }
}

/// How often a full disk is tried again.
const RETRY: Duration = Duration::from_millis(250);
/// How long an idle WAL waits before it writes a durability marker.
const IDLE: Duration = Duration::from_millis(500);

/// Runners do not write inline to a slower disk, which would stall their other partitions.
const QUICK: Duration = Duration::from_millis(1);
/// Slower syncs are logged.
const SLOW: Duration = Duration::from_secs(1);

/// Maximum bytes of entries per append. A larger batch is split into several appends with one sync.
const APPEND_BYTES: usize = 8 << 20;

/// A cloneable handle for writing to the WAL.
#[derive(Debug, Clone, Default)]
pub struct SharedLog {
    jobs: Arc<JobQueue>,
    /// `None`: not open yet, or closed.
    open: Arc<Mutex<Option<OpenLog>>>,
    /// The WAL thread's liveness signal.
    progress_counter: ProgressCounter,
    limp: Arc<SlownessDetector>,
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
    limp: Arc<SlownessDetector>,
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
        self.jobs.start_clock(Arc::clone(&clock));
        *self.lock() = Some(OpenLog { log, metrics, clock, counted, sync_took, limp, watch });
    }

    /// Queues a job for the WAL thread.
    pub fn send(&self, job: Job) {
        self.jobs.push(job, Demand::default(), Duration::ZERO);
        self.jobs.schedule();
    }

    /// Queues an append for the next commit, which is due after `delay_max` unless the policy holds it.
    /// The caller must then call [`Self::flush`].
    pub(super) fn submit(&self, job: Job, demand: Demand, delay_max: Duration) {
        self.jobs.push(job, demand, delay_max);
    }

    /// Sends a leader's queued appends when the next commit begins, so that its followers sync in parallel.
    pub(super) fn replicate_with_next_commit(&self, leader: &Arc<ReplicaHandle>) {
        self.jobs.add_leader(leader);
    }

    /// Starts a commit if one is due, or else schedules it. Returns `true` if this thread has
    /// committed and posted the notifications.
    pub(super) fn flush(&self, inline: Inline) -> bool {
        let has_committed = inline != Inline::Never && self.commit_inline(inline);
        if !has_committed {
            self.jobs.schedule();
        }
        has_committed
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

    /// See [`Wal::compacted`]. It blocks during a commit. `None` if the WAL is closed.
    pub fn compacted(&self) -> Option<BTreeMap<GroupKey, u64>> {
        self.lock().as_ref().map(|open| open.log.compacted())
    }

    /// See [`Wal::erase`]. Appends of all groups wait meanwhile.
    pub fn erase(&self) -> Result<bool, storage::Error> {
        self.lock().as_mut().map_or(Ok(false), |open| open.log.erase())
    }

    pub fn progress_counter(&self) -> &ProgressCounter {
        &self.progress_counter
    }

    pub fn limp(&self) -> &SlownessDetector {
        &self.limp
    }

    fn lock(&self) -> MutexGuard<'_, Option<OpenLog>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Commits the queue on this thread if it is due, the WAL is free and the disk is fast.
    fn commit_inline(&self, inline: Inline) -> bool {
        let mut open = match self.open.try_lock() {
            Ok(open) => open,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return false,
        };
        let Some(open) = open.as_mut().filter(|open| open.sync_took <= QUICK) else { return false };
        let jobs = self.jobs.take_inline(inline);
        let written = match jobs.as_slice() {
            [] => return false,
            [only] => open.write(only.records()),
            several => open.write(&several.iter().flat_map(Job::records).cloned().collect::<Vec<_>>()),
        };
        if written.is_err() {
            self.jobs.put_back(jobs);
            return false;
        }
        open.count();
        if std::mem::replace(&mut open.watch, Watch::Used) == Watch::Asleep {
            self.jobs.wake();
        }
        for job in jobs {
            if let Job::Append { owner, number, .. } = job {
                owner.send(Event::Persisted { number });
            }
        }
        true
    }
}

impl OpenLog {
    fn write(&mut self, records: &[Record]) -> Result<(), storage::Error> {
        self.log.append(records)?;
        self.sync(entries(records))
    }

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
pub fn run(shared: &SharedLog, on_idle: fn()) {
    let mut writer = Writer { shared, waiting: Vec::new(), refused: Vec::new(), close: None };
    let mut idle = true;
    while writer.close.is_none() {
        let is_called = shared.jobs.wait((!idle).then_some(IDLE));
        idle = !is_called && shared.progress_counter.step(|| writer.rest());
        if idle {
            on_idle();
        } else if is_called {
            shared.progress_counter.step(|| writer.work());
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

/// Records that are written and synced together.
#[derive(Default)]
struct Batch {
    /// Records not yet assigned to a portion.
    records: Vec<Record>,
    /// The total number of entries.
    entries: u64,
    needs_marker: bool,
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
                Job::Append { owner, number, records, needs_marker } => {
                    batch.needs_marker |= needs_marker;
                    batch.entries += entries(&records);
                    batch.owners.push((owner, number));
                    batch.groups.push(records.first().map(Record::group));
                    batch.records.extend(records);
                }
                Job::Read(group, reply) => batch.reads.push((group, reply)),
                Job::Close { done } => self.close = Some(done),
            }
        }
    }

    fn work(&mut self) {
        // Runners find the log busy until all of this is done, and leave their records in the queue.
        let shared = self.shared;
        let mut open = shared.lock();
        let mut batch = Batch::default();
        self.gather(shared.jobs.take_due(), &mut batch);
        let Some(open) = open.as_mut() else { return };
        if open.watch == Watch::Asleep {
            open.watch = Watch::Awake;
        }
        let mut faults = BTreeMap::new();
        match self.commit(open, &mut batch, &mut faults) {
            Ok(()) => {
                // Each runner wakes once, with all of its notifications.
                let _batch = BatchGuard::begin();
                for ((owner, number), group) in batch.owners.iter().zip(&batch.groups) {
                    owner.send(match group.and_then(|group| faults.get(&group)) {
                        None => Event::Persisted { number: *number },
                        Some(why) => Event::Failed { why: String::clone(why) },
                    });
                }
            }
            // Only shutdown stops waiting on a full disk. The unwritten records were never acknowledged, and the WAL is
            // intact.
            Err(error @ storage::Error::Full { .. }) => {
                tracing::warn!(code = error.code(), %error, "stopped with a full disk; unacknowledged writes were discarded");
            }
            Err(error) => failed(open, &batch.owners, &error),
        }
        for (group, reply) in batch.reads {
            self.shared.progress_counter.beat();
            drop(reply.send(open.log.read_back(group)));
        }
        shared.jobs.put_back(std::mem::take(&mut self.waiting));
        open.count();
    }

    /// Uses as few writes as the limits allow, and one sync. A vote needs a second sync.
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
        while batch.needs_marker
            && let Err(error) = open.log.mark_durable()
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
        self.wait_for_space();
        Ok(())
    }

    fn wait_for_space(&mut self) {
        self.shared.progress_counter.beat();
        self.shared.jobs.wait(Some(RETRY));
        for job in self.shared.jobs.take_due() {
            match job {
                Job::Append { ref owner, .. } => {
                    self.refuse(&owner.clone());
                    self.waiting.push(job);
                }
                Job::Read(..) => self.waiting.push(job),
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

/// Splits records, in order, into portions of at most [`APPEND_BYTES`] or one entry. Splitting a record's entries is
/// safe: a crash between portions leaves a shorter log, and nothing was acknowledged. Only entries start a portion, so
/// that a crash cannot leave a wiped replica's log ended, or restarted without its state.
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
    use crate::address::Delivery;
    use crate::runner::handle::RunnerHandle;

    const GROUP: GroupKey = GroupKey { partition: 0, lineage: 1, replica: 1 };

    fn shared(log: Wal) -> (SharedLog, LogMetrics) {
        let (shared, metrics) = (SharedLog::default(), LogMetrics::default());
        shared.open(log, metrics.clone(), Arc::new(platform::real::RealClock::new()));
        (shared, metrics)
    }

    fn entry(first: u64) -> Vec<Record> {
        vec![Record::Entries { group: GROUP, first, entries: vec![Bytes::from_static(b"entry")] }]
    }

    const HOUR: Duration = Duration::from_secs(3_600);

    /// A WAL with one open group, and a clock that stands still so that every sync is fast.
    fn opened(disk: &SimDisk) -> (SharedLog, LogMetrics) {
        let (mut log, _) = Wal::open(Arc::new(disk.clone()), Path::new("/log"), Default::default()).unwrap();
        log.append(&[Record::Opened { group: GROUP }]).unwrap();
        let (shared, metrics) = (SharedLog::default(), LogMetrics::default());
        shared.open(log, metrics.clone(), Arc::new(platform::fault::SimClock::new(HOUR)));
        (shared, metrics)
    }

    fn append(owner: &RunnerHandle, number: u64, records: Vec<Record>) -> Job {
        Job::Append { owner: Address::new(owner.clone(), 1), number, records, needs_marker: false }
    }

    fn persisted(owner: &RunnerHandle) -> Vec<u64> {
        let mut mail = Vec::new();
        owner.mail().take(&mut mail);
        let number = |delivery| match delivery {
            Delivery::Event { event: Event::Persisted { number }, .. } => number,
            other => panic!("{other:?}"),
        };
        mail.into_iter().map(number).collect()
    }

    #[test]
    fn an_inline_commit_persists_the_deferred_records_of_all_replicas() {
        let disk = SimDisk::new(1);
        let (shared, _) = opened(&disk);
        let (deferred, urgent) = (RunnerHandle::default(), RunnerHandle::default());
        for number in [1, 2] {
            shared.submit(append(&deferred, number, entry(number)), Demand::default(), HOUR);
            assert!(!shared.flush(Inline::Allowed) && deferred.mail().is_empty());
        }
        shared.send(append(&urgent, 7, vec![Record::Opened { group: GroupKey { partition: 7, ..GROUP } }]));
        assert!(!shared.flush(Inline::Never) && !shared.flush(Inline::IfTrickle));
        assert!(shared.flush(Inline::Allowed));
        assert_eq!((persisted(&deferred), persisted(&urgent)), (vec![2], vec![7]));
        drop(shared);
        disk.halt();
        disk.restart(platform::fault::Restart::PowerCut);
        let (_, found) = Wal::open(Arc::new(disk), Path::new("/log"), Default::default()).unwrap();
        assert_eq!((found.groups.len(), found.groups[&GROUP].entries.len()), (2, 2));
    }

    #[test]
    fn inline_commits_wake_the_thread_once_to_watch_for_idleness() {
        let ((shared, _), owner) = (opened(&SimDisk::new(1)), RunnerHandle::default());
        let wakes = |number| {
            shared.send(append(&owner, number, entry(number)));
            assert!(shared.flush(Inline::Allowed));
            shared.jobs.wait(Some(Duration::ZERO))
        };
        assert_eq!([wakes(1), wakes(2)], [true, false]);
        let rested = || shared.lock().as_mut().unwrap().rest().unwrap();
        assert_eq!([rested(), rested()], [false, true]);
        assert!(wakes(3));
    }

    #[test]
    fn rejected_records_votes_and_a_busy_wal_are_left_to_the_thread() {
        let ((shared, metrics), owner) = (opened(&SimDisk::new(1)), RunnerHandle::default());
        let mut writer = Writer { shared: &shared, waiting: Vec::new(), refused: Vec::new(), close: None };
        shared.send(append(&owner, 1, entry(1)));
        let busy = shared.lock();
        assert!(!shared.flush(Inline::Allowed));
        drop(busy);
        let group = GroupKey { partition: 7, ..GROUP };
        let unknown = vec![Record::Entries { group, first: 1, entries: vec![Bytes::new()] }];
        shared.send(append(&RunnerHandle::default(), 1, unknown));
        assert!(!shared.flush(Inline::Allowed) && metrics.commits.get() == 0);
        writer.work();
        let voter = Address::new(owner.clone(), 1);
        shared.send(append(&owner, 2, entry(2)));
        shared.send(Job::Append { owner: voter, number: 3, records: entry(3), needs_marker: true });
        assert!(!shared.flush(Inline::Allowed));
        writer.work();
        assert_eq!(persisted(&owner), [1, 3]);
    }

    #[test]
    fn the_thread_commits_deferred_records_at_their_deadline_and_on_close() {
        let (mut log, _) =
            Wal::open(Arc::new(SimDisk::new(1)), Path::new("/log"), Default::default()).unwrap();
        log.append(&[Record::Opened { group: GROUP }]).unwrap();
        let ((shared, _), owner) = (shared(log), RunnerHandle::default());
        let writer = std::thread::spawn({
            let shared = shared.clone();
            move || run(&shared, || {})
        });
        for number in 1..=5 {
            shared.submit(append(&owner, number, entry(number)), Demand::default(), Duration::from_millis(1));
            shared.flush(Inline::Never);
            owner.mail().wait_with_idle(|| Some(Duration::from_secs(60)), || {});
            assert_eq!(persisted(&owner), [number]);
        }
        shared.submit(append(&owner, 6, entry(6)), Demand::default(), HOUR);
        shared.send(Job::Close { done: std::sync::mpsc::sync_channel(1).0 });
        writer.join().unwrap();
        assert_eq!(persisted(&owner), [6]);
    }

    /// Waits for the disk-full notification.
    fn wait_for_disk_full(owner: &RunnerHandle) {
        let mut received = Vec::new();
        owner.mail().receive(&mut received, || None);
        assert!(
            matches!(received[..], [Delivery::Event { event: Event::DiskFull(true), .. }]),
            "{received:?}"
        );
    }

    #[test]
    fn stopping_on_a_full_disk_leaves_the_wal_intact() {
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
            needs_marker: false,
            records: vec![Record::Entries { group: GROUP, first, entries: vec![vec![1; 100_000].into()] }],
        };
        jobs.send(append(1, 1));
        wait_for_disk_full(&owner);
        jobs.send(append(2, 2));
        wait_for_disk_full(&owner);
        assert_eq!(metrics.disk_full.get(), 1);
        let (done, closed) = std::sync::mpsc::sync_channel(1);
        jobs.send(Job::Close { done });
        let closed = closed.recv().expect("the log records how it was closed");
        writer.join().expect("the writer does not panic");
        assert!(closed.is_ok(), "{closed:?}");
        assert_eq!(metrics.poisoned.get(), 0, "a full disk is no failed sync");
        disk.set_capacity(None);
        let (_log, found) = open().expect("the log opens");
        assert!(found.was_clean && found.groups[&GROUP].entries.is_empty());
    }

    #[test]
    fn a_compaction_queued_behind_blocked_entries_frees_space_for_them() {
        let (disk, options) = (SimDisk::new(1), storage::log::Options::small());
        let (mut log, _) = Wal::open(Arc::new(disk.clone()), Path::new("/log"), options).expect("a new log");
        log.append(&[Record::Opened { group: GROUP }]).expect("there is room");
        disk.set_capacity(Some(100 << 10));
        let long = |first| Record::Entries { group: GROUP, first, entries: vec![vec![1; 1000].into()] };
        let upto = (1..200).take_while(|first| log.append(&[long(*first)]).is_ok()).last().expect("some fit");
        let ((shared, metrics), owner) = (shared(log), RunnerHandle::default());
        let writer = std::thread::spawn({
            let shared = shared.clone();
            move || run(&shared, || {})
        });
        shared.send(append(&owner, 1, vec![long(upto + 1)]));
        wait_for_disk_full(&owner);
        shared.send(append(&owner, 2, vec![Record::Compacted { group: GROUP, upto }]));
        // Avoid waiting forever if no space is freed.
        shared.send(Job::Close { done: std::sync::mpsc::sync_channel(1).0 });
        writer.join().unwrap();
        assert_eq!((metrics.commits.get(), metrics.disk_full.get()), (1, 0));
        let mut received = Vec::new();
        owner.mail().receive(&mut received, || None);
        let last = received.last();
        assert!(
            matches!(last, Some(Delivery::Event { event: Event::Persisted { number: 2 }, .. })),
            "{received:?}"
        );
    }

    #[test]
    fn inconsistent_records_of_one_group_do_not_stop_others() {
        let (mut log, _) =
            Wal::open(Arc::new(SimDisk::new(1)), Path::new("/log"), Default::default()).expect("a new log");
        log.append(&[Record::Opened { group: GROUP }]).expect("there is room");
        let (shared, metrics) = shared(log);
        let (wrong, right) = (RunnerHandle::default(), RunnerHandle::default());
        let unknown_group = GroupKey { partition: 7, ..GROUP };
        let unknown = vec![Record::Entries { group: unknown_group, first: 1, entries: vec![Bytes::new()] }];
        let mut writer = Writer { shared: &shared, waiting: Vec::new(), refused: Vec::new(), close: None };
        shared.send(append(&wrong, 1, unknown));
        shared.send(append(&right, 1, entry(1)));
        writer.work();
        let heard = |owner: &RunnerHandle| {
            let mut heard = Vec::new();
            owner.mail().receive(&mut heard, || None);
            heard
        };
        let halted = heard(&wrong);
        assert!(matches!(halted[..], [Delivery::Event { event: Event::Failed { .. }, .. }]), "{halted:?}");
        let received = heard(&right);
        assert!(
            matches!(received[..], [Delivery::Event { event: Event::Persisted { number: 1 }, .. }]),
            "{received:?}"
        );
        assert_eq!((metrics.poisoned.get(), metrics.commits.get()), (0, 2));
    }

    #[test]
    fn the_segment_metric_follows_growth_and_shrinkage() {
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
                // Obsolete segments are deleted when the next segment starts.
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
    fn an_oversized_batch_is_split_at_entries() {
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
    fn the_end_and_restart_of_a_log_share_one_append() {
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
    fn a_batch_within_the_limit_is_one_append() {
        let entries = vec![Bytes::from_static(b"entry"); 100];
        assert_eq!(portions(vec![Record::Entries { group: GROUP, first: 1, entries }]).len(), 1);
    }
}
