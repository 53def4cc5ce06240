//! Rewinds or resets an instance, at the request of a client or of its rewound parent.
//!
//! The instance continues as a new execution with the history that its `plan` retains, so results of discarded steps
//! and workers' cached histories are stale. Replay alone reschedules the removed steps. Workers receive no rewind
//! event, because some SDKs throw on it.

mod causes;
pub(super) mod children;
pub mod descendants;
mod final_timers;
pub(super) mod in_flight;
mod plan;
pub mod preview;
pub(super) mod redelivery;
mod reset;
pub(super) mod retained_history;
mod retries;
mod section;

use std::collections::BTreeMap;

use self::plan::Plan;
use self::retained_history::History;
use crate::event::{EventKind, ExecutionRewound, HistoryEvent, ScheduleTask};
use crate::partition::apply::entities::calls;
use crate::partition::apply::{event, lifecycle};
use crate::partition::callers::Request;
use crate::partition::command::Rewind;
use crate::partition::effect::{Effect, Refusal, Reply};
use crate::partition::feed::Lifecycle;
use crate::partition::recheck;
use crate::partition::state::State;
use crate::partition::state::activities::Listener;
use crate::partition::state::history::{Addition, Audience};
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::Instance;
use crate::partition::state::status::Status;
use crate::partition::state::sweeps::SweepRow;
use crate::partition::state::values::Value;
use crate::rows::Loaded;

pub(super) fn apply(state: &mut State, command: &Rewind) -> Loaded<Reply> {
    match state.instance_named(&command.instance)? {
        Some(instance) => rewind(state, &instance, command),
        None => Ok(Reply::Refused(Refusal::InstanceNotFound)),
    }
}

fn rewind(state: &mut State, old: &Instance, command: &Rewind) -> Loaded<Reply> {
    let mut plan = match Plan::new(state, old, command)? {
        Ok(plan) => plan,
        Err(blocked) => return Ok(Reply::Refused(blocked.into())),
    };
    let (mut instance, reason, children) = (old.clone(), command.reason.as_deref(), state.children(old)?);
    if !children.is_empty() {
        state.want_outbox_cursors()?;
    }
    begin_again(state, &mut instance)?;
    // After a reset it could describe the discarded part. Replay sets it again.
    let custom_status = state.text(old, Value::CustomStatus)?.filter(|_| command.to.is_none());
    state.set_value(&mut instance, Value::CustomStatus, custom_status)?;
    let rewound = ExecutionRewound { reason: command.reason.clone(), ..ExecutionRewound::default() };
    let rewound = event(state.at, EventKind::ExecutionRewound(rewound));
    keep_requests(state, old, &mut plan.history)?;
    write_history(state, &mut instance, std::mem::take(&mut plan.history), &rewound)?;
    children::relink(state, &mut instance, children, &plan, reason)?;
    reopen(state, &mut instance, old, plan.open)?;
    if let Some(section) = &plan.section {
        calls::reopen_section(state, &mut instance, &section.request, section.is_entered)?;
    }
    if !plan.begins_new_turn {
        state.push_inbox(&mut instance, Addressee::Nobody, &rewound)?;
    }
    for event in plan.inbox {
        let is_external = matches!(event.kind, Some(EventKind::EventRaised(_)));
        let addressee = if is_external { Addressee::Instance } else { Addressee::Execution };
        let event = rebind(&instance, event);
        state.push_inbox(&mut instance, addressee, &event)?;
    }
    let mut record = state.redelivery(old)?;
    record.events = plan.buffered.followed_by(record.events);
    if let Some(descendants) = command.to.as_ref().and_then(|to| to.descendants.as_ref()) {
        record.children.clone_from(&descendants.children);
    }
    redelivery::begin(state, &mut instance, record)?;
    state.append_feed_event(Lifecycle::Rewound, &instance, reason.unwrap_or(""))?;
    state.store(&mut instance)?;
    state.changed(&instance);
    state.offer_turn(&instance);
    Ok(Reply::Done)
}

/// Starts a new execution and incarnation, because the old ones' rows are still being swept.
fn begin_again(state: &mut State, instance: &mut Instance) -> Loaded<()> {
    state.unlist_finished(instance)?;
    let input = state.text(instance, Value::Input)?;
    let row = &instance.row;
    let mut sweep =
        SweepRow { execution: row.number, history: true, values: row.life, ..SweepRow::default() };
    if !instance.is_ended() {
        sweep.inbox = row.life;
        state.end_termination(instance)?;
        calls::release_section(state, instance)?;
        state.effect(Effect::WithdrawTurn { instance: instance.id.clone() });
    }
    state.leave_to_sweep(instance, sweep);
    let task = state.next_task();
    let execution = task.execution(&instance.row.execution);
    recheck::remove(state, instance)?;
    state.begin_execution(instance, execution);
    state.begin_incarnation(instance);
    instance.become_rewound();
    state.set_value(instance, Value::Input, input)
}

/// Makes the new execution wait for the kept activities and timers that have no result.
fn reopen(state: &mut State, instance: &mut Instance, old: &Instance, open: Vec<HistoryEvent>) -> Loaded<()> {
    let mut activities = BTreeMap::new();
    for event in open {
        if let Some(EventKind::TimerCreated(timer)) = &event.kind {
            state.arm_timer(instance, timer.fire_at.unwrap_or_default(), Some(event.event_id));
        } else if let Some(EventKind::TaskScheduled(task)) = event.kind {
            activities.insert(event.event_id, ScheduleTask::from(task));
        }
    }
    state.adopt_activities(instance, old, &mut activities)?;
    // A restored instance runs nothing until it is resumed.
    let is_suspended = matches!(instance.status(), Status::Suspended(_));
    instance.row.deferred_activities.retain(|id| is_suspended && activities.remove(id).is_some());
    for (id, task) in activities {
        state.open_activity(instance, Listener::Execution, id, &task);
    }
    Ok(())
}

/// Makes the start event of an earlier execution name the current one. Other events are unchanged.
pub(crate) fn rebind(instance: &Instance, mut event: HistoryEvent) -> HistoryEvent {
    if let Some(EventKind::ExecutionStarted(started)) = &mut event.kind {
        started.orchestration_instance = Some(lifecycle::orchestration_instance(instance));
        started.parent_instance = instance.row.parent.as_deref().map(lifecycle::parent_info);
    }
    event
}

/// Appends the records of callers that the plan discards. A reset must not hide who approved an event that it redelivers.
fn keep_requests(state: &State, old: &Instance, kept: &mut History) -> Loaded<()> {
    let is_request = |(_, event): &(Audience, HistoryEvent)| Request::of(event).is_some();
    let count = kept.iter().filter(|it| is_request(it)).count();
    kept.extend(state.whole_history(old)?.into_iter().filter(is_request).skip(count));
    Ok(())
}

fn write_history(
    state: &mut State,
    instance: &mut Instance,
    history: History,
    rewound: &HistoryEvent,
) -> Loaded<()> {
    let mut addition = Addition::default();
    for (audience, event) in history {
        addition.push_for(audience, &rebind(instance, event));
    }
    addition.push_hidden(rewound);
    state.append_history(instance, addition)
}
