//! Verifies a backup: reads every object that a restore point needs, and restores one point into scratch files.

use std::collections::BTreeMap;
use std::sync::Arc;

use archive::damage::{self, Markers};
use archive::objects::Descriptor;
use archive::stage::stage_hub;
use archive::{Archive, Error, Meter, Timeline};
use engine::catalog::HubView;
use engine::catalog::backup::CutPoint;
use engine::partition::maintenance::{Barrier, Operation};
use engine::partition::view;
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::Node;
use procedures::OperationError;
use runtime::observe::codes;
use tokio::sync::watch;

use super::history::HistoryReader;
use super::publish::Publisher;
use super::sources::RestorePoints;
use super::{ObjectStores, RestorePoint, Scratch, Selector};

/// A restore point that was staged and checked.
#[derive(Debug)]
pub struct Verified {
    /// The cut.
    pub point: RestorePoint,
    /// Orchestration instances in it.
    pub instances: u64,
    worked_around: Vec<Error>,
}

/// Verifies backups, on request and on a schedule.
#[derive(Debug, Clone)]
pub struct Verifier {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) publisher: Publisher,
    pub(super) histories: HistoryReader,
    pub(super) points: RestorePoints,
    /// Changes when a verification on this node has ended.
    pub(super) verifications: watch::Sender<()>,
}

impl Verifier {
    /// Stages a cut and checks checksums, state digests and message cursors.
    ///
    /// Unless a time is given, it also reads everything that the other restore points need. Damage fails it once:
    /// the points that need the object are no longer listed afterwards. For a running hub it records the outcome.
    pub fn verify<'a>(
        &'a self,
        selector: &'a Selector,
        meter: Arc<Meter>,
    ) -> BoxFuture<'a, Result<Verified, OperationError>> {
        Box::pin(async move {
            if selector.at.is_some() {
                return self.stage_and_check(selector, meter).await;
            }
            let own =
                self.node.hubs().current(&selector.hub).await.ok().map(|(view, _)| view).filter(|view| {
                    view.backup.is_enabled()
                        && selector.from.is_none()
                        && selector.archive.as_ref().is_none_or(|id| *id == view.backup.archive)
                });
            let outcome = Box::pin(self.verify_all(selector, own.as_ref(), meter)).await;
            let (view, verdict) = match (&own, &outcome) {
                (Some(view), Ok(it)) if it.point.archive.id == view.backup.archive => {
                    (view, Ok(it.point.cut.at))
                }
                (Some(view), Err(OperationError::Archive(error))) => (view, Err(error.clone())),
                _ => return outcome,
            };
            let recorded = self.record_verdict(view, verdict).await;
            outcome.and_then(|verified| recorded.map(|()| verified))
        })
    }

    async fn verify_all(
        &self,
        selector: &Selector,
        own: Option<&HubView>,
        meter: Arc<Meter>,
    ) -> Result<Verified, OperationError> {
        if let Some(view) = own {
            // If a key stays lost, the objects that need it fail below.
            drop(self.stores.client(&view.backup.url)?.repair_keys(&view.backup.archive).await);
        }
        let staged = match self.stage_and_check(selector, Arc::clone(&meter)).await {
            Err(error) if ![&codes::BACKUP_DAMAGED, &codes::NO_RESTORE_POINT].contains(&error.code()) => {
                return Err(error);
            }
            staged => staged,
        };
        let (mut audited, mut history) = (Ok(()), self.histories.history(selector).await?);
        let lost = self.histories.find_lost(&mut history).await?;
        for opened in history.archives() {
            let here = staged.as_ref().ok().filter(|it| it.point.archive.id == opened.0.id);
            let id = opened.0.id.clone();
            let may_write = own.is_some() || Box::pin(self.stores.may_pin(&opened.0)).await;
            let Err(error) = Box::pin(self.audit(opened, &lost, (here, may_write), Arc::clone(&meter))).await
            else {
                continue;
            };
            if audited.is_ok() && !self.has_expired(selector, &id).await {
                let error = match own.filter(|it| it.backup.archive != id) {
                    Some(view) => offer_expiry(error, &view.name, &id),
                    None => error,
                };
                // Marked damage fails no later verification, and this one may be interrupted.
                if let (Some(view), OperationError::Archive(_)) = (own, &error) {
                    drop(
                        self.stores
                            .archive_of(view)?
                            .record_verification(self.node.time().time_of_day(), Err(error.record()))
                            .await,
                    );
                }
                audited = Err(error);
            }
        }
        if let Some(view) = own {
            // Replaces a damaged snapshot of the current catalog. If none is left, the check below fails.
            drop(Box::pin(self.publisher.publish_catalog(Some(&view.backup.url))).await);
        }
        let verified = audited.and(staged)?;
        verified.point.archive.bucket.catalog_at(&verified.point.descriptor.cluster, None).await?;
        Ok(verified)
    }

    /// Whether an archive was deleted while it was read.
    async fn has_expired(&self, selector: &Selector, archive: &str) -> bool {
        let found = self.histories.history(selector).await;
        found.is_ok_and(|it| it.histories.of_archive(archive).is_some_and(|it| it.is_expired(archive)))
    }

    /// Fails if an archive is lost or damaged, unless that is marked. `staged` is a cut of it that was just read.
    async fn audit(
        &self,
        (archive, descriptor): (Archive, Descriptor),
        lost: &BTreeMap<String, Error>,
        (staged, may_write): (Option<&Verified>, bool),
        meter: Arc<Meter>,
    ) -> Result<(), OperationError> {
        if let Some(error) = lost.get(&archive.id) {
            let markers = Markers::load(&archive).await?;
            return Ok(fail_once(&archive, &markers, vec![error.clone()], may_write).await?);
        }
        let (cut, met) =
            staged.map(|it| (it.point.cut.points.clone(), it.worked_around.clone())).unwrap_or_default();
        let source = archive.clone();
        let work = async move || {
            Ok(read_archive(&source, &descriptor.cluster, (&cut, met), &meter, may_write).await?)
        };
        self.stores.staging(&archive, work).await
    }

    /// Records the time that was verified or the failure, and requests a new snapshot after damage.
    pub(super) async fn record_verdict(
        &self,
        view: &HubView,
        verdict: Result<Timestamp, Error>,
    ) -> Result<(), OperationError> {
        if verdict.as_ref().is_err_and(Error::is_damage)
            && let Ok((_, hub)) = self.node.hubs().current(&view.name).await
        {
            // If this fails, the leaders find the markers at their next heartbeat.
            drop(hub.maintain_all(&Operation::Barrier(Barrier { snapshot: true })).await);
        }
        let verdict = verdict.map_err(|error| OperationError::from(error).record());
        self.stores.archive_of(view)?.record_verification(self.node.time().time_of_day(), verdict).await?;
        self.verifications.send_replace(());
        Ok(())
    }

    async fn stage_and_check(
        &self,
        selector: &Selector,
        meter: Arc<Meter>,
    ) -> Result<Verified, OperationError> {
        let (point, scratch) = (self.points.restore_point(selector).await?, Scratch::new(&self.node));
        let (archive, is_audited) = (point.archive.clone(), selector.at.is_none());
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
            // The audit that follows fails for the damage that staging has worked around.
            let worked_around = if is_audited { point.archive.findings.take() } else { Vec::new() };
            Ok(Verified { point, instances, worked_around })
        };
        self.stores.staging(&archive, work).await
    }
}

/// Unlike damage, an earlier archive that cannot be read fails every verification, which suspends retention.
fn offer_expiry(mut error: OperationError, hub: &str, archive: &str) -> OperationError {
    if let OperationError::Archive(Error::Key(why) | Error::Denied(why)) = &mut error {
        let archive = api::shell_word(archive);
        *why += &format!(
            "; to give up this earlier archive, run `outlast backup expire {hub} --archive {archive}`"
        );
    }
    error
}

/// Reads an archive and its cluster's catalog snapshots. Fails if it finds damage that was not marked yet.
async fn read_archive(
    archive: &Archive,
    cluster: &str,
    (staged, mut found): (&[CutPoint], Vec<Error>),
    meter: &Meter,
    may_write: bool,
) -> Result<(), Error> {
    let markers = Markers::load(archive).await?;
    // Only a replay shows a wrong state. The audit finds the rest again, unless it has expired.
    found.retain(|error| error.object().is_none());
    let timeline = match Timeline::load(archive).await {
        Err(error) if error.is_damage() => return fail_once(archive, &markers, vec![error], may_write).await,
        loaded => loaded?,
    };
    found.extend(timeline.audit(Some(meter), staged).await?);
    found.extend(archive.bucket.audit_catalogs(cluster).await?);
    let outcome = fail_once(archive, &markers, found.clone(), may_write).await;
    if may_write {
        // A marker that stays costs readers one request.
        drop(markers.retain(archive, &found).await);
    }
    outcome
}

/// Like [`read_archive`], but it only lists the objects.
pub(super) async fn list_archive(archive: &Archive) -> Result<(), Error> {
    let found = Timeline::load(archive).await?.audit(None, &[]).await?;
    fail_once(archive, &Markers::load(archive).await?, found, true).await
}

/// Fails with the damage that is not marked yet, and marks it.
async fn fail_once(
    archive: &Archive,
    markers: &Markers,
    mut found: Vec<Error>,
    may_write: bool,
) -> Result<(), Error> {
    found.retain(|error| !markers.has(error));
    if may_write {
        // Without write access, every verification reports it again.
        drop(damage::mark(archive, &found).await);
    }
    found.into_iter().next().map_or(Ok(()), Err)
}
