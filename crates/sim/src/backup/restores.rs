//! An operator who starts, moves and cancels restores.

use engine::catalog::backup::{Origin, RestoreJob, RestoreStage, RestoreStep};
use engine::catalog::{Command, CreateHub};

use super::catalog::{Catalog, FOUNDERS, OPERATOR, SOURCE, definition};
use super::readers::{Stop, any_cut, pinned};
use super::tasks::Run;
use crate::cluster::process::HUB;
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
    let hub = CreateHub { owner: Some("site-0".to_owned()), ..definition(name, run.archive.partitions) };
    let (node, by) = (FOUNDERS[0], OPERATOR.to_owned());
    let job = RestoreJob { hub, origin, at: cut.at.into(), replaces, node, by, ..RestoreJob::default() };
    catalog.must_apply(Command::BeginRestore(Box::new(job)))?;
    while let Some(job) = catalog.job().filter(RestoreJob::is_running) {
        run.pause(100 * MS).await;
        let step = match run.random.below(if job.attempt < 4 { 12 } else { 60 }) {
            0 => RestoreStep::Abort("cancelled".to_owned()),
            1 | 2 => RestoreStep::Assign(FOUNDERS[usize::from(job.node == FOUNDERS[0])]),
            _ => continue,
        };
        let _may_be_lost = catalog.send(job.update(step).into()).await;
    }
    catalog.job().filter(|job| job.stage() == RestoreStage::Done).ok_or(Stop::Retry)
}
