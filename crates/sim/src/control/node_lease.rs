//! Drives the node lease protocol (`engine::serving`) with delayed, lost and duplicated messages and with crashes.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::id::NodeId;
use engine::serving::lease::GrantOutcome;
use engine::serving::seed::{Grant, Seed};
use partition::serving::now;
use platform::Clock as _;

use crate::cluster::World;
use crate::cluster::process::node_id;
use crate::cluster::queue::{MS, Micros, ProcessId, SimEvent};
use crate::violation::Violation;

/// The length of a node lease.
pub(crate) const LEASE: Micros = 500 * MS;
/// The mean time between renewals.
const RENEW_EVERY: Micros = 60 * MS;
/// The largest clock drift, in thousandths.
pub(crate) const DRIFT_MAX: u64 = 9;
/// Enough for the slowest clock against the fastest.
const MARGIN: Duration = Duration::from_millis(10);

impl World {
    /// Starts a process, which has no record of its earlier grants.
    pub(super) fn begin_serving(&mut self, process_id: ProcessId) {
        let began = self.lease_clock(process_id.node);
        let kept =
            self.nodes.get(process_id.node).map(|machine| machine.lineages.clone()).unwrap_or_default();
        if let Some(control) = self.control(process_id) {
            let length = Duration::from_micros(LEASE);
            control.seed = Some(Seed::new((length, length), kept, began));
        }
        self.queue.push(self.now + 1, SimEvent::AskForLease(process_id));
    }

    /// The time by which a node counts leases.
    fn lease_clock(&mut self, node: usize) -> Duration {
        let at = self.now;
        self.nodes.get_mut(node).map_or(Duration::ZERO, |machine| {
            machine.catch_up(at);
            now(&*machine.clock)
        })
    }

    /// Updates a process's set of seed nodes.
    pub(super) fn know_seeds(&mut self, process_id: ProcessId, seeds: BTreeSet<NodeId>) {
        self.checkers.serving.on_known(process_id, &seeds, self.now);
        if let Some(control) = self.control(process_id) {
            control.lease.know(seeds);
        }
    }

    /// Requests a lease from every seed node.
    pub(crate) fn request_node_lease(&mut self, process_id: ProcessId) -> Result<(), Violation> {
        let at = self.soon(RENEW_EVERY / 2, RENEW_EVERY);
        let sent_at = self.lease_clock(process_id.node);
        let Some(process) = self.process(process_id) else { return Ok(()) };
        let lasts = process.serving.lasts();
        let had = std::mem::replace(&mut process.control.served, lasts);
        let (seeds, mark) = (process.control.lease.seeds().clone(), process.control.lease.mark());
        self.queue.push(at, SimEvent::AskForLease(process_id));
        if had && !lasts {
            self.marks.reach("node serves nobody for want of seeds");
        }
        for seed in (0..self.nodes.len()).filter(|node| seeds.contains(&node_id(*node))) {
            for delay in self.between(process_id.node, seed) {
                self.queue.push(
                    self.now + delay,
                    SimEvent::LeaseAsked { seed, by: process_id, asked: sent_at, mark },
                );
            }
        }
        self.confirm_lineage_ended(process_id, sent_at);
        self.check_history(process_id, sent_at)?;
        self.check_node_lease(process_id, sent_at)
    }

    /// Checks the worst case: the node is isolated from its local time `now`, and serves until its lease expires.
    fn check_node_lease(&mut self, process_id: ProcessId, now: Duration) -> Result<(), Violation> {
        let Some(until) = self.control(process_id).map(|control| control.lease.until()) else {
            return Ok(());
        };
        let left = u64::try_from(until.saturating_sub(now).as_micros()).unwrap_or(0);
        let Some(machine) = self.nodes.get(process_id.node).filter(|_| left > 0) else { return Ok(()) };
        self.checkers.serving.on_served(
            process_id,
            "the last of its lease",
            self.now + machine.takes(left) - 1,
        )
    }

    fn between(&self, from: usize, to: usize) -> Vec<Micros> {
        if from == to { vec![1] } else { self.network.deliveries(from, to) }
    }

    /// Grants a lease if the receiver knows that it is a seed node.
    pub(crate) fn lease_asked(&mut self, seed: usize, by: ProcessId, (sent_at, mark): (Duration, u64)) {
        let Some(process_id) = self.process_id(seed) else { return };
        let Some(control) = self.control(process_id) else { return };
        let is_seed = control.lease.seeds().contains(&node_id(seed));
        let Some(grant) = control.seed.as_ref().filter(|_| is_seed).map(|seed| seed.grant(mark)) else {
            return;
        };
        let Some(machine) = self.nodes.get(seed) else { return };
        let wall = machine.clock.wall();
        self.checkers.serving.on_granted(by, node_id(seed), self.now + machine.takes(LEASE));
        for delay in self.between(seed, by.node) {
            let grant = grant.clone();
            self.queue
                .push(self.now + delay, SimEvent::LeaseGranted { to: by, seed, asked: sent_at, grant, wall });
        }
    }

    /// Delivers a grant.
    pub(crate) fn lease_granted(
        &mut self,
        to: ProcessId,
        seed: usize,
        (sent_at, wall): (Duration, Duration),
        grant: &Grant,
    ) {
        let received_at = self.lease_clock(to.node);
        let Some((monotonic, own)) =
            self.nodes.get(to.node).map(|node| (node.clock.monotonic(), node.clock.wall()))
        else {
            return;
        };
        let Some(process) = self.process(to) else { return };
        let outcome = process.control.lease.granted(node_id(seed), (sent_at, received_at), grant, MARGIN);
        match outcome {
            GrantOutcome::Until(until) => process.serving.extend(until),
            GrantOutcome::LineagesEnded(newer) => process.control.lease.adopt(&newer),
        }
        if seed != to.node {
            let (clocks, seeds) = (&mut process.control.clocks, process.control.lease.seeds());
            clocks.record_sample(node_id(seed), (sent_at, monotonic), wall);
            let own = (node_id(to.node), own.saturating_sub(monotonic));
            process.agreed.set(clocks.began(own, seeds, monotonic));
        }
    }
}
