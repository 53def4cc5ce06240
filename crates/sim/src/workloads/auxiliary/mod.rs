//! Auxiliary workloads on partitions and the catalog, sent in rounds without retries. Requests may
//! be delayed, duplicated or sent to a stale leader.
//!
//! - `singletons`: contention for a singleton; `retention`: purging by age
//! - `reports`: health reports; `lease_events`: publishing lease events
//! - `upgrade`: nodes start at older cluster versions
//!
//! Each runs on few seeds and has its own random stream, so other runs are unaffected. Each file
//! states its invariant.

mod lease_events;
mod reports;
mod retention;
mod singletons;
mod upgrade;

use std::collections::BTreeMap;

use engine::catalog::{self, Lease};
use engine::id::PartitionId;
use engine::partition::effect::Reply;
use engine::partition::feed::command::LeaseCursor;
use engine::partition::feed::{self, LifecycleEvent};
use partition::messages::{Outcome, Query, QueryResult, Request, Settled};
use platform::fault::SimEntropy;

use crate::cluster::World;
use crate::cluster::process::Setup;
use crate::cluster::queue::{MS, Micros, Requester, SimEvent};
use crate::violation::Violation;

/// Each workload runs on one seed in this many. Cluster seeds with remainder 1 have none, because
/// their catalog is halted.
const SEEDS: u64 = 11;
/// How long the workloads run.
const LASTS: Micros = 3_000 * MS;
/// Maximum interval between rounds.
const EVERY: Micros = 140 * MS;
/// Maximum request delay.
const LATE: Micros = 400 * MS;

/// The kinds of auxiliary workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AuxiliaryOp {
    Singletons,
    Retention,
    Reports,
    LeaseEvents,
    Upgrade,
}

impl AuxiliaryOp {
    fn of(setup: &Setup) -> &'static [Self] {
        match (setup.seed % SEEDS, setup.sites) {
            _ if setup.backup.is_some() => &[],
            (1, 0) => &[Self::Upgrade],
            (3, 0) => &[Self::Singletons],
            (3, _) => &[Self::Reports, Self::LeaseEvents],
            (9, _) => &[Self::Retention],
            _ => &[],
        }
    }
}

/// A pending call, with the state known when it was issued.
#[derive(Debug, Clone)]
enum Call {
    Singleton,
    /// Ended instances.
    Ended,
    Purge,
    /// Reads one of the instances that are purged by age.
    Instance,
    /// Submits the report with this number.
    Report(u64),
    /// Reads the reports, after the one with this number was accepted.
    Reports(u64),
    /// Reads the feed's lease cursor.
    Feed,
    /// Reads the lease, given that cursor.
    Lease(Option<LeaseCursor>),
    /// Reads the lease's receipts.
    Changes(Option<LeaseCursor>, Box<Lease>),
}

/// The state of a run's auxiliary workloads.
#[derive(Debug)]
pub struct AuxiliaryWorkloads {
    drawn: &'static [AuxiliaryOp],
    random: SimEntropy,
    /// When the rounds stop.
    until: Micros,
    calls: BTreeMap<u64, Call>,
    next: u64,
    holders: singletons::Holders,
    /// The number of the newest report that the catalog is known to have accepted.
    noted: u64,
    /// The cluster version.
    cluster_version: u32,
}

impl AuxiliaryWorkloads {
    /// Selects the workloads for a seed.
    pub fn new(setup: &Setup) -> Self {
        Self {
            drawn: AuxiliaryOp::of(setup),
            random: SimEntropy::new(setup.seed ^ 0x6572_7261_6e64_7300),
            until: 0,
            calls: BTreeMap::new(),
            next: 0,
            holders: singletons::Holders::default(),
            noted: 0,
            cluster_version: setup.first_cluster_version().get(),
        }
    }

    /// Returns an increasing number.
    fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn requester(&mut self, call: Call) -> Requester {
        let number = self.number();
        self.calls.insert(number, call);
        Requester::AuxiliaryOp(number)
    }

    fn one_of<T: Copy>(&self, all: &[T]) -> Option<T> {
        all.get(usize::try_from(self.random.below(all.len().max(1) as u64)).ok()?).copied()
    }
}

impl World {
    /// Starts the seed's auxiliary workloads, if any.
    pub(crate) fn start_auxiliary(&mut self) {
        if !self.auxiliary.drawn.is_empty() {
            self.auxiliary.until = self.now + LASTS;
            self.queue.push(self.now + EVERY / 2, SimEvent::AuxiliaryRound);
        }
    }

    /// One round.
    pub(crate) fn run_auxiliary_round(&mut self) {
        if self.now >= self.auxiliary.until {
            return;
        }
        for operation in self.auxiliary.drawn {
            match operation {
                AuxiliaryOp::Singletons => self.contend(),
                AuxiliaryOp::Retention => self.query_expired(),
                AuxiliaryOp::Reports => self.report(),
                AuxiliaryOp::LeaseEvents => self.query_lease_cursor(),
                AuxiliaryOp::Upgrade => self.upgrade(),
            }
        }
        self.queue.push(self.now + 1 + self.auxiliary.random.below(EVERY), SimEvent::AuxiliaryRound);
    }

    /// Runs until the last auxiliary request has arrived.
    pub(crate) fn finish_auxiliary(&mut self) -> Result<(), Violation> {
        let over = self.auxiliary.until + LATE;
        if !self.auxiliary.drawn.is_empty() && self.now < over {
            self.run(over, |_| false)?;
        }
        Ok(())
    }

    /// Picks an arrival time and a current or stale leader. `late` requests per thousand are
    /// delayed.
    fn auxiliary_route(&self, partition: PartitionId, late: u64) -> Option<(Micros, usize)> {
        let (_, to) = self.auxiliary.one_of(&self.leaders(partition))?;
        let random = &self.auxiliary.random;
        Some((self.now + 50 + random.below(if random.chance(late) { LATE } else { MS }), to))
    }

    fn auxiliary_query(&mut self, partition: PartitionId, query: Query, call: Call) {
        let Some((at, to)) = self.auxiliary_route(partition, 50) else { return };
        let (query, caller) = (Box::new(query), self.auxiliary.requester(call));
        let committed = self.checkers.committed.highest(partition);
        self.queue.push(at, SimEvent::Query { to, partition, query, committed, requester: caller });
    }

    /// Sends a request, sometimes twice.
    fn auxiliary_request(&mut self, partition: PartitionId, request: &Request, call: Option<Call>) {
        let caller = call.map_or(Requester::Probe, |call| self.auxiliary.requester(call));
        for _ in 0..=u8::from(self.auxiliary.random.chance(400)) {
            let Some((at, to)) = self.auxiliary_route(partition, 250) else { return };
            self.queue.push(
                at,
                SimEvent::Ask { to, partition, request: Box::new(request.clone()), requester: caller },
            );
        }
    }

    /// Handles a call's outcome.
    pub(crate) fn on_auxiliary_reply(&mut self, call: u64, settled: Settled) -> Result<(), Violation> {
        let continues = self.now < self.auxiliary.until;
        let Some(call) = self.auxiliary.calls.remove(&call).filter(|_| continues) else { return Ok(()) };
        match (call, settled) {
            (Call::Singleton, Settled::Answer(Ok(QueryResult::Singleton(Some(held))))) => {
                return self.singleton_shown(held);
            }
            (Call::Ended, Settled::Answer(Ok(QueryResult::Finished(ended)))) => self.purge_old(&ended),
            (Call::Purge, Settled::Reply(Ok(Outcome::Partition(Reply::Purged { count })))) => {
                self.marks.reach(if count > 0 {
                    "instance purged by its age"
                } else {
                    "purge by age in vain"
                });
            }
            (Call::Instance, Settled::Answer(Ok(QueryResult::Instance(Some(view))))) => {
                return retention::check_end(&view);
            }
            (Call::Report(number), Settled::Reply(Ok(Outcome::Catalog(reply)))) => {
                self.reported(number, *reply == catalog::Reply::Noted);
            }
            (Call::Reports(noted), Settled::Answer(Ok(QueryResult::Reports(shown)))) => {
                return reports::check_read(&shown, noted);
            }
            (Call::Feed, Settled::Answer(Ok(QueryResult::Feed(status)))) => self.query_lease(status.lease),
            (Call::Lease(after), Settled::Answer(Ok(QueryResult::Leases(leases)))) => {
                self.query_receipts(after, leases);
            }
            (Call::Changes(after, lease), Settled::Answer(Ok(QueryResult::LeaseChanges(changes)))) => {
                self.propose_lease_events(after, &lease, &changes);
            }
            (_, Settled::Reply(_) | Settled::Answer(_)) => {}
        }
        Ok(())
    }

    /// Checks the workloads' events in the leaders' feeds.
    pub(crate) fn check_auxiliary(&self) -> Result<(), Violation> {
        let check: fn(&[LifecycleEvent]) -> Result<(), Violation> = match self.auxiliary.drawn {
            drawn if drawn.contains(&AuxiliaryOp::Retention) => retention::check_feed,
            drawn if drawn.contains(&AuxiliaryOp::LeaseEvents) => lease_events::check_feed,
            _ => return Ok(()),
        };
        let rows = (0..self.setup.partitions).filter_map(|number| self.rows_at_leader(PartitionId(number)));
        rows.filter_map(|rows| feed::events(&rows, 0, usize::MAX).ok()).try_for_each(|events| check(&events))
    }
}
