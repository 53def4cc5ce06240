//! Brings a link's records up to date once its store returns, after a failover or a deletion without it.
//!
//! The hub's register has decided by then which cluster owns the hub. These records only make the other one step down,
//! or leave the link. A later owner of the hub inherits the fence, and takes the same steps.

use std::sync::Arc;

use archive::history::LINK_CLAIMANT;
use archive::link::{LinkStore, Moved, Record, State, Transfer};
use archive::objects::Claim;
use engine::catalog::backup::{LinkStep, PendingFence, RegisterHead, Token};
use node::Node;
use procedures::OperationError;

use super::{Link, LinkRecords, decode_record};
use crate::backup::ObjectStores;
use crate::backup::history::Registers;

/// Writes the pending fences of links.
#[derive(Debug, Clone)]
pub(in crate::backup) struct FenceWriter {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) links: LinkRecords,
    pub(super) registers: Registers,
}

impl FenceWriter {
    /// One attempt at a link's fence, whose store has all of the register's records. It is safe to repeat.
    pub(in crate::backup) async fn write_link_fence(
        &self,
        fence: &PendingFence,
    ) -> Result<(), OperationError> {
        let link = match self.links.link(&fence.hub).await {
            Err(error) if error.code() == &runtime::observe::codes::LINK_NOT_FOUND => None,
            link => Some(link?),
        };
        let store = self.stores.link_store_at(&fence.url, &fence.hub)?;
        let attempt = Attempt { writer: self, fence, own: decode_record(&fence.record)?, link, store };
        let is_settled = match attempt.own.transfers.last().filter(|_| fence.is_promotion) {
            Some(transfer) => Box::pin(attempt.enter_promotion(transfer)).await?,
            None => Box::pin(attempt.end_link()).await?,
        };
        if is_settled {
            self.registers.settle_fence(&fence.hub, fence.id).await?;
            tracing::info!(hub = fence.hub, url = fence.url, "the store of a link has returned");
        }
        Ok(())
    }
}

/// Its steps return whether the fence is settled.
struct Attempt<'a> {
    writer: &'a FenceWriter,
    fence: &'a PendingFence,
    /// The record under which this cluster, or an earlier owner, went on without the store.
    own: Record,
    link: Option<Link>,
    store: LinkStore,
}

impl Attempt<'_> {
    /// Whether the register's head is of the cluster that acted. If not, the hub freezes and leaves its link.
    ///
    /// `None` if the store has no register with the link's archive.
    async fn has_won(&self) -> Result<Option<bool>, OperationError> {
        let (PendingFence { hub, url, is_promotion, .. }, registers) = (self.fence, &self.writer.registers);
        let histories = self.writer.stores.histories(url, hub).await?;
        let Some(history) = histories.of_archive(&self.own.archive) else { return Ok(None) };
        let claim = is_promotion.then(|| Claim { by: LINK_CLAIMANT.to_owned(), at: self.fence.since });
        let token = history.token(claim.as_ref());
        let mut has_won = history.head().cluster == self.own.owner.cluster && !token.is_revoked;
        // Cluster version 6 has stored no record for a promotion, so the claim stands for it.
        if let (Some(claim), Some((archive, _))) = (&claim, histories.archives.get(&self.own.archive))
            && token == Token::writing(&archive.id)
        {
            has_won = archive.supersede(claim).await?.by == claim.by;
        }
        if !has_won {
            registers
                .give_up(&registers.state(hub).await?, &RegisterHead::writing(url, &self.own.archive))
                .await?;
            // A link that this hub has started elsewhere would report a healthy owner.
            match self.link.as_ref().filter(|it| it.view.is_some() && it.record.state() != State::Ended) {
                Some(link) if link.row.offline.is_some() => self.abandon(link).await?,
                Some(link) if link.row.url != *url => self.writer.links.end_link(link).await?,
                Some(_) | None => {}
            }
        }
        Ok(Some(has_won))
    }

    async fn abandon(&self, link: &Link) -> Result<(), OperationError> {
        self.writer.links.step_link(&link.row, LinkStep::Abandon(())).await
    }

    /// After a forced deletion: ends the link, unless discovery re-enters it or the standby has taken over.
    async fn end_link(&self) -> Result<bool, OperationError> {
        let (PendingFence { hub, url, .. }, newest) =
            (self.fence, self.store.read_on(self.own.number).await?);
        if self.link.as_ref().is_some_and(|it| it.row.url == *url)
            || self.has_won().await? == Some(false)
            || newest.state() == State::Ended
        {
            return Ok(true);
        }
        let hubs = self.writer.node.catalog().hubs().await?;
        let is_here = hubs.iter().any(|it| {
            it.name == *hub
                && it.deleted.is_none()
                && it.backup.url == *url
                && it.lineage().0 == self.own.lineage
        });
        Ok(!is_here && self.store.append(&newest.next(State::Ended)).await?)
    }

    /// After a promotion: enters it in the link's records. The link then continues in this store, or ends there.
    async fn enter_promotion(&self, transfer: &Transfer) -> Result<bool, OperationError> {
        let (has_won, url) = (self.has_won().await?, &self.fence.url);
        if has_won == Some(false) {
            return Ok(true);
        }
        let mut entered = self.store.newest().await?.ok_or_else(|| self.store.not_found())?;
        // A later failover without another store has a fence of its own.
        let offline = self.link.as_ref().filter(|it| it.row.offline.is_some() && it.row.url == *url);
        let is_here = self.link.as_ref().is_some_and(|it| it.row.url == *url);
        if !entered.contains(transfer) {
            let Some(next) = entered.fence(&self.own).filter(|_| has_won.is_some()) else {
                // A new store is in the lost one's place, and a standby has joined there.
                if let Some(link) = offline {
                    self.abandon(link).await?;
                }
                return Ok(has_won.is_some());
            };
            entered = if is_here { next } else { self.ending(next, transfer) };
            if !self.store.append(&entered).await? {
                return Ok(false);
            }
        }
        let is_live = entered.state() != State::Ended;
        match offline {
            Some(link) if is_live => self.writer.links.relocate(&link.row, url, &entered).await?,
            Some(link) if link.record.transfers.last().is_some_and(|it| it.resumed_at.is_some()) => {
                self.abandon(link).await?;
            }
            Some(_) => return Ok(false),
            None if is_live && !is_here => {
                return Ok(self.store.append(&self.ending(entered.next(State::Ended), transfer)).await?);
            }
            None => {}
        }
        Ok(true)
    }

    /// Makes `record` the link's last in this store. It names the place where the link continues, if it does.
    fn ending(&self, record: Record, transfer: &Transfer) -> Record {
        let link = self.link.as_ref().filter(|it| it.row.offline.is_none() && it.record.contains(transfer));
        let moved = link.map(|it| Moved { url: it.row.url.clone(), number: it.record.number });
        Record { state: State::Ended.into(), moved, ..record }
    }
}
