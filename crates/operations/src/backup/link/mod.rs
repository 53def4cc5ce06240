//! Links to other clusters on a running node. The protocol itself is in `archive::link`.
//!
//! The catalog leader runs one controller per link (`runner`, `host`). Every node checks the ownership of its linked
//! hubs (`gatekeeper`), and the future voters of a standby keep its tables (`stager`) until `promoter` founds the hub.

mod cleanup;
mod discovery;
mod fences;
mod gatekeeper;
mod host;
mod loss;
mod monitor;
mod offline;
mod operations;
mod promoter;
mod pruning;
mod queues;
mod relocation;
mod removal;
mod report;
mod runner;
mod stager;
pub(super) mod unfenced;

use std::sync::{Arc, OnceLock};

use archive::link::{LinkStore, Member, Record, promotion};
use engine::catalog::backup::{Backups, ChangeLink, LinkRow, LinkStep, ObservedRecord, PendingFence};
use engine::catalog::{Command, HubView};
use node::for_each_open_hub;
use node::leases::steps::BY;
use procedures::OperationError;
use prost::Message;
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::BackupService;

pub(crate) use promoter::Promoter;

/// The part of [`BackupService`] that links use.
#[derive(Debug, Default)]
pub(super) struct LinkRuntime {
    address: OnceLock<String>,
    stagers: stager::Stagers,
}

impl LinkRuntime {
    pub(super) fn close_tables(&self) {
        self.stagers.clear();
    }
}

/// A link as the catalog has it.
#[derive(Debug, Clone)]
struct Link {
    row: LinkRow,
    record: Record,
    /// This cluster's backup id.
    cluster: String,
    /// `None` on a standby.
    view: Option<HubView>,
    fences: Vec<PendingFence>,
}

impl Link {
    fn new(row: &LinkRow, backups: &Backups, hubs: &[HubView]) -> Result<Self, OperationError> {
        Ok(Self {
            row: row.clone(),
            record: decode_record(&row.observed.record)?,
            cluster: backups.cluster.clone(),
            view: hubs.iter().find(|view| view.name == row.hub).cloned(),
            fences: backups.fences.iter().filter(|it| it.hub == row.hub).cloned().collect(),
        })
    }

    fn is_owner(&self) -> bool {
        self.record.owner.cluster == self.cluster
    }

    /// The other cluster.
    fn peer(&self) -> &Member {
        if self.is_owner() { &self.record.standby } else { &self.record.owner }
    }

    /// The row with the nodes whose tables are promoted. A failover without the store has chosen them with its cut.
    fn founders_row(&self) -> LinkRow {
        let nodes = self.row.offline.as_ref().map_or(&self.row.nodes, |it| &it.holders).clone();
        LinkRow { nodes, ..self.row.clone() }
    }

    /// Whether the next step is [`Promoter`]'s. A failover without the store begins by choosing its cut.
    fn is_promoting(&self) -> bool {
        self.row.offline.as_ref().is_some_and(|it| it.holders.is_empty())
            || promotion::is_due(&self.record, &self.cluster, self.view.as_ref().map(|it| it.lineage().0))
    }

    /// Whether this cluster still has a hub that is no longer the current one.
    fn is_superseded(&self) -> bool {
        self.view.as_ref().is_some_and(|view| !self.record.is_owned_by(&self.cluster, view.lineage().0))
    }
}

fn refused(why: String) -> OperationError {
    OperationError::Coded(&codes::LINK_REFUSED, why)
}

/// Adds the next step to a failure of the store.
fn with_remedy(error: OperationError, remedy: &str) -> OperationError {
    if !matches!(error, OperationError::Archive(_)) {
        return error;
    }
    OperationError::Coded(error.code(), format!("{}. {remedy}", super::without_advice(&error)))
}

pub(super) fn decode_record(bytes: &[u8]) -> Result<Record, OperationError> {
    Record::decode(bytes)
        .map_err(|why| refused(format!("the catalog's copy of the ownership record is unreadable: {why}")))
}

fn observed(record: &Record) -> ObservedRecord {
    let address = Some(record.owner.address.as_str()).filter(|address| !address.is_empty());
    ObservedRecord {
        number: record.number,
        owner_address: address.unwrap_or("(unknown)").to_owned(),
        record: record.encode_to_vec().into(),
    }
}

pub(super) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor, listens: String) {
    service.links.address.get_or_init(|| service.node.config().link.address.clone().unwrap_or(listens));
    let shared = Arc::clone(service);
    for_each_open_hub(&service.node, tasks, "link gatekeeper", move |hub| {
        gatekeeper::run(Arc::clone(&shared), hub)
    });
    tasks.spawn("link stager", service, |service, _| async move { service.serve_stagers().await });
    tasks.spawn("link queue check", service, |service, _| async move { service.serve_queue_checks().await });
    discovery::spawn(service, tasks);
    runner::spawn(service, tasks);
    cleanup::spawn(service, tasks);
}

impl BackupService {
    async fn link(&self, hub: &str) -> Result<Link, OperationError> {
        let backups = self.node.catalog().backups().await?;
        let hubs = self.node.catalog().hubs().await?;
        let Some(row) = backups.links.iter().find(|row| row.hub == hub) else {
            let mut why = format!("task hub {hub:?} has no link in this cluster");
            let pending = unfenced::warnings(backups.fences.iter().filter(|it| it.hub == hub), &hubs);
            why.extend(pending.iter().map(|it| format!("; {}: {}", it.code, it.detail)));
            return Err(OperationError::Coded(&codes::LINK_NOT_FOUND, why));
        };
        Link::new(row, &backups, &hubs)
    }

    /// Refuses to thaw a hub that its link is retiring.
    pub(super) async fn check_not_stepping_down(&self, view: &HubView) -> Result<(), OperationError> {
        let name = &view.name;
        if view.backup.link.is_none() || !self.link(name).await?.is_superseded() {
            return Ok(());
        }
        let why = format!("the standby has taken over task hub {name:?}; see `outlast link status {name}`");
        Err(OperationError::Coded(&codes::HUB_SUPERSEDED, why))
    }

    fn link_store(&self, row: &LinkRow) -> Result<LinkStore, OperationError> {
        Ok(LinkStore::new(self.stores.bucket(&row.url)?, &row.hub))
    }

    fn link_member(&self, cluster: &str) -> Member {
        Member { cluster: cluster.to_owned(), address: self.links.address.get().cloned().unwrap_or_default() }
    }

    /// Commits a step that no caller asked for.
    async fn step_link(&self, row: &LinkRow, step: LinkStep) -> Result<(), OperationError> {
        let change = ChangeLink { hub: row.hub.clone(), reserved: row.reserved, step: Some(step) };
        if change.audit_text().is_none() {
            self.node.catalog().change_hub(&row.hub, Command::ChangeLink(change)).await?;
        } else {
            Box::pin(self.change(&row.hub, BY, Command::ChangeLink(change))).await?;
            self.node.refresh_hubs();
        }
        Ok(())
    }
}
