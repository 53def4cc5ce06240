//! Moves a link to the new location of its hub's backup. The standby keeps its copy until it has a new one.

use std::time::Duration;

use archive::Error;
use archive::link::{LinkStore, Record, State};
use engine::catalog::backup::{LinkRow, LinkStep, RELOCATION_SINCE, Relocation};
use engine::catalog::{AdminOp, Refusal};
use engine::partition::maintenance::{FROZEN_SUPERSEDED, Operation};
use node::HubError;
use node::catalog::access::audit_event;
use procedures::OperationError;
use runtime::observe::codes;
use tokio::time::{sleep, timeout};

use super::operations::advance_archive;
use super::stager::Task;
use super::{Link, decode_record, observed, refused, with_remedy};
use crate::admin::check_lock;
use crate::backup::{BackupService, ObjectStores};

const STORE_WAIT: Duration = Duration::from_secs(15);
const MOVE_POLL: Duration = Duration::from_millis(200);
const SNAPSHOT_POLL: Duration = Duration::from_secs(1);
const MOVE_POLLS: usize = 300;
/// A link that has moved more often while a cluster was away needs `link create`.
pub(super) const MOVES_MAX: usize = 16;

impl ObjectStores {
    pub(super) fn link_store_at(&self, url: &str, hub: &str) -> Result<LinkStore, OperationError> {
        Ok(LinkStore::new(self.bucket(url)?, hub))
    }

    pub(super) async fn require_relocation(&self) -> Result<(), OperationError> {
        let is_supported = self.node.catalog().has_cluster_version(RELOCATION_SINCE).await?;
        if is_supported { Ok(()) } else { Err(HubError::Barred(Refusal::NodesOlder).into()) }
    }

    async fn link_row(&self, hub: &str) -> Result<Option<LinkRow>, OperationError> {
        Ok(self.node.catalog().backups().await?.links.into_iter().find(|it| it.hub == hub))
    }

    /// The newest record at a link's destination. A copy of the link's own store may be there, but no other link.
    async fn destination(
        &self,
        url: &str,
        hub: &str,
        own: &Record,
    ) -> Result<Option<Record>, OperationError> {
        match self.link_store_at(url, hub)?.newest().await? {
            Some(it)
                if it.state() != State::Ended
                    && (it.lineage > own.lineage
                        || ![&it.owner.cluster, &it.standby.cluster].contains(&&own.owner.cluster)) =>
            {
                Err(refused(format!("{url} has another link of a task hub {hub:?}; choose another location")))
            }
            newest => Ok(newest),
        }
    }

    /// Fails if the hub is linked and its link cannot move to `url` now. `is_new` is for a store that is not set up yet.
    pub(in crate::backup) async fn check_link_move(
        &self,
        hub: &str,
        url: &str,
        is_new: bool,
    ) -> Result<(), OperationError> {
        let Some(row) = self.link_row(hub).await?.filter(|it| it.url != url) else { return Ok(()) };
        let mut record = decode_record(&row.observed.record)?;
        if row.offline.is_none() && record.moved.is_none() {
            let known = record.number;
            let read =
                async { Ok::<_, OperationError>(self.link_store_at(&row.url, hub)?.read_on(known).await?) };
            let late = |_| Err(Error::Unavailable(format!("no response within {STORE_WAIT:?}")).into());
            let remedy = format!(
                "Only {} shows that the standby has not taken over. If you are sure that it has not, run \
                 `outlast link delete {hub} --force`, repeat this command, and then run \
                 `outlast link create {hub} --from {}` on the standby",
                row.url,
                api::shell_word(url)
            );
            record = timeout(STORE_WAIT, read)
                .await
                .unwrap_or_else(late)
                .map_err(|it| with_remedy(it, &remedy))?;
        }
        let is_steady = record.state() == State::Active || record.moved.is_some();
        if !is_steady || record.owner.cluster != self.node.catalog().backups().await?.cluster {
            return Err(refused(format!(
                "the link is changing; wait until `outlast link status {hub}` has settled"
            )));
        }
        if is_new { Ok(()) } else { self.destination(url, hub, &record).await.map(drop) }
    }

    /// Waits for the catalog leader to move the hub's link, if it has one.
    pub(in crate::backup) async fn await_link_move(
        &self,
        hub: &str,
        url: &str,
    ) -> Result<(), OperationError> {
        let mut was_pending = false;
        for _ in 0..MOVE_POLLS {
            match self.link_row(hub).await? {
                Some(row) if row.url == url => return Ok(()),
                Some(row) if row.moving.as_ref().is_some_and(|it| it.url == url) => was_pending = true,
                None if !was_pending => return Ok(()),
                Some(_) | None => {
                    return Err(refused(format!(
                        "the link changed before the backup could move; see `outlast link status {hub}`"
                    )));
                }
            }
            sleep(MOVE_POLL).await;
        }
        let why = format!(
            "the backup has not moved yet, and the cluster keeps trying; see `outlast link status {hub}`"
        );
        Err(OperationError::Coded(&codes::OUTCOME_UNKNOWN, why))
    }
}

impl BackupService {
    /// Binds the link to a record that the store at `url` has.
    pub(super) async fn relocate(
        &self,
        row: &LinkRow,
        url: &str,
        record: &Record,
    ) -> Result<(), OperationError> {
        let relocation = Relocation {
            from: row.url.clone(),
            offline_version: row.offline_version(),
            url: url.to_owned(),
            observed: observed(record),
            lease_ms: record.lease_ms,
        };
        self.step_link(row, LinkStep::Relocate(relocation)).await
    }

    /// Starts the move that the owner was asked for, if any. An offline link leaves its old store to the pending fence.
    pub(super) async fn begin_move(&self, link: &Link) -> Result<(), OperationError> {
        let Some(to) = &link.row.moving else { return Ok(()) };
        let newest = self.stores.destination(&to.url, &link.row.hub, &link.record).await?;
        let ended = link.record.move_to(&to.url, newest.as_ref().map_or(0, |it| it.number), self.now());
        if link.row.offline.is_none() {
            self.update_record(link, &|it: &Record| (it.number == link.record.number).then(|| ended.clone()))
                .await?;
        } else if let Some(begun) =
            newest.filter(|it| link.record.transfers.last().is_some_and(|own| it.contains(own)))
        {
            return self.relocate(&link.row, &to.url, &begun).await;
        }
        self.follow_move(link, &ended).await
    }

    /// Continues a link in the store that its last record names.
    pub(super) async fn follow_move(&self, link: &Link, ended: &Record) -> Result<(), OperationError> {
        let (row, hub) = (&link.row, &link.row.hub);
        let (Some(mut to), Some(first)) = (ended.moved.clone(), ended.continuation(&row.url)) else {
            return Ok(());
        };
        if link.view.is_some() {
            if !self.stores.link_store_at(&to.url, hub)?.append(&first).await? {
                return Err(refused(format!(
                    "another link has taken {} meanwhile; run `outlast link delete {hub} --force`",
                    to.url
                )));
            }
            return self.relocate(row, &to.url, &first).await;
        }
        for _ in 0..MOVES_MAX {
            let store = self.stores.link_store_at(&to.url, hub)?;
            let Some(newest) = store.newest().await?.filter(|it| it.number >= to.number) else { break };
            if let Some(further) = newest.moved {
                to = further;
                continue;
            }
            if let Some(transfer) = ended.transfers.last().filter(|it| it.lost.is_none())
                && let Some(loss) = self.link_store(row)?.loss(transfer.id).await?
                && let Some(amended) = newest.with_loss(transfer, &loss)
            {
                return Ok(store.append(&amended).await.map(drop)?);
            }
            if newest.standby.cluster != link.cluster || newest.state() == State::Ended {
                return self.step_link(row, LinkStep::Leave(())).await;
            }
            // The owner publishes its new archive once that is restorable, unless it stops first.
            if newest.archive != ended.archive
                || advance_archive(&self.stores.bucket(&to.url)?, hub, &mut newest.clone()).await?
            {
                return self.relocate(row, &to.url, &newest).await;
            }
            if ended.founding().is_none() {
                self.call_stagers(row, ended, Task::Follow(())).await;
            }
            sleep(SNAPSHOT_POLL).await;
            return Ok(());
        }
        Err(Error::Unavailable(format!(
            "the link has moved to {}, where this cluster does not find it",
            to.url
        ))
        .into())
    }

    /// `link create` for a hub that is linked already. It follows the other cluster if the old store could not tell.
    pub(super) async fn rejoin(
        &self,
        link: Link,
        url: &str,
        archive: Option<&str>,
        by: &str,
    ) -> Result<(), OperationError> {
        let (row, hub) = (&link.row, &link.row.hub);
        let linked = || refused(format!("task hub {hub:?} is already linked through {}", row.url));
        let (bucket, store) = (self.stores.bucket(url)?, self.stores.link_store_at(url, hub)?);
        if row.offline.is_some() {
            return Err(linked());
        }
        if row.url == url {
            match timeout(STORE_WAIT, store.newest()).await {
                // A new store has taken the place of the lost one.
                Ok(Ok(None)) => {}
                Ok(Ok(Some(it)))
                    if it.number < link.record.number && link.record.state() != State::Joining =>
                {
                    return Err(refused(format!(
                        "{url} is an older copy of the link's store; move the owner's backup to a new location with \
                         `outlast backup enable {hub} --to URL`, and repeat this command with that URL"
                    )));
                }
                _ if row.reserved == 0 => return Err(linked()),
                Ok(Err(why)) => return Err(why.into()),
                Ok(Ok(Some(_))) | Err(_) => return Ok(()),
            }
        }
        self.stores.require_relocation().await?;
        check_lock(&self.node, AdminOp::CreateLink, hub, Some(by)).await?;
        if let Some(view) = &link.view {
            // While the old store works, the controller lists the loss before it retires the hub.
            if self.current_link(hub).await.is_ok_and(|it| it.is_superseded()) {
                return Ok(());
            }
            let own = (view.backup.archive.as_str(), view.lineage().0);
            let newest = store
                .newest()
                .await?
                .filter(|it| it.state() != State::Ended && it.standby.cluster != link.cluster);
            if newest
                .is_some_and(|it| it.transfers.iter().any(|it| (it.archive.as_str(), it.from_lineage) == own))
            {
                Box::pin(self.retire_unreported(&link)).await?;
                self.step_link(&self.link(hub).await?.row, LinkStep::Leave(())).await?;
                let why = format!("another cluster has taken over task hub {hub:?}, and has a standby");
                return Err(OperationError::Coded(&codes::LINK_REPLACED, why));
            }
        }
        let record = Box::pin(self.joining_record((&bucket, &store), hub, archive, &link.cluster)).await?;
        let lowest = link.view.as_ref().map_or(link.record.lineage, |view| view.lineage().0 + 1);
        let was_succeeded = link
            .view
            .as_ref()
            .is_some_and(|view| record.transfers.iter().any(|it| it.archive == view.backup.archive));
        if !(record.owner.cluster == link.peer().cluster || was_succeeded) || record.lineage < lowest {
            return Err(refused(format!(
                "task hub {hub:?} is already linked through {}, and the hub in {url} does not continue it",
                row.url
            )));
        }
        self.node.catalog().record_audit_event(by, audit_event(AdminOp::CreateLink, hub, url)).await?;
        if !store.append(&record).await? {
            return Err(refused("the link changed meanwhile; repeat the command".to_owned()));
        }
        Box::pin(self.retire_unreported(&link)).await?;
        self.relocate(&self.link(hub).await?.row, url, &record).await
    }

    /// Retires this cluster's hub, if it has one, without a list of what the takeover lost.
    async fn retire_unreported(&self, link: &Link) -> Result<(), OperationError> {
        let Some(view) = &link.view else { return Ok(()) };
        let (_, hub) = Box::pin(self.node.current_hub(&view.name)).await?;
        hub.maintain_all(&Operation::Freeze(FROZEN_SUPERSEDED.to_owned())).await?;
        self.step_link(&link.row, LinkStep::Retire(view.id.0)).await
    }
}
