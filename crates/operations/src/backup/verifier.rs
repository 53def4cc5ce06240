//! The catalog leader's schedule for each backup: a listing every hour, and a verification and retention every day.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use archive::damage::Markers;
use archive::erasure::Erasures;
use archive::history::Histories;
use archive::{Archive, Error, retention};
use engine::catalog::HubView;
use engine::catalog::backup::Token;
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use procedures::uploader::HEARTBEAT_INTERVALS;
use runtime::observe::codes;
use runtime::observe::metrics::BackupReporter;
use runtime::tasks::Supervisor;
use tokio::sync::watch;

use super::events::FeedReporter;
use super::verify::{Verifier, list_archive};
use super::{Selector, is_in_use};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Listings per `backup.verify_interval`, and attempts at a failed or first verification.
const CHECKS_PER_INTERVAL: u32 = 24;

/// What this leader has done for one archive.
struct VerifierState {
    feed: FeedReporter,
    /// Exists while there is a health finding.
    finding: Option<BackupReporter>,
    /// The time and cause of the last failed verification. The store may have refused to record it.
    failed: Option<(Timestamp, String)>,
    listed: Timestamp,
    /// The damage that readers had reported before that listing.
    reported: BTreeSet<String>,
    /// The time of the verification after which retention last ran.
    pruned: Timestamp,
    /// Why the store refused that run's deletes.
    not_pruned: Option<String>,
}

fn distance(one: Timestamp, other: Timestamp) -> Duration {
    one.since(other).max(other.since(one))
}

impl Verifier {
    /// Lists, verifies and prunes a hub's archive when that is due. Returns why the last verification failed.
    async fn maintain(
        &self,
        hub: &HubView,
        state: &mut VerifierState,
    ) -> Result<Option<String>, OperationError> {
        let (archive, descriptor) = self.stores.bucket(&hub.backup.url)?.open(&hub.backup.archive).await?;
        let (mut last, every) = (archive.verification().await?, self.node.config().backup.verify_interval);
        let has_passed = last.as_ref().is_some_and(|it| it.error.is_empty());
        // A time in the future is from a wrong clock, and must not postpone the next verification.
        let age = distance(
            self.node.time().time_of_day(),
            last.as_ref().map_or(descriptor.started, |it| it.at).into(),
        );
        let reported = Markers::load(&archive).await?.pending();
        if age >= if has_passed { every } else { every / CHECKS_PER_INTERVAL } {
            if let Some((at, cause)) = &state.failed
                && distance(self.node.time().time_of_day(), *at) < every / CHECKS_PER_INTERVAL
            {
                return Ok(Some(cause.clone()));
            }
            // The owner verifies the earlier archives too. For any other cluster, the newest is not its own.
            let histories = Histories::load_records(&archive.bucket, &hub.name).await?;
            let is_owner = histories
                .of_archive(&archive.id)
                .is_some_and(|it| it.token(None) == Token::writing(&archive.id));
            let only = (!is_owner).then(|| archive.id.clone());
            let selector = Selector { hub: hub.name.clone(), archive: only, ..Selector::default() };
            match self.verify(&selector, Arc::default()).await {
                Ok(_) => last = archive.verification().await?,
                Err(error @ OperationError::Hub(_)) => return Err(error),
                Err(error) => {
                    state.failed = Some((self.node.time().time_of_day(), error.record()));
                    return Ok(Some(error.record()));
                }
            }
        } else if age.min(distance(self.node.time().time_of_day(), state.listed))
            >= every / CHECKS_PER_INTERVAL
            || !reported.is_subset(&state.reported)
        {
            match Box::pin(list_archive(&archive)).await {
                Err(error) if error.is_damage() => self.record_verdict(hub, Err(error)).await?,
                listed => listed?,
            }
            (state.listed, state.reported) = (self.node.time().time_of_day(), reported);
        }
        let Some(last) = last else { return Ok(None) };
        if state.pruned != last.at.into()
            && self.may_prune(&archive).await?
            && let Some(now) = Box::pin(self.retention_time(hub)).await
        {
            (state.pruned, state.not_pruned) = (last.at.into(), None);
            let prune = async {
                // Without the right to delete, leftover pins would suspend retention before it meets the denial.
                retention::unpin(&archive, "probe").await?;
                let keep = self.node.config().faults.retention_time(DAY * hub.backup.keep_days);
                let horizon = Erasures::load(&archive.bucket, &hub.name).await?.horizon(now);
                let keep = horizon.map_or(keep, |it| keep.min(now.since(it)));
                let deleted = retention::prune(&archive, keep, now).await?;
                archive::skews::prune(&archive).await?;
                archive::restarts::prune(&archive).await.map(|()| deleted)
            };
            match Box::pin(prune).await {
                Ok(objects) => tracing::debug!(hub = hub.name, objects, "backup retention ran"),
                Err(error @ Error::Denied(_)) => {
                    state.not_pruned = Some(OperationError::from(error).record())
                }
                Err(error) => {
                    let error = OperationError::from(error);
                    tracing::warn!(code = error.code().id, hub = hub.name, %error, "backup retention failed");
                }
            }
        }
        Ok(Some(last.error).filter(|error| !error.is_empty()))
    }

    /// The time from which a hub's retention period counts back: the earlier of trusted time and its log time.
    async fn retention_time(&self, hub: &HubView) -> Option<Timestamp> {
        let time = self.node.time();
        let trusted = time.trusted()?.min(time.earliest_for_backups(DAY * hub.backup.keep_days));
        let partitions = self.node.hub_registry().by_id(hub.id)?.maintenance_of_all().await.ok()?;
        Some(partitions.iter().map(|it| Timestamp::from(it.now)).fold(trusted, Ord::min))
    }

    async fn may_prune(&self, archive: &Archive) -> Result<bool, OperationError> {
        // A restore pins the archive only while it stages, not while it waits for its founder.
        let restores = self.node.catalog().backups().await?.restores;
        let is_read = restores.iter().any(|job| job.is_running() && job.origin.archive == archive.id);
        // A superseded archive belongs to the cluster that was restored from it.
        Ok(!is_read && archive.superseded().await?.is_none())
    }

    /// Updates the hub's feed and health.
    async fn report_health(&self, hub: &str, state: &mut VerifierState, failure: Option<String>) {
        let failure = failure.map(|cause| (&codes::BACKUP_VERIFY_FAILED, cause));
        if let Ok(open) = self.node.hubs().get_or_create(hub).await {
            state.feed.report(&self.node, &open, failure.clone()).await;
        }
        let not_pruned = state.not_pruned.clone().map(|cause| (&codes::BACKUP_NOT_PRUNED, cause));
        let Some((code, cause)) = failure.or(not_pruned) else {
            state.finding = None;
            return;
        };
        let finding = state.finding.get_or_insert_with(|| self.node.metrics().backups.reporter(hub));
        match (finding.report(None, Some((code, cause.clone()))), code.weight == codes::Weight::Error) {
            (true, true) => tracing::error!(code = code.id, hub, cause, "{}", code.title),
            (true, false) => tracing::warn!(code = code.id, hub, cause, "{}", code.title),
            (false, _) => {}
        }
    }
}

pub(super) fn spawn(verifier: &Verifier, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("backup verifier").when(is_in_use);
    spec.spawn(verifier.node.jobs(), tasks, verifier, |verifier| Schedule {
        verifications: verifier.verifications.subscribe(),
        verifier,
        archives: BTreeMap::new(),
    });
}

struct Schedule {
    verifier: Verifier,
    verifications: watch::Receiver<()>,
    /// By archive id.
    archives: BTreeMap<String, VerifierState>,
}

impl Job for Schedule {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let Self { verifier, verifications, archives } = self;
            let mut hubs = verifier.node.catalog().hubs().await?;
            hubs.retain(|hub| hub.deleted.is_none() && hub.backup.is_enabled());
            archives.retain(|archive, _| hubs.iter().any(|hub| hub.backup.archive == *archive));
            for hub in &hubs {
                let state = archives.entry(hub.backup.archive.clone()).or_insert_with(|| VerifierState {
                    feed: FeedReporter::of_verifier(),
                    finding: None,
                    failed: None,
                    listed: Timestamp::ZERO,
                    reported: BTreeSet::new(),
                    pruned: Timestamp::ZERO,
                    not_pruned: None,
                });
                let outcome = Box::pin(verifier.maintain(hub, state)).await;
                match outcome {
                    Ok(failure) => verifier.report_health(&hub.name, state, failure).await,
                    // The archivers report a store that fails.
                    Err(why) => tracing::debug!(hub = hub.name, %why, "verification is postponed"),
                }
            }
            let config = &verifier.node.config().backup;
            let pause = (config.interval * HEARTBEAT_INTERVALS).min(config.verify_interval);
            let _either = tokio::time::timeout(pause, verifications.changed()).await;
            Ok(Next::Pause(Duration::ZERO))
        })
    }
}
