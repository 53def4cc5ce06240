//! Every node's step of an erasure: it cleans its own files, also if it was down at the time.

use std::sync::atomic::Ordering;
use std::time::Duration;

use engine::catalog::backup::{Erasure, ErasureStage, ErasureStep};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, Next};
use node::queued::Write;
use node::replicas::erasure::Erased;
use tokio::task::block_in_place;

use super::Eraser;
use super::obstacles::check_deleted;
use crate::backup::sources::is_scratch;

const POLL: Duration = Duration::from_millis(100);

pub(super) struct Cleaner(pub(super) Eraser);

impl Job for Cleaner {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let Eraser { node, is_up_to_date, .. } = &self.0;
            let (settings, me) = (node.catalog().cached().cluster_settings, node.gateway().me());
            if settings.erasures == 0 {
                // The layout is empty until the catalog has been read.
                is_up_to_date.fetch_or(settings.agreed != 0, Ordering::Relaxed);
                return Ok(Next::Idle);
            }
            let mut jobs = node.catalog().backups().await?.erasures;
            jobs.retain(|it| it.stage() == ErasureStage::Cleaning && it.nodes.contains(&me.0));
            let mut outcome = Ok(Next::Idle);
            // One pass serves all erasures of a hub.
            jobs.sort_by(|one, other| one.ids.hub.cmp(&other.ids.hub));
            for jobs in Vec::from_iter(jobs.chunk_by(|one, other| one.ids.hub == other.ids.hub)) {
                let failure = Box::pin(self.0.clean(jobs)).await.err();
                for job in jobs {
                    let failure =
                        failure.as_ref().map(|why| format!("node {}: {}", self.0.name_of(me), why.0));
                    let attempt = failure.map_or(Ok(ErasureStep::Cleaned(me.0)), |why| Err(JobError(why)));
                    outcome = self.0.record(job, attempt).await.and(outcome);
                }
            }
            is_up_to_date.fetch_or(outcome.is_ok(), Ordering::Relaxed);
            outcome
        })
    }
}

fn is_erased(write: &Write, job: &Erasure) -> bool {
    let queued = Timestamp::ZERO.plus(Duration::from_millis(write.queued_ms));
    write.hub_name == job.ids.hub
        && job.removed.is_some_and(|removed| queued <= removed.into())
        && job.ids.contains(&write.instance)
}

impl Eraser {
    async fn clean(&self, jobs: &[Erasure]) -> Result<(), JobError> {
        let Some(name) = jobs.first().map(|it| &it.ids.hub) else { return Ok(()) };
        // First, because the queue sends its writes as soon as it finds a leader.
        block_in_place(|| self.node.queued().erase(|write| jobs.iter().any(|job| is_erased(write, job))))?;
        let (catalog, mut indexes) = (self.node.catalog(), Vec::new());
        let hubs = catalog.hubs().await?;
        check_deleted(name, &hubs)?;
        let hub = hubs.iter().find(|it| it.name == *name);
        if let Some(view) = hub {
            // It reads the quarantine.
            if catalog.recoveries().await?.iter().any(|it| it.is_running() && it.hub == view.id.0) {
                return Err(JobError(format!("a recovery of task hub {name:?} is running")));
            }
            let partitions = self.node.hubs().current(name).await?.1.maintenance_of_all().await?;
            indexes.extend(partitions.iter().map(|it| it.state.erased));
        }
        let existing = hubs.iter().map(|it| it.id).collect();
        self.node.replicas().erase(&Erased { hub, indexes: &indexes, existing }).await?;
        self.wait_for_readers().await
    }

    /// Waits for the verifications and other readers that have staged a table from the backup.
    async fn wait_for_readers(&self) -> Result<(), JobError> {
        let (disk, staging) = (&self.node.platform().disk, self.node.storage().staging_dir());
        let list = || {
            let mut files = if disk.exists(&staging)? { disk.list(&staging)? } else { Vec::new() };
            files.retain(|it| it.file_name().and_then(|it| it.to_str()).is_some_and(is_scratch));
            // A reader's files have one stem.
            Ok::<_, std::io::Error>(Vec::from_iter(
                files.iter().filter_map(|it| Some(it.file_prefix()?.to_owned())),
            ))
        };
        let readers = block_in_place(list)?;
        while block_in_place(list)?.iter().any(|it| readers.contains(it)) {
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}
