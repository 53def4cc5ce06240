//! Supervises a node's background tasks. See `docs/internals/background-tasks.md`.
//!
//! Cancellation and panics drop a task at any await, so it must clean up in `Drop` and keep its progress elsewhere.

mod health;
#[cfg(debug_assertions)]
mod injection;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use platform::Clock;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio_util::sync::CancellationToken;
pub use tokio_util::sync::DropGuard;
use tokio_util::task::TaskTracker;

use self::health::Registry;
pub use self::health::Task;
use crate::health::Condition;
use crate::observe::codes;
use crate::retry::RetryPolicy;

const RESTART: RetryPolicy = RetryPolicy::new(Duration::from_millis(250), Duration::from_secs(30));

type Start = Box<dyn Fn(Task) -> BoxFuture<'static, ()> + Send>;

/// A group of named tasks that are cancelled together. Clones refer to the same group.
#[derive(Debug, Clone)]
pub struct Supervisor {
    registry: Arc<Registry>,
    /// The first panic of a critical task.
    fatal: watch::Sender<Option<String>>,
    token: CancellationToken,
    tracker: TaskTracker,
    /// The trackers of the enclosing groups, which also wait for this group's tasks.
    ancestors: Vec<TaskTracker>,
}

impl Supervisor {
    /// A supervisor without tasks.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            registry: Arc::new(Registry::new(clock)),
            fatal: watch::Sender::default(),
            token: CancellationToken::new(),
            tracker: TaskTracker::new(),
            ancestors: Vec::new(),
        }
    }

    /// A subgroup, which is cancelled with this group or earlier.
    pub fn child(&self) -> Self {
        let mut child = Self { token: self.token.child_token(), tracker: TaskTracker::new(), ..self.clone() };
        child.ancestors.push(self.tracker.clone());
        child
    }

    /// Runs a task until it returns or is cancelled. After a panic, it starts again with a new clone of `context`.
    pub fn spawn<C: Clone + Send + 'static, F: Future<Output = ()> + Send + 'static>(
        &self,
        name: impl Into<String>,
        context: &C,
        run: impl Fn(C, Task) -> F + Send + 'static,
    ) {
        let context = context.clone();
        self.spawn_boxed(name.into(), Box::new(move |task| Box::pin(run(context.clone(), task))));
    }

    fn spawn_boxed(&self, name: String, mut start: Start) {
        let registry = Arc::clone(&self.registry);
        self.track(Box::pin(async move {
            loop {
                let (task, start) = (registry.register(&name), &mut start);
                let attempt = Box::pin(async move {
                    let running = start(task);
                    running.await;
                });
                let Err(message) = catch_panic(&name, attempt).await else { return };
                let delay = RESTART.delay(registry.record_panic(&name), None);
                tracing::error!(
                    code = codes::TASK_PANICKED.id,
                    task = name,
                    panic = message,
                    ?delay,
                    "a background task panicked; restarting it"
                );
                tokio::time::sleep(delay).await;
            }
        }));
    }

    /// Runs a task that cannot be restarted safely. Its panic completes [`Self::fatal_panic`].
    pub fn spawn_critical(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        let fatal = self.fatal.clone();
        self.track(Box::pin(async move {
            if let Err(message) = catch_panic(name, task).await {
                fatal.send_modify(|first| {
                    first.get_or_insert(format!("task {name:?} panicked: {message}"));
                });
            }
        }));
    }

    /// The handle with which a critical task or a subtask reports its failures.
    pub fn reporter(&self, name: &str) -> Task {
        self.registry.register(name)
    }

    fn track(&self, task: BoxFuture<'static, ()>) {
        let token = self.token.clone();
        let ancestors: Vec<_> = self.ancestors.iter().map(TaskTracker::token).collect();
        self.tracker.spawn(async move {
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                () = task => {}
            }
            drop(ancestors);
        });
    }

    /// Returns the message once a critical task has panicked. The caller must stop the node.
    pub async fn fatal_panic(&self) -> String {
        let message = self.fatal.subscribe().wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        message.unwrap_or_default()
    }

    /// Recent panics and lasting failures in all related groups.
    pub fn conditions(&self) -> Vec<Condition> {
        self.registry.conditions()
    }

    /// Drops each task at its next await. Tasks that are spawned later never run.
    pub fn cancel(&self) {
        self.token.cancel();
    }

    /// Cancels the group when the result is dropped.
    pub fn cancel_on_drop(&self) -> DropGuard {
        self.token.clone().drop_guard()
    }

    /// Completes once the group is cancelled.
    pub fn cancelled(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.token.clone().cancelled_owned())
    }

    /// Waits until no task of this group or its subgroups is left.
    pub async fn finished(&self) {
        self.tracker.close();
        self.tracker.wait().await;
    }

    /// Cancels the tasks and waits until they are dropped.
    pub async fn shut_down(&self) {
        self.cancel();
        self.finished().await;
    }
}

async fn catch_panic(name: &str, task: BoxFuture<'_, ()>) -> Result<(), String> {
    tracing::trace!(task = name, "starting a background task");
    #[cfg(debug_assertions)]
    let task = injection::wrap(name, task);
    AssertUnwindSafe(task).catch_unwind().await.map_err(|payload| {
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        formatted.or(payload.downcast_ref::<&str>().copied()).unwrap_or("no message").to_owned()
    })
}

/// One subgroup per key of a changing list, such as hubs or links. Dropping the set cancels them.
#[derive(Debug)]
pub struct TaskSet<K> {
    parent: Supervisor,
    groups: BTreeMap<K, DropGuard>,
}

impl<K: Ord> TaskSet<K> {
    /// A set without keys.
    pub fn new(parent: &Supervisor) -> Self {
        Self { parent: parent.clone(), groups: BTreeMap::new() }
    }

    /// Cancels the tasks of keys that are not `wanted`, and calls `start` for each new key.
    pub fn sync(&mut self, wanted: impl IntoIterator<Item = K>, mut start: impl FnMut(&K, &Supervisor)) {
        let wanted = BTreeSet::from_iter(wanted);
        self.groups.retain(|key, _| wanted.contains(key));
        for key in wanted {
            self.groups.entry(key).or_insert_with_key(|key| {
                let group = self.parent.child();
                start(key, &group);
                group.cancel_on_drop()
            });
        }
    }
}

/// Continues a subtask's panic in the calling task, where the supervisor sees it. `None` if it was aborted.
pub fn propagate_panic<T>(joined: Result<T, JoinError>) -> Option<T> {
    match joined.map_err(JoinError::try_into_panic) {
        Ok(output) => Some(output),
        Err(Ok(panic)) => resume_unwind(panic),
        Err(Err(_aborted)) => None,
    }
}

/// Waits for all subtasks, with [`propagate_panic`].
pub async fn join_subtasks(subtasks: &mut JoinSet<()>) {
    while let Some(joined) = subtasks.join_next().await {
        propagate_panic(joined);
    }
}
