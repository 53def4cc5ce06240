//! The catalog leader's task that ends a hub's histories in its other locations, or freezes the hub if one of them
//! names a later owner. It is apart from the ownership check, which must not wait for a store that is gone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use archive::Error;
use archive::history::{Decision, Histories, History, LocalCatalog, OtherLocations, incarnation};
use archive::link::{LinkStore, State};
use engine::catalog::HubView;
use engine::catalog::backup::{Activity, BackupConfig};
use engine::id::HubId;
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, join_all};
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::tasks::Supervisor;

use super::ownership::{ROUNDS_MAX, claim, refuses_records};
use super::survey::owner_activity;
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

#[derive(Default)]
struct Check {
    /// A change starts the check again.
    config: BackupConfig,
    /// Monotonic time of the next attempt; `None` once every location is settled.
    due: Option<Duration>,
    /// Upload intervals between the last two attempts.
    backoff: u32,
    rivals: Rivals,
}

/// The first observed activity of each later owner that only a derived record names, by archive.
type Rivals = BTreeMap<String, Activity>;

/// What one other location needs next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Settled {
    /// Nothing.
    Yes,
    /// Another attempt.
    No,
    /// Nothing, and neither do the others: the hub has yielded to its owner.
    Yielded,
}

impl Job for LocationCheck {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (service, mut earlier) = (&*self.service, std::mem::take(&mut self.checks));
            let (layout, now) = (service.node.catalog().cached(), service.node.platform().clock.monotonic());
            let mut checks = Vec::from_iter(layout.hubs.iter().filter(|it| has_history(it)).map(|view| {
                let new = || Check { config: view.backup.clone(), due: Some(now), ..Check::default() };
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
    let outcome = Box::pin(service.stores.settle_other_locations(view, &mut check.rivals)).await;
    if let Err(why) = &outcome {
        // The store may be gone permanently, which must not keep the cluster unhealthy.
        tracing::debug!(hub = view.name, %why, "the check of other backup locations is postponed");
    }
    check.backoff = (2 * check.backoff).clamp(1, CHECK_INTERVALS);
    check.due =
        (!matches!(outcome, Ok(true))).then(|| now + service.node.config().backup.interval * check.backoff);
}

/// A linked hub follows its link to another location by itself.
fn is_linked(view: &HubView, catalog: &LocalCatalog) -> bool {
    view.backup.link.is_some() || catalog.backups.links.iter().any(|it| it.hub == view.name)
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

/// Whether an owner holds a pending fence for `url`; `None` until its descriptor is written. It would take a departure
/// there for a rival's, and yield too.
fn brings_fence(histories: &Histories, owner: &History, url: &str) -> Option<bool> {
    match histories.archives.get(&owner.head().archive) {
        Some((_, descriptor)) => Some(descriptor.fences.iter().any(|it| it.url == url)),
        None => owner.head().cause().is_end().then_some(false),
    }
}

/// Whether a later owner counts. Release 0.1.0 let an operator practise a takeover in a location that the hub had left,
/// so its owner counts only once it is seen to upload.
async fn is_running(histories: &Histories, owner: &History, rivals: &mut Rivals) -> Result<bool, Error> {
    if !owner.head().is_derived {
        return Ok(true);
    }
    let seen = owner_activity(histories, owner).await?;
    let first = rivals.entry(owner.head().archive.clone()).or_insert_with(|| seen.clone());
    // The deletion of its archive changes the activity too.
    Ok(Timestamp::from(seen.at) > first.at.into()
        || seen.indexes.iter().zip(&first.indexes).any(|(now, then)| now > then))
}

impl ObjectStores {
    /// Ends a new owner's other histories before its thaw returns, so that no takeover there passes afterwards. Returns
    /// whether the hub has had to yield instead. What is not done within `wait` is left to the catalog leader.
    pub(in crate::backup) async fn settle_takeover(
        &self,
        view: &HubView,
        wait: Duration,
    ) -> Result<bool, OperationError> {
        drop(
            tokio::time::timeout(wait, Box::pin(self.settle_other_locations(view, &mut Rivals::new()))).await,
        );
        self.is_fenced(view).await
    }

    /// Returns whether no location needs another attempt. One that fails does not hold up the others.
    async fn settle_other_locations(
        &self,
        view: &HubView,
        rivals: &mut Rivals,
    ) -> Result<bool, OperationError> {
        let (current, hub) = self.node.current_hub(&view.name).await?;
        if current.id != view.id || awaits_takeover(view, &hub).await? {
            return Ok(false);
        }
        let (config, mut stored) = (&view.backup, Histories::default());
        if config.is_enabled() {
            stored = Histories::load_records(&self.bucket(&config.url)?, &view.name).await?;
        }
        let own = stored.of_archive(&config.archive);
        let is_open = own.is_some_and(|it| it.is_written_by(&config.archive));
        // A new owner may have ended it since the last ownership check.
        if own.is_some() && !is_open && !self.is_fenced(view).await? {
            self.check_ownership(view, &config.url).await?;
        }
        // A fenced hub goes on only to point its open history to the owner.
        let is_fenced = self.is_fenced(view).await?;
        if !is_open && (is_fenced || config.is_enabled()) {
            return Ok(is_fenced);
        }
        let catalog = self.local_catalog().await?;
        let Some(view) = catalog.hubs.iter().find(|it| it.id == view.id && it.backup == *config) else {
            return Ok(false);
        };
        // No takeover can reach a hub without a backup, so that hub has to keep looking for one.
        let is_exposed = !config.is_enabled() && !view.former_locations.is_empty();
        let (mut search, mut outcome) =
            (OtherLocations::new(view, &catalog.backups.cluster, own), Ok(!is_exposed));
        while let Some(url) = search.next_url() {
            if !is_fenced && self.is_barred(view).await? {
                return Ok(false);
            }
            match Box::pin(self.settle_location(view, &url, &mut search, rivals)).await {
                Ok(Settled::Yielded) => return Ok(true),
                settled => outcome = outcome.and_then(|others| Ok(settled? == Settled::Yes && others)),
            }
        }
        outcome
    }

    async fn settle_location(
        &self,
        view: &HubView,
        url: &str,
        search: &mut OtherLocations,
        rivals: &mut Rivals,
    ) -> Result<Settled, OperationError> {
        for _ in 0..ROUNDS_MAX {
            let histories = self.histories(url, &view.name).await?;
            let (catalog, found) = (self.local_catalog().await?, search.find(url, &histories));
            let is_current =
                |it: &HubView| it.id == view.id && it.deleted.is_none() && it.backup == view.backup;
            if !catalog.hubs.iter().any(is_current)
                || awaits_record(view, url, &histories)
                || awaits_fence(&catalog, &view.name, url, &found)
            {
                return Ok(Settled::No);
            }
            let decisions = Vec::from_iter(found.into_iter().map(|it| (it, search.decide(&catalog, it))));
            if let Some((winner, _)) = decisions.iter().find(|it| matches!(it.1, Decision::Superseded(_))) {
                if !is_running(&histories, winner, rivals).await? {
                    return Ok(Settled::No);
                }
                self.note_owner((view.id.0, url), winner, &catalog).await?;
                self.fence(view, winner, &catalog).await?;
                match brings_fence(&histories, winner, &view.backup.url) {
                    None => return Ok(Settled::No),
                    Some(false) => self.point_to_owner(view, url).await?,
                    Some(true) => {}
                }
                return Ok(Settled::Yielded);
            }
            let (mut is_saved, mut settled) = (true, Settled::Yes);
            for (history, decision) in decisions {
                search.follow(history);
                let Decision::Append(record) = decision else { continue };
                // A hub that can never write again must not fence one that can.
                if self.is_barred(view).await? {
                    // A fork may still end in its favour.
                    if !self.is_fenced(view).await? {
                        settled = Settled::No;
                    }
                    continue;
                }
                if history.head().cluster == catalog.backups.cluster
                    && self.is_continued(url, &histories, history).await?
                {
                    return Ok(Settled::No);
                }
                let is_own = record.incarnation == incarnation(view);
                // A hub in the same location would take the record for its own, and release 0.1.0 reads only claims.
                if (url == view.backup.url && !catalog.owns(history))
                    || (history.head().is_derived && !is_own)
                {
                    claim(view, history, &histories, &catalog).await?;
                }
                if is_own && !is_linked(view, &catalog) {
                    is_saved &= self.end_missed_link(url, history).await?;
                }
                let mut history = history.clone();
                history.push(record);
                is_saved = is_saved && history.save(&self.bucket(url)?).await?;
            }
            if is_saved {
                return Ok(settled);
            }
        }
        Err(refuses_records(&view.name))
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
        if let Some(mut history) = stored.of_archive(own).filter(|it| it.is_written_by(own)).cloned() {
            history.push(history.head().detached(url, self.node.time_of_day()));
            if !history.save(&bucket).await? {
                return Err(refuses_records(&view.name));
            }
        }
        Ok(())
    }
}
