//! Applies an activity result.
//!
//! The first result for an open task wins, from any epoch of the current lineage. Later results
//! change nothing.

use crate::event::{EventKind, FailureDetails, TaskFailed, encode};
use crate::mutants;
use crate::partition::apply::rewind::in_flight;
use crate::partition::apply::{cancel_activity, event};
use crate::partition::command::{CompleteActivities, CompleteActivity};
use crate::partition::effect::{Effect, Refusal, Reply};
use crate::partition::state::State;
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::Instance;
use crate::rows::{Loaded, Needs};
use crate::time::StoredTimestamp;

/// The instance, its inbox and the activity.
const USUAL_ROWS: usize = 3;

pub(super) fn apply(state: &mut State, command: &CompleteActivity) -> Loaded<Reply> {
    let mut recorded = None;
    let reply = settle(state, &mut recorded, command)?;
    write(state, recorded)?;
    Ok(reply)
}

/// Applies a batch of results. Shared rows are read and written once, which saves most of the work for a thousand
/// activities of one instance.
pub(super) fn apply_all(state: &mut State, command: &CompleteActivities) -> Loaded<()> {
    state.tx.reserve(USUAL_ROWS * command.outcomes.len());
    let mut recorded = None;
    // Request the missing rows of all results together.
    let mut missing = Needs::default();
    for outcome in &command.outcomes {
        match settle(state, &mut recorded, outcome) {
            Ok(reply) => state.effect(Effect::Reply(reply)),
            Err(needs) => missing.and(needs),
        }
    }
    if !missing.is_empty() {
        return Err(missing.distinct());
    }
    write(state, recorded)
}

/// An instance that has been read but not yet written back.
struct Recorded {
    instance: Instance,
    /// A result was recorded.
    changed: bool,
}

fn settle(state: &mut State, recorded: &mut Option<Recorded>, command: &CompleteActivity) -> Loaded<Reply> {
    let stale = Ok(Reply::Refused(Refusal::StaleWorkItem));
    if command.epoch.lineage != state.meta.lineage {
        return stale;
    }
    let (task, id) = (command.activity.task(), command.activity.instance.as_str());
    if recorded.as_ref().is_none_or(|recorded| recorded.instance.id.as_str() != id) {
        write(state, recorded.take())?;
        *recorded = state
            .instance(&command.activity.instance_id())?
            .map(|instance| Recorded { instance, changed: false });
    }
    let current = match recorded.as_mut() {
        Some(found) if state.owns_activity(&found.instance, &command.execution, task)? => Some(found),
        Some(_) | None => None,
    };
    let Some(Recorded { instance, changed }) = current else {
        if state.close_detached_activity(task)? {
            return Ok(Reply::Done);
        }
        if let Some(found) = recorded.as_mut()
            && in_flight::on_result(state, &mut found.instance, command)?
        {
            found.changed = true;
            return Ok(Reply::Done);
        }
        return stale;
    };
    match state.activity(instance, task)? {
        Some(row) if row.awaits_silence => stale,
        Some(row) => {
            state.close_activity(instance, task, &row)?;
            record(state, instance, row.task, command, cancel_activity::failure(&row))?;
            *changed = true;
            Ok(Reply::Done)
        }
        None if mutants::active(mutants::ACTIVITY_RESULT_RECORDED_TWICE) => {
            record(state, instance, command.task, command, None)?;
            *changed = true;
            Ok(Reply::Done)
        }
        None if state.close_detached_activity(task)? => Ok(Reply::Done),
        // Tokens are signed, so the task existed. If this execution scheduled it, it already has a result.
        None if task.by > instance.begun() && task.by < state.id => Ok(Reply::Unchanged),
        None => stale,
    }
}

/// Stores the instance if it changed, and offers its turn.
fn write(state: &mut State, recorded: Option<Recorded>) -> Loaded<()> {
    let Some(Recorded { mut instance, changed: true }) = recorded else { return Ok(()) };
    state.store(&mut instance)?;
    state.offer_turn(&instance);
    Ok(())
}

fn record(
    state: &mut State,
    instance: &mut Instance,
    task: i32,
    command: &CompleteActivity,
    cancellation: Option<FailureDetails>,
) -> Loaded<()> {
    let is_owners = command.site == state.meta.owner;
    let site = if is_owners { "" } else { command.site.as_str() };
    let Some(mut failure) = cancellation.or_else(|| command.failure.clone()) else {
        let (at, result) = (StoredTimestamp::from(state.at), command.result.as_ref());
        let completed = |out: &mut Vec<u8>| encode::task_completed(out, at, task, result, site);
        return state.push_inbox_with(instance, Addressee::Execution, &completed);
    };
    failure.truncate();
    let failed =
        TaskFailed { task_scheduled_id: task, failure_details: Some(failure), site: site.to_owned() };
    let failed = event(state.at, EventKind::TaskFailed(failed));
    state.push_inbox(instance, Addressee::Execution, &failed)
}
