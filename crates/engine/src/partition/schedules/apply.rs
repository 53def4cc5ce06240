//! Applies schedule commands.
//!
//! A tick fires at most once, never early, and never after a later tick.
//! `apply::entities::start_detached` starts the run in its instance's partition.

use prost::Message as _;

use crate::id::{InstanceId, fnv1a64};
use crate::partition::command::{MessageBody, StartDetached};
use crate::partition::effect::{Effect, Refusal, Reply};
use crate::partition::schedules::command::{Change, ChangeSchedule, FireSchedule, PutSchedule, Run, Spec};
use crate::partition::schedules::rows::{self, DueRow, ScheduleRow};
use crate::partition::schedules::view::just_after;
use crate::partition::state::State;
use crate::rows::Loaded;
use crate::time::{StoredTimestamp, Timestamp};
use crate::{limits, mutants};

/// The first cluster version in which an update cannot undo a concurrent update or tick.
const UPDATES_CHECKED_SINCE: u32 = 4;

pub(crate) fn put(state: &mut State, command: &PutSchedule) -> Loaded<Reply> {
    let Some(spec) = command.spec.as_deref() else { return Ok(Reply::Unchanged) };
    let known: Option<ScheduleRow> = state.tx.get(&rows::schedule(&command.name))?;
    match (&known, command.create) {
        (Some(_), true) => return Ok(Reply::Refused(Refusal::InstanceExists)),
        (None, false) => return Ok(Reply::Refused(Refusal::InstanceNotFound)),
        (None, true) if state.meta.schedules >= limits::SCHEDULES_MAX => {
            return Ok(Reply::Refused(Refusal::TooManySchedules));
        }
        (Some(_), false) | (None, true) => {}
    }
    let before = known.clone().unwrap_or_default();
    let is_checked = state.cluster_version >= UPDATES_CHECKED_SINCE && !command.create;
    if is_checked && command.generation.is_some_and(|expected| expected != before.generation) {
        return Ok(Reply::Refused(Refusal::ScheduleChanged));
    }
    let is_paused = before.paused.is_some();
    let next = command.next.filter(|_| !is_paused).map(|next| behind(next, before.last));
    // The command's tick was the next one when it was built. An earlier tick may still be pending, or that one may have
    // been skipped since.
    let waits = before.next.is_some() && is_later(next, before.next);
    let stays = spec.has_same_ticks(&before.spec) && (is_checked || waits);
    let row = ScheduleRow {
        spec: spec.clone(),
        generation: state.id.index,
        next: if stays { before.next } else { next },
        created: before.created.or(Some(state.at.into())),
        updated: Some(state.at.into()),
        ..before
    };
    state.meta.schedules += u64::from(known.is_none());
    store(state, &command.name, known.and_then(|known| known.next), Some(&row))?;
    Ok(Reply::Done)
}

impl Spec {
    /// See [`PutSchedule::fingerprint`].
    pub fn fingerprint(&self) -> u64 {
        fnv1a64(&self.encode_to_vec())
    }

    /// Whether both have the same timing, whatever they start.
    pub fn has_same_ticks(&self, other: &Self) -> bool {
        (&self.cron, &self.zone, self.every) == (&other.cron, &other.zone, other.every)
            && (self.start_at, self.end_at) == (other.start_at, other.end_at)
    }
}

pub(crate) fn change(state: &mut State, command: &ChangeSchedule) -> Loaded<Reply> {
    let Some(known) = state.tx.get::<ScheduleRow>(&rows::schedule(&command.name))? else {
        return Ok(Reply::Refused(Refusal::InstanceNotFound));
    };
    let (next, generation) = (known.next, known.generation);
    let mut row = ScheduleRow { generation: state.id.index, updated: Some(state.at.into()), ..known };
    let row = match &command.change {
        Some(Change::Pause(pause)) if row.paused.is_none() => {
            Some(ScheduleRow { paused: Some(pause.reason.clone()), next: None, ..row })
        }
        Some(Change::Resume(resume)) if row.paused.is_some() => {
            if state.cluster_version >= UPDATES_CHECKED_SINCE
                && resume.generation.is_some_and(|read| read != generation)
            {
                return Ok(Reply::Refused(Refusal::ScheduleChanged));
            }
            let next = resume.next.map(|next| behind(next, row.last));
            Some(ScheduleRow { paused: None, next, ..row })
        }
        Some(Change::Delete(_)) => {
            state.meta.schedules -= 1;
            None
        }
        Some(Change::Trigger(run)) => {
            start(state, &mut row, run, None)?;
            row.triggered = Some(state.at.into());
            Some(row)
        }
        Some(Change::Pause(_) | Change::Resume(_)) | None => return Ok(Reply::Unchanged),
    };
    store(state, &command.name, next, row.as_ref())?;
    Ok(Reply::Done)
}

/// Writes or removes a schedule of another hub. Returns whether one of that name existed.
pub(crate) fn install(state: &mut State, name: &str, row: Option<&ScheduleRow>) -> Loaded<bool> {
    let known: Option<ScheduleRow> = state.tx.get(&rows::schedule(name))?;
    let row = row.map(|row| ScheduleRow { generation: state.id.index, ..row.clone() });
    state.meta.schedules = state.meta.schedules + u64::from(row.is_some()) - u64::from(known.is_some());
    store(state, name, known.as_ref().and_then(|it| it.next), row.as_ref())?;
    Ok(known.is_some())
}

pub(crate) fn fire(state: &mut State, command: &FireSchedule) -> Loaded<Reply> {
    let known = state.tx.get::<ScheduleRow>(&rows::schedule(&command.name))?;
    let is_next =
        |row: &ScheduleRow| row.next == Some(command.tick) || mutants::active(mutants::TICK_FIRED_AGAIN);
    let is_match = |row: &ScheduleRow| row.generation == command.generation && is_next(row);
    let Some(mut row) = known.filter(is_match) else { return Ok(Reply::Unchanged) };
    if !is_due(command, state.at) {
        return Ok(Reply::Unchanged);
    }
    if let Some(run) = &command.run {
        start(state, &mut row, run, Some(run.tick))?;
        (row.last, row.fired) = (Some(run.tick), Some(state.at.into()));
        let is_behind = command.next.is_some_and(|next| Timestamp::from(next) <= state.at);
        if is_behind && is_later(row.last, row.behind_at) {
            row.behind_at = row.fired;
        }
    }
    row.skipped += u64::from(command.skipped);
    row.next = command.next;
    store(state, &command.name, Some(command.tick), Some(&row))?;
    Ok(Reply::Done)
}

/// Whether the tick and its run are due, and the next tick is later than both.
fn is_due(command: &FireSchedule, at: Timestamp) -> bool {
    let run = command.run.as_ref().map(|run| run.tick);
    let is_early = Timestamp::from(command.tick) > at || run.is_some_and(|tick| Timestamp::from(tick) > at);
    if is_early && !mutants::active(mutants::SCHEDULE_FIRED_EARLY) {
        return false;
    }
    let run_is_behind = run.is_none_or(|run| run == command.tick || is_later(Some(run), Some(command.tick)));
    let latest = run.unwrap_or(command.tick);
    run_is_behind && command.next.is_none_or(|next| is_later(Some(next), Some(latest)))
}

/// The proposed next tick, unless it has already fired. Its successor is unknown here; see
/// [`super::ScheduleView::is_next_unknown`].
fn behind(next: StoredTimestamp, last: Option<StoredTimestamp>) -> StoredTimestamp {
    last.filter(|last| !is_later(Some(next), Some(*last))).map_or(next, |last| just_after(last.into()).into())
}

fn is_later(later: Option<StoredTimestamp>, than: Option<StoredTimestamp>) -> bool {
    later.map(Timestamp::from) > than.map(Timestamp::from)
}

/// Sends a run's start to its instance's partition. The run does not begin before its tick by that partition's clock
/// either.
fn start(state: &mut State, row: &mut ScheduleRow, run: &Run, tick: Option<StoredTimestamp>) -> Loaded<()> {
    let Ok(target) = InstanceId::parse(&run.instance) else { return Ok(()) };
    row.started += 1;
    row.last_instance.clone_from(&run.instance);
    let spec = &row.spec;
    let message = StartDetached {
        instance: run.instance.clone(),
        execution: run.execution.clone(),
        name: spec.orchestration.clone(),
        version: spec.version.clone(),
        input: spec.input.clone(),
        scheduled_start: tick,
        trace: None,
        tags: spec.tags.clone(),
        replaces_finished: false,
    };
    state.send(&target, MessageBody::StartDetached(message))
}

/// Writes or removes a schedule. `before` is its current tick in the due-time index.
fn store(
    state: &mut State,
    name: &str,
    before: Option<StoredTimestamp>,
    row: Option<&ScheduleRow>,
) -> Loaded<()> {
    let key = rows::schedule(name);
    let next = row.and_then(|row| row.next);
    let due = before.into_iter().chain(next).map(|at| rows::due(at, name));
    state.tx.want(due.chain([key.clone()]))?;
    if before != next {
        before.map_or(Ok(()), |at| state.tx.remove(rows::due(at, name)))?;
        next.map_or(Ok(()), |at| state.tx.put(rows::due(at, name), &DueRow { name: name.to_owned() }))?;
    }
    match row {
        Some(row) => state.tx.put(key, row)?,
        None => state.tx.remove(key)?,
    }
    state.effect(Effect::ScheduleMoved(name.to_owned(), next.map(Timestamp::from)));
    Ok(())
}
