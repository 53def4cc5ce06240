//! An operator who starts, moves and cancels restores, and founders that crash while they stage them.
//!
//! The founders model `operations::backup::restore::runner`. The job's transitions and the staging are production code.

use std::sync::Arc;

use archive::Error;
use archive::stage::{Meter, found_hub};
use engine::catalog::Command;
use engine::catalog::backup::{Origin, RestoreJob, RestoreStage, RestoreStep};
use engine::partition::maintenance::{AdoptLineage, Operation};
use platform::Disk;
use platform::fault::{Restart, SimDisk};

use super::catalog::{Catalog, FOUNDERS, SOURCE, definition};
use super::readers::{Stop, any_cut, pinned};
use super::tasks::{Run, unless};
use crate::checkers::backup::Violation::AdvertisedCutsRestore;
use crate::cluster::process::{HUB, staged_path};
use crate::cluster::queue::MS;
use crate::violation::Violation;

/// Starts restores until one is done, and returns its receipt.
pub(super) async fn operate(run: &Run, catalog: &Catalog<'_>) -> Result<RestoreJob, Violation> {
    loop {
        if let Some(job) = pinned(run, restore(run, catalog)).await? {
            run.reach_if("hub restored under a new name", job.replaces == 0);
            run.reach_if("hub replaced", job.replaces != 0);
            return Ok(job);
        }
        run.pause(200 * MS).await;
    }
}

async fn restore(run: &Run, catalog: &Catalog<'_>) -> Result<RestoreJob, Stop> {
    let cut = any_cut(run).await?;
    let (name, replaces) = if run.random.chance(400) { (SOURCE, HUB.0) } else { ("copy", 0) };
    let origin = Origin { lineage: 2, archive: run.archive.id.clone(), cut: cut.points, ..Origin::default() };
    let (hub, node) = (definition(name, run.archive.partitions), FOUNDERS[0]);
    let job = RestoreJob { hub, origin, at: cut.at.into(), replaces, node, ..RestoreJob::default() };
    catalog.must_apply(Command::BeginRestore(Box::new(job)))?;
    while let Some(job) = catalog.job().filter(RestoreJob::is_running) {
        run.pause(100 * MS).await;
        let step = match run.random.below(if job.attempt < 4 { 12 } else { 60 }) {
            0 => RestoreStep::Abort("cancelled".to_owned()),
            1 | 2 => RestoreStep::Assign(FOUNDERS[usize::from(job.node == FOUNDERS[0])]),
            _ => continue,
        };
        catalog.send(job.update(step).into()).await?;
    }
    catalog.job().filter(|job| job.stage() == RestoreStage::Done).ok_or(Stop::Retry)
}

/// Executes the jobs that are assigned to `node`. It crashes at a random I/O or await point of some attempts.
pub(super) async fn found(
    run: &Run,
    catalog: &Catalog<'_>,
    node: u64,
    disk: &SimDisk,
) -> Result<(), Violation> {
    loop {
        run.pause(40 * MS).await;
        let Some(job) = catalog.job().filter(|job| job.is_running() && job.node == node) else { continue };
        let crash = run.random.below(6);
        disk.crash_at_io(if crash == 0 { disk.counters().ios + run.random.below(400) } else { u64::MAX });
        let has_crashed = || {
            if crash == 1 && run.random.chance(60) {
                disk.halt();
            }
            disk.is_halted()
        };
        unless(has_crashed, Box::pin(advance(run, catalog, job, disk))).await.transpose()?;
        if disk.is_halted() {
            run.world().marks.reach("founder crashed during a restore");
            disk.restart(if run.random.chance(500) { Restart::PowerCut } else { Restart::ProcessKilled });
        }
    }
}

async fn advance(
    run: &Run,
    catalog: &Catalog<'_>,
    mut job: RestoreJob,
    disk: &SimDisk,
) -> Result<(), Violation> {
    if job.stage() == RestoreStage::Aborting {
        if job.replaces != 0 {
            run.maintain_all(Operation::Thaw(job.freeze_reason())).await;
            run.world().marks.reach("aborted replacement thawed its hub");
        }
        return catalog.send(job.update(RestoreStep::Close(())).into()).await.map(drop);
    }
    if !catalog.send(job.update(RestoreStep::Assign(job.node)).into()).await? {
        return Ok(());
    }
    job.attempt += 1;
    run.reach_if("restore moved to another founder", job.node != FOUNDERS[0]);
    if job.replaces != 0 {
        run.maintain_all(Operation::Freeze(job.freeze_reason())).await;
    }
    let adopted =
        AdoptLineage { lineage: job.origin.lineage, owner: "site-0".to_owned(), ..AdoptLineage::default() };
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let paths: Vec<_> = run.partitions().map(staged_path).collect();
    let step = match found_hub((&run.archive, &job.origin.cut), (&shared, &paths), &Meter::default(), adopted)
        .await
    {
        _ if disk.is_halted() => return Ok(()),
        Ok(founding) => RestoreStep::Commit(founding),
        Err(Error::Unavailable(why)) => RestoreStep::Abort(why),
        // The job has ended on another node, and its pin is gone.
        Err(_) if catalog.job().is_none_or(|now| now.id != job.id || !now.is_running()) => return Ok(()),
        Err(error) => return Err(AdvertisedCutsRestore.because(error)),
    };
    catalog.send(job.update(step).into()).await.map(drop)
}
