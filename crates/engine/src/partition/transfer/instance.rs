//! Reads an instance as a record, and installs such a record.

use bytes::Bytes;
use prost::Message as _;

use super::install::{Refused, Step};
use super::parts::{Emit, Parts};
use super::source::{Rows, parse};
use super::visit::event_text;
use super::{ActivityRecord, ChildRecord, DetachedActivity, InstanceRecord, Notes, Stop};
use crate::event::{HistoryEvent, ScheduleTask};
use crate::id::{InstanceId, LogId};
use crate::partition::import::{ExportedEvent, ExportedTimer};
use crate::partition::recheck;
use crate::partition::state::State;
use crate::partition::state::activities::{ActivityRow, Listener};
use crate::partition::state::children::{ChildRow, ChildStatus};
use crate::partition::state::history::{Addition, Audience, read_chunk};
use crate::partition::state::inbox::{InboxItem, NO_EXECUTION};
use crate::partition::state::instances::{Instance, InstanceRow, NewInstance};
use crate::partition::state::keys::{self, TaskKey};
use crate::partition::state::status::{Status, StatusName};
use crate::partition::state::sweeps::SweepRow;
use crate::partition::state::timers::{DueRow, TimerRow};
use crate::partition::state::values::{Value, ValueRow};
use crate::rows::{Key, Loaded};
use crate::time::{StoredTimestamp, Timestamp};

impl InstanceRecord {
    /// `None` for a further part, and for an unknown status.
    pub fn status_name(&self) -> Option<StatusName> {
        StatusName::ALL.into_iter().find(|it| word(*it) == self.status)
    }
}

pub(super) fn word(status: StatusName) -> &'static str {
    match status {
        StatusName::Pending => "pending",
        StatusName::Running => "running",
        StatusName::Suspended => "suspended",
        StatusName::Completed => "completed",
        StatusName::Failed => "failed",
        StatusName::Terminated => "terminated",
    }
}

/// `unswept` lists earlier executions that still have children under their own number.
pub(super) fn read(
    rows: Rows<'_>,
    (id, row): (String, InstanceRow),
    unswept: &[u64],
    emit: Emit<'_>,
) -> Result<(), Stop> {
    let value = |value| match row.has_value(value) {
        true => parse::<ValueRow>(&rows.bytes(&row.value_key(value))?),
        false => Ok(ValueRow::default()),
    };
    let expanded = |mut text: Option<String>| rows.expand(text.as_mut()).map(|()| text);
    let mut first = head(id, row.clone())?;
    (first.custom_status, first.failure) = (value(Value::CustomStatus)?.text, value(Value::Failure)?.failure);
    if let Some(mut redelivery) = value(Value::Redelivery)?.redelivery {
        redelivery.payloads().into_iter().try_for_each(|text| rows.expand(Some(text)))?;
        first.notes.get_or_insert_default().redelivery = Some(*redelivery);
    }
    let is_ended = first.ended.is_some();
    let mut parts = Parts::new(first, emit);
    parts.set(expanded(value(Value::Input)?.text)?, |it| &mut it.input)?;
    parts.set(expanded(value(Value::Output)?.text)?, |it| &mut it.output)?;
    for chunk in 0..row.history.unwrap_or_default().chunks() {
        for (audience, event) in read_chunk(&rows.bytes(&keys::history(row.number, chunk))?).map_err(Stop)? {
            let (event, is_hidden) = (read_event(rows, event)?, audience == Audience::People);
            parts
                .push(ExportedEvent { event, is_hidden, outlives_execution: false }, |it| &mut it.history)?;
        }
    }
    // The tasks that an ended instance left open only wait for a sweep.
    if !is_ended {
        read_open_work(rows, &row, &mut parts)?;
    }
    let own = (row.children > 0).then_some((keys::CHILD, row.number, false));
    let family = (row.family != 0).then_some((keys::EARLIER_CHILD, row.family, true));
    let unswept = unswept.iter().map(|number| (keys::CHILD, *number, true));
    for (table, number, earlier) in own.into_iter().chain(family).chain(unswept) {
        rows.each(keys::of(table, number), |_, row: ChildRow| {
            if earlier && row.standing() == ChildStatus::Removed {
                return Ok(());
            }
            let child = ChildRecord { id: row.child, parent: row.parent, status: row.standing, earlier };
            parts.push(child, |it| &mut it.children)
        })?;
    }
    parts.finish()
}

/// The pattern names every field, so that a new one cannot be forgotten.
fn head(id: String, row: InstanceRow) -> Result<InstanceRecord, Stop> {
    #[rustfmt::skip]
    let InstanceRow {
        name, version, execution, created, updated, scheduled_start, tags, parent, trace, span, turn, started_at,
        first_execution, passed_on, open_calls, section, deferred_activities, in_flight, hold, is_patched,
        carries_events, unconfirmed, status, status_changed,
        // Numbers of this partition, and what follows from the other rows.
        number: _, life: _, family: _, answered: _, begun_term: _, begun_index: _, inbox: _, history: _, values: _,
        open_activities: _, open_children: _, open_timers: _, children: _, start_timer: _,
    } = row;
    let status = status.ok_or_else(|| Stop("an instance has no status".to_owned()))?;
    let notes = Notes {
        turn,
        first_execution: first_execution.as_deref().map(str::to_owned),
        stuck: if let Status::Stuck(it) = &status { Some(it.reason.clone()) } else { None },
        hold: hold.as_deref().map(str::to_owned),
        terminating: if let Status::Terminating(it) = &status { Some(it.recursive) } else { None },
        passed_on,
        deferred_activities,
        in_flight,
        is_patched,
        carries_events,
        unconfirmed: unconfirmed.map(recheck::Unconfirmed::without_place),
        redelivery: None,
        status_changed,
    };
    Ok(InstanceRecord {
        id,
        name: name.as_str().to_owned(),
        version: version.as_deref().map(str::to_owned),
        execution: execution.as_str().to_owned(),
        status: word(status.shown()).to_owned(),
        reason: if let Status::Suspended(it) = &status { it.reason.clone() } else { String::new() },
        tags,
        parent: parent.map(|it| *it),
        created,
        updated,
        scheduled_start,
        last_turn: started_at,
        ended: status.ended_at().map(Into::into),
        trace: trace.map(|it| *it),
        span: span.map(|it| *it),
        open_calls,
        section: section.map(|it| *it),
        notes: Some(notes),
        ..InstanceRecord::default()
    })
}

pub(super) fn read_event(rows: Rows<'_>, bytes: Bytes) -> Result<HistoryEvent, Stop> {
    let mut event = HistoryEvent::decode(bytes).map_err(Stop::because)?;
    rows.expand(event_text(&mut event))?;
    Ok(event)
}

fn read_open_work(
    rows: Rows<'_>,
    row: &InstanceRow,
    parts: &mut Parts<'_, InstanceRecord>,
) -> Result<(), Stop> {
    rows.queued((keys::INBOX, row.life), row.inbox, |item| {
        let item = InboxItem::decode(item).map_err(Stop::because)?;
        let (is_hidden, outlives_execution) = (item.execution == NO_EXECUTION, item.execution == 0);
        if !is_hidden && !item.is_for(row.number) {
            return Ok(());
        }
        let event = read_event(rows, item.event)?;
        parts.push(ExportedEvent { event, is_hidden, outlives_execution }, |it| &mut it.inbox)
    })?;
    if row.open_activities > 0 {
        rows.each(keys::of(keys::ACTIVITY, row.number), |key, activity| {
            parts.push(read_activity(rows, (row.number, &key), activity)?, |it| &mut it.activities)
        })?;
    }
    if row.open_timers > 0 {
        rows.each(keys::of(keys::TIMER, row.number), |_, timer: TimerRow| {
            let due: DueRow =
                parse(&rows.bytes(&keys::timer_due(timer.due.into(), row.number, timer.task()))?)?;
            if due.start {
                Ok(())
            } else {
                parts.push(ExportedTimer { id: due.timer, due: due.due }, |it| &mut it.timers)
            }
        })?;
    }
    Ok(())
}

pub(super) fn read_activity(
    rows: Rows<'_>,
    (number, key): (u64, &Key),
    row: ActivityRow,
) -> Result<ActivityRecord, Stop> {
    let ActivityRow {
        task,
        name,
        version,
        tags,
        trace,
        mut input,
        input_apart,
        cancellation,
        // No worker has the new key, and a cancelled activity is not delivered.
        awaits_silence: _,
        instance: _,
        execution: _,
        offered_version: _,
    } = row;
    if let Some(task) = keys::task_of(key).filter(|_| input_apart) {
        input = parse::<ValueRow>(&rows.bytes(&keys::activity_input(number, task))?)?.text;
    }
    rows.expand(input.as_mut())?;
    let (name, version) = (name.as_str().to_owned(), version.as_deref().map(str::to_owned));
    Ok(ActivityRecord { task_id: task, name, version, input, tags, trace, cancellation })
}

/// Removes an instance of an earlier pass, without any of the messages and events of a purge.
pub(super) fn remove(state: &mut State, id: &str) -> Loaded<()> {
    let Some(mut instance) = state.instance_named(id)? else { return Ok(()) };
    state.unlist_finished(&instance)?;
    state.end_termination(&instance)?;
    recheck::remove(state, &mut instance)?;
    state.forget(&instance)?;
    let InstanceRow { number: execution, life, family, .. } = *instance.row;
    let sweep =
        SweepRow { execution, history: true, inbox: life, values: life, family, ..SweepRow::default() };
    state.leave_to_sweep(&instance, sweep);
    Ok(())
}

pub(super) fn install(state: &mut State, record: &InstanceRecord) -> Step {
    let Ok(id) = InstanceId::parse(&record.id) else { return Ok(Err(Refused::Invalid)) };
    let mut instance = match (state.instance(&id)?, record.part, record.status_name()) {
        (None, 0, Some(status)) => create(state, &id, record, status)?,
        (Some(instance), 1.., _) => instance,
        (Some(_), 0, _) => return Ok(Err(Refused::Exists)),
        (None, ..) => return Ok(Err(Refused::Invalid)),
    };
    if instance.is_ended() && record.has_open_work() {
        return Ok(Err(Refused::Invalid));
    }
    for (value, text) in [(Value::Input, &record.input), (Value::Output, &record.output)] {
        if text.is_some() {
            state.set_value(&mut instance, value, text.clone())?;
        }
    }
    if !record.history.is_empty() {
        let mut history = Addition::default();
        record.history.iter().for_each(|it| history.push_for(it.audience(), &it.event));
        state.append_history(&mut instance, history)?;
    }
    for waiting in &record.inbox {
        state.push_inbox(&mut instance, waiting.addressee(), &waiting.event)?;
    }
    for activity in &record.activities {
        install_activity(state, &mut instance, activity)?;
    }
    for timer in &record.timers {
        state.arm_timer(&mut instance, timer.due, Some(timer.id));
    }
    if let Err(refused) = link_children(state, &mut instance, &record.children)? {
        return Ok(Err(refused));
    }
    let updated = instance.row.updated;
    state.store(&mut instance)?;
    instance.row.updated = updated;
    state.tx.put_kept(keys::instance(&id), &instance.row).map(Ok)
}

fn create(
    state: &mut State,
    id: &InstanceId,
    record: &InstanceRecord,
    status: StatusName,
) -> Loaded<Instance> {
    let (notes, has_begun) = (record.notes.clone().unwrap_or_default(), record.has_begun(status));
    let birth = NewInstance {
        name: record.name.as_str().into(),
        version: record.version.as_deref().map(Into::into),
        execution: record.execution.as_str().into(),
        tags: record.tags.clone(),
        trace: record.trace.clone(),
        parent: record.parent.clone(),
        scheduled_start: record.scheduled_start.map(Timestamp::from),
    };
    let mut instance = state.new_instance(id, birth);
    let row = &mut *instance.row;
    row.created = record.created.or(row.created);
    row.updated = record.updated.or(record.ended).or(row.created);
    (row.started_at, row.span) = (record.last_turn, record.span.clone().map(Box::new));
    (row.open_calls, row.section) = (record.open_calls, record.section.clone().map(Box::new));
    row.turn = if notes.turn > 0 {
        notes.turn
    } else {
        1 + u64::from(record.history.iter().any(|it| !it.is_hidden))
    };
    row.first_execution = notes.first_execution.as_deref().map(Into::into);
    row.status_changed = notes.status_changed;
    row.hold = notes.hold.as_deref().map(Into::into);
    (row.passed_on, row.is_patched, row.carries_events) =
        (notes.passed_on, notes.is_patched, notes.carries_events);
    (row.deferred_activities, row.in_flight) = (notes.deferred_activities, notes.in_flight);
    state.set_value(&mut instance, Value::CustomStatus, record.custom_status.clone())?;
    state.set_failure(&mut instance, record.failure.clone())?;
    state.set_redelivery(&mut instance, notes.redelivery.unwrap_or_default())?;
    if let Some(ending) = status.ending() {
        let at = record.ended.map_or(state.at, Timestamp::from);
        instance.become_ended(ending, at);
        state.list_finished(id, at, status);
        return Ok(instance);
    }
    let is_ahead = |start: &StoredTimestamp| Timestamp::from(*start) > state.at;
    if has_begun {
        instance.become_running();
    } else if let Some(start) = record.scheduled_start.filter(is_ahead) {
        instance.row.start_timer = true;
        state.arm_timer(&mut instance, start, None);
    }
    if status == StatusName::Suspended {
        instance.become_suspended(record.reason.clone());
    } else if let Some(reason) = notes.stuck {
        instance.become_stuck(reason);
    } else if let Some(recursive) = notes.terminating {
        instance.become_terminating(recursive);
        state.await_termination(&instance);
    }
    if let Some(unconfirmed) = notes.unconfirmed {
        recheck::adopt(state, &mut instance, unconfirmed);
    }
    Ok(instance)
}

fn install_activity(state: &mut State, instance: &mut Instance, record: &ActivityRecord) -> Loaded<()> {
    // A worker of the old hub may still run it. A key of term 0 tells every leader that it has inherited the activity.
    let term = std::mem::take(&mut state.id.term);
    let task = state.open_activity(instance, Listener::Execution, record.task_id, &record.action());
    state.id.term = term;
    if record.cancellation.is_some()
        && let Some(row) = state.activity(instance, task)?
    {
        let row = ActivityRow { cancellation: record.cancellation.clone(), ..ActivityRow::clone(&row) };
        state.tx.put(keys::activity(instance.row.number, task), &row)?;
    }
    Ok(())
}

fn link_children(state: &mut State, instance: &mut Instance, children: &[ChildRecord]) -> Step {
    let family = if children.iter().any(|it| it.earlier) { state.family(instance) } else { 0 };
    let number = instance.row.number;
    let task = |it: &ChildRecord| TaskKey {
        by: LogId { term: 0, index: it.parent.index },
        ordinal: it.parent.ordinal,
    };
    let key = |it: &ChildRecord| {
        if it.earlier { keys::earlier_child(family, task(it)) } else { keys::child(number, task(it)) }
    };
    state.tx.want(children.iter().map(key))?;
    for child in children {
        if state.tx.bytes(&key(child))?.is_some() {
            return Ok(Err(Refused::Exists));
        }
        let row = ChildRow { child: child.id.clone(), parent: child.parent.clone(), standing: child.status };
        if child.earlier {
            state.keep_child(family, task(child), &row)
        } else {
            state.open_child(instance, task(child), &row)
        }
    }
    if instance.is_ended() {
        instance.row.open_children = 0;
    }
    Ok(Ok(()))
}

pub(super) fn install_detached(state: &mut State, record: &DetachedActivity) -> Result<(), Refused> {
    let id = InstanceId::parse(&record.instance).map_err(|_| Refused::Invalid)?;
    let (execution, version) = (record.execution.as_str().into(), record.version.as_deref().map(Into::into));
    // The task names its orchestration, which need not exist any more.
    let mut owner =
        Instance::from_row(id, InstanceRow { execution, version, ..InstanceRow::default() }.into());
    state.open_activity(&mut owner, Listener::Nobody, record.activity.task_id, &record.activity.action());
    Ok(())
}

impl InstanceRecord {
    pub(super) fn has_open_work(&self) -> bool {
        let waits = self.open_calls > 0 || self.section.is_some();
        waits || self.inbox.len() + self.activities.len() + self.timers.len() > 0
    }

    fn has_begun(&self, status: StatusName) -> bool {
        status == StatusName::Running || (status == StatusName::Suspended && self.last_turn.is_some())
    }
}

impl ActivityRecord {
    fn action(&self) -> ScheduleTask {
        let Self { name, version, input, tags, trace, task_id: _, cancellation: _ } = self.clone();
        ScheduleTask { name, version, input, tags, parent_trace_context: trace }
    }
}
