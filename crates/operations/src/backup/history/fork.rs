//! Finds out that a copy of this cluster writes a hub's archive.
//!
//! The hub freezes and stops its uploads, and the catalog gives it an abandoned archive for its own data. Any partition
//! leader can repeat each step. Only an operator's thaw makes the hub an owner again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use archive::{Archive, writer};
use engine::catalog::backup::{BranchArchive, CutPoint};
use engine::catalog::{Command, HubView};
use engine::id::{HubId, PartitionId};
use engine::partition::maintenance::{Maintenance, Operation, fork_reason};
use futures_util::future::{BoxFuture, join_all, try_join_all};
use node::{Hub, Node};
use partition::core::Partition;
use partition::maintenance::MaintenanceStatus;
use procedures::OperationError;
use procedures::fork::{confirmed_mark, is_foreign, unrecorded_mark, unrecorded_segment};
use runtime::observe::codes;
use tokio::time::timeout;

use crate::backup::ObjectStores;
use crate::backup::frontiers::Frontiers;
use crate::backup::publish::Publisher;

/// How long a partition without a leader delays the first uploads of the others.
const LEADER_WAIT: Duration = Duration::from_secs(5);

/// Lets the partition leaders of a node share their work on forks.
#[derive(Debug)]
pub(in crate::backup) struct ForkDetector {
    node: Arc<Node>,
    stores: Arc<ObjectStores>,
    frontiers: Arc<Frontiers>,
    publisher: Publisher,
    /// By location.
    checked: Mutex<BTreeMap<String, Arc<CheckedHubs>>>,
}

/// The hubs that this process has compared with their archives in one location.
type CheckedHubs = tokio::sync::Mutex<BTreeSet<HubId>>;

/// A partition, compared with its archive.
struct Comparison {
    archive: Archive,
    /// Whether another copy wrote its newest segment.
    is_foreign: bool,
}

/// The error of a partition that a fork has frozen, with the next step.
pub(in crate::backup) fn fork_error(hub: &str, state: &Maintenance) -> Option<OperationError> {
    let (shared, own) = (state.forked_from()?, &state.config.archive);
    let next = if state.is_contested() {
        format!("`outlast backup status {hub}` will show the next step")
    } else {
        format!(
            "stop this copy, or stop the other and continue here with this copy's data (`outlast hub thaw {hub}`) or \
             with the other's (`outlast hub restore {hub} --replace`); to only read this copy's data, run \
             `outlast hub restore {hub} --archive {own} --as {hub:.44}-copy`"
        )
    };
    let why = format!("frozen, because another copy of this cluster writes archive {shared}; {next}");
    Some(OperationError::Coded(&codes::BACKUP_FORKED, why))
}

impl ForkDetector {
    pub(in crate::backup) fn new(frontiers: Arc<Frontiers>, publisher: Publisher) -> Self {
        let (node, stores) = (Arc::clone(&publisher.node), Arc::clone(&publisher.stores));
        Self { node, stores, frontiers, publisher, checked: Mutex::default() }
    }

    fn checked_in(&self, url: &str) -> Arc<CheckedHubs> {
        Arc::clone(
            self.checked.lock().unwrap_or_else(PoisonError::into_inner).entry(url.to_owned()).or_default(),
        )
    }

    /// `None` if the partition does not upload to `url`. It also gives a restarted node its first marks.
    async fn compare(
        &self,
        (hub, partition): (&Hub, PartitionId),
        url: &str,
        mut status: MaintenanceStatus,
    ) -> Result<Option<Comparison>, OperationError> {
        if status.state.config.url != url || !status.state.is_archiving() {
            return Ok(None);
        }
        let (bucket, id) = (self.stores.bucket(url)?, status.state.config.archive.clone());
        let archive = Archive::new(bucket, id, hub.lineage().0, hub.partitions());
        let mut foreign = false;
        if let Some(segment) = unrecorded_segment(&archive, partition.0, &status).await? {
            status = hub.maintenance(partition).await?;
            if status.state.config.archive != archive.id || !status.state.is_archiving() {
                return Ok(None);
            }
            let local =
                hub.visit(partition, |it| (it.maintenance_status(), it.unarchived(writer::SEGMENT_BYTES)));
            let local = local.await.ok();
            foreign = is_foreign(&segment, &status, local.as_ref());
            let local = local.filter(|it| it.0.state.config == status.state.config);
            if let Some(mark) = local.and_then(|it| unrecorded_mark(&segment, &it)) {
                self.frontiers.note_mark(&archive, partition.0, &mark);
            }
        }
        self.frontiers.note_mark(&archive, partition.0, &confirmed_mark(&status));
        Ok(Some(Comparison { archive, is_foreign: foreign }))
    }

    /// Compares the partitions that have a leader and still upload.
    async fn compare_available(&self, hub: &Hub, url: &str) -> Result<Vec<Comparison>, OperationError> {
        let compare = |partition| async move {
            match timeout(LEADER_WAIT, hub.maintenance(partition)).await {
                Ok(Ok(status)) if !status.state.is_contested() => {
                    self.compare((hub, partition), url, status).await
                }
                _ => Ok(None),
            }
        };
        let comparisons: Vec<_> = hub.partition_ids().map(compare).collect();
        let compared: Vec<Option<Comparison>> = try_join_all(comparisons).await?;
        if let Some(Comparison { archive, .. }) = compared.iter().flatten().next() {
            (0..compared.len())
                .filter(|it| compared[*it].is_none())
                .for_each(|it| self.frontiers.recall_mark(archive, it));
        }
        Ok(compared.into_iter().flatten().collect())
    }

    /// Before this process first uploads for `own`: freezes the hubs of a location if one is older than its archive.
    ///
    /// Otherwise an old disk would take the partitions and hubs that have been idle from the running cluster.
    pub(in crate::backup) fn freeze_if_stale<'a>(
        &'a self,
        own: HubId,
        url: &'a str,
    ) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let checked = self.checked_in(url);
            let mut checked = checked.lock().await;
            if checked.contains(&own) {
                return Ok(());
            }
            let (layout, mut hubs) = (self.node.catalog().cached(), self.node.hub_registry().list());
            let is_elsewhere = |id: HubId| layout.hubs.iter().any(|it| it.id == id && it.backup.url != url);
            hubs.retain(|it| it.id() == own || !(checked.contains(&it.id()) || is_elsewhere(it.id())));
            let comparisons: Vec<_> = hubs.iter().map(|hub| self.compare_available(hub, url)).collect();
            let (outcomes, mut compared) = (join_all(comparisons).await, Vec::new());
            for (hub, outcome) in hubs.iter().zip(outcomes) {
                match outcome {
                    Ok(all) => compared.push((all.iter().any(|it| it.is_foreign), hub, all)),
                    Err(error) if hub.id() == own => return Err(error),
                    // One unreadable archive must not stop the others.
                    Err(_) => {}
                }
            }
            // The evidence comes last, so that another node or attempt still finds it until all are frozen.
            compared.sort_by_key(|it| it.0);
            if compared.last().is_some_and(|it| it.0) && !archive::mutants::active("only-claims-fence") {
                for (_, hub, all) in &compared {
                    if let Some(first) = all.first() {
                        hub.maintain_all(&Operation::Freeze(fork_reason(&first.archive.id))).await?;
                    }
                }
            }
            checked.retain(|id| self.node.hub_registry().open_or_closed(*id).is_some());
            checked.extend(compared.iter().map(|it| it.1.id()));
            Ok(())
        })
    }

    /// If a fork has frozen this local partition, moves its hub to an archive of its own.
    pub(in crate::backup) fn settle_fork<'a>(
        &'a self,
        hub: &'a Hub,
        partition: PartitionId,
    ) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let state = hub.visit(partition, Partition::maintenance_status).await?.state;
            if !state.is_contested() {
                return Ok(());
            }
            let turn = self.checked_in(&state.config.url);
            let _turn = turn.lock().await;
            if hub.maintenance(partition).await?.state != state {
                return Ok(());
            }
            let archive = state.config.archive;
            hub.maintain_all(&Operation::Freeze(fork_reason(&archive))).await?;
            let branch_point = |it: &MaintenanceStatus| {
                (
                    CutPoint { snapshot: it.state.progress.snapshot, index: it.state.progress.upto },
                    it.last_command,
                )
            };
            let (cut, last_commands) = hub.maintenance_of_all().await?.iter().map(branch_point).unzip();
            let branch =
                BranchArchive { hub: hub.id().0, archive, nonce: self.stores.nonce(), cut, last_commands };
            // It is refused if another leader was first, and until all nodes are upgraded.
            self.node.catalog().commit_step(Command::BranchArchive(branch), None).await?;
            self.node.catalog().announce_change();
            self.publisher.publish_hub(hub.name()).await.map(drop)
        })
    }
}

/// Whether the hub has left its archive to a copy of this cluster.
pub(in crate::backup) async fn has_lost_fork(node: &Node, view: &HubView) -> bool {
    let Some(hub) = node.hub_registry().by_id(view.id) else { return false };
    let status = timeout(LEADER_WAIT, hub.maintenance(PartitionId(0))).await;
    matches!(status, Ok(Ok(it)) if it.state.forked_from().is_some() && !it.state.is_contested())
}
