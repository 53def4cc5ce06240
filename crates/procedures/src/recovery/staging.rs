//! Gathers a partition's sources on its founder, and builds its table with `archive::stage::recovery`.
//!
//! The table gets the name under which the node opens it only when it is complete and closed. A repeated task
//! therefore never writes to a file that is already a replica.

use std::path::PathBuf;

use archive::stage::recovery::{self, SealedLog};
use archive::stage::{Route, Source, StagedTable};
use archive::{Archive, Error, Meter};
use engine::catalog::HubView;
use engine::catalog::backup::CutPoint;
use engine::catalog::recovery::{AdoptedTable, CursorReport, PartitionRecovery, RecoveryJob};
use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::serving::Group;
use node::replicas::seal_files::SealFiles;
use storage::tables::snapshot;

use super::{EarlierArchives, RecoveryHost, blocked};
use crate::host::staged_files;
use crate::{OperationError, Work};

/// Downloads the entries that another replica, such as a witness, adds to the selected rows.
async fn fetch_tail(
    host: &impl RecoveryHost,
    job: &RecoveryJob,
    part: &PartitionRecovery,
) -> Result<SealedLog, OperationError> {
    let PartitionRecovery { partition, selected, .. } = part;
    let mut tail = SealedLog { first: selected.base_through + 1, entries: Vec::new() };
    let (lineage, mut next) = (job.old_lineage(*partition), tail.first);
    while let Some(from) = selected.tail_node.filter(|_| next <= selected.last.index) {
        let page = host.sealed_log(NodeId(from), group(job, part), lineage, next).await;
        let page = page.filter(|page| !page.entries.is_empty()).ok_or_else(|| {
            blocked(format!("node {from} did not send its sealed log of partition {partition}"))
        })?;
        next += page.entries.len() as u64;
        tail.entries.extend(page.entries);
    }
    Ok(tail)
}

fn group(job: &RecoveryJob, part: &PartitionRecovery) -> Group {
    (HubId(job.hub), PartitionId(part.partition))
}

fn seal_files(host: &impl RecoveryHost, job: &RecoveryJob, part: &PartitionRecovery) -> SealFiles {
    host.seal_files(group(job, part), job.old_lineage(part.partition))
}

/// The table while it is built, and once it is ready to found the lineage.
fn paths(host: &impl RecoveryHost, job: &RecoveryJob, part: &PartitionRecovery) -> (PathBuf, PathBuf) {
    let ready = host.staged_path(group(job, part), Lineage(job.lineage));
    (ready.with_extension("staged"), ready)
}

/// Builds a partition's table from its selected sources, replacing any earlier attempt.
pub(super) async fn stage(
    host: &impl RecoveryHost,
    (job, hub): (&RecoveryJob, &HubView),
    part: &PartitionRecovery,
) -> Result<CursorReport, OperationError> {
    let (group, partition) = (group(job, part), part.partition);
    let (tail, (path, _), part) = (fetch_tail(host, job, part).await?, paths(host, job, part), part.clone());
    let files = seal_files(host, job, &part);
    if part.selected.is_empty() {
        let work = async move || {
            snapshot::remove(&*files.disk, &path).map_err(blocked)?;
            drop(StagedTable::open(&files.disk, &path)?);
            Ok(CursorReport { partition, ..CursorReport::default() })
        };
        return host.write_staged(group, None, Work::new(work)).await;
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
        return host.write_staged(group, None, Work::new(work)).await;
    }
    let (archive, _) = host.bucket(&job.backup.url)?.open(&job.backup.archive).await?;
    let (source, index) = (archive.clone(), part.selected.base_through);
    let point = Box::pin(own_point(&archive, partition, index)).await?;
    let earlier = match point {
        Some(_) => EarlierArchives::default(),
        None => Box::pin(EarlierArchives::find(host, hub)).await,
    };
    let (archives, unread) = (earlier.of(job, partition), earlier.unread());
    let work = async move || {
        let (file, meter) = ((&files.disk, path.as_path()), Meter::default());
        let (mut table, reached) = match (point, Route::find((&source, partition), &archives, index).await?) {
            (Some(point), _) => {
                (Source::open(&source, partition, point, &meter).await?.stage(file.0, file.1).await?, Ok(()))
            }
            (None, Some(route)) => {
                let mut table = route.stage_base(file, &meter).await?;
                let reached = route.replay(&mut table, &meter).await;
                (table, reached)
            }
            (None, None) => {
                let why = format!("the backup no longer holds entry {index} of partition {partition}");
                return Err(unread.unwrap_or_else(|| blocked(why)));
            }
        };
        match reached.and_then(|()| recovery::replay_tail(&mut table, &part, (&SealedLog::default(), &tail)))
        {
            // The first digest after the archive's last entries is in the tail.
            Err(Error::Inconsistent(why)) if table.confirmed() < index => {
                Err(source.diverged(partition, table.confirmed() + 1, why).into())
            }
            replayed => Ok(replayed?),
        }
    };
    host.write_staged(group, Some(archive), Work::new(work)).await
}

/// The point at `index`, if a snapshot of this archive leads to it.
async fn own_point(archive: &Archive, partition: u32, index: u64) -> Result<Option<CutPoint>, Error> {
    let mut point = recovery::archived_point(archive, partition, index).await?;
    // Only a later segment leads to a snapshot whose own segment is lost. The plan has searched from the end.
    if point.is_none_or(|it| it.index != index) {
        point = recovery::archived_point(archive, partition, u64::MAX).await?;
    }
    Ok(point.filter(|it| it.index == index))
}

/// Starts the new lineage in the staged table. If a crash has left that in another state, it is staged again.
pub(super) async fn adopt(
    host: &impl RecoveryHost,
    (job, hub): (&RecoveryJob, &HubView),
    part: &PartitionRecovery,
) -> Result<AdoptedTable, OperationError> {
    // A replica that has missed an erasure keeps it unfinished, so only the archive needs the store's records.
    let store = part.selected.from_archive.then(|| host.bucket(&job.backup.url)).transpose()?;
    let erasures = Box::pin(host.erasures(&job.name, store.as_ref())).await?;
    let attempt = || {
        let (disk, (staged, ready)) = (seal_files(host, job, part).disk, paths(host, job, part));
        let (job, part, erasures) = (job.clone(), part.clone(), erasures.clone());
        let group = group(&job, &part);
        let work = async move || {
            let adopted = recovery::adopt(StagedTable::open(&disk, &staged)?, &job, &part, &erasures)?;
            snapshot::install(&*disk, &staged, &ready).map_err(Error::from)?;
            Ok(adopted)
        };
        host.write_staged(group, None, Work::new(work))
    };
    if let Ok(adopted) = attempt().await {
        return Ok(adopted);
    }
    stage(host, (job, hub), part).await?;
    attempt().await
}

/// Deletes the staged files that no placement can name. The job must have ended.
pub(super) fn clean_up(host: &impl RecoveryHost, job: &RecoveryJob) {
    for part in &job.partitions {
        let disk = seal_files(host, job, part).disk;
        let ready = [paths(host, job, part).1];
        let is_founder = job.has_founded() && part.selected.founder == host.id().0;
        for file in staged_files(&*disk, &ready).iter().filter(|it| !(is_founder && ready.contains(it))) {
            // The next start retries.
            drop(disk.remove(file));
        }
    }
}
