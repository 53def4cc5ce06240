//! Checks orchestration code against a recorded history.
//!
//! The code is compatible if it requests every recorded step and ends where the history does, unless a client
//! or the server ended the instance.

use outlast_proto::durable_task as pb;
use pb::history_event::EventType as Event;
use pb::orchestrator_action::OrchestratorActionType as Action;

use super::history;
use crate::definition::OrchestrationCode;
use crate::failure::{FOREIGN_AWAIT, Failure, NON_DETERMINISM};
use crate::orchestration::replay as code;
use crate::registry::Registry;

/// Failure kinds with which Outlast ends an execution whose turn it rejects.
const SERVERS_FAILURES: [&str; 4] = ["InvalidAction", "LimitExceeded", "NotSupported", "PayloadTooLarge"];

/// Replays a recorded history to check that the orchestration's code is still compatible with it.
///
/// Export histories with `outlast instance history ID -o json` and keep them as fixtures, to catch changes
/// that would break running instances.
///
/// The ending is not compared if the instance was terminated, or failed with one of the server's kinds:
/// `InvalidAction`, `LimitExceeded`, `NotSupported` or `PayloadTooLarge`. Use other kinds for your own
/// failures.
///
/// ```
/// # use outlast_sdk::{activity, orchestration, testing, ActivityContext, Context, Failure};
/// # #[activity]
/// # async fn hello(_: ActivityContext, name: String) -> Result<String, Failure> { Ok(name) }
/// #[orchestration]
/// async fn greet(ctx: Context, name: String) -> Result<String, Failure> {
///     ctx.timer(std::time::Duration::from_secs(1)).await; // this is new
///     ctx.call(hello, name).await
/// }
///
/// let history = r#"{ "events": [
///     { "at": "2026-11-21T10:00:00Z", "kind": "OrchestratorStarted" },
///     { "at": "2026-11-21T10:00:00Z", "kind": "ExecutionStarted", "name": "greet", "value": "ann" },
///     { "at": "2026-11-21T10:00:00Z", "kind": "TaskScheduled", "task": 1, "name": "hello", "value": "ann" }
/// ] }"#;
/// let difference = testing::replay(greet, history).unwrap_err();
/// assert!(difference.message.starts_with("history has TaskScheduled 'hello' at step 1, the code asked for a timer"));
/// ```
///
/// # Errors
/// The history cannot be parsed, or the code diverges from it. The failure describes the first difference.
pub fn replay<O: OrchestrationCode>(orchestration: O, history: &str) -> Result<(), Failure> {
    let mut past = history::read(history)?;
    // The code never saw the results that follow the end.
    let end = past.split_off(past.iter().position(is_end).unwrap_or(past.len()));
    let started = past.iter().find_map(|event| match &event.event_type {
        Some(Event::ExecutionStarted(started)) => Some(started.clone()),
        _ => None,
    });
    let started = started.ok_or_else(|| Failure::new("InvalidHistory", "this history has no start"))?;
    // The recorded orchestration name is not compared.
    let name = if started.name.is_empty() { orchestration.name().to_owned() } else { started.name };
    let mut registry = Registry::default();
    registry.add_orchestration(name, O::run);
    let request = pb::OrchestratorRequest {
        instance_id: started.orchestration_instance.unwrap_or_default().instance_id,
        past_events: past,
        // An empty event. Without any new event, the last turn would be rerun as after a rewind.
        new_events: vec![pb::HistoryEvent::default()],
        ..Default::default()
    };
    compare(code::run(&registry.orchestrations, request, String::new()).actions, end.first())
}

fn is_end(event: &pb::HistoryEvent) -> bool {
    matches!(event.event_type, Some(Event::ExecutionCompleted(_)))
}

/// Whether a client or the server ended the instance.
fn is_imposed(end: &pb::HistoryEvent) -> bool {
    let Some(Event::ExecutionCompleted(end)) = &end.event_type else { return false };
    end.orchestration_status() == pb::OrchestrationStatus::Terminated
        || end.failure_details.as_ref().is_some_and(|it| SERVERS_FAILURES.contains(&it.error_type.as_str()))
}

fn compare(actions: Vec<pb::OrchestratorAction>, end: Option<&pb::HistoryEvent>) -> Result<(), Failure> {
    let last = actions.into_iter().find_map(|action| match action.orchestrator_action_type {
        Some(Action::CompleteOrchestration(end)) => Some(end),
        _ => None,
    });
    let failure = last.as_ref().and_then(|own| own.failure_details.clone());
    let failure = failure.map(|details| Failure::from_wire(Some(details)));
    if let Some(failure) = failure.filter(|it| it.kind == NON_DETERMINISM || it.kind == FOREIGN_AWAIT) {
        return Err(failure);
    }
    match (last, end) {
        (_, Some(end)) if is_imposed(end) => Ok(()),
        (Some(own), Some(end)) => compare_ends(&own, end),
        (None, None) => Ok(()),
        (Some(_), None) => {
            Err(Failure::new(NON_DETERMINISM, "the code finished before the end of the history"))
        }
        (None, Some(_)) => Err(Failure::new(NON_DETERMINISM, "the history finished, but the code did not")),
    }
}

/// Outputs and messages may change with the code; whether it fails, and with what kind of error, may not.
fn compare_ends(own: &pb::CompleteOrchestrationAction, end: &pb::HistoryEvent) -> Result<(), Failure> {
    let Some(Event::ExecutionCompleted(end)) = &end.event_type else { return Ok(()) };
    let kind = |details: &Option<pb::TaskFailureDetails>| match details {
        Some(details) => format!("the failure '{}'", details.error_type),
        None => "an output".to_owned(),
    };
    let (kept, found) = (kind(&end.failure_details), kind(&own.failure_details));
    if kept == found {
        return Ok(());
    }
    Err(Failure::new(NON_DETERMINISM, format!("history ends with {kept}, the code with {found}")))
}
