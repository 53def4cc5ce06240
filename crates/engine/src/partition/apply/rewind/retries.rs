//! Distinguishes retried failures from a step's final failure in a turn that only retried other
//! steps.
//!
//! A history does not link a timer or a new attempt to its failure. However, a retry repeats the
//! previous attempt's request and uses at most one timer. If retries explain all of a turn's
//! actions, its other failures caused no action, and no later action id depends on them. `retained_history`
//! decides whether to remove them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::retained_history::{History, Name, Reading, Role, Step, StepStatus, role};
use crate::event::EventKind;
use crate::payload::packed::plain;

/// Groups the attempts of one step: the action id if the SDK preserves it, the name and the input.
type AttemptKey<'a> = (Option<Name<'a>>, &'a str, Option<Cow<'a, str>>);

/// Failures, by their position in the history.
#[derive(Debug, Default)]
pub(super) struct Retries {
    /// Failures that were retried, whatever their turns show. An earlier rewind may have removed the retry from a turn.
    pub(super) retried: BTreeSet<usize>,
    /// Final failures of steps that had earlier attempts under other action ids.
    pub(super) exhausted: BTreeSet<usize>,
    /// Final failures whose turns only scheduled retries of other steps.
    pub(super) last_beside: BTreeSet<usize>,
    /// Maps each step's final failure to the position of its first attempt.
    pub(super) first_asked: BTreeMap<usize, usize>,
    /// The position of the last action that is neither a retry nor its delay.
    last_progress: usize,
}

impl Retries {
    /// Whether a step used up its attempts with the failure at `at`, and only other steps' retries followed.
    pub(super) fn is_exhausted_at_join(&self, step: &Step, at: usize) -> bool {
        self.last_progress < step.asked && self.first_asked.get(&at).is_some_and(|first| *first < step.asked)
    }
}

/// A turn's actions and the failures that it received.
#[derive(Debug, Default)]
struct Turn {
    timers: usize,
    fired: usize,
    /// Failures that were retried.
    retried: usize,
    /// Positions of the failures that were not.
    last: Vec<usize>,
    /// New attempts after a failure in this turn, and after one in an earlier turn.
    at_once: usize,
    waited: usize,
    /// The turn has an action that is not a retry, or a failure that could belong to several steps.
    is_unclear: bool,
}

impl Turn {
    /// An attempt explained by neither its own failure nor a timer may be a reaction to another step's failure.
    fn has_only_retries(&self) -> bool {
        let are_delays = self.timers == 0 || self.timers + self.at_once == self.retried;
        !self.is_unclear && are_delays && self.waited <= self.fired
    }
}

/// Matches a history's failures with their retries.
pub(super) fn find(history: &History, reading: &Reading) -> Retries {
    let mut turns: BTreeMap<usize, Turn> = BTreeMap::new();
    // Maps each retry's position to the turn in which the previous attempt failed.
    let mut again = BTreeMap::new();
    let mut found = Retries::default();
    for ((kept_id, ..), attempts) in &attempts(history, reading) {
        let mut pairs = attempts.iter().zip(attempts.iter().skip(1));
        let is_one_step = pairs.all(
            |(before, next)| matches!(before.standing, StepStatus::Failed { at, .. } if at < next.asked),
        );
        for (number, attempt) in (1..).zip(attempts) {
            let StepStatus::Failed { at, turn: failed_in } = attempt.standing else { continue };
            let turn = turns.entry(failed_in).or_default();
            match attempts.get(number) {
                _ if !is_one_step => turn.is_unclear = true,
                None => {
                    turn.last.push(at);
                    found.exhausted.extend((number > 1 && kept_id.is_none()).then_some(at));
                    found.first_asked.extend(attempts.first().map(|first| (at, first.asked)));
                }
                Some(next) => {
                    turn.retried += 1;
                    found.retried.insert(at);
                    again.insert(next.asked, failed_in);
                }
            }
        }
    }
    for (at, (_, event)) in history.iter().enumerate().filter(|(at, _)| !reading.final_timers.contains(*at)) {
        let Some(turn) = turns.get_mut(&reading.turn_of(at)) else { continue };
        match (role(event), again.get(&at)) {
            (Role::Request(Name::Timer(_)), _) => turn.timers += 1,
            (Role::Succeeds(Name::Timer(_)), _) => turn.fired += 1,
            (_, Some(failed_in)) if *failed_in == reading.turn_of(at) => turn.at_once += 1,
            (_, Some(_)) => turn.waited += 1,
            (Role::Request(_) | Role::OneWay, None) => turn.is_unclear = true,
            (Role::TurnBegins | Role::Succeeds(_) | Role::Fails(..) | Role::Ends(_) | Role::Other, None) => {}
        }
    }
    let is_delay =
        |at| turns.get(&reading.turn_of(at)).is_some_and(|it| it.timers + it.at_once == it.retried);
    let progress = history.iter().enumerate().rfind(|(at, (_, event))| match role(event) {
        Role::Request(Name::Timer(_)) => !reading.final_timers.contains(*at) && !is_delay(*at),
        Role::Request(_) | Role::OneWay => !again.contains_key(at),
        Role::TurnBegins | Role::Succeeds(_) | Role::Fails(..) | Role::Ends(_) | Role::Other => false,
    });
    found.last_progress = progress.map_or(0, |(at, _)| at);
    turns.retain(|number, turn| reading.asking.contains(number) && turn.has_only_retries());
    Retries { last_beside: turns.into_values().flat_map(|turn| turn.last).collect(), ..found }
}

/// Groups activities and children with identical requests, in order.
fn attempts<'a>(history: &'a History, reading: &'a Reading) -> BTreeMap<AttemptKey<'a>, Vec<&'a Step>> {
    let alike = |step: &'a Step| {
        let (_, event) = history.get(step.asked)?;
        let (number, name, input) = if let Some(EventKind::TaskScheduled(it)) = &event.kind {
            (Name::Activity(event.event_id), &it.name, &it.input)
        } else if let Some(EventKind::SubOrchestrationInstanceCreated(it)) = &event.kind {
            (Name::Child(event.event_id), &it.name, &it.input)
        } else {
            return None;
        };
        Some((step, number, name.as_str(), input.as_deref().map(plain)))
    };
    let all: Vec<_> = reading.steps.iter().filter_map(alike).collect();
    let keeps_numbers = all.iter().map(|(_, number, ..)| number).collect::<BTreeSet<_>>().len() < all.len();
    let mut attempts: BTreeMap<AttemptKey, Vec<&Step>> = BTreeMap::new();
    for (step, number, name, input) in all {
        attempts.entry((keeps_numbers.then_some(number), name, input)).or_default().push(step);
    }
    attempts
}
