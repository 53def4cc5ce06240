//! Drives the app lease decisions of `node::cluster::leases`: informs replicas, moves leaders to the owner's
//! site, and advances moves on the catalog leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::catalog::placement::Absent;
use engine::catalog::{self, Lease, LeaseCause, LeaseMove};
use engine::id::{LeaseEpoch, NodeId, PartitionId};
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use engine::time::Timestamp;
use node::cluster::leader_balance::Around;
use node::cluster::leases::sites::SiteView;
use node::cluster::leases::steps::{self, Known, Raised, Step};
use partition::dispatch::Owner;
use partition::messages::{Event, Query, Request};
use platform::clock::Clock as _;

use super::{Asked, Call, group, partition_of};
use crate::cluster::World;
use crate::cluster::process::{CATALOG, HUB, Setup, node_id};
use crate::cluster::queue::{MS, Micros, ProcessId, SimEvent};
use crate::violation::Violation;

/// How often a node reads the lease.
const LOOK_EVERY: u64 = 60 * MS;
/// How long to wait for all partitions before checking that a move is still wanted.
const RAISE_WAIT: u64 = 400 * MS;
/// The failover timeout.
const SILENCE_MAX: Duration = Duration::from_millis(400);

/// A move that a node is advancing.
#[derive(Debug)]
pub(super) struct Raising {
    lease: Lease,
    moving: LeaseMove,
    since: Micros,
    /// The partitions' replies so far.
    raised: BTreeMap<PartitionId, Raised>,
    /// Their epochs, where one was higher.
    epochs: BTreeMap<PartitionId, LeaseEpoch>,
}

/// The site of a node.
pub(crate) fn site(node: usize, setup: &Setup) -> String {
    format!("site-{}", setup.site_of(node))
}

impl World {
    /// Queries the catalog for the lease.
    pub(crate) fn look_at_leases(&mut self, life: ProcessId) -> Result<(), Violation> {
        let at = self.soon(LOOK_EVERY / 4, LOOK_EVERY);
        self.queue.push(at, SimEvent::LookAtLeases(life));
        let (now, heard) = (self.now, self.heard_by(life.node));
        let clock = self.monotonic(life.node);
        let Some(control) = self.control(life) else { return Ok(()) };
        if control.raising.as_ref().is_some_and(|raising| raising.since + RAISE_WAIT > now) {
            return Ok(());
        }
        control.raising = None;
        let seen = SiteView::new(&control.layout.nodes, heard.into_iter(), &BTreeSet::new());
        control.watch.look(&seen, clock);
        self.ask_group(life, CATALOG, Asked::Question(Query::Leases), Call::Leases);
        Ok(())
    }

    pub(super) fn monotonic(&mut self, node: usize) -> Duration {
        let now = self.now;
        self.nodes.get_mut(node).map_or(Duration::ZERO, |machine| {
            machine.catch_up(now);
            machine.clock.monotonic()
        })
    }

    /// Acts on the leases that the catalog returned.
    pub(super) fn leases_told(&mut self, life: ProcessId, leases: Vec<Lease>) -> Result<(), Violation> {
        let now = self.monotonic(life.node);
        let Some(control) = self.control(life) else { return Ok(()) };
        let tells = control.watch.heard(leases, now);
        let lease = control.watch.leases().iter().find(|lease| lease.hub == HUB.0).cloned();
        let Some(lease) = lease else { return Ok(()) };
        if tells {
            let owner = Owner::from(&lease);
            for partition in self.partitions_on(life).into_iter().filter(|partition| *partition != CATALOG) {
                self.feed(life, partition, Event::OwnedBy(owner.clone()))?;
            }
        }
        self.follow_owner(life, now)?;
        if self.leads(life, CATALOG) { self.next_step(life, &lease, now) } else { Ok(()) }
    }

    /// Transfers the local leaderships that belong on other nodes.
    fn follow_owner(&mut self, life: ProcessId, now: Duration) -> Result<(), Violation> {
        let heard = self.heard_by(life.node);
        let groups = (0..self.setup.partitions).map(PartitionId).chain([CATALOG]);
        let leaders =
            groups.filter_map(|partition| Some((group(partition), node_id(self.leader(partition)?))));
        let leaders = leaders.filter(|(_, at)| heard.contains(at)).collect();
        let Some(control) = self.control(life) else { return Ok(()) };
        let (layout, leases) = (&control.layout, control.watch.leases().to_vec());
        let seen = SiteView::new(&layout.nodes, heard.into_iter(), &BTreeSet::new());
        let (absent, held) = (&Absent::default(), BTreeMap::new());
        let around = Around { layout, seen: &seen, absent, leases: &leases, leaders, held };
        for step in control.watch.leaders().hand_overs(around, node_id(life.node), now) {
            let partition = partition_of(step.group);
            let heir = self.resident(life, partition).and_then(|resident| resident.replica_on(step.to));
            if let Some(to) = heir {
                self.marks.reach("leader sent to the owner's site");
                self.feed(life, partition, Event::HandOver { to: vec![to] })?;
            }
        }
        Ok(())
    }

    fn next_step(&mut self, life: ProcessId, lease: &Lease, now: Duration) -> Result<(), Violation> {
        let (heard, partitions) = (self.heard_by(life.node), self.setup.partitions);
        let leader = |partition| Some((partition, node_id(self.leader(partition)?)));
        let leaders: BTreeMap<PartitionId, NodeId> = (0..partitions)
            .map(PartitionId)
            .filter_map(leader)
            .filter(|(_, at)| heard.contains(at))
            .collect();
        let at = self.nodes.get(life.node).map_or(Timestamp::ZERO, |machine| machine.time_of_day());
        let Some(control) = self.control(life) else { return Ok(()) };
        let seen = SiteView::new(&control.layout.nodes, heard.into_iter(), &BTreeSet::new());
        let known = Known {
            hub: HUB,
            partitions,
            layout: &control.layout,
            seen: &seen,
            leader_of: &|partition| leaders.get(&partition).copied(),
            has_workers_at: &|_| false,
        };
        match (control.watch.next(lease, &known, (now, at), SILENCE_MAX), &lease.moving) {
            (Step::Move(to, cause), _) => {
                if cause == LeaseCause::Failover {
                    self.marks.reach("lease leaves a site that is gone");
                }
                self.change(
                    life,
                    catalog::Command::MoveLease(steps::send(lease, to, cause, 0)),
                    Call::Change,
                );
            }
            (Step::Note { is_gone }, _) => {
                self.change(life, catalog::Command::NoteOwner(steps::note(lease, is_gone)), Call::Change);
            }
            (Step::Carry, Some(moving)) => self.carry_on(life, lease, moving),
            (Step::Rest | Step::Carry, _) => {}
        }
        Ok(())
    }

    fn change(&mut self, life: ProcessId, command: catalog::Command, call: Call) {
        self.trace.line(format_args!("{} node {} asks for {command:?}", self.now, life.node));
        self.ask_group(life, CATALOG, Asked::Request(Request::Catalog(command)), call);
    }

    fn carry_on(&mut self, life: ProcessId, lease: &Lease, moving: &LeaseMove) {
        let (since, partitions) = (self.now, self.setup.partitions);
        let (lease, moving) = (lease.clone(), moving.clone());
        let command = steps::raise(&lease, &moving);
        let Some(control) = self.control(life) else { return };
        control.calls.retain(|_, call| !matches!(call, Call::Raise(_) | Call::Epoch(_)));
        let (raised, epochs) = (BTreeMap::new(), BTreeMap::new());
        control.raising = Some(Raising { lease, moving, since, raised, epochs });
        for partition in (0..partitions).map(PartitionId) {
            let request = Request::Partition(Command::RaiseEpoch(command.clone()));
            self.ask_group(life, partition, Asked::Request(request), Call::Raise(partition));
        }
    }

    /// Records a partition's reply. After the last one, the move is granted, restarted or retried.
    pub(super) fn raised(&mut self, life: ProcessId, partition: PartitionId, answer: Option<&Reply>) {
        let all = self.setup.partitions;
        let Some(control) = self.control(life) else { return };
        let Some(raising) = &mut control.raising else { return };
        raising.raised.insert(partition, Raised::by(answer));
        if raising.raised.len() < all as usize {
            return;
        }
        match raising.raised.values().max() {
            Some(Raised::All) => {
                let command = steps::grant(&raising.lease, &raising.moving);
                control.raising = None;
                // Race with the grant: either may reach the catalog first.
                if !self.healed && self.random.chance(150) {
                    self.give_up();
                }
                self.change(life, catalog::Command::GrantLease(command), Call::Grant);
            }
            Some(Raised::Over) => {
                for partition in (0..all).map(PartitionId) {
                    self.ask_group(life, partition, Asked::Question(Query::Meta), Call::Epoch(partition));
                }
            }
            Some(Raised::Some) | None => control.raising = None,
        }
    }

    /// Records a partition's epoch. The move restarts above the highest.
    pub(super) fn epoch_told(&mut self, life: ProcessId, partition: PartitionId, epoch: LeaseEpoch) {
        let partitions = self.setup.partitions as usize;
        let Some(control) = self.control(life) else { return };
        let Some(raising) = &mut control.raising else { return };
        raising.epochs.insert(partition, epoch);
        if raising.epochs.len() < partitions {
            return;
        }
        let highest = raising.epochs.values().max().map_or(0, |epoch| epoch.0);
        let command = steps::send(&raising.lease, raising.moving.to.clone(), LeaseCause::Renewed, highest);
        control.raising = None;
        self.change(life, catalog::Command::MoveLease(command), Call::Change);
    }

    /// Handles the catalog's reply to a grant.
    pub(super) fn granted(&mut self, life: ProcessId, reply: &catalog::Reply) -> Result<(), Violation> {
        self.trace.line(format_args!("{} node {} is told {reply:?}", self.now, life.node));
        let catalog::Reply::Lease(lease) = reply else { return Ok(()) };
        self.marks.reach("lease granted");
        let partitions = (0..self.setup.partitions).map(PartitionId);
        self.checkers.grants.on_granted(partitions, LeaseEpoch(lease.epoch))
    }
}
