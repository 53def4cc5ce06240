//! Uploads the log and the snapshots of each partition that this node leads.
//!
//! Its configuration and progress are in the partition's own log, so it needs no catalog quorum. Progress is stored by
//! compare-and-swap: after a lost race or an unknown outcome, the next round reads it again.

use std::sync::Arc;
use std::time::Duration;

use archive::objects::Head;
use archive::writer::{self, Snapshot};
use archive::{Archive, Error};
use engine::id::PartitionId;
use engine::partition::effect::Reply;
use engine::partition::maintenance::{ArchiveProgress, FROZEN_SUPERSEDED, Operation};
use engine::time::Timestamp;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{BackupError, BackupService, off_runtime};
use crate::node::{Hub, for_each_leadership};
use crate::observe::codes::{self, Code};
use crate::partition::core::Partition;
use crate::partition::maintenance::{MaintenanceStatus, Signals};
use crate::partition::messages::Unavailable;

/// Upload intervals between two heartbeats: a minute by default.
const HEARTBEAT_INTERVALS: u32 = 12;
const CHECKPOINT_POLL: Duration = Duration::from_millis(50);

pub(super) async fn run_hub(service: Arc<BackupService>, hub: Arc<Hub>) {
    let task_of = |partition| {
        let (signals, leader) = (
            hub.signals(partition)?,
            Leader { service: Arc::clone(&service), hub: Arc::clone(&hub), partition },
        );
        Some(move || leader.clone().run(signals.clone()))
    };
    for_each_leadership(&hub, task_of).await;
}

/// A partition that this node leads.
#[derive(Clone)]
struct Leader {
    service: Arc<BackupService>,
    hub: Arc<Hub>,
    partition: PartitionId,
}

impl Leader {
    /// Runs one archiver for each backup configuration.
    async fn run(self, mut signals: watch::Receiver<Signals>) {
        while let Ok(Some(generation)) = signals.wait_for(|it| it.backup.is_some()).await.map(|it| it.backup)
        {
            let archiver = Archiver {
                leader: &self,
                generation,
                started: self.service.now(),
                heartbeat: None,
                snapshots: JoinSet::new(),
                finished: None,
            };
            let archiving = Box::pin(archiver.run(signals.clone()));
            tokio::select! {
                biased;
                _changed = signals.wait_for(|it| it.backup != Some(generation)) => {}
                () = archiving => {}
                () = Box::pin(self.report_regularly()) => {}
            }
        }
    }

    async fn local_status(&self) -> Result<MaintenanceStatus, Unavailable> {
        self.hub.visit(self.partition, Partition::maintenance_status).await
    }

    /// Updates metrics and health independently of uploads, which may hang.
    async fn report_regularly(&self) {
        let (node, hub, partition) = (&self.service.node, self.hub.name(), self.partition.0);
        let (config, reporter) = (&node.config().backup, node.metrics().backups.reporter(hub));
        loop {
            if let Ok(status) = self.local_status().await {
                let problem = problem(&status, self.service.now(), config.rpo_warning);
                if reporter.report(status.exposed_since(), problem.clone()) {
                    match &problem {
                        Some((code, cause)) => {
                            tracing::warn!(code = code.id, hub, partition, cause, "{}", code.title)
                        }
                        None => tracing::info!(hub, partition, "backup has caught up"),
                    }
                }
            }
            tokio::time::sleep(config.interval.min(Duration::from_secs(1))).await;
        }
    }

    async fn record(&self, progress: ArchiveProgress) -> Result<(), BackupError> {
        match self.hub.ask_partition(self.partition, Operation::Progress(progress).into()).await? {
            Reply::Done => Ok(()),
            _ => Err(Unavailable::NotLeading.into()),
        }
    }

    async fn snapshot(self, archive: Archive, index: u64) -> Result<Snapshot, BackupError> {
        let (_permit, partition) = (self.service.snapshots.acquire().await, self.partition);
        loop {
            if let Some(rows) = self
                .hub
                .visit(partition, move |it| it.checkpointed_rows(index))
                .await?
                .map_err(Error::from)?
            {
                return Ok(off_runtime(async move || {
                    writer::snapshot(&archive, partition.0, rows, writer::PAGE_BYTES).await
                })
                .await?);
            }
            tokio::time::sleep(CHECKPOINT_POLL).await;
        }
    }
}

/// The most serious thing that is wrong with a partition's backup.
pub(super) fn problem(
    status: &MaintenanceStatus,
    now: Timestamp,
    rpo_warning: Duration,
) -> Option<(&'static Code, String)> {
    let progress = &status.state.progress;
    let late =
        status.exposed_since().filter(|since| now.since(*since) > rpo_warning || status.has_open_gap());
    let late = late.map(|since| format!("writes since {} are not restorable yet", archive::show_time(since)));
    if status.state.freezes.iter().any(|reason| reason == FROZEN_SUPERSEDED) {
        return Some((&codes::HUB_SUPERSEDED, "a restored cluster has claimed its archive".to_owned()));
    }
    let cause = Some(progress.error.clone()).filter(|error| !error.is_empty()).or(late)?;
    let code = match (progress.is_forked, status.has_open_gap()) {
        (true, _) => &codes::BACKUP_FORKED,
        (false, true) => &codes::BACKUP_GAP,
        (false, false) => &codes::BACKUP_LAGGING,
    };
    Some((code, cause))
}

/// One leadership's uploads under one configuration.
struct Archiver<'a> {
    leader: &'a Leader,
    generation: u64,
    started: Timestamp,
    /// Monotonic time of the last heartbeat, and the last barrier that it covered.
    heartbeat: Option<(Duration, u64)>,
    /// At most one. It runs beside the log upload, so that a long snapshot does not raise the RPO.
    snapshots: JoinSet<Result<Snapshot, BackupError>>,
    /// The outcome of a snapshot that the progress does not record yet.
    finished: Option<Result<Snapshot, BackupError>>,
}

impl Archiver<'_> {
    async fn run(mut self, mut signals: watch::Receiver<Signals>) {
        let mut ticks = tokio::time::interval(self.leader.service.node.config().backup.interval);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                Some(ended) = self.snapshots.join_next() => self.finished = ended.ok(),
                _ = ticks.tick() => {}
                Ok(()) = signals.changed() => {}
            }
            if let Err(error) = Box::pin(self.round()).await
                && let Err(why) = self.record_failure(error).await
            {
                tracing::debug!(%why, "archiving is postponed");
            }
        }
    }

    /// Fails once the configuration has changed: progress made for one archive must not be recorded for the next.
    fn current(&self, status: MaintenanceStatus) -> Result<MaintenanceStatus, Unavailable> {
        Some(status).filter(|it| it.state.config.generation == self.generation).ok_or(Unavailable::NotLeading)
    }

    async fn status(&self) -> Result<MaintenanceStatus, Unavailable> {
        self.current(self.leader.local_status().await?)
    }

    fn archive(&self, status: &MaintenanceStatus) -> Result<Archive, BackupError> {
        let (Leader { service, hub, .. }, config) = (self.leader, &status.state.config);
        let bucket = service.bucket(&config.url)?;
        Ok(Archive {
            bucket,
            id: config.archive.clone(),
            lineage: hub.lineage().0,
            partitions: hub.partitions(),
        })
    }

    async fn round(&mut self) -> Result<(), BackupError> {
        let (Leader { service, partition, .. }, status) = (self.leader, self.status().await?);
        let (archive, state) = (self.archive(&status)?, &status.state);
        let (now, every) = (service.node.platform().clock.monotonic(), service.node.config().backup.interval);
        let is_due = (state.is_archiving() && !state.progress.error.is_empty())
            || self.heartbeat.is_none_or(|(at, barrier)| {
                barrier < state.barrier || now >= at + every * HEARTBEAT_INTERVALS
            });
        let confirmed = if is_due { Some(self.check_ownership(&archive, &status).await?) } else { None };
        if state.is_archiving() {
            let index =
                self.upload_through(&archive, confirmed.as_ref().unwrap_or(&status).last_command).await?;
            if let Some(confirmed) = &confirmed {
                writer::put_head(&archive, partition.0, Head { index, through: confirmed.now }).await?;
            }
            self.advance_snapshot(archive).await?;
        }
        self.heartbeat = confirmed.map(|_| (now, state.barrier)).or(self.heartbeat);
        Ok(())
    }

    /// Checks that this cluster is the archive's only writer. Returns the status by a quorum read.
    async fn check_ownership(
        &self,
        archive: &Archive,
        status: &MaintenanceStatus,
    ) -> Result<MaintenanceStatus, BackupError> {
        let (Leader { hub, partition, .. }, state) = (self.leader, &status.state);
        if !state.freezes.iter().any(|it| it == FROZEN_SUPERSEDED) && archive.superseded().await?.is_some() {
            hub.ask_partition(*partition, Operation::Freeze(FROZEN_SUPERSEDED.to_owned()).into()).await?;
        }
        archive.bucket.open(&archive.id).await.map_err(|error| match error {
            Error::Missing(path) => Error::Unavailable(format!(
                "this node does not find {path} under {}; every node must reach the same store, so a directory must be a shared mount",
                state.config.url
            )),
            other => other,
        })?;
        let newest = match self.heartbeat {
            None => writer::newest_segment(archive, partition.0, state.progress.upto).await?,
            Some(_) => 0,
        };
        let confirmed = self.current(hub.maintenance(*partition).await?)?;
        if state.is_archiving()
            && (newest > confirmed.state.progress.upto + 1 || writer::is_forked(archive).await?)
        {
            return Err(Error::Forked(format!("archive {}", archive.id)).into());
        }
        Ok(confirmed)
    }

    /// Uploads segments until the archive has `index` and a segment in its current run. Returns its last index.
    async fn upload_through(&self, archive: &Archive, index: u64) -> Result<u64, BackupError> {
        let Leader { service, hub, partition } = self.leader;
        loop {
            let read = |it: &mut Partition| (it.maintenance_status(), it.unarchived(writer::SEGMENT_BYTES));
            let (status, entries) = hub.visit(*partition, read).await?;
            let MaintenanceStatus { state, first_retained, pending_since, now, .. } = self.current(status)?;
            let progress = &state.progress;
            let next = if writer::needs_run(progress, first_retained) {
                let depends = hub.maintenance_of_all().await?.iter().map(|it| it.last_command).collect();
                writer::start_run(progress, first_retained, pending_since.unwrap_or(now).into(), depends)
            } else if progress.upto < index.max(progress.run) {
                writer::append(archive, partition.0, progress, entries).await?
            } else {
                return Ok(progress.upto);
            };
            let (bytes, gaps) = (next.log_bytes - progress.log_bytes, next.gaps - progress.gaps);
            self.leader.record(next).await?;
            service.node.metrics().backups.count(hub.name(), bytes, gaps);
        }
    }

    /// Records a finished snapshot, starts one that is due, and clears the error of an earlier round.
    async fn advance_snapshot(&mut self, archive: Archive) -> Result<(), BackupError> {
        let now = self.leader.service.now();
        if let Some(snapshot) = self.finished.take().transpose()? {
            self.finished = Some(Ok(snapshot));
            // A snapshot is usable only once the log reaches it.
            self.upload_through(&archive, snapshot.index).await?;
            self.leader.record(snapshot.record(&self.status().await?.state.progress, now)).await?;
            self.finished = None;
        }
        let state = self.status().await?.state;
        if let Some(index) = writer::snapshot_due(&state, now) {
            if self.snapshots.is_empty() {
                self.snapshots.spawn(self.leader.clone().snapshot(archive, index));
            }
        } else if !state.progress.error.is_empty() {
            self.leader.record(ArchiveProgress { error: String::new(), ..state.progress }).await?;
        }
        Ok(())
    }

    /// Stores an error where every node can read it: once per code, and again for each caller who waits at a barrier.
    async fn record_failure(&self, error: BackupError) -> Result<(), BackupError> {
        let status = self.status().await?;
        if matches!(error, BackupError::Hub(_)) || !status.state.is_archiving() {
            return Err(error);
        }
        let (progress, is_forked) = (&status.state.progress, error.code() == &codes::BACKUP_FORKED);
        if is_forked {
            // A copy of a data directory has pending entries from long before it was started.
            let pending = status.pending_since.map_or_else(|| self.leader.service.now(), Timestamp::from);
            writer::mark_forked(&self.archive(&status)?, pending.max(self.started)).await?;
        }
        if progress.error.starts_with(error.code().id) && progress.failed_barrier == status.state.barrier {
            return Ok(());
        }
        let failed_barrier = status.state.barrier;
        self.leader
            .record(ArchiveProgress { error: error.record(), is_forked, failed_barrier, ..progress.clone() })
            .await
    }
}
