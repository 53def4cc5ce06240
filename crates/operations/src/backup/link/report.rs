//! Describes links and their receipts in the types of the admin API.

use std::sync::Arc;
use std::time::Duration;

use api::{
    HubLink, LinkList, LinkPartition, LinkReceipt, LinkRole, LinkState, SCHEMA, TransferKind, Warning,
};
use archive::link::{Heartbeat, LostRequest, StandbyCut, State, Transfer, UNVERIFIED_DISK};
use archive::show_time;
use engine::catalog::HubView;
use engine::catalog::backup::Transferred;
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, join_all};
use node::Node;
use procedures::OperationError;
use runtime::observe::codes;

use super::stager::{Report, Task, best_copy, best_cut, call_stagers_within};
use super::{Link, LinkRecords, loss, pending_fences};
use crate::admin::warnings::warning;
use crate::backup::ObjectStores;
use crate::backup::report::{millis, progress, recorded};

/// Status matters most while the store is down, so it waits only briefly for it.
const STORE_WAIT: Duration = Duration::from_secs(2);
/// A cluster whose last heartbeat is older has missed one.
const OVERDUE: Duration = Heartbeat::IDLE_EVERY.saturating_add(Duration::from_secs(2));
const REPLACED: &str = "the owner has started a new archive, from which the standby is building a new copy";
const AT_DAMAGE: &str = "Wait for the standby to resynchronise from a new snapshot, which a running owner takes. \
    If the owner is gone, review `outlast link failover HUB --dry-run`.";
const FOREIGN_REPORT: &str =
    "Another copy of this cluster reported the loss. This one may hold requests that are not listed.";
const RECEIPT_WAIT: Duration = Duration::from_secs(20);

/// A standby that distrusts the owner's clock has no time until it has seen a heartbeat arrive.
pub(super) fn known(through: Timestamp) -> Option<Timestamp> {
    Some(through).filter(|at| *at > Timestamp::ZERO)
}

/// Says where an old owner has its state. Only that cluster knows the whole name.
pub(super) fn retired_copy(hub: &str) -> String {
    format!(
        "An old owner that has stepped down keeps its state as a deleted hub; `outlast hub list` there shows it as \
         {hub:.44}-retired-NUMBER."
    )
}

/// The time of a cut, for a sentence.
pub(super) fn show_through(cut: &StandbyCut) -> String {
    known(cut.complete_through()).map_or_else(|| "an unknown time".to_owned(), show_time)
}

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

fn note(link: &Link, transfer: &Transfer) -> Option<String> {
    let hub = &link.row.hub;
    // A cluster retires its hub before its report enters the record, so this report is another copy's.
    let is_foreign = transfer.is_failover()
        && transfer.lost.is_some()
        && link.view.as_ref().is_some_and(|it| it.lineage().0 == transfer.from_lineage);
    match transfer.caveat() {
        "" | UNVERIFIED_DISK if is_foreign => Some(FOREIGN_REPORT.to_owned()),
        "" => None,
        UNVERIFIED_DISK => Some(format!(
            "{UNVERIFIED_DISK} The receipt is exact through {}; later writes that it does not list are unknown. If no \
             node was restored from a copy or snapshot, run `outlast link receipt {hub} {} --attest-latest-disk`.",
            show_through(&transfer.cut),
            transfer.id
        )),
        other => Some(other.to_owned()),
    }
}

fn summary(link: &Link, transfer: &Transfer) -> LinkReceipt {
    let note = note(link, transfer);
    let complete = transfer.lost.is_some() && note.is_none();
    let pause = transfer.resumed_at.zip(transfer.frozen_at);
    LinkReceipt {
        schema: SCHEMA,
        id: transfer.id,
        hub: link.row.hub.clone(),
        kind: if transfer.is_failover() { TransferKind::Failover } else { TransferKind::Switchover },
        from: transfer.from.clone(),
        to: transfer.to.clone(),
        by: transfer.by.clone(),
        at: show_time(transfer.at.into()),
        pause_ms: pause.map(|(resumed, frozen)| millis(Timestamp::from(resumed).since(frozen.into()))),
        complete_through: known(transfer.cut.complete_through())
            .filter(|_| transfer.is_failover())
            .map(show_time),
        complete,
        scope: complete.then(|| api::DISK_ASSUMPTION.to_owned()),
        lost: transfer.reported(),
        attested_by: Some(transfer.attested_by.clone()).filter(|by| !by.is_empty() && note.is_none()),
        note,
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
        State::Ended if link.record.moved.is_some() => LinkState::Syncing,
        State::Ended => LinkState::Deleting,
        State::Active if is_promoting => LinkState::Promoting,
        State::Active if is_current => LinkState::Ready,
        State::Active => LinkState::Syncing,
    }
}

/// What an operator has yet to do after a failover without the store.
fn unfinished_takeover(link: &Link, standby_seen: Option<Timestamp>) -> Option<Warning> {
    let (hub, url) = (&link.view.as_ref().filter(|_| link.row.problem.is_empty())?.name, &link.row.url);
    if link.row.offline.is_some() {
        let why = format!(
            "the hub has no backup and no standby, and its old owner is not fenced, until {url} returns"
        );
        return Some(warning(&codes::LINK_UNFENCED, why));
    }
    let why = format!(
        "no standby is seen; run `outlast link create {hub} --from {}` on another cluster",
        api::shell_word(url)
    );
    (link.record.lacks_standby() && standby_seen.is_none()).then(|| warning(&codes::LINK_DEGRADED, why))
}

/// A forked copy does not become the standby by itself, because the other copy may be that under the same name.
pub(super) fn blocked_step_down(link: &Link) -> Option<Warning> {
    let (hub, url) = (&link.row.hub, api::shell_word(&link.row.url));
    let why = "this cluster cannot step down, because another copy of it has written to the hub's archive";
    (link.is_superseded() && link.row.problem.starts_with(codes::BACKUP_FORKED.id)).then(|| Warning {
        next: format!(
            "Save this copy's writes with the --as command that `outlast backup status {hub}` prints. To make it the \
             standby, stop the other copy permanently, then run `outlast link delete {hub} --yes`, \
             `outlast hub delete {hub} --yes`, `outlast hub remove {hub} --confirm {hub}` and \
             `outlast link create {hub} --from {url}` here."
        ),
        ..warning(&codes::BACKUP_FORKED, why.to_owned())
    })
}

/// Puts a backup error in the terms of a link.
fn advise(problem: Warning, state: State, is_gate_closed: bool) -> Warning {
    match state {
        State::Active if is_gate_closed => warning(
            &codes::LINK_UNCONFIRMED,
            format!("this node does not serve the task hub: {}", problem.detail),
        ),
        State::Active if problem.code == codes::BACKUP_DAMAGED.id => {
            Warning { next: AT_DAMAGE.to_owned(), ..problem }
        }
        _ => problem,
    }
}

/// What is known of the standby's tables.
#[derive(Default)]
struct StandbyView {
    /// They have every write up to this time.
    through: Option<Timestamp>,
    /// Their log indexes; empty unless they are of the record's archive.
    indexes: Vec<u64>,
    is_following: bool,
    problem: Option<Warning>,
    download: Option<Transferred>,
    /// The time of the standby's last heartbeat.
    seen: Option<Timestamp>,
}

/// Reports the state of links, and their receipts.
#[derive(Debug, Clone)]
pub struct LinkReporter {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) links: LinkRecords,
}

impl LinkReporter {
    /// Every link and pending fence of this cluster.
    pub fn list_links(&self) -> BoxFuture<'_, Result<LinkList, OperationError>> {
        self.links_within(STORE_WAIT)
    }

    /// The same, without what the store and the standby's nodes do not answer within `wait`.
    pub fn links_within(&self, wait: Duration) -> BoxFuture<'_, Result<LinkList, OperationError>> {
        Box::pin(async move {
            let backups = self.node.catalog().backups().await?;
            let is_idle = backups.links.is_empty() && backups.fences.is_empty();
            let hubs = if is_idle { Vec::new() } else { self.node.catalog().hubs().await? };
            let links: Vec<Link> =
                backups.links.iter().map(|row| Link::new(row, &backups, &hubs)).collect::<Result<_, _>>()?;
            let described: Vec<_> = links.iter().map(|link| self.describe_within(link, wait)).collect();
            let warnings = pending_fences::warnings(&backups.fences, &hubs);
            Ok(LinkList { schema: SCHEMA, links: join_all(described).await, warnings })
        })
    }

    /// A link's state, and what a failover would lose now.
    pub fn show_link<'a>(&'a self, hub: &'a str) -> BoxFuture<'a, Result<HubLink, OperationError>> {
        Box::pin(async move { Ok(Box::pin(self.describe_link(&self.links.link(hub).await?)).await) })
    }

    /// Whether a linked hub has a standby that has not reported these log indexes, one for each partition.
    pub(in crate::backup) async fn standby_lacks(
        &self,
        view: &HubView,
        indexes: &[u64],
    ) -> Result<bool, OperationError> {
        let link = self.links.link(&view.name).await?;
        let standby = self.standby_view(&link, STORE_WAIT).await;
        let has_them = link.record.archive == view.backup.archive
            && indexes.iter().enumerate().all(|(at, index)| standby.indexes.get(at) >= Some(index));
        Ok(!has_them && (standby.seen.is_some() || !link.record.lacks_standby()))
    }

    /// On the standby by asking its nodes, and on the owner by the standby's heartbeat.
    async fn standby_view(&self, link: &Link, wait: Duration) -> StandbyView {
        let Link { row, record, .. } = link;
        if link.view.is_some() {
            let beat = self.links.heartbeat_within(link, &record.standby.cluster, wait).await;
            let seen = beat.as_ref().map(|it| it.at.into());
            let beat = beat.filter(|it| it.archive == record.archive && record.founding().is_none());
            let Heartbeat { through, indexes, problem, .. } = beat.unwrap_or_default();
            let problem = recorded(&problem)
                .map(|it| Warning { detail: format!("on the standby: {}", it.detail), ..it });
            let (is_following, through) = (through.is_some(), through.map(Into::into));
            return StandbyView { through, indexes, is_following, problem, download: None, seen };
        }
        let reports = call_stagers_within(&self.node, row, record, Task::Status(()), wait).await;
        let (cut, mut errors) = (best_cut(&reports), reports.values().filter_map(|it| recorded(&it.error)));
        let held = cut.clone().or_else(|| Some(best_copy(&reports)?.1));
        // The copy of an idle hub stays current without the key, but could not follow the writes of a switchover.
        let keyless = self.stores.check_encryption(&self.node.catalog().cached()).err();
        let keyless = keyless.map(|why| warning(&codes::BACKUP_KEY, why.to_string()));
        StandbyView {
            through: held.map(|cut| cut.complete_through()),
            indexes: cut.map(|cut| cut.indexes).unwrap_or_default(),
            is_following: keyless.is_none() && reports.values().any(Report::is_following),
            problem: keyless.or_else(|| errors.find(|it| it.code != codes::NO_RESTORE_POINT.id)),
            download: reports.values().map(|report| report.transferred).find(|it| it.total > 0),
            seen: None,
        }
    }

    pub(super) async fn describe_link(&self, link: &Link) -> HubLink {
        self.describe_within(link, STORE_WAIT).await
    }

    async fn describe_within(&self, link: &Link, wait: Duration) -> HubLink {
        let Link { row, record, .. } = link;
        let (owner, standby) = tokio::join!(biased;
            self.links.heartbeat_within(link, &record.owner.cluster, wait),
            self.standby_view(link, wait)
        );
        let StandbyView { mut through, indexes, is_following, problem, download, seen } = standby;
        let (now, limit) = (self.node.time().time_of_day(), self.node.config().link.lag_warning);
        let peer_seen = if link.is_owner() { seen } else { owner.as_ref().map(|it| it.at.into()) };
        // The record names a new archive only once that is restorable.
        let written =
            link.view.as_ref().map(|it| &it.backup.archive).or(owner.as_ref().map(|it| &it.archive));
        let is_replaced =
            through.is_some() && (indexes.is_empty() || written.is_some_and(|it| *it != record.archive));
        let owner = owner.filter(|it| it.archive == record.archive && !indexes.is_empty());
        if let Some(owner) = owner
            .as_ref()
            .filter(|it| Timestamp::from(it.at) <= now && seen.is_some_and(|at| now.since(at) <= OVERDUE))
        {
            through =
                through.max(indexes.iter().enumerate().map(|(at, index)| owner.confirms(at, *index)).min());
        }
        let through = through.and_then(known);
        let (lag, problem) = (through.map(|at| now.since(at)), recorded(&row.problem).or(problem));
        let hub = link
            .view
            .as_ref()
            .filter(|_| link.is_owner())
            .and_then(|it| self.node.hub_registry().by_id(it.id));
        let is_closed = hub.is_some_and(|hub| !hub.gate().is_open());
        let is_blocked = is_closed || row.problem.starts_with(codes::BACKUP_STORE_UNAVAILABLE.id);
        let is_following = is_following && !is_blocked && seen.is_none_or(|at| now.since(at) <= OVERDUE);
        let problem = problem.map(|it| advise(it, record.state(), is_closed));
        let behind = owner.map(|owner| {
            owner.indexes.iter().zip(&indexes).map(|(has, held)| has.saturating_sub(*held)).sum::<u64>()
        });
        let last_contact = peer_seen
            .max(record.transfers.last().map(|transfer| transfer.at.into()))
            .max(record.moved_at.map(Into::into));
        let silent = last_contact.filter(|at| now.since(*at) > limit.max(OVERDUE));
        let silent =
            silent.map(|at| format!("the other cluster has sent no heartbeat since {}", show_time(at)));
        let late =
            lag.filter(|lag| *lag > limit).map(|lag| format!("the standby is {}s behind", lag.as_secs()));
        let state = state(link, is_following && !is_replaced && lag.is_some_and(|lag| lag <= limit));
        let replaced = (is_replaced && state == LinkState::Syncing).then(|| REPLACED.to_owned());
        HubLink {
            schema: SCHEMA,
            hub: row.hub.clone(),
            url: row.url.clone(),
            role: if link.is_owner() { LinkRole::Owner } else { LinkRole::Standby },
            state,
            record: record.number,
            owner_address: record.owner.address.clone(),
            standby_address: record.standby.address.clone(),
            lease_ms: Some(record.lease_ms).filter(|lease| *lease > 0),
            complete_through: through.map(show_time),
            lag_ms: lag.map(millis),
            entries_behind: behind,
            peer_seen_at: peer_seen.map(show_time),
            progress: download.map(|transferred| progress(transferred, Duration::ZERO)),
            problem: unfinished_takeover(link, seen)
                .or(blocked_step_down(link))
                .or(problem)
                .or(silent.or(replaced).or(late).map(|cause| warning(&codes::LINK_DEGRADED, cause))),
            warnings: pending_fences::warnings(&link.fences, link.view.as_slice()),
            aborted: Some(record.request.aborted.clone()).filter(|why| !why.is_empty()),
            receipts: record.transfers.iter().map(|transfer| summary(link, transfer)).collect(),
        }
    }

    /// A receipt with its lost requests. Until the old owner reports them, it lists those that the archive has.
    pub fn link_receipt<'a>(
        &'a self,
        hub: &'a str,
        id: u64,
    ) -> BoxFuture<'a, Result<LinkReceipt, OperationError>> {
        Box::pin(async move {
            let link = self.links.link(hub).await?;
            let Some(transfer) = link.record.transfers.iter().find(|transfer| transfer.id == id) else {
                let why = format!("the link of task hub {hub:?} has no receipt {id}");
                return Err(OperationError::Coded(&codes::LINK_NOT_FOUND, why));
            };
            let mut receipt =
                LinkReceipt { partitions: partitions(&transfer.cut), ..summary(&link, transfer) };
            let url = transfer.location(&link.row.url);
            let retired = retired_copy(hub);
            let requests = match transfer.reported() {
                Some(0) => Vec::new(),
                Some(_) => {
                    let loss = self.stores.link_store_at(url, hub)?.loss(id).await?;
                    loss.ok_or_else(|| archive::Error::Missing(format!("links/{hub}/losses/{id:020}")))?
                        .requests
                }
                None if link.fences.iter().any(|it| it.url == url && it.register.is_none()) => {
                    receipt.note = Some(format!("The loss is unknown without the old store. {retired}"));
                    Vec::new()
                }
                None => {
                    receipt.note = Some(format!(
                        "The old owner has not returned or could not report, so more requests may be lost. {retired}"
                    ));
                    let list = async {
                        let (archive, _) =
                            self.stores.bucket(url).ok()?.open(&transfer.archive).await.ok()?;
                        loss::archived_beyond(&archive, transfer).await.ok()
                    };
                    tokio::time::timeout(RECEIPT_WAIT, Box::pin(list))
                        .await
                        .ok()
                        .flatten()
                        .unwrap_or_default()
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
