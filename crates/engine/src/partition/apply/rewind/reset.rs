//! Plans a reset: the history is cut before an event, and replay schedules the discarded steps again.
//!
//! Steps before the cut keep their results, even those that arrived later. These results and all later external events
//! are delivered again in their original order; see `redelivery` for when.

use std::collections::{BTreeMap, BTreeSet};

use super::causes::stems_from_non_determinism;
use super::final_timers::FinalTimers;
use super::in_flight;
use super::plan::Plan;
use super::preview::{Blocked, RewindRefusal, StepOutcome};
use super::redelivery::{Arrivals, event_key};
use super::retained_history::{History, Name, Reading, Role, failure, is_action, read, role};
use crate::event::{EventKind, HistoryEvent};
use crate::id::EntityId;
use crate::mutants;
use crate::partition::command::{ChildRewind, RESET_SINCE};
use crate::partition::state::children::ChildRow;
use crate::partition::state::history::Audience;
use crate::partition::state::instances::Instance;
use crate::partition::state::status::Status;

/// The position in the history from which events are discarded.
#[derive(Debug, Clone, Copy)]
pub(super) enum Point<'a> {
    /// With the keys of the events that discarded descendants sent.
    Chosen(usize, &'a [u64]),
    /// May be inside a critical section.
    FailedTurn(usize),
}

pub(super) fn plan(
    instance: &Instance,
    mut events: History,
    inbox: Vec<HistoryEvent>,
    children: &[ChildRow],
    from: Point,
) -> Result<Plan, Blocked> {
    let (Point::Chosen(point, _) | Point::FailedTurn(point)) = from;
    let recorded = events.len();
    events.extend(inbox.into_iter().map(|event| (Audience::All, event)));
    let reading = read(&events, children, FinalTimers::default(), RESET_SINCE);
    if point >= recorded || reading.turns.is_empty() {
        return Err(RewindRefusal::NoSuchEvent.into());
    }
    let point =
        reading.steps.iter().find(|step| step.answered == Some(point)).map_or(point, |step| step.asked);
    if let Err(blocked) = check_point(&events, recorded, &reading, point)
        && (matches!(from, Point::Chosen(..)) || blocked.obstacle() != RewindRefusal::CriticalSection)
    {
        return Err(blocked);
    }
    // A turn that keeps no action runs again at the current time, so that its timers are not overdue.
    let turn = reading.turns.get(reading.turn_of(point)).copied().unwrap_or(point);
    let keeps_action = events.iter().take(point).skip(turn).any(|(_, event)| is_action(event));
    let cut = if keeps_action { point } else { turn };
    let was_terminated = matches!(instance.status(), Status::Terminating(_) | Status::Terminated(_));
    let mut plan = Plan {
        child_mode: if was_terminated { ChildRewind::Resume } else { ChildRewind::Await },
        first_discarded_child: reading.steps.iter().filter(|it| it.asked >= cut).find_map(|it| it.child),
        cut,
        ..Plan::default()
    };
    let (results, mut never_created) = keep_steps(&mut plan, instance, &events, &reading);
    let mut skipped = echoes(&events, cut, instance.id.as_str(), from);
    skipped.append(&mut never_created);
    withhold(&mut plan, &events, &reading, &skipped);
    for (at, (audience, event)) in events.into_iter().enumerate() {
        match &event.kind {
            Some(EventKind::ExecutionCompleted(_) | EventKind::ExecutionTerminated(_)) => {}
            _ if skipped.contains(&at) || plan.buffered.events.contains_key(&at) => {}
            _ if in_flight::is_kept(audience, &event) && !results.contains(&at) => {}
            _ if at < cut || audience == Audience::People => plan.keep(at, (audience, event)),
            Some(EventKind::EventRaised(_)) if !mutants::active(mutants::RESET_DROPS_EVENTS) => {
                plan.deliver(at, event)
            }
            Some(EventKind::ExecutionStarted(_)) => plan.inbox.push(event),
            _ if results.contains(&at) => plan.inbox.push(event),
            _ => plan.outcomes.extend(is_action(&event).then_some((at, StepOutcome::RunsAgain))),
        }
        plan.begins_new_turn |= !keeps_action && at == cut + 1 && !plan.inbox.is_empty();
    }
    Ok(plan)
}

/// Plans the steps before the cut. Returns the positions of their results, and of children that were never created.
fn keep_steps(
    plan: &mut Plan,
    instance: &Instance,
    events: &History,
    reading: &Reading,
) -> (BTreeSet<usize>, BTreeSet<usize>) {
    let cut = plan.cut;
    let (mut results, mut never_created) = (BTreeSet::new(), BTreeSet::new());
    for step in reading.steps.iter().filter(|step| step.asked < cut) {
        let Some((_, request)) = events.get(step.asked) else { continue };
        let failed = step.answered.and_then(|at| failure(&events.get(at)?.1));
        match (step.answered, step.child, role(request)) {
            (Some(at), Some(child), _) if at >= cut && stems_from_non_determinism(failed) => {
                plan.await_child(child, events, step.asked);
            }
            (Some(at), ..) => {
                results.insert(at);
                plan.outcomes.extend(failed.map(|_| (step.asked, StepOutcome::StaysFailed)));
            }
            (None, Some(child), _) => plan.await_child(child, events, step.asked),
            (None, None, Role::Request(Name::Child(_))) => {
                never_created.insert(step.asked);
            }
            (None, None, role) => {
                let was_abandoned = instance.is_ended() && matches!(role, Role::Request(Name::Activity(_)));
                plan.outcomes.insert(
                    step.asked,
                    if was_abandoned { StepOutcome::RunsAgain } else { StepOutcome::Continues },
                );
                plan.open.push(request.clone());
            }
        }
    }
    (results, never_created)
}

/// Selects the events that wait for repeated steps. Those before a kept result do not, or it would overtake them.
fn withhold(plan: &mut Plan, events: &History, reading: &Reading, skipped: &BTreeSet<usize>) {
    let mut arrivals = Arrivals::find(events, reading, plan.cut, skipped);
    let kept = || reading.steps.iter().filter(|step| step.asked < plan.cut);
    let last_result = kept().filter_map(|step| step.answered).max().unwrap_or(0);
    let has_open = kept().any(|step| step.answered.is_none());
    let waiting = || arrivals.events.iter().filter(|(_, it)| !it.after.is_empty()).map(|(at, _)| *at);
    let beside_kept = waiting().find(|at| has_open || *at < last_result);
    let after_timer = arrivals.events.iter().find(|(_, it)| it.follows_timer).map(|(at, _)| *at);
    let first = waiting().find(|at| *at > last_result).unwrap_or(usize::MAX);
    let reordered = beside_kept.into_iter().chain(after_timer).min();
    plan.reordered = reordered.and_then(|at| arrivals.events.get(&at)).map(|it| it.name.clone());
    arrivals.events.retain(|at, _| *at >= first && !mutants::active(mutants::RESET_DROPS_EVENTS));
    plan.outcomes.extend(arrivals.events.keys().map(|at| (*at, StepOutcome::Delivered)));
    plan.buffered = arrivals;
}

/// The positions of events that discarded steps and descendants sent to the instance, and will send again.
fn echoes(events: &History, cut: usize, instance: &str, from: Point) -> BTreeSet<usize> {
    let (mut sent, mut found) = (BTreeMap::new(), BTreeSet::new());
    if let Point::Chosen(_, resent) = from {
        resent.iter().for_each(|key| *sent.entry(*key).or_insert(0_usize) += 1);
    }
    for (at, (_, event)) in events.iter().enumerate().skip(cut) {
        if let Some(EventKind::EventSent(it)) = &event.kind {
            *sent.entry(event_key(&it.instance_id, &it.name, it.input.as_deref())).or_insert(0) += 1;
        } else if let Some(EventKind::EventRaised(it)) = &event.kind
            && let Some(count) = sent.get_mut(&event_key(instance, &it.name, it.input.as_deref()))
            && *count > 0
        {
            *count -= 1;
            found.insert(at);
        }
    }
    found
}

/// Locks and entity replies are addressed to the old execution, so the kept part may wait for neither.
fn check_point(events: &History, recorded: usize, reading: &Reading, point: usize) -> Result<(), Blocked> {
    let role_at = |at: usize| events.get(at).map(|(_, event)| role(event));
    let mut open = reading.steps.iter().filter(|step| step.answered.is_none()).map(|step| step.asked);
    let call =
        open.find(|at| matches!(role_at(*at), Some(Role::Request(Name::Call(_))))).unwrap_or(usize::MAX);
    let (mut locks, mut valid) = (0_usize, BTreeSet::new());
    let mut obstacle = RewindRefusal::OpenCall;
    for (at, (_, event)) in events.iter().enumerate().take(recorded) {
        if locks == 0 && at <= call && !matches!(role(event), Role::Succeeds(_) | Role::Fails(..)) {
            valid.insert(at);
        } else if locks > 0 && at == point && at <= call {
            obstacle = RewindRefusal::CriticalSection;
        }
        if let Some(EventKind::EntityLockRequested(request)) = &event.kind {
            locks = request
                .lock_set
                .iter()
                .filter_map(|id| EntityId::parse(id).ok())
                .collect::<BTreeSet<_>>()
                .len();
        } else if let Some(EventKind::EntityUnlockSent(_)) = &event.kind {
            locks = locks.saturating_sub(1);
        }
    }
    if valid.contains(&point) {
        return Ok(());
    }
    let number = |at: &usize| *at as u64 + 1;
    let (earlier, later) =
        (valid.range(..point).next_back().map(number), valid.range(point..).next().map(number));
    Err(Blocked { obstacle: obstacle.into(), earlier, later })
}
