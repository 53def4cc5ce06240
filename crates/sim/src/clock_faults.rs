//! Runs the controllers that act on the time of day while one machine's clock is wrong at boot or jumps.
//!
//! Trusted time, the agreement among seed nodes, the stamps and the upgrade controller are production code. Retention,
//! certificates and the log are reduced to the times that they would use.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use control::upgrade::{Controller, Observation, Verdict};
use engine::catalog::upgrade::Upgrade;
use engine::id::NodeId;
use engine::serving::clocks::Clocks;
use engine::time::Timestamp;
use node::time::{TimeStatus, TrustedTime};
use partition::clock::{StampClock, timestamp};
use platform::Clock;
use platform::fault::{SimClock, SimEntropy};

use crate::cluster::process::node_id;
use crate::marks::Marks;
use crate::rolling_upgrade::report;
use crate::trace::Trace;
use crate::violation::{Violation, require};
use crate::{Failure, Options, Report};

const START: Duration = Duration::from_secs(1_700_000_000);
const DAY: Duration = Duration::from_secs(86_400);
const STEP: Duration = Duration::from_secs(10 * 60);
const STEPS: u32 = 200;
const DOWNTIME_MAX_DAYS: u32 = 30;
const UPGRADE_TIMEOUT_DAYS: u32 = 7;
/// More than a single node's time gains in a run while it follows a jump.
const LEAD_MAX: Duration = DAY;

struct Process {
    time: TrustedTime,
    clocks: Clocks,
    stamps: StampClock,
    controller: Controller,
}

struct Machine {
    clock: Arc<SimClock>,
    /// The record of when it last ran.
    last_run: Timestamp,
    process: Process,
}

impl Process {
    fn start(clock: &Arc<SimClock>, stored: [Timestamp; 2]) -> Self {
        let time = TrustedTime::new(Arc::<SimClock>::clone(clock), DAY * DOWNTIME_MAX_DAYS);
        stored.into_iter().for_each(|at| time.observe_stored(at));
        let stamps = StampClock::new(Arc::<SimClock>::clone(clock), time.shared().clone());
        Self { time, clocks: Clocks::default(), stamps, controller: Controller::default() }
    }
}

struct Run {
    random: SimEntropy,
    /// The true time.
    now: Duration,
    /// Only the first has a faulty clock.
    machines: Vec<Machine>,
    /// The time of the catalog's last entry.
    log: Timestamp,
    /// It waits for a health verdict, and pauses when that is overdue.
    upgrade: Upgrade,
    marks: Marks,
    trace: Trace,
}

pub(crate) fn run(Options { seed, keep_trace, .. }: Options) -> Result<Report, Box<Failure>> {
    let (random, log) = (SimEntropy::new(seed), timestamp(START));
    let machine = |_| {
        let clock = Arc::new(SimClock::new(START));
        Machine { process: Process::start(&clock, [log; 2]), clock, last_run: log }
    };
    let machines = (0..1 + 2 * random.below(2)).map(machine).collect();
    let mut upgrade = Upgrade::default();
    upgrade.policy.timeout_ms = u64::from(UPGRADE_TIMEOUT_DAYS) * DAY.as_secs() * 1_000;
    upgrade.progress.since = log.into();
    let (marks, trace) = (Marks::default(), Trace::new(keep_trace));
    let mut run = Run { random, now: START, machines, log, upgrade, marks, trace };
    let result = run.play();
    report(result, run.marks, &run.trace, (STEP * STEPS).as_secs())
}

impl Run {
    fn play(&mut self) -> Result<(), Violation> {
        for _ in 0..STEPS {
            self.pass(STEP);
            self.inject_faults();
            for node in 0..self.machines.len() {
                self.learn_time(node, 300);
                self.step_controllers(node)?;
            }
        }
        self.machines[0].clock.jump_wall(self.now);
        for node in 0..self.machines.len() {
            self.learn_time(node, 1_000);
            let status = self.machines[node].process.time.status();
            require(status == TimeStatus::Known, "TimeBecomesKnown", || format!("node {node}: {status:?}"))?;
        }
        Ok(())
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        self.machines.iter().for_each(|it| it.clock.advance(time));
    }

    fn inject_faults(&mut self) {
        // A single node cannot tell a short downtime from a clock that is that far ahead at boot.
        let is_near = self.machines.len() > 1 && self.random.chance(500);
        let error = DAY * if is_near { 8 } else { 365 };
        match self.random.below(100) {
            0..3 => self.machines[0].clock.jump_wall(self.now + error),
            3 => self.machines[0].clock.jump_wall(self.now - error),
            4..10 => self.machines[0].clock.jump_wall(self.now),
            10..15 => self.restart(0),
            15..18 => {
                if self.random.chance(200) {
                    self.pass(DAY * (DOWNTIME_MAX_DAYS + 10));
                }
                (0..self.machines.len()).for_each(|node| self.restart(node));
            }
            _ => return,
        }
        let (now, wall) = (self.now.as_secs(), self.machines[0].clock.wall().as_secs());
        self.trace.line(format_args!("{now} the faulty clock shows {wall}"));
    }

    fn restart(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        machine.process = Process::start(&machine.clock, [machine.last_run, self.log]);
        self.trace.line(format_args!("{} node {node} restarts", self.now.as_secs()));
    }

    /// Each seed node, or the operator of a single node, responds with this chance in a thousand.
    fn learn_time(&mut self, node: usize, chance: u64) {
        let seeds: BTreeSet<NodeId> = (0..self.machines.len()).map(node_id).collect();
        let walls: Vec<Duration> = self.machines.iter().map(|it| it.clock.wall()).collect();
        let Machine { clock, process: Process { time, clocks, .. }, .. } = &mut self.machines[node];
        time.check_downtime();
        if seeds.len() == 1 {
            time.set_alone();
        }
        if time.status() == TimeStatus::Held {
            self.marks.reach("time held after a start far past the log");
            if clock.wall() == self.now && self.random.chance(chance) {
                self.marks.reach("operator confirmed the clock");
                time.confirm();
            }
        }
        let at = clock.monotonic();
        for seed in (0..walls.len()).filter(|seed| *seed != node && self.random.chance(chance)) {
            clocks.record_sample(node_id(seed), (at, at), walls[seed]);
            time.set_agreed(clocks.began((node_id(node), clock.wall().saturating_sub(at)), &seeds, at));
        }
    }

    /// Acts as the catalog leader, which any node can be at any time.
    fn step_controllers(&mut self, node: usize) -> Result<(), Violation> {
        let (latest, is_alone) = (timestamp(self.now + LEAD_MAX), self.machines.len() == 1);
        let check = |what: &str, at: Timestamp| {
            require(at <= latest, "NothingHappensEarly", || {
                format!("node {node} {what} at {at:?}, after {latest:?}")
            })
        };
        let Machine { clock, last_run, process } = &mut self.machines[node];
        let Process { time, stamps, controller, .. } = process;
        if time.status() == TimeStatus::Unknown && clock.wall() > self.now {
            self.marks.reach("fast clock leads before the seeds report");
        }
        check("signs a certificate", time.earliest())?;
        if let Some(now) = time.trusted() {
            check("runs retention", now)?;
            *last_run = now;
        }
        stamps.correct();
        let (stamp, ceiling) = (stamps.now(), time.shared().ceiling().filter(|_| !is_alone));
        self.log = self.log.max(ceiling.map_or(stamp, |ceiling| stamp.min(ceiling)));
        check("stamps an entry", self.log)?;

        let seen = Observation { verdict: Verdict::Unknown(String::new()), ..Observation::default() };
        if time.status() != TimeStatus::Unknown
            && let Some(next) = controller.step(&self.upgrade, &seen, time.now())
        {
            if next.paused {
                self.marks.reach("upgrade overdue after a long downtime");
                check("misses an upgrade's deadline", timestamp(START + DAY * UPGRADE_TIMEOUT_DAYS))?;
            }
            self.upgrade.progress = next;
        }
        Ok(())
    }
}
