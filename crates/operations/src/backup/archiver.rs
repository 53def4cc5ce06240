//! Uploads the log and the snapshots of each partition that this node leads.
//!
//! This is the runtime's part: tasks, timers and metrics. The [`Uploader`] decides what to write.

use std::sync::Arc;
use std::time::Duration;

use archive::objects::{Frontier, LogEntry, Mark};
use archive::writer::{self, Snapshot};
use archive::{Archive, Error};
use engine::id::{NodeId, PartitionId};
use engine::partition::effect::Reply;
use engine::partition::maintenance::{BackupConfig, FROZEN_SUPERSEDED, Maintenance, Operation};
use engine::time::Timestamp;
use futures_util::future::join;
use node::{Hub, Node, for_each_leadership, for_each_open_hub};
use partition::core::Partition;
use partition::maintenance::{MaintenanceStatus, Signals};
use partition::messages::Unavailable;
use procedures::OperationError;
use procedures::uploader::{Host, Uploader, upload_unarchived_tail};
use runtime::observe::codes::{self, Code};
use runtime::tasks::{Supervisor, join_subtasks, propagate_panic};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use super::after_backup::Releaser;
use super::clock_watch::{ClockWatch, ObservedSkews};
use super::events::FeedReporter;
use super::frontiers::Frontiers;
use super::history::{ForkDetector, fork_error};
use super::upload_requests::{Stored, UploadRequests, Uploads};
use super::{ObjectStores, TRANSFERS_MAX, off_runtime};

/// The longest upload interval of a linked hub, which bounds its standby's lag.
const LINKED_INTERVAL: Duration = Duration::from_secs(1);
/// How long the former store of a moved backup may delay the first upload to the new one.
const UNARCHIVED_TAIL_WAIT: Duration = Duration::from_secs(3);
/// How long a leader holds the unarchived tail for that store.
const UNARCHIVED_TAIL_KEEP: Duration = Duration::from_secs(60);
/// The least time between the starts of two uploads that activities wait for. It bounds the requests to the store, and
/// the segments that a standby has to fetch one by one.
const AWAITED_INTERVAL: Duration = Duration::from_millis(100);
const CLOCK_POLL: Duration = Duration::from_secs(1);
const CHECKPOINT_POLL: Duration = Duration::from_millis(50);

/// What the partition leaders of a node upload with.
#[derive(Debug)]
struct Archiver {
    node: Arc<Node>,
    stores: Arc<ObjectStores>,
    frontiers: Arc<Frontiers>,
    forks: ForkDetector,
    requests: UploadRequests,
    /// Bounds the snapshots that are uploaded at once.
    snapshots: Semaphore,
}

pub(super) fn spawn(
    stores: &Arc<ObjectStores>,
    frontiers: &Arc<Frontiers>,
    forks: ForkDetector,
    tasks: &Supervisor,
) {
    let archiver = Arc::new(Archiver {
        node: Arc::clone(&stores.node),
        stores: Arc::clone(stores),
        frontiers: Arc::clone(frontiers),
        forks,
        requests: UploadRequests::new(&stores.node),
        snapshots: Semaphore::new(TRANSFERS_MAX),
    });
    tasks.spawn("backup requests", &archiver, |archiver, _| async move { archiver.requests.serve().await });
    for_each_open_hub(stores.node.hub_registry(), tasks, "backup archiver", move |hub| {
        run_hub(Arc::clone(&archiver), hub)
    });
}

async fn run_hub(archiver: Arc<Archiver>, hub: Arc<Hub>) {
    let uploads = archiver.requests.of_hub(&hub);
    let task_of = |partition| {
        let (signals, leader) = (
            hub.signals(partition)?,
            Leader {
                archiver: Arc::clone(&archiver),
                hub: Arc::clone(&hub),
                partition,
                answered: watch::Sender::default(),
                is_owner_checked: watch::Sender::default(),
                skews: watch::Sender::default(),
                uploads: Arc::clone(&uploads),
                exchanged: watch::Sender::default(),
            },
        );
        Some(move || leader.clone().run(signals.clone()))
    };
    let releaser = Releaser::new(&hub, (&archiver.stores, &archiver.frontiers), &uploads);
    tokio::select! {
        biased;
        () = for_each_leadership(&hub, task_of) => {}
        () = releaser.run() => {}
    }
}

/// A partition that this node leads.
#[derive(Clone)]
struct Leader {
    archiver: Arc<Archiver>,
    hub: Arc<Hub>,
    partition: PartitionId,
    /// The nodes that took part in the last exchange of marks.
    answered: watch::Sender<Vec<NodeId>>,
    /// Whether a check of the archive's ownership has passed in this leadership and configuration.
    is_owner_checked: watch::Sender<bool>,
    skews: watch::Sender<ObservedSkews>,
    /// Of all partitions of the hub.
    uploads: Arc<[Uploads]>,
    /// The last exchange of marks, once an activity has waited for this partition.
    exchanged: watch::Sender<Option<Stored>>,
}

impl Leader {
    /// Runs one archiver for each backup configuration.
    async fn run(self, mut signals: watch::Receiver<Signals>) {
        let mut unarchived_tails = JoinSet::new();
        while let Ok(Some(generation)) = signals.wait_for(|it| it.backup.is_some()).await.map(|it| it.backup)
        {
            let archiving = Box::pin(self.upload(generation, signals.clone()));
            tokio::select! {
                biased;
                _changed = signals.wait_for(|it| it.backup != Some(generation)) => {}
                () = archiving => {}
                () = Box::pin(self.report_regularly()) => {}
                () = Box::pin(self.watch_clock()) => {}
            }
            let is_owner_checked = *self.is_owner_checked.borrow();
            let former = Self { exchanged: watch::Sender::default(), ..self.clone() };
            unarchived_tails.spawn(former.finish_archive(generation, is_owner_checked));
            drop(tokio::time::timeout(UNARCHIVED_TAIL_WAIT, join_subtasks(&mut unarchived_tails)).await);
        }
    }

    /// Uploads the unarchived tail of the archive of `generation`, if any. If that fails, a replay reports the gap.
    async fn finish_archive(self, generation: u64, is_owner_checked: bool) {
        let upload = async {
            let unarchived_tail = self.hub.visit(self.partition, Partition::take_unarchived_tail).await?;
            let is_ours = |state: &Maintenance| state.config.generation == generation && is_owner_checked;
            let Some(unarchived_tail) =
                unarchived_tail.filter(|it| is_ours(&it.state) && it.state.progress.error.is_empty())
            else {
                return Ok::<_, OperationError>(());
            };
            let archive = self.archive(&unarchived_tail.state.config)?;
            let current = self.local_status().await?;
            let status = MaintenanceStatus { state: unarchived_tail.state.clone(), ..current };
            self.clock().copy(&archive, &status).await?;
            Ok(upload_unarchived_tail(
                &self,
                (&archive, self.partition.0),
                &unarchived_tail,
                writer::SEGMENT_BYTES,
            )
            .await?)
        };
        let why = match tokio::time::timeout(UNARCHIVED_TAIL_KEEP, Box::pin(upload)).await {
            Ok(Ok(())) => return,
            Ok(Err(why)) => why.to_string(),
            Err(_) => format!("no response within {UNARCHIVED_TAIL_KEEP:?}"),
        };
        let (hub, partition) = (self.hub.name(), self.partition.0);
        tracing::info!(hub, partition, why, "the former backup location lacks its last entries");
    }

    fn uploads(&self) -> &Uploads {
        &self.uploads[self.partition.0 as usize]
    }

    /// Runs a round, and reports its outcome once an activity has waited for this partition.
    async fn round(&self, uploader: &mut Uploader<'_, Self>) -> Option<(Archive, u64)> {
        let is_reported = self.uploads().is_in_use();
        if is_reported && self.uploads().take_head_due() {
            uploader.renew_head();
        }
        let snapshot = uploader.round().await;
        if is_reported {
            let stored = uploader.archived.zip(self.exchanged.borrow().clone());
            self.uploads().report(stored.map(|(upto, it)| Stored { upto, ..it }));
        }
        snapshot
    }

    async fn local_status(&self) -> Result<MaintenanceStatus, Unavailable> {
        self.hub.visit(self.partition, Partition::maintenance_status).await
    }

    /// A time no later than the oldest write that is not restorable. `inherited` was exposed when this leader began.
    fn exposed_since(
        &self,
        status: &MaintenanceStatus,
        inherited: Option<Timestamp>,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let omits_downtime =
            status.is_ahead_of(now) && inherited.is_some() && inherited == status.exposed_since();
        // Without a snapshot, the writes from before the archive began are not restorable either.
        let oldest =
            if omits_downtime || status.state.progress.snapshot == 0 { self.hub_created() } else { None };
        oldest.into_iter().chain(status.exposed_by_clock(now)).min()
    }

    fn clock(&self) -> ClockWatch<'_> {
        ClockWatch { node: &self.archiver.node, hub: &self.hub, partition: self.partition, seen: &self.skews }
    }

    /// Runs beside the uploads and the reports, which may hang.
    async fn watch_clock(&self) {
        loop {
            if let Ok(status) = self.local_status().await {
                drop(self.clock().replicate(&status).await);
            }
            tokio::time::sleep(CLOCK_POLL).await;
        }
    }

    /// Updates metrics and health independently of uploads, which may hang.
    async fn report_regularly(&self) {
        let (node, hub, partition) = (&self.archiver.node, self.hub.name(), self.partition.0);
        let (config, reporter) = (&node.config().backup, node.metrics().backups.reporter(hub));
        let mut feed = FeedReporter::of_archiver(self.partition);
        let mut inherited = None;
        loop {
            if let Ok(status) = self.local_status().await {
                let (now, inherited) =
                    (node.time().time_of_day(), *inherited.get_or_insert(status.exposed_since()));
                let problem = problem(hub, &status, &[], now, config.rpo_warning);
                if reporter.report(self.exposed_since(&status, inherited, now), problem.clone()) {
                    match &problem {
                        Some((code, cause)) => {
                            tracing::warn!(code = code.id, hub, partition, cause, "{}", code.title)
                        }
                        None => tracing::info!(hub, partition, "backup has caught up"),
                    }
                }
                feed.report(node, &self.hub, problem).await;
            }
            tokio::time::sleep(config.interval.min(Duration::from_secs(1))).await;
        }
    }

    async fn upload(&self, generation: u64, mut signals: watch::Receiver<Signals>) {
        self.is_owner_checked.send_replace(false);
        self.skews.send_modify(|it| it.last = None);
        let mut interval = self.archiver.node.config().backup.interval;
        // A link shortens the pause between uploads, but not that between checks of the archive.
        let mut uploader = Uploader::new(self, (self.partition, generation), interval, writer::SEGMENT_BYTES);
        if self.local_status().await.is_ok_and(|status| status.state.config.link.is_some()) {
            interval = interval.min(LINKED_INTERVAL);
        }
        // At most one. It runs beside the log upload, so that a long snapshot does not raise the RPO.
        let (mut snapshots, mut has_new_snapshot) = (JoinSet::new(), false);
        let (mut ticks, mut skews) = (tokio::time::interval(interval), self.skews.subscribe());
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let (mut demand, mut began) = (self.uploads().begin(), Duration::ZERO);
        loop {
            uploader.is_awaited = false;
            tokio::select! {
                biased;
                Some(ended) = snapshots.join_next() => {
                    (uploader.finished, has_new_snapshot) = (propagate_panic(ended), true);
                }
                // Restore points begin at the last partition's snapshot, which an idle partition's head must pass.
                _ = ticks.tick() => if std::mem::take(&mut has_new_snapshot) {
                    uploader.renew_head();
                },
                Ok(()) = signals.changed() => {}
                Ok(()) = skews.changed() => {}
                Ok(()) = demand.changed() => {
                    if self.uploads().is_demand_met() {
                        continue;
                    }
                    tokio::time::sleep((began + AWAITED_INTERVAL).saturating_sub(self.monotonic())).await;
                    uploader.is_awaited = true;
                }
            }
            began = self.monotonic();
            let answered = self.answered.borrow().clone();
            let contact = self.archiver.frontiers.new_contacts(&answered);
            let (snapshot, mut contacts) = join(Box::pin(self.round(&mut uploader)), contact).await;
            contacts.retain(|it| !self.answered.borrow().contains(it));
            // The store may lack a frontier that covers both that node's uploads and this one's.
            if !contacts.is_empty() {
                self.answered.send_modify(|it| it.extend(contacts));
                uploader.renew_head();
            }
            if let Some((archive, index)) = snapshot
                && snapshots.is_empty()
            {
                snapshots.spawn(self.clone().snapshot(archive, index));
            }
            let is_frozen = signals.borrow().is_frozen;
            if is_frozen && let Err(why) = self.archiver.forks.settle_fork(&self.hub, self.partition).await {
                tracing::debug!(hub = self.hub.name(), %why, "a fork is not settled yet");
            }
        }
    }

    async fn snapshot(self, archive: Archive, index: u64) -> Result<Snapshot, OperationError> {
        let (_permit, partition) = (self.archiver.snapshots.acquire().await, self.partition);
        loop {
            if let Some(rows) = self
                .hub
                .visit(partition, move |it| it.checkpointed_rows(index))
                .await?
                .map_err(Error::from)?
            {
                return Ok(off_runtime(async move || {
                    writer::snapshot(&archive, partition.0, rows, archive::objects::PAGE_BYTES).await
                })
                .await?);
            }
            tokio::time::sleep(CHECKPOINT_POLL).await;
        }
    }
}

/// What a restore would lack. A restore point needs every partition, so the one that is furthest behind decides.
fn exposure(status: &MaintenanceStatus, since: Timestamp, all: &[Option<MaintenanceStatus>]) -> String {
    let known = || all.iter().flatten().chain([status]);
    if known().any(|it| it.state.progress.snapshot == 0) {
        return "nothing is restorable yet from the current archive: its first snapshots are unfinished"
            .to_owned();
    }
    let since = known().filter_map(MaintenanceStatus::exposed_since).fold(since, Ord::min);
    let earlier = if all.is_empty() || all.contains(&None) { ", and possibly earlier ones," } else { "" };
    format!("writes since {}{earlier} are not restorable yet", archive::show_time(since))
}

/// The most serious thing that is wrong with a partition's backup. `all` has the hub's partitions, or is empty.
pub(super) fn problem(
    hub: &str,
    status: &MaintenanceStatus,
    all: &[Option<MaintenanceStatus>],
    now: Timestamp,
    rpo_warning: Duration,
) -> Option<(&'static Code, String)> {
    let progress = &status.state.progress;
    let late =
        status.exposed_by_clock(now).filter(|since| now.since(*since) > rpo_warning || status.has_open_gap());
    let late = late.map(|since| exposure(status, since, all));
    if let Some(error) = fork_error(hub, &status.state) {
        return Some((error.code(), error.to_string()));
    }
    // A linked hub steps down without an operator.
    if status.state.config.link.is_none()
        && status.state.freezes.iter().any(|reason| reason == FROZEN_SUPERSEDED)
    {
        return Some((&codes::HUB_SUPERSEDED, "its history names a later owner".to_owned()));
    }
    let cause = Some(progress.error.clone()).filter(|error| !error.is_empty()).or(late)?;
    let code = match (progress.is_forked, status.has_open_gap()) {
        (true, _) => &codes::BACKUP_FORKED,
        _ if cause.starts_with(codes::BACKUP_KEY.id) => {
            return Some((&codes::BACKUP_KEY, cause[codes::BACKUP_KEY.id.len()..].trim_start().to_owned()));
        }
        (false, true) => &codes::BACKUP_GAP,
        (false, false) => &codes::BACKUP_LAGGING,
    };
    Some((code, cause))
}

impl Host for Leader {
    fn now(&self) -> Timestamp {
        self.archiver.node.time().now()
    }

    fn monotonic(&self) -> Duration {
        self.archiver.node.platform().clock.monotonic()
    }

    fn archive(&self, config: &BackupConfig) -> Result<Archive, OperationError> {
        self.archiver.node.faults.check_archive(Some(self.hub.id().0))?;
        let (bucket, id) = (self.archiver.stores.bucket(&config.url)?, config.archive.clone());
        Ok(Archive::new(bucket, id, self.hub.lineage().0, self.hub.partitions()))
    }

    async fn retained(&self, bytes_max: usize) -> Result<(MaintenanceStatus, Vec<LogEntry>), Unavailable> {
        self.hub.visit(self.partition, move |it| (it.maintenance_status(), it.unarchived(bytes_max))).await
    }

    async fn read(&self, partition: PartitionId) -> Result<MaintenanceStatus, Unavailable> {
        self.hub.maintenance(partition).await
    }

    async fn propose(&self, operation: Operation) -> Result<Reply, Unavailable> {
        self.hub.submit_to_partition(self.partition, operation.into()).await
    }

    async fn freeze_if_stale(&self, url: &str) -> Result<(), OperationError> {
        self.archiver.forks.freeze_if_stale(self.hub.id(), url).await
    }

    async fn record_caveats(&self, archive: &Archive) -> Result<(), OperationError> {
        self.is_owner_checked.send_replace(true);
        // The round's status may precede the commit of a former leader's last entries.
        Box::pin(self.clock().upload(archive, &self.local_status().await?)).await
    }

    fn hub_created(&self) -> Option<Timestamp> {
        let layout = self.archiver.node.catalog().last_accepted_layout();
        layout.hubs.iter().find(|it| it.id == self.hub.id()).map(|it| it.created)
    }

    async fn exchange_marks(&self, archive: &Archive, mark: &Mark) -> Frontier {
        let (frontier, answered) =
            self.archiver.frontiers.exchange_marks(archive, self.partition.0, mark).await;
        self.answered.send_replace(answered);
        if self.uploads().is_in_use() {
            let (archive, mark) = (archive.id.clone(), mark.clone());
            self.exchanged.send_replace(Some(Stored {
                archive,
                upto: mark.upto,
                mark,
                frontier: frontier.clone(),
            }));
        }
        frontier
    }

    fn count(&self, bytes: u64, gaps: u64) {
        self.archiver.node.metrics().backups.count(self.hub.name(), bytes, gaps);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_partition_that_is_furthest_behind_decides_what_is_restorable() {
        let at = |second| Timestamp::new(second, 0);
        let status = |snapshot, second| {
            let mut status =
                MaintenanceStatus { pending_since: Some(at(second).into()), ..MaintenanceStatus::default() };
            status.state.progress.snapshot = snapshot;
            status
        };
        for (other, expected) in [
            (Some(status(0, 9)), "nothing is restorable"),
            (Some(status(1, 2)), "02Z are not"),
            (None, "05Z, and possibly earlier"),
        ] {
            let (_, cause) = problem("orders", &status(1, 5), &[other], at(9), Duration::ZERO).unwrap();
            assert!(cause.contains(expected), "{cause}");
        }
    }
}
