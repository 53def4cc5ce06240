//! Selects the history that a rewind retains.
//!
//! It removes what would make the replay fail again: the final failures, failures that caused no
//! action, their steps, and steps still open. A failure followed by an action was handled, by a
//! retry or compensation, and stays, because replay must produce the same actions. If the action
//! came only in a later turn, the orchestration either caught the failure at a join or advanced
//! another branch; its own failure details show which. The same test applies to a step's final
//! failure in a turn that only retried other steps (`retries`). A failure that the
//! orchestration outlived by a turn is removed only with evidence (`causes`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::causes::Causes;
use super::final_timers::FinalTimers;
use super::plan::Plan;
use super::preview::{RewindRefusal, StepOutcome};
use super::retries::{self, Retries};
use crate::event::{EventKind, FailureDetails, HistoryEvent};
use crate::mutants;
use crate::partition::command::RESET_SINCE;
use crate::partition::state::children::ChildRow;
use crate::partition::state::history::Audience;

/// First cluster version in which a rewind recognises [`FinalTimers`].
const FINAL_TIMERS_SINCE: u32 = 6;
/// Length of the prefix by which a failure message is recognised inside another, which may be truncated.
pub(super) const QUOTED_CHARS: usize = 100;

/// A history including its display-only events.
pub(super) type History = Vec<(Audience, HistoryEvent)>;

/// Whether to remove failures that caused no action although the orchestration continued in a later
/// turn. Wrongly keeping one costs another rewind; removing a caught one corrupts the history
/// permanently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnhandledFailures {
    /// Only if the orchestration's own failure quotes one of them, and none that is removed anyway. Failures from
    /// before the quoted step was scheduled are kept.
    IfTheCause,
    /// Always, at the caller's request.
    All,
    /// The rule through cluster version 3: if it quotes any failure that caused no action, or an earlier rewind did not help.
    IfSuspected,
}

/// The id by which a result refers to its step.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in super::super) enum Name<'a> {
    Activity(i32),
    Timer(i32),
    Child(i32),
    Call(&'a str),
}

/// An event's role in the steps of its orchestration.
#[derive(Debug)]
pub(in super::super) enum Role<'a> {
    TurnBegins,
    Request(Name<'a>),
    Succeeds(Name<'a>),
    Fails(Name<'a>, Option<&'a FailureDetails>),
    /// An action that has no result.
    OneWay,
    Ends(Option<&'a FailureDetails>),
    /// An external or display-only event.
    Other,
}

pub(in super::super) fn role(event: &HistoryEvent) -> Role<'_> {
    let Some(kind) = &event.kind else { return Role::Other };
    match kind {
        EventKind::OrchestratorStarted(_) => Role::TurnBegins,
        EventKind::TaskScheduled(_) => Role::Request(Name::Activity(event.event_id)),
        EventKind::TaskCompleted(done) => Role::Succeeds(Name::Activity(done.task_scheduled_id)),
        EventKind::TaskFailed(done) => {
            Role::Fails(Name::Activity(done.task_scheduled_id), done.failure_details.as_ref())
        }
        EventKind::TimerCreated(_) => Role::Request(Name::Timer(event.event_id)),
        EventKind::TimerFired(done) => Role::Succeeds(Name::Timer(done.timer_id)),
        EventKind::SubOrchestrationInstanceCreated(_) => Role::Request(Name::Child(event.event_id)),
        EventKind::SubOrchestrationInstanceCompleted(done) => {
            Role::Succeeds(Name::Child(done.task_scheduled_id))
        }
        EventKind::SubOrchestrationInstanceFailed(done) => {
            Role::Fails(Name::Child(done.task_scheduled_id), done.failure_details.as_ref())
        }
        EventKind::EntityOperationCalled(call) => Role::Request(Name::Call(&call.request_id)),
        EventKind::EntityOperationCompleted(done) => Role::Succeeds(Name::Call(&done.request_id)),
        EventKind::EntityOperationFailed(done) => {
            Role::Fails(Name::Call(&done.request_id), done.failure_details.as_ref())
        }
        EventKind::EventSent(_)
        | EventKind::EntityOperationSignaled(_)
        | EventKind::EntityLockRequested(_)
        | EventKind::EntityUnlockSent(_) => Role::OneWay,
        EventKind::ExecutionCompleted(ended) => Role::Ends(ended.failure_details.as_ref()),
        EventKind::ExecutionStarted(_)
        | EventKind::ExecutionTerminated(_)
        | EventKind::OrchestratorCompleted(_)
        | EventKind::EventRaised(_)
        | EventKind::Generic(_)
        | EventKind::HistoryState(_)
        | EventKind::ContinueAsNew(_)
        | EventKind::ExecutionSuspended(_)
        | EventKind::ExecutionResumed(_)
        | EventKind::EntityLockGranted(_)
        | EventKind::ExecutionRewound(_) => Role::Other,
    }
}

/// Whether the event confirms an action of the orchestration.
pub(super) fn is_action(event: &HistoryEvent) -> bool {
    matches!(role(event), Role::Request(_) | Role::OneWay)
}

/// A step's state at the end of the history.
#[derive(Debug, Clone, Copy)]
pub(super) enum StepStatus {
    Open,
    Succeeded,
    /// Holds the position of the failure event, and the turn in which the code saw it.
    Failed {
        at: usize,
        turn: usize,
    },
}

#[derive(Debug)]
pub(super) struct Step {
    /// The position of the scheduling event.
    pub(super) asked: usize,
    /// Its index among the execution's children; `None` if it is not a child or was never created.
    pub(super) child: Option<usize>,
    /// The position of its result.
    pub(super) answered: Option<usize>,
    pub(super) standing: StepStatus,
}

/// The steps and turns parsed from a history.
#[derive(Debug, Default)]
pub(super) struct Reading {
    pub(super) steps: Vec<Step>,
    /// The start position of each turn.
    pub(super) turns: Vec<usize>,
    /// Turns that have actions.
    pub(super) asking: BTreeSet<usize>,
    pub(super) retries: Retries,
    /// They are neither steps nor actions.
    pub(super) final_timers: FinalTimers,
}

impl Reading {
    fn new(
        history: &History,
        children: &[ChildRow],
        unhandled: UnhandledFailures,
        cluster_version: u32,
    ) -> Self {
        let with = |final_timers| {
            let mut reading = read(history, children, final_timers, cluster_version);
            if unhandled != UnhandledFailures::IfSuspected {
                reading.retries = retries::find(history, &reading);
            }
            reading
        };
        let plain = with(FinalTimers::default());
        if cluster_version >= FINAL_TIMERS_SINCE { with(FinalTimers::find(history, &plain)) } else { plain }
    }

    /// The turn that contains a position.
    pub(super) fn turn_of(&self, at: usize) -> usize {
        self.turns.partition_point(|begins| *begins <= at).saturating_sub(1)
    }

    /// Whether the failure at this position and turn caused no action, or arrived in the final turn.
    pub(super) fn is_unanswered(&self, at: usize, turn: usize) -> bool {
        let is_silent = !self.asking.contains(&turn) && !self.retries.retried.contains(&at);
        turn + 1 >= self.turns.len() || is_silent || self.retries.last_beside.contains(&at)
    }

    /// Whether this turn or a later one has actions, excluding the final turn.
    fn is_passed(&self, turn: usize, asked_last: usize) -> bool {
        turn < asked_last || (turn + 1 < self.turns.len() && self.asking.contains(&turn))
    }
}

pub(super) fn read(
    history: &History,
    children: &[ChildRow],
    final_timers: FinalTimers,
    cluster_version: u32,
) -> Reading {
    let turns = history.iter().enumerate().filter(|(_, (_, event))| matches!(role(event), Role::TurnBegins));
    let mut reading =
        Reading { turns: turns.map(|(at, _)| at).collect(), final_timers, ..Reading::default() };
    // If two open steps share an id, a result belongs to the older one.
    let mut open: BTreeMap<Name, VecDeque<usize>> = BTreeMap::new();
    let mut next_child = 0;
    for (at, (_, event)) in history.iter().enumerate() {
        let turn = reading.turn_of(reading.final_timers.seen_at(at));
        match role(event) {
            _ if reading.final_timers.contains(at) => {}
            Role::Request(name) => {
                let child = child_of(event, children, &mut next_child, cluster_version);
                open.entry(name).or_default().push_back(reading.steps.len());
                reading.steps.push(Step { asked: at, child, answered: None, standing: StepStatus::Open });
                reading.asking.insert(turn);
            }
            Role::Succeeds(name) => {
                let step = open.get_mut(&name).and_then(VecDeque::pop_front);
                close(&mut reading, step, at, StepStatus::Succeeded);
            }
            Role::Fails(name, _) => {
                let step = open.get_mut(&name).and_then(VecDeque::pop_front);
                close(&mut reading, step, at, StepStatus::Failed { at, turn });
            }
            Role::OneWay => {
                reading.asking.insert(turn);
            }
            Role::TurnBegins | Role::Ends(_) | Role::Other => {}
        }
    }
    reading
}

fn close(reading: &mut Reading, step: Option<usize>, at: usize, status: StepStatus) {
    if let Some(step) = step.and_then(|step| reading.steps.get_mut(step)) {
        step.standing = status;
        step.answered = Some(at);
    }
}

/// Children are listed in scheduling order, omitting those that were never created.
fn child_of(
    event: &HistoryEvent,
    children: &[ChildRow],
    next: &mut usize,
    cluster_version: u32,
) -> Option<usize> {
    let Some(EventKind::SubOrchestrationInstanceCreated(created)) = &event.kind else { return None };
    // An ended child's link keeps its action id when the removal of final timers lowers the event's.
    let is_step = |task: i32| {
        task == event.event_id || (cluster_version >= FINAL_TIMERS_SINCE && task > event.event_id)
    };
    let is_match = |row: &ChildRow| row.child == created.instance_id && is_step(row.parent.task);
    let found = *next + children.get(*next..)?.iter().position(is_match)?;
    *next = found + 1;
    Some(found)
}

/// Removes the unhandled failures from a history. Returns `Err` if it cannot be rewound.
pub(super) fn select_retained(
    mut history: History,
    children: &[ChildRow],
    unhandled: UnhandledFailures,
    cluster_version: u32,
) -> Result<Plan, RewindRefusal> {
    let reading = Reading::new(&history, children, unhandled, cluster_version);
    let last = reading.turns.len().saturating_sub(1);
    let last_at = reading.turns.last().copied().unwrap_or(0);
    let mut gone: BTreeSet<usize> = BTreeSet::new();
    let (mut plan, mut awaited) = (Plan::default(), Vec::new());
    let causes = (cluster_version >= RESET_SINCE && unhandled == UnhandledFailures::IfTheCause)
        .then(|| Causes::find(&history, &reading));
    let asked_last = reading.asking.range(..last).next_back().copied().unwrap_or(0);
    let go_from = unhandled.go_from(&history, &reading, asked_last);
    for step in &reading.steps {
        let scheduled = history.get(step.asked).and_then(|(_, event)| event.kind.as_ref());
        if matches!((step.standing, scheduled), (StepStatus::Open, Some(EventKind::EntityOperationCalled(_))))
        {
            // The entity still executes the call, and would execute it twice.
            return Err(RewindRefusal::UsedEntities);
        }
        let again = match step.standing {
            StepStatus::Open => !mutants::active(mutants::REWIND_KEEPS_OPEN_TASKS),
            StepStatus::Succeeded => false,
            StepStatus::Failed { at, turn } => {
                let is_removed = !reading.is_passed(turn, asked_last)
                    || go_from.is_some_and(|from| at >= from)
                    || (causes.is_some() && reading.retries.is_exhausted_at_join(step, at));
                is_removed
                    && causes.as_ref().is_none_or(|causes| causes.include(&history, step))
                    && reading.is_unanswered(at, turn)
                    && gone.insert(at)
            }
        };
        if !again {
            let is_final = matches!(step.standing, StepStatus::Failed { at, .. } if !reading.retries.retried.contains(&at));
            plan.outcomes.extend(is_final.then_some((step.asked, StepOutcome::StaysFailed)));
        } else if let Some(child) = step.child.filter(|_| step.asked < last_at) {
            awaited.push((child, step.asked));
        } else {
            gone.insert(step.asked);
        }
    }
    // The actions of the final turn are removed, so a result that arrived after the end would have no step.
    gone.extend(reading.steps.iter().filter(|step| step.asked > last_at).filter_map(|step| step.answered));
    for (at, (_, event)) in history.iter().enumerate() {
        let of_the_end = at > last_at && is_action(event);
        // The orchestration failed before it reached the termination, but a replay would reach it.
        let is_outrun = unhandled != UnhandledFailures::IfSuspected
            && matches!(event.kind, Some(EventKind::ExecutionTerminated(_)));
        if of_the_end || is_outrun || matches!(role(event), Role::Ends(_)) {
            gone.insert(at);
        }
    }
    let repeated = gone.iter().filter(|at| history.get(**at).is_some_and(|(_, event)| is_action(event)));
    plan.outcomes.extend(repeated.map(|at| (*at, StepOutcome::RunsAgain)));
    reading.final_timers.remove_with_failures(&mut history, &mut gone);
    awaited.into_iter().for_each(|(child, at)| plan.await_child(child, &history, at));
    gone.extend(empty_turns(&history, &reading.turns, &gone));
    history
        .into_iter()
        .enumerate()
        .filter(|(at, _)| !gone.contains(at))
        .for_each(|(at, it)| plan.keep(at, it));
    Ok(plan)
}

impl UnhandledFailures {
    /// The position from which such failures are removed, if any are. `asked_last` is the last turn with actions before
    /// the final one.
    fn go_from(self, history: &History, reading: &Reading, asked_last: usize) -> Option<usize> {
        let last = reading.turns.len().saturating_sub(1);
        let own = own_failure(history);
        let quoted = |met: BTreeMap<String, usize>| {
            // An empty quote would match every message.
            let quotes = met.iter().map(|(quote, position)| (quote.as_str(), *position));
            let quotes = quotes.filter(|(quote, _)| !quote.is_empty() || self == Self::IfSuspected);
            let causes = std::iter::successors(own, |failure| failure.inner_failure.as_deref());
            first_quoted(causes.map(|cause| cause.error_message.as_str()), quotes.collect())
        };
        let met = |is_match: &dyn Fn(usize) -> bool| unanswered(history, reading, is_match);
        match self {
            Self::All => Some(0),
            Self::IfSuspected => (quoted(met(&|turn| turn < last)).is_some()
                || failed_right_after_rewind(history, reading))
            .then_some(0),
            Self::IfTheCause if quoted(met(&|turn| !reading.is_passed(turn, asked_last))).is_some() => None,
            // A failure from before the cause was scheduled may have been caught at an earlier join.
            Self::IfTheCause => quoted(met(&|turn| reading.is_passed(turn, asked_last))),
        }
    }
}

/// Message prefixes of the selected turns' failures that caused no action or arrived in the final turn. Each maps to
/// the position of the first attempt of the last step that failed with it.
fn unanswered(
    history: &History,
    reading: &Reading,
    is_match: &dyn Fn(usize) -> bool,
) -> BTreeMap<String, usize> {
    let mut latest: BTreeMap<String, usize> = BTreeMap::new();
    for step in &reading.steps {
        if let StepStatus::Failed { at, turn } = step.standing
            && is_match(turn)
            && reading.is_unanswered(at, turn)
            && let Some(met) = history.get(at).and_then(|(_, event)| failure(event))
        {
            let position = latest.entry(met.error_message.chars().take(QUOTED_CHARS).collect()).or_default();
            *position = (*position).max(*reading.retries.first_asked.get(&at).unwrap_or(&step.asked));
        }
    }
    latest
}

/// An entry in a list of quotes sorted by text.
struct Quote<'a> {
    text: &'a str,
    /// The longest other quote that is a prefix of this one.
    begins_with: Option<usize>,
    /// The lowest position among this quote and its prefixes.
    place: usize,
}

/// The lowest position among the quotes that occur in any text. Makes one pass over the texts.
pub(super) fn first_quoted<'a>(
    texts: impl Iterator<Item = &'a str>,
    mut placed: Vec<(&str, usize)>,
) -> Option<usize> {
    // A quote that is a prefix of the text is also a prefix of the last quote that is not greater than it.
    let longest = |quotes: &[Quote], text: &str| {
        let last = quotes.partition_point(|quote| quote.text <= text).checked_sub(1);
        let mut shorter = std::iter::successors(last, |at| quotes.get(*at)?.begins_with);
        shorter.find_map(|at| quotes.get(at).filter(|it| text.starts_with(it.text)).map(|it| (at, it.place)))
    };
    placed.sort_unstable();
    let mut quotes = Vec::new();
    for (text, own) in placed {
        let (begins_with, place) = longest(&quotes, text).unzip();
        quotes.push(Quote { text, begins_with, place: own.min(place.unwrap_or(own)) });
    }
    let rests = texts.flat_map(|text| (0..=text.len()).filter_map(|at| text.get(at..)));
    rests.filter_map(|rest| Some(longest(&quotes, rest)?.1)).min()
}

/// Whether the instance failed in its first turn after a rewind.
fn failed_right_after_rewind(history: &History, reading: &Reading) -> bool {
    let before = reading.turns.last().and_then(|last| history.get(last.checked_sub(1)?));
    before.is_some_and(|(_, event)| matches!(event.kind, Some(EventKind::ExecutionRewound(_))))
}

/// The orchestration's own failure. Only unread events and results can follow it.
pub(super) fn own_failure(history: &History) -> Option<&FailureDetails> {
    let is_unread = |event: &HistoryEvent| {
        matches!(event.kind, Some(EventKind::EventRaised(_) | EventKind::TaskCompleted(_)))
    };
    failure(&history.iter().rfind(|(_, event)| !is_unread(event))?.1)
}

pub(super) fn failure(event: &HistoryEvent) -> Option<&FailureDetails> {
    match role(event) {
        Role::Fails(_, failure) | Role::Ends(failure) => failure,
        Role::TurnBegins | Role::Request(_) | Role::Succeeds(_) | Role::OneWay | Role::Other => None,
    }
}

/// Whether the events leave locks held. These were released when the orchestration failed.
pub(super) fn holds_locks<'a>(events: impl Iterator<Item = &'a HistoryEvent>) -> bool {
    let mut held = BTreeSet::new();
    for event in events {
        match &event.kind {
            Some(EventKind::EntityLockRequested(requested)) => {
                held.insert(&requested.critical_section_id);
            }
            Some(EventKind::EntityUnlockSent(sent)) => {
                held.remove(&sent.critical_section_id);
            }
            _ => {}
        }
    }
    !held.is_empty()
}

/// The start events of turns that retain no other event.
fn empty_turns(history: &History, turns: &[usize], gone: &BTreeSet<usize>) -> BTreeSet<usize> {
    let ends = turns.iter().skip(1).copied().chain([history.len()]);
    let is_empty = |from: usize, to: usize| {
        (from + 1..to).all(|at| {
            let hidden = history.get(at).is_none_or(|(audience, _)| *audience == Audience::People);
            hidden || gone.contains(&at)
        })
    };
    turns.iter().zip(ends).filter(|(from, to)| is_empty(**from, *to)).map(|(from, _)| *from).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn first_quoted_matches_a_naive_search() {
        let words = ["", "a", "ab", "abc", "b", "bä", "ä", "cab"];
        for text in ["", "c", "ac", "cabd", "xbäx", "ä"] {
            for chosen in 0..1_u32 << words.len() {
                let quotes = words.into_iter().zip([6, 4, 1, 5, 7, 0, 3, 2]).enumerate();
                let quotes: Vec<_> =
                    quotes.filter(|(bit, _)| chosen >> bit & 1 == 1).map(|(_, it)| it).collect();
                let first =
                    quotes.iter().filter(|(quote, _)| text.contains(quote)).map(|(_, place)| *place).min();
                assert_eq!(super::first_quoted([text].into_iter(), quotes), first, "{text} {chosen:b}");
            }
        }
    }
}
