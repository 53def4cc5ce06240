//! Opens, updates, closes and removes this node's replicas, and queries their leaders.

pub mod budget;
pub mod corrupt_replicas;
pub(crate) mod disk_space;
pub mod evidence;
pub mod founding;
pub(crate) mod member;
pub(crate) mod opening;
pub mod repair;
pub mod restart;
pub mod scrubber;
pub mod seal_files;
pub(crate) mod sealing;
pub mod store_writer;
pub(crate) mod volatile;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use control::protocol::{MembersQuery, MembersReport};
use control::replicas::{ReplicaSpec, place_of};
use engine::catalog::{HubView, Mode, PlacementView};
use engine::id::NodeId;
use engine::serving::Group;
use futures_util::future::join_all;
use partition::machine::Machine;
use partition::messages::{Event, Unavailable};
use partition::query;
use partition::replica::MembersWanted;
use storage::{Applied, GroupKey};

use crate::Node;
use crate::cluster::Broken;
use crate::replicas::opening::stays_closed;

/// How long a leader may take to report its group's members.
const MEMBERS_WAIT: Duration = Duration::from_secs(1);

impl Node {
    /// Opens a replica and attaches it to its hub. `hub` is `None` for the catalog.
    pub(crate) fn open_replica(&self, (id, partition): Group, spec: &ReplicaSpec, hub: Option<&HubView>) {
        let open_here = hub.and_then(|hub| self.hub_here(hub.id));
        let (machine, links, mode) = match (&open_here, hub) {
            (Some(open), Some(hub)) => (
                Machine::Partition { id: partition, of: hub.partitions },
                Some(Arc::clone(&open.links)),
                hub.mode,
            ),
            (None, Some(_)) => return,
            (_, None) => (Machine::Catalog, None, Mode::Conservative),
        };
        let _opening = self.peer_handler.leasing.lock_opening();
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
    pub(crate) async fn close_replica(&self, group: Group, why: Broken) {
        self.peer_handler.broke(group, why);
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
        let _not_restarting = self.changing_hubs.lock().await;
        let Some((replica, _)) = self.registry.find(key) else { return };
        let (group, halted) = (place_of(key), &self.metrics.partitions.halted);
        tracing::info!(hub = group.0.0, partition = group.1.0, replica = key.replica, "removing a replica");
        self.release_replica(group).await;
        halted.dec_by(replica.has_halted().into());
        if replica.is_damaged() {
            // It counts as halted until its tables have been moved.
            halted.inc();
            self.quarantine(key);
        } else if !tokio::task::block_in_place(|| self.forget(&[key])) {
            // The next replica here would open the leftover tables as its own. Repair retries the removal.
            halted.inc();
            self.peer_handler.broke(group, Broken::Failed(key));
        }
        // The catalog may already have placed a new replica here.
        self.peer_handler.moved.notify_one();
    }

    pub(crate) async fn query_members(&self, queries: Vec<MembersQuery>) -> Vec<control::Event> {
        let reports = join_all(queries.iter().map(|query| self.members_soon(*query))).await;
        queries.into_iter().zip(reports).filter_map(|(query, report)| query.response(report)).collect()
    }

    async fn members_soon(&self, query: MembersQuery) -> Option<MembersReport> {
        // Only a repair is worth waiting for an election.
        if !matches!(query, MembersQuery::Repair(..)) {
            self.leader_of(query.group())?;
        }
        tokio::time::timeout(MEMBERS_WAIT, self.members_following(query.group())).await.ok()?.ok()
    }

    /// Queries a group's leader for its members and their replication progress.
    pub async fn members_following(&self, (hub, partition): Group) -> Result<MembersReport, Unavailable> {
        let member = self.member_of(hub, partition)?;
        member.route.query(&self.catalog.admission, query::Members).await
    }
}
