//! Runs operations that outlast an HTTP request. Tasks live in this node's memory, and only their starter sees them.
//!
//! A task that nobody polls is cancelled, so an interrupted command frees its staging slot and scratch files.

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use archive::Meter;
use futures_util::FutureExt as _;
use procedures::OperationError;
use runtime::observe::codes::{self, Code};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use super::restore::Prepared;

const RUNNING_MAX: usize = 32;
/// Keeps one caller from using up [`RUNNING_MAX`].
const RUNNING_PER_CALLER_MAX: usize = 8;
/// Beyond this many tasks, a result is dropped before it expires.
const KEPT_MAX: usize = 128;
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// Also the time that an operator has to confirm a restore plan.
const RESULT_TTL: Duration = Duration::from_secs(15 * 60);
/// How long a poll waits for the result.
const POLL_WAIT: Duration = Duration::from_secs(1);

/// What a successful task leaves.
#[derive(Debug, Default)]
pub struct TaskOutput {
    /// The part that the caller reads.
    pub result: api::BackupTaskResult,
    /// The restores that the result describes, with their exact cuts.
    pub prepared: Option<Prepared>,
}

impl From<api::BackupTaskResult> for TaskOutput {
    fn from(result: api::BackupTaskResult) -> Self {
        Self { result, prepared: None }
    }
}

type Outcome = Result<Arc<TaskOutput>, (&'static Code, String)>;

/// The identity and progress of a task.
#[derive(Debug, Clone, Default)]
pub struct TaskInfo {
    /// Random, so that it names nothing on another node or after a restart.
    pub id: String,
    /// Name of the caller who started it.
    pub owner: String,
    /// Monotonic start time.
    pub started: Duration,
    /// Bytes read from the store.
    pub meter: Arc<Meter>,
}

#[derive(Debug)]
struct Task {
    info: TaskInfo,
    /// Closed once the task has expired or was abandoned.
    outcome: watch::Receiver<Option<Outcome>>,
    polled: Arc<Notify>,
    handle: AbortHandle,
}

impl Task {
    fn is_running(&self) -> bool {
        self.outcome.borrow().is_none()
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.handle.abort();
    }
}

/// The tasks of a node, oldest first.
#[derive(Debug, Default)]
pub struct Tasks(Mutex<VecDeque<Task>>);

impl Tasks {
    fn unexpired(&self) -> MutexGuard<'_, VecDeque<Task>> {
        let mut tasks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        tasks.retain(|task| task.outcome.has_changed().is_ok());
        tasks
    }

    /// Runs `work` in the background, unless too many tasks are running.
    pub fn start(
        &self,
        info: TaskInfo,
        work: impl Future<Output = Result<TaskOutput, (&'static Code, String)>> + Send + 'static,
    ) -> Result<(), OperationError> {
        let mut tasks = self.unexpired();
        let running = || tasks.iter().filter(|task| task.is_running());
        let is_own = |task: &Task| task.info.owner == info.owner;
        if running().count() >= RUNNING_MAX
            || running().filter(|it| is_own(it)).count() >= RUNNING_PER_CALLER_MAX
        {
            let why = "too many backup tasks are running on this node; wait for one to end";
            return Err(OperationError::Coded(&codes::OVERLOADED, why.to_owned()));
        }
        if tasks.len() >= KEPT_MAX {
            // The caller's own results go first, so that a script does not evict another operator's plan.
            let finished = (0..tasks.len()).filter(|at| !tasks[*at].is_running());
            if let Some(oldest) = finished.min_by_key(|at| !is_own(&tasks[*at])) {
                tasks.remove(oldest);
            }
        }
        let ((done, outcome), polled) = (watch::channel(None), Arc::new(Notify::new()));
        let polls = Arc::clone(&polled);
        let why = "the task panicked; see the node's log, and repeat the command";
        let work = AssertUnwindSafe(work)
            .catch_unwind()
            .map(|it| it.unwrap_or_else(|_| Err((&codes::INTERNAL, why.to_owned()))));
        let run = async move {
            let abandoned = async { while timeout(ABANDONED_AFTER, polls.notified()).await.is_ok() {} };
            tokio::select! {
                biased;
                outcome = work => drop(done.send_replace(Some(outcome.map(Arc::new)))),
                () = abandoned => return,
            }
            sleep(RESULT_TTL).await;
        };
        tasks.push_back(Task {
            info,
            outcome,
            polled,
            handle: tokio::spawn(peers::fail_fast::inherit(run)).abort_handle(),
        });
        Ok(())
    }

    /// Waits briefly for a task. Returns its error, its output, or no output while it runs.
    pub async fn poll(
        &self,
        id: &str,
        owner: &str,
    ) -> Result<(TaskInfo, Option<Arc<TaskOutput>>), OperationError> {
        let (info, mut outcome) = {
            let tasks = self.unexpired();
            let task = tasks.iter().find(|task| task.info.id == id && task.info.owner == owner).ok_or_else(
                || {
                    OperationError::Coded(
                        &codes::BACKUP_TASK_NOT_FOUND,
                        format!("this node has no backup task {id:?}"),
                    )
                },
            )?;
            task.polled.notify_one();
            (task.info.clone(), task.outcome.clone())
        };
        drop(timeout(POLL_WAIT, outcome.wait_for(Option::is_some)).await);
        let output = outcome.borrow().clone().transpose();
        Ok((info, output.map_err(|(code, why)| OperationError::Coded(code, why))?))
    }

    /// Cancels all tasks, which would otherwise keep a stopped node alive.
    pub(super) fn clear(&self) {
        self.unexpired().clear();
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    fn info(id: &str, owner: &str) -> TaskInfo {
        TaskInfo { id: id.to_owned(), owner: owner.to_owned(), ..TaskInfo::default() }
    }

    async fn is_done(tasks: &Tasks, id: &str, owner: &str) -> Result<bool, &'static Code> {
        tasks.poll(id, owner).await.map(|(_, output)| output.is_some()).map_err(|error| error.code())
    }

    async fn pass(time: Duration) {
        tokio::time::advance(time + POLL_WAIT).await;
        tokio::task::yield_now().await;
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_starter_reads_an_outcome_until_it_expires() {
        let tasks = Tasks::default();
        tasks.start(info("good", "a"), ready(Ok(TaskOutput::default()))).unwrap();
        tasks.start(info("bad", "a"), ready(Err((&codes::BACKUP_DAMAGED, String::new())))).unwrap();
        assert_eq!(is_done(&tasks, "good", "a").await, Ok(true));
        assert_eq!(is_done(&tasks, "bad", "a").await, Err(&codes::BACKUP_DAMAGED));
        assert_eq!(is_done(&tasks, "good", "b").await, Err(&codes::BACKUP_TASK_NOT_FOUND));
        pass(RESULT_TTL).await;
        assert_eq!(is_done(&tasks, "good", "a").await, Err(&codes::BACKUP_TASK_NOT_FOUND));
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_panics_fails_and_frees_its_slot() {
        let tasks = Tasks::default();
        for id in (0..=RUNNING_PER_CALLER_MAX).map(|id| id.to_string()) {
            tasks.start(info(&id, "a"), async { panic!("staging failed") }).unwrap();
            assert_eq!(is_done(&tasks, &id, "a").await, Err(&codes::INTERNAL));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn running_tasks_are_limited_and_end_unless_they_are_polled() {
        let tasks = Tasks::default();
        for id in 0..RUNNING_PER_CALLER_MAX {
            tasks.start(info(&id.to_string(), "a"), pending()).unwrap();
        }
        assert!(tasks.start(info("more", "a"), pending()).is_err());
        tasks.start(info("other", "b"), pending()).unwrap();
        for _ in 0..2 * ABANDONED_AFTER.as_secs() {
            assert_eq!(is_done(&tasks, "0", "a").await, Ok(false));
        }
        assert_eq!(tasks.unexpired().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_caller_evicts_only_its_own_results() {
        let tasks = Tasks::default();
        tasks.start(info("plan", "a"), ready(Ok(TaskOutput::default()))).unwrap();
        for id in (0..2 * KEPT_MAX).map(|id| id.to_string()) {
            tasks.start(info(&id, "b"), ready(Ok(TaskOutput::default()))).unwrap();
            assert_eq!(is_done(&tasks, &id, "b").await, Ok(true));
        }
        assert_eq!(is_done(&tasks, "plan", "a").await, Ok(true));
        assert_eq!(tasks.unexpired().len(), KEPT_MAX);
    }
}
