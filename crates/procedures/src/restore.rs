//! Executes one node's share of a restore.
//!
//! Every attempt starts by raising the job's attempt number. That rules out a commit that is still in flight from
//! before a crash, so the staged files can be overwritten safely. They are deleted only if no commit can name them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use archive::Meter;
use archive::stage::found_hub;
use engine::catalog::backup::{Founding, RestoreJob, RestoreStage, RestoreStep};
use engine::catalog::{Lease, Refusal, Reply};
use engine::id::{HubId, Lineage, PartitionId};
use engine::partition::maintenance::AdoptLineage;
use engine::serving::Group;
use node::catalog::access::audited;
use partition::messages::Unavailable;
use platform::Disk;
use runtime::observe::codes;

use crate::host::{staged_files, unless};
use crate::{Host, OperationError, Progress, Work};

/// Staging starts over after a store outage, until this attempt has failed.
const ATTEMPTS_MAX: u64 = 3;
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// Access to the staging disk, and to the hub that a restore replaces.
#[expect(async_fn_in_trait, reason = "the simulator's futures are not `Send`")]
pub trait RestoreHost: Host {
    /// The disk on which tables are staged.
    fn disk(&self) -> Arc<dyn Disk>;
    /// Reads a hub's app lease from the catalog.
    async fn lease(&self, hub: HubId) -> Result<Option<Lease>, Unavailable>;
    /// Freezes the partitions that have a quorum. Returns whether those are all.
    async fn freeze_replaced(&self, job: &RestoreJob) -> Result<bool, OperationError>;
    /// Freezes the partitions that have regained a quorum since, and fences the rest. This cannot be undone.
    async fn fence_replaced(&self, job: &RestoreJob) -> Result<(), OperationError>;
    /// Clears the freeze of an aborted restore. `hub thaw` clears it in a partition that has no quorum now.
    async fn thaw_replaced(&self, job: &RestoreJob) -> Result<(), OperationError>;
}

/// Takes this node's next step. `job` must have been read after the previous round ended.
pub async fn round(host: &impl RestoreHost, job: &RestoreJob) -> Result<Progress, OperationError> {
    let is_founder = job.node == host.id().0;
    if !is_founder || matches!(job.stage(), RestoreStage::Aborting | RestoreStage::Failed) {
        remove_staged(host, job).await?;
    }
    match job.stage() {
        RestoreStage::Done | RestoreStage::Failed => return Ok(Progress::Ended),
        RestoreStage::Staging | RestoreStage::Aborting if !is_founder => return Ok(Progress::Waiting),
        RestoreStage::Staging => Box::pin(attempt(host, job.clone())).await?,
        RestoreStage::Aborting => Box::pin(close(host, job)).await?,
    }
    Ok(Progress::Advanced)
}

/// Sends a step to the catalog. Returns the refusal, if any.
async fn report(
    host: &impl Host,
    job: &RestoreJob,
    step: RestoreStep,
) -> Result<Option<Refusal>, Unavailable> {
    let is_decisive = matches!(step, RestoreStep::Commit(_) | RestoreStep::Abort(_));
    let command = job.update(step).into();
    let command = if is_decisive { audited(&job.by, command) } else { command };
    let reply = Box::pin(host.change_catalog(command)).await?;
    Ok(if let Reply::Refused(refusal) = reply { Some(refusal) } else { None })
}

async fn attempt(host: &impl RestoreHost, mut job: RestoreJob) -> Result<(), OperationError> {
    if report(host, &job, RestoreStep::Assign(job.node)).await?.is_some() {
        return Ok(());
    }
    job.attempt += 1;
    let meter = Arc::new(Meter::default());
    let staging = Box::pin(stage(host, &job, Arc::clone(&meter)));
    let Some(staged) = unless(report_until_refused(host, &job, &meter), staging).await else { return Ok(()) };
    let error = match staged {
        Ok(founding) => {
            // A lost progress report is no reason to stage the hub again.
            let _reported = report(host, &job, RestoreStep::Progress(meter.read())).await;
            let Some(refusal) = report(host, &job, RestoreStep::Commit(founding)).await? else {
                tracing::info!(hub = job.hub.name, restore = job.id, "a task hub is restored and frozen");
                return Ok(());
            };
            OperationError::Coded(
                &codes::RESTORE_FAILED,
                format!("the catalog refused the restored hub: {refusal}"),
            )
        }
        Err(OperationError::Archive(error)) if error.is_unavailable() && job.attempt < ATTEMPTS_MAX => {
            return Err(error.into());
        }
        Err(error) => error,
    };
    tracing::error!(code = codes::RESTORE_FAILED.id, hub = job.hub.name, restore = job.id, %error, "a restore failed");
    report(host, &job, RestoreStep::Abort(error.record())).await?;
    Ok(())
}

/// Returns when the job was cancelled or given to another node.
async fn report_until_refused(host: &impl Host, job: &RestoreJob, meter: &Meter) {
    loop {
        host.sleep(PROGRESS_EVERY).await;
        if let Ok(Some(_)) = report(host, job, RestoreStep::Progress(meter.read())).await {
            return;
        }
    }
}

/// A restore writes all its tables in one piece of work, for which the first partition stands.
fn first_group(job: &RestoreJob) -> Group {
    (HubId(job.id), PartitionId(0))
}

fn paths(host: &impl Host, job: &RestoreJob) -> Vec<PathBuf> {
    let path = |it| host.staged_path((HubId(job.id), PartitionId(it)), Lineage(job.origin.lineage));
    (0..job.hub.partitions).map(path).collect()
}

async fn stage(
    host: &impl RestoreHost,
    job: &RestoreJob,
    meter: Arc<Meter>,
) -> Result<Founding, OperationError> {
    let origin = job.origin.clone();
    let (archive, descriptor) = host.bucket(&origin.url)?.open(&origin.archive).await?;
    let erasures = Box::pin(host.erasures(&descriptor.hub.name, Some(&archive.bucket))).await?;
    let owner = job.hub.owner.clone().unwrap_or_default();
    let mut adopted = AdoptLineage { lineage: origin.lineage, owner, ..AdoptLineage::default() };
    let mut needs_fence = false;
    if job.replaces != 0 {
        needs_fence = !Box::pin(host.freeze_replaced(job)).await?;
        if let Some(lease) = host.lease(HubId(job.replaces)).await? {
            (adopted.lease, adopted.app) = (lease.given().0 + 1, lease.app);
        }
    }
    let (source, disk, paths) = (archive.clone(), host.disk(), paths(host, job));
    let work = async move || {
        Ok(found_hub((&source, &origin.cut), (&disk, &paths), &meter, adopted, &erasures).await?)
    };
    let founding = host.write_staged(first_group(job), Some(archive), Work::new(work)).await?;
    if needs_fence {
        Box::pin(host.fence_replaced(job)).await?;
    }
    Ok(founding)
}

async fn remove_staged(host: &impl RestoreHost, job: &RestoreJob) -> Result<(), OperationError> {
    let (disk, paths) = (host.disk(), paths(host, job));
    let work = async move || {
        for file in staged_files(&*disk, &paths) {
            // The next start retries.
            drop(disk.remove(&file));
        }
        Ok(())
    };
    host.write_staged(first_group(job), None, Work::new(work)).await
}

async fn close(host: &impl RestoreHost, job: &RestoreJob) -> Result<(), OperationError> {
    let hubs = host.hubs().await?;
    if hubs.iter().any(|hub| hub.id.0 == job.replaces && hub.name == job.hub.name && hub.deleted.is_none()) {
        Box::pin(host.thaw_replaced(job)).await?;
    }
    report(host, job, RestoreStep::Close(())).await?;
    Ok(())
}
