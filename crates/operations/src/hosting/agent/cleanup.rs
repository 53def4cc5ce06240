//! Removes the files that services leave on this node. A failure is retried, and becomes a health finding if it lasts.
//!
//! A directory is first retired, which is a quick rename. One task then deletes the retired directories.

#![expect(clippy::disallowed_methods, reason = "hosted processes use the real file system")]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use runtime::retry::RetryPolicy;
use runtime::tasks::{Task, propagate_panic};

use super::Agent;
use super::workspace::Workspace;

const RETRY: RetryPolicy = RetryPolicy::new(Duration::from_secs(1), Duration::from_secs(5));

impl Agent {
    /// Cleans up after every change of the assignments or processes. Never returns.
    pub(in crate::hosting) async fn keep_cleaning(self: Arc<Self>, task: Task) {
        loop {
            self.cleanup_due.notified().await;
            let agent = Arc::clone(&self);
            let cleaned = tokio::task::spawn_blocking(move || agent.clean_up()).await;
            if let Some(Err(why)) = propagate_panic(cleaned) {
                tokio::time::sleep(RETRY.delay(task.failed(&why), None)).await;
                self.cleanup_due.notify_one();
            } else {
                task.succeeded();
            }
        }
    }

    fn clean_up(&self) -> io::Result<()> {
        try_all(&Workspace::all(self.node.config())?, |(service, workspace)| {
            self.retire_if_unused(service, workspace).and(workspace.delete_retired())
        })
    }

    fn retire_if_unused(&self, service: &str, workspace: &Workspace) -> io::Result<()> {
        // No process can be assigned while this is held.
        let slots = self.slots();
        let is_unused = slots.get(service).is_none_or(|slot| slot.instance.lanes.is_idle());
        if is_unused && !self.is_shutting_down() { workspace.retire_except(&[]) } else { Ok(()) }
    }
}

/// Continues past failures, and returns the last.
fn try_all<T>(items: &[T], attempt: impl Fn(&T) -> io::Result<()>) -> io::Result<()> {
    let mut outcome = Ok(());
    for item in items {
        outcome = attempt(item).and(outcome);
    }
    outcome
}

/// The paths in a directory. A missing directory has none.
pub(super) fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory).and_then(|all| all.map(|entry| entry.map(|it| it.path())).collect()) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => {
            listed.map_err(|why| io::Error::other(format!("cannot list {}: {why}", directory.display())))
        }
    }
}

/// Tries every path. One that is already gone is no failure.
pub(super) fn remove_each(paths: &[PathBuf], remove: impl Fn(&Path) -> io::Result<()>) -> io::Result<()> {
    try_all(paths, |path| match remove(path) {
        Err(_) if matches!(path.try_exists(), Ok(false)) => Ok(()),
        outcome => {
            outcome.map_err(|why| io::Error::other(format!("cannot remove {}: {why}", path.display())))
        }
    })
}
