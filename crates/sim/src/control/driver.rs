//! Drives [`control::Reconciler`] on a simulated node.
//!
//! Unlike the server, this driver does not wait for responses: they arrive as later events, or are lost.
//!
//! HubsSurvive: the simulated hub is never removed, so no node may drop it or find its id reused.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use control::protocol::{MembersQuery, MembersReport};
use control::replicas::replica_nodes;
use control::{Action, Event, Layout};
use engine::catalog::{self, PlacementView};
use engine::id::{NodeId, PartitionId};
use node::node_lease::seeds;
use partition::messages::{self, Query, QueryResult, Request};
use partition::replica::MembersWanted;

use super::local_state::SimulatedNode;
use super::{Call, CallBody, group, partition_of};
use crate::cluster::World;
use crate::cluster::process::{CATALOG, HUB, node_id, place_of};
use crate::cluster::queue::{MS, ProcessId, SimEvent};
use crate::violation::{Violation, require};

/// How long a node may be unresponsive before its replicas are replaced.
const REPLACE_AFTER: Duration = Duration::from_millis(1_500);
/// The mean time between rounds.
const ROUND_INTERVAL: u64 = 150 * MS;
/// The round in which a process that has not reached the catalog uses its cached layout.
const FALLBACK_ROUND: u64 = 4;

impl World {
    /// Starts a round, and abandons the queries of the previous one.
    pub(crate) fn follow(&mut self, process_id: ProcessId) -> Result<(), Violation> {
        let at = self.soon(ROUND_INTERVAL / 2, ROUND_INTERVAL);
        self.queue.push(at, SimEvent::Follow(process_id));
        self.scrub(process_id);
        let cached = self.nodes.get(process_id.node).and_then(|machine| machine.kept.clone());
        let Some(control) = self.control(process_id) else { return Ok(()) };
        control.calls.retain(|_, call| !matches!(call, Call::Layout | Call::Members(_)));
        control.rounds += 1;
        let is_unreachable = control.rounds == FALLBACK_ROUND && control.layout.nodes.is_empty();
        self.reconcile(process_id, Event::Start(cached.clone().unwrap_or_default()))?;
        let Some(cached) = cached.filter(|_| is_unreachable) else { return Ok(()) };
        self.marks.reach("node opened what it had without the catalog");
        self.reconcile(process_id, Event::CatalogUnreachable(cached))
    }

    /// Passes an event to a process's reconciler, and executes the actions for as long as the process lives.
    pub(super) fn reconcile(&mut self, process_id: ProcessId, event: Event) -> Result<(), Violation> {
        let Some(control) = self.control(process_id) else { return Ok(()) };
        let mut reconciler = std::mem::take(&mut control.reconciler);
        let Some(process) = &self.nodes[process_id.node].process else { return Ok(()) };
        let mut actions = reconciler.step(event, &SimulatedNode { world: self, process });
        if let Some(control) = self.control(process_id) {
            control.reconciler = reconciler;
        }
        // A simulated hub consists of its replicas only. Actions on different groups are independent, and run in
        // partition order like everything else in the simulator. Recorded seeds depend on that order.
        actions.retain(|action| !matches!(action, Action::SyncHub { .. }));
        for run in actions.split_mut(|action| target(action).is_none()) {
            run.sort_by_key(target);
        }
        actions.into_iter().try_for_each(|action| self.execute_action(process_id, action))
    }

    fn execute_action(&mut self, pid: ProcessId, action: Action) -> Result<(), Violation> {
        let Some(control) = self.control(pid) else { return Ok(()) };
        match action {
            Action::Step(event) => self.reconcile(pid, event)?,
            Action::ReadCatalog => self.read_catalog(pid),
            Action::ReadAuditEvent(number) => {
                let page = self
                    .checkers
                    .catalog
                    .latest()
                    .and_then(|rows| catalog::audit_events(rows, number - 1, 1).ok());
                page.map_or(Ok(()), |page| self.reconcile(pid, Event::AuditRead(page)))?;
            }
            Action::ReportRollback(_) | Action::ReportRefusal(_) | Action::ReportShortage(_) => {
                self.trace.line(format_args!("{} node {}: {action:?}", self.now, pid.node));
            }
            Action::CloseContestedHub(_) | Action::DropHub(_) => {
                return Err(Violation {
                    invariant: "HubsSurvive",
                    detail: format!("node {}: {action:?}", pid.node),
                });
            }
            Action::Accept(layout) => self.nodes[pid.node].kept = Some(layout),
            Action::Configure(layout) => {
                control.layout = Arc::clone(&layout);
                seeds(&layout).into_iter().for_each(|seeds| self.know_seeds(pid, seeds));
            }
            Action::Register(node) => self.propose(pid, catalog::Command::RegisterNode(node), Call::Change),
            Action::OpenReplica(group, spec, _) => {
                self.open_hosted_replica(pid, partition_of(group), &spec)?
            }
            Action::SetMembers(placement, reachable) => self.set_members(pid, &placement, &reachable)?,
            Action::QueryMembers(mut queries) => {
                queries.sort_by_key(|query| partition_of(query.group()));
                for query in queries {
                    let partition = partition_of(query.group());
                    self.call_leader(pid, partition, CallBody::Query(Query::Members), Call::Members(query));
                }
            }
            Action::CompareWithLeader(key, position) => {
                let replica = self.hosted_replica(pid, place_of(key)).filter(|it| it.replica == key.replica);
                if replica.is_some_and(|it| it.core.is_spare(&position)) {
                    self.reconcile(pid, Event::Redundant(key))?;
                }
            }
            Action::RemoveReplica(key) | Action::Quarantine(key) => {
                self.remove(pid, (place_of(key), key.replica))
            }
            Action::Evict(key, placement) => {
                self.trace.line(format_args!("{} node {} evicts {key}: {placement:?}", self.now, pid.node));
                self.checkers.grants.on_evicted(place_of(key));
                self.propose(pid, catalog::Command::PlaceReplicas(placement), Call::Evict(key));
            }
            Action::MarkEvicted(key) => self.given_up(pid, place_of(key)),
            Action::PlanMoves(request) => {
                control.redirected.clear();
                self.reconcile(pid, request.run())?;
            }
            Action::ProposeMoves(moves) => self.propose_moves(pid, &moves)?,
            Action::RaiseClusterVersion(raise) => {
                self.propose(pid, catalog::Command::RaiseClusterVersion(raise), Call::Change)
            }
            // Simulated nodes poll the catalog and have no listeners.
            Action::AnnounceChange | Action::SyncHub { .. } | Action::HubsSynced | Action::Publish(_) => {}
        }
        Ok(())
    }

    pub(super) fn propose(&mut self, process_id: ProcessId, command: catalog::Command, call: Call) {
        self.call_leader(process_id, CATALOG, CallBody::Request(Request::Catalog(command)), call);
    }

    fn read_catalog(&mut self, process_id: ProcessId) {
        let placements = |hub| Query::Placements { hub, name: None };
        let queries = [Query::Nodes, Query::Hubs, placements(group(CATALOG).0), placements(HUB)];
        let Some(control) = self.control(process_id) else { return };
        control.reading = (Layout::default(), queries.len());
        for query in queries {
            self.call_leader(process_id, CATALOG, CallBody::Query(query), Call::Layout);
        }
    }

    /// Collects one part of the layout, and passes the complete layout to the reconciler.
    pub(super) fn on_layout_reply(
        &mut self,
        process_id: ProcessId,
        answer: QueryResult,
    ) -> Result<(), Violation> {
        let (now, mut reachable) =
            (self.monotonic(process_id.node), BTreeSet::from_iter(self.reachable_from(process_id.node)));
        if let Some(failed) = self.runs_failed() {
            reachable.remove(&node_id(failed));
        }
        let Some(control) = self.control(process_id) else { return Ok(()) };
        let (layout, missing) = &mut control.reading;
        match answer {
            QueryResult::Nodes((cluster_settings, nodes)) => {
                (layout.cluster_settings, layout.nodes) = (cluster_settings, nodes)
            }
            QueryResult::Hubs(hubs) => layout.hubs = hubs,
            QueryResult::Placements(placements) => layout.add_placements(placements),
            _ => {}
        }
        *missing -= 1;
        if *missing > 0 {
            return Ok(());
        }
        let mut layout = std::mem::take(layout);
        control.silence.observe(&layout.nodes, &reachable, now);
        layout.absent = control.silence.absent(REPLACE_AFTER);
        self.reconcile(process_id, Event::CatalogRead(Arc::new(layout)))
    }

    fn set_members(
        &mut self,
        process_id: ProcessId,
        placement: &PlacementView,
        reachable: &BTreeSet<NodeId>,
    ) -> Result<(), Violation> {
        let partition = partition_of((placement.hub, placement.partition));
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        hosted.learn_all(replica_nodes(placement));
        hosted.learn(hosted.replica, process_id.node);
        let wanted =
            MembersWanted::of(placement, hosted.replica, &hosted.nodes, |node| reachable.contains(&node));
        self.feed(process_id, partition, messages::Event::DesiredMembers(wanted))
    }

    /// Passes a leader's response to the checkers, then to the reconciler.
    pub(super) fn on_members_reply(
        &mut self,
        process_id: ProcessId,
        query: MembersQuery,
        report: Option<MembersReport>,
    ) -> Result<(), Violation> {
        let partition = partition_of(query.group());
        if let MembersQuery::Placement(_) = query {
            self.note_members(process_id, partition, report.as_ref().map(|(members, _)| members));
        }
        if let (MembersQuery::Removal(_), Some((_, progress))) = (query, &report)
            && let Some(hosted) = self.hosted_replica(process_id, partition)
        {
            let is_sound = hosted.core.is_spare(&progress.position) || !hosted.core.has_state_mismatch();
            require(is_sound, "NothingIsDisputed", || {
                format!("node {} keeps {partition:?}", process_id.node)
            })?;
        }
        query.response(report).map_or(Ok(()), |event| self.reconcile(process_id, event))
    }
}

/// The partition of an action that the reconciler emits once per group.
fn target(action: &Action) -> Option<PartitionId> {
    Some(partition_of(match action {
        Action::Step(Event::CheckReplica(group)) => *group,
        Action::SetMembers(placement, _) => (placement.hub, placement.partition),
        Action::QueryMembers(queries) => queries.first()?.group(),
        _ => return None,
    }))
}
