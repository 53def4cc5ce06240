//! The node that leads the catalog moves replicas to where they should be.
//!
//! Not here: which moves (`engine::catalog::placement`), and when a group may be moved again
//! (`server::node::cluster::placer`).

use std::collections::BTreeSet;

use engine::catalog::placement::{Move, Why};
use engine::catalog::{self, NodeState, NodeView};
use engine::id::{HubId, NodeId, PartitionId};
use replication::{Membership, ReplicaId};
use server::node::cluster::placer::{has_settled, leads_nowhere, moves, place, shrinks_to_the_unheard};
use server::node::layout::Layout;
use server::partition::messages::{Query, ReplicationProgress, Request};

use super::{Asked, Call, group, partition_of};
use crate::cluster::World;
use crate::cluster::process::{CATALOG, HUB, node_id};
use crate::cluster::queue::ProcessId;
use crate::violation::{Violation, require};

/// Moves that are thought of.
#[derive(Debug, Default)]
pub(super) struct Placing {
    moves: Vec<Move>,
    /// Groups that have not said yet whether they have settled.
    unsure: BTreeSet<PartitionId>,
    /// Those that have not.
    changing: BTreeSet<(HubId, PartitionId)>,
    /// Those that count as settled only because a node was given up while a replica was coming or going.
    turned: Vec<PartitionId>,
    /// One more than when the moves were chosen.
    is_over: bool,
}

impl World {
    /// Thinks of the next moves, and asks their groups whether they have settled.
    pub(super) fn place(&mut self, life: ProcessId, changing: BTreeSet<(HubId, PartitionId)>) {
        let Some(control) = self.control(life) else { return };
        let moves = moves(&control.layout, &changing);
        let unsure: BTreeSet<_> = moves.iter().map(|step| partition_of((step.hub, step.partition))).collect();
        control.placing = Placing { moves, unsure: unsure.clone(), changing, ..Placing::default() };
        for partition in unsure {
            self.ask_group(life, partition, Asked::Question(Query::Members), Call::Settles(partition));
        }
    }

    /// A group says who takes part in it. When all have, the moves are begun, or others thought of.
    pub(super) fn settles(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        told: Option<(&Membership, &ReplicationProgress)>,
    ) -> Result<(), Violation> {
        let (members, following) = told.unzip();
        self.trace.line(format_args!("{} node {} hears of {partition:?}: {members:?}", self.now, life.node));
        let leader = self.leader(partition).map(node_id);
        let Some(control) = self.control(life) else { return Ok(()) };
        let placing = &mut control.placing;
        let settled = members.is_some_and(|members| has_settled(&control.layout, group(partition), members));
        let placed = control
            .layout
            .placement(group(partition).0, group(partition).1)
            .into_iter()
            .flat_map(|it| &it.replicas);
        let placed: BTreeSet<ReplicaId> = placed.map(|it| ReplicaId(it.replica)).collect();
        let is_unfinished = members.is_some_and(|members| members.voters != placed);
        placing.turned.extend((settled && is_unfinished).then_some(partition));
        let step = placing.moves.iter().find(|step| (step.hub, step.partition) == group(partition));
        let is_stuck =
            step.zip(following).is_some_and(|(step, it)| shrinks_to_the_unheard(&control.layout, step, it));
        if !settled || is_stuck || step.is_some_and(|step| leads_nowhere(&control.layout, step, leader)) {
            placing.changing.insert(group(partition));
            placing.is_over = true;
        }
        if !placing.unsure.remove(&partition) || !placing.unsure.is_empty() {
            return Ok(());
        }
        let Placing { moves, changing, is_over, turned, .. } = std::mem::take(placing);
        if is_over {
            self.place(life, changing);
            return Ok(());
        }
        let layout = &control.layout;
        moves
            .iter()
            .try_for_each(|step| is_heard(layout, step).and_then(|()| waits_for_people(layout, step)))?;
        let mut of_hub = moves.iter().filter(|step| step.hub == HUB);
        let next = of_hub.find_map(|step| coming(layout, step).next());
        turned.into_iter().for_each(|partition| self.checkers.grants.on_turned(partition));
        if let Some(NodeId(next)) = next.filter(|_| self.bars_next.take().is_some()) {
            self.bar(usize::try_from(next - 1).ok());
        }
        for step in &moves {
            if step.hub == HUB {
                self.checkers.grants.on_moved(step.partition, step.nodes.len());
            }
            let command = catalog::Command::PlaceReplicas(place(step));
            self.trace.line(format_args!("{} node {} asks for {step:?}", self.now, life.node));
            self.ask_group(life, CATALOG, Asked::Request(Request::Catalog(command)), Call::Change);
        }
        Ok(())
    }

    /// A partition and a node, if a request would bring a replica of the one to the other, and the catalog's leader in
    /// this process knows that the hub is to be kept off it.
    pub(crate) fn barred_by(&mut self, life: ProcessId, request: &Request) -> Option<(PartitionId, NodeId)> {
        let Request::Catalog(catalog::Command::PlaceReplicas(asked)) = request else { return None };
        let rows = self.resident(life, CATALOG).filter(|_| asked.hub == HUB.0)?.core.whole().ok()?;
        let (hub, partition) = (catalog::list(&rows, None, 1).ok()?.pop()?, PartitionId(asked.partition));
        let placed = catalog::placement(&rows, HUB, partition).ok()?.replicas;
        let mut nodes = catalog::nodes(&rows, None, usize::MAX).ok()?;
        nodes.retain(|node| asked.nodes.contains(&node.id.0) && placed.iter().all(|it| it.node != node.id));
        let barred = nodes.iter().find(|node| hub.placement.bars(&node.fault_domain).is_some())?;
        self.marks.reach("move asked for to a node that is barred by now");
        Some((partition, barred.id))
    }

    /// BarredStaysFree: such a request has changed nothing there.
    pub(crate) fn look_at_barred(
        &mut self,
        life: ProcessId,
        (partition, node): (PartitionId, NodeId),
    ) -> Result<(), Violation> {
        let rows = self.resident(life, CATALOG).and_then(|resident| resident.core.whole().ok());
        let placed = rows.and_then(|rows| catalog::placement(&rows, HUB, partition).ok());
        let is_free = placed.iter().flat_map(|it| &it.replicas).all(|it| it.node != node);
        require(is_free, "BarredStaysFree", || format!("{placed:?}, and the hub is kept off {node}"))
    }
}

/// The nodes that a move brings a replica to.
fn coming<'a>(layout: &'a Layout, step: &'a Move) -> impl Iterator<Item = NodeId> + 'a {
    step.nodes.iter().copied().filter(|node| holders(layout, step).all(|holder| holder != *node))
}

/// Those that hold one before it.
fn holders<'a>(layout: &'a Layout, step: &Move) -> impl Iterator<Item = NodeId> + use<'a> {
    layout.placement(step.hub, step.partition).into_iter().flat_map(|it| &it.replicas).map(|it| it.node)
}

/// DisastersWaitForPeople: while half of all nodes are silent, a replica has to leave one of them only where somebody has
/// said so.
fn waits_for_people(layout: &Layout, step: &Move) -> Result<(), Violation> {
    let hub = layout.hubs.iter().find(|hub| hub.id == step.hub);
    let is_wanted = |node: &&NodeView| {
        node.state == NodeState::Active
            && hub.is_none_or(|hub| hub.placement.bars(&node.fault_domain).is_none())
    };
    let left =
        holders(layout, step).filter(|node| !step.nodes.contains(node) && layout.absent.is_silent(*node));
    // Seeds go by twos: the second would be the next to go in any case.
    let is_too_many = holders(layout, step).count() == step.nodes.len() + 2;
    let replaced = left
        .filter_map(|node| layout.node(node))
        .find(is_wanted)
        .filter(|_| step.why == Why::Leaves && !is_too_many);
    let silent = layout.absent.nodes.len();
    require(replaced.is_none() || silent * 2 < layout.nodes.len(), "DisastersWaitForPeople", || {
        format!("{step:?}, and {silent} of {} nodes are silent", layout.nodes.len())
    })
}

/// MovesAreHeard: no replica is sent to a node that is known to be silent.
fn is_heard(layout: &Layout, step: &Move) -> Result<(), Violation> {
    let silent = coming(layout, step).find(|node| layout.absent.is_silent(*node));
    require(silent.is_none(), "MovesAreHeard", || format!("{step:?}, and nobody hears {silent:?}"))
}
