//! Makes this cluster the standby of a hub, with one record in its store. The controllers do the rest.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::HubLink;
use archive::history::{Histories, History};
use archive::link::{LinkStore, Member, Record, State};
use archive::objects::Descriptor;
use archive::{Bucket, Error};
use engine::catalog::backup::{ChangeLink, JoinLink, LinkStep};
use engine::catalog::{AdminOp, Command, is_hub_name};
use engine::partition::maintenance::{FROZEN_SUPERSEDED, LinkConfig, Operation};
use futures_util::future::BoxFuture;
use node::catalog::access::{audit_event, audited};
use node::{HubError, Node};
use procedures::OperationError;
use runtime::observe::codes;
use tokio::time::timeout;

use super::archives::{continues_unlinked, history_of};
use super::relocation::STORE_WAIT;
use super::{Link, LinkRecords, LinkReporter, observed, refused};
use crate::admin::check_lock;
use crate::backup::{Location, ObjectStores};

const JOIN_ATTEMPTS: usize = 5;

/// The current archive of the hub with this name in another cluster.
async fn find_source(
    bucket: &Bucket,
    hub: &str,
    wanted: Option<&str>,
    me: &str,
) -> Result<Descriptor, OperationError> {
    let Histories { all, mut archives, unreadable } = Histories::load(bucket, hub).await?;
    let heads = all.iter().filter(|it| it.claim.is_none()).map(History::head);
    let open = heads
        .filter(|it| !it.cause().is_end() && it.cluster != me && wanted.is_none_or(|one| one == it.archive));
    let newest: BTreeMap<_, _> = open.map(|it| (&it.cluster, &it.archive)).collect();
    let mut live: Vec<_> = newest.into_values().filter_map(|id| Some(archives.remove(id)?.1)).collect();
    if live.len() > 1 {
        let ids = Vec::from_iter(live.into_iter().map(|it| it.archive)).join(", ");
        return Err(refused(format!(
            "several clusters back up a hub {hub:?} there; pass --archive with one of {ids}"
        )));
    }
    let none = format!(
        "no other cluster backs up {hub:?} there; run `outlast backup enable {hub} --to URL` on its owner"
    );
    live.pop().ok_or_else(|| unreadable.into_values().next().unwrap_or(Error::NoRestorePoint(none)).into())
}

/// Creates links, and rejoins those whose store has changed.
#[derive(Debug, Clone)]
pub struct LinkCreator {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) links: LinkRecords,
    pub(super) reporter: LinkReporter,
}

impl LinkCreator {
    /// Makes this cluster the standby of a hub that another cluster backs up to `from`. Safe to repeat.
    pub fn create_link<'a>(
        &'a self,
        hub: &'a str,
        from: &'a str,
        archive: Option<&'a str>,
        by: &'a str,
    ) -> BoxFuture<'a, Result<HubLink, OperationError>> {
        Box::pin(async move {
            if !is_hub_name(hub) {
                return Err(HubError::InvalidName(hub.to_owned()).into());
            }
            let (url, backups) =
                (from.parse::<Location>()?.url().to_owned(), self.node.catalog().backups().await?);
            if backups.links.iter().any(|row| row.hub == hub) {
                Box::pin(self.rejoin(self.links.link(hub).await?, &url, archive, by)).await?;
                return self.reporter.show_link(hub).await;
            }
            if self.node.catalog().hubs().await?.iter().any(|view| view.name == hub) {
                return Err(refused(format!(
                    "this cluster has a task hub {hub:?}; run the command on the standby, or delete and remove this hub first"
                )));
            }
            // Before the store is written.
            check_lock(&self.node, AdminOp::CreateLink, hub, Some(by)).await?;
            let cluster = Some(backups.cluster)
                .filter(|id| !id.is_empty())
                .unwrap_or_else(|| hex::encode(self.stores.nonce()));
            let bucket = self.stores.bucket(&url)?;
            self.stores.client(&url)?.current_key().await?;
            let store = LinkStore::new(bucket.clone(), hub);
            let record = Box::pin(self.joining_record((&bucket, &store), hub, archive, &cluster)).await?;
            let config = LinkConfig { cluster, lease_ms: record.lease_ms };
            let step = Some(LinkStep::Join(JoinLink { url, config, observed: observed(&record), owned: 0 }));
            let join = Command::ChangeLink(ChangeLink { hub: hub.to_owned(), reserved: 0, step });
            self.node.catalog().change_hub(hub, audited(by, join)).await?;
            // The controller repeats this after a failure, and leaves the link if another standby was first.
            if store.append(&record).await == Ok(false) {
                return Err(refused(format!("another cluster has just become the standby of {hub:?}")));
            }
            self.reporter.show_link(hub).await
        })
    }

    /// Becomes the standby of a link that has lost its own. Returns the newest record either way.
    async fn fill_vacancy(&self, store: &LinkStore, cluster: &str) -> Result<Option<Record>, OperationError> {
        // The owner appends a record too, once its new archive is restorable.
        for _ in 0..JOIN_ATTEMPTS {
            let Some(last) = store.newest().await? else { return Ok(None) };
            let is_member = last.standby.cluster == cluster || last.owner.cluster == cluster;
            if is_member
                || last.state() == State::Ended
                || !last.lacks_standby()
                || store.heartbeat(&last.standby.cluster).await?.is_some()
            {
                return Ok(Some(last));
            }
            let joined = Record { standby: self.links.link_member(cluster), ..last.next(State::Active) };
            if store.append(&joined).await? {
                return Ok(Some(joined));
            }
        }
        Err(refused("the link changed meanwhile; repeat the command".to_owned()))
    }

    async fn joining_record(
        &self,
        (bucket, store): (&Bucket, &LinkStore),
        hub: &str,
        archive: Option<&str>,
        cluster: &str,
    ) -> Result<Record, OperationError> {
        let mut last = self.fill_vacancy(store, cluster).await?;
        if let Some(live) = last.take_if(|record| record.state() != State::Ended) {
            // This cluster has just joined, or lost its side of the link by a forced deletion or a catalog recovery.
            if live.standby.cluster == cluster || live.owner.cluster == cluster {
                return Ok(live);
            }
            let ended = live.next(State::Ended);
            let histories = Histories::load(bucket, hub).await?;
            let is_obsolete = history_of(&histories, &live)?.is_taken_over_since(&live.archive)
                || continues_unlinked(&histories, &live);
            if !is_obsolete || !store.append(&ended).await? {
                return Err(refused(format!(
                    "task hub {hub:?} already has a standby ({}); run `outlast link delete {hub}` on its owner first",
                    live.standby.address
                )));
            }
            last = Some(ended);
        }
        let source = find_source(bucket, hub, archive, cluster).await?;
        bucket.probe(self.node.platform().entropy.next_u64()).await?;
        Ok(Record {
            number: last.map_or(0, |record| record.number) + 1,
            owner: Member { cluster: source.cluster, address: String::new() },
            standby: self.links.link_member(cluster),
            lineage: source.lineage,
            highest_lineage: source.lineage.max(source.recovered_lineage),
            archive: source.archive,
            lease_ms: self.node.config().link.lease_ms(),
            ..Record::default()
        })
    }

    /// `link create` for a hub that is linked already. It follows the other cluster if the old store could not tell.
    async fn rejoin(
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
        check_lock(&self.node, AdminOp::CreateLink, hub, Some(by)).await?;
        if let Some(view) = &link.view {
            // While the old store works, the controller lists the loss before it retires the hub.
            if self.links.current_link(hub).await.is_ok_and(|it| it.is_superseded()) {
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
                self.links.step_link(&self.links.link(hub).await?.row, LinkStep::Leave(())).await?;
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
        self.links.relocate(&self.links.link(hub).await?.row, url, &record).await
    }

    /// Retires this cluster's hub, if it has one, without a list of what the takeover lost.
    async fn retire_unreported(&self, link: &Link) -> Result<(), OperationError> {
        let Some(view) = &link.view else { return Ok(()) };
        let (_, hub) = Box::pin(self.node.hubs().current(&view.name)).await?;
        hub.maintain_all(&Operation::Freeze(FROZEN_SUPERSEDED.to_owned())).await?;
        self.links.step_link(&link.row, LinkStep::Retire(view.id.0)).await
    }
}
