//! Every order of seed set changes, a fence, and a node that reads, stores, reports and restarts.
//!
//! Seed nodes grant whether or not they know that they are one, and may never learn of the fence. `serving` covers
//! late grants, restarts of seed nodes and slow clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::serving::fencing::{Fencing, SeedSet};
use engine::serving::lease::{GrantOutcome, Lease};
use engine::serving::seed::Seed;
use engine::serving::{Group, Lineages};
use stateright::{Checker as _, Model, Property};

use super::Bug;

const GROUP: Group = (HubId(1), PartitionId(0));
const OLD: Lineage = Lineage(1);
const NEW: Lineage = Lineage(2);
const LOST: NodeId = NodeId(9);
const LENGTH: Duration = Duration::from_secs(1);
/// Each set has a majority that is disjoint from a majority of the next.
const SETS: [&[u64]; 3] = [&[1], &[1, 2, 3], &[3]];

/// What one read of the catalog returns.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct View {
    version: u8,
    fences: Lineages,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct World {
    now: Duration,
    version: u8,
    fencing: Fencing,
    seeds: BTreeMap<NodeId, Seed>,
    lease: Lease,
    on_disk: View,
    is_proven: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    ChangeSeeds,
    CommitFence,
    SeedLearns(NodeId),
    LeaseElapses,
    /// The node reads the catalog, and its write to the disk succeeds or fails.
    Read {
        stores: bool,
    },
    Report,
    Ask(NodeId),
    Restart,
}

fn set(version: u8) -> SeedSet {
    SeedSet { version: version.into(), nodes: SETS[usize::from(version)].to_vec() }
}

impl World {
    fn configure(&mut self, view: &View) {
        self.lease.learn(&view.fences);
        self.lease.know(set(view.version).nodes.into_iter().map(NodeId).collect());
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::ChangeSeeds => {
                self.fencing.retire(set(self.version));
                self.version += 1;
            }
            Action::CommitFence => self.fencing.raise(&[(GROUP, NEW).into()]),
            Action::SeedLearns(seed) => {
                self.seeds.entry(seed).and_modify(|seed| seed.raise(GROUP, NEW, self.now));
            }
            Action::LeaseElapses => self.now += LENGTH,
            Action::Read { stores } => {
                let view = View { version: self.version, fences: self.fencing.fences() };
                self.configure(&view);
                if stores {
                    self.on_disk = view;
                }
            }
            Action::Report => self.fencing.note_stored(LOST, self.on_disk.version.into()),
            Action::Ask(seed) => {
                let grant = self.seeds[&seed].grant(self.lease.mark());
                if let GrantOutcome::LineagesEnded(newer) =
                    self.lease.granted(seed, (self.now, self.now), &grant, Duration::ZERO)
                {
                    self.lease.adopt(&newer);
                }
            }
            Action::Restart => {
                self.lease = Lease::default();
                self.configure(&self.on_disk.clone());
            }
        }
        let confirming = self.seeds.iter().filter(|(_, seed)| seed.is_over(GROUP, NEW, self.now));
        let confirmed: BTreeSet<NodeId> = confirming.map(|(id, _)| *id).collect();
        self.is_proven |= self.fencing.stops(LOST, &set(self.version), &confirmed);
    }

    fn serves(&self) -> bool {
        self.now < self.lease.until()
    }
}

struct SeedSets(Bug);

impl Model for SeedSets {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let seed = Seed::new((LENGTH, LENGTH), Lineages::default(), Duration::ZERO);
        let mut world = World {
            now: Duration::ZERO,
            version: 0,
            fencing: Fencing::default(),
            seeds: (1..=3).map(|id| (NodeId(id), seed.clone())).collect(),
            lease: Lease::default(),
            on_disk: View::default(),
            is_proven: false,
        };
        world.configure(&View::default());
        vec![world]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        actions.extend((usize::from(world.version) + 1 < SETS.len()).then_some(Action::ChangeSeeds));
        if world.fencing.fences().is_empty() {
            actions.push(Action::CommitFence);
        } else if world.now.is_zero() {
            actions.extend(world.seeds.keys().copied().map(Action::SeedLearns).chain([Action::LeaseElapses]));
        } else {
            // Earlier grants would have expired before any confirmation.
            actions.extend(world.lease.seeds().iter().copied().map(Action::Ask));
        }
        actions.extend([Action::Read { stores: true }, Action::Read { stores: false }, Action::Restart]);
        let may_report = world.on_disk.version > 0 && world.lease.is_from_current_seeds(world.now);
        actions.extend(may_report.then_some(Action::Report));
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        self.0.switch_on();
        let mut next = world.clone();
        next.act(action);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a fenced lineage is not served", |_, world: &World| {
                !(world.is_proven && world.serves() && world.lease.lineages().count(GROUP, OLD))
            }),
            Property::sometimes("the node serves the new lineage", |_, world: &World| {
                world.is_proven && world.serves()
            }),
            Property::sometimes("a fence is proven without the first seed node", |_, world: &World| {
                world.is_proven && world.seeds[&NodeId(1)].lineages().is_empty()
            }),
        ]
    }
}

/// The number of states, or a trace that breaks a property.
pub(crate) fn explore() -> Result<usize, String> {
    Ok(super::explore(SeedSets(Bug::here()))?.unique_state_count())
}

#[test]
fn a_proven_fence_holds_across_seed_set_changes() {
    let states = explore().unwrap();
    assert!(states > 1_000, "only {states} states");
}
