//! The sequence of one leader's uploads, without a runtime, so that the simulator runs it too.
//!
//! Configuration and progress are in the partition's own log, so it needs no catalog quorum. Progress is stored by
//! compare-and-swap: after a lost race or an unknown outcome, the next round reads it again.

use std::time::Duration;

use archive::objects::{Head, LogEntry};
use archive::writer::{self, Snapshot, Tail};
use archive::{Archive, Error};
use engine::catalog::backup::BackupConfig;
use engine::id::PartitionId;
use engine::partition::effect::Reply;
use engine::partition::maintenance::{ArchiveProgress, FROZEN_SUPERSEDED, Maintenance, Operation};
use engine::time::Timestamp;
use futures_util::future::try_join_all;
use partition::maintenance::MaintenanceStatus;
use partition::messages::Unavailable;
use runtime::observe::codes;

use crate::OperationError;

/// Upload intervals between two heartbeats: a minute by default.
const HEARTBEAT_INTERVALS: u32 = 12;

/// The next steps when a location lacks what this cluster has written there.
pub const MOUNT_ADVICE: &str = "check that every node reaches the same store, which for a directory means a \
    shared mount. If the store is lost, run `outlast backup disable` for all hubs that use it, and then \
    `outlast backup enable`";

/// The error for a store that lacks the archive to which a hub uploads.
pub fn archive_not_found(BackupConfig { url, archive, .. }: &BackupConfig) -> Error {
    Error::Unavailable(format!("this node does not find archives/{archive} under {url}; {MOUNT_ADVICE}"))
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
    /// Counts uploaded log bytes and new gaps.
    fn count(&self, bytes: u64, gaps: u64);
}

/// One leadership's uploads under one configuration.
#[derive(Debug)]
pub struct Uploader<'a, H> {
    host: &'a H,
    partition: PartitionId,
    generation: u64,
    interval: Duration,
    segment_bytes: usize,
    started: Timestamp,
    /// Monotonic time of the last heartbeat, and the last barrier that it covered.
    heartbeat: Option<(Duration, u64)>,
    /// The newest segment that this leader has seen in the store.
    tail: Option<Tail>,
    /// The outcome of a snapshot that the progress does not record yet. The caller sets it between rounds.
    pub finished: Option<Result<Snapshot, OperationError>>,
}

impl<'a, H: Host> Uploader<'a, H> {
    /// The caller runs a round every `interval`. All leaders of a partition must use the same `segment_bytes`.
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
            started: host.now(),
            heartbeat: None,
            tail: None,
            finished: None,
        }
    }

    /// Uploads the pending entries. If a snapshot is due, returns its destination and the lowest index it may have.
    pub async fn round(&mut self) -> Option<(Archive, u64)> {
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
    fn current(&self, status: MaintenanceStatus) -> Result<MaintenanceStatus, Unavailable> {
        Some(status).filter(|it| it.state.config.generation == self.generation).ok_or(Unavailable::NotLeading)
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
        let confirmed = if is_due { Some(self.check_ownership(&archive, &status).await?) } else { None };
        if state.is_archiving() {
            let wanted = confirmed.as_ref().unwrap_or(&status).last_command;
            let index = self.upload_through(&archive, wanted, is_due).await?;
            if let Some(confirmed) = &confirmed {
                writer::put_head(&archive, self.partition.0, Head { index, through: confirmed.now }).await?;
            }
            snapshot = self.advance_snapshot(&archive).await?.map(|index| (archive, index));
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
        archive.bucket.open(&archive.id).await.map_err(|error| match error {
            Error::Missing(_) => archive_not_found(&state.config),
            other => other,
        })?;
        let newest = match self.heartbeat {
            None => writer::newest_segment(archive, self.partition.0, state.progress.upto).await?,
            Some(_) => 0,
        };
        let confirmed = self.current(self.host.read(self.partition).await?)?;
        if state.is_archiving()
            && (newest > confirmed.state.progress.upto + 1 || writer::is_forked(archive).await?)
        {
            return Err(Error::Forked(format!("archive {}", archive.id)).into());
        }
        Ok(confirmed)
    }

    /// Uploads segments until the archive has `index` and a segment in its current run. Returns its last index.
    ///
    /// If the store has lost the previous segment, a new run starts, which records a gap and makes a snapshot due. That
    /// is checked before each upload, and with `check_idle` also when there is nothing to upload.
    async fn upload_through(
        &mut self,
        archive: &Archive,
        index: u64,
        mut check_idle: bool,
    ) -> Result<u64, OperationError> {
        loop {
            let (status, entries) = self.host.retained(self.segment_bytes).await?;
            let MaintenanceStatus { state, first_retained, pending_since, now, .. } = self.current(status)?;
            let progress = &state.progress;
            let is_behind = progress.upto < index.max(progress.run);
            let checks_tail = std::mem::take(&mut check_idle) || is_behind;
            let next = if writer::needs_run(progress, first_retained)
                || (checks_tail && self.has_lost_tail(archive, &state).await?)
            {
                let reads: Vec<_> =
                    (0..archive.partitions).map(|it| self.host.read(PartitionId(it))).collect();
                let depends = try_join_all(reads).await?.iter().map(|it| it.last_command).collect();
                writer::start_run(progress, first_retained, pending_since.unwrap_or(now).into(), depends)
            } else if is_behind {
                let next = writer::append(archive, self.partition.0, progress, entries).await?;
                self.tail = Some(Tail { first: progress.upto + 1, last: next.upto });
                next
            } else {
                return Ok(progress.upto);
            };
            let (bytes, gaps) = (next.log_bytes - progress.log_bytes, next.gaps - progress.gaps);
            self.record(next).await?;
            self.host.count(bytes, gaps);
        }
    }

    /// Whether the store lacks the last segment of the current run, for example because it is an older copy.
    async fn has_lost_tail(&mut self, archive: &Archive, state: &Maintenance) -> Result<bool, Error> {
        let ArchiveProgress { upto, run, .. } = state.progress;
        if upto < run {
            return Ok(false);
        }
        self.tail = writer::find_tail(archive, self.partition.0, upto, self.tail).await?;
        match self.tail {
            // This is another store. The right one may return, and then needs no gap.
            None if !archive.exists().await? => Err(archive_not_found(&state.config)),
            tail => Ok(tail.is_none()),
        }
    }

    /// Records a finished snapshot, and clears the error of an earlier round unless another snapshot is due.
    async fn advance_snapshot(&mut self, archive: &Archive) -> Result<Option<u64>, OperationError> {
        let now = self.host.now();
        if let Some(snapshot) = self.finished.take().transpose()? {
            self.finished = Some(Ok(snapshot));
            // A snapshot is usable only once the log reaches it.
            self.upload_through(archive, snapshot.index, false).await?;
            self.record(snapshot.record(&self.status().await?.state.progress, now)).await?;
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
        if matches!(error, OperationError::Hub(_)) || !status.state.is_archiving() {
            return Err(error);
        }
        let (progress, is_forked) = (&status.state.progress, error.code() == &codes::BACKUP_FORKED);
        if is_forked {
            // A copy of a data directory has pending entries from long before it was started.
            let pending = status.pending_since.map_or_else(|| self.host.now(), Timestamp::from);
            writer::mark_forked(&self.host.archive(&status.state.config)?, pending.max(self.started)).await?;
        }
        if progress.error.starts_with(error.code().id) && progress.failed_barrier == status.state.barrier {
            return Ok(());
        }
        let failed_barrier = status.state.barrier;
        self.record(ArchiveProgress { error: error.record(), is_forked, failed_barrier, ..progress.clone() })
            .await
    }
}
