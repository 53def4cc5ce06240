//! Workers of two apps come and go at three sites, while an operator pauses failover, drains sites and forces moves.
//!
//! The catalog and the failover decision are production code. Polls and commands get lost, and the catalog leader
//! changes. Partitions are left out: cluster runs cover a move once it has started.

use std::time::Duration;

use engine::catalog::{
    self, Command, CreateHub, Entry, Lease, LeasePolicy, MoveLease, MoveReason, RaiseClusterVersion,
    SetLeasePolicy,
};
use engine::id::{HubId, LogId};
use engine::partition::feed::command::LeaseCause;
use engine::rows::WorkingSet;
use engine::time::Timestamp;
use node::leases::follow::{Finding, Hold, OwnerWatch, Poll, fail_over};
use node::leases::steps;
use partition::dispatch::WorkerPresence;
use platform::fault::SimEntropy;

use crate::checkers::following::Following;
use crate::checkers::reference::in_memory;
use crate::marks::Marks;
use crate::trace::Trace;
use crate::violation::Violation;
use crate::{Failure, Options, Report};

const HUB: HubId = HubId(1);
const SITES: [&str; 3] = ["east", "north", "west"];
const TICK: Duration = Duration::from_millis(250);
/// Longer than the window of the flap budget.
const TICKS: u32 = 70 * 60 * 4;

struct Worker {
    site: &'static str,
    app: &'static str,
    is_connected: bool,
    /// `None` before it first connects.
    changed: Option<Duration>,
    next_change: Duration,
}

struct Run {
    random: SimEntropy,
    now: Duration,
    timeout: Duration,
    rows: WorkingSet,
    applied: u64,
    lease: Lease,
    workers: Vec<Worker>,
    watch: OwnerWatch,
    checker: Following,
    marks: Marks,
    trace: Trace,
}

pub(crate) fn run(options: Options) -> Result<Report, Box<Failure>> {
    let mut run = Run::new(options);
    let result = (0..TICKS).try_for_each(|tick| run.tick(tick));
    let Run { marks, trace, now, .. } = run;
    let time = u64::try_from(now.as_micros()).unwrap_or(u64::MAX);
    let report =
        Report { marks, digest: trace.digest(), lines: trace.count(), text: trace.text().to_owned(), time };
    match result {
        Ok(()) => Ok(report),
        Err(violation) => Err(Box::new(Failure { violation, at: time, report })),
    }
}

impl Run {
    fn new(Options { seed, keep_trace, .. }: Options) -> Self {
        let random = SimEntropy::new(seed);
        let timeout = Duration::from_secs(1 + random.below(15));
        let parties = SITES.into_iter().flat_map(|site| [(site, "shop"), (site, "laptop")]);
        let workers = parties.map(|(site, app)| {
            let next_change = Duration::from_secs(random.below(120));
            Worker { site, app, is_connected: false, changed: None, next_change }
        });
        let workers = workers.collect();
        let mut run = Self {
            random,
            now: Duration::ZERO,
            timeout,
            rows: WorkingSet::new(),
            applied: 0,
            lease: Lease::default(),
            workers,
            watch: OwnerWatch::default(),
            checker: Following::new(timeout),
            marks: Marks::default(),
            trace: Trace::new(keep_trace),
        };
        run.apply(Command::RaiseClusterVersion(RaiseClusterVersion {
            to: engine::cluster_version::CLUSTER_VERSION,
            nodes: Vec::new(),
        }));
        run.apply(Command::CreateHub(CreateHub {
            name: "orders".to_owned(),
            partitions: 1,
            key: vec![7; catalog::HUB_KEY_BYTES].into(),
            owner: Some("west".to_owned()),
            app: if seed.is_multiple_of(2) { "shop" } else { "" }.to_owned(),
            policy: Some(LeasePolicy { follow_workers: Some(true), ..LeasePolicy::default() }),
            ..CreateHub::default()
        }));
        run
    }

    fn at(&self) -> Timestamp {
        Timestamp::ZERO.plus(self.now)
    }

    fn apply(&mut self, command: Command) {
        self.trace.line(format_args!("{:?} {command:?}", self.now));
        self.applied += 1;
        let id = LogId { term: 1, index: self.applied };
        let entry = Entry { at: self.at().into(), command: Some(command) };
        in_memory(&mut self.rows, |rows| catalog::try_apply(rows, id, &entry));
        self.lease = in_memory(&mut self.rows, |rows| catalog::lease(rows, HUB)).unwrap_or_default();
    }

    fn tick(&mut self, tick: u32) -> Result<(), Violation> {
        self.now = TICK * tick;
        if let Some(moving) = self.lease.moving.clone().filter(|_| self.random.chance(300)) {
            self.apply(Command::GrantLease(steps::grant(&self.lease, &moving)));
            self.checker.on_granted(moving.reason(), self.now);
            self.check()?;
        }
        self.flap();
        self.check()?;
        if self.random.chance(2) {
            self.trace.line(format_args!("{:?} new catalog leader", self.now));
            self.watch = OwnerWatch::default();
            self.checker.excuse(self.now);
        }
        if tick.is_multiple_of(2) && !self.is_lost(5) { self.poll() } else { Ok(()) }
    }

    fn check(&mut self) -> Result<(), Violation> {
        let connected = self.workers.iter().filter(|it| it.is_connected);
        let connected = connected.map(|it| (it.site, it.app, it.changed.unwrap_or_default()));
        self.checker.on_workers(&self.lease, connected, self.now)
    }

    fn is_lost(&mut self, per_mille: u64) -> bool {
        let is_lost = self.random.chance(per_mille);
        if is_lost {
            self.checker.excuse(self.now);
        }
        is_lost
    }

    /// Workers stay up or down for less than a poll, about a timeout, or minutes.
    fn flap(&mut self) {
        for worker in self.workers.iter_mut().filter(|it| it.next_change <= self.now) {
            let longest_ms = match self.random.below(4) {
                0 => 500,
                1 | 2 => 1_500 * self.timeout.as_secs(),
                _ => 600_000,
            };
            (worker.is_connected, worker.changed) = (!worker.is_connected, Some(self.now));
            worker.next_change = self.now + Duration::from_millis(self.random.below(longest_ms));
            let Worker { site, app, is_connected, .. } = worker;
            self.trace.line(format_args!("{:?} {site}/{app} connected: {is_connected}", self.now));
        }
    }

    fn poll(&mut self) -> Result<(), Violation> {
        let sighting = |it: &Worker| {
            let age = self.now.saturating_sub(it.changed?);
            Some(WorkerPresence {
                site: it.site.to_owned(),
                app: it.app.to_owned(),
                is_connected: it.is_connected,
                age,
            })
        };
        let sightings: Vec<_> = self.workers.iter().filter_map(sighting).collect();
        let poll = Poll {
            observations: &sightings,
            sites: &SITES,
            timeout: self.timeout,
            now: self.now,
            at: self.at(),
        };
        match self.watch.observe(&self.lease, &poll) {
            Finding::Record(_) if self.is_lost(200) => {}
            Finding::Record(note) => self.apply(Command::NoteWorker(note)),
            Finding::Steady | Finding::NoWorkers if self.random.chance(3) => self.operate(),
            Finding::Steady => {}
            Finding::NoWorkers => {
                let changes = in_memory(&mut self.rows, |rows| catalog::changes_of_lease(rows, HUB));
                match fail_over(&self.lease, &changes, &poll) {
                    Ok(_) if self.is_lost(200) => {}
                    Ok(command) => {
                        self.marks.reach("lease follows its workers");
                        self.checker.on_failover(&self.lease, &command.to, self.now)?;
                        self.apply(Command::MoveLease(command));
                    }
                    Err(Hold::Budget) => self.marks.reach("flap budget used up"),
                    Err(Hold::Forced) => self.marks.reach("forced move holds the lease"),
                    Err(Hold::OtherApp) => self.marks.reach("standby of another app passed over"),
                    Err(Hold::Disabled | Hold::Paused | Hold::Drained) => {
                        self.marks.reach("policy holds the lease")
                    }
                    Err(Hold::NoStandby) => {}
                }
            }
        }
        Ok(())
    }

    fn operate(&mut self) {
        let site = SITES[usize::try_from(self.random.below(3)).unwrap_or(0)].to_owned();
        let mut policy = LeasePolicy { follow_workers: Some(true), ..LeasePolicy::default() };
        match self.random.below(8) {
            0 | 1 => {
                let reason =
                    if self.random.chance(500) { MoveReason::Forced } else { MoveReason::Unspecified };
                let command = steps::send(&self.lease, site, LeaseCause::HandOver, 0);
                return self.apply(Command::MoveLease(MoveLease { reason: reason.into(), ..command }));
            }
            2 => policy.follow_workers = Some(false),
            3 => policy.failover_paused_until = Some(self.at().plus(Duration::from_secs(90)).into()),
            4 => policy.drained = vec![site],
            _ => policy.preferred = Some(site),
        }
        self.checker.excuse(self.now);
        let version = self.lease.version;
        self.apply(Command::SetLeasePolicy(SetLeasePolicy {
            hub: HUB.0,
            version,
            policy,
            keeps_sites: true,
        }));
    }
}
