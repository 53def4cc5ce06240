//! Plans a rewind or reset without changing anything. The command and its preview share the plan.

use std::collections::BTreeMap;

use super::causes::is_non_deterministic;
use super::in_flight;
use super::preview::{Blocked, RewindRefusal, StepOutcome};
use super::redelivery::Arrivals;
use super::reset::{self, Point};
use super::retained_history::{History, Role, UnhandledFailures, holds_locks, role, select_retained};
use super::section::{self, Unfinished};
use crate::event::{EventKind, HistoryEvent, SubOrchestrationInstanceCreated};
use crate::limits::REWIND_BYTES_MAX;
use crate::partition::command::{ChildRewind, RESET_SINCE, Rewind};
use crate::partition::state::State;
use crate::partition::state::children::ChildRow;
use crate::partition::state::history::Audience;
use crate::partition::state::instances::Instance;
use crate::partition::state::status::Status;
use crate::rows::Loaded;

/// First cluster version in which a rewind keeps an ambiguous failure.
const CAUTIOUS_SINCE: u32 = 4;

/// The contents of the new execution.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) history: History,
    /// Events to deliver, in their original order.
    pub(super) inbox: Vec<HistoryEvent>,
    /// External events that wait for repeated steps.
    pub(super) buffered: Arrivals,
    /// The name of the first event that may change places with a timer or another step's result.
    pub(super) reordered: Option<String>,
    /// The position from which a reset discards.
    pub(super) cut: usize,
    /// The first turn delivers `inbox`. Otherwise it has no event, and repeats the last turn of `history`.
    pub(super) begins_new_turn: bool,
    /// Activities and timers in `history` that have no result.
    pub(super) open: Vec<HistoryEvent>,
    /// The children to await again with their action ids, by their index among the execution's children.
    pub(super) awaited: BTreeMap<usize, (i32, SubOrchestrationInstanceCreated)>,
    pub(super) child_mode: ChildRewind,
    /// The index from which children are terminated.
    pub(super) first_discarded_child: Option<usize>,
    /// The locks to take again.
    pub(super) section: Option<Unfinished>,
    /// For the preview, by position in the old history.
    pub(super) outcomes: BTreeMap<usize, StepOutcome>,
}

impl Plan {
    pub(super) fn new(state: &State, instance: &Instance, command: &Rewind) -> Loaded<Result<Self, Blocked>> {
        if command.to.is_none() && !matches!(instance.status(), Status::Failed(_)) {
            return Ok(Err(RewindRefusal::NotFailed.into()));
        }
        let fits = instance.row.history.unwrap_or_default().bytes() <= REWIND_BYTES_MAX
            && bytes_for_children(instance, command.reason.as_deref()) <= 2 * REWIND_BYTES_MAX;
        let Some(inbox) = state.whole_inbox(instance)?.filter(|_| fits) else {
            return Ok(Err(RewindRefusal::TooLarge.into()));
        };
        let children: Vec<ChildRow> = state.children(instance)?.into_iter().map(|(_, row)| row).collect();
        let history = state.whole_history(instance)?;
        if let Some(to) = &command.to {
            if !to.execution.is_empty() && to.execution != instance.row.execution.as_str() {
                return Ok(Err(RewindRefusal::OtherExecution.into()));
            }
            let point = usize::try_from(to.event.wrapping_sub(1)).unwrap_or(usize::MAX);
            return Ok(reset::plan(instance, history, inbox, &children, Point::Chosen(point, &to.resent)));
        }
        let unhandled =
            if command.all_failures { UnhandledFailures::All } else { UnhandledFailures::IfTheCause };
        let unhandled =
            if state.cluster_version >= CAUTIOUS_SINCE { unhandled } else { UnhandledFailures::IfSuspected };
        // No step caused this failure, and the code did not get to the events of its last turn.
        if state.cluster_version >= RESET_SINCE
            && unhandled == UnhandledFailures::IfTheCause
            && is_non_deterministic(&history)
            && let Some(last) = history.iter().rposition(|(_, event)| matches!(role(event), Role::TurnBegins))
        {
            let Ok(plan) = reset::plan(instance, history, inbox, &children, Point::FailedTurn(last)) else {
                return Ok(Err(RewindRefusal::UsedEntities.into()));
            };
            let section = section::find(&plan);
            if !command.relock && section.as_ref().is_some_and(|it| it.reads > 0) {
                return Ok(Err(RewindRefusal::LostLocks.into()));
            }
            return Ok(Ok(Self { section, ..plan }));
        }
        Ok(match select_retained(history, &children, unhandled, state.cluster_version) {
            Ok(plan) if command.relock => Ok(Self { section: section::find(&plan), ..plan }),
            Ok(plan) if holds_locks(plan.history.iter().map(|(_, event)| event)) => {
                Err(RewindRefusal::LostLocks.into())
            }
            plan => plan.map_err(Blocked::from),
        })
    }

    /// Keeps an event in the history, or delivers it if no worker has seen it.
    pub(super) fn keep(&mut self, at: usize, (audience, event): (Audience, HistoryEvent)) {
        if audience == Audience::People && matches!(event.kind, Some(EventKind::EventRaised(_))) {
            self.deliver(at, event);
        } else if in_flight::is_kept(audience, &event) {
            self.inbox.push(event);
        } else {
            self.history.push((audience, event));
        }
    }

    pub(super) fn deliver(&mut self, at: usize, raised: HistoryEvent) {
        self.outcomes.insert(at, StepOutcome::Delivered);
        self.inbox.push(raised);
    }

    /// Awaits the child that the event at this position created.
    pub(super) fn await_child(&mut self, child: usize, history: &History, at: usize) {
        if let Some((_, event)) = history.get(at)
            && let Some(EventKind::SubOrchestrationInstanceCreated(created)) = &event.kind
        {
            self.awaited.insert(child, (event.event_id, created.clone()));
            self.outcomes.insert(at, StepOutcome::Continues);
        }
    }
}

/// Estimates the bytes written for the children: a row and a message each, both of which name the parent.
fn bytes_for_children(instance: &Instance, reason: Option<&str>) -> u64 {
    let row = &instance.row;
    let parent = instance.id.as_str().len() + row.name.len() + row.version().len();
    let each = u64::try_from(2 * parent + reason.map_or(0, str::len) + 256).unwrap_or(u64::MAX);
    each.saturating_mul(row.children.into())
}
