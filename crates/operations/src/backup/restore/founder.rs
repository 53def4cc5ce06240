//! Runs [`procedures::restore`] for the catalog's restores, and replaces founders that are lost.
//!
//! A node stages one restore at a time. One that waits for its store gives its turn to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::{RestoreJob, RestoreStage, RestoreStep};
use engine::id::NodeId;
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::{Host as _, OperationError, Progress, restore};
use runtime::observe::codes;
use runtime::observe::metrics::BackupReporter;
use runtime::retry::RetryPolicy;
use runtime::tasks::{Supervisor, propagate_panic};
use tokio::task::JoinSet;

use super::Pause;
use crate::backup::{BackupService, JobHost, is_in_use};

/// A job moves to another node when its founder has been unresponsive for this many failure timeouts.
const FOUNDER_TIMEOUTS: u32 = 3;
/// How often the founder of a running restore is checked.
const POLL_EVERY: Duration = Duration::from_secs(2);
/// How often the founder looks at its own restores.
const STAGING_POLL: Duration = Duration::from_millis(200);

pub(in crate::backup) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    tasks.spawn("replaced hubs", service, |service, _| async move { service.serve_replacements().await });
    let retry = RetryPolicy::new(Duration::from_secs(2), Duration::from_secs(4));
    let spec = JobSpec::on_every_node("restore runner").when(is_in_use).retry(retry);
    spec.spawn(&service.node, tasks, service, |service| Restores {
        service,
        stagings: BTreeMap::new(),
        ended: BTreeSet::new(),
    });
}

struct Restores {
    service: Arc<BackupService>,
    /// The attempts that run on this node, by restore id.
    stagings: BTreeMap<u32, Staging>,
    /// The restores that need no further round on this node.
    ended: BTreeSet<u32>,
}

/// Dropping it cancels the attempt and withdraws its finding.
struct Staging {
    task: JoinSet<Result<Progress, OperationError>>,
    pause: Arc<Pause>,
    finding: Option<BackupReporter>,
}

impl Job for Restores {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            // The jobs must be read after their previous attempts have ended.
            self.collect_attempts()?;
            let (host, mut jobs) =
                (JobHost::new(&self.service.stores), self.service.node.catalog().backups().await?.restores);
            jobs.retain(|job| !self.ended.contains(&job.id));
            let (mut next, mut outcome) = (Next::Idle, Ok(()));
            for job in &jobs {
                if job.node == host.id().0 && job.stage() == RestoreStage::Staging {
                    outcome = outcome.and(self.stage(job).await);
                    continue;
                }
                // An attempt that was cancelled or reassigned ends at its next progress report.
                if self.stagings.contains_key(&job.id) {
                    continue;
                }
                match restore::round(&host, job).await {
                    Ok(Progress::Advanced) => {
                        host.node.refresh_hubs();
                        return Ok(Next::Pause(Duration::ZERO));
                    }
                    Ok(Progress::Waiting) => {
                        next = Next::Poll(POLL_EVERY);
                        outcome = outcome.and(self.service.replace_lost_founder(job).await);
                    }
                    Ok(Progress::Ended) => {
                        self.ended.insert(job.id);
                    }
                    Err(error) => outcome = outcome.and(Err(error)),
                }
            }
            outcome?;
            Ok(if self.stagings.is_empty() { next } else { Next::Poll(STAGING_POLL) })
        })
    }
}

impl Restores {
    fn collect_attempts(&mut self) -> Result<(), OperationError> {
        let mut failure = None;
        self.stagings.retain(|_, staging| {
            if let Some(Err(error)) = staging.task.try_join_next().and_then(propagate_panic) {
                failure = Some(error);
            }
            !staging.task.is_empty()
        });
        failure.map_or(Ok(()), Err)
    }

    fn start_attempt(&mut self, job: RestoreJob) {
        let (id, pause, mut task) = (job.id, Pause::new(), JoinSet::new());
        let host = JobHost { pause: Some(Arc::clone(&pause)), ..JobHost::new(&self.service.stores) };
        task.spawn(async move {
            let outcome = restore::round(&host, &job).await;
            host.node.refresh_hubs();
            outcome
        });
        self.stagings.insert(id, Staging { task, pause, finding: None });
    }

    /// Starts, pauses or resumes a restore of which this node is the founder.
    async fn stage(&mut self, job: &RestoreJob) -> Result<(), OperationError> {
        let is_free = self.stagings.iter().all(|(id, it)| *id == job.id || !*it.pause.has_turn.borrow());
        let Some(staging) = self.stagings.get_mut(&job.id) else {
            if is_free {
                self.start_attempt(job.clone());
            }
            return Ok(());
        };
        let (node, code) = (&self.service.node, &codes::RESTORE_STALLED);
        let cause = staging.pause.cause().map(|why| format!("restore {} is paused: {why}", job.id));
        staging.pause.has_turn.send_replace(is_free && cause.is_none());
        if let Some(cause) = &cause {
            let finding =
                staging.finding.get_or_insert_with(|| node.metrics().backups.reporter(&job.hub.name));
            if finding.report(None, Some((code, cause.clone()))) {
                tracing::warn!(code = code.id, hub = job.hub.name, %cause, "{}", code.title);
            }
        } else {
            staging.finding = None;
        }
        let recorded = cause.map(|it| OperationError::Coded(code, it).record()).unwrap_or_default();
        let (has_changed, update) = (recorded != job.error, job.update(RestoreStep::Pause(recorded)));
        if has_changed && node.catalog().has_cluster_version(update.since()).await? {
            node.catalog().commit_step(update.into(), None).await?;
        }
        Ok(())
    }
}

impl BackupService {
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
