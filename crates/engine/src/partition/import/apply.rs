//! Writes an export into the partition.

use std::collections::BTreeMap;

use super::{Exported, ExportedChild, ExportedInstance, ImportInstance};
use crate::event::{EventKind, ExecutionSuspended, ScheduleTask};
use crate::id::{EntityId, InstanceId, LogId};
use crate::partition::apply::{event, rewind};
use crate::partition::command::{Parent, RESET_SINCE};
use crate::partition::effect::{Refusal, Reply};
use crate::partition::feed::Lifecycle;
use crate::partition::state::State;
use crate::partition::state::activities::Listener;
use crate::partition::state::children::ChildRow;
use crate::partition::state::history::Addition;
use crate::partition::state::instances::{Instance, NewInstance};
use crate::partition::state::keys::TaskKey;
use crate::partition::state::status::StatusName;
use crate::partition::state::values::Value;
use crate::rows::Loaded;
use crate::time::Timestamp;

pub(crate) fn import(state: &mut State, command: &ImportInstance) -> Loaded<Reply> {
    match &command.exported {
        Some(Exported::Instance(exported)) => import_instance(state, command, exported),
        Some(Exported::Entity(text)) => import_entity(state, command, text),
        None => Ok(Reply::Unchanged),
    }
}

fn import_entity(state: &mut State, command: &ImportInstance, text: &str) -> Loaded<Reply> {
    let Ok(id) = EntityId::parse(&command.instance) else {
        return Ok(Reply::Refused(Refusal::InstanceNotFound));
    };
    let mut entity = state.entity_or_new(&id)?;
    if entity.row.lock.is_some() {
        return Ok(Reply::Refused(Refusal::UsedEntities));
    }
    if entity.row.state_bytes.is_some() && !command.replace {
        return Ok(Reply::Refused(Refusal::InstanceExists));
    }
    state.set_state(&mut entity, Some(text.to_owned()))?;
    // A batch in flight started from the previous state, so it must run again.
    entity.row.turn += 1;
    state.settle(entity)?;
    Ok(Reply::Done)
}

fn import_instance(
    state: &mut State,
    command: &ImportInstance,
    exported: &ExportedInstance,
) -> Loaded<Reply> {
    let Ok(id) = InstanceId::parse(&command.instance) else {
        return Ok(Reply::Refused(Refusal::InstanceNotFound));
    };
    if state.instance(&id)?.is_some() {
        return Ok(Reply::Refused(Refusal::InstanceExists));
    }
    let mut instance = create(state, &id, exported)?;
    let mut history = Addition::default();
    for recorded in &exported.history {
        history.push_for(recorded.audience(), &rewind::rebind(&instance, recorded.event.clone()));
    }
    link_children(state, &mut instance, &exported.children);
    if let Some(ending) = StatusName::from_wire(exported.status).and_then(StatusName::ending) {
        let at = exported.ended_at.map_or(state.at, Timestamp::from);
        instance.become_ended(ending, at);
        state.list_finished(&id, at, instance.status().shown());
    } else {
        reopen(state, &mut instance, exported)?;
        instance.become_suspended(command.reason.clone());
        let suspended = ExecutionSuspended { input: Some(command.reason.clone()) };
        history.push_hidden(&event(state.at, EventKind::ExecutionSuspended(suspended)));
    }
    state.append_history(&mut instance, history)?;
    state.append_feed_event(Lifecycle::Restored, &instance, &command.reason)?;
    state.store(&mut instance)?;
    state.changed(&instance);
    Ok(Reply::Done)
}

fn create(state: &mut State, id: &InstanceId, exported: &ExportedInstance) -> Loaded<Instance> {
    let birth = NewInstance {
        name: exported.name.as_str().into(),
        version: exported.version.as_deref().map(Into::into),
        execution: state.next_task().execution(&exported.execution).into(),
        tags: exported.tags.clone(),
        trace: exported.trace.clone(),
        parent: exported.parent.clone(),
        scheduled_start: exported.scheduled_start.map(Timestamp::from),
    };
    let mut instance = state.new_instance(id, birth);
    instance.row.created = exported.created;
    instance.row.started_at = exported.last_turn_at;
    instance.row.span = exported.span.clone().map(Box::new);
    state.set_value(&mut instance, Value::Input, exported.input.clone())?;
    state.set_value(&mut instance, Value::Output, exported.output.clone())?;
    state.set_value(&mut instance, Value::CustomStatus, exported.custom_status.clone())?;
    state.set_failure(&mut instance, exported.failure.clone())?;
    let redelivery = exported.redelivery.clone().filter(|_| state.cluster_version >= RESET_SINCE);
    state.set_redelivery(&mut instance, redelivery.unwrap_or_default())?;
    Ok(instance)
}

/// A child knows its parent by the log position that created it, so the links keep their positions. Positions
/// from an unrelated log may lie ahead of this one. They are replaced, or later children would collide with them.
fn link_children(state: &mut State, instance: &mut Instance, children: &[ExportedChild]) {
    let task_of = |parent: &Parent| TaskKey {
        by: LogId { term: parent.term, index: parent.index },
        ordinal: parent.ordinal,
    };
    let is_ahead = children.iter().any(|child| task_of(&child.parent).by >= state.id);
    for child in children {
        let task = if is_ahead { state.next_task() } else { task_of(&child.parent) };
        let parent = Parent {
            term: task.by.term,
            index: task.by.index,
            ordinal: task.ordinal,
            ..child.parent.clone()
        };
        state.open_child(
            instance,
            task,
            &ChildRow { child: child.instance.clone(), parent, standing: child.status },
        );
    }
    // Only an ended instance is exported with open children, and it waits for none of them.
    instance.row.open_children = 0;
}

/// Recreates everything that an unfinished instance waits for.
fn reopen(state: &mut State, instance: &mut Instance, exported: &ExportedInstance) -> Loaded<()> {
    if exported.last_turn_at.is_some() {
        instance.become_running();
    } else if let Some(start) = exported.scheduled_start.filter(|start| Timestamp::from(*start) > state.at) {
        instance.row.start_timer = true;
        state.arm_timer(instance, start, None);
    }
    for timer in &exported.timers {
        state.arm_timer(instance, timer.due, Some(timer.id));
    }
    for waiting in &exported.inbox {
        let event = rewind::rebind(instance, waiting.event.clone());
        state.push_inbox(instance, waiting.addressee(), &event)?;
    }
    instance.row.deferred_activities.clone_from(&exported.activities);
    Ok(())
}

/// Schedules the activities that an import deferred until the instance is resumed.
pub(crate) fn schedule_deferred(state: &mut State, instance: &mut Instance) -> Loaded<()> {
    if instance.row.deferred_activities.is_empty() {
        return Ok(());
    }
    // Retries reuse a task id; the last attempt is the open one.
    let mut scheduled = BTreeMap::new();
    for (_, event) in state.whole_history(instance)? {
        if let Some(EventKind::TaskScheduled(task)) = event.kind {
            scheduled.insert(event.event_id, task);
        }
    }
    for id in std::mem::take(&mut instance.row.deferred_activities) {
        let Some(task) = scheduled.get(&id).cloned() else { continue };
        state.open_activity(instance, Listener::Execution, id, &ScheduleTask::from(task));
    }
    Ok(())
}
