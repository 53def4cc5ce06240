//! Drives the app lease decisions of `node::leases`: informs replicas, moves leaders to the owner's
//! site, and advances moves on the catalog leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::catalog::placement::UnresponsiveNodes;
use engine::catalog::{self, Lease, LeaseMove};
use engine::id::{LeaseEpoch, NodeId, PartitionId};
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use engine::partition::feed::command::LeaseCause;
use engine::time::Timestamp;
use node::leader_balance::BalanceInputs;
use node::leases::steps::{self, HubFacts, Raised, Step};
use node::liveness::sites::SiteView;
use partition::dispatch::Owner;
use partition::messages::{Event, Query, Request};
use platform::clock::Clock as _;

use super::{Call, CallBody, group, partition_of};
use crate::cluster::World;
use crate::cluster::process::{CATALOG, HUB, Setup, node_id};
use crate::cluster::queue::{MS, Micros, ProcessId, SimEvent};
use crate::violation::Violation;

/// How often a node reads the lease.
const POLL_INTERVAL: u64 = 60 * MS;
/// How long to wait for all partitions before checking that a move is still wanted.
const RAISE_WAIT: u64 = 400 * MS;
/// The failover timeout.
const SILENCE_MAX: Duration = Duration::from_millis(400);

/// A move that a node is advancing.
#[derive(Debug)]
pub(super) struct AdvancingMove {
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
    pub(crate) fn poll_leases(&mut self, process_id: ProcessId) -> Result<(), Violation> {
        let at = self.soon(POLL_INTERVAL / 4, POLL_INTERVAL);
        self.queue.push(at, SimEvent::PollLeases(process_id));
        let (now, reachable) = (self.now, self.reachable_from(process_id.node));
        let clock = self.monotonic(process_id.node);
        let Some(control) = self.control(process_id) else { return Ok(()) };
        if control.raising.as_ref().is_some_and(|raising| raising.since + RAISE_WAIT > now) {
            return Ok(());
        }
        control.raising = None;
        let seen = SiteView::new(&control.layout.nodes, reachable.into_iter(), &BTreeSet::new());
        control.watch.observe(&seen, clock);
        self.call_leader(process_id, CATALOG, CallBody::Query(Query::Leases), Call::Leases);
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
    pub(super) fn on_leases_reply(
        &mut self,
        process_id: ProcessId,
        leases: Vec<Lease>,
    ) -> Result<(), Violation> {
        let now = self.monotonic(process_id.node);
        let Some(control) = self.control(process_id) else { return Ok(()) };
        let should_announce = control.watch.on_leases(leases, now);
        let lease = control.watch.leases().iter().find(|lease| lease.hub == HUB.0).cloned();
        let Some(lease) = lease else { return Ok(()) };
        if should_announce {
            let owner = Owner::from(&lease);
            for partition in
                self.partitions_on(process_id).into_iter().filter(|partition| *partition != CATALOG)
            {
                self.feed(process_id, partition, Event::OwnedBy(owner.clone()))?;
            }
        }
        self.follow_owner(process_id, now)?;
        if self.leads(process_id, CATALOG) { self.next_step(process_id, &lease, now) } else { Ok(()) }
    }

    /// Transfers the local leaderships that belong on other nodes.
    fn follow_owner(&mut self, process_id: ProcessId, now: Duration) -> Result<(), Violation> {
        let reachable = self.reachable_from(process_id.node);
        let groups = (0..self.setup.partitions).map(PartitionId).chain([CATALOG]);
        let leaders =
            groups.filter_map(|partition| Some((group(partition), node_id(self.leader(partition)?))));
        let leaders = leaders.filter(|(_, at)| reachable.contains(at)).collect();
        let Some(control) = self.control(process_id) else { return Ok(()) };
        let (layout, leases) = (&control.layout, control.watch.leases().to_vec());
        let seen = SiteView::new(&layout.nodes, reachable.into_iter(), &BTreeSet::new());
        let (absent, held) = (&UnresponsiveNodes::default(), BTreeMap::new());
        let around = BalanceInputs { layout, seen: &seen, absent, leases: &leases, leaders, held };
        for step in control.watch.leaders().hand_overs(around, node_id(process_id.node), now) {
            let partition = partition_of(step.group);
            let successor =
                self.hosted_replica(process_id, partition).and_then(|hosted| hosted.replica_on(step.to));
            if let Some(to) = successor {
                self.marks.reach("leader sent to the owner's site");
                self.feed(process_id, partition, Event::HandOver { to: vec![to] })?;
            }
        }
        Ok(())
    }

    fn next_step(&mut self, process_id: ProcessId, lease: &Lease, now: Duration) -> Result<(), Violation> {
        let (reachable, partitions) = (self.reachable_from(process_id.node), self.setup.partitions);
        let leader = |partition| Some((partition, node_id(self.leader(partition)?)));
        let leaders: BTreeMap<PartitionId, NodeId> = (0..partitions)
            .map(PartitionId)
            .filter_map(leader)
            .filter(|(_, at)| reachable.contains(at))
            .collect();
        let at = self.nodes.get(process_id.node).map_or(Timestamp::ZERO, |machine| machine.time_of_day());
        let Some(control) = self.control(process_id) else { return Ok(()) };
        let seen = SiteView::new(&control.layout.nodes, reachable.into_iter(), &BTreeSet::new());
        let known = HubFacts {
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
                    process_id,
                    catalog::Command::MoveLease(steps::send(lease, to, cause, 0)),
                    Call::Change,
                );
            }
            (Step::Note { is_gone }, _) => {
                self.change(
                    process_id,
                    catalog::Command::NoteOwner(steps::note(lease, is_gone)),
                    Call::Change,
                );
            }
            (Step::Advance, Some(moving)) => self.advance_move(process_id, lease, moving),
            (Step::Rest | Step::Advance, _) => {}
        }
        Ok(())
    }

    fn change(&mut self, process_id: ProcessId, command: catalog::Command, call: Call) {
        self.trace.line(format_args!("{} node {} asks for {command:?}", self.now, process_id.node));
        self.call_leader(process_id, CATALOG, CallBody::Request(Request::Catalog(command)), call);
    }

    fn advance_move(&mut self, process_id: ProcessId, lease: &Lease, moving: &LeaseMove) {
        let (since, partitions) = (self.now, self.setup.partitions);
        let (lease, moving) = (lease.clone(), moving.clone());
        let command = steps::raise(&lease, &moving);
        let Some(control) = self.control(process_id) else { return };
        control.calls.retain(|_, call| !matches!(call, Call::Raise(_) | Call::Epoch(_)));
        let (raised, epochs) = (BTreeMap::new(), BTreeMap::new());
        control.raising = Some(AdvancingMove { lease, moving, since, raised, epochs });
        for partition in (0..partitions).map(PartitionId) {
            let request = Request::Partition(Command::RaiseEpoch(command.clone()));
            self.call_leader(process_id, partition, CallBody::Request(request), Call::Raise(partition));
        }
    }

    /// Records a partition's reply. After the last one, the move is granted, restarted or retried.
    pub(super) fn raised(&mut self, process_id: ProcessId, partition: PartitionId, answer: Option<&Reply>) {
        let all = self.setup.partitions;
        let Some(control) = self.control(process_id) else { return };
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
                self.change(process_id, catalog::Command::GrantLease(command), Call::Grant);
            }
            Some(Raised::Over) => {
                for partition in (0..all).map(PartitionId) {
                    self.call_leader(
                        process_id,
                        partition,
                        CallBody::Query(Query::Meta),
                        Call::Epoch(partition),
                    );
                }
            }
            Some(Raised::Some) | None => control.raising = None,
        }
    }

    /// Records a partition's epoch. The move restarts above the highest.
    pub(super) fn on_epoch_reply(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        epoch: LeaseEpoch,
    ) {
        let partitions = self.setup.partitions as usize;
        let Some(control) = self.control(process_id) else { return };
        let Some(raising) = &mut control.raising else { return };
        raising.epochs.insert(partition, epoch);
        if raising.epochs.len() < partitions {
            return;
        }
        let highest = raising.epochs.values().max().map_or(0, |epoch| epoch.0);
        let command = steps::send(&raising.lease, raising.moving.to.clone(), LeaseCause::Renewed, highest);
        control.raising = None;
        self.change(process_id, catalog::Command::MoveLease(command), Call::Change);
    }

    /// Handles the catalog's reply to a grant.
    pub(super) fn granted(&mut self, process_id: ProcessId, reply: &catalog::Reply) -> Result<(), Violation> {
        self.trace.line(format_args!("{} node {} is told {reply:?}", self.now, process_id.node));
        let catalog::Reply::Lease(lease) = reply else { return Ok(()) };
        self.marks.reach("lease granted");
        let partitions = (0..self.setup.partitions).map(PartitionId);
        self.checkers.grants.on_granted(partitions, LeaseEpoch(lease.epoch))
    }
}
