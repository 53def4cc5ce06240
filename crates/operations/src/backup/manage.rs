//! Enables and disables backup, reports its status, and waits until a hub is restorable.

use std::collections::BTreeSet;
use std::time::Duration;

use archive::{Cut, Error, Timeline};
use engine::catalog::backup::{KEEP_DAYS_MAX, SetBackup};
use engine::catalog::{Command, HubView};
use engine::partition::maintenance::{Barrier, Operation};
use futures_util::future::{BoxFuture, join_all};
use node::catalog::access::audited;
use node::{Hub, Node};
use partition::maintenance::MaintenanceStatus;
use procedures::OperationError;
use runtime::observe::codes::{self, Code};

use super::{BackupService, Location, ObjectStores, archiver, require_edition};

const BARRIER_POLL: Duration = Duration::from_millis(100);
/// How long a status request waits for a partition's leader.
const STATUS_WAIT: Duration = Duration::from_secs(3);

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

impl ObjectStores {
    /// Validates a location, probes it, and builds the catalog command. An empty `hub` means the cluster default.
    pub fn prepare_enable<'a>(
        &'a self,
        hub: &'a str,
        url: &'a str,
        keep_days: u32,
    ) -> BoxFuture<'a, Result<SetBackup, OperationError>> {
        Box::pin(async move {
            require_edition(&self.node).await?;
            let (location, platform) = (url.parse::<Location>()?, self.node.platform());
            if !(1..=KEEP_DAYS_MAX).contains(&keep_days) {
                return Err(OperationError::Location(format!(
                    "the retention period must be 1 to {KEEP_DAYS_MAX} days"
                )));
            }
            self.check_not_rehearsed(location.url()).await?;
            let bucket = self.bucket(location.url())?;
            if let Some(directory) = location.directory()
                && std::path::absolute(&self.node.config().node.data_dir)
                    .is_ok_and(|data| directory.starts_with(data))
            {
                return Err(OperationError::Location(
                    "a backup inside the data directory would be lost with it".to_owned(),
                ));
            }
            let connection = self.client(location.url())?;
            connection.check_settings()?;
            // A location that is in use and looks new is not mounted.
            if self.hubs_backed_up_to(location.url()).await?.is_empty() {
                connection.initialize().await?;
            }
            Box::pin(self.check_store(location.url())).await?;
            bucket.probe(platform.entropy.next_u64()).await?;
            connection.current_key().await?;
            Ok(SetBackup {
                hub: hub.to_owned(),
                url: location.url().to_owned(),
                keep_days,
                nonce: self.nonce(),
            })
        })
    }
}

/// Commits a command from [`ObjectStores::prepare_enable`], or one with an empty URL, which disables backup.
pub fn set_backup<'a>(
    stores: &'a ObjectStores,
    command: SetBackup,
    by: &'a str,
) -> BoxFuture<'a, Result<(), OperationError>> {
    Box::pin(async move {
        let hub = command.hub.clone();
        let command = Command::SetBackup(SetBackup { nonce: stores.nonce(), ..command });
        stores.node.catalog().change_hub(&hub, audited(by, command)).await?;
        if !hub.is_empty()
            && let Err(why) = stores.publish_hub(&hub).await
        {
            tracing::debug!(hub, %why, "the catalog leader will configure the partitions");
        }
        Ok(())
    })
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
            Some(status.exposed_since().map_or(Duration::ZERO, |since| node.now().since(since)))
        };
        let rpo =
            partitions.iter().try_fold(Duration::ZERO, |worst, status| Some(worst.max(rpo_of(status)?)));
        let freezes = partitions.iter().flatten().flat_map(|status| status.state.freezes.clone()).collect();
        let problems = (0..).zip(&partitions).filter_map(|(partition, status): (u32, _)| match status {
            Some(status) => archiver::problem(status, node.now(), node.config().backup.rpo_warning),
            None => Some((&codes::UNAVAILABLE, format!("partition {partition} has no leader"))),
        });
        let problem = problems.max_by_key(|(code, _)| code.weight == codes::Weight::Error);
        Ok(HubBackup { view, partitions, rpo, freezes, problem })
    })
}

impl BackupService {
    /// Returns once everything acknowledged before the call is restorable from the store alone.
    pub fn create<'a>(
        &'a self,
        name: &'a str,
        barrier: Barrier,
    ) -> BoxFuture<'a, Result<Cut, OperationError>> {
        Box::pin(async move {
            let (view, hub) = self.node.current_hub(name).await?;
            let archive = self.stores.archive_of(&view)?;
            if !self.stores.publish_hub(name).await? {
                return Err(OperationError::RestoreRefused(format!(
                    "backup of {name:?} starts when it is thawed: run `outlast hub thaw {name}`"
                )));
            }
            let acknowledged = archive_barrier(&view, &hub, barrier).await?;
            // Those entries and the snapshots may depend on later entries of other partitions, which a second barrier covers.
            archive_barrier(&view, &hub, Barrier::default()).await?;
            self.stores.publish_catalog(Some(&view.backup.url)).await?;
            let cut = Timeline::load(&archive).await?.cut(None).await?;
            match cut.points.iter().zip(acknowledged).position(|(point, index)| point.index < index) {
                Some(partition) => Err(Error::Inconsistent(format!(
                    "the store lacks entries that partition {partition} has uploaded"
                ))
                .into()),
                None => Ok(cut),
            }
        })
    }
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
            if state.config.archive != view.backup.archive || hub.dispatch().is_closed() {
                return Err(OperationError::RestoreRefused(format!(
                    "task hub {:?} or its backup was changed meanwhile; repeat the command",
                    view.name
                )));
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
