//! Finds what a restore would undo and repeat.
//!
//! Only the cut itself must be readable. A failure of the live hub or of later log entries is noted in the preview,
//! because it may be the very reason for the restore.

use std::sync::Arc;

use api::{RepeatedWork, RestorePreview, WorkSample};
use archive::erasure::Erasures;
use archive::stage::{Entries, Sources, StagedTable};
use archive::{Error, Meter, Timeline, show_time};
use engine::event::ActionKind;
use engine::partition::command::{Command, Entry};
use engine::partition::effect::Effect;
use engine::partition::maintenance::overdue_timers;
use engine::partition::{Cursor, outstanding};
use engine::time::Timestamp;
use procedures::OperationError;

use super::diff::{AfterSide, Comparison, PAGE_ROWS, SAMPLES};
use super::{ObjectStores, RestorePoint, Scratch};

/// Stages the cut one partition at a time, and compares it with the live hub called `name`.
pub(super) async fn preview(
    stores: &ObjectStores,
    name: &str,
    point: RestorePoint,
    meter: Arc<Meter>,
) -> Result<RestorePreview, OperationError> {
    let node = stores.node();
    let (archive, scratch, now) = (point.archive.clone(), Scratch::new(node), node.time().time_of_day());
    let (live, mut preview) = (node.hubs().current(name).await, RestorePreview::default());
    if live.as_ref().is_ok_and(|(view, _)| view.backup.archive != archive.id) {
        preview.incomplete.push(format!(
            "activities that were scheduled after the end of archive {} are not counted",
            archive.id
        ));
    }
    let mut comparison =
        live.map(|(_, hub)| Comparison::new(AfterSide::Live(hub), SAMPLES)).map_err(OperationError::from);
    let work = async move || {
        let erasures = point.erasures().await?;
        let mut sources = Sources::open(&point.archive, &point.cut.points, &meter).await?;
        while let Some((partition, source)) = sources.next_source().await {
            let mut table = source.stage(&scratch.disk, &scratch.path).await?;
            table.erase(&erasures)?;
            add_open_activities(&mut table, &mut preview.activities)?;
            add_overdue_timers(&mut table, now, &mut preview.timers)?;
            if let Ok(so_far) = &mut comparison
                && let Err(error) = so_far.add(&mut table, partition, point.archive.partitions).await
            {
                comparison = Err(error);
            }
        }
        match comparison {
            Ok(found) => {
                preview.collections = found.collections();
                (preview.instances, preview.entities) = (Some(found.instances), Some(found.entities))
            }
            Err(why) => {
                preview.incomplete.push(format!("the backup was not compared with a live hub: {why}"))
            }
        }
        if let Err(why) = add_later_activities(&point, &erasures, &meter, &mut preview.activities).await {
            preview.incomplete.push(format!(
                "more activities may run again, because the later log has a gap or is unreadable: {why}"
            ));
        }
        Ok(preview)
    };
    stores.staging(&archive, work).await
}

fn add(work: &mut RepeatedWork, instance: &str, detail: impl FnOnce() -> String) {
    work.count += 1;
    if work.samples.len() < SAMPLES {
        work.samples.push(WorkSample { instance: instance.to_owned(), detail: detail() });
    }
}

fn add_open_activities(table: &mut StagedTable, found: &mut RepeatedWork) -> Result<(), Error> {
    let mut cursor = Some(Cursor::START);
    while let Some(from) = cursor {
        let (effects, next) = table.view(|rows| outstanding(rows, from.clone()))?;
        for effect in effects {
            if let Effect::OfferActivity { activity, name, .. } = effect {
                add(found, &activity.instance, || format!("{name}, open at the restore point"));
            }
        }
        cursor = next;
    }
    Ok(())
}

fn add_overdue_timers(
    table: &mut StagedTable,
    now: Timestamp,
    found: &mut RepeatedWork,
) -> Result<(), Error> {
    let mut after = None;
    loop {
        let page = table.view(|rows| overdue_timers(rows, now, after.as_ref(), PAGE_ROWS))?;
        if page.is_empty() {
            return Ok(());
        }
        for timer in page {
            add(found, &timer.instance, || format!("due {}", show_time(timer.due)));
            after = Some(timer.key);
        }
    }
}

/// An upper bound: the log also holds turns that were rejected as stale.
async fn add_later_activities(
    point: &RestorePoint,
    erasures: &Erasures,
    meter: &Meter,
    found: &mut RepeatedWork,
) -> Result<(), Error> {
    let newest = Timeline::load(&point.archive).await?.cut(None).await?;
    for (partition, (from, to)) in (0..).zip(point.cut.points.iter().zip(&newest.points)) {
        let mut entries = Entries::open(&point.archive, partition, (from.index, to.index), meter).await?;
        while let Some((_, entry)) = entries.next_entry().await? {
            let Some(Entry { at, command, .. }) = entry else { continue };
            let mut turns = match command {
                Some(Command::CompleteOrchestrationTurn(turn)) => vec![turn],
                Some(Command::CompleteTurns(joined)) => joined.turns,
                Some(_) | None => continue,
            };
            turns.retain(|it| !erasures.covers(&it.instance, at.into()));
            for (turn, action) in turns.iter().flat_map(|turn| std::iter::repeat(turn).zip(&turn.actions)) {
                if let Some(ActionKind::ScheduleTask(task)) = &action.kind {
                    add(found, &turn.instance, || {
                        format!("{}, scheduled after the restore point", task.name)
                    });
                }
            }
        }
    }
    Ok(())
}
