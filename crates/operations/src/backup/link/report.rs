//! Describes links and their receipts in the types of the admin API.

use std::time::Duration;

use api::{HubLink, LinkPartition, LinkReceipt, LinkRole, LinkState, SCHEMA, TransferKind};
use archive::link::{Heartbeat, LostRequest, StandbyCut, State, Transfer};
use archive::show_time;
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, join_all};
use procedures::OperationError;
use runtime::observe::codes;

use super::stager::{Task, best_cut};
use super::{Link, loss};
use crate::backup::BackupService;
use crate::backup::report::{millis, progress, recorded, warning};

/// Status matters most while the store is down, so it waits only briefly for it.
const STORE_WAIT: Duration = Duration::from_secs(2);
const RECEIPT_WAIT: Duration = Duration::from_secs(20);

pub(super) fn partitions(cut: &StandbyCut) -> Vec<LinkPartition> {
    let points = (0..).zip(&cut.indexes).zip(&cut.through);
    points
        .map(|((partition, index), at)| LinkPartition {
            partition,
            index: *index,
            complete_through: show_time((*at).into()),
        })
        .collect()
}

fn summary(hub: &str, transfer: &Transfer) -> LinkReceipt {
    let pause = transfer.resumed_at.zip(transfer.frozen_at);
    LinkReceipt {
        schema: SCHEMA,
        id: transfer.id,
        hub: hub.to_owned(),
        kind: if transfer.is_failover() { TransferKind::Failover } else { TransferKind::Switchover },
        from: transfer.from.clone(),
        to: transfer.to.clone(),
        by: transfer.by.clone(),
        at: show_time(transfer.at.into()),
        pause_ms: pause.map(|(resumed, frozen)| millis(Timestamp::from(resumed).since(frozen.into()))),
        complete_through: transfer.is_failover().then(|| show_time(transfer.cut.complete_through())),
        complete: transfer.lost.is_some() && transfer.note.is_empty(),
        lost: transfer.lost,
        note: Some(transfer.note.clone()).filter(|note| !note.is_empty()),
        partitions: Vec::new(),
        lost_requests: Vec::new(),
    }
}

fn state(link: &Link, is_current: bool) -> LinkState {
    let is_promoting = link.record.transfers.last().is_some_and(|transfer| transfer.resumed_at.is_none());
    match link.record.state() {
        _ if link.is_superseded() => LinkState::SteppingDown,
        State::Joining => LinkState::Joining,
        State::Requested | State::Frozen => LinkState::SwitchingOver,
        State::FailingOver => LinkState::FailingOver,
        State::Ended => LinkState::Deleting,
        State::Active if is_promoting => LinkState::Promoting,
        State::Active if is_current => LinkState::Ready,
        State::Active => LinkState::Syncing,
    }
}

impl BackupService {
    /// Every link of this cluster.
    pub fn list_links(&self) -> BoxFuture<'_, Result<Vec<HubLink>, OperationError>> {
        Box::pin(async move {
            let rows = self.node.catalog().backups().await?.links;
            let described: Vec<_> = rows.iter().map(|row| Box::pin(self.show_link(&row.hub))).collect();
            let mut links = join_all(described).await;
            links.retain(|link| !link.as_ref().is_err_and(|error| error.code() == &codes::LINK_NOT_FOUND));
            links.into_iter().collect()
        })
    }

    /// A link's state, and what a failover would lose now.
    pub fn show_link<'a>(&'a self, hub: &'a str) -> BoxFuture<'a, Result<HubLink, OperationError>> {
        Box::pin(async move { Ok(Box::pin(self.describe_link(&self.link(hub).await?)).await) })
    }

    pub(super) async fn link_heartbeat(&self, link: &Link, cluster: &str) -> Option<Heartbeat> {
        let store = self.link_store(&link.row).ok()?;
        tokio::time::timeout(STORE_WAIT, store.heartbeat(cluster)).await.ok()?.ok()?
    }

    pub(super) async fn describe_link(&self, link: &Link) -> HubLink {
        let Link { row, record, .. } = link;
        let (owner, standby) = tokio::join!(biased;
            self.link_heartbeat(link, &record.owner.cluster),
            self.link_heartbeat(link, &record.standby.cluster)
        );
        let peer_seen =
            if link.is_owner() { &standby } else { &owner }.as_ref().map(|it| Timestamp::from(it.at));
        let standby = standby.filter(|it| it.archive == record.archive && record.founding().is_none());
        let mut held = standby.and_then(|it| Some((Timestamp::from(it.through?), it.indexes)));
        let (mut download, mut problem) = (None, recorded(&row.problem));
        if link.view.is_none() {
            let reports = self.call_stagers(row, record, Task::Status(())).await;
            held = best_cut(&reports).map(|cut| (cut.complete_through(), cut.indexes));
            download = reports.values().map(|report| report.transferred).find(|it| it.total > 0);
            let mut errors = reports.values().filter_map(|report| recorded(&report.error));
            problem = problem.or(errors.find(|it| it.code != codes::NO_RESTORE_POINT.id));
        }
        let (now, limit) = (self.now(), self.node.config().link.lag_warning);
        let lag = held.as_ref().map(|(through, _)| now.since(*through));
        let behind =
            owner.filter(|it| it.archive == record.archive).zip(held.as_ref()).map(|(owner, (_, held))| {
                owner.indexes.iter().zip(held).map(|(has, held)| has.saturating_sub(*held)).sum::<u64>()
            });
        let last_contact = peer_seen.max(record.transfers.last().map(|transfer| transfer.at.into()));
        let silent = last_contact.filter(|at| now.since(*at) > limit);
        let silent =
            silent.map(|at| format!("the other cluster has sent no heartbeat since {}", show_time(at)));
        let late =
            lag.filter(|lag| *lag > limit).map(|lag| format!("the standby is {}s behind", lag.as_secs()));
        HubLink {
            schema: SCHEMA,
            hub: row.hub.clone(),
            url: row.url.clone(),
            role: if link.is_owner() { LinkRole::Owner } else { LinkRole::Standby },
            state: state(link, lag.is_some_and(|lag| lag <= limit)),
            record: record.number,
            owner_address: record.owner.address.clone(),
            standby_address: record.standby.address.clone(),
            lease_ms: Some(record.lease_ms).filter(|lease| *lease > 0),
            complete_through: held.map(|(through, _)| show_time(through)),
            lag_ms: lag.map(millis),
            entries_behind: behind,
            peer_seen_at: peer_seen.map(show_time),
            progress: download.map(|transferred| progress(transferred, Duration::ZERO)),
            problem: problem.or(silent.or(late).map(|cause| warning(&codes::LINK_DEGRADED, cause))),
            aborted: Some(record.request.aborted.clone()).filter(|why| !why.is_empty()),
            receipts: record.transfers.iter().map(|transfer| summary(&row.hub, transfer)).collect(),
        }
    }

    /// A receipt with its lost requests. Until the old owner reports them, it lists those that the archive has.
    pub fn link_receipt<'a>(
        &'a self,
        hub: &'a str,
        id: u64,
    ) -> BoxFuture<'a, Result<LinkReceipt, OperationError>> {
        Box::pin(async move {
            let link = self.link(hub).await?;
            let Some(transfer) = link.record.transfers.iter().find(|transfer| transfer.id == id) else {
                let why = format!("the link of task hub {hub:?} has no receipt {id}");
                return Err(OperationError::Coded(&codes::LINK_NOT_FOUND, why));
            };
            let mut receipt = LinkReceipt { partitions: partitions(&transfer.cut), ..summary(hub, transfer) };
            let requests = match transfer.lost {
                Some(0) => Vec::new(),
                Some(_) => {
                    let loss = self.link_store(&link.row)?.loss(id).await?;
                    loss.ok_or_else(|| archive::Error::Missing(format!("links/{hub}/losses/{id:020}")))?
                        .requests
                }
                None => {
                    receipt.note =
                        Some("The old owner has not returned, so more requests may be lost.".to_owned());
                    let (archive, _) = self.stores.bucket(&link.row.url)?.open(&transfer.archive).await?;
                    let listed = tokio::time::timeout(
                        RECEIPT_WAIT,
                        Box::pin(loss::archived_beyond(&archive, transfer)),
                    );
                    listed.await.ok().and_then(Result::ok).unwrap_or_default()
                }
            };
            let convert = |LostRequest { position, at, kind, id, name }| api::LostRequest {
                position,
                at,
                kind,
                id,
                name,
            };
            receipt.lost_requests = requests.into_iter().map(convert).collect();
            Ok(receipt)
        })
    }
}
