//! The parts of a task hub that the gateway needs, and the adapters through which dispatch and replicas use routes.

use std::sync::Arc;

use engine::id::{HubId, NodeId, PartitionId};
use partition::address::Address;
use partition::core::Halt;
use partition::dispatch::{Claims, Dispatch, Grant};
use partition::executor::{HubLinks, PartitionRoute};
use partition::mailbox::Admission;
use partition::messages::{Event, Request};
use partition::watch::Watchers;

use super::route::Route;

/// A task hub for which this node accepts calls, workers and watches from other nodes.
#[derive(Debug)]
pub struct ServedHub {
    pub id: HubId,
    pub name: String,
    pub links: Arc<HubLinks>,
    pub routes: Arc<[Route]>,
    pub admission: Admission,
}

impl ServedHub {
    pub(super) fn dispatch(&self) -> &Dispatch {
        &self.links.dispatch
    }

    pub(super) fn watchers(&self) -> &Watchers {
        &self.links.watchers
    }

    /// `None` if the partition does not exist or has halted.
    pub(super) fn route(&self, partition: PartitionId) -> Option<Route> {
        route(&self.routes, partition).filter(|route| route.check().is_ok()).cloned()
    }

    /// Moves the watches on a partition's instances to its new leader, and makes the watchers read again.
    pub(super) fn moved(&self, partition: PartitionId) {
        let count = u32::try_from(self.routes.len()).unwrap_or(u32::MAX);
        self.watchers().moved(|instance| instance.partition(count) == partition);
    }
}

impl PartitionRoute for Route {
    fn is_at(&self) -> Option<NodeId> {
        Route::is_at(self)
    }

    fn send_one_way(&self, request: Request) {
        Route::send_one_way(self, request);
    }

    fn halted_here(&self, why: &Halt) {
        Route::halted_here(self, why);
    }
}

/// How dispatch reaches the partitions of its hub.
#[derive(Debug)]
pub struct ClaimRoutes(pub Arc<[Route]>);

fn route(routes: &[Route], partition: PartitionId) -> Option<&Route> {
    routes.get(usize::try_from(partition.0).ok()?)
}

impl Claims for ClaimRoutes {
    fn claim(&self, partition: PartitionId, grant: Grant) {
        let mut grant = Some(grant);
        let claim = |address: &Address| {
            if let Some(grant) = grant.take() {
                address.claim(grant);
            }
        };
        route(&self.0, partition).and_then(|route| route.at_home(claim));
        // Leadership has moved, and the matcher is about to be notified.
        grant.into_iter().for_each(Grant::nothing);
    }

    fn refill(&self, partition: PartitionId) {
        route(&self.0, partition).and_then(|route| route.at_home(|address| address.send(Event::Refill)));
    }
}
