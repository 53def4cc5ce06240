//! Finds out that a copy of this cluster writes a hub's archive, and settles which of them continues.
//!
//! The hub freezes and stops its uploads, the catalog gives it a new archive, and the first record of that archive is
//! the verdict. Any partition leader can repeat each step. The rule is in [`archive::fork`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use archive::fork::{FoundSegment, Position};
use archive::history::{Cause, History, Record};
use archive::{Archive, writer};
use engine::catalog::backup::{BranchArchive, CutPoint};
use engine::catalog::{Command, HubView};
use engine::id::{HubId, PartitionId};
use engine::partition::maintenance::{FROZEN_SUPERSEDED, Maintenance, Operation, fork_reason};
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, join_all, try_join_all};
use node::{Hub, HubError};
use partition::core::Partition;
use partition::maintenance::MaintenanceStatus;
use procedures::OperationError;
use procedures::fork::{confirmed_mark, is_foreign, unrecorded_mark, unrecorded_segment};
use runtime::observe::codes;
use tokio::time::timeout;

use crate::backup::ObjectStores;

/// How long a partition without a leader delays the first uploads of the others.
const LEADER_WAIT: Duration = Duration::from_secs(5);

/// Lets the partition leaders of a node share their work on forks.
#[derive(Debug, Default)]
pub(in crate::backup) struct ForkChecks(Mutex<BTreeMap<String, Arc<CheckedHubs>>>);

/// The hubs that this process has compared with their archives in one location.
type CheckedHubs = tokio::sync::Mutex<BTreeSet<HubId>>;

impl ForkChecks {
    fn of(&self, url: &str) -> Arc<CheckedHubs> {
        Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(url.to_owned()).or_default())
    }
}

/// A partition, compared with its archive.
struct Comparison {
    archive: Archive,
    status: MaintenanceStatus,
    /// The newest segment, if another copy wrote it.
    foreign: Option<Position>,
}

fn has_lost(state: &Maintenance) -> bool {
    !state.is_contested() && state.freezes.iter().any(|it| it == FROZEN_SUPERSEDED)
}

/// The error of a partition that a fork has frozen, with the next step.
pub(in crate::backup) fn fork_error(hub: &str, state: &Maintenance) -> Option<OperationError> {
    let (shared, own) = (state.forked_from()?, &state.config.archive);
    let next = if !state.config.is_enabled() {
        "enable its backup again to see the next step".to_owned()
    } else if !has_lost(state) {
        format!("`outlast backup status {hub}` will show which copy continues")
    } else {
        let unlink = state.config.link.as_ref().map(|_| format!(", run `outlast link delete {hub}` here,"));
        format!(
            "stop this copy, or stop the other{} and take over with the backup (`outlast hub restore {hub} --replace`) \
             or with this copy's data (`outlast hub restore {hub} --archive {own} --replace`); to only read that \
             data, run `outlast hub restore {hub} --archive {own} --as {hub:.44}-copy`",
            unlink.unwrap_or_default()
        )
    };
    let why = format!("frozen, because another copy of this cluster writes archive {shared}; {next}");
    Some(OperationError::Coded(&codes::BACKUP_FORKED, why))
}

impl ObjectStores {
    /// Whether the hub has given way to a copy of this cluster.
    pub(in crate::backup) async fn has_lost_fork(&self, view: &HubView) -> bool {
        let Some(hub) = self.node.open_hub_of(view.id) else { return false };
        let status = timeout(LEADER_WAIT, hub.maintenance(PartitionId(0))).await;
        matches!(status, Ok(Ok(it)) if it.state.forked_from().is_some() && has_lost(&it.state))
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
        let (bucket, id) = (self.bucket(url)?, status.state.config.archive.clone());
        let archive = Archive::new(bucket, id, hub.lineage().0, hub.partitions());
        let mut foreign = None;
        if let Some(segment) = unrecorded_segment(&archive, partition.0, &status).await? {
            status = hub.maintenance(partition).await?;
            if status.state.config.archive != archive.id || !status.state.is_archiving() {
                return Ok(None);
            }
            let local =
                hub.visit(partition, |it| (it.maintenance_status(), it.unarchived(writer::SEGMENT_BYTES)));
            let local = local.await.ok();
            foreign = is_foreign(&segment, &status, local.as_ref()).then(|| segment.position());
            let local = local.filter(|it| it.0.state.config == status.state.config);
            if let Some(mark) = local.and_then(|it| unrecorded_mark(&segment, &it)) {
                self.note_mark(&archive, partition.0, &mark);
            }
        }
        self.note_mark(&archive, partition.0, &confirmed_mark(&status));
        Ok(Some(Comparison { archive, status, foreign }))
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
                .for_each(|it| self.recall_mark(archive, it));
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
            let checked = self.fork_checks.of(url);
            let mut checked = checked.lock().await;
            if checked.contains(&own) {
                return Ok(());
            }
            let (layout, mut hubs) = (self.node.catalog().cached(), self.node.open_hub_list());
            let is_elsewhere = |id: HubId| layout.hubs.iter().any(|it| it.id == id && it.backup.url != url);
            hubs.retain(|it| it.id() == own || !(checked.contains(&it.id()) || is_elsewhere(it.id())));
            let comparisons: Vec<_> = hubs.iter().map(|hub| self.compare_available(hub, url)).collect();
            let (outcomes, mut compared) = (join_all(comparisons).await, Vec::new());
            for (hub, outcome) in hubs.iter().zip(outcomes) {
                match outcome {
                    Ok(all) => compared.push((all.iter().any(|it| it.foreign.is_some()), hub, all)),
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
            checked.extend(compared.iter().map(|it| it.1.id()));
            Ok(())
        })
    }

    /// If a fork has frozen this local partition, moves its hub to a new archive, and thaws it or fences it.
    pub(in crate::backup) fn settle_fork<'a>(
        &'a self,
        hub: &'a Hub,
        partition: PartitionId,
    ) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let state = hub.visit(partition, Partition::maintenance_status).await?.state;
            let Some(shared) = state.forked_from().filter(|_| !has_lost(&state)) else { return Ok(()) };
            let turn = self.fork_checks.of(&state.config.url);
            let _turn = turn.lock().await;
            if hub.maintenance(partition).await?.state != state {
                return Ok(());
            }
            if state.is_contested() {
                hub.maintain_all(&Operation::Freeze(fork_reason(shared))).await?;
                let branch =
                    BranchArchive { hub: hub.id().0, archive: shared.to_owned(), nonce: self.nonce() };
                // It is refused if another leader was first, and until all nodes are upgraded.
                self.node.catalog().commit_step(Command::BranchArchive(branch), None).await?;
                self.node.catalog().announce_change();
                // The new configuration restarts the caller, which then applies the verdict.
                return self.publish_hub(hub.name()).await.map(drop);
            }
            let (view, _) = self.node.current_hub(hub.name()).await?;
            if view.id != hub.id() {
                return Err(HubError::Deleted(view.name).into());
            }
            let histories = self.histories(&view.backup.url, &view.name).await?;
            let Some(history) = histories.of_archive(&view.backup.archive) else { return Ok(()) };
            let has_won = history.head().archive == view.backup.archive
                && history.owners().any(|it| it.cause() == Cause::Forked && it.parent == shared);
            // A partition that still has the shared archive must not resume its uploads.
            hub.maintain_all(&Operation::Configure(view.backup)).await?;
            let verdict = match has_won {
                true => Operation::Thaw(fork_reason(shared)),
                false => Operation::Freeze(FROZEN_SUPERSEDED.to_owned()),
            };
            Ok(hub.maintain_all(&verdict).await?)
        })
    }

    /// Turns the first record of a branch into the verdict. It counts only once it is saved.
    pub(super) async fn judge_fork(
        &self,
        view: &HubView,
        history: &History,
        mut record: Record,
    ) -> Result<Record, OperationError> {
        let (_, hub) = self.node.current_hub(&view.name).await?;
        let statuses = hub.maintenance_of_all().await?;
        record.set_cause(Cause::Abandoned);
        // A partition that has left the shared archive no longer knows how much of its log that holds.
        let branch_point = |state: &Maintenance| match state.is_contested() {
            true => CutPoint { snapshot: state.progress.snapshot, index: state.progress.upto },
            false => CutPoint::default(),
        };
        (record.parent, record.cut_at) = (view.backup.parent.clone(), None);
        (record.cut, record.last_commands) =
            statuses.iter().map(|it| (branch_point(&it.state), it.last_command)).unzip();
        if !statuses.iter().all(|it| it.state.is_contested()) {
            return Ok(record);
        }
        let partitions = hub.partition_ids().zip(statuses);
        let comparisons: Vec<_> =
            partitions.map(|(it, status)| self.compare((&*hub, it), &view.backup.url, status)).collect();
        let compared: Option<Vec<Comparison>> = try_join_all(comparisons).await?.into_iter().collect();
        let Some(compared) = compared else { return Ok(record) };
        let (shared, foreign) = (&compared[0].archive, Vec::from_iter(compared.iter().map(|it| it.foreign)));
        for Comparison { status, foreign, .. } in &compared {
            let progress = &status.state.progress;
            let upto = if progress.run == 0 { 0 } else { progress.upto };
            record
                .positions
                .push(Position { upto, next: status.pending_since.filter(|_| foreign.is_none()) });
        }
        let Some(divergence) = divergence(&compared).await? else { return Ok(record) };
        if history.survives_fork(&shared.id, &foreign) {
            writer::mark_forked(shared, divergence).await?;
            record.set_cause(Cause::Forked);
            record.positions.clear();
        }
        Ok(record)
    }
}

/// When an archive began to hold another copy's commands in place of this one's. `None` if no segment is foreign.
async fn divergence(compared: &[Comparison]) -> Result<Option<Timestamp>, archive::Error> {
    let mut times = Vec::new();
    for (partition, Comparison { archive, status, foreign }) in (0..).zip(compared) {
        if foreign.is_some() {
            let progress = &status.state.progress;
            let first = FoundSegment::read(archive, partition, progress.upto + 1).await?;
            times.push(first.and_then(|it| it.position().next).unwrap_or(progress.at));
            times.extend(status.pending_since);
        }
    }
    Ok(times.into_iter().map(Timestamp::from).min())
}
