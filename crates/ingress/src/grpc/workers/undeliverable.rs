//! Fails an operation that produces a value which no worker could receive. Its recipient would be stuck.

use std::time::Duration;

use engine::event::{ActionKind, EntityMessage, FailureDetails};
use engine::partition::command::{
    Command, CompleteEntityBatch, CompleteOrchestrationTurn, OperationActionKind,
};
use node::Hub;
use outlast_proto::durable_task::OrchestrationStatus;
use partition::dispatch::{HEADROOM_BYTES, ITEM_BYTES_MIN, Token};
use prost::Message as _;
use runtime::observe::codes;

use super::turn;

/// Every worker accepts a value of this size.
const SAFE_BYTES: usize = ITEM_BYTES_MIN as usize - HEADROOM_BYTES;
/// Outlasts an election.
const CHECK_WITHIN: Duration = Duration::from_secs(10);

/// A value's size and description.
type Value = (usize, &'static str);

fn length(text: Option<&String>) -> usize {
    text.map_or(0, String::len)
}

/// Whether [`replace_with_failure`] has anything to check.
pub(super) fn needs_check(command: &Command) -> bool {
    matches!(command, Command::CompleteActivity(it) if length(it.result.as_ref()) > SAFE_BYTES)
        || matches!(command, Command::CompleteOrchestrationTurn(it) if largest(it, true).0 > SAFE_BYTES)
}

/// Turns the result of an activity or turn into a failure, if it has an undeliverable value.
pub(super) async fn replace_with_failure(hub: &Hub, token: &Token, command: &mut Command) {
    if let Command::CompleteActivity(done) = command {
        if let Err(failure) = check(hub, token, (length(done.result.as_ref()), "the activity's result")).await
        {
            (done.result, done.failure) = (None, Some(failure));
        }
    } else if let Command::CompleteOrchestrationTurn(done) = command {
        let is_child =
            hub.instance(&token.instance, false).await.ok().flatten().is_some_and(|it| it.parent.is_some());
        if let Err(failure) = check(hub, token, largest(done, is_child)).await {
            done.actions = vec![turn::failed(failure)];
        }
    }
}

/// The largest value that a turn passes on. Activities and entity calls are left out, because dispatch fails them
/// singly, and so is a root's output, which no worker receives.
fn largest(turn: &CompleteOrchestrationTurn, is_child: bool) -> Value {
    let values = turn.actions.iter().filter_map(|action| match action.kind.as_ref()? {
        ActionKind::CreateSubOrchestration(it) => {
            Some((length(it.input.as_ref()), "a sub-orchestration's input"))
        }
        ActionKind::SendEvent(it) => Some((length(it.data.as_ref()), "an event")),
        ActionKind::SendEntityMessage(it) => {
            let Some(EntityMessage::EntityOperationSignaled(signal)) = &it.kind else { return None };
            Some((length(signal.input.as_ref()), "a signal"))
        }
        ActionKind::CompleteOrchestration(it) => {
            let bytes = length(it.result.as_ref());
            if it.orchestration_status == OrchestrationStatus::ContinuedAsNew as i32 {
                return Some((bytes, "the input of continue-as-new"));
            }
            let is_returned = is_child && it.orchestration_status == OrchestrationStatus::Completed as i32;
            is_returned.then_some((bytes, "the sub-orchestration's output"))
        }
        ActionKind::ScheduleTask(_)
        | ActionKind::CreateTimer(_)
        | ActionKind::TerminateOrchestration(_)
        | ActionKind::RewindOrchestration(_) => None,
    });
    values.max().unwrap_or_default()
}

/// Checks an entity's new state and everything that its operations send.
pub(super) async fn check_batch(
    hub: &Hub,
    token: &Token,
    batch: &CompleteEntityBatch,
) -> Result<(), FailureDetails> {
    check(hub, token, largest_of_batch(batch)).await
}

fn largest_of_batch(batch: &CompleteEntityBatch) -> Value {
    let results = batch.results.iter().map(|it| (length(it.output.as_ref()), "the operation's result"));
    let sent = batch.actions.iter().filter_map(|it| it.kind.as_ref()).map(|kind| match kind {
        OperationActionKind::Signal(it) => (it.event.encoded_len(), "a signal"),
        OperationActionKind::Start(it) => (length(it.input.as_ref()), "an orchestration's input"),
    });
    results.chain(sent).fold((length(batch.state.as_ref()), "the entity's state"), Ord::max)
}

async fn check(hub: &Hub, token: &Token, (bytes, what): Value) -> Result<(), FailureDetails> {
    if bytes <= SAFE_BYTES {
        return Ok(());
    }
    let sizes = hub.check_size(&token.instance, CHECK_WITHIN).await.filter(|it| it.limit > 0);
    let limit = sizes.map_or(u64::MAX, |it| it.limit.max(it.declared_limit)) - HEADROOM_BYTES as u64;
    if bytes as u64 <= limit {
        return Ok(());
    }
    Err(turn::too_large(format!(
        "{what} has {bytes} bytes, but the task hub's workers can receive {limit}; pass a reference instead, or \
         raise the workers' gRPC receive limit and `outlast hub limit HUB --max-work-item SIZE` ({})",
        codes::WORK_ITEM_TOO_LARGE.id
    )))
}
