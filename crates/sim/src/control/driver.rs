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
use node::cluster::node_lease::seeds;
use partition::messages::{self, Query, QueryResult, Request};
use partition::replica::MembersWanted;

use super::local_state::SimulatedNode;
use super::{Asked, Call, group, partition_of};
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
    pub(crate) fn follow(&mut self, life: ProcessId) -> Result<(), Violation> {
        let at = self.soon(ROUND_INTERVAL / 2, ROUND_INTERVAL);
        self.queue.push(at, SimEvent::Follow(life));
        self.scrub(life);
        let cached = self.nodes.get(life.node).and_then(|machine| machine.kept.clone());
        let Some(control) = self.control(life) else { return Ok(()) };
        control.calls.retain(|_, call| !matches!(call, Call::Layout | Call::Members(_)));
        control.rounds += 1;
        let is_unreachable = control.rounds == FALLBACK_ROUND && control.layout.nodes.is_empty();
        self.reconcile(life, Event::Start(cached.clone().unwrap_or_default()))?;
        let Some(cached) = cached.filter(|_| is_unreachable) else { return Ok(()) };
        self.marks.reach("node opened what it had without the catalog");
        self.reconcile(life, Event::CatalogUnreachable(cached))
    }

    /// Passes an event to a process's reconciler, and executes the actions for as long as the process lives.
    pub(super) fn reconcile(&mut self, life: ProcessId, event: Event) -> Result<(), Violation> {
        let Some(control) = self.control(life) else { return Ok(()) };
        let mut reconciler = std::mem::take(&mut control.reconciler);
        let Some(process) = &self.nodes[life.node].process else { return Ok(()) };
        let mut actions = reconciler.step(event, &SimulatedNode { world: self, process });
        if let Some(control) = self.control(life) {
            control.reconciler = reconciler;
        }
        // A simulated hub consists of its replicas only. Actions on different groups are independent, and run in
        // partition order like everything else in the simulator. Recorded seeds depend on that order.
        actions.retain(|action| !matches!(action, Action::SyncHub { .. }));
        for run in actions.split_mut(|action| target(action).is_none()) {
            run.sort_by_key(target);
        }
        actions.into_iter().try_for_each(|action| self.execute_action(life, action))
    }

    fn execute_action(&mut self, life: ProcessId, action: Action) -> Result<(), Violation> {
        let Some(control) = self.control(life) else { return Ok(()) };
        match action {
            Action::Step(event) => self.reconcile(life, event)?,
            Action::ReadCatalog => self.read_catalog(life),
            Action::ReadAuditEvent(number) => {
                let page = self
                    .checkers
                    .catalog
                    .latest()
                    .and_then(|rows| catalog::audit_events(rows, number - 1, 1).ok());
                page.map_or(Ok(()), |page| self.reconcile(life, Event::AuditRead(page)))?;
            }
            Action::ReportRollback(_) | Action::ReportRefusal(_) | Action::ReportShortage(_) => {
                self.trace.line(format_args!("{} node {}: {action:?}", self.now, life.node));
            }
            Action::CloseContestedHub(_) | Action::DropHub(_) => {
                return Err(Violation {
                    invariant: "HubsSurvive",
                    detail: format!("node {}: {action:?}", life.node),
                });
            }
            Action::Accept(layout) => self.nodes[life.node].kept = Some(layout),
            Action::Configure(layout) => {
                control.layout = Arc::clone(&layout);
                seeds(&layout).into_iter().for_each(|seeds| self.know_seeds(life, seeds));
            }
            Action::Register(node) => self.propose(life, catalog::Command::RegisterNode(node), Call::Change),
            Action::OpenReplica(group, spec, _) => {
                self.open_hosted_replica(life, partition_of(group), &spec)?
            }
            Action::SetMembers(placement, reachable) => self.set_members(life, &placement, &reachable)?,
            Action::QueryMembers(mut queries) => {
                queries.sort_by_key(|query| partition_of(query.group()));
                for query in queries {
                    let partition = partition_of(query.group());
                    self.ask_group(life, partition, Asked::Question(Query::Members), Call::Members(query));
                }
            }
            Action::CompareWithLeader(key, position) => {
                let replica = self.resident(life, place_of(key)).filter(|it| it.replica == key.replica);
                if replica.is_some_and(|it| it.core.is_spare(&position)) {
                    self.reconcile(life, Event::Redundant(key))?;
                }
            }
            Action::RemoveReplica(key) | Action::Quarantine(key) => {
                self.remove(life, (place_of(key), key.replica))
            }
            Action::Evict(key, placement) => {
                self.trace.line(format_args!("{} node {} evicts {key}: {placement:?}", self.now, life.node));
                self.checkers.grants.on_given_up(place_of(key));
                self.propose(life, catalog::Command::PlaceReplicas(placement), Call::Evict(key));
            }
            Action::MarkEvicted(key) => self.given_up(life, place_of(key)),
            Action::PlanMoves(request) => {
                control.redirected.clear();
                self.reconcile(life, request.run())?;
            }
            Action::ProposeMoves(moves) => self.propose_moves(life, &moves)?,
            Action::RaiseEdition(raise) => {
                self.propose(life, catalog::Command::RaiseEdition(raise), Call::Change)
            }
            // Simulated nodes poll the catalog and have no listeners.
            Action::AnnounceChange | Action::SyncHub { .. } | Action::HubsSynced | Action::Publish(_) => {}
        }
        Ok(())
    }

    pub(super) fn propose(&mut self, life: ProcessId, command: catalog::Command, call: Call) {
        self.ask_group(life, CATALOG, Asked::Request(Request::Catalog(command)), call);
    }

    fn read_catalog(&mut self, life: ProcessId) {
        let placements = |hub| Query::Placements { hub, name: None };
        let queries = [Query::Nodes, Query::Hubs, placements(group(CATALOG).0), placements(HUB)];
        let Some(control) = self.control(life) else { return };
        control.reading = (Layout::default(), queries.len());
        for query in queries {
            self.ask_group(life, CATALOG, Asked::Question(query), Call::Layout);
        }
    }

    /// Collects one part of the layout, and passes the complete layout to the reconciler.
    pub(super) fn layout_told(&mut self, life: ProcessId, answer: QueryResult) -> Result<(), Violation> {
        let (now, mut heard) = (self.monotonic(life.node), BTreeSet::from_iter(self.heard_by(life.node)));
        if let Some(failed) = self.runs_failed() {
            heard.remove(&node_id(failed));
        }
        let Some(control) = self.control(life) else { return Ok(()) };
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
        control.silence.look(&layout.nodes, &heard, now);
        layout.absent = control.silence.absent(REPLACE_AFTER);
        self.reconcile(life, Event::CatalogRead(Arc::new(layout)))
    }

    fn set_members(
        &mut self,
        life: ProcessId,
        placement: &PlacementView,
        reachable: &BTreeSet<NodeId>,
    ) -> Result<(), Violation> {
        let partition = partition_of((placement.hub, placement.partition));
        let Some(hosted) = self.resident(life, partition) else { return Ok(()) };
        hosted.learn_all(replica_nodes(placement));
        hosted.learn(hosted.replica, life.node);
        let wanted =
            MembersWanted::of(placement, hosted.replica, &hosted.nodes, |node| reachable.contains(&node));
        self.feed(life, partition, messages::Event::Wanted(wanted))
    }

    /// Passes a leader's response to the checkers, then to the reconciler.
    pub(super) fn members_told(
        &mut self,
        life: ProcessId,
        query: MembersQuery,
        report: Option<MembersReport>,
    ) -> Result<(), Violation> {
        let partition = partition_of(query.group());
        if let MembersQuery::Placement(_) = query {
            self.note_members(life, partition, report.as_ref().map(|(members, _)| members));
        }
        if let (MembersQuery::Removal(_), Some((_, progress))) = (query, &report)
            && let Some(hosted) = self.resident(life, partition)
        {
            let is_sound = hosted.core.is_spare(&progress.position) || !hosted.core.is_disputed();
            require(is_sound, "NothingIsDisputed", || format!("node {} keeps {partition:?}", life.node))?;
        }
        query.response(report).map_or(Ok(()), |event| self.reconcile(life, event))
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
