//! Stages the restores of which this node is the founder, and replaces founders that are lost.
//!
//! A node stages one restore at a time. One that waits for its store gives its turn to the next.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::{RestoreJob, RestoreStage, RestoreStep};
use engine::id::NodeId;
use procedures::{Host as _, OperationError, Progress, restore};
use runtime::observe::codes;
use tokio::sync::watch;

use super::Pause;
use crate::backup::{BackupService, JobHost};

/// A job moves to another node when its founder has been unresponsive for this many failure timeouts.
const FOUNDER_TIMEOUTS: u32 = 3;
/// How often the founder checks whether an attempt waits for its store.
const STAGING_POLL: Duration = Duration::from_millis(200);

/// A restore's place in its founder's queue. Dropping it leaves the queue.
#[derive(Debug)]
pub(crate) struct Turn {
    queue: watch::Sender<Vec<u32>>,
    id: u32,
}

impl Turn {
    /// A place outside the queue.
    pub(crate) fn new(service: &BackupService, id: u32) -> Self {
        Self { queue: service.restore_queue.clone(), id }
    }

    fn is_granted(&self) -> bool {
        self.queue.borrow().first() == Some(&self.id)
    }

    fn request(&self) {
        self.queue.send_modify(|queue| {
            if !queue.contains(&self.id) {
                queue.push(self.id);
                queue[1..].sort_unstable();
            }
        });
    }

    fn release(&self) {
        self.queue.send_modify(|queue| queue.retain(|id| *id != self.id));
    }

    /// Returns when the turn is granted, or after `limit`.
    pub(crate) async fn wait(&self, limit: Duration) {
        let mut queue = self.queue.subscribe();
        let granted = async { queue.wait_for(|it| it.first() == Some(&self.id)).await.is_ok() };
        let _is_granted = tokio::time::timeout(limit, granted).await;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.release();
    }
}

impl BackupService {
    /// Takes this node's next step of a restore. An attempt that is cancelled or reassigned ends at its next report.
    pub(crate) async fn advance_restore(
        &self,
        job: &RestoreJob,
        turn: &Turn,
    ) -> Result<Progress, OperationError> {
        let mut host = JobHost::new(&self.stores);
        if job.node != host.id().0 || job.stage() != RestoreStage::Staging {
            turn.release();
            let progress = Box::pin(restore::round(&host, job)).await?;
            if progress == Progress::Waiting {
                Box::pin(self.replace_lost_founder(job)).await?;
            }
            return Ok(progress);
        }
        if !turn.is_granted() {
            turn.request();
            return Ok(Progress::Waiting);
        }
        let pause = Pause::new();
        host.pause = Some(Arc::clone(&pause));
        let outcome = tokio::select! {
            biased;
            outcome = Box::pin(restore::round(&host, job)) => outcome,
            never = Box::pin(self.track_pauses(job, &pause, turn)) => match never {},
        };
        turn.release();
        // A commit whose reply was lost may have created the hub.
        outcome.inspect_err(|_| self.node.refresh_hubs())
    }

    /// While the attempt waits for its store, gives up its turn and reports the cause.
    async fn track_pauses(&self, job: &RestoreJob, pause: &Pause, turn: &Turn) -> Infallible {
        let (catalog, code) = (self.node.catalog(), &codes::RESTORE_STALLED);
        // The attempt begins by raising its number.
        let job = RestoreJob { attempt: job.attempt + 1, ..job.clone() };
        // `recorded` is `None` while the catalog's text is unknown.
        let (mut finding, mut recorded) = (None, Some(job.error.clone()));
        loop {
            tokio::time::sleep(STAGING_POLL).await;
            let cause = pause.cause().map(|why| format!("restore {} is paused: {why}", job.id));
            if let Some(cause) = &cause {
                turn.release();
                let finding =
                    finding.get_or_insert_with(|| self.node.metrics().backups.reporter(&job.hub.name));
                if finding.report(None, Some((code, cause.clone()))) {
                    tracing::warn!(code = code.id, hub = job.hub.name, %cause, "{}", code.title);
                }
            } else {
                turn.request();
                finding = None;
            }
            pause.has_turn.send_replace(turn.is_granted());
            let text = cause.map(|it| OperationError::Coded(code, it).record()).unwrap_or_default();
            let update = job.update(RestoreStep::Pause(text.clone()));
            if recorded.as_ref() != Some(&text)
                && catalog.has_cluster_version(update.since()).await.unwrap_or(false)
            {
                let outcome = catalog.commit_step(update.into(), None).await;
                recorded = matches!(outcome, Ok(None)).then_some(text);
            }
        }
    }

    async fn replace_lost_founder(&self, job: &RestoreJob) -> Result<(), OperationError> {
        if !self.node.catalog().is_leader() {
            return Ok(());
        }
        let (layout, founder) = (self.node.layout().await?, NodeId(job.node));
        let timeout = self.node.config().peers.silence_max * FOUNDER_TIMEOUTS;
        let is_lost =
            layout.absent.nodes.get(&founder).is_some_and(|it| it.since + timeout <= layout.absent.at);
        if is_lost || layout.node(founder).is_none() {
            let (_, next, _) = self.fit(job.hub.clone(), &layout).await?;
            if next != founder {
                self.node.catalog().commit_step(job.update(RestoreStep::Assign(next.0)).into(), None).await?;
            }
        }
        Ok(())
    }
}
