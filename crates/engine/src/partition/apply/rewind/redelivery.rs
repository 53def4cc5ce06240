//! Delivers external events again after a reset, to the instance and to the children that replace discarded ones.
//!
//! An event is buffered while a step that had finished before it runs again. Delivered earlier, it would win races
//! that it had lost, and some SDKs buffer only one event per name. Timers withhold nothing, because they can take days.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::children::RESET_OUTPUT;
use super::final_timers::FinalTimers;
use super::preview::describe;
use super::retained_history::{History, Reading, read};
use crate::event::{Action, ActionKind, EventKind, EventRaised, HistoryEvent};
use crate::id::{InstanceId, fmix64, fnv1a64};
use crate::limits::REWIND_BYTES_MAX;
use crate::partition::apply::{event, terminate};
use crate::partition::command::{
    BufferedEvent, ForwardEvents, MessageBody, Parent, RESET_SINCE, Redelivery, SendEvent, Unread,
};
use crate::partition::state::State;
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::Instance;
use crate::partition::state::values::Value;
use crate::payload::packed::plain;
use crate::rows::Loaded;
use crate::time::Timestamp;

/// Stored in rows, so it must never change.
pub(super) fn fingerprint(parts: &[&str]) -> u64 {
    parts.iter().fold(0, |hash, part| fmix64(hash ^ fnv1a64(plain(part).as_bytes())))
}

/// The same for an event in the histories of its sender and its target.
pub(super) fn event_key(target: &str, name: &str, input: Option<&str>) -> u64 {
    fingerprint(&[target, name, input.unwrap_or_default()])
}

impl BufferedEvent {
    pub(in super::super) fn of(event: &HistoryEvent) -> Option<Self> {
        let Some(EventKind::EventRaised(EventRaised { name, input })) = &event.kind else { return None };
        let at = event.timestamp.unwrap_or_default();
        Some(Self { name: name.clone(), input: input.clone(), at, ..Self::default() })
    }

    fn into_event(self) -> HistoryEvent {
        event(self.at.into(), EventKind::EventRaised(EventRaised { name: self.name, input: self.input }))
    }
}

/// Identifies each step as the nth of its kind and name, because retries shift task ids. `None` for timers.
fn step_keys(history: &History, reading: &Reading) -> Vec<Option<u64>> {
    let mut counts = BTreeMap::new();
    let keys = reading.steps.iter().map(|step| {
        let (_, event) = history.get(step.asked)?;
        let (kind, name, _) = describe(event);
        let count = counts.entry((kind, name)).or_insert(0_u64);
        *count += 1;
        let is_timer = matches!(event.kind, Some(EventKind::TimerCreated(_)));
        (!is_timer).then(|| fingerprint(&[kind, name]).wrapping_add(*count))
    });
    keys.collect()
}

/// The external events of a discarded history, with the steps that precede each.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// By position.
    pub(super) events: BTreeMap<usize, BufferedEvent>,
    /// Steps that finished after the last of them.
    trailing: Vec<u64>,
    has_timer: bool,
}

impl Arrivals {
    pub(super) fn find(history: &History, reading: &Reading, cut: usize, skipped: &BTreeSet<usize>) -> Self {
        let steps = reading.steps.iter().zip(step_keys(history, reading)).filter(|(it, _)| it.asked >= cut);
        let results: BTreeMap<_, _> = steps.filter_map(|(it, key)| Some((it.answered?, key))).collect();
        let mut found = Self::default();
        for (at, (_, event)) in history.iter().enumerate().skip(cut) {
            if let Some(key) = results.get(&at) {
                found.trailing.extend(*key);
                found.has_timer |= key.is_none();
            } else if let Some(raised) = BufferedEvent::of(event).filter(|_| !skipped.contains(&at)) {
                let after = std::mem::take(&mut found.trailing);
                found.events.insert(at, BufferedEvent { after, follows_timer: found.has_timer, ..raised });
            }
        }
        found
    }

    /// Appends the events that an earlier reset still withholds.
    pub(super) fn followed_by(self, mut later: Vec<BufferedEvent>) -> Vec<BufferedEvent> {
        if let Some(first) = later.first_mut() {
            first.after.extend(self.trailing);
            first.follows_timer |= self.has_timer;
        }
        self.events.into_values().chain(later).collect()
    }
}

/// Stores the record of a new execution, and delivers the events that follow no step.
pub(in super::super) fn begin(state: &mut State, instance: &mut Instance, record: Redelivery) -> Loaded<()> {
    let due = record.events.iter().take_while(|it| it.after.is_empty()).count();
    deliver(state, instance, record, due)
}

fn deliver(state: &mut State, instance: &mut Instance, mut record: Redelivery, count: usize) -> Loaded<()> {
    for event in record.events.drain(..count) {
        state.push_inbox(instance, Addressee::Instance, &event.into_event())?;
    }
    state.set_redelivery(instance, record)
}

/// Delivers the events that are due after a turn. An event whose steps the code does not run again is due once the
/// code has nothing else to read, so every buffered event waits for a result or a turn that will come.
pub(in super::super) fn after_turn(state: &mut State, instance: &mut Instance) -> Loaded<()> {
    if !instance.row.has_value(Value::Redelivery) {
        return Ok(());
    }
    let record = state.redelivery(instance)?;
    if record.events.is_empty() {
        return Ok(());
    }
    let mut due = record.events.len();
    if instance.row.history.unwrap_or_default().bytes() <= REWIND_BYTES_MAX {
        let history = state.whole_history(instance)?;
        let reading = read(&history, &[], FinalTimers::default(), RESET_SINCE);
        let steps = step_keys(&history, &reading).into_iter().zip(&reading.steps);
        let finished: BTreeMap<_, _> =
            steps.filter_map(|(key, it)| Some((key?, it.answered.is_some()))).collect();
        let is_idle = instance.row.inbox.is_none_or(|it| it.length() == 0)
            && instance.row.section.as_ref().is_none_or(|it| it.granted);
        let waits = |(place, event): (usize, &BufferedEvent)| {
            !event.after.iter().all(|key| finished.get(key).copied().unwrap_or(is_idle && place == 0))
        };
        due = record.events.iter().enumerate().position(waits).unwrap_or(due);
    }
    if due == 0 { Ok(()) } else { deliver(state, instance, record, due) }
}

/// At a continue-as-new, which ends the steps that the record refers to.
pub(in super::super) fn finish(state: &mut State, instance: &mut Instance) -> Loaded<()> {
    let events = state.redelivery(instance)?.events;
    let count = events.len();
    deliver(state, instance, Redelivery { events, ..Redelivery::default() }, count)
}

/// Takes the records of the discarded children that these actions replace, by action id.
///
/// Names must be equal. The input counts for more than the id, which many SDKs derive from a task or execution id.
pub(in super::super) fn claim(
    state: &mut State,
    instance: &mut Instance,
    actions: &[&Action],
) -> Loaded<BTreeMap<i32, Redelivery>> {
    let mut claimed = BTreeMap::new();
    let is_start = |it: &&Action| matches!(it.kind, Some(ActionKind::CreateSubOrchestration(_)));
    if !instance.row.has_value(Value::Redelivery) || !actions.iter().any(is_start) {
        return Ok(claimed);
    }
    let mut record = state.redelivery(instance)?;
    let mut left: BTreeMap<_, _> = std::mem::take(&mut record.children).into_iter().enumerate().collect();
    for (by_input, by_id) in [(true, true), (true, false), (false, true), (false, false)] {
        let key = |name: &str, input: u64, id: &str| {
            (fingerprint(&[name, if by_id { id } else { "" }]), by_input.then_some(input))
        };
        let mut places: BTreeMap<_, VecDeque<usize>> = BTreeMap::new();
        for (place, old) in left.iter().filter(|(_, it)| by_input || by_id || it.has_unique_name) {
            places.entry(key(&old.name, old.input, &old.instance)).or_default().push_back(*place);
        }
        for action in actions {
            if let Some(ActionKind::CreateSubOrchestration(new)) = &action.kind
                && !claimed.contains_key(&action.id)
            {
                let input = fingerprint(&[new.input.as_deref().unwrap_or_default()]);
                let place =
                    places.get_mut(&key(&new.name, input, &new.instance_id)).and_then(VecDeque::pop_front);
                claimed.extend(place.and_then(|it| left.remove(&it)).map(|old| (action.id, old)));
            }
        }
    }
    record.children = left.into_values().collect();
    state.set_redelivery(instance, record)?;
    Ok(claimed)
}

/// Completes the record of a starting child with the events that reached its predecessor during the reset.
pub(in super::super) fn catch_up(
    state: &mut State,
    id: &InstanceId,
    mut record: Redelivery,
) -> Loaded<Redelivery> {
    let Some(unread) = record.unread.take() else { return Ok(record) };
    if record.instance == id.as_str() {
        record.events.extend(unread_events(state, &record.instance, &unread)?);
        // Below the first level, a start can overtake the termination that frees its id.
        if let Some(mut old) = child_of(state, &record.instance, &unread.step)?.filter(|it| !it.is_ended()) {
            terminate::end_now(state, &mut old, Some(RESET_OUTPUT.to_owned()), true)?;
        }
    } else if let Ok(old) = InstanceId::parse(&record.instance) {
        let message = ForwardEvents { instance: record.instance.clone(), unread, to: id.as_str().to_owned() };
        state.send(&old, MessageBody::ForwardEvents(message))?;
    }
    Ok(record)
}

pub(in super::super) fn forward(state: &mut State, message: &ForwardEvents) -> Loaded<()> {
    let Ok(to) = InstanceId::parse(&message.to) else { return Ok(()) };
    for event in unread_events(state, &message.instance, &message.unread)? {
        let sent = SendEvent { instance: message.to.clone(), event: event.into_event() };
        state.send(&to, MessageBody::SendEvent(sent))?;
    }
    Ok(())
}

/// The child that this step started, unless it was removed or replaced.
pub(super) fn child_of(state: &State, id: &str, step: &Parent) -> Loaded<Option<Instance>> {
    let is_step =
        |it: &Parent| (&it.instance, it.index, it.ordinal) == (&step.instance, step.index, step.ordinal);
    Ok(state.instance_named(id)?.filter(|it| it.row.parent.as_deref().is_some_and(is_step)))
}

fn unread_events(state: &State, id: &str, unread: &Unread) -> Loaded<Vec<BufferedEvent>> {
    let Some(old) = child_of(state, id, &unread.step)? else { return Ok(Vec::new()) };
    let since = Timestamp::from(unread.since);
    let events = all_events(state, &old)?.into_iter().filter(|it| Timestamp::from(it.at) >= since);
    Ok(events.skip(unread.skip as usize).collect())
}

/// The external events of the current execution, whether read, queued or buffered.
pub(super) fn all_events(state: &State, instance: &Instance) -> Loaded<Vec<BufferedEvent>> {
    let fits = instance.row.history.unwrap_or_default().bytes() <= REWIND_BYTES_MAX;
    let history = if fits { state.whole_history(instance)? } else { Vec::new() };
    let events = history.into_iter().map(|(_, event)| event).chain(state.unread_events(instance)?);
    Ok(events.filter_map(|it| BufferedEvent::of(&it)).chain(state.redelivery(instance)?.events).collect())
}
