//! Moves a link to the new location of its hub's backup. The standby keeps its copy until it has a new one.

use std::sync::Arc;
use std::time::Duration;

use archive::Error;
use archive::link::{Record, State};
use engine::catalog::backup::{LinkRow, LinkStep};
use node::Node;
use procedures::OperationError;
use runtime::observe::codes;
use tokio::time::{sleep, timeout};

use super::archives::advance_archive;
use super::stager::{Task, call_stagers};
use super::{Link, LinkRecords, decode_record, refused, with_remedy};
use crate::backup::ObjectStores;

pub(super) const STORE_WAIT: Duration = Duration::from_secs(15);
const MOVE_POLL: Duration = Duration::from_millis(200);
const SNAPSHOT_POLL: Duration = Duration::from_secs(1);
const MOVE_POLLS: usize = 300;
/// A link that has moved more often while a cluster was away needs `link create`.
pub(super) const MOVES_MAX: usize = 16;

/// Moves links along with their hubs' backups.
#[derive(Debug, Clone)]
pub(in crate::backup) struct LinkMover {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) links: LinkRecords,
}

impl LinkMover {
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
        match self.stores.link_store_at(url, hub)?.newest().await? {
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
            let read = async {
                Ok::<_, OperationError>(self.stores.link_store_at(&row.url, hub)?.read_on(known).await?)
            };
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

    /// Starts the move that the owner was asked for, if any. An offline link leaves its old store to the pending fence.
    pub(super) async fn begin_move(&self, link: &Link) -> Result<(), OperationError> {
        let Some(to) = &link.row.moving else { return Ok(()) };
        let newest = self.destination(&to.url, &link.row.hub, &link.record).await?;
        let ended = link.record.move_to(
            &to.url,
            newest.as_ref().map_or(0, |it| it.number),
            self.node.time().time_of_day(),
        );
        if link.row.offline.is_none() {
            self.links
                .update_record(link, &|it: &Record| (it.number == link.record.number).then(|| ended.clone()))
                .await?;
        } else if let Some(begun) =
            newest.filter(|it| link.record.transfers.last().is_some_and(|own| it.contains(own)))
        {
            return self.links.relocate(&link.row, &to.url, &begun).await;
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
            return self.links.relocate(row, &to.url, &first).await;
        }
        for _ in 0..MOVES_MAX {
            let store = self.stores.link_store_at(&to.url, hub)?;
            let Some(newest) = store.newest().await?.filter(|it| it.number >= to.number) else { break };
            if let Some(further) = newest.moved {
                to = further;
                continue;
            }
            if let Some(transfer) = ended.transfers.last().filter(|it| it.lost.is_none())
                && let Some(loss) = self.links.link_store(row)?.loss(transfer.id).await?
                && let Some(amended) = newest.with_loss(transfer, &loss)
            {
                return Ok(store.append(&amended).await.map(drop)?);
            }
            if newest.standby.cluster != link.cluster || newest.state() == State::Ended {
                return self.links.step_link(row, LinkStep::Leave(())).await;
            }
            // The owner publishes its new archive once that is restorable, unless it stops first.
            if newest.archive != ended.archive
                || advance_archive(&self.stores.bucket(&to.url)?, hub, &mut newest.clone()).await?
            {
                return self.links.relocate(row, &to.url, &newest).await;
            }
            if ended.founding().is_none() {
                call_stagers(&self.node, row, ended, Task::Follow(())).await;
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
}
