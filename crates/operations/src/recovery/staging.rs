//! Gathers a partition's sources on its founder, and builds its table with `archive::stage::recovery`.
//!
//! The table gets the name under which the node opens it only when it is complete and closed. A repeated task
//! therefore never writes to a file that is already a replica.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use archive::Error;
use archive::stage::recovery::{self, SealedLog};
use archive::stage::{Meter, Source, StagedTable};
use engine::catalog::HubView;
use engine::catalog::recovery::{AdoptedTable, CursorReport, PartitionRecovery, RecoveryJob};
use engine::id::{HubId, Lineage, LogId, NodeId, PartitionId};
use futures_util::future::try_join_all;
use node::Node;
use peers::node_calls::{NodeCall, Service};
use prost::Message;
use storage::tables::snapshot;
use tokio::time::timeout;

use super::runner::blocked;
use crate::backup::{BackupError, ObjectStores, off_runtime};

const READ_LOG: NodeCall<LogRequest, SealedLog> = NodeCall::protobuf(Service::SealedLog);
/// With one entry of the largest size after it, a page still fits in a frame.
const LOG_PAGE_BYTES: usize = 4 << 20;
const LOG_PAGE_WAIT: Duration = Duration::from_secs(120);
/// After this long the store counts as unavailable, so that its outage does not prevent a recovery.
const ARCHIVE_WAIT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, PartialEq, Message)]
struct LogRequest {
    #[prost(uint32, tag = "1")]
    hub: u32,
    #[prost(uint32, tag = "2")]
    partition: u32,
    #[prost(uint64, tag = "3")]
    lineage: u64,
    #[prost(uint64, tag = "4")]
    first: u64,
}

/// The last restorable entry of each partition whose current lineage is in the hub's archive.
pub(super) async fn archived(
    stores: &ObjectStores,
    hub: &HubView,
    jobs: &[RecoveryJob],
    partitions: &BTreeSet<u32>,
) -> Result<BTreeMap<u32, LogId>, BackupError> {
    if !hub.backup.is_enabled() {
        return Ok(BTreeMap::new());
    }
    let (archive, mut reads) = (&stores.archive_of(hub)?, Vec::new());
    for &partition in partitions {
        let mut closed_by = jobs.iter().filter(|job| job.has_founded() && job.backup.archive == archive.id);
        if !closed_by.any(|job| job.partition(partition).is_some()) {
            reads.push(async move {
                recovery::last_archived(archive, partition).await.map(|end| Some((partition, end?)))
            });
        }
    }
    let ends = timeout(ARCHIVE_WAIT, try_join_all(reads)).await;
    let ends = ends.map_err(|_| Error::Unavailable(format!("no response within {ARCHIVE_WAIT:?}")))??;
    Ok(ends.into_iter().flatten().collect())
}

/// Serves pages of this node's sealed logs. An empty page means that the entries cannot be read. Never returns.
pub(super) async fn serve_logs(node: &Node) {
    let handle = |LogRequest { hub, partition, lineage, first }| async move {
        let files = node.seal_files((HubId(hub), PartitionId(partition)), Lineage(lineage));
        let log = off_runtime(async move || files.log()).await;
        log.unwrap_or_default().page(first, LOG_PAGE_BYTES)
    };
    READ_LOG.serve(node.gateway(), handle).await;
}

/// Downloads the entries that another replica, such as a witness, adds to the selected rows.
async fn fetch_tail(
    node: &Node,
    job: &RecoveryJob,
    part: &PartitionRecovery,
) -> Result<SealedLog, BackupError> {
    let PartitionRecovery { partition, selected, .. } = part;
    let mut tail = SealedLog { first: selected.base_through + 1, entries: Vec::new() };
    let mut request = LogRequest {
        hub: job.hub,
        partition: *partition,
        lineage: job.old_lineage(*partition).0,
        first: tail.first,
    };
    while let Some(from) = selected.tail_node.filter(|_| request.first <= selected.last.index) {
        let page = READ_LOG.call(node.gateway(), NodeId(from), &request, LOG_PAGE_WAIT).await;
        let page = page.filter(|page| !page.entries.is_empty()).ok_or_else(|| {
            blocked(format!("node {from} did not send its sealed log of partition {partition}"))
        })?;
        request.first += page.entries.len() as u64;
        tail.entries.extend(page.entries);
    }
    Ok(tail)
}

/// The table while it is built, and once it is ready to found the lineage.
fn paths(node: &Node, job: &RecoveryJob, part: &PartitionRecovery) -> (PathBuf, PathBuf) {
    let ready = node.staged_path(HubId(job.hub), PartitionId(part.partition), Lineage(job.lineage));
    (ready.with_extension("staged"), ready)
}

/// Builds a partition's table from its selected sources, replacing any earlier attempt.
pub(super) async fn stage(
    stores: &ObjectStores,
    job: &RecoveryJob,
    part: &PartitionRecovery,
) -> Result<CursorReport, BackupError> {
    let (node, partition) = (stores.node(), part.partition);
    let (tail, (path, _), part) = (fetch_tail(node, job, part).await?, paths(node, job, part), part.clone());
    let files = node.seal_files((HubId(job.hub), PartitionId(partition)), job.old_lineage(partition));
    if part.selected.is_empty() {
        let work = async move || {
            snapshot::remove(&*files.disk, &path).map_err(blocked)?;
            drop(StagedTable::open(&files.disk, &path)?);
            Ok::<_, BackupError>(CursorReport { partition, ..CursorReport::default() })
        };
        return off_runtime(work).await;
    }
    if !part.selected.from_archive {
        let work = async move || {
            if let Err(error) = recovery::copy_replica(&files.disk, &files.table, &path) {
                if error.is_damage() {
                    files.mark_rows_damaged(&error).map_err(blocked)?;
                }
                return Err(blocked(error));
            }
            let (mut table, own) = (StagedTable::open(&files.disk, &path)?, files.log().map_err(blocked)?);
            Ok(recovery::replay_tail(&mut table, &part, (&own, &tail))?)
        };
        return off_runtime(work).await;
    }
    let (archive, _) = stores.bucket(&job.backup.url)?.open(&job.backup.archive).await?;
    let source = archive.clone();
    let work = async move || {
        let (index, meter) = (part.selected.base_through, Meter::default());
        let point = recovery::archived_point(&source, partition, index).await?;
        let point = point.ok_or_else(|| {
            blocked(format!("the backup no longer holds entry {index} of partition {partition}"))
        })?;
        let mut table =
            Source::open(&source, partition, point, &meter).await?.stage(&files.disk, &path).await?;
        Ok(recovery::replay_tail(&mut table, &part, (&SealedLog::default(), &tail))?)
    };
    stores.staging(&archive, work).await
}

/// Starts the new lineage in the staged table. If a crash has left that in another state, it is staged again.
pub(super) async fn adopt(
    stores: &ObjectStores,
    job: &RecoveryJob,
    part: &PartitionRecovery,
) -> Result<AdoptedTable, BackupError> {
    let attempt = || {
        let (disk, (staged, ready)) =
            (stores.node().disk_of(HubId(job.hub)), paths(stores.node(), job, part));
        let (job, part) = (job.clone(), part.clone());
        off_runtime(async move || {
            let adopted = recovery::adopt(StagedTable::open(&disk, &staged)?, &job, &part)?;
            snapshot::install(&*disk, &staged, &ready)?;
            Ok::<_, Error>(adopted)
        })
    };
    if let Ok(adopted) = attempt().await {
        return Ok(adopted);
    }
    stage(stores, job, part).await?;
    Ok(attempt().await?)
}

/// Deletes the staged files that no placement can name. The job must have founded its lineage or ended.
pub(super) fn clean_up(node: &Node, job: &RecoveryJob) {
    let disk = node.disk_of(HubId(job.hub));
    let present = disk.list(&node.staging_dir()).unwrap_or_default();
    for part in &job.partitions {
        let (_, ready) = paths(node, job, part);
        let is_founder = job.has_founded() && part.selected.founder == node.gateway().me().0;
        for path in
            present.iter().filter(|it| it.file_stem() == ready.file_stem() && !(is_founder && **it == ready))
        {
            // The next start retries.
            drop(disk.remove(path));
        }
    }
}
