//! Releases a hosted service while nodes die or drain, instances crash and an operator intervenes.
//!
//! The catalog, placement, the availability check, the state machine and the verdict on the work are production code.
//! Processes are modelled, and never overlap on a node. A decision commits late, and each node acts on it later still.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use control::availability::{InstanceSet, next_assignment};
use control::upgrade::evidence::{self, InstanceWork};
use control::upgrade::{self, Controller, Observation, Process, Request};
use engine::catalog::services::placement::{Host, HostState};
use engine::catalog::services::{
    AssignService, ChangeService, Definition, EVERY_NODE, Service, ServiceAction, services,
};
use engine::catalog::upgrade::{BeginUpgrade, Member, Phase, Policy, Tally, Upgrade, upgrades};
use engine::catalog::{self, Command, Entry, NodeState, NodeView, RaiseClusterVersion};
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::{LogId, NodeId};
use engine::rows::WorkingSet;
use engine::time::Timestamp;
use platform::fault::SimEntropy;

use crate::checkers::reference::in_memory;
use crate::marks::Marks;
use crate::rolling_upgrade::{report, update};
use crate::trace::Trace;
use crate::violation::{Violation, require};
use crate::{Failure, Options, Report};

const NAME: &str = "web";
const NEW: u32 = 2;
/// Times in seconds.
const RELEASE_AT: u64 = 40;
const FAULTS_UNTIL: u64 = 160;
const DEADLINE: u64 = 1_500;
const REPLACE_AFTER: u64 = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Release {
    Good,
    NeverReady,
    KillsNode,
    FailsActivities,
    HasNoWorker,
}

struct Machine {
    view: NodeView,
    /// It is down during this time.
    outage: std::ops::Range<u64>,
    /// The version of its process.
    running: Option<u32>,
    ready_at: u64,
    activities: Tally,
}

impl Machine {
    fn new(id: u64, domain: u64) -> Self {
        let view = NodeView {
            id: NodeId(id),
            name: format!("n{id}"),
            address: String::new(),
            incarnation: 1,
            fault_domain: String::new(),
            upgrade_domain: domain.to_string(),
            site: String::new(),
            labels: BTreeMap::new(),
            state: NodeState::Active,
            joined: Timestamp::ZERO,
            witness: false,
            capacity: None,
            reserve: 0,
        };
        Self { view, outage: 0..0, running: None, ready_at: 0, activities: Tally::default() }
    }
}

struct Run {
    random: SimEntropy,
    now: u64,
    rows: WorkingSet,
    applied: u64,
    service: Service,
    upgrade: Option<Upgrade>,
    release: Release,
    machines: Vec<Machine>,
    controller: Controller,
    proposed: Option<Command>,
    /// The instances that were serving when the leader made its proposal.
    relied_on: BTreeSet<NodeId>,
    /// The domains in which the release has killed a node.
    killed: BTreeSet<String>,
    marks: Marks,
    trace: Trace,
}

pub(crate) fn run(Options { seed, keep_trace, .. }: Options) -> Result<Report, Box<Failure>> {
    let random = SimEntropy::new(seed);
    let (count, domains) = (4 + random.below(3), 3 + random.below(3));
    let release = match random.below(7) {
        0 => Release::NeverReady,
        1 => Release::KillsNode,
        2 => Release::FailsActivities,
        3 => Release::HasNoWorker,
        _ => Release::Good,
    };
    let mut run = Run {
        random,
        now: 0,
        rows: WorkingSet::new(),
        applied: 0,
        service: Service::default(),
        upgrade: None,
        release,
        machines: (1..=count).map(|id| Machine::new(id, id % domains)).collect(),
        controller: Controller::default(),
        proposed: None,
        relied_on: BTreeSet::new(),
        killed: BTreeSet::new(),
        marks: Marks::default(),
        trace: Trace::new(keep_trace),
    };
    let result = run.play();
    report(result, run.marks, &run.trace, run.now)
}

fn change(service: &Service, action: ServiceAction) -> ChangeService {
    let definition =
        Definition { command: vec![NAME.to_owned()], hub: "orders".to_owned(), ..Definition::default() };
    ChangeService { definition: Some(Box::new(definition)), ..ChangeService::of(service, action) }
}

impl Run {
    fn play(&mut self) -> Result<(), Violation> {
        self.apply(Command::RaiseClusterVersion(RaiseClusterVersion {
            to: CLUSTER_VERSION,
            nodes: Vec::new(),
        }));
        let instances = i32::try_from(self.random.below(4)).ok().filter(|it| *it > 0).unwrap_or(EVERY_NODE);
        self.trace.line(format_args!("{:?} for {instances} instances", self.release));
        let service = Service { name: NAME.to_owned(), instances, ..Service::default() };
        self.apply(Command::ChangeService(change(&service, ServiceAction::Create)));
        while self.upgrade.as_ref().is_none_or(Upgrade::is_active) {
            self.now += 1;
            require(self.now < DEADLINE, "UpgradeEnds", || format!("{:?}", self.upgrade))?;
            self.inject_faults();
            for index in 0..self.machines.len() {
                self.step_machine(index);
            }
            self.step_leader()?;
            self.operate()?;
            self.check_spread()?;
        }
        let is_completed = self.service.current == NEW;
        self.marks.reach(if is_completed { "service released" } else { "service rolled back" });
        require(!is_completed || self.release == Release::Good, "BadReleaseIsContained", || {
            format!("{:?} completed", self.release)
        })
    }

    fn at(&self) -> Timestamp {
        Timestamp::ZERO.plus(Duration::from_secs(self.now))
    }

    fn assigned(&self, machine: &Machine) -> Option<u32> {
        self.service.version_on(machine.view.id).map(|it| it.number)
    }

    fn is_ready(&self, machine: &Machine) -> bool {
        machine.running.is_some() && machine.ready_at <= self.now
    }

    fn serving(&self) -> BTreeSet<NodeId> {
        self.machines
            .iter()
            .filter(|it| self.is_ready(it) && it.running == self.assigned(it))
            .map(|it| it.view.id)
            .collect()
    }

    fn apply(&mut self, command: Command) {
        self.applied += 1;
        let (id, entry) =
            (LogId { term: 1, index: self.applied }, Entry { at: self.at().into(), command: Some(command) });
        in_memory(&mut self.rows, |rows| catalog::try_apply(rows, id, &entry));
        self.service = in_memory(&mut self.rows, |rows| services(rows)).pop().unwrap_or_default();
        self.upgrade = in_memory(&mut self.rows, |rows| upgrades(rows)).pop();
        let assigned: Vec<_> = self.machines.iter().map(|it| self.assigned(it).unwrap_or(0)).collect();
        let progress =
            self.upgrade.as_ref().map(|it| &it.progress).map(|it| (it.phase(), it.stage(), &it.waiting));
        self.trace.line(format_args!("{} {assigned:?} {progress:?}", self.now));
    }

    /// Applies a decision, which must leave one of the instances that were `serving` when it was made.
    fn commit(&mut self, command: Command, serving: &BTreeSet<NodeId>) -> Result<(), Violation> {
        let before = self.service.clone();
        // A single instance is replaced in place.
        let is_excused = before.assignments.len() == 1 && matches!(command, Command::UpdateUpgrade(_));
        self.apply(command);
        let is_left = serving.iter().any(|node| before.version_on(*node) == self.service.version_on(*node));
        require(is_left || is_excused || serving.is_empty(), "ServiceStaysAvailable", || {
            format!("all of {serving:?} stop")
        })
    }

    /// At most one node is down, and one draining, apart from those that the release kills.
    fn inject_faults(&mut self) {
        let (now, length) = (self.now, 3 + self.random.below(30));
        for index in (0..self.machines.len()).filter(|_| now < FAULTS_UNTIL) {
            let are_up = self.machines.iter().all(|it| !it.outage.contains(&now));
            let are_active = self.machines.iter().all(|it| it.view.state == NodeState::Active);
            let machine = &mut self.machines[index];
            match self.random.below(1_000) {
                0..2 if are_up => (machine.outage, machine.running) = (now..now + length, None),
                2..8 => machine.ready_at = machine.ready_at.max(now + length),
                8..12 if are_active => machine.view.state = NodeState::Draining,
                12..40 if machine.view.state == NodeState::Draining => machine.view.state = NodeState::Active,
                _ => continue,
            }
            let Machine { view, outage, ready_at, .. } = machine;
            self.trace.line(format_args!(
                "{now} {} {:?}, down {outage:?}, ready at {ready_at}",
                view.name, view.state
            ));
        }
        if self.random.chance(10) {
            self.controller = Controller::default();
        }
    }

    fn step_machine(&mut self, index: usize) {
        let (now, machine) = (self.now, &self.machines[index]);
        let (assigned, was_ready) = (self.assigned(machine), self.is_ready(machine));
        let release = if assigned == Some(NEW) { self.release } else { Release::Good };
        let machine = &mut self.machines[index];
        if machine.running != assigned {
            if machine.outage.contains(&now) || self.random.chance(400) {
                return;
            }
            (machine.running, machine.activities) = (assigned, Tally::default());
            machine.ready_at =
                if release == Release::NeverReady { u64::MAX } else { now + 2 + self.random.below(6) };
            self.trace.line(format_args!("{now} {} runs {assigned:?}", machine.view.name));
        } else if was_ready && release == Release::KillsNode && now > machine.ready_at + 2 {
            (machine.outage, machine.running) = (now..u64::MAX, None);
            self.killed.insert(machine.view.upgrade_domain.clone());
            self.marks.reach("release killed its node");
        } else if was_ready && release != Release::HasNoWorker {
            let fails = release == Release::FailsActivities || self.random.chance(20);
            machine.activities.received += 1;
            machine.activities.failed += u64::from(fails);
            machine.activities.succeeded += u64::from(!fails);
        }
    }

    fn work(&self) -> Vec<InstanceWork> {
        let work = |it: &Machine| InstanceWork {
            node: it.view.name.clone(),
            version: it.running.unwrap_or(0),
            is_connected: it.running != Some(NEW) || self.release != Release::HasNoWorker,
            results: [Tally::default(), it.activities, Tally::default()],
        };
        self.machines.iter().filter(|it| self.is_ready(it) && self.assigned(it).is_some()).map(work).collect()
    }

    fn observe(&self, upgrade: &Upgrade) -> Observation {
        let mut seen =
            Observation { verdict: evidence::judge(upgrade, &self.work(), 0), ..Observation::default() };
        let size = self.service.assignments.len();
        seen.availability.services.push(InstanceSet {
            service: NAME.to_owned(),
            size,
            ready: self.serving(),
        });
        for machine in &self.machines {
            let (node, is_down) = (machine.view.id.0, machine.outage.contains(&self.now));
            seen.unresponsive.extend(is_down.then_some(node));
            let Some(assigned) = self.assigned(machine) else { continue };
            let (name, domain) = (machine.view.name.clone(), machine.view.upgrade_domain.clone());
            seen.members.push(Member {
                node,
                name,
                domain,
                previous: "1".to_owned(),
                upgraded: assigned == NEW,
            });
            let (version, is_ready) = (machine.running.unwrap_or(0).to_string(), self.is_ready(machine));
            seen.processes.extend((!is_down).then_some((node, Process { version, is_ready, failure: None })));
        }
        seen
    }

    /// The scheduler and the upgrade take turns, as they do under `Node::instance_stops`.
    fn step_leader(&mut self) -> Result<(), Violation> {
        if let Some(command) = self.proposed.take() {
            let serving = std::mem::take(&mut self.relied_on);
            self.commit(command, &serving)?;
        }
        self.relied_on = self.serving();
        let Some(upgrade) = self.upgrade.as_ref().filter(|_| self.now.is_multiple_of(2)) else {
            self.schedule();
            return Ok(());
        };
        let (seen, now, serving) = (self.observe(upgrade), self.at(), self.serving());
        let Some(mut next) = self.controller.step(upgrade, &seen, now) else { return Ok(()) };
        upgrade::reset_reassigned(upgrade, &self.service, &mut next);
        if next.waiting.contains("no ready instance") {
            self.marks.reach("rollback spares the last ready instance");
        }
        let stops =
            upgrade.progress.batch.is_empty() && next.batch.iter().any(|it| serving.contains(&NodeId(*it)));
        let down = next
            .members
            .iter()
            .filter(|it| next.batch.contains(&it.node) || !serving.contains(&NodeId(it.node)));
        let domains: BTreeSet<&String> = down.map(|it| &it.domain).collect();
        require(!stops || next.phase() != Phase::Upgrading || domains.len() == 1, "OneDomainDown", || {
            format!("{domains:?} would be down")
        })?;
        self.proposed = Some(update(upgrade, next));
        Ok(())
    }

    fn schedule(&mut self) {
        let state = |it: &Machine| match it.outage.contains(&self.now) {
            false => HostState::Available,
            true if self.now < it.outage.start + REPLACE_AFTER => HostState::Unresponsive,
            true => HostState::Unavailable,
        };
        let hosts: Vec<_> =
            self.machines.iter().map(|it| Host { node: &it.view, state: state(it), load: 0 }).collect();
        let nodes = next_assignment(&self.service, &hosts, &self.serving(), &BTreeSet::new());
        if usize::try_from(self.service.instances).is_ok_and(|count| nodes.len() > count) {
            self.marks.reach("instance waits for its successor");
        }
        if !nodes.iter().eq(self.service.assignments.iter().map(|it| &it.node)) {
            let (name, revision) = (NAME.to_owned(), self.service.revision);
            self.proposed = Some(Command::AssignService(AssignService { name, revision, nodes }));
        }
    }

    fn operate(&mut self) -> Result<(), Violation> {
        if let Some(upgrade) = &self.upgrade {
            let request = match self.random.below(300) {
                0..2 => Request::Rollback,
                2..4 => Request::Pause,
                4..30 => Request::Resume,
                _ => return Ok(()),
            };
            if let Some(mut next) = upgrade::apply_request(upgrade, request, "ann", self.at())
                .ok()
                .filter(|it| *it != upgrade.progress)
            {
                upgrade::reset_reassigned(upgrade, &self.service, &mut next);
                let (command, serving) = (update(upgrade, next), self.serving());
                self.commit(command, &serving)?;
            }
        } else if self.now >= RELEASE_AT && !self.serving().is_empty() {
            let policy =
                Policy { observe_ms: 8_000, timeout_ms: 50_000, unhealthy_ms: 20_000, ..Policy::default() };
            let mut upgrade = Upgrade { id: 1, service: NAME.to_owned(), policy, ..Upgrade::default() };
            upgrade.progress.since = self.at().into();
            upgrade.baseline.workers = Some(Box::new(evidence::baseline(&self.work())));
            let change = Some(change(&self.service, ServiceAction::Update));
            self.apply(Command::BeginUpgrade(Box::new(BeginUpgrade { upgrade, change })));
        }
        Ok(())
    }

    fn check_spread(&self) -> Result<(), Violation> {
        let upgraded = self.machines.iter().filter(|it| self.assigned(it) == Some(NEW));
        let domains: BTreeSet<&String> =
            upgraded.map(|it| &it.view.upgrade_domain).chain(&self.killed).collect();
        require(self.release == Release::Good || domains.len() <= 1, "BadReleaseIsContained", || {
            format!("{:?} reached {domains:?}", self.release)
        })
    }
}
