//! Model-checks a hub's lease across two eligible sites and one witness site.
//!
//! `stateright` explores every interleaving of link failure and repair, handover, failover,
//! failback, abort, message delay and catalog restore. `engine/tests/engine/models` and the `steps`
//! checker test the implementation against these rules.

use stateright::{Checker as _, Model, Property};

use super::lease::{OwnedEpoch, Record, Step};

type Site = u8;

/// The preferred site.
const WEST: Site = 0;
const EAST: Site = 1;
/// Has witnesses only.
const NORTH: Site = 2;
const OWNERS: [Site; 2] = [WEST, EAST];
const PARTITIONS: usize = 2;
/// Higher epochs are not explored.
const EPOCH_MAX: u64 = 7;
const FIRST: Record<Site> = Record { granted: OwnedEpoch { epoch: 1, owner: WEST }, moving: None };

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    record: Record<Site>,
    partitions: [OwnedEpoch<Site>; PARTITIONS],
    /// Every epoch ever sent to partitions. Each may arrive at any time, repeatedly.
    announced: Vec<OwnedEpoch<Site>>,
    /// Whether each site is connected to the next.
    links: [bool; 3],
    is_restored: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    /// Cuts or restores a link.
    Link(usize),
    /// An operator hands the lease to this site.
    HandOver(Site),
    /// The catalog leader at this site cannot reach the lease's owner or target.
    FailOver(Site),
    /// The preferred site is reachable again.
    FailBack,
    GiveUp,
    /// Renews the epoch because a partition is ahead of the record.
    Renew,
    Grant,
    /// A partition receives an epoch.
    Raise(usize, OwnedEpoch<Site>),
    /// The catalog is restored to its initial state.
    Restore,
}

/// The model. It is correct only if a grant waits for every partition.
struct Sites {
    waits_for_all: bool,
}

impl World {
    fn can_reach(&self, one: Site, other: Site) -> bool {
        let link = |from: Site, to: Site| (from + 1) % 3 == to && self.links[usize::from(from)];
        one == other || link(one, other) || link(other, one)
    }

    /// Whether a site reaches a quorum of the replicas and can lead.
    fn leads(&self, site: Site) -> bool {
        site != NORTH && [WEST, EAST, NORTH].iter().filter(|other| self.can_reach(site, **other)).count() > 1
    }

    fn highest(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.epoch).max().unwrap_or(0)
    }

    /// Whether some partition would reject the record's epoch.
    fn is_behind(&self) -> bool {
        let given = self.record.given();
        let refuses =
            |has: &OwnedEpoch<Site>| has.epoch > given.epoch || (has.epoch == given.epoch && has != given);
        self.partitions.iter().any(refuses)
    }

    fn step(&self, step: Step<Site>) -> Option<Self> {
        let record = self.record.after(&step)?;
        let mut next = Self { record, ..self.clone() };
        if let Some(moving) = record.moving.filter(|moving| !self.announced.contains(moving)) {
            next.announced.push(moving);
            next.announced.sort_unstable();
        }
        Some(next)
    }

    fn raise(&self, partition: usize, to: OwnedEpoch<Site>) -> Self {
        let mut next = self.clone();
        if to.epoch > next.partitions[partition].epoch {
            next.partitions[partition] = to;
        }
        next
    }

    /// The next step of a catalog leader at `leader`, given the record and the reachable sites.
    fn advance_move(&self, leader: Site) -> Option<Self> {
        let given = *self.record.given();
        if !self.can_reach(leader, given.owner) {
            return self.step(Step::Send(leader));
        }
        if self.is_behind() {
            return self.step(Step::Renew(self.highest()));
        }
        self.record.moving?;
        let raised = (0..PARTITIONS).fold(self.clone(), |world, partition| world.raise(partition, given));
        raised.step(Step::Grant)
    }
}

impl Model for Sites {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let partitions = [FIRST.granted; PARTITIONS];
        vec![World { record: FIRST, partitions, announced: Vec::new(), links: [true; 3], is_restored: false }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        actions.extend((0..3).map(Action::Link));
        if !OWNERS.iter().any(|site| world.leads(*site)) {
            // No site has a quorum, so nothing is written.
            return;
        }
        actions.extend(OWNERS.map(Action::HandOver));
        actions.extend(OWNERS.map(Action::FailOver));
        actions.extend([Action::FailBack, Action::GiveUp, Action::Renew, Action::Grant, Action::Restore]);
        let each = |held: &OwnedEpoch<Site>| [0, 1].map(|partition| Action::Raise(partition, *held));
        actions.extend(world.announced.iter().flat_map(each));
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let (record, given) = (&world.record, world.record.given());
        match action {
            Action::Link(link) => {
                let mut next = world.clone();
                next.links[link] = !next.links[link];
                Some(next)
            }
            Action::HandOver(to) if record.moving.is_none() => world.step(Step::Send(to)),
            Action::FailOver(to) if world.leads(to) && !world.can_reach(to, given.owner) => {
                world.step(Step::Send(to))
            }
            Action::FailBack if record.moving.is_none() && world.can_reach(EAST, WEST) => {
                world.step(Step::Send(WEST))
            }
            Action::GiveUp => world.step(Step::GiveUp),
            Action::Renew if world.is_behind() => world.step(Step::Renew(world.highest())),
            Action::Grant => {
                let has = |partition: &&OwnedEpoch<Site>| *partition == given;
                let have = world.partitions.iter().filter(has).count();
                let wanted = if self.waits_for_all { PARTITIONS } else { 1 };
                if have >= wanted { world.step(Step::Grant) } else { None }
            }
            Action::Raise(partition, to) => Some(world.raise(partition, to)),
            Action::Restore if !world.is_restored => {
                Some(World { record: FIRST, is_restored: true, ..world.clone() })
            }
            Action::HandOver(_)
            | Action::FailOver(_)
            | Action::FailBack
            | Action::Renew
            | Action::Restore => None,
        }
    }

    fn within_boundary(&self, world: &World) -> bool {
        world.record.given().epoch <= EPOCH_MAX
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a lease is granted when every partition has it", |_, world: &World| {
                let granted = world.record.granted;
                world.partitions.iter().all(|has| has.epoch > granted.epoch || *has == granted)
            }),
            Property::always("where there are only witnesses, nobody owns anything", |_, world: &World| {
                world.record.given().owner != NORTH
            }),
            Property::always("whoever leads brings the hub to an owner that he hears", |_, world: &World| {
                OWNERS.into_iter().filter(|leader| world.leads(*leader)).all(|leader| {
                    let mut now = world.clone();
                    for _ in 0..6 {
                        match now.advance_move(leader) {
                            Some(next) => now = next,
                            None => break,
                        }
                    }
                    let granted = now.record.granted;
                    let has = |partition: &OwnedEpoch<Site>| *partition == granted;
                    now.record.moving.is_none()
                        && now.partitions.iter().all(has)
                        && now.can_reach(leader, granted.owner)
                })
            }),
            Property::sometimes(
                "it is at one of two sites that only the witness hears",
                |_, world: &World| world.links == [false, true, true] && world.record.granted.owner == EAST,
            ),
            Property::sometimes("it is back where it was at first", |_, world: &World| {
                world.record.granted.owner == WEST && world.record.granted.epoch > 2 && !world.is_restored
            }),
        ]
    }
}

#[test]
fn hub_converges_on_one_owner_under_any_site_connectivity() {
    let checked = Sites { waits_for_all: true }.checker().spawn_bfs().join();
    checked.assert_properties();
    let worlds = checked.unique_state_count();
    assert!(worlds > 10_000, "only {worlds} worlds");
}

#[test]
fn granting_without_waiting_for_every_partition_is_detected() {
    let checked = Sites { waits_for_all: false }.checker().spawn_bfs().join();
    checked.assert_any_discovery("a lease is granted when every partition has it");
}
