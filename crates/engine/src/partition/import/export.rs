//! Reads an instance or entity in the form that an import takes.

use prost::Message as _;

use super::{Exported, ExportedChild, ExportedEvent, ExportedInstance, ExportedTimer};
use crate::event::HistoryEvent;
use crate::id::{EntityId, LogId};
use crate::limits::REWIND_BYTES_MAX;
use crate::partition::state::activities::ActivityRow;
use crate::partition::state::history::Audience;
use crate::partition::state::inbox::{InboxItem, NO_EXECUTION};
use crate::partition::state::instances::Instance;
use crate::partition::state::queue::ScanControl;
use crate::partition::state::status::Status;
use crate::partition::state::timers::{DueRow, TimerRow};
use crate::partition::state::values::{Value, ValueRow};
use crate::partition::state::{State, keys};
use crate::rows::{Loaded, Needs, Range, WorkingSet, decode};
use crate::time::Timestamp;

/// Why an instance cannot be moved on its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotExportable {
    /// There is no such instance, or the entity has no state.
    NotFound,
    /// It waits for sub-orchestrations, which report to the original execution only.
    OpenChildren,
    /// It waits for an entity, or holds locks.
    UsesEntities,
    /// A termination is in progress.
    Terminating,
    /// Without its large values, it exceeds what one entry may write ([`REWIND_BYTES_MAX`]).
    TooLarge,
}

/// Exports an instance, or the state of an entity. Large values stay references.
pub fn export(rows: &WorkingSet, id: &str) -> Result<Result<Exported, NotExportable>, Needs> {
    let state = State::begin(rows, LogId::default(), Timestamp::ZERO)?;
    if EntityId::is_meant(id) {
        let Some(entity) = state.entity_named(id)? else { return Ok(Err(NotExportable::NotFound)) };
        let row: Option<ValueRow> = state.tx.get(&keys::entity_state(entity.row.number))?;
        return Ok(row.and_then(|row| row.text).map(Exported::Entity).ok_or(NotExportable::NotFound));
    }
    let Some(instance) = state.instance_named(id)? else { return Ok(Err(NotExportable::NotFound)) };
    if let Some(obstacle) = obstacle(&instance) {
        return Ok(Err(obstacle));
    }
    let exported = export_instance(&state, &instance)?;
    let fits = exported.encoded_len() as u64 <= REWIND_BYTES_MAX;
    Ok(if fits { Ok(Exported::Instance(Box::new(exported))) } else { Err(NotExportable::TooLarge) })
}

fn obstacle(instance: &Instance) -> Option<NotExportable> {
    let row = &instance.row;
    if row.history.is_some_and(|history| history.bytes() > REWIND_BYTES_MAX) {
        Some(NotExportable::TooLarge)
    } else if instance.is_ended() {
        None
    } else if row.open_children > 0 {
        Some(NotExportable::OpenChildren)
    } else if row.open_calls > 0 || row.section.is_some() {
        Some(NotExportable::UsesEntities)
    } else {
        matches!(instance.status(), Status::Terminating(_)).then_some(NotExportable::Terminating)
    }
}

fn export_instance(state: &State, instance: &Instance) -> Loaded<ExportedInstance> {
    let row = &instance.row;
    // The tasks that an ended instance left open only wait for a sweep.
    let (activities, timers) = if instance.is_ended() {
        (Vec::new(), Vec::new())
    } else {
        (activities(state, instance)?, timers(state, instance)?)
    };
    let children = state.children(instance)?.into_iter().map(|(_, row)| ExportedChild {
        instance: row.child,
        parent: row.parent,
        status: row.standing,
    });
    let recorded = |(audience, event)| ExportedEvent {
        event,
        is_hidden: audience == Audience::People,
        outlives_execution: false,
    };
    Ok(ExportedInstance {
        name: row.name.as_str().to_owned(),
        version: row.version.as_deref().map(str::to_owned),
        execution: row.execution.as_str().to_owned(),
        tags: row.tags.clone(),
        parent: row.parent.as_deref().cloned(),
        trace: row.trace.as_deref().cloned(),
        span: row.span.as_deref().cloned(),
        created: row.created,
        scheduled_start: row.scheduled_start,
        last_turn_at: row.started_at,
        status: instance.status().shown().wire(),
        ended_at: instance.status().ended_at().map(Into::into),
        input: state.text(instance, Value::Input)?,
        output: state.text(instance, Value::Output)?,
        custom_status: state.text(instance, Value::CustomStatus)?,
        failure: state.failure(instance)?,
        inbox: inbox(state, instance)?,
        history: state.whole_history(instance)?.into_iter().map(recorded).collect(),
        activities,
        timers,
        children: children.collect(),
        redelivery: Some(state.redelivery(instance)?).filter(|it| !it.is_empty()),
    })
}

/// Stops reading only once the events alone make the export too large.
fn inbox(state: &State, instance: &Instance) -> Loaded<Vec<ExportedEvent>> {
    let (mut events, mut bytes) = (Vec::new(), 0);
    instance.inbox_queue().scan(&state.tx, instance.row.inbox, |item| {
        let item = InboxItem::read(item);
        let is_hidden = item.execution == NO_EXECUTION;
        if (is_hidden || item.is_for(instance.row.number))
            && let Ok(event) = HistoryEvent::decode(item.event)
        {
            bytes += event.encoded_len() as u64;
            events.push(ExportedEvent { event, is_hidden, outlives_execution: item.execution == 0 });
        }
        if bytes > REWIND_BYTES_MAX { ScanControl::Enough } else { ScanControl::Further }
    })?;
    Ok(events)
}

fn activities(state: &State, instance: &Instance) -> Loaded<Vec<i32>> {
    let rows = state.tx.range(&Range::all(keys::of(keys::ACTIVITY, instance.row.number), usize::MAX))?;
    let open = rows.iter().map(|(_, bytes)| decode::<ActivityRow>(bytes).task);
    Ok(open.chain(instance.row.deferred_activities.iter().copied()).collect())
}

fn timers(state: &State, instance: &Instance) -> Loaded<Vec<ExportedTimer>> {
    let number = instance.row.number;
    let rows = state.tx.range(&Range::all(keys::of(keys::TIMER, number), usize::MAX))?;
    let rows = rows.iter().map(|(_, bytes)| decode::<TimerRow>(bytes));
    let due_keys: Vec<_> = rows.map(|row| keys::timer_due(row.due.into(), number, row.task())).collect();
    state.tx.want(due_keys.iter().cloned())?;
    let mut timers = Vec::new();
    for key in &due_keys {
        let row = state.tx.get::<DueRow>(key)?.filter(|row| !row.start);
        timers.extend(row.map(|row| ExportedTimer { id: row.timer, due: row.due }));
    }
    Ok(timers)
}
