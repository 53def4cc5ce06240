//! Stages the restores of which this node is the founder, and replaces founders that are lost.
//!
//! A node stages one restore at a time: its oldest that the catalog does not show as waiting for its store.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::{RestoreJob, RestoreStage, RestoreStep};
use engine::id::NodeId;
use procedures::{Host as _, OperationError, Progress, restore};
use runtime::observe::codes;
use tokio::sync::watch;

use super::{Pause, fit};
use crate::backup::JobHost;

/// A job moves to another node when its founder has been unresponsive for this many failure timeouts.
const FOUNDER_TIMEOUTS: u32 = 3;
/// How often the founder checks whether an attempt waits for its store.
const STAGING_POLL: Duration = Duration::from_millis(200);
/// How often a waiting restore checks its founder.
const FOUNDER_POLL: Duration = Duration::from_secs(2);

/// The catalog's restores, as this node last listed them.
pub(crate) type Restores = watch::Receiver<Vec<RestoreJob>>;

fn has_turn(job: &RestoreJob, all: &[RestoreJob]) -> bool {
    let is_running = |it: &RestoreJob| it.stage() == RestoreStage::Staging && it.error.is_empty();
    !all.iter().any(|it| it.id < job.id && it.node == job.node && is_running(it))
}

impl JobHost {
    /// Takes this node's next step of a restore, or waits until one may be due.
    ///
    /// Other changes of the catalog do not end the wait, because a cluster restore queues many restores.
    pub(crate) async fn advance_restore(
        &self,
        id: u32,
        listed: &mut Restores,
    ) -> Result<Progress, OperationError> {
        let state = |all: &[RestoreJob]| {
            all.iter().find(|it| it.id == id).map(|it| (it.node, it.stage(), has_turn(it, all)))
        };
        let before = state(&listed.borrow());
        // The list may predate the end of the previous attempt.
        let all = self.node.catalog().backups().await?.restores;
        let Some(job) = all.iter().find(|it| it.id == id) else { return Ok(Progress::Ended) };
        let progress = if job.node != self.id().0 || job.stage() != RestoreStage::Staging {
            Box::pin(restore::round(self, job)).await?
        } else if has_turn(job, &all) {
            Box::pin(self.attempt_restore(job, listed)).await?
        } else {
            Progress::Waiting
        };
        if progress == Progress::Waiting {
            Box::pin(self.replace_lost_founder(job)).await?;
            let changed = async { listed.wait_for(|all| state(all) != before).await.is_ok() };
            let _has_changed = tokio::time::timeout(FOUNDER_POLL, changed).await;
        }
        Ok(progress)
    }

    /// An attempt that is cancelled or reassigned ends at its next progress report.
    async fn attempt_restore(&self, job: &RestoreJob, listed: &Restores) -> Result<Progress, OperationError> {
        let pause = Pause::new();
        let host = Self { pause: Some(Arc::clone(&pause)), ..self.clone() };
        let outcome = tokio::select! {
            biased;
            outcome = Box::pin(restore::round(&host, job)) => outcome,
            never = Box::pin(self.track_pauses(job, &pause, listed)) => match never {},
        };
        // A commit whose reply was lost may have created the hub.
        outcome.inspect_err(|_| self.node.hub_opener().refresh_hubs())
    }

    /// Records why the attempt waits for its store, and holds its reads back while another restore has the turn.
    async fn track_pauses(&self, job: &RestoreJob, pause: &Pause, listed: &Restores) -> Infallible {
        let (catalog, code) = (self.node.catalog(), &codes::RESTORE_STALLED);
        // The attempt begins by raising its number.
        let job = RestoreJob { attempt: job.attempt + 1, ..job.clone() };
        // `recorded` is `None` while the catalog's text is unknown.
        let (mut finding, mut recorded) = (None, Some(job.error.clone()));
        loop {
            tokio::time::sleep(STAGING_POLL).await;
            let cause = pause.cause().map(|why| format!("restore {} is paused: {why}", job.id));
            if let Some(cause) = &cause {
                let finding =
                    finding.get_or_insert_with(|| self.node.metrics().backups.reporter(&job.hub.name));
                if finding.report(None, Some((code, cause.clone()))) {
                    tracing::warn!(code = code.id, hub = job.hub.name, %cause, "{}", code.title);
                }
            } else {
                finding = None;
            }
            pause.has_turn.send_replace(cause.is_none() && has_turn(&job, &listed.borrow()));
            let text = cause.map(|it| OperationError::Coded(code, it).record()).unwrap_or_default();
            let update = job.update(RestoreStep::Pause(text.clone()));
            if recorded.as_ref() != Some(&text) {
                let outcome = catalog.commit_step(update.into(), None).await;
                recorded = matches!(outcome, Ok(None)).then_some(text);
            }
        }
    }

    async fn replace_lost_founder(&self, job: &RestoreJob) -> Result<(), OperationError> {
        if !self.node.catalog().is_leader() {
            return Ok(());
        }
        let (layout, founder) = (self.node.layouts().read().await?, NodeId(job.node));
        let timeout = self.node.config().peers.failure_timeout * FOUNDER_TIMEOUTS;
        let is_lost =
            layout.absent.nodes.get(&founder).is_some_and(|it| it.since + timeout <= layout.absent.at);
        if is_lost || layout.node(founder).is_none() {
            let (_, next, _) = fit(&self.node, job.hub.clone(), &layout).await?;
            if next != founder {
                self.node.catalog().commit_step(job.update(RestoreStep::Assign(next.0)).into(), None).await?;
            }
        }
        Ok(())
    }
}
