//! Handles completed and abandoned entity batches.
//!
//! Errors caused by user code, such as oversized values or invalid names, fail the operation, since a retry
//! would not help. If the response does not identify the operation, the batch is redelivered in smaller
//! parts. The partition decides whether a response is current and matches results to operations.

use std::collections::BTreeMap;

use engine::event::{EntityOperationSignaled, EventKind, FailureDetails, HistoryEvent};
use engine::id::{EntityId, InstanceId};
use engine::limits::{BATCH_ACTIONS_MAX, TURN_BYTES_MAX};
use engine::partition::command::{
    Command, CompleteEntityBatch, EntityOperation, OperationAction, OperationActionKind, OperationResult,
    StartDetached,
};
use node::Hub;
use outlast_proto::durable_task as proto;
use partition::dispatch::{Task, Token};
use prost::Message;
use proto::operation_action::OperationActionType;
use proto::operation_result::ResultType;
use runtime::config::IdReusePolicy;
use runtime::hex;
use runtime::observe::codes;
use tonic::Status;

use super::answers::{QUOTED_CHARS_MAX, abandon as abandon_item, answer_with, give_up, token};
use super::{tally, turn, undeliverable, unregistered};
use crate::grpc::call::Call;
use crate::grpc::{check, convert, status};

/// A batch's outcome.
pub(in crate::grpc) async fn complete(
    call: Call,
    answer: proto::EntityBatchResult,
) -> Result<proto::CompleteTaskResponse, Status> {
    let hub = call.hub().await?;
    tally::count_batch(tally::connection(&call), &answer);
    let settled = settle(&hub, answer).await;
    super::answers::worker_response(&call, &hub, settled)
}

/// Sends a batch's outcome to its partition, and returns once it is durable.
pub(super) async fn settle(hub: &Hub, answer: proto::EntityBatchResult) -> Result<(), Status> {
    let token = token(hub, &answer.completion_token)?;
    let (_, delivered, _) = handed_out(&token)?;
    let count = u32::try_from(answer.results.len()).unwrap_or(u32::MAX);
    if count > delivered {
        return Err(give_up(hub, &token, &format!("{count} results for {delivered} operations")));
    }
    if let Some(name) = unregistered::entity(&answer) {
        unregistered::pass_on(hub, &token, name);
        return Ok(());
    }
    if count == 0 || answer.requires_state || answer.failure_details.is_some() {
        // The batch had no effect, and may succeed on redelivery.
        if let Some(failure) = &answer.failure_details {
            // The message may quote a payload.
            let error_type = format!("{:.QUOTED_CHARS_MAX$}", failure.error_type);
            tracing::warn!(code = "OL-3008", hub = hub.name(), entity = %token.instance, error_type, "a worker failed to run an entity batch");
        }
        hub.abandoned(&token);
        return Ok(());
    }
    let reuse =
        if hub.lets_entities_replace() { IdReusePolicy::ReplaceFinished } else { IdReusePolicy::Reject };
    let outcome = kept(answer, reuse);
    match outcome.and_then(check_targets) {
        Ok(outcome) => match undeliverable::check_batch(hub, &token, &outcome).await {
            Ok(()) => upload_payloads(hub, &token, outcome).await,
            Err(failure) => fail(hub, &token, failure).await,
        },
        Err(failure) => fail(hub, &token, failure).await,
    }
}

/// Fails a batch with an invalid target id, because the engine would drop the action.
fn check_targets(batch: CompleteEntityBatch) -> Result<CompleteEntityBatch, FailureDetails> {
    let targets = batch.actions.iter().filter_map(|action| action.kind.as_ref()).map(|kind| match kind {
        OperationActionKind::Signal(signal) => &signal.entity,
        OperationActionKind::Start(start) => &start.instance,
    });
    for id in targets.filter(|id| !id.is_empty()) {
        InstanceId::parse(id).map_err(|problem| invalid(problem.to_string()))?;
    }
    Ok(batch)
}

/// Handles a batch whose response cannot be stored.
pub(super) async fn fail(hub: &Hub, token: &Token, mut failure: FailureDetails) -> Result<(), Status> {
    let why = failure.error_message.chars().take(QUOTED_CHARS_MAX).collect::<String>();
    if let (_, count @ 2.., _) = handed_out(token)? {
        return Err(give_up(
            hub,
            token,
            &format!("{why}; its {count} operations will be redelivered in smaller batches"),
        ));
    }
    // A signal has no caller to receive the failure.
    tracing::warn!(code = codes::TURN_INVALID.id, hub = hub.name(), entity = %token.instance, why, "entity operation failed");
    // The failure may quote the oversized input.
    turn::fit(&mut failure);
    let results = vec![OperationResult { output: None, failure: Some(failure) }];
    upload_payloads(
        hub,
        token,
        CompleteEntityBatch { results, keeps_state: true, ..CompleteEntityBatch::default() },
    )
    .await
}

async fn upload_payloads(hub: &Hub, token: &Token, outcome: CompleteEntityBatch) -> Result<(), Status> {
    let (turn, delivered, built_at) = handed_out(token)?;
    let command = CompleteEntityBatch {
        entity: token.instance.as_str().to_owned(),
        execution: token.execution.clone(),
        epoch: token.token_epoch(),
        turn,
        delivered,
        built_at,
        ..outcome
    };
    answer_with(hub, token, Box::new(Command::CompleteEntityBatch(command))).await
}

/// The batch number, operation count and log index in a token.
fn handed_out(token: &Token) -> Result<(u64, u32, u64), Status> {
    let Task::Batch { turn, delivered, built_at } = token.task else {
        return Err(status::invalid(
            &codes::TOKEN_INVALID,
            "the completion token is not for an entity batch",
        ));
    };
    Ok((turn, delivered, built_at))
}

pub(in crate::grpc) async fn abandon(
    call: Call,
    request: proto::AbandonEntityTaskRequest,
) -> Result<proto::AbandonEntityTaskResponse, Status> {
    abandon_item(&call, &request.completion_token).await?;
    Ok(proto::AbandonEntityTaskResponse {})
}

/// Converts a response to its stored form, or returns why it cannot be stored.
fn kept(
    answer: proto::EntityBatchResult,
    reuse: IdReusePolicy,
) -> Result<CompleteEntityBatch, FailureDetails> {
    Ok(CompleteEntityBatch {
        actions: actions(&answer, reuse)?,
        results: answer.results.into_iter().map(result).collect::<Result<_, _>>()?,
        state: answer.entity_state,
        ..CompleteEntityBatch::default()
    })
}

/// Validates and converts the operations' actions.
fn actions(
    answer: &proto::EntityBatchResult,
    reuse: IdReusePolicy,
) -> Result<Vec<OperationAction>, FailureDetails> {
    let bytes = answer.encoded_len();
    if bytes > TURN_BYTES_MAX || answer.actions.len() > BATCH_ACTIONS_MAX {
        let count = answer.actions.len();
        return Err(turn::too_large(format!(
            "the batch response has {bytes} bytes and {count} actions; the limits are {TURN_BYTES_MAX} \
             bytes and {BATCH_ACTIONS_MAX} actions"
        )));
    }
    turn::value("the entity's state", answer.entity_state.as_deref())?;
    // Derived from the token, so that a repeated response produces the same ids.
    let id = |number: usize| hex::id_of(format!("{} {number}", answer.completion_token).as_bytes());
    answer.actions.iter().enumerate().map(|(number, it)| action(it, id(number), reuse)).collect()
}

/// `id` identifies a signal.
fn action(
    action: &proto::OperationAction,
    id: String,
    reuse: IdReusePolicy,
) -> Result<OperationAction, FailureDetails> {
    let kind = match &action.operation_action_type {
        None => return Err(invalid("unsupported action kind".to_owned())),
        Some(OperationActionType::SendSignal(signal)) => {
            OperationActionKind::Signal(send_signal(signal, id)?)
        }
        Some(OperationActionType::StartNewOrchestration(start)) => {
            OperationActionKind::Start(Box::new(start_detached(start, reuse)?))
        }
    };
    Ok(OperationAction { kind: Some(kind) })
}

fn send_signal(
    signal: &proto::SendSignalAction,
    request_id: String,
) -> Result<EntityOperation, FailureDetails> {
    let entity = EntityId::parse(&signal.instance_id).map_err(|problem| invalid(problem.to_string()))?;
    turn::short("an operation's name", &signal.name)?;
    turn::value("an operation's input", signal.input.as_deref())?;
    let signaled = EntityOperationSignaled {
        request_id,
        operation: signal.name.clone(),
        scheduled_time: signal.scheduled_time.map(|time| check::time(time).into()),
        input: signal.input.clone(),
        target_instance_id: Some(entity.as_str().to_owned()),
        trace: signal.parent_trace_context.clone().and_then(convert::trace).map(Box::new),
    };
    let kind = Some(EventKind::EntityOperationSignaled(signaled));
    let event = Box::new(HistoryEvent { event_id: -1, timestamp: None, kind });
    Ok(EntityOperation { entity: entity.as_str().to_owned(), event })
}

fn start_detached(
    start: &proto::StartNewOrchestrationAction,
    reuse: IdReusePolicy,
) -> Result<StartDetached, FailureDetails> {
    if !start.instance_id.is_empty() {
        InstanceId::parse(&start.instance_id).map_err(|problem| invalid(problem.to_string()))?;
    }
    if EntityId::is_meant(&start.instance_id) {
        return Err(invalid(format!("{:?} is an entity id, not an orchestration id", start.instance_id)));
    }
    turn::name("an orchestration's name", &start.name)?;
    turn::value("an orchestration's input", start.input.as_deref())?;
    turn::version(start.version.as_deref())?;
    Ok(StartDetached {
        instance: start.instance_id.clone(),
        execution: String::new(),
        name: start.name.clone(),
        version: start.version.clone(),
        input: start.input.clone(),
        scheduled_start: check::scheduled_start(start.scheduled_time),
        trace: start.parent_trace_context.clone().and_then(convert::trace),
        tags: BTreeMap::new(),
        replaces_finished: reuse == IdReusePolicy::ReplaceFinished,
    })
}

/// An unstorable result invalidates the whole response, whose state includes the failing operation's changes.
fn result(result: proto::OperationResult) -> Result<OperationResult, FailureDetails> {
    match result.result_type {
        Some(ResultType::Success(success)) => {
            turn::value("an operation's result", success.result.as_deref())?;
            Ok(OperationResult { output: success.result, failure: None })
        }
        Some(ResultType::Failure(failure)) => {
            let details = failure.failure_details.unwrap_or_default();
            let mut failure = FailureDetails::decode(details.encode_to_vec().as_slice())
                .expect("both sides have the same field numbers");
            turn::fit(&mut failure);
            Ok(OperationResult { output: None, failure: Some(failure) })
        }
        None => Err(invalid("the worker's result is neither a success nor a failure".to_owned())),
    }
}

fn invalid(message: String) -> FailureDetails {
    FailureDetails { is_non_retriable: true, ..FailureDetails::new("InvalidAction", message) }
}

#[cfg(test)]
mod tests {
    use engine::limits::VALUE_BYTES_MAX;

    use super::*;

    fn success(result: &str) -> proto::OperationResult {
        let result = Some(result.to_owned());
        let success = proto::OperationResultSuccess { result, ..proto::OperationResultSuccess::default() };
        proto::OperationResult { result_type: Some(ResultType::Success(success)) }
    }

    fn answer(state: usize, actions: Vec<OperationActionType>) -> proto::EntityBatchResult {
        let action = |kind| proto::OperationAction { id: 1, operation_action_type: Some(kind) };
        proto::EntityBatchResult {
            results: vec![success("1"), success("2")],
            entity_state: Some("x".repeat(state)),
            actions: actions.into_iter().map(action).collect(),
            ..proto::EntityBatchResult::default()
        }
    }

    fn kept(answer: proto::EntityBatchResult) -> Result<CompleteEntityBatch, FailureDetails> {
        super::kept(answer, IdReusePolicy::Reject)
    }

    fn failures(command: &CompleteEntityBatch) -> Vec<&str> {
        let failures = command.results.iter().filter_map(|result| result.failure.as_ref());
        failures.map(|failure| failure.error_type.as_str()).collect()
    }

    #[test]
    fn oversized_state_is_rejected() {
        let largest = kept(answer(VALUE_BYTES_MAX, Vec::new())).unwrap();
        assert!(failures(&largest).is_empty() && !largest.keeps_state);
        assert_eq!(kept(answer(VALUE_BYTES_MAX + 1, Vec::new())).unwrap_err().error_type, "PayloadTooLarge");
    }

    #[test]
    fn invalid_action_is_rejected() {
        let signal = |to: &str, name: &str| {
            OperationActionType::SendSignal(proto::SendSignalAction {
                instance_id: to.to_owned(),
                name: name.to_owned(),
                ..proto::SendSignalAction::default()
            })
        };
        let start = |id: &str, name: &str| {
            OperationActionType::StartNewOrchestration(proto::StartNewOrchestrationAction {
                instance_id: id.to_owned(),
                name: name.to_owned(),
                ..proto::StartNewOrchestrationAction::default()
            })
        };
        let done =
            kept(answer(1, vec![signal("@Counter@b", ""), start("", "order"), start("x", "order")])).unwrap();
        assert!(failures(&done).is_empty());
        assert_eq!(done.actions.len(), 3);
        let Some(OperationActionKind::Signal(sent)) = &done.actions[0].kind else { panic!("no signal") };
        let Some(EventKind::EntityOperationSignaled(sent)) = &sent.event.kind else { panic!("no signal") };
        assert_eq!(sent.request_id.len(), 32, "a .NET worker loses its stream with a signal that has no id");
        for bad in
            [signal("nobody", "add"), signal("@a@b", "\u{10ffff}"), start("@a@b", "order"), start("x", "")]
        {
            assert_eq!(kept(answer(1, vec![bad])).unwrap_err().error_type, "InvalidAction");
        }
    }

    #[test]
    fn operation_with_an_unstorable_result_changes_nothing() {
        let with = |result| {
            let mut answer = answer(1, Vec::new());
            answer.results[0] = result;
            kept(answer)
        };
        assert!(failures(&with(success(&"x".repeat(VALUE_BYTES_MAX))).unwrap()).is_empty());
        assert_eq!(
            with(success(&"x".repeat(VALUE_BYTES_MAX + 1))).unwrap_err().error_type,
            "PayloadTooLarge"
        );
        assert_eq!(with(proto::OperationResult::default()).unwrap_err().error_type, "InvalidAction");
    }
}
