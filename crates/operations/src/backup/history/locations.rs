//! The catalog leader's task that ends a hub's histories in its other locations, or freezes the hub if one of them
//! names a later owner. It is apart from the ownership check, which must not wait for a store that is gone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use archive::Error;
use archive::history::{Decision, Histories, History, LocalCatalog, OtherLocations, incarnation};
use archive::link::{LinkStore, State};
use engine::catalog::HubView;
use engine::catalog::backup::BackupConfig;
use engine::id::HubId;
use futures_util::future::{BoxFuture, join_all};
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::tasks::Supervisor;

use super::ownership::{ROUNDS_MAX, claim};
use super::watcher::CHECK_INTERVALS;
use crate::backup::link::decode_record;
use crate::backup::{BackupService, ObjectStores, awaits_takeover, is_in_use};

pub(super) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("backup locations").when(is_in_use);
    spec.spawn(&service.node, tasks, service, |service| LocationCheck { service, checks: BTreeMap::new() });
}

struct LocationCheck {
    service: Arc<BackupService>,
    checks: BTreeMap<HubId, Check>,
}

struct Check {
    /// A change starts the check again.
    config: BackupConfig,
    /// Monotonic time of the next attempt; `None` once every location is settled.
    due: Option<Duration>,
    /// Upload intervals between the last two attempts.
    backoff: u32,
}

impl Job for LocationCheck {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (service, mut earlier) = (&*self.service, std::mem::take(&mut self.checks));
            let (layout, now) = (service.node.catalog().cached(), service.node.platform().clock.monotonic());
            let mut checks = Vec::from_iter(layout.hubs.iter().filter(|it| has_history(it)).map(|view| {
                let new = || Check { config: view.backup.clone(), due: Some(now), backoff: 0 };
                (view, earlier.remove(&view.id).filter(|it| it.config == view.backup).unwrap_or_else(new))
            }));
            let mut attempts = Vec::new();
            for (view, check) in &mut checks {
                if check.due.is_some_and(|due| due <= now) {
                    attempts.push(attempt(service, view, check, now));
                }
            }
            join_all(attempts).await;
            self.checks = checks.into_iter().map(|(view, check)| (view.id, check)).collect();
            let next = self.checks.values().filter_map(|it| it.due).min();
            Ok(next.map_or(Next::Idle, |due| Next::Poll(due.saturating_sub(now))))
        })
    }
}

/// A drill erases its location, and a rehearsal never affects its source.
fn has_history(view: &HubView) -> bool {
    view.deleted.is_none()
        && view.drill == 0
        && view.origin.as_ref().map_or(view.backup.generation > 0, |it| !it.rehearsal)
}

async fn attempt(service: &BackupService, view: &HubView, check: &mut Check, now: Duration) {
    let outcome = Box::pin(service.stores.settle_other_locations(view)).await;
    if let Err(why) = &outcome {
        // The store may be gone permanently, which must not keep the cluster unhealthy.
        tracing::debug!(hub = view.name, %why, "the check of other backup locations is postponed");
    }
    // No takeover can reach a hub without a backup, so that hub has to look for one.
    let is_exposed = !view.backup.is_enabled() && !view.former_locations.is_empty();
    check.backoff = (2 * check.backoff).clamp(1, CHECK_INTERVALS);
    check.due = (is_exposed || !matches!(outcome, Ok(true)))
        .then(|| now + service.node.config().backup.interval * check.backoff);
}

/// A linked hub follows its link to another location by itself.
fn is_linked(view: &HubView, catalog: &LocalCatalog) -> bool {
    view.backup.link.is_some() || catalog.backups.links.iter().any(|it| it.hub == view.name)
}

fn is_written_by(history: &History, archive: &str) -> bool {
    history.head().archive == archive && !history.head().cause().is_end()
}

/// Whether the ownership check has yet to record a forced takeover here, or to find that another owner came first.
fn awaits_record(view: &HubView, url: &str, histories: &Histories) -> bool {
    let taken = view.origin.as_ref().filter(|it| it.supersedes && it.taken_url() == url);
    let (history, own) = (taken.and_then(|it| histories.of_archive(it.taken_archive())), incarnation(view));
    history.is_some_and(|it| it.owners().all(|it| it.incarnation != own))
}

/// A pending fence decides between the two sides of a link, and takes a departure for the other side's own.
fn awaits_fence(catalog: &LocalCatalog, hub: &str, url: &str, found: &[&History]) -> bool {
    catalog.backups.fences.iter().filter(|it| it.hub == hub).any(|fence| {
        let rival = decode_record(&fence.record).ok().map(|it| it.standby.cluster);
        fence.url == url || found.iter().any(|it| Some(&it.head().cluster) == rival.as_ref())
    })
}

impl ObjectStores {
    /// Returns whether every location is settled. One that fails does not hold up the others.
    async fn settle_other_locations(&self, view: &HubView) -> Result<bool, OperationError> {
        let (current, hub) = self.node.current_hub(&view.name).await?;
        if current.id != view.id || awaits_takeover(view, &hub).await? {
            return Ok(false);
        }
        let (config, mut stored) = (&view.backup, Histories::default());
        if config.is_enabled() {
            stored = Histories::load_records(&self.bucket(&config.url)?, &view.name).await?;
        }
        let own = stored.of_archive(&config.archive);
        if config.is_enabled() && !own.is_some_and(|it| is_written_by(it, &config.archive)) {
            return self.is_fenced(view).await;
        }
        let cluster = self.node.catalog().backups().await?.cluster;
        let (mut search, mut outcome) = (OtherLocations::new(view, &cluster, own), Ok(true));
        while let Some(url) = search.next_url() {
            // A hub that can never write again must not fence one that can.
            if self.is_barred(view).await? {
                return self.is_fenced(view).await;
            }
            let settled = Box::pin(self.settle_location(view, &url, &mut search)).await;
            outcome = outcome.and_then(|others| Ok(settled? && others));
        }
        outcome
    }

    async fn settle_location(
        &self,
        view: &HubView,
        url: &str,
        search: &mut OtherLocations,
    ) -> Result<bool, OperationError> {
        for _ in 0..ROUNDS_MAX {
            let histories = self.histories(url, &view.name).await?;
            let (catalog, found) = (self.local_catalog().await?, search.find(url, &histories));
            let is_current =
                |it: &HubView| it.id == view.id && it.deleted.is_none() && it.backup == view.backup;
            if !catalog.hubs.iter().any(is_current)
                || awaits_record(view, url, &histories)
                || awaits_fence(&catalog, &view.name, url, &found)
            {
                return Ok(false);
            }
            let decisions = Vec::from_iter(found.into_iter().map(|it| (it, search.decide(&catalog, it))));
            if let Some((winner, _)) = decisions.iter().find(|it| matches!(it.1, Decision::Superseded(_))) {
                self.note_owner((view.id.0, url), winner, &catalog).await?;
                self.fence(view, winner, &catalog).await?;
                return self.point_to_owner(view, url).await.map(|()| true);
            }
            let mut is_saved = true;
            for (history, decision) in decisions {
                search.follow(history);
                let Decision::Append(record) = decision else { continue };
                // A hub in the same location would take the record for its own.
                if url == view.backup.url && !catalog.owns(history) {
                    claim(view, history, &histories, &catalog).await?;
                }
                if record.incarnation == incarnation(view) && !is_linked(view, &catalog) {
                    is_saved &= self.end_missed_link(url, history).await?;
                }
                let mut history = history.clone();
                history.push(record);
                is_saved = is_saved && history.save(&self.bucket(url)?).await?;
            }
            if is_saved {
                return Ok(true);
            }
        }
        Err(Error::Unavailable(format!("histories/{} does not accept a new record", view.name)).into())
    }

    /// Ends a link that a lost catalog has left in `url`. Returns `false` if another record came first.
    async fn end_missed_link(&self, url: &str, history: &History) -> Result<bool, OperationError> {
        let store = LinkStore::new(self.bucket(url)?, &history.hub);
        match store.newest().await? {
            Some(link) if link.state() != State::Ended && link.owner.cluster == history.head().cluster => {
                Ok(store.append(&link.next(State::Ended)).await?)
            }
            Some(_) | None => Ok(true),
        }
    }

    /// Ends the hub's own history, so that a restore from there does not take it for the owner's.
    async fn point_to_owner(&self, view: &HubView, url: &str) -> Result<(), OperationError> {
        if !view.backup.is_enabled() || view.backup.url == url {
            return Ok(());
        }
        let (bucket, own) = (self.bucket(&view.backup.url)?, &view.backup.archive);
        let stored = Histories::load_records(&bucket, &view.name).await?;
        if let Some(mut history) = stored.of_archive(own).filter(|it| is_written_by(it, own)).cloned() {
            history.push(history.head().detached(url, self.node.now()));
            history.save(&bucket).await?;
        }
        Ok(())
    }
}
