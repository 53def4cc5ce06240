//! Validates the actions of an orchestration turn.
//!
//! A response that no SDK would send is invalid: the turn is redelivered, and the reason is eventually
//! recorded on the instance. An error that user code can cause (an oversized value, invalid name or
//! unsupported feature) fails the orchestration, since a retry would not help.

mod carry_over;

use std::collections::BTreeMap;

use engine::event::{
    Action, ActionKind, CompleteOrchestration, CreateSubOrchestration, EntityMessage, EventKind,
    FailureDetails, ScheduleTask, Value, ValueKind,
};
use engine::id::{EntityId, InstanceId};
use engine::limits::{
    NAME_BYTES_MAX, NOTE_BYTES_MAX, TAGS_MAX, TURN_ACTIONS_MAX, TURN_BYTES_MAX, VALUE_BYTES_MAX,
};
use engine::payload::{has_mark, without_references};
use outlast_proto::durable_task::OrchestrationStatus;
use prost::Message;
use runtime::observe::codes;

pub(super) use self::carry_over::carry_over_own_events;
use super::dotnet;
use super::wire::TurnAnswer;

/// Error type for an exceeded size limit.
const TOO_LARGE: &str = "PayloadTooLarge";
/// Error type for an invalid name, id or count.
const INVALID: &str = "InvalidAction";
/// Error type for an unsupported feature.
const NOT_SUPPORTED: &str = "NotSupported";
/// Maximum nesting of a failure's properties. Protobuf decoders, including the log's, accept 100 levels: 32
/// causes, three per property level, and the enclosing messages.
const PROPERTY_DEPTH_MAX: usize = 8;
/// Distinct patches of a Dapr orchestration.
pub(super) const PATCHES_MAX: usize = 1_000;
/// Id of the failure action that replaces an orchestration's own actions.
const ACTION_OURS: i32 = -1;

/// Returns the response in a form that is safe to log, or why it is invalid.
pub(in crate::grpc) fn check(mut answer: TurnAnswer, bytes: usize) -> Result<TurnAnswer, String> {
    let mut failure = check_whole(&answer, bytes).err();
    answer.custom_status.as_mut().map(without_references);
    for action in &mut answer.actions {
        if failure.is_some() {
            break;
        }
        failure = check_action(action)?;
    }
    if answer.actions.iter().any(is_terminated) {
        // The code requested the other actions before it reached the termination, which is already acknowledged.
        answer.actions.retain(is_terminated);
    }
    if answer.actions.iter().any(is_mismatch) {
        // Replay stopped early, so the other actions may already have been executed.
        answer.actions.retain(is_mismatch);
    }
    answer.trace.take_if(|trace| trace.span_id.as_deref().is_some_and(|id| short("a span", id).is_err()));
    if let Some(mut failure) = failure {
        // The failure may quote the oversized input.
        fit(&mut failure);
        answer.actions = vec![failed(failure)];
        answer.version = None;
        answer.custom_status = answer.custom_status.filter(|status| status.len() <= NOTE_BYTES_MAX);
    }
    Ok(answer)
}

pub(super) fn is_terminated(action: &Action) -> bool {
    let terminated = OrchestrationStatus::Terminated as i32;
    matches!(&action.kind, Some(ActionKind::CompleteOrchestration(it)) if it.orchestration_status == terminated)
}

/// Whether the action is an SDK's non-determinism failure.
pub(super) fn is_mismatch(action: &Action) -> bool {
    let Some(FailureDetails { error_type, error_message, .. }) = failure(action) else { return false };
    match error_type.rsplit('.').next() {
        // Python and JavaScript; Java; .NET
        Some(
            "NonDeterminismError"
            | "NonDeterministicOrchestratorException"
            | "NonDeterministicOrchestrationException",
        ) => true,
        // Go
        Some("errorString") => error_message.starts_with("a previous execution called "),
        Some(_) | None => false,
    }
}

/// The failure details, if the action fails the orchestration.
pub(super) fn failure(action: &Action) -> Option<&FailureDetails> {
    match &action.kind {
        Some(ActionKind::CompleteOrchestration(completion)) => completion.failure_details.as_ref(),
        _ => None,
    }
}

fn check_whole(answer: &TurnAnswer, bytes: usize) -> Verdict {
    let actions = answer.actions.len();
    if bytes > TURN_BYTES_MAX || actions > TURN_ACTIONS_MAX {
        return Err(too_large(format!(
            "the turn's response has {bytes} bytes and {actions} actions; the limits are {TURN_BYTES_MAX} \
             bytes and {TURN_ACTIONS_MAX} actions ({})",
            codes::TURN_TOO_LARGE.id
        )));
    }
    if let Some(chosen) = &answer.version {
        if chosen.patches.len() > PATCHES_MAX {
            return Err(invalid(format!("an orchestration can apply at most {PATCHES_MAX} patches")));
        }
        chosen.patches.iter().try_for_each(|patch| short("a patch name", patch))?;
        version(chosen.name.as_deref())?;
    }
    note("the custom status", answer.custom_status.as_deref())
}

pub(in crate::grpc) fn too_large(message: String) -> FailureDetails {
    FailureDetails { is_non_retriable: true, ..FailureDetails::new(TOO_LARGE, message) }
}

/// Truncates a failure for storage: first the depth of its causes, then its texts to `NOTE_BYTES_MAX`.
pub(in crate::grpc) fn fit(failure: &mut FailureDetails) {
    failure.truncate();
    let mut next = Some(&mut *failure);
    while let Some(failure) = next {
        failure.properties.retain(|_, value| !is_deeper(value, PROPERTY_DEPTH_MAX));
        next = failure.inner_failure.as_deref_mut();
    }
    without_references(failure);
    if failure.encoded_len() <= NOTE_BYTES_MAX {
        return;
    }
    failure.inner_failure = None;
    failure.properties.clear();
    let texts =
        [Some(&mut failure.error_type), Some(&mut failure.error_message), failure.stack_trace.as_mut()];
    for text in texts.into_iter().flatten() {
        cut(text, NOTE_BYTES_MAX / 4);
    }
}

/// Whether a value is nested more than `levels` deep.
fn is_deeper(value: &Value, levels: usize) -> bool {
    let within = |value: &Value| levels == 0 || is_deeper(value, levels - 1);
    match &value.kind {
        Some(ValueKind::Object(object)) => object.fields.values().any(within),
        Some(ValueKind::Array(array)) => array.values.iter().any(within),
        Some(ValueKind::Null(_) | ValueKind::Number(_) | ValueKind::Text(_) | ValueKind::Bool(_)) | None => {
            false
        }
    }
}

fn cut(text: &mut String, bytes_max: usize) {
    if text.len() > bytes_max {
        let end = (0..=bytes_max).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
        text.truncate(end);
    }
}

/// An action that fails the orchestration.
pub(super) fn failed(failure: FailureDetails) -> Action {
    let completion = CompleteOrchestration {
        orchestration_status: OrchestrationStatus::Failed as i32,
        failure_details: Some(failure),
        ..CompleteOrchestration::default()
    };
    Action { id: ACTION_OURS, kind: Some(ActionKind::CompleteOrchestration(completion)) }
}

type Verdict = Result<(), FailureDetails>;

/// `Err` means an invalid response. `Some` is a failure for the orchestration.
fn check_action(action: &mut Action) -> Result<Option<FailureDetails>, String> {
    let Some(kind) = &mut action.kind else {
        return Err(format!("action {} has an unsupported kind", action.id));
    };
    if let ActionKind::SendEvent(event) = kind
        && let Some(message) = dotnet::message(event)
    {
        *kind = message;
    }
    if let ActionKind::ScheduleTask(ScheduleTask { parent_trace_context: trace, .. })
    | ActionKind::CreateSubOrchestration(CreateSubOrchestration {
        parent_trace_context: trace, ..
    }) = kind
    {
        trace.take_if(|trace| !trace.is_sound());
    }
    if let ActionKind::SendEntityMessage(message) = kind
        && let Some(EntityMessage::EntityOperationSignaled(signal)) = &mut message.kind
    {
        // An Outlast extension: orchestrations cannot set it in the protocol.
        signal.trace = None;
    }
    let verdict = match kind {
        ActionKind::ScheduleTask(task) => name("an activity's name", &task.name)
            .and_then(|()| version(task.version.as_deref()))
            .and_then(|()| value("an activity's input", task.input.as_deref()))
            .and_then(|()| tags(&task.tags)),
        ActionKind::CreateSubOrchestration(child) => name("a sub-orchestration's name", &child.name)
            .and_then(|()| version(child.version.as_deref()))
            .and_then(|()| value("a sub-orchestration's input", child.input.as_deref()))
            .and_then(|()| tags(&child.tags))
            .and_then(|()| if child.instance_id.is_empty() { Ok(()) } else { instance(&child.instance_id) }),
        ActionKind::CreateTimer(timer) if timer.fire_at.is_none() => {
            return Err(format!("timer {} has no fire time", action.id));
        }
        ActionKind::CreateTimer(_) => Ok(()),
        ActionKind::SendEvent(event) => {
            let Some(target) = &event.instance else {
                return Err(format!("event {} has no target", action.id));
            };
            instance(&target.instance_id)
                .and_then(|()| name("an event's name", &event.name))
                .and_then(|()| value("an event's data", event.data.as_deref()))
        }
        ActionKind::CompleteOrchestration(completion) => return check_completion(completion),
        ActionKind::TerminateOrchestration(terminate) => instance(&terminate.instance_id)
            .and_then(|()| value("the termination reason", terminate.reason.as_deref())),
        ActionKind::SendEntityMessage(message) => entity_message(message.kind.as_ref()),
        ActionKind::RewindOrchestration(_) => {
            Err(not_supported("rewind is not supported as an orchestrator action".to_owned()))
        }
    };
    Ok(verdict.err())
}

/// The engine validates targets. A call to a non-entity fails, and the calling orchestration continues.
fn entity_message(message: Option<&EntityMessage>) -> Verdict {
    match message {
        Some(EntityMessage::EntityOperationSignaled(signal)) => {
            short("an operation's name", &signal.operation)
                .and_then(|()| short("a request id", &signal.request_id))
                .and_then(|()| target(signal.target_instance_id.as_deref()))
                .and_then(|()| value("an operation's input", signal.input.as_deref()))
        }
        Some(EntityMessage::EntityOperationCalled(call)) => short("an operation's name", &call.operation)
            .and_then(|()| short("a request id", &call.request_id))
            .and_then(|()| sender(call.parent_instance_id.as_deref()))
            .and_then(|()| sender(call.parent_execution_id.as_deref()))
            .and_then(|()| target(call.target_instance_id.as_deref()))
            .and_then(|()| value("an operation's input", call.input.as_deref())),
        Some(EntityMessage::EntityLockRequested(lock)) => {
            short("the id of a critical section", &lock.critical_section_id)
                .and_then(|()| sender(lock.parent_instance_id.as_deref()))
                .and_then(|()| lock.lock_set.iter().try_for_each(|entity| target(Some(entity))))
        }
        Some(EntityMessage::EntityUnlockSent(unlock)) => {
            short("the id of a critical section", &unlock.critical_section_id)
                .and_then(|()| sender(unlock.parent_instance_id.as_deref()))
                .and_then(|()| target(unlock.target_instance_id.as_deref()))
        }
        None => Ok(()),
    }
}

/// The engine quotes a target that is not an entity id.
fn target(id: Option<&str>) -> Verdict {
    id.map_or(Ok(()), |id| short("an entity's id", id))
}

fn sender(id: Option<&str>) -> Verdict {
    id.map_or(Ok(()), |id| short("the sender's id", id))
}

pub(super) fn short(what: &str, text: &str) -> Verdict {
    if has_mark(text) {
        return Err(invalid(format!("{what} must not contain U+10FFFF")));
    }
    if text.len() > NAME_BYTES_MAX {
        return Err(invalid(format!("{what} must have at most {NAME_BYTES_MAX} bytes, not {}", text.len())));
    }
    Ok(())
}

fn check_completion(completion: &mut CompleteOrchestration) -> Result<Option<FailureDetails>, String> {
    use OrchestrationStatus as Status;
    match Status::try_from(completion.orchestration_status) {
        Ok(Status::Completed | Status::Failed | Status::Terminated | Status::ContinuedAsNew) => {}
        Ok(Status::Running | Status::Canceled | Status::Pending | Status::Suspended) | Err(_) => {
            return Err(format!("status {} is not a terminal status", completion.orchestration_status));
        }
    }
    if let Some(failure) = &mut completion.failure_details {
        fit(failure);
    }
    completion.details.as_mut().map(without_references);
    // Only raised events carry over. Another kind could contain a failure that was not validated.
    completion.carryover_events.retain(|event| matches!(event.kind, Some(EventKind::EventRaised(_))));
    let verdict = value("the orchestration's result", completion.result.as_deref())
        .and_then(|()| note("the orchestration's details", completion.details.as_deref()))
        .and_then(|()| version(completion.new_version.as_deref()))
        .and_then(|()| tags(&completion.tags))
        .and_then(|()| {
            completion.carryover_events.iter().try_for_each(|event| match &event.kind {
                Some(EventKind::EventRaised(raised)) => short("an event's name", &raised.name),
                _ => Ok(()),
            })
        });
    Ok(verdict.err())
}

pub(super) fn not_supported(message: String) -> FailureDetails {
    FailureDetails { is_non_retriable: true, ..FailureDetails::new(NOT_SUPPORTED, message) }
}

fn invalid(message: String) -> FailureDetails {
    FailureDetails { is_non_retriable: true, ..FailureDetails::new(INVALID, message) }
}

pub(super) fn name(what: &str, text: &str) -> Verdict {
    if text.is_empty() || text.len() > NAME_BYTES_MAX {
        return Err(invalid(format!("{what} must have 1 to {NAME_BYTES_MAX} bytes, not {}", text.len())));
    }
    short(what, text)
}

pub(super) fn version(text: Option<&str>) -> Verdict {
    text.map_or(Ok(()), |text| short("a version", text))
}

/// Checks a user payload against the value limit.
pub(super) fn value(what: &str, text: Option<&str>) -> Verdict {
    bounded(what, text, VALUE_BYTES_MAX)
}

/// Checks a text that is returned with every instance.
fn note(what: &str, text: Option<&str>) -> Verdict {
    bounded(what, text, NOTE_BYTES_MAX)
}

fn bounded(what: &str, text: Option<&str>, max: usize) -> Verdict {
    match text {
        Some(text) if text.len() > max => {
            Err(too_large(format!("{what} has {} bytes, exceeding the limit of {max}", text.len())))
        }
        Some(_) | None => Ok(()),
    }
}

fn tags(tags: &BTreeMap<String, String>) -> Verdict {
    tags.iter()
        .try_for_each(|(key, value)| short("a tag's key", key).and_then(|()| short("a tag", value)))?;
    let count = tags.len();
    if count > TAGS_MAX {
        Err(invalid(format!("{count} tags exceed the limit of {TAGS_MAX}")))
    } else {
        Ok(())
    }
}

fn instance(id: &str) -> Verdict {
    if EntityId::is_meant(id) {
        let message = format!(
            "{id:?} is an entity, not an orchestration: it can be called, signalled and locked, but cannot \
             receive events"
        );
        return Err(not_supported(message));
    }
    InstanceId::parse(id).map(drop).map_err(|error| invalid(format!("{error}; got {id:?}")))
}

#[cfg(test)]
mod tests;
