//! Reports the status of a backup, and waits until a hub is restorable.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::Duration;

use archive::chain::{self, Chain};
use archive::{Archive, Error, Timeline, skews};
use engine::catalog::HubView;
use engine::partition::maintenance::{Barrier, Operation};
use futures_util::future::{BoxFuture, join_all, try_join_all};
use node::{Hub, Node};
use partition::maintenance::MaintenanceStatus;
use procedures::OperationError;
use runtime::observe::codes::{self, Code};

use super::history::fork_error;
use super::repair::StoreIdentity;
use super::{BackupService, archiver, report};

const BARRIER_POLL: Duration = Duration::from_millis(100);
/// The pauses before further barriers, until the slowest log time has passed the newest write and snapshot.
const CLOCK_PAUSES: [Duration; 3] = [Duration::ZERO, Duration::from_millis(250), skews::TOLERANCE];
const CLOCKS_DIFFER: &str = "A restore without --at has every write acknowledged so far, but --at with this time may \
    lack some or be refused. The usual cause is a clock change, after which the partitions' log times differ.";
/// How long a status request waits for a partition's leader.
const STATUS_WAIT: Duration = Duration::from_secs(3);
/// Status matters most while the store is down, so it waits only briefly for it.
pub(super) const STORE_WAIT: Duration = Duration::from_secs(2);

/// A hub's backup as its partition leaders report it. It needs no access to the store.
#[derive(Debug)]
pub struct HubBackup {
    /// The hub, with its backup configuration.
    pub view: HubView,
    /// By partition; `None` if no leader answered.
    pub partitions: Vec<Option<MaintenanceStatus>>,
    /// Age of the oldest acknowledged write that is not restorable. `None` if that is unknown, or nothing is restorable.
    pub rpo: Option<Duration>,
    /// The freeze reasons of all partitions.
    pub freezes: BTreeSet<String>,
    /// What an operator must fix, and its cause.
    pub problem: Option<(&'static Code, String)>,
}

/// The current RPO, freezes and problems of a hub.
pub fn status<'a>(node: &'a Node, name: &'a str) -> BoxFuture<'a, Result<HubBackup, OperationError>> {
    Box::pin(async move {
        let (view, hub) = node.current_hub(name).await?;
        let requests = hub
            .partition_ids()
            .map(|partition| tokio::time::timeout(STATUS_WAIT, hub.maintenance(partition)));
        let partitions: Vec<_> =
            join_all(requests).await.into_iter().map(|status| status.ok()?.ok()).collect();
        let rpo_of = |status: &Option<MaintenanceStatus>| {
            let status = status.as_ref().filter(|it| {
                it.state.config.archive == view.backup.archive && it.state.progress.snapshot > 0
            })?;
            let now = node.time_of_day();
            match status.exposed_by_clock(now) {
                Some(since) => (!status.is_ahead_of(now)).then(|| now.since(since)),
                None => Some(Duration::ZERO),
            }
        };
        let rpo =
            partitions.iter().try_fold(Duration::ZERO, |worst, status| Some(worst.max(rpo_of(status)?)));
        let freezes = partitions.iter().flatten().flat_map(|status| status.state.freezes.clone()).collect();
        let problems = (0..).zip(&partitions).filter_map(|(partition, status): (u32, _)| match status {
            Some(status) => archiver::problem(
                name,
                status,
                &partitions,
                node.time_of_day(),
                node.config().backup.rpo_warning,
            ),
            None => Some((&codes::UNAVAILABLE, format!("partition {partition} has no leader"))),
        });
        let problem = problems.max_by_key(|(code, _)| code.weight == codes::Weight::Error);
        // An idle hub has nothing to upload, but that does not make its failing store restorable.
        let is_failing = partitions.iter().flatten().any(|it| !it.state.progress.error.is_empty());
        let rpo = rpo.filter(|rpo| !(is_failing && rpo.is_zero()));
        Ok(HubBackup { view, partitions, rpo, freezes, problem })
    })
}

impl BackupService {
    /// The [`status`], checked against the store. If that is too slow, the leaders' own last checks stand.
    pub(super) async fn confirmed_status(&self, name: &str) -> Result<HubBackup, OperationError> {
        let (mut status, now) = (status(&self.node, name).await?, self.node.platform().clock.monotonic());
        let confirmed = || self.confirmed.lock().unwrap_or_else(PoisonError::into_inner);
        confirmed().retain(|_, until| now < *until);
        let archive = status.view.backup.archive.clone();
        if status.rpo.is_none() || confirmed().contains_key(&archive) {
            return Ok(status);
        }
        let checked = tokio::time::timeout(STORE_WAIT, Box::pin(self.check_chains(&status))).await;
        match checked {
            Ok(Ok(Chain::Unbroken)) | Err(_) => {
                confirmed().insert(archive, now + self.node.config().backup.interval);
            }
            Ok(Ok(Chain::Unknown)) if status.problem.is_some() => {}
            Ok(Ok(Chain::Unknown)) => status.rpo = None,
            Ok(Err(error)) => {
                let is_lost = error.code() == &codes::BACKUP_DAMAGED;
                status.rpo = status.rpo.filter(|rpo| !is_lost && !rpo.is_zero());
                status.problem.get_or_insert((error.code(), error.to_string()));
            }
        }
        Ok(status)
    }

    async fn check_chains(&self, status: &HubBackup) -> Result<Chain, OperationError> {
        let archive = self.stores.archive_of(&status.view)?;
        archive.bucket.open(&archive.id).await?;
        let checks: Vec<_> = (0..)
            .zip(status.partitions.iter().flatten())
            .map(|(partition, it)| chain::check(&archive, partition, &it.state.progress))
            .collect();
        Ok(if try_join_all(checks).await?.contains(&Chain::Unknown) {
            Chain::Unknown
        } else {
            Chain::Unbroken
        })
    }

    /// Returns a restore point whose time selects everything acknowledged before the call, from the store alone.
    pub fn create<'a>(
        &'a self,
        name: &'a str,
        barrier: Barrier,
    ) -> BoxFuture<'a, Result<api::RestorePoint, OperationError>> {
        Box::pin(async move {
            let Flushed { url, archive, acknowledged } = self.flush(name, barrier).await?;
            let mut pauses = CLOCK_PAUSES.into_iter();
            loop {
                let mut timeline = Timeline::load(&archive).await?;
                let cut = timeline.cut(None).await?;
                let mut indexes = cut.points.iter().zip(&acknowledged);
                if let Some(partition) = indexes.position(|(point, index)| point.index < *index) {
                    let why = format!("the store lacks entries that partition {partition} has uploaded");
                    return Err(Error::Inconsistent(why).into());
                }
                let point = report::cut(name, &url, &archive.id, &cut);
                if timeline.contains_at(cut.at, &acknowledged).await? {
                    return Ok(point);
                }
                let Some(pause) = pauses.next() else {
                    return Ok(api::RestorePoint { warnings: vec![CLOCKS_DIFFER.to_owned()], ..point });
                };
                tokio::time::sleep(pause).await;
                if self.flush(name, Barrier::default()).await?.archive.id != archive.id {
                    return Err(changed_meanwhile(name));
                }
            }
        })
    }

    /// Uploads everything acknowledged before the call, together with what a restore of it needs.
    pub(super) fn flush<'a>(
        &'a self,
        name: &'a str,
        barrier: Barrier,
    ) -> BoxFuture<'a, Result<Flushed, OperationError>> {
        Box::pin(async move {
            let (view, hub) = self.node.current_hub(name).await?;
            let archive = self.stores.archive_of(&view)?;
            self.stores.repair_descriptor(&view, StoreIdentity::Observed).await.map_err(
                |error| match error {
                    OperationError::Archive(Error::Unavailable(why)) => {
                        Error::Unavailable(name_hub(&why, name)).into()
                    }
                    other => other,
                },
            )?;
            if !self.stores.publish_hub(name).await? {
                return Err(OperationError::RestoreRefused(format!(
                    "backup of {name:?} starts when it is thawed: run `outlast hub thaw {name}`"
                )));
            }
            self.stores.client(&view.backup.url)?.repair_keys(&archive.id).await?;
            let acknowledged = archive_barrier(&view, &hub, barrier).await?;
            // Those entries and the snapshots may depend on later entries of other partitions, which a second barrier covers.
            archive_barrier(&view, &hub, Barrier::default()).await?;
            // Its data is uploaded, but a restore of the hub would read the other copy's.
            if let Some(error) =
                hub.maintenance_of_all().await?.iter().find_map(|it| fork_error(name, &it.state))
            {
                return Err(error);
            }
            self.stores.publish_catalog(Some(&view.backup.url)).await?;
            self.stores.save_marks_everywhere().await;
            Ok(Flushed { url: view.backup.url, archive, acknowledged })
        })
    }
}

/// What [`BackupService::flush`] has uploaded.
pub(super) struct Flushed {
    url: String,
    archive: Archive,
    /// By partition, an index beyond every write that was acknowledged before the call.
    acknowledged: Vec<u64>,
}

fn changed_meanwhile(hub: &str) -> OperationError {
    OperationError::RestoreRefused(format!(
        "task hub {hub:?} or its backup was changed meanwhile; repeat the command"
    ))
}

/// Completes the remedy in a store's error, which does not know the hub.
pub(super) fn name_hub(error: &str, hub: &str) -> String {
    error.replace("backup create HUB ", &format!("backup create {hub} "))
}

/// Commits a barrier in every partition and waits until each is archived with a snapshot. Returns their indexes.
pub(super) async fn archive_barrier(
    view: &HubView,
    hub: &Hub,
    barrier: Barrier,
) -> Result<Vec<u64>, OperationError> {
    hub.maintain_all(&Operation::Barrier(barrier)).await?;
    let barriers: Vec<u64> = hub.maintenance_of_all().await?.iter().map(|it| it.state.barrier).collect();
    for (partition, &index) in hub.partition_ids().zip(&barriers) {
        loop {
            let state = hub.maintenance(partition).await?.state;
            let progress = &state.progress;
            if let Some(error) = fork_error(&view.name, &state)
                && (state.is_contested() || state.config.archive != view.backup.archive)
            {
                return Err(error);
            }
            if state.config.archive != view.backup.archive || hub.dispatch().is_closed() {
                return Err(changed_meanwhile(&view.name));
            }
            if state.closed_archive == view.backup.archive {
                return Err(OperationError::RestoreRefused(format!(
                    "backup of {}/{partition} resumes when its recovery ends; see `outlast recovery list`",
                    view.name
                )));
            }
            if progress.upto >= index
                && progress.snapshot >= progress.run.max(state.snapshot_wanted.min(index))
            {
                break;
            }
            if let Some(error) = OperationError::recorded(&progress.error)
                .filter(|_| progress.is_forked || progress.failed_barrier >= index)
            {
                return Err(error);
            }
            tokio::time::sleep(BARRIER_POLL).await;
        }
    }
    Ok(barriers)
}
