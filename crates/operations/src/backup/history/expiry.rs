//! Deletes the archives that a hub no longer writes: on request, and as part of retention on the catalog leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::{ArchiveExpiry, ExpireRequest, ExpiryReceipt};
use archive::erasure::Erasures;
use archive::history::{Cause, History, Record, activity, expiry_time, is_pinned, objects_of};
use archive::objects::Descriptor;
use archive::{Archive, Error, Meter, link, show_time};
use engine::catalog::{AdminOp, HubView};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::Node;
use node::catalog::access::audit_event;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use prost::Message;
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::{HistoryReader, HubHistory, LocalCatalog};
use crate::backup::verify::Verifier;
use crate::backup::{ObjectStores, Selector, is_in_use};

/// Objects between two progress reports.
const BATCH: usize = 4_000;
const PAUSE_MAX: Duration = Duration::from_secs(60 * 60);

/// Why an archive must stay whatever its age.
fn user_of(id: &str, history: &History, catalog: &LocalCatalog) -> Option<String> {
    // Replaced hubs stay soft-deleted until an operator removes them, which must not suspend retention.
    let mut hubs = catalog.hubs.iter().filter(|it| it.deleted.is_none() || it.name == history.hub);
    let mut links =
        catalog.backups.links.iter().filter_map(|it| link::Record::decode(it.observed.record.clone()).ok());
    if let Some(hub) = hubs.find(|it| it.backup.archive == id) {
        Some(format!("it is the backup of task hub {}", hub.name))
    } else if let Some(job) =
        catalog.backups.restores.iter().find(|it| it.is_running() && it.origin.archive == id)
    {
        Some(format!("restore {} reads it", job.id))
    } else {
        links.any(|it| it.archive == id).then(|| "the hub's standby follows it".to_owned())
    }
}

/// Why an archive stays; `None` if it is to be deleted.
async fn reason_to_keep(
    (archive, descriptor): &(Archive, Descriptor),
    history: &History,
    catalog: &LocalCatalog,
    erasures: &Erasures,
    is_named: bool,
) -> Result<Option<String>, Error> {
    let (user, end) = (user_of(&archive.id, history, catalog), history.end_of(&archive.id));
    if user.is_some()
        || history.is_expired(&archive.id)
        || (is_named && (end.is_some() || history.head().cluster == catalog.backups.cluster))
    {
        return Ok(user);
    }
    let current = catalog.hubs.iter().find(|it| it.name == history.hub).map_or(0, |it| it.backup.keep_days);
    // A hub that was superseded may have uploaded its last writes much later.
    let last = Timestamp::from(activity(archive).await?.at).max(end.unwrap_or(history.head()).time());
    let until = expiry_time(last, descriptor.keep_days.max(current));
    let until = end.and_then(|it| erasures.expiry(it.time())).map_or(until, |due| until.min(due));
    Ok(if catalog.now < until && end.is_none() {
        Some(format!("cluster {} may still write it", descriptor.cluster))
    } else if catalog.now < until {
        Some(format!("it is retained until {}", show_time(until)))
    } else if is_named {
        None
    } else if history.head().archive == archive.id {
        Some("it is the hub's last archive; name it with --archive".to_owned())
    } else {
        is_pinned(archive, catalog.now).await?.then(|| "a restore or verification reads it".to_owned())
    })
}

/// Deletes expired archives and catalog snapshots.
#[derive(Debug, Clone)]
pub struct Retention {
    pub(in crate::backup) node: Arc<Node>,
    pub(in crate::backup) stores: Arc<ObjectStores>,
    pub(in crate::backup) histories: HistoryReader,
    pub(in crate::backup) verifier: Verifier,
}

impl Retention {
    /// Deletes the named archives of a hub, or else those past the retention and undelete periods.
    pub fn expire<'a>(
        &'a self,
        hub: &'a str,
        request: &'a ExpireRequest,
        by: &'a str,
        meter: &'a Meter,
    ) -> BoxFuture<'a, Result<ExpiryReceipt, OperationError>> {
        Box::pin(async move {
            let selector =
                Selector { hub: hub.to_owned(), from: request.from.clone(), ..Selector::default() };
            let named = &request.archives;
            let mut found = match named.is_empty() {
                true => self.histories.history(&selector).await?,
                false => Box::pin(self.find_named(&selector, named)).await?,
            };
            self.stores.check_not_rehearsed(&found.url).await?;
            let mut archives = self.plan_expiry(&found, named).await?;
            if named.is_empty() {
                archives.extend(self.undescribed(found.clone()).await?);
            }
            if let Some(ArchiveExpiry { archive, kept: Some(why), .. }) =
                archives.iter().find(|it| it.kept.is_some() && !named.is_empty())
            {
                let why = format!("cannot delete archive {archive}: {why}");
                return Err(OperationError::Coded(&codes::ARCHIVE_IN_USE, why));
            }
            let due: Vec<_> =
                archives.iter().filter(|it| it.kept.is_none()).map(|it| it.archive.clone()).collect();
            if !request.dry_run && !due.is_empty() {
                let event =
                    audit_event(AdminOp::ExpireBackup, hub, &format!("{} {}", found.url, due.join(",")));
                self.node.catalog().record_audit_event(by, event).await?;
                for id in &due {
                    self.delete_archive(&mut found, id, meter).await?;
                }
            }
            Ok(ExpiryReceipt { url: found.url, archives, applied: !request.dry_run })
        })
    }

    /// Includes lost archives, which only a name deletes: the operator may still put their descriptors back.
    async fn find_named(&self, selector: &Selector, named: &[String]) -> Result<HubHistory, OperationError> {
        let mut found =
            self.histories.all_histories(selector, &LocalCatalog::read(&self.node).await?).await?;
        let HubHistory { url, histories, .. } = &mut found;
        histories.find_lost(&self.stores.bucket(url)?, |_, id| named.iter().any(|it| it == id)).await?;
        for id in named {
            if let Some(error) = histories.unreadable.get(id).filter(|_| !histories.archives.contains_key(id))
            {
                return Err(error.clone().into());
            }
            if histories.of_archive(id).is_none() {
                let why = format!("{url} holds no archive {id:?} of {:?}", selector.hub);
                return Err(Error::NoRestorePoint(why).into());
            }
        }
        Ok(found)
    }

    /// The archives that have lost their descriptor, and with it their retention period.
    async fn undescribed(&self, mut found: HubHistory) -> Result<Vec<ArchiveExpiry>, OperationError> {
        let described = Vec::from_iter(found.histories.archives.keys().cloned());
        self.histories.find_lost(&mut found).await?;
        found.histories.archives.retain(|id, _| !described.contains(id));
        let kept = Some("its descriptor is lost; name it with --archive".to_owned());
        let planned = self.plan_expiry(&found, &[]).await?;
        Ok(planned.into_iter().map(|it| ArchiveExpiry { kept: kept.clone(), ..it }).collect())
    }

    async fn plan_expiry(
        &self,
        found: &HubHistory,
        named: &[String],
    ) -> Result<Vec<ArchiveExpiry>, OperationError> {
        let keep_days = found.histories.archives.values().map(|it| it.1.keep_days).max().unwrap_or_default();
        let catalog =
            LocalCatalog { now: self.expiry_now(keep_days), ..LocalCatalog::read(&self.node).await? };
        let (mut planned, mut erasures) = (BTreeMap::new(), Erasures::default());
        if let Some((archive, descriptor)) = found.histories.archives.values().next() {
            erasures = Erasures::load(&archive.bucket, &descriptor.hub.name).await?;
        }
        for (id, opened) in &found.histories.archives {
            if let Some(history) = found.histories.of_archive(id)
                && (named.is_empty() || named.contains(id))
            {
                let kept = reason_to_keep(opened, history, &catalog, &erasures, !named.is_empty()).await?;
                let started = Timestamp::from(opened.1.started);
                let (started_at, ended_at) =
                    (show_time(started), history.end_of(id).map(|it| show_time(it.time())));
                planned
                    .insert((started, id), ArchiveExpiry { archive: id.clone(), started_at, ended_at, kept });
            }
        }
        Ok(planned.into_values().collect())
    }

    /// The time against which a retention period is counted.
    fn expiry_now(&self, keep_days: u32) -> Timestamp {
        let period = expiry_time(Timestamp::ZERO, keep_days).since(Timestamp::ZERO);
        self.node.time().earliest_for_backups(period)
    }

    /// The record comes first, so that nothing lists a partial archive, and the descriptor last, so that a retry finds it.
    async fn delete_archive(
        &self,
        found: &mut HubHistory,
        id: &str,
        meter: &Meter,
    ) -> Result<(), OperationError> {
        let history = found.histories.all.iter_mut().find(|it| it.founding(id).is_some());
        let (Some(history), Some((archive, descriptor))) = (history, found.histories.archives.get(id)) else {
            return Ok(());
        };
        let (store, objects) = (&archive.bucket.store, objects_of(archive).await?);
        if !history.is_expired(id) {
            // If the store refuses deletes, the archive stays listed. No restore needs this object.
            store.delete(&format!("data/{id}/verified")).await?;
            let (cause, at, cluster) =
                (Cause::Expired.into(), self.node.time().time_of_day().into(), descriptor.cluster.clone());
            history.push(Record { cause, at, archive: id.to_owned(), cluster, ..Record::default() });
            if !history.save(&archive.bucket).await? {
                let why = format!("the history of {:?} has just changed; run the command again", history.hub);
                return Err(OperationError::Coded(&codes::ARCHIVE_IN_USE, why));
            }
        }
        if archive.bucket.open(id).await.is_err_and(|it| it.is_damage()) {
            archive::history::describe(&archive.bucket, descriptor.clone()).await?;
        }
        meter.expect(objects.iter().map(|it| it.1).sum());
        for batch in objects.chunks(BATCH) {
            let (paths, sizes): (Vec<String>, Vec<u64>) = batch.iter().cloned().unzip();
            store.delete_many(&paths).await?;
            meter.advance(sizes.iter().sum());
        }
        Ok(store.delete(&format!("archives/{id}")).await?)
    }

    /// Only the owner deletes, and only while its own archive has passed verification.
    async fn expire_superseded(&self, view: &HubView) -> Result<(), OperationError> {
        let own = self.stores.archive_of(view)?;
        if !own.verification().await?.is_some_and(|it| it.error.is_empty()) {
            return Ok(());
        }
        let selector = Selector { hub: view.name.clone(), ..Selector::default() };
        let mut found = self.histories.history(&selector).await?;
        found.histories.all.retain(|it| it.head().archive == own.id && it.claim.is_none());
        Box::pin(self.expire_unwritten(&view.name, found, Some(&own.id))).await
    }

    /// Keeps the dates of erasures in a location that the hub has left, unless another cluster has taken it over.
    async fn expire_left(&self, hub: &str, url: &str, cluster: &str) -> Result<(), OperationError> {
        let selector = Selector { hub: hub.to_owned(), from: Some(url.to_owned()), ..Selector::default() };
        let mut found =
            self.histories.all_histories(&selector, &LocalCatalog::read(&self.node).await?).await?;
        found.histories.all.retain(|it| it.head().cluster == cluster && it.claim.is_none());
        Box::pin(self.expire_unwritten(hub, found, None)).await
    }

    /// Deletes the superseded archives that are due. From the others, it deletes what an erasure's date has ended.
    async fn expire_unwritten(
        &self,
        hub: &str,
        mut found: HubHistory,
        written: Option<&str>,
    ) -> Result<(), OperationError> {
        for ArchiveExpiry { archive, kept, .. } in self.plan_expiry(&found, &[]).await? {
            if kept.is_none() && found.histories.all.iter().any(|it| it.expires_automatically(&archive)) {
                self.delete_archive(&mut found, &archive, &Meter::default()).await?;
                tracing::info!(hub, archive, "a superseded archive has expired");
            }
        }
        let erasures = Erasures::load(&self.stores.bucket(&found.url)?, hub).await?;
        for (id, (archive, descriptor)) in &found.histories.archives {
            let now = self.expiry_now(descriptor.keep_days);
            if written != Some(id)
                && found.histories.of_archive(id).is_some_and(|it| !it.is_expired(id))
                && let Some(horizon) = erasures.horizon(now).filter(|it| *it > descriptor.started.into())
            {
                // Pruning keeps the last verified restore point, and the verifier records only a written archive's.
                if archive
                    .verification()
                    .await?
                    .and_then(|it| it.verified)
                    .is_none_or(|it| horizon > it.into())
                {
                    let (hub, from) = (hub.to_owned(), Some(found.url.clone()));
                    let selector = Selector { hub, from, archive: Some(id.clone()), at: None };
                    let verified = self.verifier.verify(&selector, Arc::default()).await?.point.cut.at;
                    archive.record_verification(self.node.time().time_of_day(), Ok(verified)).await?;
                }
                archive::retention::prune(archive, now.since(horizon), now).await?;
            }
        }
        Ok(())
    }

    async fn expire_catalogs(&self, url: &str, keep_days: u32) -> Result<(), OperationError> {
        let (bucket, now) = (self.stores.bucket(url)?, self.expiry_now(keep_days));
        // A superseded archive keeps the restore points of one period for another period.
        let horizon = now.minus(expiry_time(now, keep_days).since(now) * 2);
        let cluster = self.node.catalog().backups().await?.cluster;
        Ok(bucket.prune_catalogs(&cluster, horizon).await?)
    }

    pub(in crate::backup) fn spawn(&self, tasks: &Supervisor) {
        JobSpec::on_leader("backup expiry").when(is_in_use).spawn(self.node.jobs(), tasks, self, |job| job);
    }
}

impl Job for Retention {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let mut periods = BTreeMap::<String, u32>::new();
            self.node.time().until_known().await;
            let LocalCatalog { hubs, backups, now, .. } = LocalCatalog::read(&self.node).await?;
            let erasures = backups.erasures.iter().filter(|it| it.needs_retention(now));
            let mut left =
                BTreeSet::from_iter(erasures.map(|it| (it.ids.hub.clone(), it.backup_url.clone())));
            for view in hubs {
                if view.deleted.is_none() && view.backup.is_enabled() {
                    left.remove(&(view.name.clone(), view.backup.url.clone()));
                    log_failure(&view.backup.url, Box::pin(self.expire_superseded(&view)).await);
                    let days = periods.entry(view.backup.url).or_default();
                    *days = view.backup.keep_days.max(*days);
                }
            }
            for (hub, url) in left {
                log_failure(&url, Box::pin(self.expire_left(&hub, &url, &backups.cluster)).await);
            }
            for (url, days) in periods {
                log_failure(&url, Box::pin(self.expire_catalogs(&url, days)).await);
            }
            Ok(Next::Pause(PAUSE_MAX.min(self.node.config().backup.verify_interval)))
        })
    }
}

fn log_failure(url: &str, outcome: Result<(), OperationError>) {
    if let Err(error) = outcome {
        tracing::warn!(code = codes::BACKUP_NOT_PRUNED.id, url, %error, "expired backups were not deleted");
    }
}
