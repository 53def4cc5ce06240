//! Upgrades Outlast while nodes crash, binaries fail, the catalog leader changes and an operator intervenes.
//!
//! The catalog, the state machine and the quorum check are production code. Processes and replicas are modelled.
//! Reading, deciding and acting are separate steps, so every decision can be out of date when it takes effect.

use std::time::Duration;

use control::availability::Availability;
use control::stop_check::VoterSet;
use control::upgrade::{self, Controller, Observation, Process, Request, Verdict};
use engine::catalog::upgrade::{
    BeginUpgrade, Member, Phase, Policy, Progress, RaiseUnlessHeld, UpdateUpgrade, Upgrade, upgrades,
};
use engine::catalog::{self, Command, Entry, RaiseClusterVersion};
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::{LogId, NodeId};
use engine::rows::WorkingSet;
use engine::time::{StoredTimestamp, Timestamp};
use platform::fault::SimEntropy;

use crate::checkers::reference::in_memory;
use crate::marks::Marks;
use crate::trace::Trace;
use crate::violation::{Violation, require};
use crate::{Failure, Options, Report};

const OLD: &str = "old";
const NEW: &str = "new";
/// Seconds with faults, and the second by which the upgrade must have ended.
const FAULTS_UNTIL: u64 = 300;
const DEADLINE: u64 = 2_000;

/// The steps of `operations::upgrade::agent`.
enum Agent {
    Idle,
    Announced(Progress),
    Stopping(StoredTimestamp),
}

struct Host {
    member: Member,
    version: &'static str,
    agent: Agent,
    /// When its quorum check last passed.
    checked: u64,
    /// It responds from then on, and its replicas count from `caught_up`.
    started: u64,
    caught_up: u64,
    /// The time of the crash that began its last outage; `None` if the upgrade did.
    crashed: Option<u64>,
    rejects_new_binary: bool,
    /// The attempt in which its launcher reverted.
    reverted: Option<StoredTimestamp>,
}

struct Run {
    random: SimEntropy,
    now: u64,
    rows: WorkingSet,
    applied: u64,
    upgrade: Upgrade,
    hosts: Vec<Host>,
    /// Node ids of each group's voters. The first group is the catalog.
    groups: Vec<Vec<u64>>,
    controller: Controller,
    /// The leader's last read, and its proposal in flight.
    read: Option<Upgrade>,
    proposed: Option<Command>,
    /// Health is bad while this many nodes run the new binary.
    unhealthy_from: u64,
    is_finalized: bool,
    marks: Marks,
    trace: Trace,
}

pub(crate) fn run(options: Options) -> Result<Report, Box<Failure>> {
    let mut run = Run::new(options);
    let result = run.play();
    report(result, run.marks, &run.trace, run.now)
}

pub(crate) fn report(
    result: Result<(), Violation>,
    marks: Marks,
    trace: &Trace,
    seconds: u64,
) -> Result<Report, Box<Failure>> {
    let time = seconds * 1_000_000;
    let report =
        Report { marks, digest: trace.digest(), lines: trace.count(), text: trace.text().to_owned(), time };
    match result {
        Ok(()) => Ok(report),
        Err(violation) => Err(Box::new(Failure { violation, at: time, report })),
    }
}

pub(crate) fn update(upgrade: &Upgrade, progress: Progress) -> Command {
    let Upgrade { id, revision, .. } = *upgrade;
    Command::UpdateUpgrade(Box::new(UpdateUpgrade { id, revision, progress, summary: String::new() }))
}

impl Run {
    fn new(Options { seed, keep_trace, .. }: Options) -> Self {
        let random = SimEntropy::new(seed);
        let (count, domains) = (3 + random.below(5), 1 + random.below(4));
        let host = |node| Host {
            member: Member {
                node,
                name: format!("n{node}"),
                domain: random.below(domains).to_string(),
                previous: OLD.to_owned(),
                upgraded: false,
            },
            version: OLD,
            agent: Agent::Idle,
            checked: 0,
            started: 0,
            caught_up: 0,
            crashed: None,
            rejects_new_binary: random.chance(40),
            reverted: None,
        };
        let group = |_| -> Vec<u64> {
            let (first, size) = (random.below(count), (3 + random.below(3)).min(count));
            (first..first + size).map(|it| it % count + 1).collect()
        };
        Self {
            hosts: (1..=count).map(host).collect(),
            groups: (0..3).map(group).collect(),
            unhealthy_from: 1 + random.below(5 * count),
            random,
            now: 0,
            rows: WorkingSet::new(),
            applied: 0,
            upgrade: Upgrade::default(),
            controller: Controller::default(),
            read: None,
            proposed: None,
            is_finalized: false,
            marks: Marks::default(),
            trace: Trace::new(keep_trace),
        }
    }

    fn play(&mut self) -> Result<(), Violation> {
        self.apply(Command::RaiseClusterVersion(RaiseClusterVersion {
            to: CLUSTER_VERSION,
            nodes: Vec::new(),
        }));
        let policy =
            Policy { observe_ms: 3_000, timeout_ms: 60_000, unhealthy_ms: 25_000, ..Policy::default() };
        let upgrade =
            Upgrade { id: 1, binary: NEW.to_owned(), target: NEW.to_owned(), policy, ..Upgrade::default() };
        self.apply(Command::BeginUpgrade(Box::new(BeginUpgrade { upgrade, change: None })));
        while self.upgrade.holds_version() || self.hosts.iter().any(|it| !matches!(it.agent, Agent::Idle)) {
            self.now += 1;
            require(self.now < DEADLINE, "UpgradeEnds", || format!("{:?}", self.upgrade.progress))?;
            self.inject_faults();
            for index in 0..self.hosts.len() {
                self.step_agent(index)?;
            }
            if self.has_catalog() {
                self.step_leader();
                self.operate();
                self.try_raise()?;
            }
        }
        let is_rolled_back = self.upgrade.progress.phase() == Phase::RolledBack;
        self.marks.reach(if is_rolled_back { "upgrade rolled back" } else { "upgrade finalized" });
        let expected = if is_rolled_back { OLD } else { NEW };
        require(self.hosts.iter().all(|it| it.version == expected), "UpgradeEnds", || {
            format!("not all nodes run {expected}")
        })
    }

    fn at(&self) -> Timestamp {
        Timestamp::ZERO.plus(Duration::from_secs(self.now))
    }

    fn apply(&mut self, command: Command) {
        self.applied += 1;
        let (id, entry) =
            (LogId { term: 1, index: self.applied }, Entry { at: self.at().into(), command: Some(command) });
        in_memory(&mut self.rows, |rows| catalog::try_apply(rows, id, &entry));
        self.upgrade = in_memory(&mut self.rows, |rows| upgrades(rows)).pop().unwrap_or_default();
        let it = &self.upgrade.progress;
        self.trace.line(format_args!(
            "{} {:?} {:?} {:?} {}",
            self.now,
            it.phase(),
            it.stage(),
            it.batch,
            it.waiting
        ));
    }

    fn availability(&self) -> Availability {
        let set = |voters: &Vec<u64>| {
            let healthy = self.hosts.iter().filter(|it| it.caught_up <= self.now).map(|it| it.member.node);
            let healthy = healthy.filter(|node| voters.contains(node)).map(NodeId).collect();
            VoterSet { group: format!("{voters:?}"), size: voters.len(), healthy }
        };
        Availability { voters: self.groups.iter().map(set).collect(), ..Availability::default() }
    }

    fn has_majority(&self, voters: &[u64], counts: impl Fn(&Host) -> bool) -> bool {
        self.hosts.iter().filter(|it| voters.contains(&it.member.node) && counts(it)).count() * 2
            > voters.len()
    }

    fn has_catalog(&self) -> bool {
        self.has_majority(&self.groups[0], |it| it.started <= self.now)
    }

    fn inject_faults(&mut self) {
        if self.now >= FAULTS_UNTIL {
            return;
        }
        for index in 0..self.hosts.len() {
            if self.hosts[index].caught_up <= self.now && self.random.chance(5) {
                self.restart(index, Some(self.now));
            }
        }
        if self.random.chance(20) {
            self.marks.reach("catalog leader changed during an upgrade");
            (self.controller, self.read) = (Controller::default(), None);
        }
    }

    /// The launcher runs a selected binary whether the node stopped or crashed.
    fn restart(&mut self, index: usize, crashed: Option<u64>) {
        let host = &mut self.hosts[index];
        if let Agent::Stopping(attempt) = host.agent {
            host.reverted = host.rejects_new_binary.then_some(attempt);
            host.version = if host.version == NEW || host.rejects_new_binary { OLD } else { NEW };
        }
        host.started = self.now + 1 + self.random.below(10);
        (host.caught_up, host.crashed, host.agent) =
            (host.started + self.random.below(15), crashed, Agent::Idle);
        self.trace.line(format_args!(
            "{} {} restarts as {}, crash {crashed:?}",
            self.now, host.member.name, host.version
        ));
    }

    fn step_agent(&mut self, index: usize) -> Result<(), Violation> {
        let (host, progress) = (&self.hosts[index], &self.upgrade.progress);
        if host.started > self.now || self.random.chance(700) {
            return Ok(());
        }
        let is_due = self.has_catalog()
            && host.reverted != Some(progress.attempt)
            && upgrade::restart_due(&self.upgrade, host.member.node, host.version).is_some();
        let next = match &host.agent {
            Agent::Stopping(_) => return self.stop(index),
            Agent::Announced(read)
                if is_due && (read.attempt, &read.batch) == (progress.attempt, &progress.batch) =>
            {
                Agent::Stopping(progress.attempt)
            }
            Agent::Idle if is_due && upgrade::check_batch(&self.upgrade, &self.availability()).is_ok() => {
                self.hosts[index].checked = self.now;
                Agent::Announced(progress.clone())
            }
            Agent::Idle | Agent::Announced(_) => Agent::Idle,
        };
        self.hosts[index].agent = next;
        Ok(())
    }

    /// Only a crash after the node's own check excuses a lost quorum.
    fn stop(&mut self, index: usize) -> Result<(), Violation> {
        let (node, checked) = (self.hosts[index].member.node, self.hosts[index].checked);
        self.restart(index, None);
        let counts = |it: &Host| it.caught_up <= self.now || it.crashed.is_some_and(|at| at > checked);
        let broken =
            self.groups.iter().find(|voters| voters.contains(&node) && !self.has_majority(voters, counts));
        require(broken.is_none(), "UpgradeKeepsQuorum", || format!("stopping node {node} breaks {broken:?}"))
    }

    fn observe(&self, upgrade: &Upgrade) -> Observation {
        let process = |it: &Host| Process {
            version: it.version.to_owned(),
            is_ready: matches!(it.agent, Agent::Idle),
            failure: (it.reverted == Some(upgrade.progress.attempt)).then(|| "reverted".to_owned()),
        };
        let upgraded: u64 = self.hosts.iter().map(|it| u64::from(it.version == NEW)).sum();
        Observation {
            members: self.hosts.iter().map(|it| it.member.clone()).collect(),
            processes: self
                .hosts
                .iter()
                .filter(|it| it.started <= self.now)
                .map(|it| (it.member.node, process(it)))
                .collect(),
            verdict: if upgraded < self.unhealthy_from {
                Verdict::Healthy
            } else {
                Verdict::Unhealthy("errors".to_owned())
            },
            availability: self.availability(),
            ..Observation::default()
        }
    }

    fn step_leader(&mut self) {
        if let Some(command) = self.proposed.take() {
            self.apply(command);
        } else if let Some(read) = self.read.take() {
            let (seen, now) = (self.observe(&read), self.at());
            self.proposed = self.controller.step(&read, &seen, now).map(|next| update(&read, next));
        } else {
            self.read = Some(self.upgrade.clone());
        }
        if self.upgrade.progress.waiting.starts_with("cannot stop") {
            self.marks.reach("upgrade waits for a quorum");
        }
    }

    fn operate(&mut self) {
        let awaits = self.upgrade.progress.phase() == Phase::AwaitingFinalize;
        let request = match self.random.below(500) {
            0 => Request::Rollback,
            1..4 => Request::Pause,
            4..40 => Request::Resume,
            40..80 => Request::Finalize,
            80..120 if awaits => Request::Rollback,
            _ => return,
        };
        let next = upgrade::apply_request(&self.upgrade, request, "ann", self.at());
        if let Some(next) = next.ok().filter(|it| *it != self.upgrade.progress) {
            self.is_finalized |= request == Request::Finalize;
            self.apply(update(&self.upgrade, next));
        }
    }

    /// The new binary supports one more cluster version, and proposes it without looking for a hold.
    fn try_raise(&mut self) -> Result<(), Violation> {
        if self.hosts.iter().any(|it| it.version == OLD) {
            return Ok(());
        }
        let raise = RaiseClusterVersion { to: CLUSTER_VERSION + 1, nodes: Vec::new() };
        self.apply(Command::RaiseUnlessHeld(RaiseUnlessHeld { raise, checked: 0 }));
        let is_raised = in_memory(&mut self.rows, |rows| catalog::cluster_settings(rows)).cluster_version()
            > CLUSTER_VERSION;
        require(is_raised == self.is_finalized, "RollbackUntilFinalized", || {
            format!("raised: {is_raised}, finalized: {}", self.is_finalized)
        })
    }
}
