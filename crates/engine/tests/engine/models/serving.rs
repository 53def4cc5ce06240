//! Every order of what can happen between a node, the seeds, and somebody who gives up the history of a group that
//! the node has a replica of: answers late and twice, the seed and the node started again, a clock that is slow.
//!
//! Of three seeds two must let the node serve, and two must say that nobody serves
//! by the old history any more, for something to go wrong. So one does both: that one is here. Another grants
//! whatever it is asked, and the third says that all is over. Not here: consensus, and changing seeds (`seed_sets`).

use std::collections::BTreeSet;
use std::time::Duration;

use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::serving::lease::{Heard, Lease};
use engine::serving::seed::{Grant, Seed};
use engine::serving::{Group, Lineages};
use stateright::{Checker as _, Model, Property};

use super::Bug;

const GROUP: Group = (HubId(1), PartitionId(0));
const OLD: Lineage = Lineage(1);
const NEW: Lineage = Lineage(2);
/// The seed that is here, and the one that grants everything.
const SEED: NodeId = NodeId(1);
const GENEROUS: NodeId = NodeId(2);
const LENGTH: Duration = Duration::from_secs(2);
/// By so much the node's clock may be late in all this time.
const MARGIN: Duration = Duration::from_secs(1);
const END: Duration = Duration::from_secs(4);
const TICK: Duration = Duration::from_secs(1);

#[derive(Clone, PartialEq, Eq, Hash)]
struct World {
    now: Duration,
    /// How late the node's clock is.
    late: Duration,
    lease: Lease,
    seed: Seed,
    /// Answers of the seed that may arrive at any time, each with the time of its question.
    grants: BTreeSet<(Duration, Grant)>,
    /// The seed has said that the old history is over.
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

    /// Another world, without what makes no difference any more: answers whose time is over.
    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        let clock = next.clock();
        next.grants.retain(|(asked, _)| *asked + LENGTH > clock);
        next
    }

    fn hear(&mut self, (asked, grant): &(Duration, Grant)) {
        let clock = self.clock();
        let generous = Grant { length: LENGTH, ..Grant::default() };
        self.lease.granted(GENEROUS, (clock, clock), &generous, MARGIN);
        if let Heard::News(news) = self.lease.granted(SEED, (*asked, clock), grant, MARGIN) {
            self.lease.adopt(&news);
        }
    }

    /// The node serves by the old history, and most seeds have said that nobody does.
    fn is_wrong(&self) -> bool {
        self.is_over && self.clock() < self.lease.until() && self.lease.lineages().count(GROUP, OLD)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Action {
    /// A second passes, and the node's clock stands still in it, or not.
    Tick {
        stands: bool,
    },
    /// The node asks, and the seed answers. A question that was long on its way is worth less than one that was not.
    Ask,
    /// An answer arrives.
    Hear(Duration, Grant),
    /// Somebody tells the seed that the old history is over.
    Raise,
    /// Somebody asks the seed whether nobody goes by it any more.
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
        actions.extend(world.grants.iter().map(|(asked, grant)| Action::Hear(*asked, grant.clone())));
        // One that has nothing to tell begins as it began.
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
            Action::Hear(asked, grant) => world.hear(&(asked, grant)),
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

/// Goes through all worlds; how many there are, or what is wrong with one.
pub(crate) fn explore() -> Result<usize, String> {
    Ok(super::explore(Serving(Bug::here()))?.unique_state_count())
}

#[test]
fn nobody_serves_by_a_history_once_most_seeds_say_that_it_is_over() {
    let worlds = explore().unwrap();
    assert!(worlds > 5_000, "only {worlds} worlds");
}
