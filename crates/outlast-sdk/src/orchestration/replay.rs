//! Runs one turn: feeds past and new events to the orchestration and collects its actions.
//!
//! Unless it is cached (`kept`), the code restarts each turn. It is polled after every event that can wake
//! it, so it always observes the same order. A turn is synchronous and single-threaded, and ends when the
//! code blocks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context as Poller, Poll, Wake, Waker};

use outlast_proto::durable_task as pb;
use pb::history_event::EventType as Event;
use pb::orchestrator_action::OrchestratorActionType as Action;
use prost_types::Timestamp;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Span};

use super::confirm::{confirm, ended_early};
use super::context::Context;
use super::patches::{self, Patches};
use super::section::Sections;
use super::turn::{Identity, Next, Phase, Turn};
use super::{Function, Running, nowhere};
use crate::failure::{FOREIGN_AWAIT, Failure, PANIC};

/// Bounds self-wakes, which combinators use for fairness.
const POLLS_MAX: u32 = 100_000;

/// Discards logs during replay. With `Dispatch::none()`, `tracing` would permanently disable any call site
/// first reached during a replay.
static SILENCE: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(NoSubscriber::new()));

/// Runs the turn that the server asks for.
pub(crate) fn run(
    functions: &BTreeMap<String, Function>,
    request: pb::OrchestratorRequest,
    completion_token: String,
) -> pb::OrchestratorResponse {
    let _nowhere = nowhere::enter();
    let (answer, _is_running) = Replay::new(functions, &request).turn(request, completion_token);
    answer
}

/// The names of the events that the code waits for after a turn.
pub(crate) fn awaited_events(
    functions: &BTreeMap<String, Function>,
    request: pb::OrchestratorRequest,
) -> Vec<String> {
    let _nowhere = nowhere::enter();
    let mut replay = Replay::new(functions, &request);
    replay.feed(request.past_events, request.new_events);
    replay.turn.borrow().awaited_events()
}

/// A waker that records that the code needs polling.
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.store(true, Ordering::Release);
    }
}

/// How an execution ends.
enum Outcome {
    Completed(String),
    Failed(Failure),
    /// The code does not match the history.
    Differed(Failure),
    Terminated(Option<String>),
    ContinuedAsNew(Next),
}

/// An execution and its running code.
pub(super) struct Replay<'a> {
    functions: &'a BTreeMap<String, Function>,
    turn: Rc<RefCell<Turn>>,
    code: Option<Running>,
    woken: Arc<Woken>,
    waker: Waker,
    outcome: Option<Outcome>,
    is_suspended: bool,
    /// Events buffered during suspension, on servers that expose suspension to workers.
    held: Vec<pb::HistoryEvent>,
}

impl<'a> Replay<'a> {
    pub(super) fn new(functions: &'a BTreeMap<String, Function>, request: &pb::OrchestratorRequest) -> Self {
        let identity = Identity {
            instance: request.instance_id.clone(),
            execution: request.execution_id.clone().unwrap_or_default(),
            ..Identity::default()
        };
        let woken = Arc::new(Woken(AtomicBool::new(false)));
        let mut turn = Turn::new(identity);
        turn.patches = Patches::of(&request.past_events);
        turn.sections = Sections::of(&request.past_events);
        Self {
            functions,
            turn: Rc::new(RefCell::new(turn)),
            code: None,
            waker: Waker::from(Arc::clone(&woken)),
            woken,
            outcome: None,
            is_suspended: false,
            held: Vec::new(),
        }
    }

    /// Runs a turn, and returns whether the execution is still running.
    pub(super) fn turn(
        &mut self,
        request: pb::OrchestratorRequest,
        completion_token: String,
    ) -> (pb::OrchestratorResponse, bool) {
        let _span = self.span(&request).entered();
        self.feed(request.past_events, request.new_events);
        let continues = self.outcome.is_none();
        let (actions, custom_status) = self.asked();
        let answer = pb::OrchestratorResponse {
            instance_id: request.instance_id,
            actions,
            custom_status,
            completion_token,
            orchestration_trace_context: request.orchestration_trace_context,
            ..Default::default()
        };
        (answer, continues)
    }

    /// The tracing span of a turn. Only a cached execution already has its name.
    fn span(&self, request: &pb::OrchestratorRequest) -> Span {
        let mut events = request.past_events.iter().chain(&request.new_events);
        let started = events.find_map(|event| match &event.event_type {
            Some(Event::ExecutionStarted(started)) => Some(&started.name),
            _ => None,
        });
        let turn = self.turn.borrow();
        let name = started.unwrap_or(&turn.identity.name);
        tracing::info_span!("turn", instance_id = %request.instance_id, name = %name)
    }

    /// Whether the last turn of this execution began at that time.
    pub(super) fn is_at(&self, execution: Option<&str>, turn: &Timestamp) -> bool {
        let ours = self.turn.borrow();
        ours.now == *turn && execution == Some(&ours.identity.execution)
    }

    /// `false` if only a timer or an external event can start the next turn.
    pub(super) fn expects_result(&self) -> bool {
        self.turn.borrow().expects_result()
    }

    fn feed(&mut self, mut past: Vec<pb::HistoryEvent>, new: Vec<pb::HistoryEvent>) {
        let again = taken_back(&mut past, &new);
        self.feed_past(past);
        self.turn.borrow_mut().phase = Phase::Live;
        again.into_iter().chain(new).for_each(|event| self.see(event));
        self.check_awaits();
    }

    /// Replays committed events with logging suppressed.
    fn feed_past(&mut self, past: Vec<pb::HistoryEvent>) {
        if past.is_empty() {
            return;
        }
        let _silence = tracing::dispatcher::set_default(&SILENCE);
        past.into_iter().for_each(|event| self.see(event));
    }

    fn see(&mut self, event: pb::HistoryEvent) {
        match self.outcome {
            None => self.on_event(event),
            Some(Outcome::Differed(_)) => {}
            Some(
                Outcome::Completed(_)
                | Outcome::Failed(_)
                | Outcome::Terminated(_)
                | Outcome::ContinuedAsNew(_),
            ) => {
                self.see_after_the_end(event);
            }
        }
    }

    /// Handles an event after the code has finished. The history may continue, since the code can be fixed before a
    /// rewind, but not with steps that the code did not request.
    fn see_after_the_end(&mut self, event: pb::HistoryEvent) {
        let Some(kind) = &event.event_type else { return };
        let confirmed = confirm(&mut self.turn.borrow_mut(), event.event_id, kind);
        match (confirmed, &self.outcome) {
            (Ok(()), _) => self.leave_to_the_next(event),
            // An unrecorded failure comes from new code, and is more useful than a mismatch error.
            (Err(_), Some(Outcome::Failed(failure))) => {
                self.outcome = Some(Outcome::Differed(failure.clone()))
            }
            (Err(_), _) => self.outcome = Some(Outcome::Differed(ended_early(event.event_id, kind))),
        }
    }

    /// Buffers an external event that the finished code did not consume, for continue-as-new.
    fn leave_to_the_next(&mut self, event: pb::HistoryEvent) {
        if let Some(Event::EventRaised(raised)) = &event.event_type
            && !patches::is_mark(&raised.name)
        {
            let name = raised.name.clone();
            // The code has finished, so there is nothing to wake.
            drop(self.turn.borrow_mut().event_arrived(&name, event));
        }
    }

    fn on_event(&mut self, event: pb::HistoryEvent) {
        if self.is_suspended && is_input(&event) {
            self.held.push(event);
            return;
        }
        let id = event.event_id;
        match event.event_type {
            Some(Event::OrchestratorStarted(_)) => {
                self.turn.borrow_mut().now = event.timestamp.unwrap_or_default();
            }
            Some(Event::ExecutionStarted(started)) => self.start(*started, event.timestamp),
            Some(Event::TaskCompleted(done)) => self.resolve_call(done.task_scheduled_id, Ok(done.result)),
            Some(Event::TaskFailed(failed)) => {
                self.resolve_call(failed.task_scheduled_id, Err(Failure::from_wire(failed.failure_details)));
            }
            Some(Event::SubOrchestrationInstanceCompleted(done)) => {
                self.resolve_call(done.task_scheduled_id, Ok(done.result));
            }
            Some(Event::SubOrchestrationInstanceFailed(failed)) => {
                self.resolve_call(failed.task_scheduled_id, Err(Failure::from_wire(failed.failure_details)));
            }
            Some(Event::TimerFired(fired)) => self.resolve(fired.timer_id, Ok(None)),
            Some(Event::EventRaised(ref raised)) if patches::is_mark(&raised.name) => {}
            Some(Event::EventRaised(ref raised)) => {
                let name = raised.name.clone();
                let wakers = self.turn.borrow_mut().event_arrived(&name, event);
                wakers.into_iter().for_each(Waker::wake);
                self.poll();
            }
            Some(Event::EntityOperationCompleted(done)) => self.answer(&done.request_id, Ok(done.output)),
            Some(Event::EntityOperationFailed(failed)) => {
                self.answer(&failed.request_id, Err(Failure::from_wire(failed.failure_details)));
            }
            Some(Event::EntityLockGranted(granted)) => self.grant(&granted.critical_section_id),
            Some(Event::ExecutionTerminated(terminated)) => {
                self.outcome = Some(Outcome::Terminated(terminated.input));
            }
            Some(Event::ExecutionSuspended(_)) => self.is_suspended = true,
            Some(Event::ExecutionResumed(_)) => self.resume(),
            Some(other) => {
                let confirmed = confirm(&mut self.turn.borrow_mut(), id, &other);
                if let Err(failure) = confirmed {
                    self.outcome = Some(Outcome::Differed(failure));
                }
            }
            // An event kind that this SDK does not know.
            None => {}
        }
    }

    fn resume(&mut self) {
        self.is_suspended = false;
        for event in std::mem::take(&mut self.held) {
            self.on_event(event);
        }
    }

    fn start(&mut self, started: pb::ExecutionStartedEvent, at: Option<Timestamp>) {
        let Some(function) = self.functions.get(&started.name) else {
            let message = format!("no orchestration '{}' is registered with this worker", started.name);
            self.outcome = Some(Outcome::Failed(Failure::new("OrchestratorTaskNotFound", message)));
            return;
        };
        let mut turn = self.turn.borrow_mut();
        let parent = started.parent_instance.and_then(|parent| parent.orchestration_instance);
        if let Some(execution) = started.orchestration_instance.and_then(|instance| instance.execution_id) {
            turn.identity.execution = execution;
        }
        turn.identity.begun = at;
        turn.identity.name = started.name;
        turn.identity.version = started.version;
        turn.identity.trace = started.parent_trace_context;
        turn.identity.parent = parent.map(|parent| parent.instance_id);
        turn.identity.tags = started.tags.into_iter().collect();
        drop(turn);
        let context = Context::new(Rc::clone(&self.turn));
        match catch_unwind(AssertUnwindSafe(|| function(context, started.input))) {
            // Disable Tokio's cooperative yielding, since no scheduler is running.
            Ok(code) => self.code = Some(Box::pin(tokio::task::unconstrained(code))),
            Err(panic) => self.outcome = Some(Outcome::Failed(self.panicked(panic.as_ref()))),
        }
        self.woken.0.store(true, Ordering::Release);
        self.poll();
    }

    fn resolve_call(&mut self, id: i32, result: Result<Option<String>, Failure>) {
        let mut turn = self.turn.borrow_mut();
        turn.open_calls = turn.open_calls.saturating_sub(1);
        drop(turn);
        self.resolve(id, result);
    }

    fn resolve(&mut self, id: i32, result: Result<Option<String>, Failure>) {
        let waker = self.turn.borrow_mut().resolve(id, result);
        if let Some(waker) = waker {
            waker.wake();
            self.poll();
        }
    }

    fn answer(&mut self, request: &str, result: Result<Option<String>, Failure>) {
        let task = self.turn.borrow_mut().task_of(request);
        if let Some(task) = task {
            self.resolve(task, result);
        }
    }

    fn grant(&mut self, section: &str) {
        if self.turn.borrow_mut().granted(section) {
            self.answer(section, Ok(None));
        }
    }

    /// Converts a panic to a failure, with advice if a Tokio timer or socket caused it.
    fn panicked(&self, panic: &(dyn std::any::Any + Send)) -> Failure {
        let failure = Failure::from_panic(panic);
        if failure.kind == PANIC && nowhere::is_refusal(&failure.message) {
            return self.foreign();
        }
        failure
    }

    fn foreign(&self) -> Failure {
        let place = self.turn.borrow().last_place();
        let after = place.map_or_else(String::new, |place| format!(" after the step at {place}"));
        let message = format!(
            "the code waits{after} for something that is not of its context, such as tokio::time::sleep or a \
             network call: use ctx.timer() to wait, and do everything else in an activity"
        );
        Failure::new(FOREIGN_AWAIT, message)
    }

    /// Polls the code until it stops waking itself.
    fn poll(&mut self) {
        let Some(mut code) = self.code.take() else { return };
        let mut polls = 0;
        while self.woken.0.swap(false, Ordering::AcqRel) {
            polls += 1;
            let polled =
                catch_unwind(AssertUnwindSafe(|| code.as_mut().poll(&mut Poller::from_waker(&self.waker))));
            match polled {
                Ok(Poll::Ready(Ok(output))) => self.outcome = Some(Outcome::Completed(output)),
                Ok(Poll::Ready(Err(failure))) => self.outcome = Some(Outcome::Failed(failure)),
                Ok(Poll::Pending) => {
                    let next = self.turn.borrow_mut().continue_as_new.take();
                    self.outcome = next.map(Outcome::ContinuedAsNew);
                }
                Err(panic) => self.outcome = Some(Outcome::Failed(self.panicked(panic.as_ref()))),
            }
            if self.outcome.is_some() {
                self.drop_code(code);
                return;
            }
            if polls == POLLS_MAX {
                let message = format!("the code woke itself {POLLS_MAX} times without any event");
                self.outcome = Some(Outcome::Failed(Failure::new(FOREIGN_AWAIT, message)));
                self.drop_code(code);
                return;
            }
        }
        self.code = Some(code);
    }

    /// User code may panic when dropped, too.
    fn drop_code(&mut self, code: Running) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| drop(code))) {
            self.outcome = Some(Outcome::Failed(Failure::from_panic(panic.as_ref())));
        }
    }

    /// Code that is pending without awaiting a durable future would never be woken.
    fn check_awaits(&mut self) {
        if self.outcome.is_some() {
            return;
        }
        if self.code.is_none() {
            let message = "the server sent a history that does not begin with ExecutionStarted";
            self.outcome = Some(Outcome::Failed(Failure::new("InvalidHistory", message)));
        } else if !self.turn.borrow().is_awaited() {
            self.outcome = Some(Outcome::Failed(self.foreign()));
        }
    }

    /// The code's actions in this turn, or its completion.
    fn asked(&mut self) -> (Vec<pb::OrchestratorAction>, Option<String>) {
        let mut turn = self.turn.borrow_mut();
        turn.tag_calls();
        let mut pending = std::mem::take(&mut turn.pending);
        if let Some(outcome) = self.outcome.take() {
            // Timers would fire after the end. Non-deterministic code would repeat steps that the history has
            // under other ids.
            let differed = matches!(outcome, Outcome::Differed(_));
            pending.retain(|_, action| !differed && !matches!(action, Action::CreateTimer(_)));
            let end = Action::CompleteOrchestration(end(outcome, &mut turn));
            pending.insert(turn.next_id(), end);
        }
        let actions = pending
            .into_iter()
            .map(|(id, action)| pb::OrchestratorAction { id, orchestrator_action_type: Some(action) });
        (actions.collect(), turn.custom_status.clone())
    }
}

impl Drop for Replay<'_> {
    /// Actions requested by destructors are ignored.
    fn drop(&mut self) {
        self.turn.borrow_mut().phase = Phase::Over;
        if let Some(code) = self.code.take() {
            self.drop_code(code);
        }
    }
}

/// Removes the last turn from the past events if it must be rerun.
///
/// That happens after a rewind: the turn's actions are gone from the history, and the new turn has no events.
fn taken_back(past: &mut Vec<pb::HistoryEvent>, new: &[pb::HistoryEvent]) -> Vec<pb::HistoryEvent> {
    let begins = |event: &pb::HistoryEvent| matches!(event.event_type, Some(Event::OrchestratorStarted(_)));
    let last = past.iter().rposition(begins).filter(|_| new.iter().all(begins));
    last.map_or_else(Vec::new, |last| past.split_off(last))
}

/// Events that a suspended orchestration does not see until it is resumed.
///
/// Confirmations are not inputs: buffering them would make the code's actions look new in every replay.
fn is_input(event: &pb::HistoryEvent) -> bool {
    matches!(
        event.event_type,
        Some(
            Event::TaskCompleted(_)
                | Event::TaskFailed(_)
                | Event::SubOrchestrationInstanceCompleted(_)
                | Event::SubOrchestrationInstanceFailed(_)
                | Event::TimerFired(_)
                | Event::EventRaised(_)
                | Event::EntityOperationCompleted(_)
                | Event::EntityOperationFailed(_)
                | Event::EntityLockGranted(_)
        )
    )
}

fn end(outcome: Outcome, turn: &mut Turn) -> pb::CompleteOrchestrationAction {
    use pb::OrchestrationStatus as Status;
    let action = |status: Status, result: Option<String>| pb::CompleteOrchestrationAction {
        orchestration_status: status.into(),
        result,
        ..Default::default()
    };
    match outcome {
        Outcome::Completed(output) => action(Status::Completed, Some(output)),
        Outcome::Terminated(output) => action(Status::Terminated, output),
        Outcome::Failed(failure) | Outcome::Differed(failure) => pb::CompleteOrchestrationAction {
            failure_details: Some(failure.into_wire()),
            ..action(Status::Failed, None)
        },
        Outcome::ContinuedAsNew(Next { input, version }) => pb::CompleteOrchestrationAction {
            new_version: version,
            carryover_events: turn.take_events(),
            ..action(Status::ContinuedAsNew, Some(input))
        },
    }
}
