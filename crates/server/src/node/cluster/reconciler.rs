//! Keeps a node as the catalog says: which nodes it knows, which hubs are open here, which replicas
//! are here, who else should take part in their groups.
//!
//! The catalog is asked again when somebody says that it has changed, and now and then in any case.
//! Nothing is undone because it cannot be asked: what runs goes on. Not here: deciding where replicas
//! should be (`placer`), changing members (`partition`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{self, HubView, Mode, PlacementView, RegisterNode};
use engine::id::{HubId, NodeId, PartitionId};
use replication::{Membership, ReplicaId};

use super::placer::is_given_up;
use super::{Broken, leases};
use crate::node::hub::mismatch;
use crate::node::layout::{LastAsked, Layout};
pub use crate::node::opening::ReplicaSpec;
use crate::node::opening::{CATALOG, stays_closed};
use crate::node::{HubError, Node, StartError};
use crate::observe::codes;
use crate::partition::address::Address;
use crate::partition::machine::Machine;
use crate::partition::messages::{Event, Query, QueryResult, ReplicationProgress, Unavailable};
use crate::partition::mutants;
use crate::partition::replica::MembersWanted;

/// How often the catalog is asked although nobody said that it has changed.
const FOLLOW_EVERY: Duration = Duration::from_secs(2);
/// After a failure it is asked again sooner.
const AGAIN: Duration = Duration::from_millis(200);
/// After so long without the catalog a node that starts opens what it had.
const UNHEARD_MAX: Duration = Duration::from_secs(5);
/// How long a leader may take to say who takes part in its group.
pub(super) const MEMBERS_WAIT: Duration = Duration::from_secs(1);

/// Keeps the node as the catalog says until `stop`. `about` is what the node says of itself, where it
/// has something to say.
pub async fn run(node: Arc<Node>, about: Option<RegisterNode>, stop: impl Future<Output = ()>) {
    let moved = Arc::clone(&node.hearing.moved);
    let following = async {
        let (mut last, mut at_rest) = (None, None);
        loop {
            let pause = match node.follow(about.as_ref(), &mut last, &mut at_rest).await {
                Ok(()) => FOLLOW_EVERY,
                Err(why) => {
                    tracing::debug!(%why, "the catalog cannot be followed now");
                    AGAIN
                }
            };
            // Either way it is asked again.
            drop(tokio::time::timeout(pause, moved.notified()).await);
        }
    };
    let unheard = async {
        tokio::time::sleep(UNHEARD_MAX).await;
        node.open_as_kept().await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        () = stop => {}
        () = following => {}
        () = node.keep_lease() => {}
        () = node.keep_listening() => {}
        () = node.keep_reporting() => {}
        () = node.keep_suspects() => {}
        () = leases::run(Arc::clone(&node)) => {}
        () = leases::failback::run(Arc::clone(&node)) => {}
        () = unheard => {}
    }
}

impl Node {
    /// Waits until the catalog's first replica leads, where this is the node that has it: then it is
    /// durable.
    pub async fn has_founded(&self) -> Result<(), StartError> {
        if self.seats.get(CATALOG, PartitionId(0)).is_some() {
            self.catalog.route.leads().await.map_err(StartError::Catalog)?;
        }
        Ok(())
    }

    /// One look at the catalog, and everything that follows from it.
    pub(super) async fn follow(
        self: &Arc<Self>,
        about: Option<&RegisterNode>,
        last: &mut Option<LastAsked>,
        at_rest: &mut Option<Arc<Layout>>,
    ) -> Result<(), HubError> {
        let looking = self.looking_at_hubs.read().await;
        // What is here already was created before the catalog is read: what that lacks is gone.
        let here = self.hubs_here();
        let (heard, layout) = (self.believed_last(), self.layout_after(last).await?);
        if !self.believe(&layout, &heard).await? {
            return Ok(());
        }
        // Before any replica opens: a catalog that lacks its hub is known by this to be an older one.
        self.keep(&layout);
        self.hearing.leasing.know(&layout);
        self.gateway().agreed().hear(layout.charter.edition());
        if let Some(about) = about {
            self.say_who(&layout, about).await?;
        }
        self.seat(&layout, CATALOG, Machine::Catalog, None);
        // First: another hub may have the name by now.
        self.drop_unknown(here, &layout.hubs).await;
        for hub in &layout.hubs {
            self.follow_hub(&layout, hub).await?;
        }
        drop(looking);
        self.tell_wanted(&layout);
        self.leave_unplaced(&layout).await;
        self.mend(&layout).await;
        self.pass_on(&layout).await;
        let layout = Arc::new(layout);
        self.known.send_replace(Arc::clone(&layout));
        self.ready.send_replace(true);
        // Replicas that are new here are to hear who owns them.
        self.hearing.leases_moved.notify_one();
        self.place_replicas(&layout, at_rest).await;
        self.raise_edition(&layout).await;
        Ok(())
    }

    /// Says to the catalog where this node is reached, if it knows something else.
    async fn say_who(&self, layout: &Layout, about: &RegisterNode) -> Result<(), HubError> {
        let is_known = layout.node(self.gateway().me()).is_some_and(|node| {
            node.address == about.address
                && node.name == about.name
                && node.fault_domain == about.fault_domain
                && node.upgrade_domain == about.upgrade_domain
                && node.site == about.site
                && node.labels == about.labels
        });
        if is_known {
            return Ok(());
        }
        // Whether it is a witness was said when it joined, for good.
        let witness = layout.node(self.gateway().me()).is_some_and(|node| node.witness);
        let register = |id: u64| RegisterNode { id, witness, ..about.clone() };
        match self.register(register(self.gateway().me().0)).await? {
            Ok(_) => {}
            // The first node makes itself known when its catalog is new.
            Err(catalog::Refusal::NodeNotFound)
                if layout.nodes.is_empty() && self.gateway().me() == NodeId(1) =>
            {
                drop(self.register(register(0)).await?);
            }
            Err(why) => tracing::error!(
                code = codes::NODE_REFUSED.id,
                %why,
                "the catalog does not take what this node says of itself"
            ),
        }
        self.catalog_moved();
        Ok(())
    }

    /// A node joins, or says again who it is.
    pub async fn register(
        &self,
        node: RegisterNode,
    ) -> Result<Result<catalog::NodeView, catalog::Refusal>, Unavailable> {
        match self.change_layout(catalog::Command::RegisterNode(node)).await? {
            catalog::Reply::Node(node) => Ok(Ok(node)),
            catalog::Reply::Refused(why) => Ok(Err(why)),
            _ => Err(mismatch()),
        }
    }

    pub(super) async fn follow_hub(&self, layout: &Layout, hub: &HubView) -> Result<(), HubError> {
        if hub.deleted.is_some() {
            if self.open_hub_of(hub.id).is_some() {
                self.close_hub(&hub.name).await;
            }
            self.keep_closed(hub).await;
        } else {
            self.open_hub(hub).await?;
        }
        for partition in (0..hub.partitions).map(PartitionId) {
            let machine = Machine::Partition { id: partition, of: hub.partitions };
            if self.seat(layout, hub.id, machine, Some(hub)) {
                // That takes some syncs, and the node's lease is renewed by this very task.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Opens this node's replica of a partition, if it is not open. Whether it has tried to.
    fn seat(&self, layout: &Layout, id: HubId, machine: Machine, hub: Option<&HubView>) -> bool {
        let partition = machine.partition();
        let here = self.gateway().me();
        let kept = self.recovered_of(|group| group == (id, partition));
        let kept = kept.iter().map(|key| key.replica).collect::<Vec<u64>>();
        let Some(seated) = kept_or_placed(layout, (id, partition), here, &kept) else { return false };
        if self.seats.get(id, partition).is_some() || self.hearing.is_broken(id, partition) {
            return false;
        }
        self.take_seat(id, machine, &seated, hub);
        true
    }

    /// Opens a replica, and lets its hub know.
    pub(super) fn take_seat(&self, id: HubId, machine: Machine, seated: &ReplicaSpec, hub: Option<&HubView>) {
        let partition = machine.partition();
        let open_here = hub.and_then(|hub| self.hub_here(hub.id));
        let (links, mode) = match (&open_here, hub) {
            (Some(open), Some(hub)) => (Some(Arc::clone(&open.links)), hub.mode),
            (None, Some(_)) => return,
            (_, None) => (None, Mode::Conservative),
        };
        let opened = tokio::task::block_in_place(|| self.open_partition(id, machine, seated, (links, mode)));
        let address = match opened {
            Ok(address) => address,
            Err(why) => return stays_closed(id, partition, &why),
        };
        tracing::info!(hub = id.0, partition = partition.0, replica = seated.replica.0, "a replica is open");
        match open_here.as_ref().map_or(Some(&self.catalog), |hub| hub.member(partition).ok()) {
            Some(member) => member.opened(address),
            None => debug_assert!(false, "a hub has all its partitions"),
        }
    }

    /// Closes this node's replica of a partition until the next start. All that it has stays on disk.
    pub(super) async fn close_replica(&self, group: (HubId, PartitionId), why: Broken) {
        self.hearing.broke(group, why);
        self.leave_seat(group).await;
    }

    async fn leave_seat(&self, (hub, partition): (HubId, PartitionId)) {
        if let Ok(member) = self.member_of(hub, partition) {
            member.release().await;
        }
        self.seats.remove(hub, partition);
    }

    /// Says to every replica here where the others are and who should take part.
    fn tell_wanted(&self, layout: &Layout) {
        let (me, connected) = (self.gateway().me(), self.hearing.connected());
        // Nobody waits for a node that is given up: only a leader can put another in its place.
        let is_heard = |node| node == me || connected.contains(&node) || is_given_up(layout, node);
        for (seat, address) in self.seats.all() {
            let Some(placement) = layout.placement(seat.hub, seat.partition) else { continue };
            for (replica, node) in others(placement) {
                seat.learn(replica, node);
            }
            let wanted = MembersWanted::of(placement, seat.key.replica, &seat.heard(), is_heard);
            if !seat.knows(&wanted) {
                address.send(Event::Wanted(wanted));
            }
        }
    }

    /// Takes leave of replicas that are placed elsewhere and no member of their group any more.
    async fn leave_unplaced(&self, layout: &Layout) {
        for (seat, address) in self.seats.all() {
            let replica = seat.key.replica;
            if stays(layout, (seat.hub, seat.partition), replica) {
                continue;
            }
            if let Some((members, following)) = self.members_soon((seat.hub, seat.partition)).await
                && has_left(&members, replica)
                && self.can_spare(&address, following).await
            {
                tracing::info!(hub = seat.hub.0, partition = seat.partition.0, replica, "a replica has left");
                self.leave_seat((seat.hub, seat.partition)).await;
                self.metrics.partitions.halted.dec_by(seat.has_halted().into());
                if seat.is_damaged() {
                    // Until its rows are out of the way.
                    self.metrics.partitions.halted.inc();
                    self.put_aside((seat.hub, seat.partition), seat.key);
                } else if !tokio::task::block_in_place(|| self.forget(&[seat.key])) {
                    // The next replica here would open them as its own. `mend` tries again.
                    self.metrics.partitions.halted.inc();
                    self.hearing.broke((seat.hub, seat.partition), Broken::Failed(seat.key));
                }
                // Another one may be placed here by now.
                self.hearing.moved.notify_one();
            }
        }
    }

    /// Whether a replica that has left may be removed: one that has what its leader has lost waits for a person.
    async fn can_spare(&self, replica: &Address, following: ReplicationProgress) -> bool {
        self.config.placement.discard_forked || replica.compare(following.position).await == Ok(true)
    }

    /// [`Self::members_following`], where there is a leader that answers at once: nobody here waits for an election.
    pub(super) async fn members_soon(
        &self,
        group: (HubId, PartitionId),
    ) -> Option<(Membership, ReplicationProgress)> {
        self.leader_of(group)?;
        tokio::time::timeout(MEMBERS_WAIT, self.members_following(group)).await.ok()?.ok()
    }

    /// Who takes part in a partition's group and how they follow, as its leader says.
    pub(crate) async fn members_following(
        &self,
        (hub, partition): (HubId, PartitionId),
    ) -> Result<(Membership, ReplicationProgress), Unavailable> {
        let member = self.member_of(hub, partition)?;
        match member.route.ask(&self.catalog_admission, Query::Members, None).await? {
            QueryResult::Members(members, following) => Ok((members, following)),
            _ => Err(mismatch()),
        }
    }
}

/// The replica of a partition that is to be on a node, if one is.
pub fn seated(layout: &Layout, (hub, partition): (HubId, PartitionId), node: NodeId) -> Option<ReplicaSpec> {
    let placement = layout.placement(hub, partition)?;
    let replica = placement.replicas.iter().find(|replica| replica.node == node)?;
    Some(seated_as(layout, placement, replica.replica))
}

fn seated_as(layout: &Layout, placement: &PlacementView, replica: u64) -> ReplicaSpec {
    ReplicaSpec {
        replica: ReplicaId(replica),
        voters: placement.first.iter().copied().map(ReplicaId).collect(),
        others: others(placement),
        may_have_company: layout.is_kept || placement.replicas.iter().any(|placed| placed.replica != replica),
    }
}

/// The same, or the one that the node had when it stopped, if that was another: its group may need it until others
/// have taken its place. By a layout that was kept no replica begins.
pub fn kept_or_placed(
    layout: &Layout,
    group: (HubId, PartitionId),
    node: NodeId,
    kept: &[u64],
) -> Option<ReplicaSpec> {
    if layout.is_kept && (kept.is_empty() || mutants::active("replicas-wait-for-the-catalog")) {
        return None;
    }
    let placed = seated(layout, group, node);
    let is_placed = |replica: &&u64| placed.as_ref().is_some_and(|placed| placed.replica.0 == **replica);
    let Some(kept) = kept.iter().find(is_placed).or(kept.first()) else { return placed };
    Some(seated_as(layout, layout.placement(group.0, group.1)?, *kept))
}

/// Whether a replica is to stay where it is, as far as the catalog knows of its partition.
pub fn stays(layout: &Layout, (hub, partition): (HubId, PartitionId), replica: u64) -> bool {
    let placement = layout.placement(hub, partition);
    placement.is_none_or(|placement| placement.replicas.iter().any(|placed| placed.replica == replica))
}

/// Whether a replica has no part in its group any more, so that it can be removed.
pub fn has_left(members: &Membership, replica: u64) -> bool {
    !members.is_joint() && !members.contains(ReplicaId(replica))
}

/// Where the replicas of a partition are.
pub fn others(placement: &PlacementView) -> BTreeMap<u64, NodeId> {
    placement.replicas.iter().map(|replica| (replica.replica, replica.node)).collect()
}
