//! Runs this node's share of restores and recoveries, in one supervised task per job.
//!
//! The steps are in [`procedures`]. A standby's promotion is not such a job: the link's records in the store decide
//! its steps, so the link's controller takes them.

use std::sync::Arc;
use std::time::Duration;

use control::Layout;
use engine::catalog::recovery::RecoveryJob;
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::{Progress, recovery};
use runtime::retry::RetryPolicy;
use runtime::tasks::{Supervisor, TaskSet};

use crate::backup::restore::Turn;
use crate::backup::{BackupService, JobHost, is_in_use};
use crate::recovery::remove_dead_nodes;

/// How often a recovery checks what the catalog does not announce, such as the number of voters.
const RECOVERY_POLL: Duration = Duration::from_secs(1);
/// How often a waiting restore reads its row. Changes do not wake it, because a cluster restore queues many.
const RESTORE_POLL: Duration = Duration::from_secs(2);

/// Starts the jobs as they appear in the catalog. Recoveries end with `until_drain`.
pub fn spawn(service: &Arc<BackupService>, tasks: &Supervisor, until_drain: &Supervisor) {
    let (parent, until_drain) = (tasks.clone(), until_drain.clone());
    let new = move |service| Foundings {
        service,
        restores: TaskSet::new(&parent),
        recoveries: TaskSet::new(&until_drain),
    };
    let spec = JobSpec::on_every_node("founding list").when(|it| is_in_use(it) || has_recoveries(it));
    spec.spawn(service.node(), tasks, service, new);
}

fn has_recoveries(layout: &Layout) -> bool {
    layout.cluster_settings.recovery_version > 0
}

struct Foundings {
    service: Arc<BackupService>,
    restores: TaskSet<u32>,
    recoveries: TaskSet<u32>,
}

impl Job for Foundings {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (service, node) = (&self.service, self.service.node());
            let layout = node.catalog().cached();
            if has_recoveries(&layout) {
                let jobs = node.catalog().recoveries().await?;
                self.recoveries.sync(jobs.iter().map(|job| job.id), |&id, tasks| {
                    let new = move |service| Founding { service, id, source: Source::Replicas(None) };
                    JobSpec::on_every_node(format!("recovery {id}")).spawn(node, tasks, service, new);
                });
            }
            if is_in_use(&layout) {
                let jobs = node.catalog().backups().await?.restores;
                self.restores.sync(jobs.iter().map(|job| job.id), |&id, tasks| {
                    let new = move |service: Arc<BackupService>| {
                        let source = Source::Backup(Turn::new(&service, id));
                        Founding { service, id, source }
                    };
                    let retry = RetryPolicy::new(Duration::from_secs(2), Duration::from_secs(4));
                    JobSpec::on_every_node(format!("restore {id}"))
                        .retry(retry)
                        .spawn(node, tasks, service, new);
                });
            }
            Ok(Next::Idle)
        })
    }
}

struct Founding {
    service: Arc<BackupService>,
    id: u32,
    source: Source,
}

/// Where the new lineage's tables come from.
enum Source {
    Backup(Turn),
    /// The surviving replicas. Holds the receipt once only its dead nodes are left to remove.
    Replicas(Option<Box<RecoveryJob>>),
}

impl Founding {
    /// Reads the job's row, and takes the steps that are due on this node.
    async fn advance(&mut self) -> Result<Progress, JobError> {
        let (service, node, id) = (&self.service, self.service.node(), self.id);
        match &mut self.source {
            Source::Backup(turn) => {
                let jobs = node.catalog().backups().await?.restores;
                let Some(job) = jobs.iter().find(|job| job.id == id) else { return Ok(Progress::Ended) };
                Ok(Box::pin(service.advance_restore(job, turn)).await?)
            }
            Source::Replicas(Some(receipt)) => Ok(Box::pin(remove_dead_nodes(node, receipt)).await?),
            Source::Replicas(receipt) => {
                let (host, jobs) = (JobHost::new(service.stores()), node.catalog().recoveries().await?);
                let Some(job) = jobs.iter().find(|job| job.id == id) else { return Ok(Progress::Ended) };
                let progress = Box::pin(recovery::round(&host, job, &jobs)).await?;
                if progress != Progress::Ended {
                    return Ok(progress);
                }
                *receipt = Some(Box::new(job.clone()));
                Ok(Box::pin(remove_dead_nodes(node, job)).await?)
            }
        }
    }
}

impl Job for Founding {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let progress = self.advance().await?;
            match (progress, &self.source) {
                (Progress::Ended, _) => return Ok(Next::Done),
                (Progress::Waiting, Source::Replicas(_)) => return Ok(Next::Poll(RECOVERY_POLL)),
                (Progress::Waiting, Source::Backup(turn)) => turn.wait(RESTORE_POLL).await,
                (Progress::Advanced, _) => self.service.node().refresh_hubs(),
            }
            Ok(Next::Pause(Duration::ZERO))
        })
    }
}
