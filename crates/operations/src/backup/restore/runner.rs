//! Executes the restores that the catalog assigns to this node, one after the other.
//!
//! Every attempt starts by raising the job's attempt number. That rules out a commit that is still in flight from
//! before a crash, so the staged files can be overwritten safely. They are deleted only if no commit can name them.

use std::sync::Arc;
use std::time::Duration;

use archive::stage::{Meter, found_hub};
use engine::catalog::backup::{Founding, RestoreJob, RestoreStage, RestoreStep};
use engine::catalog::{Refusal, Reply};
use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::partition::maintenance::AdoptLineage;
use node::access::audited;
use runtime::observe::codes;
use tokio::sync::Mutex;

use crate::backup::{BackupError, BackupService, SURVEY_EVERY, sources};

/// A job moves to another node when its founder has been unresponsive for this many failure timeouts.
const FOUNDER_TIMEOUTS: u32 = 3;
/// Staging starts over after a store outage, until this attempt has failed.
const ATTEMPTS_MAX: u64 = 3;
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

impl BackupService {
    pub(in crate::backup) async fn run_restores(&self) {
        let mut commands = self.node.catalog_commands();
        // Held by the thread that writes staged files, which may outlive a cancelled attempt for a moment.
        let files = Arc::new(Mutex::new(()));
        loop {
            if let Err(why) = Box::pin(self.advance_restores(&files)).await {
                tracing::debug!(%why, "restores are postponed");
                commands.mark_unchanged();
            }
            let _either = tokio::time::timeout(SURVEY_EVERY, commands.changed()).await;
        }
    }

    async fn advance_restores(&self, files: &Arc<Mutex<()>>) -> Result<(), BackupError> {
        let (jobs, me) = (self.node.backups().await?.restores, self.node.gateway().me().0);
        let is_obsolete = |job: &&RestoreJob| {
            job.node != me || matches!(job.stage(), RestoreStage::Aborting | RestoreStage::Failed)
        };
        // A recovery of the restored hub stages later lineages in the same directory.
        let pattern =
            |job: &RestoreJob| (format!("hub-{}-", job.id), format!("-lineage-{}.", job.origin.lineage));
        let obsolete: Vec<_> = jobs.iter().filter(is_obsolete).map(pattern).collect();
        if !obsolete.is_empty() {
            sources::remove_staged(&self.node, |name| {
                obsolete.iter().any(|(hub, lineage)| name.starts_with(hub) && name.contains(lineage))
            });
        }
        let mut outcome = Ok(());
        for job in jobs {
            outcome = outcome.and(match job.stage() {
                RestoreStage::Done | RestoreStage::Failed => Ok(()),
                RestoreStage::Staging | RestoreStage::Aborting if job.node != me => {
                    self.replace_lost_founder(&job).await
                }
                RestoreStage::Staging => self.attempt(job, files).await,
                RestoreStage::Aborting => self.close(&job).await,
            });
        }
        outcome
    }

    /// Sends a step to the catalog. Returns the refusal, if any.
    async fn step(&self, job: &RestoreJob, step: RestoreStep) -> Result<Option<Refusal>, BackupError> {
        let is_decisive = matches!(step, RestoreStep::Commit(_) | RestoreStep::Abort(_));
        let command = job.update(step).into();
        let reply =
            self.node.change_layout(if is_decisive { audited(&job.by, command) } else { command }).await?;
        Ok(if let Reply::Refused(refusal) = reply { Some(refusal) } else { None })
    }

    async fn replace_lost_founder(&self, job: &RestoreJob) -> Result<(), BackupError> {
        if !self.node.leads_catalog() {
            return Ok(());
        }
        let (layout, founder) = (self.node.layout().await?, NodeId(job.node));
        let patience = self.node.config().peers.silence_max * FOUNDER_TIMEOUTS;
        let is_lost =
            layout.absent.nodes.get(&founder).is_some_and(|it| it.since + patience <= layout.absent.at);
        if is_lost || layout.node(founder).is_none() {
            let (_, next, _) = self.fit(job.hub.clone(), &layout).await?;
            if next != founder {
                self.step(job, RestoreStep::Assign(next.0)).await?;
            }
        }
        Ok(())
    }

    async fn attempt(&self, mut job: RestoreJob, files: &Arc<Mutex<()>>) -> Result<(), BackupError> {
        if self.step(&job, RestoreStep::Assign(job.node)).await?.is_some() {
            return Ok(());
        }
        job.attempt += 1;
        let meter = Arc::new(Meter::default());
        let staged = tokio::select! {
            biased;
            staged = Box::pin(self.stage(&job, Arc::clone(&meter), files)) => staged,
            () = self.report_until_refused(&job, &meter) => return Ok(()),
        };
        let error = match staged {
            Ok(founding) => {
                self.step(&job, RestoreStep::Progress(meter.read())).await?;
                let Some(refusal) = self.step(&job, RestoreStep::Commit(founding)).await? else {
                    tracing::info!(hub = job.hub.name, restore = job.id, "a task hub is restored and frozen");
                    self.node.refresh_hubs();
                    return Ok(());
                };
                BackupError::Recorded(
                    &codes::RESTORE_FAILED,
                    format!("the catalog refused the restored hub: {refusal}"),
                )
            }
            Err(error @ BackupError::Archive(archive::Error::Unavailable(_)))
                if job.attempt < ATTEMPTS_MAX =>
            {
                return Err(error);
            }
            Err(error) => error,
        };
        tracing::error!(code = codes::RESTORE_FAILED.id, hub = job.hub.name, restore = job.id, %error, "a restore failed");
        self.step(&job, RestoreStep::Abort(error.record())).await.map(drop)
    }

    /// Returns when the job was cancelled or given to another node.
    async fn report_until_refused(&self, job: &RestoreJob, meter: &Meter) {
        loop {
            tokio::time::sleep(PROGRESS_EVERY).await;
            if let Ok(Some(_)) = self.step(job, RestoreStep::Progress(meter.read())).await {
                return;
            }
        }
    }

    async fn stage(
        &self,
        job: &RestoreJob,
        meter: Arc<Meter>,
        files: &Arc<Mutex<()>>,
    ) -> Result<Founding, BackupError> {
        let origin = job.origin.clone();
        let (archive, _) = self.stores.bucket(&origin.url)?.open(&origin.archive).await?;
        let owner = job.hub.owner.clone().unwrap_or_default();
        let mut adopted = AdoptLineage { lineage: origin.lineage, owner, ..AdoptLineage::default() };
        let mut needs_fence = false;
        if job.replaces != 0 {
            needs_fence = !Box::pin(self.freeze_replaced(job)).await?;
            if let Some(lease) = self.node.leases().await?.into_iter().find(|lease| lease.hub == job.replaces)
            {
                (adopted.lease, adopted.app) = (lease.given().0 + 1, lease.app);
            }
        }
        let path =
            |partition| self.node.staged_path(HubId(job.id), PartitionId(partition), Lineage(origin.lineage));
        let (paths, disk) =
            (Vec::from_iter((0..job.hub.partitions).map(path)), Arc::clone(&self.node.platform().disk));
        let (source, writing) = (archive.clone(), Arc::clone(files).lock_owned().await);
        let work = async move || {
            let _writing = writing;
            Ok(found_hub((&source, &origin.cut), (&disk, &paths), &meter, adopted).await?)
        };
        let founding = self.stores.staging(&archive, work).await?;
        if needs_fence {
            Box::pin(self.fence_replaced(job)).await?;
        }
        Ok(founding)
    }

    async fn close(&self, job: &RestoreJob) -> Result<(), BackupError> {
        let hubs = self.node.hubs().await?;
        if hubs
            .iter()
            .any(|hub| hub.id.0 == job.replaces && hub.name == job.hub.name && hub.deleted.is_none())
        {
            Box::pin(self.thaw_replaced(job)).await?;
        }
        self.step(job, RestoreStep::Close(())).await.map(drop)
    }
}
