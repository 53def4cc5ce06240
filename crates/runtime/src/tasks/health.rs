//! Turns the panics and failures of tasks into health conditions.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use platform::Clock;

use crate::health::Condition;
use crate::observe::codes::{self, Code};

/// Longer than the longest restart delay, so that a task that keeps panicking is reported without a gap.
pub(super) const PANIC_SHOWN_FOR: Duration = Duration::from_secs(60);
/// Shorter failures, such as those during an election, are not reported.
pub(super) const FAILURE_SHOWN_AFTER: Duration = Duration::from_secs(30);
/// These two keep a condition within the 1,024 bytes of a health report.
const ENTRIES_MAX: usize = 3;
const ENTRY_BYTES_MAX: usize = 300;

/// Consecutive panics or failures of one task, timed by the monotonic clock.
#[derive(Debug)]
struct FailureStreak {
    count: u32,
    first: Duration,
    last: Duration,
    message: String,
}

impl FailureStreak {
    fn extend(before: Option<Self>, now: Duration, message: String) -> Self {
        let (count, first) = before.map_or((1, now), |it| (it.count.saturating_add(1), it.first));
        Self { count, first, last: now, message }
    }

    fn is_lasting(&self) -> bool {
        self.last >= self.first + FAILURE_SHOWN_AFTER
    }
}

#[derive(Debug)]
pub(super) struct Registry {
    clock: Arc<dyn Clock>,
    /// By task name, because a panic stays visible after its task has ended.
    panics: Mutex<BTreeMap<String, FailureStreak>>,
    /// The tasks whose failures have become lasting.
    failing: Mutex<BTreeMap<String, Weak<TaskState>>>,
}

impl Registry {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, panics: Mutex::default(), failing: Mutex::default() }
    }

    pub(super) fn register(self: &Arc<Self>, name: &str) -> Task {
        Task(Arc::new(TaskState {
            name: name.to_owned(),
            registry: Arc::clone(self),
            failures: Mutex::default(),
        }))
    }

    fn recent_panics(&self) -> MutexGuard<'_, BTreeMap<String, FailureStreak>> {
        let (mut panics, now) = (lock(&self.panics), self.clock.monotonic());
        panics.retain(|_, streak| now < streak.last + PANIC_SHOWN_FOR);
        panics
    }

    /// Returns the number of the task's recent panics, including this one.
    pub(super) fn record_panic(&self, name: &str) -> u32 {
        let mut panics = self.recent_panics();
        // The panic's own message may quote a payload.
        let streak =
            FailureStreak::extend(panics.remove(name), self.clock.monotonic(), "see the log".to_owned());
        panics.entry(name.to_owned()).or_insert(streak).count
    }

    pub(super) fn conditions(&self) -> Vec<Condition> {
        let panicked: Vec<_> =
            self.recent_panics().iter().map(|(name, it)| describe(name, "panicked", it)).collect();
        let mut failed = Vec::new();
        lock(&self.failing).retain(|name, task| {
            let Some(task) = task.upgrade() else { return false };
            let failures = lock(&task.failures);
            failed
                .extend(failures.iter().filter(|it| it.is_lasting()).map(|it| describe(name, "failed", it)));
            true
        });
        summarise(&codes::TASK_PANICKED, &panicked)
            .into_iter()
            .chain(summarise(&codes::TASK_FAILING, &failed))
            .collect()
    }
}

fn describe(name: &str, verb: &str, streak: &FailureStreak) -> String {
    let times = if streak.count == 1 { String::new() } else { format!(" {} times", streak.count) };
    let text = format!("task {name:?} {verb}{times}: {}", streak.message);
    let kept = text.char_indices().take_while(|(at, _)| *at < ENTRY_BYTES_MAX);
    kept.map(|(_, it)| if it.is_control() { ' ' } else { it }).collect()
}

/// One condition per code, because the catalog keeps one report per node and code.
fn summarise(code: &'static Code, entries: &[String]) -> Option<Condition> {
    let mut detail = entries.chunks(ENTRIES_MAX).next()?.join("; ");
    if entries.len() > ENTRIES_MAX {
        detail = format!("{detail}; and {} more", entries.len() - ENTRIES_MAX);
    }
    Some(Condition { code, detail })
}

/// Lets a running task report how its attempts end. Dropping the last clone withdraws its failures.
#[derive(Debug, Clone)]
pub struct Task(Arc<TaskState>);

#[derive(Debug)]
struct TaskState {
    name: String,
    registry: Arc<Registry>,
    failures: Mutex<Option<FailureStreak>>,
}

impl Task {
    /// Records and logs a failed attempt. Returns the number of consecutive failures.
    pub fn failed(&self, why: &dyn Display) -> u32 {
        let TaskState { name, registry, failures } = &*self.0;
        let mut failures = lock(failures);
        let was_lasting = failures.as_ref().is_some_and(FailureStreak::is_lasting);
        let streak = FailureStreak::extend(failures.take(), registry.clock.monotonic(), why.to_string());
        let (count, is_lasting) = (streak.count, streak.is_lasting());
        *failures = Some(streak);
        drop(failures);
        if is_lasting && !was_lasting {
            lock(&registry.failing).insert(name.clone(), Arc::downgrade(&self.0));
            tracing::warn!(code = codes::TASK_FAILING.id, task = name, %why, "a background task keeps failing");
        } else {
            tracing::debug!(task = name, %why, "a background task failed; retrying");
        }
        count
    }

    /// Ends a run of failures.
    pub fn succeeded(&self) {
        *lock(&self.0.failures) = None;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
