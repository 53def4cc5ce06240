//! Brings a hub's history up to date with the catalog, or freezes the hub if the history names a later owner.

use archive::history::{Cause, Decision, Histories, History, LocalCatalog};
use archive::objects::Claim;
use archive::{Error, history};
use engine::catalog::HubView;
use engine::partition::maintenance::{FROZEN_SUPERSEDED, Operation};
use futures_util::future::BoxFuture;
use procedures::OperationError;

use crate::backup::{ObjectStores, awaits_takeover};

/// A round is repeated only if another node has written a record first.
pub(super) const ROUNDS_MAX: usize = 8;

/// What a hub's history says about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::backup) enum Ownership {
    /// The history agrees with the catalog.
    Recorded,
    /// Another hub owns the name.
    Superseded,
    /// Nothing was written: the hub awaits its takeover, or the caller's view of it is stale.
    Undecided,
}

pub(super) fn refuses_records(hub: &str) -> OperationError {
    Error::Unavailable(format!("histories/{hub} does not accept a new record")).into()
}

impl ObjectStores {
    /// Like [`Self::record_ownership`], but cheap if nothing has changed.
    pub(in crate::backup) fn check_ownership<'a>(
        &'a self,
        view: &'a HubView,
        url: &'a str,
    ) -> BoxFuture<'a, Result<Ownership, OperationError>> {
        Box::pin(async move {
            if view.deleted.is_none() {
                let (current, hub) = self.node.current_hub(&view.name).await?;
                if current.id != view.id || awaits_takeover(view, &hub).await? {
                    return Ok(Ownership::Undecided);
                }
            }
            if view.deleted.is_none() && view.backup.url == url {
                let (bucket, own) = (self.bucket(url)?, &view.backup.archive);
                let stored = Histories::load_records(&bucket, &view.name).await?;
                match stored.of_archive(own).filter(|it| !it.is_expired(own)) {
                    Some(history) if history.is_written_by(own) => return Ok(Ownership::Recorded),
                    // Another store may be mounted in this one's place.
                    None if stored.all.is_empty() => Box::pin(self.check_store(url)).await?,
                    Some(_) | None => {}
                }
            }
            self.record_ownership(view, url, None).await
        })
    }

    /// Writes the records that the hub's history at `url` lacks. For a hub that awaits it, this is the takeover.
    ///
    /// `forced` is that of [`LocalCatalog::decide`].
    pub(in crate::backup) fn record_ownership<'a>(
        &'a self,
        view: &'a HubView,
        url: &'a str,
        forced: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Ownership, OperationError>> {
        Box::pin(async move {
            for _ in 0..ROUNDS_MAX {
                if let Some(ownership) = self.try_record(view, url, forced).await? {
                    return Ok(ownership);
                }
            }
            Err(refuses_records(&view.name))
        })
    }

    /// `None` if the history must be read again.
    async fn try_record(
        &self,
        view: &HubView,
        url: &str,
        forced: Option<&str>,
    ) -> Result<Option<Ownership>, OperationError> {
        let histories = self.histories(url, &view.name).await?;
        let catalog = self.local_catalog().await?;
        let removed = HubView { deleted: Some(catalog.now), ..view.clone() };
        let hub = catalog.hubs.iter().find(|it| it.id == view.id).unwrap_or(&removed);
        let is_undeleted = view.deleted.is_some() && hub.deleted.is_none();
        if is_undeleted || (&hub.name, &hub.backup.archive) != (&view.name, &view.backup.archive) {
            return Ok(Some(Ownership::Undecided));
        }
        let (mut history, decision) = self.next_step(hub, (url, &histories), &catalog, forced).await;
        if let (Decision::Append(record) | Decision::Superseded(Some(record)), Some(history)) =
            (&decision, &mut history)
            && catalog.backups.branches.contains(&record.archive)
            && history.founding(&record.archive).is_none()
        {
            let verdict = Box::pin(self.judge_fork(hub, history, record.clone())).await?;
            history.push(verdict);
            history.save(&self.bucket(url)?).await?;
            return Ok(None);
        }
        let (record, is_superseded) = match decision {
            Decision::Current => (None, false),
            Decision::Superseded(record) => (record, true),
            // A hub that can never write again must not fence one that can.
            Decision::Append(record)
                if history.is_some() && !record.cause().is_end() && self.is_barred(hub).await? =>
            {
                let is_new = histories.of_archive(&record.archive).is_none();
                (is_new.then(|| record.followed_by(Cause::Abandoned, catalog.now)), true)
            }
            Decision::Append(record) => (Some(record), false),
        };
        let is_takeover = record.as_ref().is_some_and(|it| it.cause().is_takeover());
        if let Some(history) = &history {
            if is_superseded && !archive::mutants::active("only-claims-fence") {
                self.fence(hub, history, &catalog).await?;
                self.note_owner((hub.id.0, url), history, &catalog).await?;
            }
            if is_takeover && !claim(hub, history, &histories, &catalog).await? {
                return Ok(None);
            }
        }
        match (&mut history, record) {
            (Some(history), Some(record)) => history.push(record),
            (None, Some(record)) => {
                self.note_earlier_owner(url, &histories, &catalog).await?;
                history = Some(History::new(&hub.name, record));
            }
            (_, None) if is_superseded => return Ok(Some(Ownership::Superseded)),
            (_, None) => {}
        }
        let bucket = self.bucket(url)?;
        let is_saved = match &mut history {
            Some(history) => history.save(&bucket).await?,
            None => true,
        };
        if let Some(history) = history.as_mut().filter(|_| is_saved && is_takeover) {
            history.claim = None;
            self.note_owner((hub.id.0, url), history, &catalog).await?;
        }
        // A new owner that is backed up elsewhere detaches in the next round.
        let is_complete = is_saved && (!is_takeover || hub.backup.url == url);
        Ok(is_complete.then_some(if is_superseded { Ownership::Superseded } else { Ownership::Recorded }))
    }

    /// The hub's history in a location, and what it must do there. A hub keeps one history in each.
    async fn next_step(
        &self,
        hub: &HubView,
        (url, histories): (&str, &Histories),
        catalog: &LocalCatalog,
        forced: Option<&str>,
    ) -> (Option<History>, Decision) {
        let history = catalog.history_of(hub, histories);
        let decision = catalog.decide(hub, url, history, forced);
        if let (None, Decision::Append(_)) = (history, &decision)
            && let Some(left) = Box::pin(self.left_history(hub, histories, &catalog.backups.cluster)).await
        {
            return (Some(left.clone()), Decision::Append(catalog.rejoin(hub, left)));
        }
        (history.cloned(), decision)
    }

    /// Whether the hub is fenced, or may still have to give way to a copy.
    pub(super) async fn is_barred(&self, view: &HubView) -> Result<bool, OperationError> {
        let (_, hub) = self.node.current_hub(&view.name).await?;
        let statuses = hub.maintenance_of_all().await?;
        let has_left = |shared: &str| shared != view.backup.archive;
        Ok(statuses.iter().any(|it| it.state.forked_from().is_some_and(has_left))
            || self.is_fenced(view).await?)
    }

    pub(super) async fn is_fenced(&self, view: &HubView) -> Result<bool, OperationError> {
        let (_, hub) = self.node.current_hub(&view.name).await?;
        let statuses = hub.maintenance_of_all().await?;
        Ok(statuses.iter().all(|it| it.state.freezes.iter().any(|reason| reason == FROZEN_SUPERSEDED)))
    }

    pub(super) async fn fence(
        &self,
        view: &HubView,
        history: &History,
        catalog: &LocalCatalog,
    ) -> Result<(), OperationError> {
        // The recovery's new archive will follow the records that its survivors have missed.
        let is_recovering = catalog.recoveries.iter().any(|it| it.hub == view.id.0 && it.is_running());
        if view.deleted.is_some() || (is_recovering && catalog.owns(history)) {
            return Ok(());
        }
        let (current, hub) = self.node.current_hub(&view.name).await?;
        // A partition without a quorum must not keep the others running.
        if (current.id, &current.backup.archive) == (view.id, &view.backup.archive)
            && !self.is_fenced(view).await.unwrap_or(false)
        {
            hub.maintain_all(&Operation::Freeze(FROZEN_SUPERSEDED.to_owned())).await?;
        }
        Ok(())
    }
}

/// Returns `false` if another claim was first. Partition leaders read it, also without a catalog quorum and in release 0.1.0.
pub(super) async fn claim(
    hub: &HubView,
    history: &History,
    histories: &Histories,
    catalog: &LocalCatalog,
) -> Result<bool, Error> {
    let Some((archive, _)) = histories.archives.get(&history.head().archive) else { return Ok(true) };
    let claim = Claim { by: history::incarnation(hub), at: catalog.now.into() };
    Ok(history.claim.is_some() || archive.supersede(&claim).await?.by == claim.by)
}
