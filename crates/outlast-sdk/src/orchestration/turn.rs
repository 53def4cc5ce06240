//! The state of one turn, shared by the context, its futures and the replay.
//!
//! Invariant: a waker is never woken or dropped while this state is borrowed, because both can run user code
//! that borrows it again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::Location;
use std::task::Waker;

use outlast_proto::durable_task as pb;
use pb::orchestrator_action::OrchestratorActionType as Action;
use prost_types::Timestamp;

use super::patches::Patches;
use super::retry::TAG_BEGUN;
use super::section::Sections;
use crate::failure::Failure;

/// Instance metadata from the history's first event.
#[derive(Debug, Clone, Default)]
pub(crate) struct Identity {
    pub(crate) instance: String,
    pub(crate) execution: String,
    /// The start time; `None` if the server does not send it.
    pub(crate) begun: Option<Timestamp>,
    pub(crate) name: String,
    pub(crate) version: Option<String>,
    pub(crate) parent: Option<String>,
    pub(crate) tags: BTreeMap<String, String>,
    /// The trace context of its start, which its calls inherit.
    pub(crate) trace: Option<pb::TraceContext>,
}

/// Parameters of continue-as-new.
#[derive(Debug)]
pub(crate) struct Next {
    pub(crate) input: String,
    /// `None` keeps the current version.
    pub(crate) version: Option<String>,
}

/// The state of a scheduled task.
#[derive(Debug)]
pub(crate) enum Slot {
    /// The result has not arrived.
    Open(Option<Waker>),
    /// The result has arrived but is not yet consumed.
    Done(Result<Option<String>, Failure>),
    /// The result was consumed, or its future was dropped.
    Closed,
}

/// A buffered external event.
#[derive(Debug)]
struct Arrived {
    order: u64,
    event: pb::HistoryEvent,
}

/// The phase of a turn.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Replaying committed events.
    #[default]
    Replaying,
    /// Processing new events.
    Live,
    /// The turn has ended and the code is being dropped.
    Over,
}

#[derive(Debug, Default)]
pub(crate) struct Turn {
    pub(crate) identity: Identity,
    pub(crate) now: Timestamp,
    pub(crate) phase: Phase,
    /// Actions that history has not confirmed, by id.
    pub(crate) pending: BTreeMap<i32, Action>,
    /// The task with id `n` is at `n - 1`. Invariant: one slot for each id given out.
    slots: Vec<Slot>,
    /// The source location that scheduled each task. Invariant: one per slot.
    places: Vec<&'static Location<'static>>,
    /// Tasks that await an entity's response, by request id.
    requests: BTreeMap<String, i32>,
    /// Activities and sub-orchestrations whose result has not arrived.
    pub(super) open_calls: usize,
    /// How often each activity was called.
    calls: BTreeMap<String, u32>,
    /// Activity calls that still lack [`TAG_BEGUN`], in order: the task's id and its count in `calls`.
    untagged: Vec<(i32, u32)>,
    /// Tasks with a retry policy that were scheduled without [`TAG_BEGUN`]. Their retries must keep the same key.
    pub(super) without_begun: BTreeSet<i32>,
    pub(crate) sections: Sections,
    pub(crate) patches: Patches,
    /// By name in lower case, oldest first.
    arrived: BTreeMap<String, VecDeque<Arrived>>,
    arrived_count: u64,
    waiters: BTreeMap<u64, (String, Waker)>,
    waiter_last: u64,
    /// How many ids `new_id` has given out.
    pub(crate) ids_made: u64,
    pub(crate) custom_status: Option<String>,
    /// Set once the code has requested continue-as-new.
    pub(crate) continue_as_new: Option<Next>,
}

impl Turn {
    pub(crate) fn new(identity: Identity) -> Self {
        Self { identity, ..Self::default() }
    }

    /// Adds an action and returns its id, starting at 1.
    #[track_caller]
    pub(crate) fn schedule(&mut self, action: Action) -> i32 {
        self.schedule_at(action, Location::caller())
    }

    /// Like `schedule`, with an explicit source location.
    pub(crate) fn schedule_at(&mut self, action: Action, place: &'static Location<'static>) -> i32 {
        let id = self.add(Slot::Open(None), place);
        self.open_calls +=
            usize::from(matches!(action, Action::ScheduleTask(_) | Action::CreateSubOrchestration(_)));
        self.pending.insert(id, action);
        id
    }

    /// Numbers a call among those of its activity. The tag is built later, because a replayed call needs none.
    pub(super) fn count_call(&mut self, id: i32, activity: &str) {
        let count = match self.calls.get_mut(activity) {
            Some(count) => {
                *count += 1;
                *count
            }
            None => *self.calls.entry(activity.to_owned()).or_insert(1),
        };
        self.untagged.push((id, count));
    }

    /// Tags pending calls with the parts of their idempotency key. These exclude the execution id, which a rewind
    /// changes, and the step number, which changes when a patch adds earlier steps.
    pub(super) fn tag_calls(&mut self) {
        let begun = self.identity.begun.map(|at| at.seconds * 1_000_000 + i64::from(at.nanos / 1_000));
        for (id, count) in self.untagged.drain(..) {
            if let (Some(begun), Some(Action::ScheduleTask(task))) = (begun, self.pending.get_mut(&id)) {
                task.tags.insert(TAG_BEGUN.to_owned(), format!("{begun}.{count}"));
            }
        }
    }

    /// Adds an already failed task, for a call that cannot be sent.
    #[track_caller]
    pub(crate) fn schedule_failed(&mut self, failure: Failure) -> i32 {
        self.add(Slot::Done(Err(failure)), Location::caller())
    }

    /// Adds a task whose response is matched by request id.
    #[track_caller]
    pub(crate) fn schedule_request(&mut self, request: String, action: Action) -> i32 {
        let id = self.schedule(action);
        self.requests.insert(request, id);
        id
    }

    /// The task that awaits the response to a request.
    pub(crate) fn task_of(&mut self, request: &str) -> Option<i32> {
        self.requests.remove(request)
    }

    fn add(&mut self, slot: Slot, place: &'static Location<'static>) -> i32 {
        let id = self.next_id();
        // Skipped markers also have slots.
        let before = usize::try_from(id - 1).expect("the first id is 1");
        self.slots.resize_with(before, || Slot::Closed);
        self.places.resize(before, place);
        self.slots.push(slot);
        self.places.push(place);
        id
    }

    /// The id of the next action.
    pub(crate) fn next_id(&self) -> i32 {
        let mut id =
            i32::try_from(self.slots.len() + 1).expect("a turn's history holds fewer than 2^31 tasks");
        while self.patches.passed_over.contains(&id) {
            id += 1;
        }
        id
    }

    /// The source location that scheduled a task.
    pub(crate) fn place(&self, id: i32) -> Option<&'static Location<'static>> {
        self.places.get(usize::try_from(id).ok()?.checked_sub(1)?).copied()
    }

    /// The source location that scheduled the latest task.
    pub(crate) fn last_place(&self) -> Option<&'static Location<'static>> {
        self.places.last().copied()
    }

    /// Whether a task's result has arrived, consumed or not.
    pub(crate) fn is_done(&mut self, id: i32) -> bool {
        matches!(self.slot(id), Some(Slot::Done(_)))
    }

    /// The names of the events that are waited for, in lower case.
    pub(crate) fn awaited_events(&self) -> Vec<String> {
        self.waiters.values().map(|(name, _)| name.clone()).collect()
    }

    fn slot(&mut self, id: i32) -> Option<&mut Slot> {
        self.slots.get_mut(usize::try_from(id).ok()?.checked_sub(1)?)
    }

    /// Stores a task's result and returns its waker. A second result is ignored.
    pub(crate) fn resolve(&mut self, id: i32, result: Result<Option<String>, Failure>) -> Option<Waker> {
        let slot = self.slot(id)?;
        match slot {
            Slot::Open(waker) => {
                let waker = waker.take();
                *slot = Slot::Done(result);
                waker
            }
            Slot::Done(_) | Slot::Closed => None,
        }
    }

    /// Takes the result if it has arrived. Otherwise stores the waker and returns the replaced one.
    pub(crate) fn take_or_wait(
        &mut self,
        id: i32,
        waker: &Waker,
    ) -> Result<Result<Option<String>, Failure>, Option<Waker>> {
        let Some(slot) = self.slot(id) else { return Err(None) };
        match slot {
            Slot::Open(Some(old)) if old.will_wake(waker) => Err(None),
            Slot::Open(waiting) => Err(waiting.replace(waker.clone())),
            Slot::Done(_) => match std::mem::replace(slot, Slot::Closed) {
                Slot::Done(result) => Ok(result),
                Slot::Open(_) | Slot::Closed => Err(None),
            },
            Slot::Closed => Err(None),
        }
    }

    /// Closes a task's slot, and returns its contents for the caller to drop.
    pub(crate) fn forget(&mut self, id: i32) -> Option<Waker> {
        match self.slot(id)? {
            Slot::Open(waker) => waker.take(),
            Slot::Done(_) | Slot::Closed => None,
        }
    }

    /// Buffers an external event and returns the wakers waiting for its name.
    pub(crate) fn event_arrived(&mut self, name: &str, event: pb::HistoryEvent) -> Vec<Waker> {
        let key = name.to_lowercase();
        self.arrived_count += 1;
        let arrived = Arrived { order: self.arrived_count, event };
        let wakers = self.waiters.values().filter(|(name, _)| *name == key).map(|(_, waker)| waker.clone());
        let wakers = wakers.collect();
        self.arrived.entry(key).or_default().push_back(arrived);
        wakers
    }

    /// Takes the oldest event of the name, which is in lower case.
    pub(crate) fn take_event(&mut self, name: &str) -> Option<Option<String>> {
        let queue = self.arrived.get_mut(name)?;
        let arrived = queue.pop_front()?;
        if queue.is_empty() {
            self.arrived.remove(name);
        }
        match arrived.event.event_type {
            Some(pb::history_event::EventType::EventRaised(raised)) => Some(raised.input),
            _ => Some(None),
        }
    }

    /// Takes all buffered events in arrival order.
    pub(crate) fn take_events(&mut self) -> Vec<pb::HistoryEvent> {
        let mut all: Vec<Arrived> = std::mem::take(&mut self.arrived).into_values().flatten().collect();
        all.sort_unstable_by_key(|arrived| arrived.order);
        all.into_iter().map(|arrived| arrived.event).collect()
    }

    pub(crate) fn new_waiter(&mut self) -> u64 {
        self.waiter_last += 1;
        self.waiter_last
    }

    pub(crate) fn wait_for(&mut self, waiter: u64, name: &str, waker: &Waker) -> Option<Waker> {
        if let Some((_, old)) = self.waiters.get_mut(&waiter) {
            return Some(std::mem::replace(old, waker.clone()));
        }
        self.waiters.insert(waiter, (name.to_owned(), waker.clone()));
        None
    }

    pub(crate) fn stop_waiting(&mut self, waiter: u64) -> Option<Waker> {
        self.waiters.remove(&waiter).map(|(_, waker)| waker)
    }

    /// Whether an activity, sub-orchestration or entity has yet to respond.
    pub(super) fn expects_result(&self) -> bool {
        self.open_calls > 0 || !self.requests.is_empty()
    }

    /// Whether any task or event is awaited. If not, the code awaits a non-durable future.
    pub(crate) fn is_awaited(&self) -> bool {
        !self.waiters.is_empty() || self.slots.iter().rev().any(|slot| matches!(slot, Slot::Open(Some(_))))
    }
}
