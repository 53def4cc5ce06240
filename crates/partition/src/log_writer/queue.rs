//! The jobs that await the next commit, and the WAL thread's sleep.
//!
//! Jobs are taken and put back only under the WAL's lock, so they are written in order whichever thread writes
//! them. No job is stranded: the WAL thread sets its alarm before it sleeps, and a thread that adds a job
//! afterwards either commits it or calls [`JobQueue::schedule`].

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use platform::clock::Clock;
use platform::real::Alarm;

use super::policy::{CommitPolicy, Demand};
use super::{Inline, Job};

/// How many of the latest jobs are searched for an append of the same replica.
const MERGE_DEPTH: usize = 16;

#[derive(Debug)]
pub(super) struct JobQueue {
    state: Mutex<State>,
    alarm: Box<dyn Alarm>,
    /// Time stands at zero until the WAL opens.
    clock: OnceLock<Arc<dyn Clock>>,
}

#[derive(Debug, Default)]
struct State {
    jobs: Vec<Job>,
    /// Has a deadline exactly if there are jobs.
    policy: CommitPolicy,
    /// The alarm's deadline.
    armed: Option<Duration>,
    /// Whether the WAL thread needs the alarm to notice new jobs.
    is_asleep: bool,
}

impl Default for JobQueue {
    fn default() -> Self {
        Self { state: Mutex::default(), alarm: platform::real::alarm(), clock: OnceLock::new() }
    }
}

impl JobQueue {
    pub(super) fn start_clock(&self, clock: Arc<dyn Clock>) {
        self.clock.get_or_init(|| clock);
    }

    /// Adds a job without waking the WAL thread.
    pub(super) fn push(&self, mut job: Job, demand: Demand, patience: Duration) {
        let mut state = self.state();
        state.policy.add(demand, patience, self.now());
        if !state.jobs.iter_mut().rev().take(MERGE_DEPTH).any(|earlier| merge(earlier, &mut job)) {
            state.jobs.push(job);
        }
    }

    /// Returns unfinished jobs to the front, due at once.
    pub(super) fn put_back(&self, mut jobs: Vec<Job>) {
        if !jobs.is_empty() {
            let mut state = self.state();
            state.policy.add(Demand::default(), Duration::ZERO, self.now());
            jobs.append(&mut state.jobs);
            state.jobs = jobs;
        }
    }

    /// Makes the WAL thread wake when the jobs are due.
    pub(super) fn schedule(&self) {
        let mut state = self.state();
        if !state.is_asleep {
            return;
        }
        if self.is_due(&state) {
            state.is_asleep = false;
            drop(state);
            self.alarm.ring();
        } else {
            self.arm(&mut state);
        }
    }

    /// Ends the WAL thread's current or next sleep.
    pub(super) fn wake(&self) {
        self.alarm.ring();
    }

    /// Takes all jobs if they are due.
    pub(super) fn take_due(&self) -> Vec<Job> {
        self.take_if(|_| true)
    }

    /// Takes all jobs if they are due and a runner may write them.
    pub(super) fn take_inline(&self, inline: Inline) -> Vec<Job> {
        self.take_if(|state| {
            (inline == Inline::Allowed || state.policy.is_trickle())
                && state.jobs.iter().all(|job| matches!(job, Job::Append { vouch: false, .. }))
        })
    }

    /// Blocks the WAL thread until jobs may be due. Returns `false` if `timeout` passed first.
    pub(super) fn wait(&self, timeout: Option<Duration>) -> bool {
        let mut state = self.state();
        if self.is_due(&state) {
            return true;
        }
        self.arm(&mut state);
        state.is_asleep = true;
        drop(state);
        let has_rung = self.alarm.wait(timeout);
        let mut state = self.state();
        state.is_asleep = false;
        // The alarm may have been used up, and its clock is not ours: force the next `arm` to set it.
        state.armed = state.armed.map(|_| Duration::MAX);
        has_rung
    }

    fn take_if(&self, is_allowed: impl FnOnce(&State) -> bool) -> Vec<Job> {
        let mut state = self.state();
        if !self.is_due(&state) || !is_allowed(&state) {
            return Vec::new();
        }
        state.policy.commit();
        self.arm(&mut state);
        std::mem::take(&mut state.jobs)
    }

    fn arm(&self, state: &mut State) {
        let due_at = state.policy.due_at();
        if std::mem::replace(&mut state.armed, due_at) != due_at {
            self.alarm.ring_after(due_at.map(|at| at.saturating_sub(self.now())));
        }
    }

    fn is_due(&self, state: &State) -> bool {
        state.policy.due_at().is_some_and(|at| at <= self.now())
    }

    fn now(&self) -> Duration {
        self.clock.get().map_or(Duration::ZERO, |clock| clock.monotonic())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Moves `later` into `earlier` if both are appends of one replica, which is then notified once.
fn merge(earlier: &mut Job, later: &mut Job) -> bool {
    let Job::Append { owner, number, records, vouch } = earlier else { return false };
    let Job::Append { owner: other, number: newest, records: more, vouch: also } = later else {
        return false;
    };
    if *owner != *other {
        return false;
    }
    *number = *newest;
    *vouch |= *also;
    records.append(more);
    true
}
