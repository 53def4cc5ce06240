//! Holds an instance whose code does not match its history.
//!
//! Only the reason is stored. The turn stays due, so every leader offers it again, and the first result that matches
//! ends the hold.

use std::collections::BTreeSet;
use std::convert::Infallible;

use prost::Message as _;

use crate::cluster_version::CLUSTER_VERSION;
use crate::event::{Action, ActionKind, EventKind, HistoryEvent};
use crate::limits::REWIND_BYTES_MAX;
use crate::mutants;
use crate::partition::apply::terminate;
use crate::partition::command::{CompleteOrchestrationTurn, QUIRKS_SINCE};
use crate::partition::effect::{Effect, Reply};
use crate::partition::state::State;
use crate::partition::state::inbox::InboxItem;
use crate::partition::state::instances::Instance;
use crate::partition::state::queue::ScanControl;
use crate::partition::state::status::{Status, StatusName};
use crate::rows::Loaded;

/// The start of the year 9999. Dapr marks a wait without a timeout with a later timer, which replay may skip.
const NEVER_SECONDS: i64 = 253_370_764_800;
const ENDS_UNPROMPTED: &str = "the code ends where earlier code waited";

/// Why the turn cannot come from the code that wrote the history, if there is evidence of that.
pub(super) fn mismatch(
    state: &State,
    instance: &Instance,
    turn: &CompleteOrchestrationTurn,
) -> Loaded<Option<String>> {
    let check = turn.check.as_deref();
    let rules = Rules {
        patches: instance.row.is_patched && !turn.actions.iter().any(is_imposed_end),
        cluster_version: state.cluster_version,
    };
    let has_evidence = check.is_some_and(|it| it.reported.is_some() || it.end.is_some());
    if !has_evidence && !rules.patches && !rules.has_unique_ids(turn) {
        return Ok(None);
    }
    let is_long = instance.row.history.is_some_and(|it| it.bytes() > REWIND_BYTES_MAX);
    let history = if is_long { Vec::new() } else { state.whole_history(instance)? };
    let is_delivered = |text: &str| delivered_failure(state, instance, turn.delivered, text);
    rules.compare(&history.iter().map(|(_, event)| event), turn, is_delivered)
}

/// Why a turn without new events cannot come from the code that wrote `history`, if there is evidence of that.
/// `recorded` is the status that the history ends with.
pub fn replay_mismatch(
    history: &[HistoryEvent],
    recorded: StatusName,
    turn: &CompleteOrchestrationTurn,
) -> Option<String> {
    let rules = Rules { patches: !turn.actions.iter().any(is_imposed_end), cluster_version: CLUSTER_VERSION };
    let Ok(found) = rules.compare(&history.iter(), turn, |_| Ok::<_, Infallible>(false));
    found.or_else(|| {
        let end = turn.actions.iter().find_map(|action| {
            let Some(ActionKind::CompleteOrchestration(end)) = &action.kind else { return None };
            Some(end)
        })?;
        let earlier = if recorded == StatusName::Completed { "completed" } else { "waited" };
        match &end.failure_details {
            Some(it) if recorded != StatusName::Failed => Some(format!(
                "the code fails where earlier code {earlier}, with {}: {}",
                it.error_type, it.error_message
            )),
            Some(_) | None => (!recorded.is_terminal()).then(|| ENDS_UNPROMPTED.to_owned()),
        }
    })
}

/// The comparisons that apply to a turn, besides those that its gateway asks for.
#[derive(Clone, Copy)]
struct Rules {
    /// The code must apply the patches of the previous turn.
    patches: bool,
    cluster_version: u32,
}

impl Rules {
    fn has_unique_ids(self, turn: &CompleteOrchestrationTurn) -> bool {
        self.cluster_version >= QUIRKS_SINCE && turn.check.as_ref().is_some_and(|it| it.has_unique_ids)
    }

    /// `is_delivered` tells whether one of the turn's new events is a failure with this text.
    fn compare<'a, E>(
        self,
        history: &(impl DoubleEndedIterator<Item = &'a HistoryEvent> + Clone),
        turn: &CompleteOrchestrationTurn,
        is_delivered: impl FnOnce(&str) -> Result<bool, E>,
    ) -> Result<Option<String>, E> {
        let check = turn.check.as_deref();
        let (reported, end) = check.map_or((None, None), |it| (it.reported.as_deref(), it.end));
        let events = || history.clone();
        let failure = check.map_or("", |it| it.failure.as_str());
        if self.patches
            && let Some(patch) = events().rev().find_map(patches).and_then(|it| missing(it, turn))
        {
            let cause =
                if failure.is_empty() { String::new() } else { format!(", and failed with {failure}") };
            return Ok(Some(format!(
                "the history has the patch \"{patch}\", but the code did not apply it{cause}"
            )));
        }
        if let Some(text) = reported
            && !events().any(|event| failed_with(event, text))
            && !is_delivered(text)?
        {
            return Ok(Some(failure.to_owned()));
        }
        if self.has_unique_ids(turn)
            && let Some(id) = repeated_step(events(), &turn.actions)
        {
            return Ok(Some(format!(
                "the code requested step {id} at another point than the history has it"
            )));
        }
        let unreached = end.and_then(|end| events().find(|event| is_step(event) && event.event_id >= end));
        Ok(unreached.map(|HistoryEvent { event_id, .. }| match failure {
            "" => format!("the code finished before step {event_id} of the history"),
            _ => format!("the code failed before step {event_id} of the history, with {failure}"),
        }))
    }
}

/// The id of a recorded step that the code requests as a new one.
fn repeated_step<'a>(history: impl Iterator<Item = &'a HistoryEvent>, actions: &[Action]) -> Option<i32> {
    let recorded: BTreeSet<i32> = history.filter(|it| is_step(it)).map(|it| it.event_id).collect();
    let steps = actions.iter().filter(|it| !matches!(it.kind, Some(ActionKind::CompleteOrchestration(_))));
    steps.map(|it| it.id).find(|id| recorded.contains(id))
}

/// Why a recheck may not end the execution, if it tries to. Otherwise one bad release would end all waiting instances.
pub(super) fn unprompted_end(instance: &Instance, turn: &CompleteOrchestrationTurn) -> Option<String> {
    let is_end =
        |it: &Action| matches!(it.kind, Some(ActionKind::CompleteOrchestration(_))) && !is_imposed_end(it);
    let is_unprompted = instance.row.unconfirmed.is_some_and(|it| it.is_rechecking() && !it.may_end)
        && turn.quirks.is_some_and(|it| it.may_stop_silently)
        && turn.actions.iter().any(is_end);
    is_unprompted.then(|| format!("{ENDS_UNPROMPTED}; resume the instance to accept that"))
}

/// Discards the turn's result and records why.
pub(super) fn apply(
    state: &mut State,
    mut instance: Instance,
    turn: &CompleteOrchestrationTurn,
    mismatch: String,
) -> Loaded<Reply> {
    if matches!(instance.status(), Status::Terminating(_)) {
        return terminate::finish(state, &mut instance).map(|_| Reply::Unchanged);
    }
    if !instance.has_turn() {
        // It was suspended while the worker ran.
        return Ok(Reply::Unchanged);
    }
    if mutants::active(mutants::HELD_TURN_CONSUMES_EVENTS) {
        state.take_inbox(&mut instance, turn.delivered)?;
        state.store(&mut instance)?;
    }
    let reason = match &turn.check {
        Some(check) => format!("{mismatch} [worker {}]", check.worker),
        None => mismatch,
    };
    let first_reason = instance.row.hold.is_none().then(|| reason.clone());
    if instance.row.hold.as_deref() != Some(reason.as_str()) {
        instance.row.hold = Some(reason.into());
        state.store(&mut instance)?;
    }
    state.effect(Effect::HoldTurn { instance: instance.id, first_reason });
    Ok(Reply::Unchanged)
}

/// A termination, or a failure that the gateway or the SDK put in place of the code's result.
pub(super) fn is_imposed_end(action: &Action) -> bool {
    let Some(ActionKind::CompleteOrchestration(end)) = &action.kind else { return false };
    action.id < 0 || end.orchestration_status == StatusName::Terminated.wire()
}

/// Each turn records all the patches that its replay applied.
fn patches(event: &HistoryEvent) -> Option<&[String]> {
    let Some(EventKind::OrchestratorStarted(started)) = &event.kind else { return None };
    Some(&started.version.as_ref()?.patches)
}

fn missing<'a>(recorded: &'a [String], turn: &CompleteOrchestrationTurn) -> Option<&'a String> {
    recorded.iter().find(|patch| turn.version.as_ref().is_none_or(|it| !it.patches.contains(patch)))
}

fn is_step(event: &HistoryEvent) -> bool {
    if let Some(EventKind::TimerCreated(timer)) = &event.kind {
        return timer.fire_at.is_some_and(|at| at.seconds < NEVER_SECONDS);
    }
    matches!(
        event.kind,
        Some(
            EventKind::TaskScheduled(_)
                | EventKind::SubOrchestrationInstanceCreated(_)
                | EventKind::EventSent(_)
                | EventKind::EntityOperationCalled(_)
                | EventKind::EntityOperationSignaled(_)
                | EventKind::EntityLockRequested(_)
                | EventKind::EntityUnlockSent(_)
        )
    )
}

fn failed_with(event: &HistoryEvent, text: &str) -> bool {
    let failure = match &event.kind {
        Some(EventKind::SubOrchestrationInstanceFailed(it)) => &it.failure_details,
        Some(EventKind::TaskFailed(it)) => &it.failure_details,
        Some(EventKind::EntityOperationFailed(it)) => &it.failure_details,
        Some(_) | None => return false,
    };
    let mut causes = std::iter::successors(failure.as_ref(), |it| it.inner_failure.as_deref());
    !text.is_empty() && causes.any(|it| it.error_message.contains(text))
}

/// Whether one of the first `count` events in the inbox is a failure with this text.
fn delivered_failure(state: &State, instance: &Instance, count: u32, text: &str) -> Loaded<bool> {
    let (mut is_found, mut read) = (false, 0);
    instance.inbox_queue().scan(&state.tx, instance.row.inbox, |item| {
        read += 1;
        is_found = HistoryEvent::decode(InboxItem::read(item).event).is_ok_and(|it| failed_with(&it, text));
        if is_found || read >= count { ScanControl::Enough } else { ScanControl::Further }
    })?;
    Ok(is_found)
}
