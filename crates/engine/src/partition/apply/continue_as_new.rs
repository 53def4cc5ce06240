//! Continue-as-new: starts a new execution of the instance with an empty history.
//!
//! Runs after the turn's other actions. Pending inbox events stay in place; the new start event and
//! the carried-over events are prepended.

use crate::event::{CompleteOrchestration, EventKind, HistoryEvent};
use crate::mutants;
use crate::partition::apply::carried_events::CARRIED_SINCE;
use crate::partition::apply::entities::calls;
use crate::partition::apply::lifecycle;
use crate::partition::apply::rewind::redelivery;
use crate::partition::state::State;
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::Instance;
use crate::partition::state::sweeps::{ChildrenAction, SweepRow};
use crate::partition::state::values::Value;
use crate::rows::Loaded;

pub(super) fn apply(
    state: &mut State,
    mut instance: Instance,
    complete: CompleteOrchestration,
) -> Loaded<()> {
    if mutants::active(mutants::EVENT_DROPPED_ON_CONTINUE_AS_NEW) {
        state.take_inbox(&mut instance, u32::MAX)?;
    }
    calls::release_section(state, &mut instance)?;
    leave_old_execution(state, &mut instance);
    let task = state.next_task();
    let execution = task.execution(&instance.row.execution);
    state.begin_execution(&mut instance, execution);
    if complete.new_version.is_some() {
        instance.row.version = complete.new_version.map(Into::into);
    }
    if !complete.tags.is_empty() {
        state.set_tags(&mut instance, complete.tags)?;
    }
    state.set_value(&mut instance, Value::Input, complete.result.clone())?;
    let started = lifecycle::execution_started(state, &instance, complete.result);
    let mut first = vec![(Addressee::Execution, started)];
    let carried = complete.carryover_events.into_iter().filter(is_carried);
    first.extend(carried.map(|event| (Addressee::Instance, event)));
    instance.row.carries_events |= first.len() > 1 && state.cluster_version >= CARRIED_SINCE;
    state.push_inbox_front(&mut instance, &first)?;
    redelivery::finish(state, &mut instance)?;
    state.store(&mut instance)?;
    state.offer_turn(&instance);
    Ok(())
}

/// Start events are never carried over, because a second one would restart the worker's code.
fn is_carried(event: &HistoryEvent) -> bool {
    !matches!(event.kind, None | Some(EventKind::ExecutionStarted(_) | EventKind::OrchestratorStarted(_)))
}

/// Children keep running and stay attached to the instance, for recursive termination and purge.
fn leave_old_execution(state: &mut State, instance: &mut Instance) {
    let row = &instance.row;
    let (execution, has_children) = (row.number, row.children > 0);
    let has_history = row.history.is_some_and(|history| history.chunks() > 0);
    if !has_history && row.open_activities == 0 && row.open_timers == 0 && !has_children {
        return;
    }
    let mut sweep = SweepRow { execution, history: true, ..SweepRow::default() };
    if has_children && !mutants::active(mutants::EARLIER_CHILDREN_FORGOTTEN) {
        sweep.family = state.family(instance);
        sweep.set_children(ChildrenAction::Kept);
    }
    state.leave_to_sweep(instance, sweep);
}
