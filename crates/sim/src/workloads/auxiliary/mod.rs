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
use engine::partition::feed::command::LeasePlace;
use engine::partition::feed::{self, LifecycleEvent};
use partition::messages::{Outcome, Query, QueryResult, Request, Settled};
use platform::fault::SimEntropy;

use crate::cluster::World;
use crate::cluster::process::Setup;
use crate::cluster::queue::{Asker, MS, Micros, SimEvent};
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
    News,
    Upgrade,
}

impl AuxiliaryOp {
    fn of(setup: &Setup) -> &'static [Self] {
        match (setup.seed % SEEDS, setup.sites) {
            _ if setup.backup.is_some() => &[],
            (1, 0) => &[Self::Upgrade],
            (3, 0) => &[Self::Singletons],
            (3, _) => &[Self::Reports, Self::News],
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
    Lease(Option<LeasePlace>),
    /// Reads the lease's receipts.
    Changes(Option<LeasePlace>, Box<Lease>),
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
    edition: u32,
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
            edition: setup.first_edition().edition(),
        }
    }

    /// Returns an increasing number.
    fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn asker(&mut self, call: Call) -> Asker {
        let number = self.number();
        self.calls.insert(number, call);
        Asker::AuxiliaryOp(number)
    }

    fn one_of<T: Copy>(&self, all: &[T]) -> Option<T> {
        all.get(usize::try_from(self.random.below(all.len().max(1) as u64)).ok()?).copied()
    }
}

impl World {
    /// Starts the seed's auxiliary workloads, if any.
    pub(crate) fn begin_errands(&mut self) {
        if !self.errands.drawn.is_empty() {
            self.errands.until = self.now + LASTS;
            self.queue.push(self.now + EVERY / 2, SimEvent::Errands);
        }
    }

    /// One round.
    pub(crate) fn errands(&mut self) {
        if self.now >= self.errands.until {
            return;
        }
        for errand in self.errands.drawn {
            match errand {
                AuxiliaryOp::Singletons => self.contend(),
                AuxiliaryOp::Retention => self.look_for_old(),
                AuxiliaryOp::Reports => self.report(),
                AuxiliaryOp::News => self.look_for_news(),
                AuxiliaryOp::Upgrade => self.upgrade(),
            }
        }
        self.queue.push(self.now + 1 + self.errands.random.below(EVERY), SimEvent::Errands);
    }

    /// Runs until the last auxiliary request has arrived.
    pub(crate) fn end_errands(&mut self) -> Result<(), Violation> {
        let over = self.errands.until + LATE;
        if !self.errands.drawn.is_empty() && self.now < over {
            self.run(over, |_| false)?;
        }
        Ok(())
    }

    /// Picks an arrival time and a current or stale leader. `late` requests per thousand are
    /// delayed.
    fn errand_way(&self, partition: PartitionId, late: u64) -> Option<(Micros, usize)> {
        let (_, to) = self.errands.one_of(&self.leaders(partition))?;
        let random = &self.errands.random;
        Some((self.now + 50 + random.below(if random.chance(late) { LATE } else { MS }), to))
    }

    fn errand_question(&mut self, partition: PartitionId, question: Query, call: Call) {
        let Some((at, to)) = self.errand_way(partition, 50) else { return };
        let (question, asker) = (Box::new(question), self.errands.asker(call));
        let committed = self.checkers.committed.highest(partition);
        self.queue.push(at, SimEvent::Question { to, partition, question, committed, asker });
    }

    /// Sends a request, sometimes twice.
    fn errand_request(&mut self, partition: PartitionId, request: &Request, call: Option<Call>) {
        let asker = call.map_or(Asker::Onlooker, |call| self.errands.asker(call));
        for _ in 0..=u8::from(self.errands.random.chance(400)) {
            let Some((at, to)) = self.errand_way(partition, 250) else { return };
            self.queue.push(at, SimEvent::Ask { to, partition, request: Box::new(request.clone()), asker });
        }
    }

    /// Handles a call's outcome.
    pub(crate) fn errand_heard(&mut self, call: u64, settled: Settled) -> Result<(), Violation> {
        let goes_on = self.now < self.errands.until;
        let Some(call) = self.errands.calls.remove(&call).filter(|_| goes_on) else { return Ok(()) };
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
                return retention::look_at_end(&view);
            }
            (Call::Report(number), Settled::Reply(Ok(Outcome::Catalog(reply)))) => {
                self.reported(number, *reply == catalog::Reply::Noted);
            }
            (Call::Reports(noted), Settled::Answer(Ok(QueryResult::Reports(shown)))) => {
                return reports::look_at(&shown, noted);
            }
            (Call::Feed, Settled::Answer(Ok(QueryResult::Feed(standing)))) => {
                self.ask_for_news(standing.lease)
            }
            (Call::Lease(after), Settled::Answer(Ok(QueryResult::Leases(leases)))) => {
                self.ask_for_receipts(after, leases);
            }
            (Call::Changes(after, lease), Settled::Answer(Ok(QueryResult::LeaseChanges(changes)))) => {
                self.tell_news(after, &lease, &changes);
            }
            (_, Settled::Reply(_) | Settled::Answer(_)) => {}
        }
        Ok(())
    }

    /// Checks the workloads' events in the leaders' feeds.
    pub(crate) fn look_at_errands(&self) -> Result<(), Violation> {
        let look: fn(&[LifecycleEvent]) -> Result<(), Violation> = match self.errands.drawn {
            drawn if drawn.contains(&AuxiliaryOp::Retention) => retention::look_at_feed,
            drawn if drawn.contains(&AuxiliaryOp::News) => lease_events::look_at_feed,
            _ => return Ok(()),
        };
        let rows = (0..self.setup.partitions).filter_map(|number| self.rows_at_leader(PartitionId(number)));
        rows.filter_map(|rows| feed::events(&rows, 0, usize::MAX).ok()).try_for_each(|events| look(&events))
    }
}
