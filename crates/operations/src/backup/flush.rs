//! Uploads a hub's pending writes, and waits until they are restorable.

use std::sync::Arc;
use std::time::Duration;

use archive::{Archive, Error, Timeline, skews};
use engine::catalog::HubView;
use engine::partition::maintenance::{Barrier, Operation};
use futures_util::future::BoxFuture;
use node::{Hub, Node};
use procedures::OperationError;

use super::frontiers::Frontiers;
use super::history::fork_error;
use super::publish::Publisher;
use super::repair::StoreIdentity;
use super::{ObjectStores, report};

const BARRIER_POLL: Duration = Duration::from_millis(100);
/// The pauses before further barriers, until the slowest log time has passed the newest write and snapshot.
const CLOCK_PAUSES: [Duration; 3] = [Duration::ZERO, Duration::from_millis(250), skews::TOLERANCE];
const CLOCKS_DIFFER: &str = "A restore without --at has every write acknowledged so far, but --at with this time may \
    lack some or be refused. The usual cause is a clock change, after which the partitions' log times differ.";

/// Brings backups up to date at once: on request, before a restore, and before the node stops.
#[derive(Debug, Clone)]
pub struct Flusher {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) frontiers: Arc<Frontiers>,
    pub(super) publisher: Publisher,
}

impl Flusher {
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
            let (view, hub) = self.node.hubs().current(name).await?;
            let archive = self.stores.archive_of(&view)?;
            self.publisher.repair_descriptor(&view, StoreIdentity::Observed).await.map_err(|error| {
                match error {
                    OperationError::Archive(Error::WrongStore { why, remedy }) => {
                        Error::WrongStore { why, remedy: name_hub(&remedy, name) }.into()
                    }
                    other => other,
                }
            })?;
            if !self.publisher.publish_hub(name).await? {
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
            self.publisher.publish_catalog(Some(&view.backup.url)).await?;
            self.frontiers.save_marks_everywhere().await;
            Ok(Flushed { url: view.backup.url, archive, acknowledged })
        })
    }
}

/// What [`Flusher::flush`] has uploaded.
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
