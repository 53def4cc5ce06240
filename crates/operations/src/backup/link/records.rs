//! Reads and changes a link: its row in the catalog, and its ownership records in the store.

use std::sync::Arc;
use std::time::Duration;

use archive::Error;
use archive::link::{Heartbeat, LinkStore, Member, Record, State};
use engine::catalog::backup::{ChangeLink, LinkRow, LinkStep, OfflineFailover, OfflineStep, Relocation};
use engine::catalog::{Command, HubView};
use node::Node;
use node::catalog::access::BY;
use node::catalog::access::audited;
use procedures::OperationError;
use runtime::observe::codes;

use super::{Link, observed, pending_fences, refused};
use crate::backup::ObjectStores;

/// A store that takes longer to return the newest record counts as unreachable.
const RECORD_WAIT: Duration = Duration::from_secs(15);
const HEARTBEAT_WAIT: Duration = Duration::from_secs(2);

/// This cluster's links, in the catalog and in their stores.
#[derive(Debug, Clone)]
pub(in crate::backup) struct LinkRecords {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    /// Where clients reach this cluster.
    pub(super) address: String,
}

impl LinkRecords {
    pub(super) async fn link(&self, hub: &str) -> Result<Link, OperationError> {
        let backups = self.node.catalog().backups().await?;
        let hubs = self.node.catalog().hubs().await?;
        let Some(row) = backups.links.iter().find(|row| row.hub == hub) else {
            let mut why = format!("task hub {hub:?} has no link in this cluster");
            let pending = pending_fences::warnings(backups.fences.iter().filter(|it| it.hub == hub), &hubs);
            why.extend(pending.iter().map(|it| format!("; {}: {}", it.code, it.detail)));
            return Err(OperationError::Coded(&codes::LINK_NOT_FOUND, why));
        };
        Link::new(row, &backups, &hubs)
    }

    /// Refuses to thaw a hub that its link is retiring.
    pub(in crate::backup) async fn check_not_stepping_down(
        &self,
        view: &HubView,
    ) -> Result<(), OperationError> {
        let name = &view.name;
        if view.backup.link.is_none() || !self.link(name).await?.is_superseded() {
            return Ok(());
        }
        let why = format!("the standby has taken over task hub {name:?}; see `outlast link status {name}`");
        Err(OperationError::Coded(&codes::HUB_SUPERSEDED, why))
    }

    pub(super) fn link_store(&self, row: &LinkRow) -> Result<LinkStore, OperationError> {
        self.stores.link_store_at(&row.url, &row.hub)
    }

    pub(super) fn link_member(&self, cluster: &str) -> Member {
        Member { cluster: cluster.to_owned(), address: self.address.clone() }
    }

    /// Commits a step that no caller asked for.
    pub(super) async fn step_link(&self, row: &LinkRow, step: LinkStep) -> Result<(), OperationError> {
        let change = ChangeLink { hub: row.hub.clone(), reserved: row.reserved, step: Some(step) };
        if change.audit_text().is_none() {
            self.node.catalog().change_hub(&row.hub, Command::ChangeLink(change)).await?;
        } else {
            self.node.catalog().change_hub(&row.hub, audited(BY, Command::ChangeLink(change))).await?;
            self.node.hub_opener().refresh_hubs();
        }
        Ok(())
    }

    /// The link with the newest record in the store.
    pub(super) async fn current_link(&self, hub: &str) -> Result<Link, OperationError> {
        let link = self.link(hub).await?;
        if link.row.offline.is_some() {
            return Ok(link);
        }
        let store = self.link_store(&link.row)?;
        let late = |_| Error::Unavailable(format!("no response within {RECORD_WAIT:?}"));
        let record =
            tokio::time::timeout(RECORD_WAIT, store.read_on(link.record.number)).await.map_err(late)??;
        if record != link.record {
            // The caller's next status request must not show an older record.
            drop(self.step_link(&link.row, LinkStep::Observe(observed(&record))).await);
        }
        Ok(Link { record, ..link })
    }

    /// Ends the link, unless ownership has moved or begun to move since it was read.
    pub(super) async fn end_link(&self, link: &Link) -> Result<(), OperationError> {
        let end = |it: &Record| is_same_stage(it, &link.record).then(|| it.next(State::Ended));
        self.update_record(link, &end).await.map(drop)
    }

    /// See [`LinkStore::update`].
    pub(super) async fn update_record(
        &self,
        link: &Link,
        change: &(dyn Fn(&Record) -> Option<Record> + Sync),
    ) -> Result<Record, OperationError> {
        let hub = &link.row.hub;
        let written = self.link_store(&link.row)?.update(&link.record, change).await.map_err(|why| {
            let why =
                format!("{why}; the request may still take effect, so check `outlast link status {hub}`");
            OperationError::Coded(&codes::OUTCOME_UNKNOWN, why)
        })?;
        let Some(record) = written else {
            return Err(refused(format!(
                "the link changed meanwhile; check `outlast link status {hub}` and retry"
            )));
        };
        // The controller stores it too.
        drop(self.step_link(&link.row, LinkStep::Observe(observed(&record))).await);
        Ok(record)
    }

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

    pub(super) async fn step_offline(
        &self,
        link: &Link,
        record: &Record,
        holders: Vec<u64>,
    ) -> Result<(), OperationError> {
        let state = OfflineFailover { version: link.row.offline_version() + 1, holders };
        self.step_link(&link.row, LinkStep::Offline(OfflineStep { state, observed: observed(record) })).await
    }

    pub(super) async fn link_heartbeat(&self, link: &Link, cluster: &str) -> Option<Heartbeat> {
        self.heartbeat_within(link, cluster, HEARTBEAT_WAIT).await
    }

    pub(super) async fn heartbeat_within(
        &self,
        link: &Link,
        cluster: &str,
        wait: Duration,
    ) -> Option<Heartbeat> {
        let store = self.link_store(&link.row).ok()?;
        tokio::time::timeout(wait, store.heartbeat(cluster)).await.ok()?.ok()?
    }
}

/// Whether the same clusters are in the same state. Controllers also write records for receipts and addresses.
pub(super) fn is_same_stage(one: &Record, other: &Record) -> bool {
    one.is_owned_by(&other.owner.cluster, other.lineage)
        && (one.state, &one.standby.cluster) == (other.state, &other.standby.cluster)
}
