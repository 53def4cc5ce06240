//! Lists, cuts, stages and prunes the archive while it grows, and checks every result.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use archive::stage::stage_hub;
use archive::{Cut, Error, Meter, RestoreRange, Timeline, retention};
use engine::rows::{Key, WorkingSet};
use engine::time::Timestamp;
use platform::Disk;
use platform::fault::SimDisk;
use storage::Tables;

use super::tasks::Run;
use crate::checkers::backup::Violation::{AdvertisedCutsRestore, BackupCatchesUp, ReplayMatchesLive};
use crate::checkers::backup::{cursors_agree, replay_matches_live};
use crate::checkers::reference::all_rows;
use crate::cluster::process::{staged_path, tables_options};
use crate::cluster::queue::{MS, Micros};
use crate::violation::Violation;

/// A snapshot needs a checkpoint. After a full disk that waits for the checkpoint interval, which is at most 20 s here.
pub(super) const CATCH_UP_WITHIN: Micros = 25_000 * MS;

/// Why a reader stopped.
pub(super) enum Stop {
    /// The store failed, or has no restore point yet.
    Retry,
    Broken(Violation),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        if error.is_unavailable() {
            Self::Retry
        } else if matches!(error, Error::Inconsistent(_) | Error::Diverged { .. }) {
            ReplayMatchesLive.because(error).into()
        } else {
            AdvertisedCutsRestore.because(error).into()
        }
    }
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Self {
        Self::Broken(violation)
    }
}

/// Runs `read` under a pin. `None` if it must be retried.
pub(super) async fn pinned<T>(
    run: &Run,
    read: impl Future<Output = Result<T, Stop>>,
) -> Result<Option<T>, Violation> {
    let name = run.next_number().to_string();
    let outcome = match retention::pin(&run.archive, &name, run.time()).await {
        Ok(()) => Box::pin(read).await,
        Err(error) => Err(error.into()),
    };
    let outcome = match outcome {
        Ok(value) => Some(value),
        Err(Stop::Retry) => None,
        Err(Stop::Broken(violation)) => return Err(violation),
    };
    while retention::unpin(&run.archive, &name).await.is_err() {
        run.pause(50 * MS).await;
    }
    Ok(outcome)
}

/// Checks the newest cut, and cuts at both ends and in the middle of every advertised range. Returns one of them.
pub(super) async fn any_cut(run: &Run) -> Result<Cut, Stop> {
    let was_verified = run.archive.verification().await?.is_some();
    let mut timeline = Timeline::load(&run.archive).await?;
    let ranges = timeline.ranges().await?;
    run.trace(format_args!("restore points: {ranges:?}"));
    run.reach_if("restore points on both sides of a gap", ranges.len() > 1);
    let mut cuts = match checked_cut(run, &mut timeline, None).await {
        Err(_) if ranges.is_empty() && !was_verified => return Err(Stop::Retry),
        newest => vec![newest?],
    };
    for RestoreRange { from, to } in ranges {
        let between =
            || from.plus(to.since(from) / 1_000 * u32::try_from(run.random.below(1_000)).unwrap_or(0));
        for at in [from, between(), between(), to] {
            cuts.push(checked_cut(run, &mut timeline, Some(at)).await?);
        }
    }
    Ok(cuts.swap_remove(usize::try_from(run.random.below(cuts.len() as u64)).unwrap_or(0)))
}

pub(super) async fn checked_cut(
    run: &Run,
    timeline: &mut Timeline,
    at: Option<Timestamp>,
) -> Result<Cut, Stop> {
    let cut = timeline.cut(at).await;
    run.trace(format_args!("cut at {at:?}: {cut:?}"));
    let cut = cut?;
    run.reach_if("cut moved back for consistency", !cut.retreat.is_zero());
    let indexes: Vec<u64> = cut.points.iter().map(|point| point.index).collect();
    let references = &run.world().checkers.references;
    let latest = references.iter().zip(&indexes).map(|(it, index)| it.states[index].meta.at).max();
    AdvertisedCutsRestore
        .require(at.is_none() || latest <= at, || format!("{cut:?} has an entry of {latest:?}"))?;
    cursors_agree(references, &indexes)?;
    Ok(cut)
}

/// Every row of a table file.
pub(crate) fn read_table(disk: &Arc<dyn Disk>, path: &Path) -> Result<WorkingSet, Error> {
    let rows =
        Tables::open(Arc::clone(disk), path, tables_options())?.scan(&[], &[u8::MAX; 64], usize::MAX)?;
    Ok(all_rows(rows.into_iter().map(|(key, value)| (Key::from_bytes(key), value)).collect()))
}

pub(super) async fn stage(run: &Run, cut: &Cut) -> Result<(), Stop> {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(run.next_number()));
    let paths: Vec<_> = run.partitions().map(staged_path).collect();
    stage_hub((&run.archive, &cut.points), (&disk, &paths), &Meter::default(), async |_, _| Ok(())).await?;
    for ((reference, point), path) in run.world().checkers.references.iter().zip(&cut.points).zip(&paths) {
        replay_matches_live(reference, point.index, &read_table(&disk, path)?)?;
    }
    Ok(())
}

/// Stages random cuts, slowly enough for retention to overtake it.
pub(super) async fn read(run: &Run) -> Result<(), Violation> {
    while !run.is_healed() {
        run.pause(600 * MS).await;
        let read = async {
            let cut = any_cut(run).await?;
            run.pause(400 * MS).await;
            stage(run, &cut).await
        };
        pinned(run, read).await?;
    }
    Ok(())
}

/// Records the newest cut as verified, and prunes with a very short retention period.
pub(super) async fn prune(run: &Run) -> Result<(), Violation> {
    let keep = Duration::from_micros(run.random.below(1_200 * MS));
    while !run.is_healed() {
        run.pause(300 * MS).await;
        let pruned = async {
            let mut timeline = Timeline::load(&run.archive).await?;
            let cut = timeline.cut(None).await?;
            if timeline.ranges().await?.iter().any(|range| (range.from..=range.to).contains(&cut.at)) {
                run.archive.record_verification(run.time(), Ok(cut.at)).await?;
            }
            retention::prune(&run.archive, keep, run.time()).await
        };
        let pruned = pruned.await;
        run.trace(format_args!("pruned: {pruned:?}"));
        match pruned {
            Ok(objects) => run.reach_if("retention deleted objects", objects > 0),
            Err(Error::Unavailable(_) | Error::WrongStore { .. } | Error::NoRestorePoint(_)) => {}
            Err(error) => {
                return Err(AdvertisedCutsRestore.because(format_args!("retention failed: {error}")));
            }
        }
    }
    Ok(())
}

/// Without faults or barriers, every committed command becomes restorable.
pub(super) async fn backup_catches_up(run: &Run) -> Result<(), Violation> {
    let needed: Vec<u64> = run.world().checkers.references.iter().map(|it| it.last_command).collect();
    let deadline = run.now() + CATCH_UP_WITHIN;
    let restore = async || {
        any_cut(run).await?;
        let cut = checked_cut(run, &mut Timeline::load(&run.archive).await?, None).await?;
        let is_complete = cut.points.iter().zip(&needed).all(|(point, needed)| point.index >= *needed);
        if is_complete { stage(run, &cut).await } else { Err(Stop::Retry) }
    };
    while pinned(run, restore()).await?.is_none() {
        BackupCatchesUp.require(run.now() < deadline, || format!("no cut contains {needed:?}"))?;
        run.pause(200 * MS).await;
    }
    let world = run.world();
    // In a larger group, a leader that has caught up from a Raft snapshot may lack entries.
    let may_drop = world.nodes.len() > 1
        || world.setup.backup.as_ref().is_some_and(|it| it.unarchived_bytes < usize::MAX);
    world.checkers.references.iter().try_for_each(|reference| {
        let state = &reference.last().1.maintenance;
        let progress = &state.progress;
        BackupCatchesUp.require(!state.is_contested() && (may_drop || progress.gaps == 0), || {
            format!("a gap or fork without cause: {progress:?}")
        })
    })
}
