//! Converges one node on the catalog. A round has these stages:
//!
//! 1. Read the catalog, and stop if it has been [rolled back](crate::rollback).
//! 2. Cache the layout on disk, and register this node if its description has changed.
//! 3. Drop removed hubs. Open the other hubs and their local replicas.
//! 4. Give each replica its desired members. Remove the replicas that have left their groups.
//! 5. [Repair](crate::repair) faulty replicas, then publish the layout.
//! 6. On the catalog leader: [move replicas](crate::placer) and raise the [cluster version](crate::cluster_version).
//!
//! Nothing is closed or deleted while the catalog is unreachable. An open replica is deleted only if the catalog no
//! longer places it, its leader reports that it has left, and it holds nothing that the leader has lost.

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::catalog::{AuditCheckpoint, CATALOG, HubView, Refusal, RegisterNode};
use engine::cluster_version::CLUSTER_VERSION_MIN;
use engine::id::{HubId, NodeId, PartitionId};
use engine::serving::Group;

use crate::placer::{Placer, PlacerEvent, is_lost};
use crate::protocol::MembersQuery;
use crate::repair::{self, RepairEvent};
use crate::replicas::{has_left, is_placed, place_of, replica_to_open};
use crate::rollback::{self, Verdict};
use crate::{Action, Event, Layout, LocalState, cluster_version};

/// In a registration, asks the catalog to assign the node id.
const NEW_NODE: u64 = 0;

/// The state machine of one node.
#[derive(Debug, Default)]
pub struct Reconciler {
    registration: Option<RegisterNode>,
    discard_forked: bool,
    /// The round whose layout has not passed the rollback check yet.
    reading: Option<Reading>,
    /// The last layout that passed the check, or the cached one.
    layout: Arc<Layout>,
    placer: Placer,
}

#[derive(Debug)]
struct Reading {
    previous: Arc<Layout>,
    /// Listed before the catalog is read, so that a hub created meanwhile is not mistaken for a removed one.
    stored_hubs: BTreeSet<HubId>,
    /// A layout that is accepted if the audit log contains the checkpoint.
    unverified: Option<(Arc<Layout>, AuditCheckpoint)>,
}

impl Reconciler {
    /// `registration` is this node's description, to be kept current in the catalog. With `discard_forked`, a replica
    /// that has left its group is deleted even if it holds entries that its leader has lost.
    pub fn new(registration: Option<RegisterNode>, discard_forked: bool) -> Self {
        Self { registration, discard_forked, ..Self::default() }
    }

    /// Returns the actions to execute, under the rules of [`protocol`](crate::protocol).
    pub fn step(&mut self, event: Event, local: &dyn LocalState) -> Vec<Action> {
        let actions = match event {
            Event::Start(previous) => {
                self.reading = Some(Reading { previous, stored_hubs: local.stored_hubs(), unverified: None });
                Some(vec![Action::ReadCatalog])
            }
            Event::CatalogUnreachable(cached) => Some(self.open_cached(cached)),
            Event::CheckCachedHub(hub) => {
                (!local.is_contested(hub.id)).then(|| sync_hub(&hub, false).collect())
            }
            Event::CatalogRead(layout) => self.reading.take().map(|reading| {
                let verdict = rollback::check(&layout, &reading.previous);
                self.on_verdict(verdict, reading, layout, local)
            }),
            Event::AuditRead(page) => self.reading.take().and_then(|mut reading| {
                let (layout, checkpoint) = reading.unverified.take()?;
                Some(self.on_verdict(rollback::verify(&page, checkpoint), reading, layout, local))
            }),
            Event::RegistrationRefused(id, why) => self.on_refused(id, why).map(|action| vec![action]),
            Event::CheckReplica(group) => self.open_replica(group, local).map(|action| vec![action]),
            Event::CheckMembers => Some(self.check_members(local)),
            Event::RemovalMembers(key, (members, progress)) => {
                has_left(&members, key.replica).then(|| match self.discard_forked {
                    true => vec![Action::RemoveReplica(key)],
                    false => vec![Action::CompareWithLeader(key, progress.position)],
                })
            }
            Event::Redundant(key) => Some(vec![Action::RemoveReplica(key)]),
            Event::CheckClusterVersion => {
                // The first node of a new cluster registers before it raises the version.
                let registered = self.layout.node(local.node_id());
                registered
                    .and_then(|_| cluster_version::next(&self.layout, local))
                    .map(|raise| vec![Action::RaiseClusterVersion(raise)])
            }
            Event::Repair(event) => Some(repair::step(event, &self.layout, local)),
            Event::Placer(event) => Some(self.placer.step(event, &self.layout, local)),
        };
        actions.unwrap_or_default()
    }

    fn on_verdict(
        &mut self,
        verdict: Verdict,
        reading: Reading,
        layout: Arc<Layout>,
        local: &dyn LocalState,
    ) -> Vec<Action> {
        match verdict {
            Verdict::Current => {
                self.layout = layout;
                self.converge(reading.stored_hubs, local)
            }
            Verdict::Unverified(checkpoint) => {
                self.reading = Some(Reading { unverified: Some((layout, checkpoint)), ..reading });
                vec![Action::ReadAuditEvent(checkpoint.number)]
            }
            Verdict::RolledBack => {
                let leader = layout.leaders.get(&(CATALOG, PartitionId(0))).copied();
                let contested = rollback::contested_hubs(&layout, &reading.previous).cloned();
                contested.map(Action::CloseContestedHub).chain([Action::ReportRollback(leader)]).collect()
            }
        }
    }

    /// Stages 2 to 6.
    fn converge(&self, stored_hubs: BTreeSet<HubId>, local: &dyn LocalState) -> Vec<Action> {
        let layout = &self.layout;
        // Cache before any replica opens: after a restart, the cache exposes a catalog that predates the replica's hub.
        let mut actions = vec![Action::Accept(Arc::clone(layout)), Action::Configure(Arc::clone(layout))];
        if let Some(registration) = self.changed_registration(local.node_id()) {
            actions.extend([Action::Register(registration), Action::AnnounceChange]);
        }
        actions.push(Action::Step(Event::CheckReplica((CATALOG, PartitionId(0)))));
        if layout.cluster_settings.cluster_version().max(local.known_cluster_version()) < CLUSTER_VERSION_MIN
        {
            // Only the catalog runs, until its leader has raised the version.
            let steps = [Event::CheckMembers, Event::CheckClusterVersion].map(Action::Step);
            return actions.into_iter().chain([Action::HubsSynced]).chain(steps).collect();
        }
        // Drop before opening: a new hub may have taken the name of a removed one.
        actions.extend(removed_hubs(stored_hubs, &layout.hubs).into_iter().map(Action::DropHub));
        actions.extend(layout.hubs.iter().flat_map(|hub| sync_hub(hub, true)));
        actions.extend([
            Action::HubsSynced,
            Action::Step(Event::CheckMembers),
            Action::Step(Event::Repair(RepairEvent::CheckFaults)),
            Action::Step(Event::Repair(RepairEvent::CheckSpace)),
            Action::Publish(Arc::clone(layout)),
            Action::Step(Event::Placer(PlacerEvent::Start)),
            Action::Step(Event::CheckClusterVersion),
        ]);
        actions
    }

    /// The cache may be stale, so this only reopens existing replicas. It deletes nothing and changes no membership.
    fn open_cached(&mut self, cached: Arc<Layout>) -> Vec<Action> {
        self.layout = Arc::new(Layout { is_kept: true, ..Arc::unwrap_or_clone(cached) });
        let mut actions = vec![Action::Configure(Arc::clone(&self.layout))];
        actions.extend(self.layout.hubs.iter().cloned().map(Event::CheckCachedHub).map(Action::Step));
        actions.push(Action::Publish(Arc::clone(&self.layout)));
        actions
    }

    fn changed_registration(&self, me: NodeId) -> Option<RegisterNode> {
        let (own, registered) = (self.registration.as_ref()?, self.layout.node(me));
        let is_current = registered.is_some_and(|node| {
            node.address == own.address
                && node.name == own.name
                && node.fault_domain == own.fault_domain
                && node.upgrade_domain == own.upgrade_domain
                && node.site == own.site
                && node.labels == own.labels
        });
        // The witness role is fixed when a node joins.
        let witness = registered.is_some_and(|node| node.witness);
        (!is_current).then(|| RegisterNode { id: me.0, witness, ..own.clone() })
    }

    fn on_refused(&self, id: u64, why: Refusal) -> Option<Action> {
        // The first node adds itself to its new catalog.
        if id == 1 && why == Refusal::NodeNotFound && self.layout.nodes.is_empty() {
            return Some(Action::Register(RegisterNode {
                id: NEW_NODE,
                witness: false,
                ..self.registration.clone()?
            }));
        }
        (id != NEW_NODE).then_some(Action::ReportRefusal(why))
    }

    fn open_replica(&self, group: Group, local: &dyn LocalState) -> Option<Action> {
        if !local.may_open(group) {
            return None;
        }
        let spec = replica_to_open(&self.layout, group, local.node_id(), &local.stored_replicas(group))?;
        Some(Action::OpenReplica(group, spec, self.layout.hubs.iter().find(|hub| hub.id == group.0).cloned()))
    }

    fn check_members(&self, local: &dyn LocalState) -> Vec<Action> {
        let (layout, open) = (&self.layout, local.hosted_replicas());
        // A lost node counts as reachable so that no election waits for it: only a leader can replace its replicas.
        let lost = layout.absent.nodes.keys().copied().filter(|node| is_lost(layout, *node));
        let reachable =
            Arc::new(lost.chain(local.connected_nodes()).chain([local.node_id()]).collect::<BTreeSet<_>>());
        let placements = open
            .iter()
            .map(|key| place_of(*key))
            .filter_map(|(hub, partition)| layout.placement(hub, partition));
        let updates =
            placements.map(|placement| Action::SetMembers(placement.clone(), Arc::clone(&reachable)));
        let unplaced = open.iter().filter(|key| !is_placed(layout, place_of(**key), key.replica));
        updates.chain(unplaced.map(|key| Action::QueryMembers(vec![MembersQuery::Removal(*key)]))).collect()
    }
}

fn sync_hub(hub: &HubView, is_required: bool) -> impl Iterator<Item = Action> {
    let replicas = (0..hub.partitions).map(|id| Action::Step(Event::CheckReplica((hub.id, PartitionId(id)))));
    std::iter::once(Action::SyncHub { hub: hub.clone(), is_required }).chain(replicas)
}

/// The stored hubs that the catalog no longer lists. `stored` must have been collected before `listed` was read.
pub fn removed_hubs(mut stored: BTreeSet<HubId>, listed: &[HubView]) -> BTreeSet<HubId> {
    for hub in listed {
        stored.remove(&hub.id);
    }
    stored
}
