//! Opens, updates, closes and removes this node's replicas.
//!
//! [`restart`] restarts and pauses one, and [`inspector`] queries the replicas and leaders of any group.

pub(crate) mod closed;
pub mod corrupt_replicas;
pub mod erasure;
pub mod evidence;
pub mod founding;
pub mod inspector;
pub(crate) mod opening;
mod repair;
pub mod restart;
pub mod seal_files;
pub(crate) mod sealing;
mod stop_check;

use std::collections::BTreeSet;
use std::sync::Arc;

use control::replicas::{ReplicaSpec, place_of};
use engine::catalog::{CATALOG, HubView, Mode, PlacementView};
use engine::id::{HubId, NodeId, PartitionId};
use engine::serving::Group;
use partition::machine::Machine;
use partition::messages::{Event, Unavailable};
use partition::registry::ReplicaRegistry;
use partition::replica::MembersWanted;
use peers::gateway::Gateway;
use runtime::config::Config;
use runtime::observe::metrics::Metrics;
use storage::{Applied, GroupKey};
use tokio::sync::watch;

use self::closed::{ClosedReason, ClosedReasons};
use self::corrupt_replicas::CorruptReplicas;
use self::opening::stays_closed;
use self::sealing::EndedReplicas;
use crate::catalog::CatalogClient;
use crate::group::GroupHandle;
use crate::hub::registry::HubRegistry;
use crate::node_lease::NodeLease;
use crate::node_storage::NodeStorage;
use crate::runners::Runners;
use crate::time::TrustedTime;
use crate::wakeups::Wakeups;
use crate::{Platform, StartError};

/// The life cycle of this node's replicas. The registry lists those that are open.
#[derive(Debug)]
pub struct Replicas {
    pub(crate) config: Arc<Config>,
    pub(crate) platform: Platform,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) registry: ReplicaRegistry,
    pub(crate) wakeups: Arc<Wakeups>,
    pub(crate) node_lease: Arc<NodeLease>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) runners: Arc<Runners>,
    pub(crate) storage: Arc<NodeStorage>,
    pub(crate) hub_registry: Arc<HubRegistry>,
    pub(crate) closed: ClosedReasons,
    /// Partitions whose replica here is opening. Its log is then neither among the recovered ones nor in the registry.
    pub(crate) opening: watch::Sender<BTreeSet<Group>>,
    /// The salvaged state of closed replicas with a corrupt log.
    pub(crate) corrupt_replicas: Arc<CorruptReplicas>,
    /// The replicas of ended lineages that are not quarantined yet.
    pub(crate) ended: EndedReplicas,
}

impl Replicas {
    /// Opens a replica and attaches it to its hub. `hub` is `None` for the catalog.
    pub(crate) fn open_replica(&self, (id, partition): Group, spec: &ReplicaSpec, hub: Option<&HubView>) {
        let open_here = hub.and_then(|hub| self.hub_registry.open_or_closed(hub.id));
        let (machine, links, mode) = match (&open_here, hub) {
            (Some(open), Some(hub)) => (
                Machine::Partition { id: partition, of: hub.partitions },
                Some(Arc::clone(&open.links)),
                hub.mode,
            ),
            (None, Some(_)) => return,
            (_, None) => (Machine::Catalog, None, Mode::Conservative),
        };
        let _opening = self.node_lease.lock_opening();
        // A restart may have opened it since the caller checked. Its log is handed out only once.
        if self.registry.get(id, partition).is_some() {
            return;
        }
        let address =
            match tokio::task::block_in_place(|| self.open_partition(id, machine, spec, (links, mode))) {
                Ok(address) => address,
                Err(why) => return stays_closed(id, partition, &why),
            };
        tracing::info!(hub = id.0, partition = partition.0, replica = spec.replica.0, "opened a replica");
        match open_here.as_ref().map_or(Some(&self.catalog.member), |hub| hub.member(partition).ok()) {
            Some(member) => member.opened(address),
            None => debug_assert!(false, "a hub has all its partitions"),
        }
    }

    /// Closes the local replica of a group until the node restarts. Its data stays on disk.
    pub(crate) async fn close_replica(&self, group: Group, why: ClosedReason) {
        self.closed.keep_closed(group, why);
        self.release_replica(group).await;
    }

    pub(crate) async fn release_replica(&self, (hub, partition): Group) {
        if let Ok(member) = self.member_of(hub, partition) {
            member.release().await;
        }
        self.registry.remove(hub, partition);
    }

    pub(crate) fn set_members(&self, placement: &PlacementView, reachable: &BTreeSet<NodeId>) {
        let Some((replica, address)) = self.registry.get(placement.hub, placement.partition) else { return };
        placement.replicas.iter().for_each(|placed| replica.learn(placed.replica, placed.node));
        let wanted = MembersWanted::of(placement, replica.key.replica, &replica.known_nodes(), |node| {
            reachable.contains(&node)
        });
        if !replica.knows(&wanted) {
            address.send(Event::DesiredMembers(wanted));
        }
    }

    /// False if the replica holds entries that its leader has lost: an operator must decide about those.
    pub(crate) async fn is_redundant(&self, key: GroupKey, leader: Applied) -> bool {
        let Some((_, address)) = self.registry.find(key) else { return false };
        address.compare(leader).await == Ok(true)
    }

    pub(crate) async fn remove_replica(&self, key: GroupKey) {
        let _not_restarting = self.hub_registry.changing.lock().await;
        let Some((replica, _)) = self.registry.find(key) else { return };
        let (group, halted) = (place_of(key), &self.metrics.partitions.halted);
        tracing::info!(hub = group.0.0, partition = group.1.0, replica = key.replica, "removing a replica");
        self.release_replica(group).await;
        halted.dec_by(replica.has_halted().into());
        if replica.is_damaged() {
            // It counts as halted until its tables have been moved.
            halted.inc();
            self.quarantine(key);
        } else if !tokio::task::block_in_place(|| self.storage.delete_replicas(&[key])) {
            // The next replica here would open the leftover tables as its own. Repair retries the removal.
            halted.inc();
            self.closed.keep_closed(group, ClosedReason::Failed(key));
        }
        // The catalog may already have placed a new replica here.
        self.wakeups.reconciler.notify_one();
    }

    /// Every hub that has state on this node.
    pub(crate) fn stored_hubs(&self) -> BTreeSet<HubId> {
        let open = self.hub_registry.list().into_iter().map(|hub| hub.id);
        let closed: Vec<HubId> = self.hub_registry.closed().keys().copied().collect();
        let recovered = self.storage.recovered_of(|_| true).into_iter().map(|key| place_of(key).0);
        let unopened = self.closed.unopened().into_iter().map(|(key, _)| place_of(key).0);
        open.chain(closed).chain(recovered).chain(unopened).filter(|hub| *hub != CATALOG).collect()
    }

    /// The handle of a local hub's partition, or of the catalog.
    pub(crate) fn member_of(&self, hub: HubId, partition: PartitionId) -> Result<GroupHandle, Unavailable> {
        if hub == CATALOG {
            return Ok(self.catalog.member.clone());
        }
        self.hub_registry.open_or_closed(hub).ok_or(Unavailable::NotLeading)?.member(partition).cloned()
    }

    /// If this node has a catalog replica, waits until the catalog has a leader. A new catalog is durable from then
    /// on.
    pub async fn has_founded(&self) -> Result<(), StartError> {
        if self.registry.get(CATALOG, PartitionId(0)).is_some() {
            self.catalog.member.route.leads().await.map_err(StartError::Catalog)?;
        }
        Ok(())
    }
}
