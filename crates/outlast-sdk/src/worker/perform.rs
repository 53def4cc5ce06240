//! Executes a work item and delivers its response.
//!
//! A response is retried until the server accepts or permanently rejects it. If the stream closes, a turn's
//! response is dropped, because the turn is redelivered. An activity's result is still sent, because its side
//! effects have happened and its token remains valid.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt as _;
use outlast_proto::{Keep, durable_task as pb};
use tokio::sync::{mpsc, watch};
use tonic::{Code, Status};

use super::backoff::Backoff;
use super::batched::{Answered, Outbox, Unsent};
use super::keeper::{StickyThread, Turn};
use super::session::Shared;
use crate::activity::{ActivityContext, Guarded};
use crate::client::history;
use crate::entity::batch::{self, Batch};
use crate::failure::Failure;

/// Held by each task with a work item in flight.
pub(super) type InFlightGuard = mpsc::Sender<()>;

/// Selects the call that abandons a work item.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Turn,
    Activity,
    Entity,
}

/// How long a response is retried before it counts as lost.
const RESPONSE_RETRY_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum backoff between those retries.
const ANSWER_DELAY_MAX: Duration = Duration::from_secs(5);
/// How long reading one streamed history may take.
const HISTORY_DEADLINE: Duration = Duration::from_secs(60);

/// How responses reach the server.
#[derive(Clone)]
pub(super) enum ResponseChannel {
    /// One call per response. The receiver signals that the stream closed and its turns will be redelivered.
    Calls(watch::Receiver<()>),
    /// The batched stream, and its sticky execution thread.
    Stream(Outbox, StickyThread),
}

/// Runs a turn once its history is available, and sends the response.
pub(super) fn turn(
    shared: &Arc<Shared>,
    request: pb::OrchestratorRequest,
    token: String,
    (in_flight, way): (InFlightGuard, &ResponseChannel),
) {
    if !request.requires_history_streaming {
        return run_turn(shared, request, token, (in_flight, way));
    }
    let (shared, way) = (Arc::clone(shared), way.clone());
    tokio::spawn(async move {
        match fetch_history(&shared, request).await {
            Ok(request) => run_turn(&shared, request, token, (in_flight, &way)),
            Err(status) => {
                tracing::warn!(%status, "cannot fetch the history; abandoning the turn");
                abandon(&shared, Kind::Turn, token).await;
                drop(in_flight);
            }
        }
    });
}

fn run_turn(
    shared: &Arc<Shared>,
    request: pb::OrchestratorRequest,
    token: String,
    (in_flight, way): (InFlightGuard, &ResponseChannel),
) {
    if let (ResponseChannel::Stream(outbox, cache), true) = (way, Keep::of(&request).is_some()) {
        return cache.run(shared, outbox, vec![Turn { request, token, in_flight, short: None }]);
    }
    let answer = shared.registry.turn(request, token);
    answer_turn(shared, answer, (in_flight, way));
}

fn answer_turn(
    shared: &Arc<Shared>,
    answer: pb::OrchestratorResponse,
    (in_flight, way): (InFlightGuard, &ResponseChannel),
) {
    match way {
        ResponseChannel::Stream(outbox, _) => {
            put(shared, outbox, Answered::Turn(answer, in_flight));
            outbox.flush();
        }
        ResponseChannel::Calls(stream_gone) => {
            let (shared, stream_gone) = (Arc::clone(shared), stream_gone.clone());
            tokio::spawn(async move {
                call_with_turn(&shared, answer, stream_gone).await;
                drop(in_flight);
            });
        }
    }
}

/// Queues a response for the next flush, or sends it by a call if it is too large for the stream.
///
/// If the stream has ended, a turn is redelivered, and other responses use a call.
pub(super) fn put(shared: &Arc<Shared>, outbox: &Outbox, answer: Answered) {
    match outbox.put(answer).map_err(|unsent| *unsent) {
        Ok(()) | Err(Unsent::Late(Answered::Turn(..))) => {}
        Err(Unsent::TooLarge(answer) | Unsent::Late(answer)) => send_by_call(shared, answer),
    }
}

pub(super) fn send_by_call(shared: &Arc<Shared>, answer: Answered) {
    let shared = Arc::clone(shared);
    tokio::spawn(async move {
        match answer {
            Answered::Turn(answer, _in_flight) => {
                // The token outlives the stream, and a large response is worth retrying.
                let (_alive, gone) = watch::channel(());
                call_with_turn(&shared, answer, gone).await;
            }
            Answered::Activity(answer, _in_flight) => call_with_activity(&shared, answer).await,
            Answered::Batch(answer, _in_flight) => call_with_batch(&shared, answer).await,
        }
    });
}

async fn fetch_history(
    shared: &Shared,
    mut request: pb::OrchestratorRequest,
) -> Result<pb::OrchestratorRequest, Status> {
    let execution = Some(request.execution_id.clone().unwrap_or_default());
    request.past_events =
        history::read(&shared.link, &request.instance_id, execution, HISTORY_DEADLINE).await?;
    Ok(request)
}

async fn call_with_turn(shared: &Shared, answer: pb::OrchestratorResponse, mut gone: watch::Receiver<()>) {
    let answer = Answer::Turn(answer);
    let sent = tokio::select! {
        biased;
        sent = answer.offer(shared) => sent,
        // The sender never sends, so this means that the stream closed.
        _ = gone.changed() => return,
    };
    let Err(status) = sent else { return };
    if let Answer::Turn(pb::OrchestratorResponse { completion_token, .. }) = answer {
        Box::pin(turn_refused(shared, completion_token, status)).await;
    }
}

/// Handles the server's rejection of a turn's response.
pub(super) async fn turn_refused(shared: &Shared, token: String, status: Status) {
    match status.code() {
        Code::NotFound => tracing::debug!("turn was already completed or reassigned"),
        Code::ResourceExhausted | Code::OutOfRange | Code::InvalidArgument => {
            tracing::warn!(%status, "server rejected the turn's actions; failing the orchestration");
            let failure = Failure::new("TurnRefused", status.message()).non_retriable();
            if let Err(status) = Answer::Turn(failed_turn(token, failure)).send(shared).await {
                tracing::warn!(%status, "cannot report the orchestration's failure");
            }
        }
        _ => tracing::warn!(%status, "turn response was lost; the turn will be redelivered"),
    }
}

fn failed_turn(token: String, failure: Failure) -> pb::OrchestratorResponse {
    let end = pb::CompleteOrchestrationAction {
        orchestration_status: pb::OrchestrationStatus::Failed.into(),
        failure_details: Some(failure.into_wire()),
        ..Default::default()
    };
    let action = pb::OrchestratorAction {
        id: -1,
        orchestrator_action_type: Some(
            pb::orchestrator_action::OrchestratorActionType::CompleteOrchestration(end),
        ),
    };
    pb::OrchestratorResponse { actions: vec![action], completion_token: token, ..Default::default() }
}

/// Spawns an activity within the concurrency limit, and sends its result.
pub(super) fn activity(
    shared: &Arc<Shared>,
    mut request: pb::ActivityRequest,
    token: String,
    (in_flight, way): (InFlightGuard, &ResponseChannel),
) {
    let (shared, way) = (Arc::clone(shared), way.clone());
    let input = request.input.take();
    let context = ActivityContext::from_request(request, shared.registry.resources.clone());
    tokio::spawn(async move {
        let permit = shared.activities.acquire().await;
        // The server redelivers it. Starting it anyway would grow the backlog with each lost stream.
        let has_ended = match &way {
            ResponseChannel::Calls(stream) => stream.has_changed().is_err(),
            ResponseChannel::Stream(outbox, _) => outbox.has_ended(),
        };
        if has_ended {
            return abandon_item(&shared, Kind::Activity, token);
        }
        let task = (context.instance_id.clone(), context.task_id);
        let started = shared.registry.observer.activity_started(&context.name);
        if shared.is_dropped() {
            return;
        }
        let mut running = start_activity(&shared, context, input);
        // An activity that finishes in its first poll need not subscribe to the worker's end.
        let result = match poll_fn(|poller| Poll::Ready(running.poll_unpin(poller))).await {
            Poll::Ready(result) => result,
            Poll::Pending => tokio::select! {
                biased;
                () = Box::pin(shared.dropped()) => return,
                result = &mut running => result,
            },
        };
        drop((running, permit));
        shared.registry.observer.activity_done(started, result.is_err());
        let answered = Answered::Activity(response(task, token, result), in_flight);
        let left = match way {
            ResponseChannel::Stream(outbox, _) => {
                outbox.put(answered).map(|()| outbox.flush()).err().map(|unsent| match *unsent {
                    Unsent::TooLarge(answered) | Unsent::Late(answered) => answered,
                })
            }
            ResponseChannel::Calls(_) => Some(answered),
        };
        if let Some(Answered::Activity(answer, in_flight)) = left {
            // Boxed, because the call's future is large and rarely needed with a batched stream.
            Box::pin(call_with_activity(&shared, answer)).await;
            drop(in_flight);
        }
    });
}

fn start_activity(
    shared: &Shared,
    context: ActivityContext,
    input: Option<String>,
) -> Guarded<'static, String> {
    let started = match shared.registry.activities.get(&context.name) {
        Some(function) => std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| function(context, input)))
            .map_err(|panic| Failure::from_panic(panic.as_ref())),
        None => {
            let message = format!("no activity '{}' is registered with this worker", context.name);
            Err(Failure::new("ActivityTaskNotFound", message))
        }
    };
    match started {
        Ok(running) => Guarded(running),
        Err(failure) => Guarded(Box::pin(std::future::ready(Err(failure)))),
    }
}

fn response(
    (instance_id, task_id): (String, i32),
    completion_token: String,
    result: Result<String, Failure>,
) -> pb::ActivityResponse {
    let (result, failure) = match result {
        Ok(result) => (Some(result), None),
        Err(failure) => (None, Some(failure.into_wire())),
    };
    pb::ActivityResponse { instance_id, task_id, result, failure_details: failure, completion_token }
}

/// Sends an activity's result by a unary call, with retries.
pub(super) async fn call_with_activity(shared: &Shared, answer: pb::ActivityResponse) {
    let answer = Answer::Activity(answer);
    let Err(status) = answer.offer(shared).await else { return };
    if let Answer::Activity(answer) = answer {
        Box::pin(activity_refused(shared, answer, status)).await;
    }
}

/// Handles the server's rejection of an activity's result.
pub(super) async fn activity_refused(shared: &Shared, answer: pb::ActivityResponse, status: Status) {
    let (instance, task, token) =
        (answer.instance_id.clone(), answer.task_id, answer.completion_token.clone());
    match status.code() {
        Code::NotFound => return tracing::debug!(instance, task, "activity is no longer pending"),
        code if is_too_much(code) => {
            tracing::warn!(instance, task, %status, "server rejected the result; failing the activity");
            let failure = Failure::new("ResultRefused", status.message()).non_retriable().into_wire();
            let answer = pb::ActivityResponse { result: None, failure_details: Some(failure), ..answer };
            let Err(status) = Answer::Activity(answer).offer(shared).await else { return };
            tracing::warn!(%status, "cannot report the activity's failure");
        }
        _ => tracing::warn!(instance, task, %status, "activity result was lost; it will run again"),
    }
    // Activities have no timeout, so the server would wait as long as this worker is connected.
    abandon(shared, Kind::Activity, token).await;
}

/// Whether the server rejected the response's size or content.
fn is_too_much(code: Code) -> bool {
    matches!(code, Code::ResourceExhausted | Code::OutOfRange | Code::InvalidArgument)
}

/// Spawns an entity batch and sends its response.
///
/// A lost batch is redelivered unchanged, since it has no effect until the server commits it.
pub(super) fn entity(
    shared: &Arc<Shared>,
    batch: Batch,
    token: String,
    (in_flight, way): (InFlightGuard, &ResponseChannel),
) {
    let (shared, way) = (Arc::clone(shared), way.clone());
    tokio::spawn(async move {
        let mut answer = tokio::select! {
            biased;
            () = shared.dropped() => return,
            answer = shared.registry.batch(batch) => answer,
        };
        answer.completion_token = token;
        match way {
            ResponseChannel::Stream(outbox, _) => {
                put(&shared, &outbox, Answered::Batch(answer, in_flight));
                outbox.flush();
            }
            ResponseChannel::Calls(_) => {
                call_with_batch(&shared, answer).await;
                drop(in_flight);
            }
        }
    });
}

async fn call_with_batch(shared: &Shared, answer: pb::EntityBatchResult) {
    let completion_token = answer.completion_token.clone();
    let Err(status) = Answer::Entity(answer).offer(shared).await else { return };
    batch_refused(&status);
    if is_too_much(status.code()) {
        // The server may not have read the token, and would keep this worker's slot occupied.
        let failed = batch::failed(Failure::new("ResultRefused", status.message()));
        let response =
            Answer::Entity(pb::EntityBatchResult { completion_token, ..failed }).offer(shared).await;
        response.unwrap_or_else(|status| batch_refused(&status));
    }
}

/// Handles the server's rejection of a batch's response. The operations are redelivered.
pub(super) fn batch_refused(status: &Status) {
    match status.code() {
        Code::NotFound => tracing::debug!("batch was already completed or reassigned"),
        _ => tracing::warn!(%status, "entity response was lost; the batch will be redelivered"),
    }
}

/// The response to a work item.
enum Answer {
    Turn(pb::OrchestratorResponse),
    Activity(pb::ActivityResponse),
    Entity(pb::EntityBatchResult),
}

impl Answer {
    async fn send(&self, shared: &Shared) -> Result<(), Status> {
        let link = &shared.link;
        let pb::CompleteTaskResponse {} = match self {
            Self::Turn(answer) => {
                link.call("/TaskHubSidecarService/CompleteOrchestratorTask", answer, link.deadline).await?
            }
            Self::Entity(answer) => {
                link.call("/TaskHubSidecarService/CompleteEntityTask", answer, link.deadline).await?
            }
            Self::Activity(answer) => {
                link.call("/TaskHubSidecarService/CompleteActivityTask", answer, link.deadline).await?
            }
        };
        Ok(())
    }

    /// Retries until the server accepts the response, rejects it permanently, or the time limit expires.
    async fn offer(&self, shared: &Shared) -> Result<(), Status> {
        let begun = tokio::time::Instant::now();
        let mut backoff = Backoff::capped(ANSWER_DELAY_MAX);
        loop {
            let Err(status) = self.send(shared).await else { return Ok(()) };
            let awaits_token = status.code() == Code::Unauthenticated && shared.link.renews_token();
            if !(may_pass(status.code()) || awaits_token) || begun.elapsed() > RESPONSE_RETRY_TIMEOUT {
                return Err(status);
            }
            tokio::time::sleep(backoff.delay()).await;
        }
    }
}

/// Whether the error is retryable.
pub(super) fn may_pass(code: Code) -> bool {
    matches!(
        code,
        Code::Unavailable
            | Code::Unknown
            | Code::Internal
            | Code::DeadlineExceeded
            | Code::Cancelled
            | Code::Aborted
    )
}

/// Abandons a work item without waiting for confirmation.
pub(super) fn abandon_item(shared: &Arc<Shared>, kind: Kind, token: String) {
    let shared = Arc::clone(shared);
    tokio::spawn(async move { abandon(&shared, kind, token).await });
}

async fn abandon(shared: &Shared, kind: Kind, completion_token: String) {
    let link = &shared.link;
    let given = match kind {
        Kind::Turn => {
            let request = pb::AbandonOrchestrationTaskRequest { completion_token };
            let request = link.request_within(request, link.deadline);
            link.stub().abandon_task_orchestrator_work_item(request).await.map(|_| ())
        }
        Kind::Activity => {
            let request = pb::AbandonActivityTaskRequest { completion_token };
            let request = link.request_within(request, link.deadline);
            link.stub().abandon_task_activity_work_item(request).await.map(|_| ())
        }
        Kind::Entity => {
            let request = pb::AbandonEntityTaskRequest { completion_token };
            let request = link.request_within(request, link.deadline);
            link.stub().abandon_task_entity_work_item(request).await.map(|_| ())
        }
    };
    if let Err(status) = given {
        // The server reclaims the item when the stream ends.
        tracing::debug!(?kind, %status, "cannot abandon the work item");
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::registry::Registry;
    use crate::worker::{Limits, Protocol, Sticky};

    /// A task's future is copied several times before it runs, and again when it ends.
    const FUTURE_BYTES_MAX: usize = 2_560;

    pub(in crate::worker) fn shared(stopping: watch::Receiver<bool>) -> Shared {
        let limits = Limits {
            orchestrations_max: 1,
            activities_max: 1,
            silence_max: Duration::from_secs(1),
            takes_everything: true,
            protocol: Protocol::Best,
            sticky: Sticky::LongHistories,
        };
        let link = crate::client::Link::new("http://localhost:1", None, None).expect("an address");
        Shared {
            link,
            registry: Registry::default(),
            limits,
            activities: Arc::new(tokio::sync::Semaphore::new(1)),
            stopping,
        }
    }

    #[tokio::test]
    async fn activities_survive_the_stop_signal_but_not_a_dropped_worker() {
        let (stop, stopping) = watch::channel(false);
        let mut shared = shared(stopping);
        let waits = |_: ActivityContext, _: u32| std::future::pending::<Result<(), Failure>>();
        shared.registry.add_activity("waits".to_owned(), waits);
        let (_alive, stream) = watch::channel(());
        let (shared, way) = (Arc::new(shared), ResponseChannel::Calls(stream));
        let (in_flight, mut all_done) = mpsc::channel(1);
        // The second waits for the first one's slot.
        for token in ["a", "b"] {
            let request =
                pb::ActivityRequest { name: "waits".into(), input: Some("1".into()), ..Default::default() };
            activity(&shared, request, token.to_owned(), (in_flight.clone(), &way));
        }
        stop.send_replace(true);
        tokio::task::yield_now().await;
        assert_eq!(in_flight.strong_count(), 3);
        drop((stop, in_flight));
        assert_eq!(tokio::time::timeout(Duration::from_secs(60), all_done.recv()).await, Ok(None));
    }

    #[tokio::test]
    async fn an_activity_is_not_begun_once_its_stream_is_lost() {
        let (_stop, stopping) = watch::channel(false);
        let mut shared = shared(stopping);
        let waits = |_: ActivityContext, _: u32| std::future::pending::<Result<(), Failure>>();
        shared.registry.add_activity("waits".to_owned(), waits);
        let (shared, (alive, stream)) = (Arc::new(shared), watch::channel(()));
        let place = Arc::clone(&shared.activities).acquire_owned().await;
        let (in_flight, mut all_done) = mpsc::channel(1);
        let request =
            pb::ActivityRequest { name: "waits".into(), input: Some("1".into()), ..Default::default() };
        activity(&shared, request, "a".to_owned(), (in_flight, &ResponseChannel::Calls(stream)));
        tokio::task::yield_now().await;
        drop((alive, place));
        assert_eq!(tokio::time::timeout(Duration::from_secs(60), all_done.recv()).await, Ok(None));
    }

    #[test]
    fn response_futures_are_small() {
        let shared = shared(watch::channel(false).1);
        let (_alive, gone) = watch::channel(());
        let turn = call_with_turn(&shared, pb::OrchestratorResponse::default(), gone);
        let activity = call_with_activity(&shared, pb::ActivityResponse::default());
        let sizes = [size_of_val(&turn), size_of_val(&activity)];
        assert!(sizes.iter().all(|size| *size <= FUTURE_BYTES_MAX), "{sizes:?} bytes");
    }
}
