//! The ticks that this node has dropped or cannot start, for findings and metrics.
//!
//! The record is in memory. After a restart, the schedule's own count of skipped ticks remains.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::id::PartitionId;
use engine::partition::schedules::command::FireSchedule;
use engine::time::StoredTimestamp;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::Hub;

/// How long dropped ticks are reported.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3_600);
/// Problems per hub and node in a report.
const REPORTED_MAX: usize = 32;

/// A schedule that has not started all of its runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TickProblem {
    /// The schedule's name.
    pub schedule: String,
    /// What happened to its ticks.
    pub cause: TickCause,
    partition: u32,
    /// A later generation means that an operator has changed or triggered the schedule since.
    generation: u64,
}

/// Why ticks have not run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TickCause {
    /// They were dropped because their grace period had passed.
    Missed {
        /// How many.
        ticks: u64,
    },
    /// They were dropped because a run had not ended.
    Overlapped {
        /// How many.
        ticks: u64,
        /// That run's instance id.
        run: String,
    },
    /// One has waited for a run beyond its grace period.
    Blocked {
        /// That run's instance id.
        run: String,
    },
}

impl TickProblem {
    pub(crate) fn new(partition: PartitionId, schedule: &str, generation: u64, cause: TickCause) -> Self {
        Self { schedule: schedule.to_owned(), cause, partition: partition.0, generation }
    }
}

#[derive(Debug)]
struct Dropped {
    /// The tick and the skip count of the last proposal, which a retry repeats.
    proposed: (StoredTimestamp, u32),
    /// Monotonic time of that proposal.
    at: Duration,
    problem: TickProblem,
}

#[derive(Debug, Default)]
struct Inner {
    /// By schedule, and by whether a run was the cause.
    dropped: BTreeMap<(String, bool), Dropped>,
    /// By waiter, with the monotonic time at which the grace period ends.
    waiting: BTreeMap<u64, (Duration, TickProblem)>,
    waiters: u64,
}

/// A hub's schedule problems on this node.
#[derive(Debug, Default)]
pub(crate) struct TickProblems(Mutex<Inner>);

impl TickProblems {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a proposal, given the run that is still open. Returns how many more ticks it drops.
    pub(crate) fn on_proposal(
        &self,
        partition: PartitionId,
        command: &FireSchedule,
        open_run: Option<&str>,
        now: Duration,
    ) -> u64 {
        let dropped = &mut self.lock().dropped;
        if command.run.is_some() {
            dropped.remove(&(command.name.clone(), true));
        }
        if command.skipped == 0 {
            return 0;
        }
        let key = (command.name.clone(), open_run.is_some());
        let known = dropped.get(&key).filter(|it| {
            it.problem.generation == command.generation && now.saturating_sub(it.at) < REPORTED_FOR
        });
        let counted = known.filter(|it| it.proposed.0 == command.tick).map_or(0, |it| it.proposed.1);
        let added = u64::from(command.skipped.saturating_sub(counted));
        let ticks = added
            + match known.map(|it| &it.problem.cause) {
                Some(TickCause::Missed { ticks } | TickCause::Overlapped { ticks, .. }) => *ticks,
                Some(TickCause::Blocked { .. }) | None => 0,
            };
        let cause = match open_run {
            Some(run) => TickCause::Overlapped { ticks, run: run.to_owned() },
            None => TickCause::Missed { ticks },
        };
        let problem = TickProblem::new(partition, &command.name, command.generation, cause);
        dropped.insert(key, Dropped { proposed: (command.tick, command.skipped), at: now, problem });
        added
    }

    /// The most recent drops, then the ticks that have waited beyond their grace period.
    pub(crate) fn report(&self, now: Duration) -> Vec<TickProblem> {
        let mut inner = self.lock();
        inner.dropped.retain(|_, it| now.saturating_sub(it.at) < REPORTED_FOR);
        let mut dropped: Vec<&Dropped> = inner.dropped.values().collect();
        dropped.sort_by_key(|it| Reverse(it.at));
        let dropped = dropped.into_iter().map(|it| &it.problem).take(REPORTED_MAX / 2);
        let blocked = inner.waiting.values().filter(|(overdue, _)| *overdue <= now).map(|(_, it)| it);
        dropped.chain(blocked).take(REPORTED_MAX).cloned().collect()
    }
}

/// Records a tick as waiting for a run, until it is dropped.
#[derive(Debug)]
pub(crate) struct WaitingTick<'a> {
    hub: &'a Hub,
    number: u64,
}

impl<'a> WaitingTick<'a> {
    /// `overdue` is the monotonic time from which the wait is a problem.
    pub(crate) fn new(hub: &'a Hub, problem: TickProblem, overdue: Duration) -> Self {
        let mut inner = hub.tick_problems.lock();
        inner.waiters += 1;
        let number = inner.waiters;
        inner.waiting.insert(number, (overdue, problem));
        hub.metrics().ticks_blocked.inc();
        Self { hub, number }
    }
}

impl Drop for WaitingTick<'_> {
    fn drop(&mut self) {
        self.hub.tick_problems.lock().waiting.remove(&self.number);
        self.hub.metrics().ticks_blocked.dec();
    }
}

/// Omits the problems of schedules that were changed, triggered or deleted since.
pub(crate) async fn unresolved(hub: &Hub, problems: Vec<TickProblem>, within: Duration) -> Vec<TickProblem> {
    let checked = problems.into_iter().map(|problem| async move {
        let read = timeout(within, hub.schedule(PartitionId(problem.partition), problem.schedule.clone()));
        let Ok(Ok(schedule)) = read.await else { return Some(problem) };
        schedule.is_some_and(|it| it.generation == problem.generation).then_some(problem)
    });
    join_all(checked).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use engine::partition::schedules::command::Run;

    use super::*;

    fn propose(problems: &TickProblems, (tick, skipped): (i64, u32), open_run: Option<&str>) -> u64 {
        let tick = StoredTimestamp { seconds: tick, nanos: 0 };
        let run = open_run.is_none().then(Run::default);
        let command = FireSchedule { name: "nightly".into(), tick, skipped, run, ..FireSchedule::default() };
        problems.on_proposal(PartitionId(0), &command, open_run, Duration::ZERO)
    }

    fn causes(problems: &TickProblems, now: Duration) -> Vec<TickCause> {
        problems.report(now).into_iter().map(|it| it.cause).collect()
    }

    #[test]
    fn missed_ticks_are_counted_once_and_reported_for_a_day() {
        let problems = TickProblems::default();
        let added = [(60, 2), (60, 3), (300, 1), (420, 0)].map(|it| propose(&problems, it, None));
        assert_eq!(added, [2, 1, 1, 0]);
        assert_eq!(causes(&problems, Duration::ZERO), [TickCause::Missed { ticks: 4 }]);
        assert_eq!(causes(&problems, REPORTED_FOR), []);
    }

    #[test]
    fn overlapped_ticks_are_reported_until_the_next_run() {
        let problems = TickProblems::default();
        propose(&problems, (60, 1), Some("slow"));
        let overlapped = TickCause::Overlapped { ticks: 1, run: "slow".into() };
        assert_eq!(causes(&problems, Duration::ZERO), [overlapped]);
        propose(&problems, (120, 0), None);
        assert_eq!(causes(&problems, Duration::ZERO), []);
    }
}
