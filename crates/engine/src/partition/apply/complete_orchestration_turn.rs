//! Applies a worker's turn result: the consumed events and the requested actions.
//!
//! Epoch, execution and turn must match exactly. One entry atomically records the consumed events,
//! the confirmation events and all effects of the actions.

use crate::event::{CompleteOrchestration, FailureDetails, encode};
use crate::mutants;
use crate::partition::apply::actions::{self, Outcome};
use crate::partition::apply::lifecycle::{self, End};
use crate::partition::apply::rewind::redelivery;
use crate::partition::apply::{continue_as_new, hold, terminate};
use crate::partition::command::{CompleteOrchestrationTurn, HOLDING_SINCE, QUIRKS_SINCE};
use crate::partition::effect::{Refusal, Reply};
use crate::partition::recheck;
use crate::partition::state::State;
use crate::partition::state::history::Addition;
use crate::partition::state::instances::{AnsweredTurn, Instance};
use crate::partition::state::status::{Ending, Status, StatusName};
use crate::partition::state::values::Value;
use crate::rows::Loaded;
use crate::time::Timestamp;

pub(super) fn apply(state: &mut State, command: &CompleteOrchestrationTurn) -> Loaded<Reply> {
    let Some(mut instance) = state.instance_named(&command.instance)? else {
        return Ok(Reply::Refused(Refusal::StaleWorkItem));
    };
    let answered = AnsweredTurn::of(command, &instance.row.execution);
    if instance.row.answered.as_ref() == Some(&answered) {
        return Ok(Reply::Unchanged);
    }
    if !is_current(state, &instance, command) {
        return Ok(Reply::Refused(Refusal::StaleWorkItem));
    }
    let mismatch = hold::mismatch(state, &instance, command)?;
    if let Some(mismatch) = mismatch.or_else(|| hold::unprompted_end(&instance, command)) {
        return hold::apply(state, instance, command, mismatch);
    }
    let was_pending = instance.status().shown() == StatusName::Pending;
    if was_pending || actions::end_it(&command.actions) {
        // The index rows are read last and are rarely used. A late miss would repeat the whole turn.
        state.want_listed(&instance)?;
    }
    let mut addition = consume(state, &mut instance, command, answered)?;
    if was_pending {
        state.changed(&instance);
    }
    let mut outcome = actions::perform_all(state, &mut instance, command, &mut addition)?;
    if let (Outcome::ContinuesAsNew(complete), Some(carried)) = (&mut outcome, &command.carried) {
        complete.carryover_events = carried.events(state, &instance, &addition)?;
    }
    recheck::after_turn(state, &mut instance, command, &addition)?;
    conclude(state, instance, addition, outcome)?;
    Ok(Reply::Done)
}

fn is_current(state: &State, instance: &Instance, command: &CompleteOrchestrationTurn) -> bool {
    let epoch = command.epoch;
    let is_lease = epoch.lease == state.meta.lease || mutants::active(mutants::TURN_OF_AN_OLDER_LEASE);
    let ours = epoch.lineage == state.meta.lineage && is_lease && epoch.term == state.id.term;
    (ours || mutants::active(mutants::TOKEN_WITHOUT_EPOCH))
        && !instance.is_ended()
        && command.execution == instance.row.execution
        && command.turn == instance.row.turn
        && command.delivered <= instance.row.inbox.map_or(0, |inbox| inbox.length())
}

/// How many of the delivered inbox items the worker consumed.
pub(super) fn consumed_items(
    state: &State,
    instance: &Instance,
    command: &CompleteOrchestrationTurn,
) -> Loaded<u32> {
    // The worker counts `OrchestratorStarted` as its first event; the inbox does not hold it.
    let processed = command.events_processed.map(|count| u32::try_from(count.saturating_sub(1)).unwrap_or(0));
    match processed {
        Some(events) => state.inbox_items_of(instance, events, command.delivered),
        None => Ok(command.delivered),
    }
}

/// Dequeues the events that the worker consumed, and records the turn.
fn consume(
    state: &mut State,
    instance: &mut Instance,
    command: &CompleteOrchestrationTurn,
    answered: AnsweredTurn,
) -> Loaded<Addition> {
    let consumed = consumed_items(state, instance, command)?;
    let started_at = Timestamp::from(command.started_at);
    let mut addition = Addition::default();
    addition
        .push_with(|out| encode::orchestrator_started(out, command.started_at, command.version.as_deref()));
    for event in state.take_inbox(instance, consumed)? {
        addition.push_bytes(&event);
    }
    if !matches!(instance.status(), Status::Running(_)) {
        instance.become_running();
    }
    let row = &mut *instance.row;
    row.answered = Some(answered);
    row.turn += 1;
    row.hold = None;
    row.is_patched = state.cluster_version >= HOLDING_SINCE
        && command.version.as_ref().is_some_and(|it| !it.patches.is_empty());
    row.started_at = Some(row.started_at.map_or(started_at, |last| started_at.max(last.into())).into());
    if command.trace.is_some() && command.trace.as_ref() != row.span.as_deref() {
        row.span = command.trace.clone().map(Box::new);
    }
    if command.custom_status.is_some() || clears_status(state, instance, command) {
        state.set_value(instance, Value::CustomStatus, command.custom_status.clone())?;
    }
    Ok(addition)
}

/// Every SDK reports the status that its replay has reached. An imposed end may come without a replay.
fn clears_status(state: &State, instance: &Instance, command: &CompleteOrchestrationTurn) -> bool {
    state.cluster_version >= QUIRKS_SINCE
        && instance.row.has_value(Value::CustomStatus)
        && !command.quirks.is_some_and(|it| it.keeps_status)
        && !command.actions.iter().any(hold::is_imposed_end)
}

fn conclude(state: &mut State, mut instance: Instance, addition: Addition, outcome: Outcome) -> Loaded<()> {
    let terminating = match instance.status() {
        Status::Terminating(terminating) => Some(terminating.recursive),
        Status::Pending(_)
        | Status::Running(_)
        | Status::Suspended(_)
        | Status::Stuck(_)
        | Status::Completed(_)
        | Status::Failed(_)
        | Status::Terminated(_) => None,
    };
    match (outcome, terminating) {
        (Outcome::Waits, _) => {
            state.append_history(&mut instance, addition)?;
            redelivery::after_turn(state, &mut instance)?;
            state.store(&mut instance)?;
            state.offer_turn(&instance);
            Ok(())
        }
        // A turn that has not seen a requested termination cannot cancel it.
        (Outcome::ContinuesAsNew(_), Some(_)) => {
            state.append_history(&mut instance, addition)?;
            terminate::finish(state, &mut instance).map(|_| ())
        }
        (Outcome::ContinuesAsNew(complete), None) => continue_as_new::apply(state, instance, *complete),
        (Outcome::Ends(ending, complete), _) => {
            // Regardless of its own outcome, because the recursive termination was acknowledged.
            let recursive = terminating.unwrap_or(false);
            lifecycle::end(state, &mut instance, addition, ended(ending, *complete, recursive))
        }
    }
}

fn ended(ending: Ending, complete: CompleteOrchestration, recursive: bool) -> End {
    let failure = match ending {
        Ending::Failed => complete
            .failure_details
            .or_else(|| complete.details.map(|details| FailureDetails::new("OrchestrationFailed", details))),
        Ending::Completed | Ending::Terminated => complete.failure_details,
    };
    End { ending, output: complete.result, failure, recursive }
}
