//! Checks the moves that [`control::placer`] proposes, and sends them to the catalog.

use std::collections::BTreeSet;

use control::Layout;
use control::placer::{has_settled, move_command};
use engine::catalog::placement::{Move, MoveCause};
use engine::catalog::{self, NodeState, NodeView};
use engine::id::{NodeId, PartitionId};
use partition::messages::Request;
use replication::{Membership, ReplicaId};

use super::{Call, group};
use crate::cluster::World;
use crate::cluster::process::{CATALOG, HUB};
use crate::cluster::queue::ProcessId;
use crate::violation::{Violation, require};

impl World {
    /// Records a group that counts as settled only because a node was lost during its membership change.
    pub(super) fn note_members(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        members: Option<&Membership>,
    ) {
        self.trace
            .line(format_args!("{} node {} hears of {partition:?}: {members:?}", self.now, process_id.node));
        let (Some(control), Some(members)) = (self.control(process_id), members) else { return };
        let group = group(partition);
        let placed = control.layout.placement(group.0, group.1).into_iter().flat_map(|it| &it.replicas);
        let placed: BTreeSet<ReplicaId> = placed.map(|it| ReplicaId(it.replica)).collect();
        if has_settled(&control.layout, group, members) && members.voters != placed {
            control.redirected.push(partition);
        }
    }

    pub(super) fn propose_moves(&mut self, process_id: ProcessId, moves: &[Move]) -> Result<(), Violation> {
        let Some(control) = self.control(process_id) else { return Ok(()) };
        let (layout, redirected) = (&control.layout, std::mem::take(&mut control.redirected));
        for step in moves {
            check_target_reachable(layout, step)?;
            waits_for_people(layout, step)?;
        }
        let next = moves.iter().filter(|step| step.hub == HUB).find_map(|step| coming(layout, step).next());
        redirected.into_iter().for_each(|partition| self.checkers.grants.on_turned(partition));
        if let Some(NodeId(next)) = next.filter(|_| self.bars_next.take().is_some()) {
            self.bar(usize::try_from(next - 1).ok());
        }
        for step in moves {
            if step.hub == HUB {
                self.checkers.grants.on_moved(step.partition, step.nodes.len());
            }
            self.trace.line(format_args!("{} node {} asks for {step:?}", self.now, process_id.node));
            self.propose(process_id, catalog::Command::PlaceReplicas(move_command(step)), Call::Change);
        }
        Ok(())
    }

    /// The partition and node, if a request would add a replica on a node that this catalog leader knows to be
    /// excluded.
    pub(crate) fn barred_by(
        &mut self,
        process_id: ProcessId,
        request: &Request,
    ) -> Option<(PartitionId, NodeId)> {
        let Request::Catalog(catalog::Command::PlaceReplicas(requested)) = request else { return None };
        let rows =
            self.hosted_replica(process_id, CATALOG).filter(|_| requested.hub == HUB.0)?.core.whole().ok()?;
        let (hub, partition) = (catalog::list(&rows, None, 1).ok()?.pop()?, PartitionId(requested.partition));
        let placed = catalog::placement(&rows, HUB, partition).ok()?.replicas;
        let mut nodes = catalog::nodes(&rows, None, usize::MAX).ok()?;
        nodes.retain(|node| {
            requested.nodes.contains(&node.id.0) && placed.iter().all(|it| it.node != node.id)
        });
        let barred = nodes.iter().find(|node| hub.placement.bars(&node.fault_domain).is_some())?;
        self.marks.reach("move asked for to a node that is barred by now");
        Some((partition, barred.id))
    }

    /// BarredStaysFree: such a request has changed nothing there.
    pub(crate) fn check_barred(
        &mut self,
        process_id: ProcessId,
        (partition, node): (PartitionId, NodeId),
    ) -> Result<(), Violation> {
        let rows = self.hosted_replica(process_id, CATALOG).and_then(|hosted| hosted.core.whole().ok());
        let placed = rows.and_then(|rows| catalog::placement(&rows, HUB, partition).ok());
        let is_free = placed.iter().flat_map(|it| &it.replicas).all(|it| it.node != node);
        require(is_free, "BarredStaysFree", || format!("{placed:?}, and the hub is kept off {node}"))
    }
}

/// The nodes that a move brings a replica to.
fn coming<'a>(layout: &'a Layout, step: &'a Move) -> impl Iterator<Item = NodeId> + 'a {
    step.nodes.iter().copied().filter(|node| holders(layout, step).all(|holder| holder != *node))
}

/// The nodes that hold a replica before the move.
fn holders<'a>(layout: &'a Layout, step: &Move) -> impl Iterator<Item = NodeId> + use<'a> {
    layout.placement(step.hub, step.partition).into_iter().flat_map(|it| &it.replicas).map(|it| it.node)
}

/// DisastersWaitForPeople: while half of the nodes are unresponsive, only an operator can have their replicas
/// replaced.
fn waits_for_people(layout: &Layout, step: &Move) -> Result<(), Violation> {
    let hub = layout.hubs.iter().find(|hub| hub.id == step.hub);
    let is_wanted = |node: &&NodeView| {
        node.state == NodeState::Active
            && hub.is_none_or(|hub| hub.placement.bars(&node.fault_domain).is_none())
    };
    let left =
        holders(layout, step).filter(|node| !step.nodes.contains(node) && layout.absent.is_silent(*node));
    // Seed nodes are removed in pairs, and the second would be next anyway.
    let is_too_many = holders(layout, step).count() == step.nodes.len() + 2;
    let replaced = left
        .filter_map(|node| layout.node(node))
        .find(is_wanted)
        .filter(|_| step.why == MoveCause::Leaves && !is_too_many);
    let silent = layout.absent.nodes.len();
    require(replaced.is_none() || silent * 2 < layout.nodes.len(), "DisastersWaitForPeople", || {
        format!("{step:?}, and {silent} of {} nodes are silent", layout.nodes.len())
    })
}

/// MovesAreHeard: no replica moves to a node known to be unresponsive.
fn check_target_reachable(layout: &Layout, step: &Move) -> Result<(), Violation> {
    let silent = coming(layout, step).find(|node| layout.absent.is_silent(*node));
    require(silent.is_none(), "MovesAreHeard", || format!("{step:?}, and nobody hears {silent:?}"))
}
