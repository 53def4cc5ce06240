//! Makes the store lose an object that the newest cut needs.

use archive::{Cut, Timeline};
use engine::partition::maintenance::{Barrier, Operation};

use super::readers::{CATCH_UP_WITHIN, Stop, checked_cut, pinned, stage};
use super::tasks::Run;
use crate::checkers::backup::Violation::BackupCatchesUp;
use crate::cluster::queue::MS;
use crate::violation::Violation;

/// What is listed after the loss still restores, and the leader makes the rest restorable again on its own.
pub(super) async fn archive_heals(run: &Run) -> Result<(), Violation> {
    for _ in 0..3 {
        run.maintain_all(Operation::Barrier(Barrier::default())).await;
        run.pause(120 * MS).await;
    }
    let newest = async { checked_cut(run, &mut Timeline::load(&run.archive).await?, None).await };
    let Some(before) = pinned(run, newest).await? else { return Ok(()) };
    let (lost, deadline) = (lose_object(run, &before), run.now() + CATCH_UP_WITHIN);
    let restore = async || {
        let mut timeline = Timeline::load(&run.archive).await?;
        let last = timeline.ranges().await?.pop().ok_or(Stop::Retry)?;
        stage(run, &checked_cut(run, &mut timeline, Some(last.to)).await?).await?;
        let cut = timeline.cut(None).await.map_err(|_| Stop::Retry)?;
        let is_complete = cut.points.iter().zip(&before.points).all(|(now, then)| now.index >= then.index);
        if is_complete { stage(run, &cut).await } else { Err(Stop::Retry) }
    };
    while pinned(run, restore()).await?.is_none() {
        BackupCatchesUp.require(run.now() < deadline, || format!("the loss of {lost} is not healed"))?;
        run.pause(400 * MS).await;
    }
    Ok(())
}

fn lose_object(run: &Run, cut: &Cut) -> String {
    let (prefix, snapshot) =
        (format!("data/{}/1/0/", run.archive.id), format!("{:020}", cut.points[0].snapshot));
    let is_needed = |path: &&String| {
        path.strip_prefix(&prefix)
            .and_then(|it| it.split_once('/'))
            .is_some_and(|(_, name)| name >= snapshot.as_str())
    };
    let mut needed: Vec<String> = run.store.contents().objects.keys().filter(is_needed).cloned().collect();
    let path = needed.swap_remove(usize::try_from(run.random.below(needed.len() as u64)).unwrap_or(0));
    run.store.contents().objects.remove(&path);
    run.trace(format_args!("store lost {path}"));
    run.reach_if("store lost a segment", path.contains("/log/"));
    run.reach_if("store lost part of a snapshot", !path.contains("/log/"));
    path
}
