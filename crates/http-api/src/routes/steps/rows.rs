//! Selects a page of steps from a folded history, and summarises its fan-outs.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use api::{FanOut, Step, StepAttempt, StepFilter, StepKind, StepQuery, StepState};
use engine::time::Timestamp;
use operations::admin::convert::time;

use super::fold::{Attempt, Call, Fold, Group};

const FAILURES_MAX: usize = 5;
const SLOWEST_MAX: usize = 3;
/// Attempts of a step in a list, and of one that is requested by number.
const LISTED_ATTEMPTS_MAX: usize = 20;
const ATTEMPTS_MAX: usize = 1_000;

/// The requested rows, still without payloads, and their number on all pages.
pub(super) fn select(
    fold: &Fold,
    query: &StepQuery,
    period: &RangeInclusive<Timestamp>,
    limit: usize,
) -> (Vec<Step>, usize) {
    let is_match = |call: &&Call| {
        let has_state = match query.only {
            Some(StepFilter::Failed) => call.last.state == StepState::Failed || !call.earlier.is_empty(),
            Some(StepFilter::Open) => call.last.state == StepState::Open,
            None => true,
        };
        has_state
            && query.step.is_none_or(|number| number == call.number)
            && query
                .fan_out
                .is_none_or(|number| number == fold.calls[fold.groups[call.group].calls[0]].number)
            && call.start() <= *period.end()
            && call.last.end.is_none_or(|end| end >= *period.start())
    };
    let is_collapsed =
        |call: &Call| query.step.or(query.fan_out).is_none() && fold.groups[call.group].is_collapsed();
    let mut seen = BTreeSet::new();
    let mut rows: Vec<&Call> = fold.calls.iter().filter(is_match).collect();
    rows.retain(|call| !is_collapsed(call) || seen.insert(call.group));
    let attempts = if query.step.is_some() { ATTEMPTS_MAX } else { LISTED_ATTEMPTS_MAX };
    let page = rows.iter().skip(query.offset.unwrap_or(0)).take(limit).map(|call| {
        let group = &fold.groups[call.group];
        if is_collapsed(call) { fan_out(fold, group) } else { step(group, call, attempts) }
    });
    (page.collect(), rows.len())
}

fn millis(start: Timestamp, end: Option<Timestamp>) -> Option<u64> {
    u64::try_from(end?.since(start).as_millis()).ok()
}

fn step(group: &Group, call: &Call, attempts_max: usize) -> Step {
    let attempt_count = call.earlier.len() + 1;
    let attempts = call.earlier.iter().chain([&call.last]).skip(attempt_count.saturating_sub(attempts_max));
    let attempt = |it: &Attempt| StepAttempt {
        state: it.state,
        started_at: time(it.start),
        ended_at: it.end.map(time),
        duration_ms: millis(it.start, it.end),
        result_event: it.result_event,
        failure: None,
    };
    Step {
        number: call.number,
        kind: group.kind,
        name: group.name.clone(),
        target: call.target.clone(),
        state: call.last.state,
        started_at: time(call.start()),
        ended_at: call.last.end.map(time),
        duration_ms: millis(call.start(), call.last.end),
        attempt_count,
        attempts: attempts.map(attempt).collect(),
        ..Step::default()
    }
}

fn fan_out(fold: &Fold, group: &Group) -> Step {
    let calls: Vec<&Call> = group.calls.iter().map(|index| &fold.calls[*index]).collect();
    let with_state = |state: StepState| calls.iter().copied().filter(move |it| it.last.state == state);
    let listed = |call: &Call| step(group, call, LISTED_ATTEMPTS_MAX);
    let does_work = matches!(group.kind, StepKind::Activity | StepKind::Child | StepKind::Entity);
    let mut ended: Vec<&Call> = with_state(StepState::Completed).filter(|_| does_work).collect();
    ended.sort_by_key(|it| Reverse(millis(it.start(), it.last.end)));
    let summary = FanOut {
        count: calls.len(),
        completed: with_state(StepState::Completed).count(),
        failed: with_state(StepState::Failed).count(),
        open: with_state(StepState::Open).count(),
        retried: calls.iter().filter(|it| !it.earlier.is_empty()).count(),
        failures: with_state(StepState::Failed).take(FAILURES_MAX).map(listed).collect(),
        slowest: ended.into_iter().take(SLOWEST_MAX).map(listed).collect(),
    };
    let end = calls.iter().filter_map(|it| it.last.end).max().filter(|_| summary.open == 0);
    Step {
        target: None,
        state: match (summary.failed, summary.open) {
            (0, 0) => StepState::Completed,
            (0, _) => StepState::Open,
            _ => StepState::Failed,
        },
        ended_at: end.map(time),
        duration_ms: millis(calls[0].start(), end),
        attempt_count: calls.iter().map(|it| it.earlier.len() + 1).sum(),
        fan_out: Some(summary),
        ..step(group, calls[0], 0)
    }
}

#[cfg(test)]
mod tests {
    use api::HistoryEvent;
    use serde_json::value::to_raw_value;

    use super::*;

    /// Each event is a kind, a task id and an input, and has a second of its own. All but timers begin a turn.
    fn rows(events: &[(&str, i32, i32)], query: &StepQuery) -> Vec<Step> {
        let mut fold = Fold::default();
        for (number, (kind, task, input)) in (1_u32..).zip(events) {
            for kind in ["OrchestratorStarted", *kind].into_iter().skip(usize::from(*kind == "TimerCreated"))
            {
                fold.add(&HistoryEvent {
                    number: number.into(),
                    at: time(Timestamp::new(number.into(), 0)),
                    kind: kind.to_owned(),
                    task: Some(*task),
                    value: to_raw_value(input).ok(),
                    ..HistoryEvent::default()
                });
            }
        }
        select(&fold, query, &(Timestamp::ZERO..=Timestamp::MAX), 100).0
    }

    #[test]
    fn only_a_failed_call_with_the_same_input_is_retried() {
        let events = [
            ("TaskScheduled", 0, 1),
            ("TaskFailed", 0, 0),
            ("TaskScheduled", 1, 2),
            ("TaskScheduled", 2, 1),
            ("TaskCompleted", 2, 0),
            ("TaskScheduled", 3, 1),
        ];
        let rows = rows(&events, &StepQuery::default());
        let rows = Vec::from_iter(rows.iter().map(|it| (it.number, it.attempt_count, it.duration_ms)));
        assert_eq!(rows, [(1, 2, Some(4_000)), (3, 1, None), (6, 1, None)]);
    }

    #[test]
    fn overlapping_calls_collapse_and_a_sequence_does_not() {
        let sequence =
            Vec::from_iter((0..12).flat_map(|n| [("TaskScheduled", n, n), ("TaskCompleted", n, 0)]));
        assert_eq!(rows(&sequence, &StepQuery::default()).len(), 12);

        let mut events = Vec::from_iter((0..12).map(|n| ("TaskScheduled", n, n)));
        events.extend([("TaskFailed", 7, 0), ("TaskCompleted", 9, 0), ("TaskCompleted", 2, 0)]);
        let numbers = |steps: &[Step]| Vec::from_iter(steps.iter().map(|it| it.number));
        let all = rows(&events, &StepQuery::default());
        assert_eq!((numbers(&all), all[0].state), (vec![1], StepState::Failed));
        let summary = all[0].fan_out.as_ref().unwrap();
        assert_eq!([summary.count, summary.completed, summary.failed, summary.open], [12, 2, 1, 9]);
        assert_eq!((numbers(&summary.failures), numbers(&summary.slowest)), (vec![8], vec![3, 10]));
        let failed = StepQuery { fan_out: Some(1), only: Some(StepFilter::Failed), ..StepQuery::default() };
        assert_eq!(numbers(&rows(&events, &failed)), [8]);

        events.extend(
            (3..6).flat_map(|n| [("TaskFailed", n, 0), ("TimerCreated", 20, 0), ("TimerFired", 20, 0)]),
        );
        events.push(("TimerCreated", 21, 0));
        let sizes = rows(&events, &StepQuery::default()).into_iter().map(|it| it.fan_out.map(|it| it.count));
        assert_eq!(Vec::from_iter(sizes), [Some(12), Some(3), None], "retry delays are one row");
    }
}
