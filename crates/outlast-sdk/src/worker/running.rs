//! The handle of a running worker.

use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Handle to a running worker. Dropping it aborts the worker; [`stop`](Running::stop) shuts it down
/// gracefully.
///
/// Aborting is like a process exit: activities and entity operations are cancelled at their next await. The
/// server redelivers them, along with any whose results were not yet sent.
///
/// ```
/// # async fn example(running: outlast_sdk::Running) {
/// running.connected().await;
/// running.stop().await;
/// # }
/// ```
#[derive(Debug)]
#[must_use = "dropping it stops the worker at once"]
pub struct Running {
    pub(super) stop: watch::Sender<bool>,
    pub(super) connected: watch::Receiver<bool>,
    pub(super) task: JoinHandle<()>,
}

impl Running {
    /// Whether the work item stream is open.
    ///
    /// ```
    /// # fn example(running: outlast_sdk::Running) {
    /// let is_healthy = running.is_connected();
    /// # }
    /// ```
    pub fn is_connected(&self) -> bool {
        *self.connected.borrow()
    }

    /// Waits until the work item stream is open.
    ///
    /// ```
    /// # async fn example(running: outlast_sdk::Running) {
    /// running.connected().await;
    /// # }
    /// ```
    pub async fn connected(&self) {
        // An error means that the worker has ended, and there is nothing to wait for.
        let _ = self.connected.clone().wait_for(|connected| *connected).await;
    }

    /// Stops accepting work and waits for work in flight to finish.
    ///
    /// ```
    /// # async fn example(running: outlast_sdk::Running) {
    /// tokio::signal::ctrl_c().await.ok();
    /// running.stop().await;
    /// # }
    /// ```
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        // A worker that panicked has stopped as well.
        let _ = (&mut self.task).await;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}
