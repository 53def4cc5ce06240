//! The control plane of a simulated cluster: the production controllers over simulated calls between nodes.
//!
//! - `driver` runs the `control` crate, with `local_state`, `replicas`, `placer` and `repair`
//! - `leases`: the app lease; [`node_lease`]: whether a node may serve; `lineages`: ending a lineage
//! - `fault_injection`, `corruption`, `rollback`, `sites`: faults; `operator`: administrative commands
//! - `settled`: whether the cluster has converged on the catalog
//!
//! A new round drops the responses to earlier queries, but commands in flight still arrive. Leader discovery is not
//! simulated: a node knows the leaders that it can reach.

mod corruption;
mod driver;
mod fault_injection;
mod leases;
pub(crate) mod lineages;
mod local_state;
pub(crate) mod node_lease;
mod operator;
mod placer;
mod repair;
mod replicas;
mod rollback;
mod settled;
mod sites;

use std::collections::BTreeMap;
use std::slice::from_ref;
use std::sync::Arc;

use control::Layout;
use control::protocol::MembersQuery;
use control::repair::RepairEvent;
use control::{Event, Reconciler};
use engine::catalog::Reply;
use engine::catalog::placement::NodeLiveness;
use engine::id::{HubId, NodeId, PartitionId};
use engine::serving::clocks::Clocks;
use engine::serving::lease::Lease;
use engine::serving::seed::Seed;
use node::leases::steps::LeaseTracker;
use partition::messages::{Outcome, Query, QueryResult, Request, Settled};
use storage::GroupKey;

use self::leases::AdvancingMove;
use crate::cluster::World;
use crate::cluster::process::{CATALOG, HUB, node_id};
use crate::cluster::queue::{ProcessId, Requester, SimEvent};
use crate::violation::Violation;

/// The control-plane state of one process.
#[derive(Debug, Default)]
pub struct Control {
    calls: BTreeMap<u64, Call>,
    next: u64,
    /// The last accepted layout.
    layout: Arc<Layout>,
    /// Reconciler rounds started so far.
    rounds: u64,
    /// The layout being read, and the number of outstanding responses.
    reading: (Layout, usize),
    reconciler: Reconciler,
    /// Groups of the current plan whose unfinished membership change a new move would replace.
    redirected: Vec<PartitionId>,
    /// Steps that its scrubber has taken.
    scrubbed: usize,
    /// The failure detector.
    silence: NodeLiveness,
    watch: LeaseTracker,
    raising: Option<AdvancingMove>,
    /// This process's node lease.
    lease: Lease,
    /// The time according to the seed nodes.
    clocks: Clocks,
    /// Its state as a grantor of node leases.
    seed: Option<Seed>,
    /// Whether it held a node lease at the last renewal.
    served: bool,
}

/// An outstanding request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Call {
    /// Reads a part of the layout.
    Layout,
    /// Queries a group's members.
    Members(MembersQuery),
    /// Proposes a placement without this replica.
    Evict(GroupKey),
    /// Reads the app leases.
    Leases,
    /// Raises a partition's epoch.
    Raise(PartitionId),
    /// Reads a partition's epoch.
    Epoch(PartitionId),
    /// Proposes a catalog change and ignores the reply.
    Change,
    /// Grants a lease whose epoch every partition has.
    Grant,
}

/// The body of a call.
#[derive(Debug)]
enum CallBody {
    Request(Request),
    Query(Query),
}

/// Converts the simulator's partition id to the server's group id.
fn group(partition: PartitionId) -> (HubId, PartitionId) {
    if partition == CATALOG { (HubId(0), PartitionId(0)) } else { (HUB, partition) }
}

/// The inverse of [`group`].
fn partition_of((hub, partition): (HubId, PartitionId)) -> PartitionId {
    if hub == HUB { partition } else { CATALOG }
}

impl World {
    /// Starts the control loops of a new process.
    pub(crate) fn begin_control(&mut self, process_id: ProcessId) {
        self.queue.push(self.now + 1, SimEvent::Follow(process_id));
        self.queue.push(self.now + 1, SimEvent::PollLeases(process_id));
        self.begin_serving(process_id);
    }

    /// The hub's partitions, and the catalog.
    fn groups(&self) -> Vec<PartitionId> {
        (0..self.setup.partitions).map(PartitionId).chain([CATALOG]).collect()
    }

    fn control(&mut self, process_id: ProcessId) -> Option<&mut Control> {
        self.process(process_id).map(|process| &mut process.control)
    }

    /// Calls a random one of the nodes that consider themselves the partition's leader.
    fn call_leader(&mut self, process_id: ProcessId, partition: PartitionId, message: CallBody, call: Call) {
        let leaders = self.leaders(partition);
        let chosen = usize::try_from(self.random.below(leaders.len().max(1) as u64)).unwrap_or(0);
        let Some((_, to)) = leaders.get(chosen).copied() else { return };
        let Some(control) = self.control(process_id) else { return };
        control.next += 1;
        let caller = Requester::Node(process_id, control.next);
        control.calls.insert(control.next, call);
        let committed = self.checkers.committed.highest(partition);
        let Some(delay) = self.network.deliveries(process_id.node, to).first().copied() else { return };
        let message = match message {
            CallBody::Request(request) => {
                SimEvent::Ask { to, partition, request: Box::new(request), requester: caller }
            }
            CallBody::Query(query) => {
                SimEvent::Query { to, partition, query: Box::new(query), committed, requester: caller }
            }
        };
        self.queue.push(self.now + delay, message);
    }

    /// Sends a leader's response to the calling node.
    pub(crate) fn reply_to_node(
        &mut self,
        (process_id, partition): (ProcessId, PartitionId),
        (requester, call): (ProcessId, u64),
        settled: Settled,
    ) -> Result<(), Violation> {
        let leases = match &settled {
            Settled::Reply(Ok(Outcome::Catalog(reply))) => match &**reply {
                Reply::Lease(lease) => from_ref(lease),
                _ => &[],
            },
            Settled::Answer(Ok(QueryResult::Leases(leases))) => leases.as_slice(),
            Settled::Reply(_) | Settled::Answer(_) => &[],
        };
        leases.iter().try_for_each(|lease| self.checkers.steps.on_lease(lease))?;
        if let Settled::Reply(Ok(Outcome::Partition(engine::partition::effect::Reply::Done))) = &settled
            && let Some(hosted) = self.hosted_replica(process_id, partition)
            && let Ok(meta) = hosted.core.meta()
        {
            self.checkers.grants.on_raised(partition, meta.epoch.lease);
        }
        if let Some(delay) = self.network.deliveries(process_id.node, requester.node).first() {
            self.queue.push(self.now + delay, SimEvent::CallReply(requester, call, Box::new(settled)));
        }
        Ok(())
    }

    /// Delivers a response.
    pub(crate) fn on_call_reply(
        &mut self,
        process_id: ProcessId,
        call: u64,
        settled: Settled,
    ) -> Result<(), Violation> {
        let call = self.control(process_id).and_then(|control| control.calls.remove(&call));
        match (call, settled) {
            (Some(Call::Layout), Settled::Answer(Ok(answer))) => self.on_layout_reply(process_id, answer),
            (Some(Call::Leases), Settled::Answer(Ok(QueryResult::Leases(leases)))) => {
                self.on_leases_reply(process_id, leases)
            }
            (Some(Call::Members(query)), Settled::Answer(Ok(QueryResult::Members((members, progress))))) => {
                self.on_members_reply(process_id, query, Some((members, progress)))
            }
            (Some(Call::Members(query)), Settled::Answer(_)) => {
                self.on_members_reply(process_id, query, None)
            }
            (Some(Call::Evict(key)), Settled::Reply(Ok(Outcome::Catalog(reply))))
                if matches!(*reply, Reply::Placement(_)) =>
            {
                self.reconcile(process_id, Event::Repair(RepairEvent::Evicted(key)))
            }
            (Some(Call::Raise(partition)), Settled::Reply(reply)) => {
                let reply = match reply {
                    Ok(Outcome::Partition(reply)) => Some(reply),
                    Ok(Outcome::Catalog(_)) | Err(_) => None,
                };
                self.raised(process_id, partition, reply.as_ref());
                Ok(())
            }
            (Some(Call::Epoch(partition)), Settled::Answer(Ok(QueryResult::Meta(meta)))) => {
                self.on_epoch_reply(process_id, partition, meta.epoch.lease);
                Ok(())
            }
            (Some(Call::Grant), Settled::Reply(Ok(Outcome::Catalog(reply)))) => {
                self.granted(process_id, &reply)
            }
            (Some(_) | None, _) => Ok(()),
        }
    }

    /// Whether this process leads a partition, as far as it knows.
    fn leads(&mut self, process_id: ProcessId, partition: PartitionId) -> bool {
        self.hosted_replica(process_id, partition).is_some_and(|hosted| hosted.core.leads().is_some())
    }

    /// The running nodes that `node` can reach in both directions.
    fn reachable_from(&self, node: usize) -> Vec<NodeId> {
        let is_reachable = |other: &usize| {
            let there = self
                .nodes
                .get(*other)
                .is_some_and(|machine| machine.process.is_some() && machine.paused_until <= self.now);
            *other == node || there && !self.network.is_cut(node, *other)
        };
        (0..self.nodes.len()).filter(is_reachable).map(node_id).collect()
    }
}
