//! Model-checks the node lease while a lineage of one of the node's replicas is ended: delayed and duplicated replies,
//! restarts of the seed node and the node, and a slow clock.
//!
//! A violation needs two of three seed nodes to grant a lease, and two to confirm that no node serves the old lineage.
//! One must therefore do both, and only that one is modelled. The second always grants, and the third always confirms.
//! Raft is not modelled, and `seed_sets` covers seed set changes.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::serving::lease::{GrantOutcome, Lease};
use engine::serving::seed::{Grant, Seed};
use engine::serving::{Group, Lineages};
use stateright::{Checker as _, Model, Property};

use super::Bug;

const GROUP: Group = (HubId(1), PartitionId(0));
const OLD: Lineage = Lineage(1);
const NEW: Lineage = Lineage(2);
/// The modelled seed node, and the one that always grants.
const SEED: NodeId = NodeId(1);
const GENEROUS: NodeId = NodeId(2);
const LENGTH: Duration = Duration::from_secs(2);
/// How far the node's clock may fall behind in total.
const MARGIN: Duration = Duration::from_secs(1);
const END: Duration = Duration::from_secs(4);
const TICK: Duration = Duration::from_secs(1);

#[derive(Clone, PartialEq, Eq, Hash)]
struct World {
    now: Duration,
    /// How far the node's clock is behind.
    late: Duration,
    lease: Lease,
    seed: Seed,
    /// Grants that may arrive at any time, each with its request time.
    grants: BTreeSet<(Duration, Grant)>,
    /// The seed node has confirmed that the old lineage has ended.
    is_over: bool,
}

fn seed(lineages: Lineages, began: Duration) -> Seed {
    Seed::new((LENGTH, LENGTH), lineages, began)
}

fn lease() -> Lease {
    let mut lease = Lease::default();
    lease.know([SEED, GENEROUS, NodeId(3)].into());
    lease
}

impl World {
    fn first() -> Self {
        let (now, late) = (Duration::ZERO, Duration::ZERO);
        let seed = seed(Lineages::default(), now);
        Self { now, late, lease: lease(), seed, grants: BTreeSet::new(), is_over: false }
    }

    fn clock(&self) -> Duration {
        self.now - self.late
    }

    /// The successor state, without expired grants, which no longer matter.
    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        let clock = next.clock();
        next.grants.retain(|(sent_at, _)| *sent_at + LENGTH > clock);
        next
    }

    fn receive_grant(&mut self, (sent_at, grant): &(Duration, Grant)) {
        let clock = self.clock();
        let generous = Grant { length: LENGTH, ..Grant::default() };
        self.lease.granted(GENEROUS, (clock, clock), &generous, MARGIN);
        if let GrantOutcome::LineagesEnded(newer) = self.lease.granted(SEED, (*sent_at, clock), grant, MARGIN)
        {
            self.lease.adopt(&newer);
        }
    }

    /// Whether the node serves the old lineage after a quorum of seed nodes has confirmed that none does.
    fn is_wrong(&self) -> bool {
        self.is_over && self.clock() < self.lease.until() && self.lease.lineages().count(GROUP, OLD)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Action {
    /// A second passes, during which the node's clock may stall.
    Tick {
        stands: bool,
    },
    /// The node requests a lease and the seed node replies. Delaying the request would only shorten the lease.
    Ask,
    /// A grant arrives.
    ReceiveGrant(Duration, Grant),
    /// Notifies the seed node that the old lineage has ended.
    Raise,
    /// Asks the seed node to confirm that no node serves the old lineage.
    IsOver,
    RestartSeed,
    RestartNode,
}

/// The model.
struct Serving(Bug);

impl Model for Serving {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World::first()]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        if world.now < END {
            actions.push(Action::Tick { stands: false });
            actions.extend((world.late < MARGIN).then_some(Action::Tick { stands: true }));
        }
        actions.extend([Action::Ask, Action::Raise, Action::IsOver, Action::RestartNode]);
        actions.extend(
            world.grants.iter().map(|(sent_at, grant)| Action::ReceiveGrant(*sent_at, grant.clone())),
        );
        // Restarting a seed node that knows no ended lineage changes nothing.
        actions.extend((!world.seed.lineages().is_empty()).then_some(Action::RestartSeed));
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        self.0.switch_on();
        Some(world.with(|world| match action {
            Action::Tick { stands } => {
                world.now += TICK;
                world.late += if stands { TICK } else { Duration::ZERO };
            }
            Action::Ask => {
                world.grants.insert((world.clock(), world.seed.grant(world.lease.mark())));
            }
            Action::ReceiveGrant(sent_at, grant) => world.receive_grant(&(sent_at, grant)),
            Action::Raise => world.seed.raise(GROUP, NEW, world.now),
            Action::IsOver => world.is_over |= world.seed.is_over(GROUP, NEW, world.now),
            Action::RestartSeed => world.seed = seed(world.seed.lineages().clone(), world.now),
            Action::RestartNode => (world.lease, world.grants) = (lease(), BTreeSet::new()),
        }))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a history that is over does not go on", |_, world: &World| !world.is_wrong()),
            Property::sometimes("a node serves by the new history", |_, world: &World| {
                world.is_over && world.clock() < world.lease.until()
            }),
        ]
    }
}

/// Explores all states. Returns their number, or a violation.
pub(crate) fn explore() -> Result<usize, String> {
    Ok(super::explore(Serving(Bug::here()))?.unique_state_count())
}

#[test]
fn no_node_serves_a_lineage_after_a_quorum_of_seed_nodes_confirms_its_end() {
    let worlds = explore().unwrap();
    assert!(worlds > 5_000, "only {worlds} worlds");
}
