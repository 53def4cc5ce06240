//! Writes a pending fence once its store returns.
//!
//! Both clusters may have acted without the store. The hub's history decides between them: an owner that has recorded
//! its departure no longer reads the store, so a promotion that comes later freezes its own hub.
//!
//! A later owner of the hub inherits the fence, and takes the same steps in the name of the cluster that acted.

use std::sync::Arc;
use std::time::Duration;

use archive::Error;
use archive::history::{self, Cause, History, LINK_CLAIMANT};
use archive::link::{LinkStore, Moved, Record, State, Transfer};
use archive::objects::Claim;
use engine::catalog::backup::{LinkRow, LinkStep, PendingFence, SupersededName};
use engine::catalog::{Command, HubView};
use engine::partition::maintenance::{FROZEN_SUPERSEDED, Operation};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, Next};
use procedures::OperationError;
use runtime::observe::codes;

use super::relocation::MOVES_MAX;
use super::{Link, decode_record};
use crate::backup::history::Ownership;
use crate::backup::{BackupService, awaits_takeover};

const RETRY_EVERY: Duration = Duration::from_secs(2);
/// A store that has been away for this long is tried less often.
const LOST_AFTER: Duration = Duration::from_secs(7 * 24 * 60 * 60);
const RETRY_LOST_EVERY: Duration = Duration::from_secs(60);

pub(super) struct FenceJob {
    service: Arc<BackupService>,
    id: u64,
    has_warned: bool,
}

impl FenceJob {
    pub(super) fn new((service, id): (Arc<BackupService>, u64)) -> Self {
        Self { service, id, has_warned: false }
    }
}

impl Job for FenceJob {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let service = &*self.service;
            let fences = service.node.catalog().backups().await?.fences;
            let Some(fence) = fences.iter().find(|it| it.id == self.id) else { return Ok(Next::Done) };
            let attempt = Attempt { service, fence, own: decode_record(&fence.record)? };
            if Box::pin(attempt.awaits_thaw()).await? {
                return Ok(Next::Pause(RETRY_EVERY));
            }
            let outcome = match attempt.own.transfers.last().filter(|_| fence.is_promotion) {
                Some(transfer) => Box::pin(attempt.fence_old_owner(transfer)).await,
                None => Box::pin(attempt.fence_standby()).await,
            };
            match outcome {
                Ok(true) => {
                    let row = LinkRow { hub: fence.hub.clone(), ..LinkRow::default() };
                    service.step_link(&row, LinkStep::Settle(fence.id)).await?;
                    tracing::info!(hub = fence.hub, url = fence.url, "the store of a link has returned");
                }
                // The store may never return, which must not keep the cluster unhealthy.
                Err(why) if !self.has_warned => {
                    self.has_warned = true;
                    let code = &codes::LINK_UNFENCED;
                    tracing::warn!(code = code.id, hub = fence.hub, url = fence.url, %why, "{}", code.title);
                }
                Ok(false) | Err(_) => {}
            }
            let is_lost = service.now().since(fence.since.into()) > LOST_AFTER;
            Ok(Next::Pause(if is_lost { RETRY_LOST_EVERY } else { RETRY_EVERY }))
        })
    }
}

/// One attempt at a fence. Its steps are safe to repeat, and return whether the fence is settled.
struct Attempt<'a> {
    service: &'a BackupService,
    fence: &'a PendingFence,
    /// The record under which this cluster, or an earlier owner, went on without the store.
    own: Record,
}

impl Attempt<'_> {
    /// The hub that has the name now. A restore may have replaced the original.
    async fn view(&self) -> Result<Option<HubView>, OperationError> {
        let hubs = self.service.node.catalog().hubs().await?;
        Ok(hubs.into_iter().find(|it| it.name == self.fence.hub && it.deleted.is_none()))
    }

    /// Whether the fence came with a restore that has not taken the hub over yet.
    async fn awaits_thaw(&self) -> Result<bool, OperationError> {
        let node = &self.service.node;
        let is_restored = self.view().await?.and_then(|it| it.origin).is_some_and(|it| it.supersedes);
        if !is_restored || node.catalog().backups().await?.cluster == self.own.owner.cluster {
            return Ok(false);
        }
        let (view, hub) = node.current_hub(&self.fence.hub).await?;
        awaits_takeover(&view, &hub).await
    }

    /// Remembers the store that names the owner, for the next step that status and restores give.
    async fn note_owner(&self, view: HubView) -> Result<(), OperationError> {
        let (url, known) = (self.fence.url.clone(), &self.own.archive);
        let histories = self.service.stores.histories(&url, &view.name).await?;
        let archive = histories.of_archive(known).map_or(known, |it| &it.head().archive).clone();
        let entry = SupersededName { name: view.name, hub: view.id.0, url, archive };
        self.service.node.catalog().commit_step(Command::SetSuperseded(entry), None).await?;
        Ok(())
    }

    async fn link(&self) -> Result<Option<Link>, OperationError> {
        match self.service.link(&self.fence.hub).await {
            Err(error) if error.code() == &codes::LINK_NOT_FOUND => Ok(None),
            link => link.map(Some),
        }
    }

    /// The store in which the hub continues, and its history there. A later link may have moved it to another cluster.
    async fn continuation(&self) -> Result<Option<(String, History)>, OperationError> {
        let PendingFence { hub, since, .. } = self.fence;
        let (prefix, mut hubs) = (format!("{hub:.44}-retired-"), self.service.node.catalog().hubs().await?);
        hubs.retain(|it| {
            it.deleted
                .map_or(it.name == *hub, |at| it.name.starts_with(&prefix) && at > Timestamp::from(*since))
        });
        let last = hubs.into_iter().max_by_key(|it| it.id.0).map(|it| (it.backup.url, it.backup.archive));
        let found = self
            .link()
            .await?
            .filter(|it| it.view.is_none())
            .map(|it| (it.row.url, it.record.archive))
            .or(last);
        let Some((url, archive)) = found.filter(|(url, _)| !url.is_empty() && *url != self.fence.url) else {
            return Ok(None);
        };
        let history = self.service.stores.histories(&url, hub).await?.of_archive(&archive).cloned();
        Ok(Some((url, history.ok_or_else(|| Error::Missing(format!("archives/{archive}")))?)))
    }

    /// Freezes the hub permanently, wherever it is by now, because another owner was recorded first.
    async fn yield_hub(&self) -> Result<bool, OperationError> {
        let (service, code) = (self.service, &codes::HUB_SUPERSEDED);
        if self.view().await?.is_some() {
            let (view, hub) = Box::pin(service.node.current_hub(&self.fence.hub)).await?;
            hub.maintain_all(&Operation::Freeze(FROZEN_SUPERSEDED.to_owned())).await?;
            Box::pin(self.note_owner(view)).await?;
        } else {
            let rival = &self.own.standby.cluster;
            // If both clusters have had the hub since, only one branch is left.
            let Some((url, history)) = self.continuation().await?.filter(|(_, it)| !it.involves(rival))
            else {
                return Ok(true);
            };
            // That owner is out of reach, so the warning must stay.
            if history.head().cause() == Cause::Detached {
                return Ok(false);
            }
            let (archive, _) = service.stores.bucket(&url)?.open(&history.head().archive).await?;
            archive.supersede(&Claim { by: rival.clone(), at: service.now().into() }).await?;
        }
        tracing::error!(code = code.id, hub = self.fence.hub, url = self.fence.url, "{}", code.title);
        // A link that this hub has started elsewhere would report a healthy owner.
        match self.link().await?.filter(|it| it.record.state() != State::Ended) {
            Some(link) if link.row.offline.is_some() => {
                service.step_link(&link.row, LinkStep::Abandon(())).await?
            }
            Some(link) if link.row.url != self.fence.url => service.end_link(&link).await?,
            Some(_) | None => {}
        }
        Ok(true)
    }

    /// After a forced deletion: re-enters the link, ends it, or yields to the standby.
    async fn fence_standby(&self) -> Result<bool, OperationError> {
        let (PendingFence { hub, url, .. }, stores, me) =
            (self.fence, &self.service.stores, &self.own.owner.cluster);
        let store = stores.link_store_at(url, hub)?;
        let (newest, view) = (store.read_on(self.own.number).await?, self.view().await?);
        if self.link().await?.is_some_and(|it| it.row.url == *url) {
            return Ok(true);
        }
        if newest.owner.cluster != *me {
            return self.yield_to_standby(view.as_ref(), newest.lineage).await;
        }
        if newest.state() != State::Ended {
            // Discovery re-enters the link.
            let is_here =
                view.as_ref().is_some_and(|it| it.backup.url == *url && it.lineage().0 == newest.lineage);
            if is_here || !store.append(&newest.next(State::Ended)).await? {
                return Ok(false);
            }
        }
        let histories = stores.histories(url, hub).await?;
        let Some(mut history) = histories.of_archive(&newest.archive).cloned() else { return Ok(true) };
        // The store was lost during this side's promotion, which has a claim but no history record.
        if newest.founding().is_some()
            && history.head().lineage < newest.lineage
            && !history.is_taken_over_since(&newest.archive)
        {
            let Some(view) = view.filter(|it| it.lineage().0 == newest.lineage) else { return Ok(true) };
            // The second pass detaches a hub that is backed up elsewhere.
            stores.record_ownership(&view, url, None).await?;
            return Ok(stores.record_ownership(&view, url, None).await? != Ownership::Undecided);
        }
        // The ownership watcher covers a hub that is still backed up here.
        if history.owners().rfind(|it| it.cluster == *me).is_none_or(|it| it.cause() == Cause::Detached)
            || view.as_ref().is_some_and(|it| it.backup.url == *url)
            || (view.is_none() && self.continuation().await?.is_none())
        {
            return Ok(true);
        }
        if history.head().cluster != *me || history.claim.is_some() {
            return self.yield_to_standby(view.as_ref(), newest.next_lineage()).await;
        }
        let to = match view {
            Some(view) => view.backup.url,
            None => self.continuation().await?.map(|(url, _)| url).unwrap_or_default(),
        };
        history.push(history.head().detached(&to, self.service.now()));
        Ok(history.save(&stores.bucket(url)?).await?)
    }

    /// Yields, unless this cluster has since taken the hub back from the standby, whose hub has this lineage.
    async fn yield_to_standby(&self, view: Option<&HubView>, lineage: u64) -> Result<bool, OperationError> {
        if let Some(view) = view.filter(|it| it.lineage().0 > lineage)
            && Box::pin(self.succeeds_standby(view)).await?
        {
            return Ok(true);
        }
        self.yield_hub().await
    }

    /// A takeover from this side's own later backup does not count.
    async fn succeeds_standby(&self, view: &HubView) -> Result<bool, OperationError> {
        let (origin, rival) = (view.origin.as_ref(), &self.own.standby.cluster);
        if origin.is_some_and(|it| it.url == self.fence.url || it.taken_url() == self.fence.url)
            || self.continuation().await?.is_some_and(|(_, it)| it.involves(rival))
        {
            return Ok(true);
        }
        let Some(origin) = origin.filter(|it| it.supersedes) else { return Ok(false) };
        let histories = self.service.stores.histories(origin.taken_url(), &view.name).await?;
        Ok(histories.of_archive(origin.taken_archive()).is_some_and(|it| it.involves(rival)))
    }

    /// After a promotion: enters it wherever the old owner looks, which is elsewhere if that has moved the link.
    async fn fence_old_owner(&self, transfer: &Transfer) -> Result<bool, OperationError> {
        let (stores, hub, mut url) = (&self.service.stores, &self.fence.hub, self.fence.url.clone());
        for _ in 0..MOVES_MAX {
            let store = stores.link_store_at(&url, hub)?;
            let newest = store.newest().await?;
            if let Some(entered) = newest.as_ref().filter(|it| it.contains(transfer)) {
                // The link has moved back here, and has brought the transfer along.
                if entered.transfers.iter().any(|it| it.at == transfer.at && !it.url.is_empty()) {
                    return Box::pin(self.claim(&url, Some(entered), transfer)).await.map(|_| true);
                }
                return self.conclude((&store, &url), entered, transfer).await;
            }
            let claimed = Box::pin(self.claim(&url, newest.as_ref(), transfer)).await?;
            if claimed == Some(false) {
                return self.yield_hub().await;
            }
            let newest = newest.ok_or_else(|| store.not_found())?;
            let is_known = claimed.is_some() || url != self.fence.url || newest.archive == transfer.archive;
            let Some(mut next) = newest.fence(&self.own).filter(|_| is_known) else {
                // A new store is in the lost one's place, and a standby has joined there.
                if let Some(link) =
                    self.link().await?.filter(|it| it.row.offline.is_some() && it.row.url == url)
                {
                    self.service.step_link(&link.row, LinkStep::Abandon(())).await?;
                }
                return Ok(claimed.is_some());
            };
            if let (Some(to), Some(first)) = (&newest.moved, newest.continuation(&url)) {
                stores.link_store_at(&to.url, hub)?.append(&first).await?;
                url.clone_from(&to.url);
                continue;
            }
            if self.link().await?.is_none_or(|it| it.row.url != url) {
                next = self.ending(next, transfer).await?;
            }
            return Ok(store.append(&next).await? && self.conclude((&store, &url), &next, transfer).await?);
        }
        Err(Error::Unavailable(format!("the link has moved more than {MOVES_MAX} times")).into())
    }

    /// Enters the promotion in the old owner's history. Returns whether it won; `None` if the store has no such history.
    async fn claim(
        &self,
        url: &str,
        newest: Option<&Record>,
        transfer: &Transfer,
    ) -> Result<Option<bool>, OperationError> {
        let (stores, old) = (&self.service.stores, &self.own.standby.cluster);
        // The second pass sees a record that came in between, and detaches a hub that is backed up elsewhere.
        for _ in 0..2 {
            let histories = stores.histories(url, &self.fence.hub).await?;
            // A new store at this URL may hold what the old owner has done since, and rightly.
            let is_former = |it: &history::Record| {
                it.cluster == *old
                    && it.lineage < self.own.lineage
                    && it.time() < Timestamp::from(transfer.at)
            };
            let of_old = || histories.all.iter().rfind(|it| it.records.iter().any(is_former));
            let Some(history) = histories.of_archive(&transfer.archive).or_else(of_old) else {
                return Ok(None);
            };
            if self.own.is_overtaken(history, newest) {
                return Ok(Some(false));
            }
            // Partition leaders read the claim, also after a forced deletion and in release 0.1.0.
            let claim = Claim { by: LINK_CLAIMANT.to_owned(), at: self.service.now().into() };
            if let Some((archive, _)) = self
                .own
                .predecessor(history)
                .filter(|it| it.lineage < self.own.lineage)
                .and_then(|it| histories.archives.get(&it.archive))
                && archive.supersede(&claim).await?.by != claim.by
            {
                return Ok(Some(false));
            }
            if let Some(view) = self.view().await?.filter(|it| it.lineage().0 == self.own.lineage) {
                stores.record_ownership(&view, url, None).await?;
            }
        }
        Ok(Some(true))
    }

    /// Makes `record` the link's last in its store. It names the place where the link continues, if it does.
    async fn ending(&self, record: Record, transfer: &Transfer) -> Result<Record, OperationError> {
        let link = self.link().await?.filter(|it| it.row.offline.is_none() && it.record.contains(transfer));
        let moved = link.map(|it| Moved { url: it.row.url, number: it.record.number });
        Ok(Record { state: State::Ended.into(), moved, ..record })
    }

    /// Once the store has the promotion, the link either continues there or ends there.
    async fn conclude(
        &self,
        (store, url): (&LinkStore, &str),
        entered: &Record,
        transfer: &Transfer,
    ) -> Result<bool, OperationError> {
        let is_live = entered.state() != State::Ended;
        match self.link().await? {
            // A later failover without another store has a fence of its own.
            Some(link)
                if link.row.offline.is_some()
                    && link.view.as_ref().is_some_and(|it| it.lineage().0 == self.own.lineage) =>
            {
                if is_live {
                    self.service.relocate(&link.row, url, entered).await?;
                } else if link.record.transfers.last().is_some_and(|it| it.resumed_at.is_some()) {
                    self.service.step_link(&link.row, LinkStep::Abandon(())).await?;
                } else {
                    return Ok(false);
                }
                Ok(true)
            }
            Some(link) if link.row.url == url => Ok(true),
            Some(_) | None if entered.owner.cluster != self.own.owner.cluster => self.yield_hub().await,
            Some(_) | None if is_live => {
                Ok(store.append(&self.ending(entered.next(State::Ended), transfer).await?).await?)
            }
            Some(_) | None => Ok(true),
        }
    }
}
