//! Drives jobs: background work whose state is in the catalog, so that any attempt can resume it.
//!
//! A job supplies one round. The driver decides where and when it runs, retries it, and reports why it is blocked.
//! Jobs record and audit their steps with [`CatalogClient::commit_step`].

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use control::Layout;
use futures_util::future::BoxFuture;
use platform::Clock;
use runtime::retry::RetryPolicy;
use runtime::tasks::{Supervisor, Task};
use tokio::time::{sleep, timeout};

use crate::catalog::CatalogClient;
use crate::tasks::while_led_here;
use crate::time::TrustedTime;

/// Limits how often catalog changes start a round, because a job's own commands wake it too.
const WAKE_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// Work that advances in rounds. It may be dropped at any await, and is then built again.
pub trait Job: Send + 'static {
    /// Reads the current state and does what is due.
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>>;

    /// Stores why the job cannot advance. Called with `None` after each successful round, and with the error after each
    /// failed one once [`JobSpec::blocked_after`] has passed.
    fn set_blocked<'a>(&'a mut self, _reason: Option<&'a str>) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

/// Why a round failed, for an operator to read.
#[derive(Debug)]
pub struct JobError(pub String);

impl<E: std::error::Error> From<E> for JobError {
    fn from(error: E) -> Self {
        Self(error.to_string())
    }
}

/// When the next round starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// When the catalog changes.
    Idle,
    /// When the catalog changes, or after this time.
    Poll(Duration),
    /// After this time.
    Pause(Duration),
    /// Never.
    Done,
}

/// What the driver needs to run a job on a node.
#[derive(Debug)]
pub struct Jobs {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) catalog: Arc<CatalogClient>,
}

/// Where and when a job runs.
#[derive(Debug)]
#[must_use]
pub struct JobSpec {
    name: String,
    needs_leadership: bool,
    is_needed: fn(&Layout) -> bool,
    retry: RetryPolicy,
    blocked_after: Duration,
}

type NewJob = Box<dyn Fn() -> Box<dyn Job> + Send + Sync>;

impl JobSpec {
    /// A job that runs regardless of leadership.
    pub fn on_every_node(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            needs_leadership: false,
            is_needed: |_| true,
            retry: RetryPolicy::new(Duration::from_millis(250), Duration::from_secs(2)),
            blocked_after: Duration::from_secs(2),
        }
    }

    /// A job that is built when this node starts to lead the catalog, and dropped when it stops. It waits until the
    /// seed nodes have reported the time.
    pub fn on_leader(name: impl Into<String>) -> Self {
        Self { needs_leadership: true, ..Self::on_every_node(name) }
    }

    /// Starts a round only while this holds, so that an unused feature sends no requests.
    pub fn when(self, is_needed: fn(&Layout) -> bool) -> Self {
        Self { is_needed, ..self }
    }

    /// Sets the delays after failed rounds.
    pub fn retry(self, retry: RetryPolicy) -> Self {
        Self { retry, ..self }
    }

    /// Sets how long rounds must fail before [`Job::set_blocked`] gets the reason.
    pub fn blocked_after(self, blocked_after: Duration) -> Self {
        Self { blocked_after, ..self }
    }

    /// Starts the job. `new` builds it, again after each panic or change of leadership.
    pub fn spawn<C: Clone + Send + Sync + 'static, J: Job>(
        self,
        jobs: &Jobs,
        tasks: &Supervisor,
        context: &C,
        new: impl Fn(C) -> J + Send + Sync + 'static,
    ) {
        let context = context.clone();
        self.spawn_boxed(jobs, tasks, Box::new(move || Box::new(new(context.clone()))));
    }

    fn spawn_boxed(self, jobs: &Jobs, tasks: &Supervisor, new: NewJob) {
        let (catalog, clock) = (Arc::clone(&jobs.catalog), Arc::clone(&jobs.clock));
        let driver = Arc::new(Driver { spec: self, catalog, clock, time: Arc::clone(&jobs.time), new });
        tasks.spawn(&driver.spec.name, &driver, |driver, task| async move {
            if driver.spec.needs_leadership {
                driver.time.until_usable().await;
                while_led_here(driver.catalog.member.route.clone(), || driver.run(&task)).await;
            } else {
                driver.run(&task).await;
            }
        });
    }
}

struct Driver {
    spec: JobSpec,
    catalog: Arc<CatalogClient>,
    clock: Arc<dyn Clock>,
    time: Arc<TrustedTime>,
    new: NewJob,
}

/// A run of failed rounds. Dropping it withdraws the finding, also when leadership ends.
struct Failures<'a> {
    task: &'a Task,
    since: Duration,
    count: u32,
}

impl Drop for Failures<'_> {
    fn drop(&mut self) {
        self.task.succeeded();
    }
}

impl Driver {
    async fn run(&self, task: &Task) {
        let (mut job, mut watch, mut failures) = ((self.new)(), self.catalog.watch(), None);
        loop {
            if !(self.spec.is_needed)(&watch.layout()) {
                failures = None;
                watch.wait_for(self.spec.is_needed).await;
            }
            watch.mark_seen();
            let since = self.clock.monotonic();
            let next = match job.round().await {
                Ok(next) => {
                    failures = None;
                    job.set_blocked(None).await;
                    next
                }
                Err(JobError(why)) => {
                    let failures = failures.get_or_insert_with(|| Failures { task, since, count: 0 });
                    self.report(&mut *job, failures, &why).await;
                    Next::Pause(self.spec.retry.delay(failures.count, None))
                }
            };
            let changed = async {
                sleep(WAKE_INTERVAL_MIN).await;
                watch.changed().await;
            };
            match next {
                Next::Idle => changed.await,
                Next::Poll(interval) => drop(timeout(interval, changed).await),
                Next::Pause(delay) => sleep(delay).await,
                Next::Done => return,
            }
        }
    }

    async fn report(&self, job: &mut dyn Job, failures: &mut Failures<'_>, why: &str) {
        failures.count = failures.count.saturating_add(1);
        // Every job fails while the catalog is unreachable, which has its own finding.
        if !self.catalog.is_reachable() {
            return failures.task.succeeded();
        }
        failures.task.failed(&why);
        if self.clock.monotonic() >= failures.since + self.spec.blocked_after {
            job.set_blocked(Some(why)).await;
        }
    }
}
