//! Model-checks the app lease: moves that start, abort and supersede each other, controllers that pause at any step,
//! delayed and duplicated messages, and a restored catalog.
//!
//! Machine states are interned, so a model state is a few numbers and 100,000 states take seconds.
//! `scenarios/catalog/lease.txt` covers individual commands, and `sim::models` covers connectivity between sites.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use engine::catalog::{self, GrantLease, MoveLease, lease};
use engine::id::HubId;
use engine::partition::command::*;
use engine::partition::effect::{Effect, Reply};
use engine::partition::feed::command::LeaseCause;
use engine::partition::view;
use stateright::{Checker as _, Model, Property};

use super::Bug;
use crate::catalog::{Line, Machine as Catalog};
use crate::support::{self, LINEAGE, Memory};

/// Candidate owners, as site and app. Two share a site, and the last site has only witnesses.
const PARTIES: [(&str, &str); 4] = [("west", ""), ("west", "green"), ("east", ""), (WITNESSES, "")];
const WITNESSES: &str = "north";
const PARTITIONS: usize = 2;
/// Maximum moves, including superseding ones.
const MOVES_MAX: usize = 4;
const HUB: u32 = 1;

/// A move that the catalog started, and the partitions that have acknowledged its epoch. Its controller may pause at
/// any point, so each of its messages can arrive at any time, repeatedly.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Ordered {
    epoch: u64,
    to: Owner,
    confirmed: [bool; PARTITIONS],
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct World {
    catalog: usize,
    partitions: [usize; PARTITIONS],
    ordered: Vec<Ordered>,
    is_restored: bool,
    /// Partitions whose epoch decreased, or whose owner changed within an epoch.
    fallen: BTreeSet<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    /// Requests a lease move to one of [`PARTIES`].
    Move(LeaseCause, usize),
    /// A partition receives a move, and the controller receives the reply.
    Raise { partition: usize, ordered: usize },
    /// The controller reports that all partitions have the move's epoch.
    Grant { ordered: usize },
    /// Restores the catalog to its initial state.
    Restore,
}

/// The visited states of one kind of machine, and their transitions.
struct VisitedStates<M, S> {
    machines: Vec<(M, S)>,
    numbers: BTreeMap<S, usize>,
    steps: BTreeMap<(usize, String), usize>,
}

impl<M: Clone, S: Clone + Ord> VisitedStates<M, S> {
    fn new(first: M, seen: S) -> Self {
        let numbers = [(seen.clone(), 0)].into();
        Self { machines: vec![(first, seen)], numbers, steps: BTreeMap::new() }
    }

    fn see(&self, number: usize) -> &S {
        &self.machines[number].1
    }

    fn step(&mut self, from: usize, name: String, apply: impl FnOnce(&mut M) -> S) -> usize {
        if let Some(to) = self.steps.get(&(from, name.clone())) {
            return *to;
        }
        let mut machine = self.machines[from].0.clone();
        let seen = apply(&mut machine);
        let next = self.machines.len();
        let to = *self.numbers.entry(seen.clone()).or_insert(next);
        if to == next {
            self.machines.push((machine, seen));
        }
        self.steps.insert((from, name), to);
        to
    }
}

/// A site and an app.
type Owner = (String, String);

/// An epoch and its owner: the relevant state of a partition.
type Owned = (u64, Owner);

/// The relevant state of a lease.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Record {
    granted: Owned,
    moving: Option<Owned>,
}

impl Record {
    fn given(&self) -> &Owned {
        self.moving.as_ref().unwrap_or(&self.granted)
    }
}

struct Machines {
    catalogs: VisitedStates<Catalog, Record>,
    partitions: VisitedStates<support::Machine, Owned>,
    bug: Bug,
}

/// The model. Its machines only memoise transitions.
struct Leases(Mutex<Machines>);

fn raise(epoch: u64, (site, app): (&str, &str)) -> Command {
    Command::RaiseEpoch(RaiseEpoch {
        lineage: LINEAGE,
        lease: epoch,
        owner: site.to_owned(),
        app: app.to_owned(),
        partition: 0,
        partitions: 1,
    })
}

fn owned(machine: &mut support::Machine) -> Owned {
    let meta = machine.submit(view::meta);
    (meta.epoch.lease.0, (meta.owner, meta.app))
}

fn is_done(machine: &mut support::Machine, command: Command) -> bool {
    let (effects, _) = machine.apply(command);
    effects.iter().any(|effect| matches!(effect, Effect::Reply(Reply::Done)))
}

impl Machines {
    /// A hub owned by the first party, whose partitions each have an orchestration with its first turn dispatched.
    fn new() -> Self {
        let mut catalog = Catalog::default();
        for site in ["west", "east"] {
            catalog.apply(Line::of(&format!("register {site} join={site} site={site}")).command());
        }
        let witness = format!("register {WITNESSES} join={WITNESSES} site={WITNESSES} witness=yes");
        catalog.apply(Line::of(&witness).command());
        catalog.apply(Line::of("create-hub orders partitions=2 owner=west").command());
        let mut partition = support::Machine::new(Memory::Keeps);
        partition.apply(raise(1, PARTIES[0]));
        let start =
            StartOrchestration { instance: "a".to_owned(), name: "order".to_owned(), ..Default::default() };
        partition.apply(Command::StartOrchestration(start));
        let first = see(&catalog);
        let seen = owned(&mut partition);
        let (catalogs, partitions) =
            (VisitedStates::new(catalog, first), VisitedStates::new(partition, seen));
        Self { catalogs, partitions, bug: Bug::here() }
    }

    /// Sends a command to the catalog. Any resulting move gets a controller.
    fn submit(
        &mut self,
        world: &World,
        name: String,
        command: impl FnOnce(u64) -> catalog::Command,
    ) -> Option<World> {
        self.bug.switch_on();
        let catalog = self.catalogs.step(world.catalog, name, |machine| {
            let version = machine.see(|rows| lease(rows, HubId(HUB))).unwrap().version;
            apply_at_fixed_time(machine, command(version));
            see(machine)
        });
        if catalog == world.catalog {
            return None;
        }
        let mut next = World { catalog, ..world.clone() };
        if let Some((epoch, to)) = self.catalogs.see(catalog).moving.clone()
            && next.ordered.iter().all(|ordered| (ordered.epoch, &ordered.to) != (epoch, &to))
        {
            next.ordered.push(Ordered { epoch, to, confirmed: [false; PARTITIONS] });
            next.ordered.sort();
        }
        Some(next)
    }

    fn begin(&mut self, world: &World, cause: LeaseCause, (site, app): (&str, &str)) -> Option<World> {
        let highest = world.partitions.iter().map(|partition| self.partitions.see(*partition).0).max();
        let epoch_known = highest.filter(|_| cause == LeaseCause::Renewed).unwrap_or(0);
        self.submit(world, format!("{cause:?} {site} {app} {epoch_known}"), |version| {
            catalog::Command::MoveLease(MoveLease {
                hub: HUB,
                version,
                to: site.to_owned(),
                app: Some(app.to_owned()),
                cause: cause.into(),
                epoch_known,
                ..MoveLease::default()
            })
        })
    }

    /// Delivers a move to a partition, and the reply to the controller.
    fn raise(&mut self, world: &World, at: usize, ordered: usize) -> World {
        let Ordered { epoch, to, .. } = world.ordered[ordered].clone();
        let from = world.partitions[at];
        self.bug.switch_on();
        let number = self.partitions.step(from, format!("{epoch} {to:?}"), |machine| {
            machine.apply(raise(epoch, (&to.0, &to.1)));
            owned(machine)
        });
        let (then, now) = (self.partitions.see(from), self.partitions.see(number));
        let mut next = world.clone();
        if now.0 < then.0 || (now.0 == then.0 && now.1 != then.1) {
            next.fallen.insert(at);
        }
        next.partitions[at] = number;
        next.ordered[ordered].confirmed[at] |= *now == (epoch, to);
        next
    }

    fn grant(&mut self, world: &World, ordered: &Ordered) -> Option<World> {
        let Ordered { epoch, to: (to, app), .. } = ordered.clone();
        self.submit(world, format!("grant {epoch} {to} {app}"), |_| {
            catalog::Command::GrantLease(GrantLease { hub: HUB, epoch, to, app, ..GrantLease::default() })
        })
    }

    /// Whether some partition is ahead of the catalog.
    fn is_behind(&self, world: &World) -> bool {
        let (epoch, owner) = self.catalogs.see(world.catalog).given();
        let knows_more = |(known, of): &Owned| known > epoch || (known == epoch && of != owner);
        world.partitions.iter().any(|partition| knows_more(self.partitions.see(*partition)))
    }

    fn is_granted_everywhere(&self, world: &World) -> bool {
        let granted = &self.catalogs.see(world.catalog).granted;
        world
            .partitions
            .iter()
            .map(|partition| self.partitions.see(*partition))
            .all(|owned| owned == granted || owned.0 > granted.0)
    }

    /// Whether a single controller that knows only the lease record reaches a stable owner from this state.
    fn converges(&mut self, world: &World) -> bool {
        let mut world = world.clone();
        for _ in 0..3 {
            let (site, app) = self.catalogs.see(world.catalog).given().1.clone();
            if self.is_behind(&world) {
                let Some(next) = self.begin(&world, LeaseCause::Renewed, (&site, &app)) else { return false };
                world = next;
            }
            let Some((epoch, to)) = self.catalogs.see(world.catalog).moving.clone() else { return true };
            let is_match = |ordered: &Ordered| (ordered.epoch, &ordered.to) == (epoch, &to);
            let last = world.ordered.iter().position(is_match).unwrap();
            for at in 0..PARTITIONS {
                world = self.raise(&world, at, last);
            }
            if world.ordered[last].confirmed == [true; PARTITIONS] {
                let ordered = world.ordered[last].clone();
                world = self.grant(&world, &ordered).unwrap_or(world);
            }
        }
        false
    }
}

fn see(catalog: &Catalog) -> Record {
    let lease = catalog.see(|rows| lease(rows, HubId(HUB))).unwrap();
    Record {
        granted: (lease.epoch, (lease.owner, lease.app)),
        moving: lease.moving.map(|moving| (moving.epoch, (moving.to, moving.app))),
    }
}

/// Applies a command at a fixed time, so that states do not differ by time alone.
fn apply_at_fixed_time(catalog: &mut Catalog, command: catalog::Command) {
    catalog.index = 100;
    catalog.apply(command);
}

impl Leases {
    fn machines(&self) -> MutexGuard<'_, Machines> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Model for Leases {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let (partitions, ordered) = ([0; PARTITIONS], Vec::new());
        vec![World { catalog: 0, partitions, ordered, is_restored: false, fallen: BTreeSet::new() }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        if world.ordered.len() < MOVES_MAX {
            let causes =
                [LeaseCause::HandOver, LeaseCause::Failover, LeaseCause::GivenUp, LeaseCause::Renewed];
            // A lease that every partition accepts is not renewed.
            let is_behind = self.machines().is_behind(world);
            let causes = causes.into_iter().filter(|cause| *cause != LeaseCause::Renewed || is_behind);
            actions
                .extend(causes.flat_map(|cause| (0..PARTIES.len()).map(move |to| Action::Move(cause, to))));
        }
        for (ordered, Ordered { confirmed, .. }) in world.ordered.iter().enumerate() {
            actions.extend((0..PARTITIONS).map(|partition| Action::Raise { partition, ordered }));
            actions.extend((*confirmed == [true; PARTITIONS]).then_some(Action::Grant { ordered }));
        }
        actions.extend((!world.is_restored).then_some(Action::Restore));
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut machines = self.machines();
        match action {
            Action::Move(cause, to) => machines.begin(world, cause, PARTIES[to]),
            Action::Raise { partition, ordered } => Some(machines.raise(world, partition, ordered)),
            Action::Grant { ordered } => machines.grant(world, &world.ordered[ordered]),
            Action::Restore => Some(World { catalog: 0, is_restored: true, ..world.clone() }),
        }
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "an epoch of a partition has one owner, and the next is higher",
                |_, world: &World| world.fallen.is_empty(),
            ),
            Property::always(
                "a lease is granted when every partition has it",
                |model: &Self, world: &World| model.machines().is_granted_everywhere(world),
            ),
            Property::always("a lease at rest is where its partitions are", |model: &Self, world: &World| {
                let machines = model.machines();
                let is_moving = machines.catalogs.see(world.catalog).moving.is_some();
                world.is_restored || is_moving || !machines.is_behind(world)
            }),
            Property::always("a site with witnesses only owns nothing", |model: &Self, world: &World| {
                model.machines().catalogs.see(world.catalog).given().1.0 != WITNESSES
            }),
            Property::always(
                "somebody who knows the record alone brings the hub to an owner",
                |model: &Self, world: &World| model.machines().converges(world),
            ),
        ]
    }
}

/// Explores all states. Returns their number, or a violation.
pub(crate) fn explore() -> Result<usize, String> {
    let checked = super::explore(Leases(Mutex::new(Machines::new())))?;
    checked.model().machines().turns_count_in_their_epoch()?;
    Ok(checked.unique_state_count())
}

impl Machines {
    /// In every visited partition state, workers of every epoch submit a late result for their turn.
    fn turns_count_in_their_epoch(&self) -> Result<(), String> {
        let epochs: BTreeSet<u64> = self.partitions.machines.iter().map(|(_, (epoch, _))| *epoch).collect();
        for (machine, (now, owner)) in &self.partitions.machines {
            for epoch in &epochs {
                if is_done(&mut machine.clone(), self.answer_of(*epoch)) != (epoch == now) {
                    return Err(format!("a turn of epoch {epoch} at {owner:?} in epoch {now}"));
                }
            }
        }
        Ok(())
    }

    fn answer_of(&self, lease: u64) -> Command {
        let mut machine = self.partitions.machines[0].0.clone();
        let epoch = engine::id::Epoch { term: machine.id.term, ..machine.submit(view::meta).epoch };
        let (instance, at) = (engine::id::InstanceId::parse("a").unwrap(), machine.at);
        let turn = machine.submit(|rows| view::turn(rows, &instance, epoch, at, usize::MAX)).unwrap();
        Command::CompleteOrchestrationTurn(CompleteOrchestrationTurn {
            instance: "a".to_owned(),
            execution: turn.execution.to_string(),
            epoch: TokenEpoch { lineage: LINEAGE, lease, term: epoch.term },
            turn: turn.turn,
            started_at: turn.started_at.into(),
            delivered: turn.delivered,
            ..CompleteOrchestrationTurn::default()
        })
    }
}

#[test]
fn partitions_have_one_owner_per_epoch_and_the_hub_converges_in_every_interleaving() {
    let worlds = explore().unwrap();
    assert!(worlds > 10_000, "only {worlds} worlds");
}
