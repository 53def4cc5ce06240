//! The sequence of one leader's uploads, without a runtime, so that the simulator runs it too.
//!
//! Configuration and progress are in the partition's own log, so it needs no catalog quorum. Progress is stored by
//! compare-and-swap: after a lost race or an unknown outcome, the next round reads it again.

use std::time::Duration;

use archive::chain::{self, Chain};
use archive::frontier::gaps;
use archive::objects::{Descriptor, Extent, Frontier, Head, LogEntry, Mark};
use archive::writer::{self, Snapshot};
use archive::{Archive, Error, damage};
use engine::id::PartitionId;
use engine::partition::effect::Reply;
use engine::partition::maintenance::{
    ArchiveProgress, BackupConfig, Barrier, FROZEN_SUPERSEDED, Maintenance, Operation, fork_reason,
};
use engine::time::{StoredTimestamp, Timestamp};
use futures_util::future::{join, try_join_all};
use partition::maintenance::{MaintenanceStatus, UnarchivedTail};
use partition::messages::Unavailable;
use runtime::observe::codes;

use crate::OperationError;
use crate::fork::{is_foreign, unrecorded_segment};

/// Upload intervals between two heartbeats: a minute by default.
pub const HEARTBEAT_INTERVALS: u32 = 12;

/// How long one look at the last segment serves the uploads that activities wait for.
const TAIL_CHECK_EVERY: Duration = Duration::from_secs(1);

/// The error for a location that lacks what this cluster has written there.
pub fn wrong_store(what: &str) -> Error {
    Error::WrongStore {
        why: format!(
            "{what}; check that every node reaches the same store, which for a directory means a shared mount"
        ),
        remedy: "start again with `outlast backup create HUB --new-store`".to_owned(),
    }
}

/// The error for a store that lacks the archive to which a hub uploads.
pub fn archive_not_found(BackupConfig { url, archive, .. }: &BackupConfig) -> Error {
    wrong_store(&format!("this node does not find archives/{archive} under {url}"))
}

async fn descriptor(archive: &Archive, state: &Maintenance) -> Result<Descriptor, Error> {
    match archive.bucket.open(&archive.id).await {
        Err(Error::Missing(_)) => Err(archive_not_found(&state.config)),
        opened => Ok(opened?.1),
    }
}

/// The node on which an [`Uploader`] runs. It may have lost the leadership without knowing.
pub trait Host {
    /// Wall-clock time.
    fn now(&self) -> Timestamp;
    /// Monotonic time.
    fn monotonic(&self) -> Duration;
    /// Connects to the archive that `config` names.
    fn archive(&self, config: &BackupConfig) -> Result<Archive, OperationError>;
    /// The local replica's status and its first unarchived entries, read in one step.
    fn retained(
        &self,
        bytes_max: usize,
    ) -> impl Future<Output = Result<(MaintenanceStatus, Vec<LogEntry>), Unavailable>>;
    /// The status of any partition of the hub, by a quorum read.
    fn read(&self, partition: PartitionId) -> impl Future<Output = Result<MaintenanceStatus, Unavailable>>;
    /// Commits an operation in the uploader's partition.
    fn propose(&self, operation: Operation) -> impl Future<Output = Result<Reply, Unavailable>>;
    /// Freezes the hub if other partitions in the location show that this cluster runs on an old copy of its data.
    fn freeze_if_stale(&self, _url: &str) -> impl Future<Output = Result<(), OperationError>> {
        std::future::ready(Ok(()))
    }
    /// Records the [skews](archive::skews), and removes them from the progress. It follows the first check of
    /// ownership, and precedes every upload.
    fn record_caveats(&self, _archive: &Archive) -> impl Future<Output = Result<(), OperationError>> {
        std::future::ready(Ok(()))
    }
    /// When the hub was created or restored, if that is known.
    fn hub_created(&self) -> Option<Timestamp> {
        None
    }
    /// Sends the partition's mark to the other nodes, and returns it together with the marks that they have.
    fn exchange_marks(&self, archive: &Archive, mark: &Mark) -> impl Future<Output = Frontier>;
    /// Counts uploaded log bytes and new gaps.
    fn count(&self, bytes: u64, gaps: u64);
}

/// Uploads the segment after `progress`, with the marks of the other partitions.
async fn put_segment(
    host: &impl Host,
    (archive, partition): (&Archive, u32),
    (progress, tail): (&ArchiveProgress, Option<Extent>),
    entries: Vec<LogEntry>,
) -> Result<(ArchiveProgress, Extent), Error> {
    let frontier = host.exchange_marks(archive, &Mark::new(progress, &entries)).await;
    writer::append(archive, partition, progress, tail, (entries, Some(frontier))).await
}

/// Records that the uploaded log has every write until `through`, with the marks of the other partitions.
async fn put_head(
    host: &impl Host,
    (archive, partition): (&Archive, u32),
    progress: &ArchiveProgress,
    through: StoredTimestamp,
) -> Result<(), Error> {
    let mark = Mark { through, ..Mark::new(progress, &[]) };
    let frontier = Some(host.exchange_marks(archive, &mark).await);
    writer::put_head(archive, partition, Head { index: mark.upto, through, frontier }).await
}

/// Completes an archive that the partition has left. After a move, its log ends where the next archive's begins.
///
/// It records no progress, so no later leader continues it.
pub async fn upload_unarchived_tail(
    host: &impl Host,
    (archive, partition): (&Archive, u32),
    UnarchivedTail { state, entries, through }: &UnarchivedTail,
    segment_bytes: usize,
) -> Result<(), Error> {
    let (mut progress, mut tail) = (state.progress.clone(), None);
    if progress.upto >= progress.run {
        tail = Some(writer::find_tail(archive, partition, &progress, None).await?);
    }
    loop {
        let uploaded = usize::try_from(progress.upto - state.progress.upto).unwrap_or(usize::MAX);
        let next = writer::next_segment(entries.iter().skip(uploaded), segment_bytes);
        if next.is_empty() {
            return put_head(host, (archive, partition), &progress, *through).await;
        }
        let written = put_segment(host, (archive, partition), (&progress, tail), next).await?;
        host.count(written.1.entry_bytes, 0);
        (progress, tail) = (written.0, Some(written.1));
    }
}

/// One leadership's uploads under one configuration.
#[derive(Debug)]
pub struct Uploader<'a, H> {
    host: &'a H,
    partition: PartitionId,
    generation: u64,
    interval: Duration,
    segment_bytes: usize,
    /// Monotonic time of the last heartbeat, and the last barrier that it covered.
    heartbeat: Option<(Duration, u64)>,
    /// The newest segment that this leader has seen in the store.
    tail: Option<Extent>,
    /// Monotonic time at which it last looked for its tail there.
    tail_checked: Duration,
    /// Whether activities wait for the next round, which then saves a request if it can. The caller sets it.
    pub is_awaited: bool,
    /// The index through which the last round has uploaded; `None` if it failed.
    pub archived: Option<u64>,
    /// The outcome of a snapshot that the progress does not record yet. The caller sets it between rounds.
    pub finished: Option<Result<Snapshot, OperationError>>,
}

impl<'a, H: Host> Uploader<'a, H> {
    /// The caller runs a round at least every `interval`. All leaders of a partition must use the same `segment_bytes`.
    pub fn new(
        host: &'a H,
        (partition, generation): (PartitionId, u64),
        interval: Duration,
        segment_bytes: usize,
    ) -> Self {
        Self {
            host,
            partition,
            generation,
            interval,
            segment_bytes,
            heartbeat: None,
            tail: None,
            tail_checked: Duration::ZERO,
            is_awaited: false,
            archived: None,
            finished: None,
        }
    }

    /// Makes the next round write a head.
    pub fn renew_head(&mut self) {
        self.heartbeat = None;
    }

    /// Uploads the pending entries. If a snapshot is due, returns its destination and the lowest index it may have.
    pub async fn round(&mut self) -> Option<(Archive, u64)> {
        self.archived = None;
        match self.try_round().await {
            Ok(snapshot) => snapshot,
            Err(error) => {
                if let Err(why) = self.record_failure(error).await {
                    tracing::debug!(%why, "archiving is postponed");
                }
                None
            }
        }
    }

    /// Fails once the configuration has changed: progress made for one archive must not be recorded for the next.
    /// Also fails while a fork is being settled.
    fn current(&self, status: MaintenanceStatus) -> Result<MaintenanceStatus, Unavailable> {
        Some(status)
            .filter(|it| it.state.config.generation == self.generation && !it.state.is_contested())
            .ok_or(Unavailable::NotLeading)
    }

    async fn status(&self) -> Result<MaintenanceStatus, Unavailable> {
        self.current(self.host.retained(0).await?.0)
    }

    async fn record(&self, progress: ArchiveProgress) -> Result<(), OperationError> {
        match self.host.propose(Operation::Progress(progress)).await? {
            Reply::Done => Ok(()),
            _ => Err(Unavailable::NotLeading.into()),
        }
    }

    async fn try_round(&mut self) -> Result<Option<(Archive, u64)>, OperationError> {
        let (status, mut snapshot) = (self.status().await?, None);
        let (archive, state) = (self.host.archive(&status.state.config)?, &status.state);
        let (now, every) = (self.host.monotonic(), self.interval);
        let is_due = (state.is_archiving() && !state.progress.error.is_empty())
            || self.heartbeat.is_none_or(|(at, barrier)| {
                barrier < state.barrier || now >= at + every * HEARTBEAT_INTERVALS
            });
        let (confirmed, chain) = if is_due {
            let chain = Box::pin(chain::check(&archive, self.partition.0, &state.progress));
            let (confirmed, chain) = join(self.check_ownership(&archive, &status), chain).await;
            (Some(confirmed?), Some(chain))
        } else {
            (None, None)
        };
        if state.is_archiving() {
            self.host.record_caveats(&archive).await?;
            let has_snapshot =
                state.progress.has_snapshot() && state.progress.snapshot >= state.snapshot_wanted;
            match chain {
                Some(Err(error)) => self.heal(&archive, &status, error).await?,
                Some(Ok(Chain::Unknown)) if has_snapshot => {
                    self.host.propose(Operation::Barrier(Barrier { snapshot: true })).await?;
                }
                Some(Ok(Chain::Unknown | Chain::Unbroken)) | None => {}
            }
            let wanted = confirmed.as_ref().unwrap_or(&status).last_command.max(status.snapshot_sent);
            let progress = self.upload_through(&archive, wanted).await?;
            if let Some(confirmed) = &confirmed {
                put_head(self.host, (&archive, self.partition.0), &progress, confirmed.now).await?;
            }
            snapshot = self.advance_snapshot(&archive).await?.map(|index| (archive, index));
            self.archived = Some(progress.upto);
        }
        self.heartbeat = confirmed.map(|_| (now, state.barrier)).or(self.heartbeat);
        Ok(snapshot)
    }

    /// Checks that this cluster is the archive's only writer. Returns the status by a quorum read.
    async fn check_ownership(
        &self,
        archive: &Archive,
        status: &MaintenanceStatus,
    ) -> Result<MaintenanceStatus, OperationError> {
        let state = &status.state;
        if !state.freezes.iter().any(|it| it == FROZEN_SUPERSEDED) && archive.superseded().await?.is_some() {
            self.host.propose(Operation::Freeze(FROZEN_SUPERSEDED.to_owned())).await?;
        }
        if let Err(error) = descriptor(archive, state).await {
            // Expiry leaves only the claim, which shows that this is the right store.
            if archive.superseded().await?.is_some() && !archive.exists().await? {
                let why = format!("its archive {} was superseded and has expired", archive.id);
                return Err(OperationError::RestoreRefused(why));
            }
            return Err(error.into());
        }
        if self.heartbeat.is_none() {
            self.host.freeze_if_stale(&state.config.url).await?;
        }
        let newest = unrecorded_segment(archive, self.partition.0, status).await?;
        let confirmed = self.current(self.host.read(self.partition).await?)?;
        // Cluster versions 5 and 6 have noted a fork in the progress row and in the store.
        let mut is_forked = confirmed.state.progress.is_forked;
        if let Some(newest) = newest.filter(|_| !is_forked) {
            is_forked = is_foreign(&newest, &confirmed, Some(&self.host.retained(self.segment_bytes).await?));
        }
        if is_forked || writer::is_forked(archive).await? {
            return Err(Error::Forked(format!("archive {}", archive.id)).into());
        }
        Ok(confirmed)
    }

    /// Uploads segments until the archive has `index` and a segment in its current run.
    async fn upload_through(
        &mut self,
        archive: &Archive,
        index: u64,
    ) -> Result<ArchiveProgress, OperationError> {
        loop {
            let (status, entries) = self.host.retained(self.segment_bytes).await?;
            let status = self.current(status)?;
            let (partition, progress) = (self.partition.0, &status.state.progress);
            if !progress.skews.is_empty() {
                self.host.record_caveats(archive).await?;
                continue;
            }
            if writer::needs_run(progress, status.first_retained) {
                self.start_run(archive, &status, progress).await?;
                continue;
            }
            if progress.upto >= index.max(progress.run) {
                return Ok(progress.clone());
            }
            let now = self.host.monotonic();
            let knows_tail = self.is_awaited
                && now < self.tail_checked + TAIL_CHECK_EVERY
                && self.tail.is_some_and(|it| it.last == progress.upto);
            if progress.upto >= progress.run && !knows_tail {
                match writer::find_tail(archive, partition, progress, self.tail).await {
                    Ok(tail) => (self.tail, self.tail_checked) = (Some(tail), now),
                    Err(error) => {
                        self.heal(archive, &status, error).await?;
                        continue;
                    }
                }
            }
            let (next, tail) =
                put_segment(self.host, (archive, partition), (progress, self.tail), entries).await?;
            self.tail = Some(tail);
            self.record(next).await?;
            self.host.count(tail.entry_bytes, 0);
        }
    }

    /// Starts a run of segments, which makes a snapshot due. Any run but the first records a gap.
    async fn start_run(
        &self,
        archive: &Archive,
        status: &MaintenanceStatus,
        progress: &ArchiveProgress,
    ) -> Result<(), OperationError> {
        let reads: Vec<_> = (0..archive.partitions).map(|it| self.host.read(PartitionId(it))).collect();
        let depends = try_join_all(reads).await?.iter().map(|it| it.last_command).collect();
        let at = status.pending_since.unwrap_or(status.now).into();
        if progress.run > 0 || status.first_retained > progress.upto + 1 {
            let frontier = self.host.exchange_marks(archive, &Mark::new(progress, &[])).await;
            let attempts = frontier.marks[self.partition.0 as usize].attempts.clone();
            let end = Mark { attempts, ..Mark::new(progress, &[]) };
            gaps::announce(archive, self.partition.0, &end, status.first_retained).await?;
        }
        self.record(writer::start_run(progress, status.first_retained, at, depends)).await?;
        self.host.count(0, u64::from(progress.run > 0));
        Ok(())
    }

    /// Reports an object that the store has lost, and starts a run that does not need it. Returns any other error.
    async fn heal(
        &self,
        archive: &Archive,
        status: &MaintenanceStatus,
        error: Error,
    ) -> Result<(), OperationError> {
        if !error.is_damage() {
            return Err(error.into());
        }
        // This may be another store. The right one may return, and then needs no gap.
        let (progress, descriptor) = (&status.state.progress, descriptor(archive, &status.state).await?);
        // Retention may have deleted what a deposed leader knows as the end of the archive.
        if self.host.read(self.partition).await?.state.progress.version != progress.version {
            return Err(Unavailable::NotLeading.into());
        }
        let (code, partition) = (&codes::BACKUP_DAMAGED, self.partition.0);
        // A segment that was uploaded but not recorded belongs to the old run, so no run can start there. It may also
        // have let retention delete its predecessor. Record it; the next check finds any real damage again.
        if writer::newest_segment(archive, partition, progress.upto).await? == progress.upto + 1 {
            let (status, entries) = self.host.retained(self.segment_bytes).await?;
            let status = self.current(status)?;
            let is_current = status.state.progress.version == progress.version;
            if is_current && !entries.is_empty() && !writer::needs_run(progress, status.first_retained) {
                let (next, _) =
                    put_segment(self.host, (archive, partition), (progress, None), entries).await?;
                return self.record(next).await;
            }
        }
        tracing::error!(code = code.id, hub = descriptor.hub.name, partition, %error, "{}", code.title);
        damage::mark(archive, std::slice::from_ref(&error)).await?;
        let error = OperationError::from(error).record();
        // The gap closes within seconds. The failed verification stays visible until another one passes.
        archive.record_verification(self.host.now(), Err(error.clone())).await?;
        // It is not known how much is lost.
        let oldest = self.host.hub_created().unwrap_or(descriptor.started.into());
        let exposed_since = Some(oldest.min(progress.at.into()).into());
        self.start_run(archive, status, &ArchiveProgress { error, exposed_since, ..progress.clone() }).await
    }

    /// Records a finished snapshot, and clears the error of an earlier round unless another snapshot is due.
    async fn advance_snapshot(&mut self, archive: &Archive) -> Result<Option<u64>, OperationError> {
        let now = self.host.now();
        if let Some(snapshot) = self.finished.take().transpose()? {
            self.finished = Some(Ok(snapshot.clone()));
            // A snapshot is usable only once the log reaches it.
            if self.upload_through(archive, snapshot.index).await?.run <= snapshot.index {
                Box::pin(snapshot.publish(archive, self.partition.0)).await?;
            }
            let mut state = self.status().await?.state;
            state.progress = snapshot.record(&state.progress, now);
            // In the same entry: an error that outlives its gap would be reported as lag.
            if writer::snapshot_due(&state, now).is_none() {
                state.progress.error.clear();
            }
            self.record(state.progress).await?;
            self.finished = None;
        }
        let state = self.status().await?.state;
        let due = writer::snapshot_due(&state, now);
        if due.is_none() && !state.progress.error.is_empty() {
            self.record(ArchiveProgress { error: String::new(), ..state.progress }).await?;
        }
        Ok(due)
    }

    /// Stores an error where every node can read it: once per code, and again for each caller who waits at a barrier.
    async fn record_failure(&self, error: OperationError) -> Result<(), OperationError> {
        let status = self.status().await?;
        if matches!(error, OperationError::Archive(Error::Forked(_)))
            && !archive::mutants::active("only-claims-fence")
        {
            self.host.propose(Operation::Freeze(fork_reason(&status.state.config.archive))).await?;
            return Ok(());
        }
        if matches!(error, OperationError::Hub(_)) || !status.state.is_archiving() {
            return Err(error);
        }
        let progress = &status.state.progress;
        if progress.error.starts_with(error.code().id) && progress.failed_barrier == status.state.barrier {
            return Ok(());
        }
        let failed_barrier = status.state.barrier;
        self.record(ArchiveProgress { error: error.record(), failed_barrier, ..progress.clone() }).await
    }
}
