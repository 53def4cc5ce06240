//! The node that leads the catalog moves replicas to where they should be.
//!
//! Not here: which moves (`engine::catalog::placement`), and when a group may be moved again
//! (`server::node::cluster::placing`).

use std::collections::BTreeSet;

use engine::catalog;
use engine::catalog::placement::Move;
use engine::id::{HubId, PartitionId};
use replication::{Membership, ReplicaId};
use server::node::cluster::placing::{has_settled, is_given_up, moves, place};
use server::node::layout::Layout;
use server::partition::messages::{Question, Request};

use super::{Asked, Call, group, partition_of};
use crate::cluster::World;
use crate::cluster::process::CATALOG;
use crate::cluster::queue::Life;
use crate::violation::{Violation, require};

/// Moves that are thought of.
#[derive(Debug, Default)]
pub(super) struct Placing {
    moves: Vec<Move>,
    /// Groups that have not said yet whether they have settled.
    unsure: BTreeSet<PartitionId>,
    /// Those that have not.
    changing: BTreeSet<(HubId, PartitionId)>,
    /// Who votes in those that have answered.
    voters: BTreeSet<ReplicaId>,
    /// One more than when the moves were chosen.
    is_over: bool,
}

impl World {
    /// Thinks of the next moves, and asks their groups whether they have settled.
    pub(super) fn place(&mut self, life: Life, changing: BTreeSet<(HubId, PartitionId)>) {
        let Some(control) = self.control(life) else { return };
        let moves = moves(&control.layout, &changing);
        let unsure: BTreeSet<_> = moves.iter().map(|step| partition_of((step.hub, step.partition))).collect();
        control.placing = Placing { moves, unsure: unsure.clone(), changing, ..Placing::default() };
        for partition in unsure {
            self.ask_group(life, partition, Asked::Question(Question::Members), Call::Settles(partition));
        }
    }

    /// A group says who takes part in it. When all have, the moves are begun, or others thought of.
    pub(super) fn settles(
        &mut self,
        life: Life,
        partition: PartitionId,
        members: Option<&Membership>,
    ) -> Result<(), Violation> {
        self.trace.line(format_args!("{} node {} hears of {partition:?}: {members:?}", self.now, life.node));
        let Some(control) = self.control(life) else { return Ok(()) };
        let placing = &mut control.placing;
        let settled = members.is_some_and(|members| has_settled(&control.layout, group(partition), members));
        placing.voters.extend(members.iter().flat_map(|members| &members.voters));
        if !settled {
            placing.changing.insert(group(partition));
            placing.is_over = true;
        }
        if !placing.unsure.remove(&partition) || !placing.unsure.is_empty() {
            return Ok(());
        }
        let Placing { moves, changing, is_over, voters, .. } = std::mem::take(placing);
        if is_over {
            self.place(life, changing);
            return Ok(());
        }
        let layout = &control.layout;
        moves.iter().try_for_each(|step| is_heard(layout, step))?;
        let has_silent = |group: &(HubId, PartitionId)| {
            let replicas = || layout.placement(group.0, group.1).into_iter().flat_map(|it| &it.replicas);
            replicas().any(|it| is_given_up(layout, it.node))
                && replicas().any(|it| !voters.contains(&ReplicaId(it.replica)))
        };
        let turned: Vec<_> = moves.iter().map(|step| (step.hub, step.partition)).filter(has_silent).collect();
        turned.into_iter().for_each(|group| self.checkers.grants.on_turned(partition_of(group)));
        for step in &moves {
            let command = catalog::Command::PlaceReplicas(place(step));
            self.trace.line(format_args!("{} node {} asks for {step:?}", self.now, life.node));
            self.ask_group(life, CATALOG, Asked::Request(Request::Catalog(command)), Call::Change);
        }
        Ok(())
    }
}

/// MovesAreHeard: no replica is sent to a node that is known to be silent.
fn is_heard(layout: &Layout, step: &Move) -> Result<(), Violation> {
    let placed = layout.placement(step.hub, step.partition).into_iter().flat_map(|it| &it.replicas);
    let holders: BTreeSet<_> = placed.map(|replica| replica.node).collect();
    let silent = step.nodes.iter().find(|node| !holders.contains(node) && layout.absent.is_silent(**node));
    require(silent.is_none(), "MovesAreHeard", || format!("{step:?}, and nobody hears {silent:?}"))
}
