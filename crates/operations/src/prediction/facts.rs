//! Gathers what a prediction needs beyond the layout.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::LinkRow;
use engine::catalog::services::Service;
use engine::catalog::{HubView, Lease, LeaseChange};
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;
use futures_util::future::{BoxFuture, OptionFuture, join_all};
use node::Node;
use node::catalog::layout::Layout;
use peers::gateway::work::WorkerGroup;

use crate::hosting::Hosts;

/// A prediction is most wanted during an outage, so no answer is awaited for long.
const ANSWER_WAIT: Duration = Duration::from_millis(1_500);

/// What is known of one hub.
#[derive(Debug, Default)]
pub(super) struct HubFacts {
    pub(super) id: HubId,
    pub(super) name: String,
    /// `None` if it, or the hub's freezes, could not be read.
    pub(super) lease: Option<Lease>,
    pub(super) changes: Vec<LeaseChange>,
    pub(super) freezes: Vec<String>,
    /// Each with the node that it is connected to.
    pub(super) workers: Vec<(NodeId, WorkerGroup)>,
}

/// The hubs, workers, services and links of a cluster at one moment.
#[derive(Default)]
pub struct Facts {
    pub(super) hubs: Vec<HubFacts>,
    pub(super) links: Vec<LinkRow>,
    pub(super) services: Vec<Service>,
    pub(super) hosts: Hosts,
    /// The nodes that have reported their workers.
    pub(super) answered: BTreeSet<NodeId>,
    /// Whether the links or the services could not be read.
    pub(super) is_partial: bool,
    pub(super) now: Timestamp,
    pub(super) failover_timeout: Duration,
    pub(super) replace_after: Duration,
}

impl std::fmt::Debug for Facts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Facts").field("hubs", &self.hubs).finish_non_exhaustive()
    }
}

async fn soon<T, E>(read: impl Future<Output = Result<T, E>>) -> Option<T> {
    tokio::time::timeout(ANSWER_WAIT, read).await.ok()?.ok()
}

impl Facts {
    /// Asks the nodes about the hub named `only`, or else about all hubs of the layout.
    pub fn gather<'a>(node: &'a Arc<Node>, layout: &'a Layout, only: Option<&'a str>) -> BoxFuture<'a, Self> {
        Box::pin(async move {
            let is_wanted = |name: &str| only.is_none_or(|only| only == name);
            let views = layout.hubs.iter().filter(|it| it.deleted.is_none() && is_wanted(&it.name));
            let ids: Vec<HubId> = views.clone().map(|it| it.id).collect();
            let hubs: Vec<_> = views.map(|view| hub_facts(node, view)).collect();
            let (mut hubs, mut groups, backups, services) = tokio::join!(
                join_all(hubs),
                node.reports().worker_groups(&ids),
                soon(node.catalog().backups()),
                soon(node.catalog().services())
            );
            for (from, of_hubs) in &mut groups {
                for (hub, groups) in hubs.iter_mut().zip(of_hubs.drain(..)) {
                    hub.workers.extend(groups.into_iter().map(|group| (*from, group)));
                }
            }
            let is_partial = backups.is_none() || services.is_none();
            let (links, services) =
                (backups.into_iter().flat_map(|it| it.links), services.unwrap_or_default());
            Self {
                hubs,
                links: links.filter(|it| is_wanted(&it.hub)).collect(),
                hosts: Hosts::survey(node, &services).await,
                services,
                answered: groups.into_keys().collect(),
                is_partial,
                now: node.time().now(),
                failover_timeout: node.config().lease.failover_timeout,
                replace_after: node.config().hosting.replace_after,
            }
        })
    }
}

async fn hub_facts(node: &Node, view: &HubView) -> HubFacts {
    let hub = node.hub_registry().by_id(view.id);
    let status = OptionFuture::from(hub.as_ref().map(|hub| soon(hub.maintenance(PartitionId(0)))));
    let (lease, status) = tokio::join!(soon(node.catalog().lease_and_changes(view.id)), status);
    let status = status.flatten();
    let (lease, changes) = lease.filter(|_| status.is_some()).unzip();
    HubFacts {
        id: view.id,
        name: view.name.clone(),
        lease,
        changes: changes.unwrap_or_default(),
        freezes: status.into_iter().flat_map(|it| it.state.freezes).collect(),
        workers: Vec::new(),
    }
}
