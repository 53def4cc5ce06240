//! Checks each new lineage against the old one, then moves the world's checkers and nodes to it.

use std::sync::Arc;

use archive::stage::StagedTable;
use archive::stage::recovery::SealedLog;
use engine::catalog::recovery::{PartitionRecovery, RecoveryJob};
use engine::id::PartitionId;
use engine::partition::view;
use engine::recovery::{Condition, Evidence, Loss};
use platform::fault::{Restart, SimDisk};
use storage::Tables;

use super::cluster::{Cluster, NODES, NodeCondition, index_of};
use super::replicas::seal_files;
use crate::backup::readers::read_table;
use crate::checkers::recovery::Violation::{RecoveryEndsInOneLineage, SourcesStayIntact};
use crate::checkers::recovery::{
    failed, kept_through, known_commits_are_kept, lineage_is_fresh, receipt_is_honest, staged_matches_log,
};
use crate::checkers::reference::Reference;
use crate::checkers::results::Results;
use crate::cluster::group_on;
use crate::cluster::process::{HUB, staged_path, tables_options};
use crate::cluster::queue::MS;
use crate::violation::Violation;

/// What a power cut would leave of a node's disk.
pub(super) fn after_power_cut(cluster: &Cluster<'_>, node: usize) -> SimDisk {
    let copy = cluster.run.world().nodes[node].disk.fork(cluster.run.next_number());
    copy.restart(Restart::PowerCut);
    copy.crash_at_io(u64::MAX);
    copy
}

/// Checks a table that its founder has just staged, and records the log entries that it must contain.
pub(super) fn check_staged(cluster: &Cluster<'_>, part: &PartitionRecovery) -> Result<(), Violation> {
    let (partition, selected) = (PartitionId(part.partition), &part.selected);
    let files_of = |node| seal_files(&after_power_cut(cluster, index_of(node)), partition);
    let (files, path) = (files_of(selected.founder), staged_path(partition).with_extension("staged"));
    let meta =
        StagedTable::open(&files.disk, &path).and_then(|mut it| it.view(view::meta)).map_err(failed)?;
    staged_matches_log(
        &cluster.run.world().checkers.references[part.partition as usize],
        selected.last,
        &meta,
    )?;

    let (applied, own) = if selected.from_archive {
        (selected.base_through, SealedLog::default())
    } else {
        (files.evidence().map_err(failed)?.applied.index, files.log().map_err(failed)?)
    };
    let tail =
        selected.tail_node.map(|node| files_of(node).log()).transpose().map_err(failed)?.unwrap_or_default();
    let own = (own.first..=selected.base_through).zip(own.entries);
    let tail = (tail.first..).zip(tail.entries).filter(|(index, _)| *index > selected.base_through);
    let replayed = own.chain(tail).filter(|(index, _)| (applied + 1..=selected.last.index).contains(index));
    cluster.state().replayed.insert((part.partition, selected.last), replayed.collect());
    Ok(())
}

pub(super) async fn watch(cluster: &Cluster<'_>) -> Result<(), Violation> {
    loop {
        cluster.run.pause(20 * MS).await;
        for job in cluster.jobs().iter().filter(|job| job.has_founded()) {
            for part in &job.partitions {
                if cluster.state().placements[&PartitionId(part.partition)].founded.is_none() {
                    switch(cluster, part, check(cluster, job, part)?)?;
                    mark(cluster, job, part);
                }
            }
        }
    }
}

/// Returns the state of the founder's durable table.
fn check(cluster: &Cluster<'_>, job: &RecoveryJob, part: &PartitionRecovery) -> Result<Reference, Violation> {
    let partition = PartitionId(part.partition);
    let disk = seal_files(&after_power_cut(cluster, index_of(part.selected.founder)), partition).disk;
    let founded = Reference::new(
        read_table(&disk, &staged_path(partition)).map_err(failed)?,
        cluster.run.archive.partitions,
    );
    let ((index, first), placement) = (founded.last(), cluster.placement((HUB, partition)));
    let is_placed = placement.founded.is_some_and(|it| (it.lineage, it.index) == (job.lineage, index));
    let is_held =
        part.digest == Some(first.meta.digest) && first.maintenance.freezes == [job.freeze_reason()];
    RecoveryEndsInOneLineage.require(is_placed && is_held, || {
        format!("the founder holds {first:?} for {placement:?} of {job:?}")
    })?;

    let (state, world) = (cluster.state(), &mut *cluster.run.world());
    let old = &world.checkers.references[part.partition as usize];
    let kept = kept_through(old, &state.replayed[&(part.partition, part.selected.last)], index - 1);
    // A consistent cut leaves out archived entries, reports that, and needs no channel repair.
    let is_cut = job.partitions.len() == job.lineages.len()
        && job.partitions.iter().all(|it| it.selected.from_archive && it.repairs.is_empty())
        && part.selected.loss() == Loss::Certain;
    known_commits_are_kept(old, kept, part, if is_cut { 0 } else { state.archived[&part.partition] })?;
    receipt_is_honest(old, kept, part)?;
    lineage_is_fresh((old, &state.placements[&partition]), (&first.meta, &placement))?;
    let is_possible = part.selected.loss() == Loss::Possible;
    world.marks.reach_times("possible loss was real", (is_possible && kept < old.last_command).into());
    world.marks.reach_times("kept tail had been overwritten", (kept < old.last().0.min(index - 1)).into());
    world.marks.reach_times("kept tail had been committed", (kept > part.selected.commit).into());
    Ok(founded)
}

/// The checkers follow one lineage per partition, so old replicas stop here. `leases` keeps checking their nodes.
fn switch(cluster: &Cluster<'_>, part: &PartitionRecovery, founded: Reference) -> Result<(), Violation> {
    let (partition, founder) = (PartitionId(part.partition), index_of(part.selected.founder));
    {
        let world = &mut *cluster.run.world();
        for node in 0..NODES {
            if group_on(&world.nodes, node, partition).is_some() {
                world.kill(node, Restart::ProcessKilled);
            }
        }
        world.checkers.references[part.partition as usize] = founded;
        world.checkers.committed.forget(partition);
        world.checkers.members.forget(partition);
        // Lost turns run again.
        world.checkers.results = Results::default();
    }
    let others = cluster
        .nodes(&[NodeCondition::Connected])
        .into_iter()
        .filter(|it| *it != founder && !cluster.is_witness(*it));
    cluster.place((HUB, partition), &[vec![founder], cluster.pick(others, 2)].concat())
}

fn mark(cluster: &Cluster<'_>, job: &RecoveryJob, part: &PartitionRecovery) {
    let PartitionRecovery { selected, replicas, repairs, .. } = part;
    let is_joint = |it: &Evidence| it.memberships.last().is_some_and(|last| !last.outgoing.is_empty());
    let marks = [
        ("data loss impossible", selected.loss() == Loss::Impossible),
        ("data loss possible", selected.loss() == Loss::Possible),
        ("data loss certain", selected.loss() == Loss::Certain),
        ("recovered from the archive", selected.from_archive),
        ("recovered with a witness's entries", selected.tail_node.is_some()),
        ("recovered in a joint configuration", replicas.iter().any(is_joint)),
        (
            "recovered with a recovering survivor",
            replicas.iter().any(|it| it.condition() == Condition::Recovering),
        ),
        ("recovered with a node that returned", replicas.iter().any(|it| job.lost.contains(&it.node))),
        ("recovered beside a healthy partition", job.partitions.len() < job.lineages.len()),
        ("recovered several partitions", job.partitions.len() > 1),
        ("recovery skipped lost messages", repairs.iter().any(|it| it.lost.is_some())),
        ("recovery parked messages", repairs.iter().any(|it| it.parked.is_some())),
    ];
    marks.into_iter().for_each(|(mark, is_reached)| cluster.run.reach_if(mark, is_reached));
}

/// Every sealed replica durably keeps its seal, its log and its rows, in place or in quarantine.
pub(super) fn sources_are_intact(cluster: &Cluster<'_>) -> Result<(), Violation> {
    for (node, member) in cluster.state().members.iter().enumerate() {
        for (partition, evidence) in member.sealed.iter().filter(|(_, it)| it.last.index > 0) {
            let files = seal_files(&after_power_cut(cluster, node), *partition);
            let quarantined = files.directory.join(files.table.file_name().unwrap_or_default());
            let mut tables = [&quarantined, &files.table].into_iter();
            let table = tables.find(|path| files.disk.exists(path).is_ok_and(|exists| exists));
            let tables =
                table.and_then(|path| Tables::open(Arc::clone(&files.disk), path, tables_options()).ok());
            let applied = tables.and_then(|it| it.applied().ok()).map(|it| (it.term, it.index));
            let has_rows = applied == Some((evidence.applied.term, evidence.applied.index));
            let is_sealed = files.evidence().is_ok_and(|it| it == *evidence) && files.log().is_ok();
            SourcesStayIntact.require(has_rows && is_sealed, || {
                format!(
                    "node {node} sealed {evidence:?} of {partition:?}, and has {applied:?} and {:?}",
                    files.evidence()
                )
            })?;
        }
    }
    Ok(())
}
