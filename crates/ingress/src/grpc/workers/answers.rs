//! Handles worker responses: completed turns and activities, and abandoned items.
//!
//! `Hub::answer` forwards them to the partition and handles failures to do so.

use engine::event::{ActionKind, FailureDetails};
use engine::id::InstanceId;
use engine::limits::{TURN_BYTES_MAX, VALUE_BYTES_MAX};
use engine::partition::command::{ActivityKey, Command, CompleteActivity, CompleteOrchestrationTurn};
use engine::partition::effect::{Refusal, Reply};
use node::Hub;
use outlast_proto::durable_task as proto;
use partition::dispatch::{Invalid, Task, Token};
use partition::messages::Unavailable;
use prost::Message;
use runtime::config::IdReusePolicy;
use runtime::observe::codes;
use tonic::Status;

use super::parts::{Joined, PartOf, Parts};
use super::replay_check::{self, Sender};
use super::tokenless::{self, go, java};
use super::wire::{ActivityAnswer, TurnAnswer};
use super::{tally, turn, undeliverable, unregistered};
use crate::grpc::call::Call;
use crate::grpc::serve::Shared;
use crate::grpc::status;

/// Maximum length of worker text quoted in a status, which is sent in a header.
pub(super) const QUOTED_CHARS_MAX: usize = 1_000;

/// An activity's outcome.
pub(in crate::grpc) async fn complete_activity(
    call: Call,
    mut answer: ActivityAnswer,
) -> Result<proto::CompleteTaskResponse, Status> {
    let (site, hub) = (call.site()?.to_owned(), call.hub().await?);
    tokenless::put_token_back(&hub, &mut answer);
    tally::count_activity(tally::connection(&call), &answer);
    let settled = settle_activity(&hub, answer, site).await;
    worker_response(&call, &hub, settled)
}

/// Sends an activity's outcome to its partition, and returns once it is durable. `site` is the worker's.
pub(super) fn settle_activity(
    hub: &Hub,
    mut answer: ActivityAnswer,
    site: String,
) -> impl Future<Output = Result<(), Status>> {
    let signed = std::mem::take(&mut answer.completion_token);
    settle(hub, check_activity(hub, &signed, answer, site))
}

/// A validated response; `None` if there is no command for the partition.
pub(super) type Checked = Result<Option<(Token, Box<Command>)>, Status>;

/// Separate from validation, so that the future awaiting the commit reserves no space for the response.
async fn settle(hub: &Hub, checked: Checked) -> Result<(), Status> {
    let Some((token, command)) = checked? else { return Ok(()) };
    answer_with(hub, &token, command).await
}

/// Validates a result. `signed` is the completion token, which the caller has taken out of it.
pub(super) fn check_activity(hub: &Hub, signed: &str, answer: ActivityAnswer, site: String) -> Checked {
    let token = token(hub, signed)?;
    same_instance(&token, &answer.instance)?;
    let Task::Activity { scheduled_by, ordinal, task } = token.task else {
        return Err(invalid("the completion token is not for an activity"));
    };
    if let Some(name) = unregistered::activity(&answer) {
        unregistered::pass_on(hub, &token, name);
        return Ok(None);
    }
    let (result, failure) = outcome(answer);
    let command = Box::new(Command::CompleteActivity(CompleteActivity {
        activity: ActivityKey {
            instance: (&token.instance).into(),
            term: scheduled_by.term,
            index: scheduled_by.index,
            ordinal,
        },
        epoch: token.token_epoch(),
        execution: token.execution.clone(),
        task,
        result,
        failure,
        site,
    }));
    Ok(Some((token, command)))
}

/// A result that cannot be stored fails the activity, since a retry would not make it smaller.
fn outcome(answer: ActivityAnswer) -> (Option<String>, Option<FailureDetails>) {
    let bytes = answer.result.as_ref().map_or(0, String::len);
    match answer.failure {
        Some(mut failure) => {
            turn::fit(&mut failure);
            (None, Some(failure))
        }
        None if bytes > VALUE_BYTES_MAX => {
            let message =
                format!("the activity's result has {bytes} bytes, exceeding the limit of {VALUE_BYTES_MAX}");
            (None, Some(turn::too_large(message)))
        }
        None => (answer.result, None),
    }
}

/// Handles a turn's response, or one chunk of it.
pub(in crate::grpc) async fn complete_turn(
    call: Call,
    mut answer: TurnAnswer,
) -> Result<proto::CompleteTaskResponse, Status> {
    let hub = call.hub().await?;
    tokenless::put_token_back(&hub, &mut answer);
    tally::count_turn(tally::connection(&call), &answer);
    let is_inferred = go::find_in_turn(&hub, &call.peer.latest, &mut answer);
    let sender = if is_inferred { Sender::Unproven(&call) } else { Sender::Unary(&call) };
    match settle_turn(&call.shared, &hub, sender, answer).await {
        // Since 1.13, the SDK closes its stream when a turn is rejected, which would rerun all its running activities.
        Err(why) if call.is_python() && status::is_stale(&why) => Ok(proto::CompleteTaskResponse {}),
        settled => worker_response(&call, &hub, settled),
    }
}

pub(super) fn worker_response(
    call: &Call,
    hub: &Hub,
    settled: Result<(), Status>,
) -> Result<proto::CompleteTaskResponse, Status> {
    let outcome =
        if settled.is_err() && java::speaks(call) { java::hide_rejection(hub, settled) } else { settled };
    outcome.map(|()| proto::CompleteTaskResponse {})
}

/// Sends a turn's response to its partition. Returns once it is durable, or buffered if more chunks follow.
pub(super) fn settle_turn(
    shared: &Shared,
    hub: &Hub,
    sender: Sender<'_>,
    mut answer: TurnAnswer,
) -> impl Future<Output = Result<(), Status>> {
    let signed = std::mem::take(&mut answer.completion_token);
    settle(hub, check_turn(shared, hub, sender, &signed, answer))
}

/// Like [`check_activity`], for a turn or a part of one.
pub(super) fn check_turn(
    shared: &Shared,
    hub: &Hub,
    sender: Sender<'_>,
    signed: &str,
    answer: TurnAnswer,
) -> Checked {
    if signed.is_empty() {
        return Err(unnamed(hub, &answer));
    }
    let token = token(hub, signed)?;
    same_instance(&token, &answer.instance)?;
    let Task::Turn { turn: number, delivered, started_at } = token.task else {
        return Err(invalid("the completion token is not for an orchestration turn"));
    };
    if answer.requires_history || answer.lacks_version {
        // The worker lacks the history or the code for this turn: redeliver it in full.
        hub.abandoned(&token);
        return Ok(None);
    }
    let Some((answer, bytes)) = whole(&shared.parts, hub, &token, answer)? else { return Ok(None) };
    if let Some(name) = unregistered::orchestration(&answer) {
        unregistered::pass_on(hub, &token, name);
        return Ok(None);
    }
    let mut answer = turn::check(answer, bytes).map_err(|unusable| give_up(hub, &token, &unusable))?;
    if sender.resends_events(&answer) {
        turn::carry_over_own_events(&mut answer.actions, token.instance.as_str(), started_at.into());
    }
    let replaces_finished =
        answer.actions.iter().any(|it| matches!(it.kind, Some(ActionKind::CreateSubOrchestration(_))))
            && hub.id_reuse_policy(shared.node.config()) == IdReusePolicy::ReplaceFinished;
    let check = replay_check::of(sender, &answer, || hub.holds_instances());
    let quirks = sender.quirks(&answer, || hub.holds_instances());
    let command = Box::new(Command::CompleteOrchestrationTurn(CompleteOrchestrationTurn {
        instance: token.instance.as_str().to_owned(),
        execution: token.execution.clone(),
        epoch: token.token_epoch(),
        turn: number,
        started_at: started_at.into(),
        delivered,
        events_processed: answer.events_processed,
        actions: answer.actions,
        custom_status: answer.custom_status,
        trace: answer.trace,
        replaces_finished,
        version: answer.version,
        quirks,
        check,
        ..CompleteOrchestrationTurn::default()
    }));
    Ok(Some((token, command)))
}

/// Rejects a response without a token and redelivers the turn. A failure in it is returned to the worker, since it
/// would otherwise be lost. Its message is not logged, because it may quote a payload.
fn unnamed(hub: &Hub, answer: &TurnAnswer) -> Status {
    if let Ok(instance) = InstanceId::parse(&answer.instance) {
        hub.unnamed(&instance);
    }
    let mut message = Invalid::Missing.to_string();
    let failure = answer.actions.iter().find_map(turn::failure);
    let error_type = failure.map(|it| format!("{:.QUOTED_CHARS_MAX$}", it.error_type));
    tracing::warn!(code = codes::TOKEN_INVALID.id, hub = hub.name(), instance = %answer.instance, error_type, "{message}");
    if let Some(failure) = failure {
        message.push_str(". The worker reported: ");
        message.extend(failure.error_message.chars().take(QUOTED_CHARS_MAX));
    }
    invalid(&message)
}

/// The complete response and its size, once the last chunk has arrived.
fn whole(
    parts: &Parts,
    hub: &Hub,
    token: &Token,
    answer: TurnAnswer,
) -> Result<Option<(TurnAnswer, usize)>, Status> {
    let bytes = answer.encoded_len();
    let hand_out = (token.epoch, token.hand_out);
    let of = PartOf { hub: hub.id(), work: token.work(), hand_out };
    // A last chunk without its predecessors is incomplete: the server has lost them.
    let is_first = answer.chunk_index.unwrap_or(0) == 0;
    if is_first && !answer.is_partial && !parts.has(&of) {
        return Ok(Some((answer, bytes)));
    }
    match parts.join(of, answer, bytes) {
        Joined::Waiting => Ok(None),
        Joined::Whole(answer, bytes) => Ok(Some((answer, bytes))),
        Joined::TooLarge(bytes) => Ok(Some((TurnAnswer::default(), bytes.max(TURN_BYTES_MAX + 1)))),
        Joined::Broken(why) => Err(give_up(hub, token, &why)),
    }
}

/// Rejects an unusable response and redelivers its work item, possibly to the same worker.
pub(super) fn give_up(hub: &Hub, token: &Token, why: &str) -> Status {
    tracing::warn!(code = codes::TURN_INVALID.id, hub = hub.name(), instance = %token.instance, why, "invalid worker response");
    hub.on_invalid_response(token);
    status::invalid(&codes::TURN_INVALID, format!("invalid response: {why}"))
}

pub(in crate::grpc) async fn abandon_activity(
    call: Call,
    request: proto::AbandonActivityTaskRequest,
) -> Result<proto::AbandonActivityTaskResponse, Status> {
    abandon(&call, &request.completion_token).await?;
    Ok(proto::AbandonActivityTaskResponse {})
}

pub(in crate::grpc) async fn abandon_turn(
    call: Call,
    request: proto::AbandonOrchestrationTaskRequest,
) -> Result<proto::AbandonOrchestrationTaskResponse, Status> {
    abandon(&call, &request.completion_token).await?;
    Ok(proto::AbandonOrchestrationTaskResponse {})
}

pub(super) async fn abandon(call: &Call, text: &str) -> Result<(), Status> {
    abandon_item(&*call.hub().await?, text);
    Ok(())
}

/// Abandons a work item. An unknown token counts as already abandoned.
pub(super) fn abandon_item(hub: &Hub, text: &str) {
    if let Ok(token) = hub.dispatch().token(text) {
        hub.abandoned(&token);
    }
}

pub(super) fn token(hub: &Hub, text: &str) -> Result<Token, Status> {
    let token = hub.dispatch().token(text).map_err(status::token)?;
    if token.instance.partition(hub.partitions()) != token.partition {
        return Err(invalid("the completion token's partition does not match its instance"));
    }
    Ok(token)
}

/// Rejects a response whose token is for another instance, so that it is not applied to the wrong one.
fn same_instance(token: &Token, named: &str) -> Result<(), Status> {
    if named.is_empty() || named == token.instance.as_str() {
        return Ok(());
    }
    Err(invalid("the completion token and the response name different instances"))
}

fn invalid(message: &str) -> Status {
    status::invalid(&codes::TOKEN_INVALID, message)
}

pub(super) async fn answer_with(hub: &Hub, token: &Token, mut command: Box<Command>) -> Result<(), Status> {
    if undeliverable::needs_check(&command) {
        Box::pin(undeliverable::replace_with_failure(hub, token, &mut command)).await;
    }
    let reply = hub.answer(token, command).await;
    check_reply(hub, token, reply)
}

/// Maps a partition's reply to the status that the worker gets.
pub(super) fn check_reply(hub: &Hub, token: &Token, reply: Result<Reply, Unavailable>) -> Result<(), Status> {
    match reply.map_err(|error| status::unavailable(&error))? {
        Reply::Done | Reply::Unchanged => Ok(()),
        Reply::Refused(Refusal::StaleWorkItem | Refusal::InstanceNotFound | Refusal::EpochOver) => {
            Err(status::stale())
        }
        Reply::Refused(Refusal::PayloadMissing) => Err(give_up(hub, token, &status::text_reserved())),
        Reply::Refused(refusal) => Err(status::refusal(refusal, token.instance.as_str())),
        other @ (Reply::Started { .. } | Reply::Purged { .. }) => Err(status::unexpected(&other)),
    }
}
