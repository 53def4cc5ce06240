//! Runs [`procedures::restore`] for the catalog's restores, one after the other, and replaces founders that are lost.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::{RestoreJob, RestoreStep};
use engine::id::NodeId;
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::{OperationError, Progress, restore};
use runtime::retry::RetryPolicy;
use runtime::tasks::Supervisor;

use crate::backup::{BackupService, JobHost, is_in_use};

/// A job moves to another node when its founder has been unresponsive for this many failure timeouts.
const FOUNDER_TIMEOUTS: u32 = 3;
/// How often the founder of a running restore is checked.
const POLL_EVERY: Duration = Duration::from_secs(2);

pub(in crate::backup) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    // A restore has few attempts, which a short store outage must not use up.
    let retry = RetryPolicy::new(Duration::from_secs(2), Duration::from_secs(4));
    let spec = JobSpec::on_every_node("restore runner").when(is_in_use).retry(retry);
    spec.spawn(&service.node, tasks, service, |service| Restores { service, ended: BTreeSet::new() });
}

struct Restores {
    service: Arc<BackupService>,
    /// The restores that need no further round on this node.
    ended: BTreeSet<u32>,
}

impl Job for Restores {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (host, mut jobs) =
                (JobHost::new(&self.service.stores), self.service.node.catalog().backups().await?.restores);
            jobs.retain(|job| !self.ended.contains(&job.id));
            let (mut next, mut outcome) = (Next::Idle, Ok(()));
            for job in &jobs {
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
            Ok(outcome.map(|()| next)?)
        })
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
