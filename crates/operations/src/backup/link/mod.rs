//! Links to other clusters on a running node. The protocol itself is in `archive::link`.
//!
//! The catalog leader runs one controller per link (`runner`, `host`). Every node checks the ownership of its linked
//! hubs (`gatekeeper`), and the future voters of a standby keep its tables (`stager`) until `promoter` founds the hub.

mod archives;
mod cleanup;
mod creation;
mod discovery;
mod fences;
mod gatekeeper;
mod host;
mod loss;
mod monitor;
mod offline;
pub(super) mod pending_fences;
mod promoter;
mod pruning;
mod queues;
mod records;
mod relocation;
mod removal;
mod report;
mod runner;
mod stager;
mod transfer;

use std::sync::Arc;

use archive::link::{Member, Record, promotion};
use engine::catalog::HubView;
use engine::catalog::backup::{Backups, LinkRow, ObservedRecord, PendingFence};
use node::for_each_open_hub;
use procedures::OperationError;
use prost::Message;
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use self::creation::LinkCreator;
pub(super) use self::fences::FenceWriter;
pub(crate) use self::host::LinkDriver;
use self::loss::LossLister;
pub(crate) use self::promoter::Promoter;
pub(super) use self::records::LinkRecords;
pub(super) use self::relocation::LinkMover;
use self::removal::LinkRemover;
pub(super) use self::report::LinkReporter;
pub(super) use self::stager::Stagers;
use self::transfer::LinkTransfers;
use crate::backup::ObjectStores;
use crate::backup::history::Registers;
use crate::backup::publish::Publisher;

/// The parts that run a node's links.
#[derive(Debug)]
pub struct LinkService {
    /// `link create`.
    pub creator: LinkCreator,
    /// `link status` and `link receipt`.
    pub reporter: LinkReporter,
    /// `link switchover` and `link failover`.
    pub transfers: LinkTransfers,
    /// `link delete`.
    pub remover: LinkRemover,
    pub(crate) driver: Arc<LinkDriver>,
    pub(super) records: LinkRecords,
    pub(super) mover: LinkMover,
    pub(super) fences: FenceWriter,
    pub(super) stagers: Arc<Stagers>,
}

impl LinkService {
    /// `listens` stands in for an unset `link.address`.
    pub(super) fn new(
        stores: &Arc<ObjectStores>,
        registers: &Registers,
        publisher: &Publisher,
        listens: String,
    ) -> Self {
        let node = stores.node();
        let address = node.config().link.address.clone().unwrap_or(listens);
        let links = LinkRecords { node: node.clone(), stores: stores.clone(), address };
        let mover = LinkMover { node: node.clone(), stores: stores.clone(), links: links.clone() };
        let reporter = LinkReporter { node: node.clone(), stores: stores.clone(), links: links.clone() };
        let losses =
            LossLister { node: node.clone(), stores: stores.clone(), started: node.time().time_of_day() };
        Self {
            creator: LinkCreator {
                node: node.clone(),
                stores: stores.clone(),
                links: links.clone(),
                reporter: reporter.clone(),
            },
            transfers: LinkTransfers {
                node: node.clone(),
                stores: stores.clone(),
                links: links.clone(),
                mover: mover.clone(),
                reporter: reporter.clone(),
            },
            remover: LinkRemover {
                node: node.clone(),
                stores: stores.clone(),
                links: links.clone(),
                registers: registers.clone(),
            },
            fences: FenceWriter {
                node: node.clone(),
                stores: stores.clone(),
                links: links.clone(),
                registers: registers.clone(),
            },
            driver: Arc::new(LinkDriver {
                node: node.clone(),
                stores: stores.clone(),
                links: links.clone(),
                mover: mover.clone(),
                losses,
                publisher: publisher.clone(),
            }),
            stagers: Arc::new(Stagers::new(stores)),
            records: links,
            mover,
            reporter,
        }
    }

    pub(super) fn spawn(&self, tasks: &Supervisor) {
        let (node, stores) = (&self.records.node, Arc::clone(&self.records.stores));
        for_each_open_hub(node.hub_registry(), tasks, "link gatekeeper", move |hub| {
            gatekeeper::run(Arc::clone(&stores), hub)
        });
        tasks.spawn("link stager", &self.stagers, |stagers, _| async move { stagers.serve_stagers().await });
        queues::spawn(node, tasks);
        discovery::spawn(&self.records, tasks);
        runner::spawn(&self.driver, &self.reporter, tasks);
        cleanup::spawn(node, &self.stagers, tasks);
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
