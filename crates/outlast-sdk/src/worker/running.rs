//! The handle of a worker that was started.
//!
//! Not here: what it does meanwhile (`session`).

use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A worker at work. Dropping it stops it at once; [`stop`](Running::stop) lets it finish.
///
/// At once is as if its process had ended: activities and operations of entities end where they next wait, and the server
/// hands them to another worker. So it does with those whose results had not left yet.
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
    /// Whether the server is sending work at this moment.
    ///
    /// ```
    /// # fn example(running: outlast_sdk::Running) {
    /// let is_healthy = running.is_connected();
    /// # }
    /// ```
    pub fn is_connected(&self) -> bool {
        *self.connected.borrow()
    }

    /// Waits until the server is sending work.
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

    /// Takes no more work, finishes what is in hand, and ends.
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
