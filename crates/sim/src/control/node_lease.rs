//! Drives the node lease protocol (`engine::serving`) with delayed, lost and duplicated messages and with crashes.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::id::NodeId;
use engine::serving::lease::Heard;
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
    pub(super) fn begin_serving(&mut self, life: ProcessId) {
        let began = self.lease_clock(life.node);
        let kept = self.nodes.get(life.node).map(|machine| machine.lineages.clone()).unwrap_or_default();
        if let Some(control) = self.control(life) {
            let length = Duration::from_micros(LEASE);
            control.seed = Some(Seed::new((length, length), kept, began));
        }
        self.queue.push(self.now + 1, SimEvent::AskForLease(life));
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
    pub(super) fn know_seeds(&mut self, life: ProcessId, seeds: BTreeSet<NodeId>) {
        self.checkers.serving.on_known(life, &seeds, self.now);
        if let Some(control) = self.control(life) {
            control.lease.know(seeds);
        }
    }

    /// Requests a lease from every seed node.
    pub(crate) fn ask_for_lease(&mut self, life: ProcessId) -> Result<(), Violation> {
        let at = self.soon(RENEW_EVERY / 2, RENEW_EVERY);
        let asked = self.lease_clock(life.node);
        let Some(process) = self.process(life) else { return Ok(()) };
        let lasts = process.serving.lasts();
        let had = std::mem::replace(&mut process.control.served, lasts);
        let (seeds, mark) = (process.control.lease.seeds().clone(), process.control.lease.mark());
        self.queue.push(at, SimEvent::AskForLease(life));
        if had && !lasts {
            self.marks.reach("node serves nobody for want of seeds");
        }
        for seed in (0..self.nodes.len()).filter(|node| seeds.contains(&node_id(*node))) {
            for delay in self.between(life.node, seed) {
                self.queue.push(self.now + delay, SimEvent::LeaseAsked { seed, by: life, asked, mark });
            }
        }
        self.ask_whether_over(life, asked);
        self.look_at_history(life, asked)?;
        self.look_at_lease(life, asked)
    }

    /// Checks the worst case: the node is isolated from its local time `now`, and serves until its lease expires.
    fn look_at_lease(&mut self, life: ProcessId, now: Duration) -> Result<(), Violation> {
        let Some(until) = self.control(life).map(|control| control.lease.until()) else { return Ok(()) };
        let left = u64::try_from(until.saturating_sub(now).as_micros()).unwrap_or(0);
        let Some(machine) = self.nodes.get(life.node).filter(|_| left > 0) else { return Ok(()) };
        self.checkers.serving.on_served(life, "the last of its lease", self.now + machine.takes(left) - 1)
    }

    fn between(&self, from: usize, to: usize) -> Vec<Micros> {
        if from == to { vec![1] } else { self.network.deliveries(from, to) }
    }

    /// Grants a lease if the receiver knows that it is a seed node.
    pub(crate) fn lease_asked(&mut self, seed: usize, by: ProcessId, (asked, mark): (Duration, u64)) {
        let Some(life) = self.life(seed) else { return };
        let Some(control) = self.control(life) else { return };
        let is_seed = control.lease.seeds().contains(&node_id(seed));
        let Some(grant) = control.seed.as_ref().filter(|_| is_seed).map(|seed| seed.grant(mark)) else {
            return;
        };
        let Some(machine) = self.nodes.get(seed) else { return };
        let wall = machine.clock.wall();
        self.checkers.serving.on_granted(by, node_id(seed), self.now + machine.takes(LEASE));
        for delay in self.between(seed, by.node) {
            let grant = grant.clone();
            self.queue.push(self.now + delay, SimEvent::LeaseGranted { to: by, seed, asked, grant, wall });
        }
    }

    /// Delivers a grant.
    pub(crate) fn lease_granted(
        &mut self,
        to: ProcessId,
        seed: usize,
        (asked, wall): (Duration, Duration),
        grant: &Grant,
    ) {
        let heard_at = self.lease_clock(to.node);
        let Some((monotonic, own)) =
            self.nodes.get(to.node).map(|node| (node.clock.monotonic(), node.clock.wall()))
        else {
            return;
        };
        let Some(process) = self.process(to) else { return };
        let heard = process.control.lease.granted(node_id(seed), (asked, heard_at), grant, MARGIN);
        match heard {
            Heard::Until(until) => process.serving.extend(until),
            Heard::News(news) => process.control.lease.adopt(&news),
        }
        if seed != to.node {
            let (clocks, seeds) = (&mut process.control.clocks, process.control.lease.seeds());
            clocks.heard(node_id(seed), (asked, monotonic), wall);
            let own = (node_id(to.node), own.saturating_sub(monotonic));
            process.agreed.set(clocks.began(own, seeds, monotonic));
        }
    }
}
