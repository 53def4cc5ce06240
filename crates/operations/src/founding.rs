//! Runs every job that founds a lineage, in one supervised task each: restores, recoveries and promotions.
//!
//! The steps are in [`procedures`] and [`archive::link::promotion`].

use std::sync::Arc;
use std::time::Duration;

use control::Layout;
use engine::catalog::backup::RestoreJob;
use engine::catalog::recovery::RecoveryJob;
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::{Progress, recovery};
use runtime::retry::RetryPolicy;
use runtime::tasks::{Supervisor, TaskSet};
use tokio::sync::watch;

use crate::backup::restore::Restores;
use crate::backup::{BackupService, JobHost, LinkDriver, Promoter, is_in_use};
use crate::recovery::remove_dead_nodes;

/// How often a recovery checks what the catalog does not announce, such as the number of voters.
const RECOVERY_POLL: Duration = Duration::from_secs(1);
const RESTORE_RETRY: Duration = Duration::from_secs(2);
/// Clients are waiting for a promotion, so this delay does not grow.
const PROMOTION_RETRY: Duration = Duration::from_millis(500);

/// Starts the jobs as they appear in the catalog. Recoveries end with `until_drain`.
pub fn spawn(backup: &BackupService, tasks: &Supervisor, until_drain: &Supervisor) {
    let (parent, until_drain) = (tasks.clone(), until_drain.clone());
    let new = move |(host, links)| Foundings {
        host,
        links,
        listed: watch::Sender::default(),
        restores: TaskSet::new(&parent),
        promotions: TaskSet::new(&parent),
        recoveries: TaskSet::new(&until_drain),
    };
    let spec = JobSpec::on_every_node("founding list").when(|it| is_in_use(it) || has_recoveries(it));
    spec.spawn(backup.host.node.jobs(), tasks, &(backup.host.clone(), Arc::clone(&backup.links.driver)), new);
}

fn has_recoveries(layout: &Layout) -> bool {
    layout.cluster_settings.recovery_version > 0
}

struct Foundings {
    host: JobHost,
    links: Arc<LinkDriver>,
    listed: watch::Sender<Vec<RestoreJob>>,
    restores: TaskSet<u32>,
    /// A change of the store replaces the task, so that no round keeps waiting for a store that was given up.
    promotions: TaskSet<(String, String, bool)>,
    recoveries: TaskSet<u32>,
}

impl Job for Foundings {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (host, node) = (&self.host, &self.host.node);
            let layout = node.catalog().cached();
            if has_recoveries(&layout) {
                let jobs = node.catalog().recoveries().await?;
                self.recoveries.sync(jobs.iter().map(|job| job.id), |&id, tasks| {
                    let new = move |host| Founding { host, source: Source::Replicas(id, None) };
                    JobSpec::on_every_node(format!("recovery {id}")).spawn(node.jobs(), tasks, host, new);
                });
            }
            if is_in_use(&layout) {
                let backups = node.catalog().backups().await?;
                self.listed.send_replace(backups.restores.clone());
                self.restores.sync(backups.restores.iter().map(|job| job.id), |&id, tasks| {
                    let context = (host.clone(), self.listed.subscribe());
                    let new = move |(host, listed)| Founding { host, source: Source::Backup(id, listed) };
                    let retry = RetryPolicy::new(RESTORE_RETRY, RESTORE_RETRY * 2);
                    JobSpec::on_every_node(format!("restore {id}")).retry(retry).spawn(
                        node.jobs(),
                        tasks,
                        &context,
                        new,
                    );
                });
                let due = Box::pin(Promoter::list(node, &backups)).await?;
                self.promotions.sync(due, |(hub, ..), tasks| {
                    let context = (Arc::clone(&self.links), hub.clone());
                    let retry = RetryPolicy::new(PROMOTION_RETRY, PROMOTION_RETRY);
                    JobSpec::on_leader(format!("promotion {hub}")).retry(retry).spawn(
                        node.jobs(),
                        tasks,
                        &context,
                        Promoter::new,
                    );
                });
            }
            Ok(Next::Idle)
        })
    }
}

struct Founding {
    host: JobHost,
    source: Source,
}

/// Where the new lineage's tables come from.
enum Source {
    /// The cut of the restore with this id.
    Backup(u32, Restores),
    /// The survivors of the recovery with this id. Holds its receipt once only its dead nodes are left to remove.
    Replicas(u32, Option<Box<RecoveryJob>>),
}

impl Job for Founding {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (host, at_once) = (&self.host, Next::Pause(Duration::ZERO));
            let (progress, wait) = match &mut self.source {
                // A restore waits within its round.
                Source::Backup(id, listed) => (Box::pin(host.advance_restore(*id, listed)).await?, at_once),
                Source::Replicas(id, receipt) => {
                    (Box::pin(advance_recovery(host, *id, receipt)).await?, Next::Poll(RECOVERY_POLL))
                }
            };
            Ok(match progress {
                Progress::Advanced => {
                    host.node.hub_opener().refresh_hubs();
                    at_once
                }
                Progress::Waiting => wait,
                Progress::Ended => Next::Done,
            })
        })
    }
}

async fn advance_recovery(
    host: &JobHost,
    id: u32,
    receipt: &mut Option<Box<RecoveryJob>>,
) -> Result<Progress, JobError> {
    if let Some(job) = receipt.as_deref() {
        return Ok(Box::pin(remove_dead_nodes(&host.node, job)).await?);
    }
    let jobs = host.node.catalog().recoveries().await?;
    let Some(job) = jobs.iter().find(|job| job.id == id) else { return Ok(Progress::Ended) };
    let progress = Box::pin(recovery::round(host, job, &jobs)).await?;
    if progress != Progress::Ended {
        return Ok(progress);
    }
    *receipt = Some(Box::new(job.clone()));
    Ok(Box::pin(remove_dead_nodes(&host.node, job)).await?)
}
