//! The simulated operator: adds nodes, creates the hub, moves its lease and drains nodes. `faults` schedules these.

use std::collections::BTreeSet;

use bytes::Bytes;
use control::repair::without;
use engine::catalog::placement::{self, Loads, Requirements};
use engine::catalog::{
    self, Audited, CreateHub, HUB_KEY_BYTES, Lease, Link, MoveLease, NodeState, NodeView, PlaceReplicas,
    Placed, PlacementPolicy, PlacementView, RaiseClusterVersion, RegisterNode, RemoveNode, ReplicaView,
    SetNodeState, SetPlacementPolicy, SetReplication, Survive,
};
use engine::id::{NodeId, PartitionId};
use engine::partition::command::RequestId;
use engine::partition::feed::command::LeaseCause;
use engine::rows::WorkingSet;
use node::leases::steps;
use partition::messages::{Outcome, Request, Settled};
use replication::ReplicaId;

use super::leases::site;
use crate::cluster::World;
use crate::cluster::leases::app;
use crate::cluster::process::{CATALOG, HUB, Setup, node_id};
use crate::cluster::queue::{MS, Requester, SimEvent};
use crate::violation::{Violation, require};

/// How long a cluster may take to come up.
const TIMEOUT: u64 = 20_000 * MS;
const HUB_NAME: &str = "orders";

impl World {
    /// Bootstraps the cluster, without faults.
    pub fn found(&mut self) -> Result<(), Violation> {
        for node in 0..self.nodes.len() {
            let (name, site) = (format!("n{}", node + 1), site(node, &self.setup));
            let join = Bytes::from(format!("{name} joins a cluster"));
            let (address, fault_domain) = (format!("{name}:4003"), fault_domain(node, &self.setup));
            let witness = self.setup.is_witness(node);
            let register =
                RegisterNode { name, address, fault_domain, site, join, witness, ..RegisterNode::default() };
            self.operate(&catalog::Command::RegisterNode(register))?;
            if node == 0 {
                // As a single node does. Later nodes report their version before they join.
                let raise =
                    RaiseClusterVersion { to: engine::cluster_version::CLUSTER_VERSION, nodes: vec![1] };
                self.operate(&catalog::Command::RaiseClusterVersion(raise))?;
            }
        }
        let nodes = self.catalog_rows().and_then(|rows| catalog::nodes(&rows, None, usize::MAX).ok());
        self.checkers.grants.on_wanted(self.setup.voters);
        let create = create(&nodes.unwrap_or_default(), &self.setup);
        self.operate(&catalog::Command::CreateHub(create))?;
        let until = self.now + TIMEOUT;
        let is_led = |world: &Self| {
            (0..world.setup.partitions).map(PartitionId).all(|partition| world.leader(partition).is_some())
        };
        let up = self.run(until, is_led)?;
        require(up, "ClusterComesUp", || "some partition is not led".to_owned())
    }

    /// Proposes a catalog command and waits for the reply.
    fn operate(&mut self, command: &catalog::Command) -> Result<(), Violation> {
        let until = self.now + TIMEOUT;
        while self.now < until {
            self.operator = None;
            self.send_to_catalog(command.clone(), Requester::Operator);
            self.run(self.now + 300 * MS, |world| world.operator.is_some())?;
            if let Some(Settled::Reply(Ok(Outcome::Catalog(reply)))) = self.operator.take() {
                self.trace.line(format_args!("{} {reply:?}", self.now));
                return require(!matches!(*reply, catalog::Reply::Refused(_)), "ClusterComesUp", || {
                    format!("{command:?} is refused: {reply:?}")
                });
            }
        }
        Err(Violation { invariant: "ClusterComesUp", detail: format!("nobody answers {command:?}") })
    }

    fn send_to_catalog(&mut self, command: catalog::Command, caller: Requester) {
        let Some(to) = self.leader(CATALOG) else { return };
        let (at, request) = (self.soon(50, MS), Box::new(Request::Catalog(command)));
        self.queue.push(at, SimEvent::Ask { to, partition: CATALOG, request, requester: caller });
    }

    /// The catalog leader's rows.
    pub(super) fn catalog_rows(&self) -> Option<WorkingSet> {
        let process = self.nodes.get(self.leader(CATALOG)?)?.process.as_ref()?;
        process.replicas.get(&CATALOG)?.core.whole().ok()
    }

    /// The hub's lease, as the catalog has it.
    pub(super) fn lease_now(&self) -> Option<Lease> {
        catalog::lease(&self.catalog_rows()?, HUB).ok()?
    }

    /// Starts a handover to another site and app, with a timeout.
    pub(super) fn hand_hub_over(&mut self, to: u64, seconds_max: u32) {
        let Some(lease) = self.lease_now() else { return };
        self.marks.reach("hub handed over");
        let command = MoveLease {
            hub: lease.hub,
            version: lease.version,
            to: format!("site-{to}"),
            cause: LeaseCause::HandOver.into(),
            by: "operator".to_owned(),
            operation: format!("at-{}", self.now),
            seconds_max,
            epoch_known: 0,
            reason: 0,
            app: Some(app(lease.epoch)),
        };
        // A distinct actor name identifies each handover in the audit log.
        let counter =
            self.hand_over.as_ref().and_then(catalog::Command::request).map_or(0, |last| last.counter) + 1;
        self.hand_over = Some(catalog::Command::Audited(Box::new(Audited {
            by: format!("operator-{counter}"),
            command: Some(catalog::Command::MoveLease(command)),
            request: Some(RequestId { source: "operator".to_owned(), counter }),
        })));
        self.request_handover();
    }

    /// Resends the last handover to the current catalog leader, like a gateway that got no reply.
    pub(crate) fn request_handover(&mut self) {
        if let Some(command) = self.hand_over.clone() {
            self.send_to_catalog(command, Requester::Peer);
        }
    }

    /// ChangesCountOnce: a resent handover appears in the audit log at most once. AuditEventsAreChained: each audit event
    /// links to the previous one.
    pub fn check_audit_log(&self) -> Result<(), Violation> {
        let page = self.catalog_rows().and_then(|rows| catalog::audit_events(&rows, 0, usize::MAX).ok());
        let audit_events = page.map(|page| page.audit_events).unwrap_or_default();
        let chain =
            audit_events.iter().try_fold(Link::default(), |link, audit_event| link.follow(audit_event));
        require(chain.is_ok(), "AuditEventsAreChained", || format!("{chain:?}"))?;
        let mut seen = BTreeSet::new();
        let again = audit_events.iter().find(|audit_event| !seen.insert(&audit_event.by));
        require(again.is_none(), "ChangesCountOnce", || format!("{again:?} was done before"))
    }

    /// Aborts a handover in progress.
    pub(super) fn give_up(&mut self) {
        let Some(lease) = self.lease_now().filter(Lease::is_leaving) else { return };
        self.marks.reach("hand-over given up");
        let back = steps::send(&lease, lease.owner.clone(), LeaseCause::GivenUp, 0);
        self.send_to_catalog(catalog::Command::MoveLease(back), Requester::Peer);
    }

    /// Excludes a node from the hub's placement and prefers the next one as leader. `None` lifts both.
    pub(super) fn bar(&mut self, node: Option<usize>) {
        let domain = |node: usize| fault_domain(node % self.nodes.len(), &self.setup);
        let (invalid, preferred_leader) =
            (node.map(domain).into_iter().collect(), node.map(|node| domain(node + 1)));
        let policy = PlacementPolicy { required: Vec::new(), invalid, preferred_leader };
        let command = SetPlacementPolicy { name: HUB_NAME.to_owned(), policy };
        self.send_to_catalog(catalog::Command::SetPlacementPolicy(command), Requester::Peer);
    }

    /// Sets the hub's replica count, limited by the number of nodes.
    pub(super) fn replicate(&mut self, replicas: u64) {
        self.setup.voters = replicas.min(self.setup.capacity_without(&[]));
        self.marks.reach("another number of replicas wanted");
        self.checkers.grants.on_wanted(self.setup.voters);
        let target = u32::try_from(self.setup.voters).unwrap_or(0);
        let command = SetReplication { name: HUB_NAME.to_owned(), target, ..SetReplication::default() };
        self.send_to_catalog(catalog::Command::SetReplication(command), Requester::Peer);
    }

    /// Moves this replica, or any, to another node, like `partition add-replica --instead-of`.
    pub(super) fn move_by_hand(&mut self, partition: PartitionId, replica: Option<u64>) {
        let Some((placement, any)) = self.any_replica(partition) else { return };
        let leaves = replica.unwrap_or(any.replica);
        let mut free: Vec<_> =
            (0..self.nodes.len()).filter(|node| self.process_id(*node).is_some()).collect();
        free.retain(|node| placement.replicas.iter().all(|it| it.node != node_id(*node)));
        let Some(added) = free.get(self.any_below(free.len())).copied().map(node_id) else { return };
        let nodes = placement
            .replicas
            .iter()
            .map(|it| if it.replica == leaves { added.0 } else { it.node.0 })
            .collect();
        self.marks.reach("replica moved by hand");
        self.place_by_hand(PlaceReplicas {
            hub: HUB.0,
            partition: partition.0,
            version: placement.version,
            nodes,
        });
    }

    /// Evicts one replica, like `partition rebuild`. Returns whether one could be spared.
    pub(super) fn rebuild(&mut self, partition: PartitionId) -> bool {
        let spare =
            self.any_replica(partition).filter(|_| (0..self.nodes.len()).all(|node| self.can_spare(node)));
        let Some(step) = spare.and_then(|(placement, it)| without(&placement, it.replica)) else {
            return false;
        };
        self.marks.reach("replica rebuilt by hand");
        self.checkers.grants.on_evicted(partition);
        self.place_by_hand(step);
        true
    }

    fn place_by_hand(&mut self, step: PlaceReplicas) {
        self.trace.line(format_args!("{} a person asks for {step:?}", self.now));
        self.send_to_catalog(catalog::Command::PlaceReplicas(step), Requester::Peer);
    }

    /// Picks a replica if the partition has settled. Operators may change no other.
    fn any_replica(&mut self, partition: PartitionId) -> Option<(PlacementView, ReplicaView)> {
        let placement = catalog::placement(&self.catalog_rows()?, HUB, partition).ok()?;
        let any = *placement.replicas.get(self.any_below(placement.replicas.len()))?;
        let placed = placement.replicas.iter().map(|it| ReplicaId(it.replica)).collect();
        let leader = self.hosted_replica(self.process_id(self.leader(partition)?)?, partition)?;
        (leader.core.group().members().voters == placed).then_some((placement, any))
    }

    /// Drains or resumes a node.
    pub(super) fn drain(&mut self, node: usize, state: NodeState) {
        self.send_to_catalog(set_state(node_id(node), state), Requester::Peer);
    }
}

impl World {
    /// Removes permanently lost nodes once their replicas have moved, and resumes drained nodes, retrying lost
    /// commands. Returns what is left to do.
    pub(super) fn tidy_up(&mut self) -> Option<String> {
        let lost: Vec<_> = self.lost.iter().copied().map(node_id).collect();
        let rows = self.catalog_rows()?;
        let nodes = catalog::nodes(&rows, None, usize::MAX).ok()?;
        let mut left = None;
        let hub = catalog::hub(&rows, HUB_NAME).ok()??;
        if u64::from(hub.replicas_target) != self.setup.voters {
            left = Some(format!("the hub wants {} replicas", hub.replicas_target));
            self.replicate(self.setup.voters);
        }
        if hub.placement != PlacementPolicy::default() {
            left = Some("the hub is kept off a node".to_owned());
            self.bar(None);
        }
        for NodeView { id, state, .. } in nodes {
            let command = match (lost.contains(&id), state) {
                (true, NodeState::Draining) => catalog::Command::RemoveNode(RemoveNode { node: id.0 }),
                (true, _) => set_state(id, NodeState::Draining),
                (false, NodeState::Active) => continue,
                (false, _) => set_state(id, NodeState::Active),
            };
            left = Some(format!("{id} is {state:?}, asked is {command:?}"));
            self.send_to_catalog(command, Requester::Peer);
        }
        left
    }
}

fn fault_domain(node: usize, setup: &Setup) -> String {
    format!("/{}/rack-{}/n{}", site(node, setup), node / 2 % 3, node + 1)
}

fn set_state(NodeId(node): NodeId, state: NodeState) -> catalog::Command {
    catalog::Command::SetNodeState(SetNodeState { node, state: state.into(), version: None })
}

fn create(nodes: &[NodeView], setup: &Setup) -> CreateHub {
    let (partitions, target) = (setup.partitions, usize::try_from(setup.voters).unwrap_or(0));
    let policy = PlacementPolicy::ANYWHERE;
    // Some hubs grow from one replica, like those of `outlast dev`, under load and faults.
    let first = if setup.seed % 13 == 6 { 1 } else { target };
    let requirements =
        Requirements { survive: Survive::Host, target: first, min: first, one_domain_is_fine: true, policy };
    let mut loads = Loads::new();
    let mut place = |_| {
        let nodes =
            placement::place(nodes, &loads, requirements, &[]).map(|placed| placed.nodes).unwrap_or_default();
        nodes.iter().for_each(|node| *loads.entry(*node).or_default() += 1);
        Placed { nodes: nodes.into_iter().map(|node| node.0).collect() }
    };
    CreateHub {
        name: HUB_NAME.to_owned(),
        partitions,
        key: Bytes::from_static(&[7; HUB_KEY_BYTES]),
        replicas_target: u32::try_from(target).unwrap_or(0),
        placements: (0..partitions).map(&mut place).collect(),
        owner: Some("site-0".to_owned()),
        ..CreateHub::default()
    }
}
