//! Executes the tasks of recovery jobs, like `operations::recovery::runner`. The tasks, the job's transitions, the seal
//! files and the staging are production code.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use archive::stage::recovery::{self, SealedLog};
use archive::stage::{Meter, Source, StagedTable};
use engine::catalog::recovery::{
    AdoptedTable, CursorReport, PartitionRecovery, RecoveryJob, RecoveryStep, SealReport, Selections, Task,
};
use engine::id::{LogId, PartitionId};
use engine::partition::maintenance::{Cursors, Operation};
use engine::partition::view;
use platform::Disk;
use platform::fault::SimDisk;
use storage::tables::snapshot;

use super::cluster::{Cluster, Fate, SEEDS, index_of};
use super::founding::after_power_cut;
use super::leases;
use super::replicas::{Replicas, seal_files};
use crate::backup::tasks::{unless, until};
use crate::checkers::recovery::{failed, staged_matches_log};
use crate::cluster::group_on;
use crate::cluster::process::{HUB, node_id, staged_path};
use crate::cluster::queue::{MS, ProcessId};
use crate::violation::Violation;

/// Runs every process of a node. A failure is a violation unless the process has crashed.
pub(super) async fn serve(cluster: &Cluster<'_>, node: usize) -> Result<(), Violation> {
    loop {
        let process = until(|| cluster.process(node)).await;
        let has_died = || cluster.process(node) != Some(process);
        let ended = unless(has_died, Box::pin(follow(cluster, process))).await;
        cluster.run.world().look_at_disk(node);
        ended.filter(|_| !has_died()).transpose()?;
    }
}

async fn follow(cluster: &Cluster<'_>, process: ProcessId) -> Result<(), Violation> {
    let (run, node, mut replicas) = (cluster.run, node_id(process.node), Replicas::new(cluster, process));
    loop {
        for partition in run.partitions() {
            replicas.reconcile(partition).await?;
        }
        cluster.state().members[process.node].settled = Some(process);
        let job = cluster.jobs().pop().filter(|_| cluster.fate(process.node) == Fate::Connected);
        // The job may move on before this node acts.
        run.pause(20 * MS).await;
        let Some(job) = job else { continue };
        for task in job.tasks(node, false) {
            let step = match task {
                Task::Seal => {
                    let mut report = SealReport { node: node.0, replicas: BTreeMap::new() };
                    for part in &job.partitions {
                        let sealed = replicas.seal(PartitionId(part.partition)).await?;
                        report.replicas.extend(sealed.map(|evidence| (part.partition, evidence)));
                    }
                    RecoveryStep::Sealed(report)
                }
                Task::Stage(part) => {
                    replicas.risk_crash(150);
                    let staged = stage(cluster, &replicas.disk, part).await;
                    run.reach_if("crash while staging", staged.is_err());
                    RecoveryStep::Cursors(staged?)
                }
                Task::Adopt(part) => {
                    replicas.risk_crash(50);
                    let adopted = adopt(cluster, &replicas.disk, &job, part).await;
                    run.reach_if("crash while adopting", adopted.is_err());
                    RecoveryStep::Adopted(adopted?)
                }
                _ => return Err(failed(task)),
            };
            cluster.catalog.send(job.update(step).into()).await?;
        }
    }
}

/// Executes the catalog leader's tasks. It keeps nothing between them, so a lost reply acts like a change of leader.
pub(super) async fn lead(cluster: &Cluster<'_>) -> Result<(), Violation> {
    let node = node_id(SEEDS[0]);
    loop {
        cluster.run.pause(20 * MS).await;
        for job in cluster.jobs() {
            for task in job.tasks(node, true) {
                let step = match task {
                    Task::Seal => {
                        Some(RecoveryStep::Sealed(SealReport { node: node.0, ..SealReport::default() }))
                    }
                    Task::Select => Some(RecoveryStep::Selected(select(cluster, &job).await?)),
                    Task::Fence => {
                        cluster.state().is_fencing = true;
                        cluster.sleep(10 * MS).await;
                        leases::fence(cluster, &job)?.then_some(RecoveryStep::Fenced(()))
                    }
                    Task::Announce(partition) => {
                        announce(cluster, &job, partition).await.map(RecoveryStep::Cursors)
                    }
                    Task::AwaitReplicas => {
                        is_replicated(cluster, &job).then_some(RecoveryStep::Replicated(()))
                    }
                    Task::Thaw => thaw(cluster, &job).await.map(RecoveryStep::Thawed),
                    _ => return Err(failed(task)),
                };
                if let Some(step) = step {
                    cluster.catalog.send(job.update(step).into()).await?;
                }
            }
        }
    }
}

pub(super) async fn last_archived(cluster: &Cluster<'_>, partition: u32) -> Result<Option<LogId>, Violation> {
    if !cluster.is_archived {
        return Ok(None);
    }
    recovery::last_archived(&cluster.run.archive, partition).await.map_err(failed)
}

async fn select(cluster: &Cluster<'_>, job: &RecoveryJob) -> Result<Selections, Violation> {
    let mut partitions = Vec::new();
    for part in &job.partitions {
        let archived = last_archived(cluster, part.partition).await?;
        partitions.push(job.select(part, archived).map_err(|why| failed((why, part)))?);
    }
    Ok(Selections { partitions })
}

async fn announce(cluster: &Cluster<'_>, job: &RecoveryJob, partition: u32) -> Option<CursorReport> {
    cluster.run.propose(PartitionId(partition), job.announcement()).await.ok()?;
    let channels = cluster.run.world().checkers.references[partition as usize].last().1.channels.clone();
    let cursors = (0..).zip(channels).map(|(peer, it)| Cursors {
        peer,
        sent: it.sent,
        acknowledged: it.acknowledged,
        received: it.received,
        committed: it.sent,
    });
    Some(CursorReport { partition, cursors: cursors.collect(), complete_until: None })
}

fn is_replicated(cluster: &Cluster<'_>, job: &RecoveryJob) -> bool {
    job.partitions.iter().map(|it| PartitionId(it.partition)).all(|partition| {
        let (placed, world) = (cluster.placement((HUB, partition)).replicas.len(), cluster.run.world());
        let leader = world.leader(partition).and_then(|node| group_on(&world.nodes, node, partition));
        leader.is_some_and(|group| group.members().voters.len() >= placed.min(2))
    })
}

async fn thaw(cluster: &Cluster<'_>, job: &RecoveryJob) -> Option<()> {
    for part in &job.partitions {
        cluster.run.propose(PartitionId(part.partition), Operation::Thaw(job.freeze_reason())).await.ok()?;
    }
    Some(())
}

fn unfinished_path(part: &PartitionRecovery) -> PathBuf {
    staged_path(PartitionId(part.partition)).with_extension("staged")
}

async fn stage(
    cluster: &Cluster<'_>,
    disk: &SimDisk,
    part: &PartitionRecovery,
) -> Result<CursorReport, Violation> {
    let (PartitionRecovery { partition, selected, .. }, archive) = (part, &cluster.run.archive);
    let (files, path) = (seal_files(disk, PartitionId(*partition)), unfinished_path(part));
    let remote_log =
        |node| seal_files(&after_power_cut(cluster, index_of(node)), PartitionId(*partition)).log();
    let tail = selected.tail_node.map(remote_log).transpose().map_err(failed)?.unwrap_or_default();
    let (mut table, own) = if selected.from_archive {
        let (point, meter) =
            (recovery::archived_point(archive, *partition, selected.base_through).await, Meter::default());
        let point = point.map_err(failed)?.ok_or_else(|| failed("the selected entry is not archived"))?;
        let source = Source::open(archive, *partition, point, &meter).await.map_err(failed)?;
        (source.stage(&files.disk, &path).await.map_err(failed)?, SealedLog::default())
    } else {
        recovery::copy_replica(&files.disk, &files.table, &path).map_err(failed)?;
        (StagedTable::open(&files.disk, &path).map_err(failed)?, files.log().map_err(failed)?)
    };
    let indexes = table.applied().index + 1..=selected.last.index;
    let report = recovery::replay_tail(&mut table, part, (&own, &tail)).map_err(failed)?;
    let meta = table.view(view::meta).map_err(failed)?;
    staged_matches_log(&cluster.run.world().checkers.references[*partition as usize], selected.last, &meta)?;
    let own = (own.first..=selected.base_through).zip(own.entries);
    let tail = (tail.first..).zip(tail.entries).filter(|(index, _)| *index > selected.base_through);
    let replayed = own.chain(tail).filter(|(index, _)| indexes.contains(index)).collect();
    cluster.state().replayed.insert((*partition, selected.last), replayed);
    Ok(report)
}

async fn adopt(
    cluster: &Cluster<'_>,
    disk: &SimDisk,
    job: &RecoveryJob,
    part: &PartitionRecovery,
) -> Result<AdoptedTable, Violation> {
    let attempt = || {
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let adopted = recovery::adopt(StagedTable::open(&shared, &unfinished_path(part))?, job, part)?;
        snapshot::install(disk, &unfinished_path(part), &staged_path(PartitionId(part.partition)))?;
        Ok::<_, archive::Error>(adopted)
    };
    if let Ok(adopted) = attempt() {
        return Ok(adopted);
    }
    stage(cluster, disk, part).await?;
    attempt().map_err(failed)
}
