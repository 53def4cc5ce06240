//! Lists the client requests that a failover left behind.

use std::sync::Arc;
use std::time::Duration;

use archive::link::{Heartbeat, Loss, LostRequest, Transfer};
use archive::stage::Entries;
use archive::stage::standby::cut_point;
use archive::{Archive, Error, Meter, Timeline};
use engine::catalog::HubView;
use engine::catalog::backup::CutPoint;
use engine::partition::maintenance::Barrier;
use engine::time::Timestamp;
use futures_util::future::try_join_all;
use node::{Hub, Node};
use procedures::OperationError;
use prost::Message;
use runtime::observe::codes;

use super::host::refuse_fork;
use super::queues::queued_writes;
use super::relocation::MOVES_MAX;
use super::report::retired_copy;
use super::{LinkRecords, refused, with_remedy};
use crate::backup::flush::archive_barrier;
use crate::backup::replay::{client_request, for_each_applied};
use crate::backup::{ObjectStores, Scratch};

/// The size of a loss report, which is one object. That is about a million requests.
const LISTED_BYTES_MAX: usize = 96 << 20;
/// Entries per partition that a preliminary receipt reads.
const PRELIMINARY_ENTRIES_MAX: u64 = 10_000;
/// A heartbeat names no command that is this much newer than itself.
const HEARTBEAT_SPAN: Duration = Duration::from_secs(60);
const OLD_DISK: &str =
    "The old owner lacks writes that its last heartbeat reported, so it runs on an old disk. ";

/// The cut of a transfer, with the snapshots that lead to it.
pub(super) async fn cut_points(archive: &Archive, transfer: &Transfer) -> Result<Vec<CutPoint>, Error> {
    let points: Vec<_> = (0..)
        .zip(&transfer.cut.indexes)
        .map(|(partition, index)| cut_point(archive, partition, *index))
        .collect();
    try_join_all(points).await
}

fn sort_by_time(requests: &mut [LostRequest]) {
    requests.sort_by_cached_key(|request| request.at.parse::<jiff::Timestamp>().ok());
}

/// The archived requests beyond the cut. They are not applied, so some may have been refused.
pub(super) async fn archived_beyond(
    archive: &Archive,
    transfer: &Transfer,
) -> Result<Vec<LostRequest>, Error> {
    let (ends, meter, mut requests) =
        (Timeline::load(archive).await?.ends().await?, Meter::default(), Vec::new());
    for ((partition, kept), end) in (0..).zip(transfer.cut.indexes.clone()).zip(ends) {
        let range = (kept, end.min(kept.saturating_add(PRELIMINARY_ENTRIES_MAX)));
        let mut entries = Entries::open(archive, partition, range, &meter).await?;
        while let Some((id, entry)) = entries.next_entry().await? {
            requests.extend(
                entry.and_then(|it| client_request((partition, id.index), it.at.into(), &it.command?)),
            );
        }
    }
    sort_by_time(&mut requests);
    Ok(requests)
}

/// Lists on an old owner what a failover has lost.
#[derive(Debug, Clone)]
pub(super) struct LossLister {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    /// When this process started.
    pub(super) started: Timestamp,
}

impl LossLister {
    /// Runs on the old owner, whose hub is frozen. It fails only if a later attempt may succeed.
    pub(super) async fn list_loss(
        &self,
        view: &HubView,
        hub: &Hub,
        transfer: &Transfer,
    ) -> Result<Loss, OperationError> {
        let store = self.stores.link_store_at(&view.backup.url, &view.name)?;
        let queued = queued_writes(&self.node, view.id, u64::MAX).await?;
        let cluster = self.node.catalog().backups().await?.cluster;
        let beat = store.heartbeat(&cluster).await?;
        let mut loss = if view.backup.archive == transfer.archive {
            match Box::pin(archive_barrier(view, hub, Barrier::default())).await {
                Ok(ends) => {
                    let is_stale =
                        Box::pin(self.lacks_reported_commands(view, transfer, beat, &ends)).await?;
                    let mut loss =
                        Box::pin(self.applied_beyond(self.stores.archive_of(view)?, transfer, ends)).await?;
                    loss.note.extend(is_stale.then_some(OLD_DISK));
                    loss
                }
                Err(why) if [&codes::BACKUP_FORKED, &codes::RESTORE_REFUSED].contains(&why.code()) => {
                    Loss { note: format!("The old owner cannot archive its log: {why}. "), ..Loss::default() }
                }
                Err(why) => return Err(why),
            }
        } else {
            let note = "The old owner had started a new archive, and none of its writes are listed. ";
            Loss { note: note.to_owned(), ..Loss::default() }
        };
        if !loss.note.is_empty() {
            // The copy that has written the archive may still report.
            refuse_fork(&hub.maintenance_of_all().await?)?;
            loss.note += &format!("{} Undelete it to read it. ", retired_copy(&view.name));
        }
        if !queued.unchecked.is_empty() {
            loss.note += &format!(
                "The write queues of {} could not be read; run `outlast node queued list` there. ",
                queued.unchecked.join(", ")
            );
        }
        loss.requests.extend(queued.requests);
        sort_by_time(&mut loss.requests);
        Ok(Loss { note: loss.note.trim_end().to_owned(), is_disk_checked: true, ..loss })
    }

    /// Whether the log that this cluster has just archived lacks a command of the owner's last heartbeat.
    async fn lacks_reported_commands(
        &self,
        view: &HubView,
        transfer: &Transfer,
        beat: Option<Heartbeat>,
        ends: &[u64],
    ) -> Result<bool, OperationError> {
        let archive = self.stores.archive_of(view)?;
        let Some(Heartbeat { at, indexes, .. }) = beat.filter(|it| it.archive == archive.id) else {
            return Ok(false);
        };
        let (at, started, meter) = (Timestamp::from(at), self.started, Meter::default());
        let latest = at.plus(HEARTBEAT_SPAN);
        let latest = if at < started { latest.min(started) } else { latest };
        for ((partition, index), (kept, end)) in (0..).zip(indexes).zip(transfer.cut.indexes.iter().zip(ends))
        {
            if index > *end {
                return Ok(true);
            } else if index > *kept {
                let read = async {
                    Entries::open(&archive, partition, (index - 1, index), &meter).await?.next_entry().await
                };
                match read.await {
                    Ok(Some((_, Some(entry)))) if Timestamp::from(entry.at) <= latest => {}
                    Ok(_) => return Ok(true),
                    Err(why) if !why.is_damage() => return Err(why.into()),
                    // The list reports it.
                    Err(_) => {}
                }
            }
        }
        Ok(false)
    }

    async fn applied_beyond(
        &self,
        archive: Archive,
        transfer: &Transfer,
        ends: Vec<u64>,
    ) -> Result<Loss, OperationError> {
        let (cut, scratch, pinned) =
            (cut_points(&archive, transfer).await?, Scratch::new(&self.node), archive.clone());
        let work = async move || {
            let (mut requests, mut note, meter) = (Vec::new(), String::new(), Meter::default());
            let mut bytes = 0;
            for (partition, window) in (0..).zip(cut.into_iter().zip(ends)) {
                let scanned =
                    for_each_applied((&archive, partition), window, &scratch, &meter, &mut |applied| {
                        let request =
                            client_request((partition, applied.index), applied.at, &applied.command);
                        bytes += request.as_ref().map_or(0, Message::encoded_len);
                        requests.extend(request);
                        Ok(bytes < LISTED_BYTES_MAX)
                    })
                    .await;
                match scanned {
                    Err(OperationError::Archive(why)) if why.is_damage() => {
                        note = format!("Part of the old owner's log is not in the archive: {why}. ");
                    }
                    scanned => scanned?,
                }
            }
            if bytes >= LISTED_BYTES_MAX {
                note += &format!("The list ends after {} requests. ", requests.len());
            }
            Ok(Loss { requests, note, ..Loss::default() })
        };
        self.stores.staging(&pinned, work).await
    }
}

impl LinkRecords {
    /// Runs on a copy of the owner that a fork has frozen. A receipt that the other copy has completed lacks its writes.
    ///
    /// Returns `false` if it must be repeated.
    pub(super) async fn dispute_receipt(&self, view: &HubView) -> Result<bool, OperationError> {
        let (lineage, mut url) = (view.lineage().0, view.backup.url.clone());
        for _ in 0..MOVES_MAX {
            let store = self.stores.link_store_at(&url, &view.name)?;
            let Some(newest) = store.newest().await? else { break };
            if let Some(revised) = newest.revise(lineage, None) {
                return Ok(store.append(&revised).await?);
            }
            let Some(moved) = newest.moved else {
                return Ok(newest
                    .transfers
                    .iter()
                    .all(|it| it.from_lineage != lineage || it.reported().is_some()));
            };
            url = moved.url;
        }
        Ok(true)
    }

    /// The changes of ownership that the hub's link has receipts for, if it has a link.
    pub(in crate::backup) async fn transfers(&self, hub: &str) -> Result<Vec<Transfer>, OperationError> {
        match self.link(hub).await {
            Err(error) if error.code() == &codes::LINK_NOT_FOUND => Ok(Vec::new()),
            link => Ok(link?.record.transfers),
        }
    }

    /// The store with a failover's lost requests, if the link has left it.
    pub(in crate::backup) async fn failover_location(
        &self,
        hub: &str,
        id: u64,
    ) -> Result<Option<String>, OperationError> {
        let link = self.link(hub).await?;
        let Some(transfer) = link.record.transfers.iter().find(|it| it.id == id) else { return Ok(None) };
        let url = transfer.location(&link.row.url);
        let remedy = format!(
            "A replay needs archive {} in {url}. If that has expired, only the old owner's retired hub has the lost requests",
            transfer.archive
        );
        self.stores
            .bucket(url)?
            .open(&transfer.archive)
            .await
            .map_err(|it| with_remedy(it.into(), &remedy))?;
        Ok((url != link.row.url).then(|| url.to_owned()))
    }

    /// The archive and the cut after which a failover's lost requests lie.
    pub(in crate::backup) async fn failover_cut(
        &self,
        hub: &str,
        id: u64,
    ) -> Result<(Archive, Vec<CutPoint>), OperationError> {
        let link = self.link(hub).await?;
        let transfer = link.record.transfers.iter().find(|it| it.id == id && it.is_failover());
        let transfer = transfer.ok_or_else(|| refused(format!("task hub {hub:?} has no failover {id}")))?;
        let (archive, _) =
            self.stores.bucket(transfer.location(&link.row.url))?.open(&transfer.archive).await?;
        let cut = cut_points(&archive, transfer).await?;
        Ok((archive, cut))
    }
}
