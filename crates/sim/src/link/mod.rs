//! Switches and fails a hub over between two clusters that crash and lose access to the store.
//!
//! The controller, the promotion, the records and the serving gate are production code. Logs, archives and catalogs are
//! modelled. Each cluster runs two controllers at once, as it may while its catalog leader changes.

mod host;
mod world;

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use archive::link::{Controller, LinkStore, Member, Record, Request, State, promotion};
use archive::{Bucket, Error};
use engine::catalog::backup::BACKUP_SINCE;
use engine::partition::maintenance::{BackupConfig, LinkConfig};
use partition::link_gate::LinkGate;
use platform::Clock;
use platform::fault::{SimClock, SimEntropy};

use self::host::{Connection, SimHost};
use self::world::{Hub, PARTITIONS, Partition, World};
use crate::backup::store::SimStore;
use crate::backup::tasks::{unless, until};
use crate::cluster::queue::{MS, Micros};
use crate::marks::Marks;
use crate::trace::Trace;
use crate::violation::{Violation, require};
use crate::{Failure, Options, Report};

const SECOND: Micros = 1_000 * MS;
const STEP: Micros = 50 * MS;
const FAULTS_UNTIL: Micros = 60 * SECOND;
/// Every fault has ended well before this.
const SETTLED_BY: Micros = 100 * SECOND;

struct Run {
    random: SimEntropy,
    clock: Arc<SimClock>,
    store: SimStore,
    /// 0 in the runs in which failovers rely on attestation.
    lease_ms: u64,
    world: Mutex<World>,
}

fn member(cluster: usize) -> Member {
    Member { cluster: cluster.to_string(), address: String::new() }
}

pub(crate) fn run(options: Options) -> Result<Report, Box<Failure>> {
    let run = Arc::new(Run::new(options));
    let result = run.play();
    let World { marks, trace, now, .. } = &*run.world();
    let (digest, lines, text) = (trace.digest(), trace.count(), trace.text().to_owned());
    let report = Report { marks: marks.clone(), digest, lines, text, time: *now };
    match result {
        Ok(()) => Ok(report),
        Err(violation) => Err(Box::new(Failure { violation, at: *now, report })),
    }
}

impl Run {
    fn new(Options { seed, keep_trace, .. }: Options) -> Self {
        let world = World {
            now: 0,
            clusters: Default::default(),
            hubs: Vec::new(),
            acknowledged: Vec::new(),
            observed: Vec::new(),
            marks: Marks::default(),
            trace: Trace::new(keep_trace),
        };
        let (random, clock) = (SimEntropy::new(seed), Arc::new(SimClock::new(Duration::ZERO)));
        let (store, lease_ms) = (SimStore::new(random.below(u64::MAX)), seed % 2 * 5_000);
        let run = Self { random, clock, store, lease_ms, world: Mutex::new(world) };
        let record = Record {
            number: 1,
            owner: member(0),
            standby: member(1),
            lineage: 1,
            highest_lineage: 1,
            archive: "0".to_owned(),
            lease_ms,
            ..Record::default()
        };
        let partitions = vec![Partition::default(); PARTITIONS];
        run.world().hubs.push(Hub { lineage: 1, partitions, gate: run.gate(0, 1), restorable_at: 0 });
        run.world().clusters.iter_mut().for_each(|cluster| cluster.record = record.clone());
        run.world().clusters[0].hub = Some(0);
        run
    }

    fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Micros {
        self.world().now
    }

    fn is_faulty(&self) -> bool {
        self.now() < FAULTS_UNTIL
    }

    /// Sleeps for a random time up to `longest`, and at least one step.
    async fn pause(&self, longest: Micros) {
        let end = self.now() + self.random.below(longest);
        until(|| (self.now() > end).then_some(())).await;
    }

    fn reach_store(&self, cluster: usize) -> Result<&SimStore, Error> {
        let world = self.world();
        let until = world.clusters[cluster].cut_off_until.max(world.clusters[cluster].down_until);
        if until > world.now { Err(Error::Unavailable("cut off".to_owned())) } else { Ok(&self.store) }
    }

    fn link_store(self: &Arc<Self>, cluster: usize) -> LinkStore {
        let store = Arc::new(Connection(Arc::clone(self), cluster));
        LinkStore::new(Bucket { store, cluster_version: BACKUP_SINCE }, "orders")
    }

    /// The gate of a hub that has just been opened.
    fn gate(&self, cluster: usize, lineage: u64) -> Arc<LinkGate> {
        let link = Some(Box::new(LinkConfig { cluster: member(cluster).cluster, lease_ms: self.lease_ms }));
        Arc::new(LinkGate::new(
            &BackupConfig { link, ..BackupConfig::default() },
            lineage,
            self.clock.clone(),
        ))
    }

    fn crash(&self, cluster: usize, at_least: Micros) {
        let World { now, clusters, hubs, trace, marks, .. } = &mut *self.world();
        let crashed = &mut clusters[cluster];
        crashed.crashes += 1;
        crashed.down_until = crashed.down_until.max(*now + at_least + self.random.below(6 * SECOND));
        trace.line(format_args!("{now} {cluster} is down until {}", crashed.down_until));
        marks.reach_times("cluster crashed during a switchover", crashed.record.is_switching().into());
        if let Some(hub) = crashed.hub {
            hubs[hub].gate = self.gate(cluster, hubs[hub].lineage);
        }
    }

    fn cut_off(&self, cluster: usize) {
        let until = self.now() + self.random.below(12 * SECOND);
        self.world().clusters[cluster].cut_off_until = until;
    }

    fn play(self: &Arc<Self>) -> Result<(), Violation> {
        let mut tasks: Vec<Pin<Box<dyn Future<Output = ()> + '_>>> = Vec::new();
        for cluster in 0..2 {
            tasks.push(Box::pin(self.control(cluster, SECOND / 2)));
            tasks.push(Box::pin(self.control(cluster, 4 * SECOND)));
            tasks.push(Box::pin(self.keep_gate(cluster)));
            tasks.push(Box::pin(self.operate(cluster)));
        }
        let (mut verdict, mut context) = (Box::pin(self.judge()), Context::from_waker(Waker::noop()));
        loop {
            self.tick()?;
            tasks.retain_mut(|task| task.as_mut().poll(&mut context).is_pending());
            if let Poll::Ready(outcome) = verdict.as_mut().poll(&mut context) {
                return outcome;
            }
        }
    }

    /// Advances time, and lets clients write, leaders upload and faults strike.
    fn tick(&self) -> Result<(), Violation> {
        self.world().now += STEP;
        self.clock.advance(Duration::from_micros(STEP));
        self.store.contents().advance(self.now());
        self.store.contents().is_faulty = self.is_faulty();
        for cluster in 0..2 {
            let (partition, hub) = (usize::from(self.random.chance(500)), self.world().clusters[cluster].hub);
            self.world().write(cluster, partition)?;
            if let Some(hub) = hub.filter(|_| self.random.chance(100) && self.reach_store(cluster).is_ok()) {
                let partition = &mut self.world().hubs[hub].partitions[partition];
                partition.archived = partition.log.len();
            }
            match self.random.below(1_000) {
                0 | 1 if self.is_faulty() => self.crash(cluster, 0),
                2 if self.is_faulty() => self.cut_off(cluster),
                _ => {}
            }
        }
        Ok(())
    }

    async fn control(self: &Arc<Self>, cluster: usize, pause: Micros) {
        let store = self.link_store(cluster);
        loop {
            let (mut controller, crashes) = (Controller::default(), self.world().clusters[cluster].crashes);
            let rounds = async {
                loop {
                    self.pause(pause).await;
                    let known = self.world().clusters[cluster].record.clone();
                    let host = SimHost::new(self, cluster);
                    let Ok(record) = Controller::read(&host, &store, &known).await else { continue };
                    // At most one of the two has a step to take.
                    drop(controller.act(&host, &store, record.clone()).await);
                    drop(promotion::round(&host, &store, record).await);
                }
            };
            let _crashed: Option<()> =
                unless(|| self.world().clusters[cluster].crashes > crashes, rounds).await;
        }
    }

    /// A read that outlives a crash goes to the old process's gate.
    async fn keep_gate(self: &Arc<Self>, cluster: usize) {
        let store = self.link_store(cluster);
        loop {
            self.pause(SECOND).await;
            let Some(hub) = self.world().clusters[cluster].hub else { continue };
            let (gate, sent_at) = (Arc::clone(&self.world().hubs[hub].gate), self.clock.monotonic());
            if let Ok(Some(record)) = store.newest().await {
                gate.observe(&record, sent_at);
            }
        }
    }

    /// Each cluster has an operator who takes the hub over whenever it is the standby.
    async fn operate(self: &Arc<Self>, cluster: usize) {
        let (store, other) = (self.link_store(cluster), 1 - cluster);
        while self.is_faulty() {
            self.pause(5 * SECOND).await;
            let Ok(Some(record)) = store.newest().await else { continue };
            let is_standby =
                record.standby == member(cluster) && self.world().clusters[cluster].hub.is_none();
            if !is_standby || record.state() == State::FailingOver {
                continue;
            }
            let is_failover = self.random.chance(300);
            if is_failover && record.lease_wait().is_none() {
                // The attestation is true: the owner stays down until even a delayed record has arrived.
                self.crash(other, 2 * SECOND);
            } else if is_failover {
                self.cut_off(other);
            } else if record.state() != State::Active || record.founding().is_some() {
                continue;
            }
            let request = Request {
                timeout_seconds: if self.random.chance(300) { 1 } else { 6 },
                ..Request::default()
            };
            let state = if is_failover { State::FailingOver } else { State::Requested };
            drop(store.append(&record.start(state, request)).await);
        }
    }

    async fn judge(self: &Arc<Self>) -> Result<(), Violation> {
        until(|| (self.now() >= SETTLED_BY).then_some(())).await;
        let (mut transfers, mut listed) = (self.world().transfers()?, BTreeSet::new());
        for transfer in &mut transfers {
            let loss = self.link_store(0).loss(transfer.id).await.ok().flatten().unwrap_or_default();
            let count = loss.requests.len() as u64;
            require(transfer.lost == Some(count), "ReceiptCoversTheLoss", || {
                format!("{count} lost: {transfer:?}")
            })?;
            // No disk is rolled back here, so a missing report excuses no loss.
            if loss.note.is_empty() {
                transfer.note.clear();
            }
            listed.extend(loss.requests.iter().filter_map(|it| it.id.parse::<u64>().ok()));
            let marks = &mut self.world().marks;
            marks.reach_times("switchover completed", (!transfer.is_failover()).into());
            marks.reach_times("failover lost writes", count.min(1));
            marks.reach_times("failover before the first snapshot", (!loss.note.is_empty()).into());
        }
        let world = self.world();
        let hubs: Vec<usize> = world.clusters.iter().filter_map(|cluster| cluster.hub).collect();
        let serves = |hub: &Hub| hub.gate.is_open() && hub.partitions.iter().all(|it| it.freezes.is_empty());
        require(matches!(hubs[..], [only] if serves(&world.hubs[only])), "LinkSettles", || {
            format!("hubs {hubs:?} remain under {:?}", world.clusters[0].record)
        })?;
        world.check_loss(hubs[0], &transfers, &listed)
    }
}
