//! Verifies backups by restoring them into scratch files, and applies retention. The catalog leader does both daily.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use archive::retention;
use archive::stage::{Meter, stage_hub};
use engine::catalog::HubView;
use engine::id::HubId;
use engine::partition::maintenance::{Barrier, Operation};
use engine::partition::view;
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::observe::codes;
use runtime::observe::metrics::BackupReporter;
use runtime::tasks::Supervisor;
use tokio::sync::watch;

use super::events::FeedReporter;
use super::{BackupService, RestorePoint, Selector, is_in_use};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// How often the catalog leader reads the verification records.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// A failed or first verification is attempted this many times per `backup.verify_interval`.
const RETRIES_PER_INTERVAL: u32 = 24;

/// A restore point that was staged and checked.
#[derive(Debug)]
pub struct Verified {
    /// The cut.
    pub point: RestorePoint,
    /// Orchestration instances in it.
    pub instances: u64,
}

impl BackupService {
    /// Stages a cut and checks checksums, state digests and message cursors.
    ///
    /// For the newest cut of a running hub it records the outcome, and requests a new snapshot if it finds damage.
    pub fn verify<'a>(
        &'a self,
        selector: &'a Selector,
        meter: Arc<Meter>,
    ) -> BoxFuture<'a, Result<Verified, OperationError>> {
        Box::pin(async move {
            let outcome = self.stage_and_check(selector, meter).await;
            let is_newest = selector.at.is_none() && selector.from.is_none() && selector.archive.is_none();
            let verdict = match &outcome {
                Ok(verified) => Ok(verified.point.cut.at),
                Err(error @ OperationError::Archive(_)) => Err(error.record()),
                Err(_) => return outcome,
            };
            if is_newest
                && let Ok((view, hub)) = self.node.current_hub(&selector.hub).await
                && let Ok(archive) = self.stores.archive_of(&view)
            {
                if matches!(&outcome, Err(OperationError::Archive(error)) if error.is_damage()) {
                    // The next verification asks again if this fails.
                    drop(hub.maintain_all(&Operation::Barrier(Barrier { snapshot: true })).await);
                }
                let recorded = archive.record_verification(self.now(), verdict).await;
                self.verifications.send_replace(());
                return outcome.and_then(|verified| Ok(recorded.map(|()| verified)?));
            }
            outcome
        })
    }

    async fn stage_and_check(
        &self,
        selector: &Selector,
        meter: Arc<Meter>,
    ) -> Result<Verified, OperationError> {
        let (point, scratch) = (self.restore_point(selector).await?, self.scratch());
        let archive = point.archive.clone();
        let work = async move || {
            let (paths, mut instances) = (vec![scratch.path.clone(); point.cut.points.len()], 0);
            stage_hub(
                (&point.archive, &point.cut.points),
                (&scratch.disk, &paths),
                &meter,
                async |_, table| {
                    instances += table.view(view::counts)?.by_status.values().sum::<u64>();
                    Ok(())
                },
            )
            .await?;
            Ok(Verified { point, instances })
        };
        self.stores.staging(&archive, work).await
    }

    /// Verifies a hub if that is due, and prunes once after each verification. Returns why the last one failed.
    async fn maintain(
        &self,
        hub: &HubView,
        pruned: &mut Timestamp,
    ) -> Result<Option<String>, OperationError> {
        let (archive, descriptor) = self.stores.bucket(&hub.backup.url)?.open(&hub.backup.archive).await?;
        let (mut last, every) = (archive.verification().await?, self.node.config().backup.verify_interval);
        let pause = if last.as_ref().is_some_and(|it| it.error.is_empty()) {
            every
        } else {
            every / RETRIES_PER_INTERVAL
        };
        if self.now().since(last.as_ref().map_or(descriptor.started, |it| it.at).into()) >= pause {
            let selector = Selector { hub: hub.name.clone(), ..Selector::default() };
            if let Err(error) = self.verify(&selector, Arc::default()).await {
                return if matches!(error, OperationError::Hub(_)) {
                    Err(error)
                } else {
                    Ok(Some(error.record()))
                };
            }
            last = archive.verification().await?;
        }
        let Some(last) = last else { return Ok(None) };
        // A restore pins the archive only while it stages, not while it waits for its founder.
        let is_read = self
            .node
            .catalog()
            .backups()
            .await?
            .restores
            .iter()
            .any(|job| job.is_running() && job.origin.archive == archive.id);
        // A superseded archive belongs to the cluster that was restored from it.
        if !is_read
            && std::mem::replace(pruned, last.at.into()) != last.at.into()
            && archive.superseded().await?.is_none()
        {
            match retention::prune(&archive, DAY * hub.backup.keep_days, self.now())
                .await
                .map_err(OperationError::from)
            {
                Ok(objects) => tracing::debug!(hub = hub.name, objects, "backup retention ran"),
                Err(error) => {
                    tracing::warn!(code = error.code().id, hub = hub.name, %error, "backup retention failed")
                }
            }
        }
        Ok(Some(last.error).filter(|error| !error.is_empty()))
    }
}

pub(super) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("backup verifier").when(is_in_use);
    spec.spawn(&service.node, tasks, service, |service| Verifier {
        verifications: service.verifications.subscribe(),
        service,
        feeds: BTreeMap::new(),
        failures: BTreeMap::new(),
        pruned: BTreeMap::new(),
    });
}

struct Verifier {
    service: Arc<BackupService>,
    verifications: watch::Receiver<()>,
    feeds: BTreeMap<HubId, FeedReporter>,
    /// The health findings of failed verifications, by archive id.
    failures: BTreeMap<String, BackupReporter>,
    /// The time of the verification after which each hub was last pruned.
    pruned: BTreeMap<HubId, Timestamp>,
}

impl Job for Verifier {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let Self { service, verifications, feeds, failures, pruned } = self;
            let mut hubs = service.node.catalog().hubs().await?;
            hubs.retain(|hub| hub.deleted.is_none() && hub.backup.is_enabled());
            failures.retain(|archive, _| hubs.iter().any(|hub| hub.backup.archive == *archive));
            feeds.retain(|id, _| hubs.iter().any(|hub| hub.id == *id));
            for hub in &hubs {
                let outcome = Box::pin(service.maintain(hub, pruned.entry(hub.id).or_default())).await;
                if let Ok(cause) = &outcome
                    && let Ok(open) = service.node.hub(&hub.name).await
                {
                    let problem = cause.clone().map(|cause| (&codes::BACKUP_VERIFY_FAILED, cause));
                    feeds
                        .entry(hub.id)
                        .or_insert_with(FeedReporter::of_verifier)
                        .report(&service.node, &open, problem)
                        .await;
                }
                match outcome {
                    Ok(None) => drop(failures.remove(&hub.backup.archive)),
                    Ok(Some(cause)) => {
                        let reporter = failures
                            .entry(hub.backup.archive.clone())
                            .or_insert_with(|| service.node.metrics().backups.reporter(&hub.name));
                        let code = &codes::BACKUP_VERIFY_FAILED;
                        if reporter.report(None, Some((code, cause.clone()))) {
                            tracing::error!(code = code.id, hub = hub.name, cause, "{}", code.title);
                        }
                    }
                    // The archivers report a store that fails.
                    Err(why) => tracing::debug!(hub = hub.name, %why, "verification is postponed"),
                }
            }
            let pause = POLL_INTERVAL.min(service.node.config().backup.verify_interval);
            let _either = tokio::time::timeout(pause, verifications.changed()).await;
            Ok(Next::Pause(Duration::ZERO))
        })
    }
}
