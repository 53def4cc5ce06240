//! Errands: what is asked of partitions and the catalog beside orchestrations, in rounds, by people who ask nothing
//! again. What they ask comes late, twice, and to whoever believes to lead.
//!
//! - `singletons`: programs contend for one; `retention`: ended instances are purged by their age
//! - `reports`: a watcher says how the cluster is; `lease_events`: the feed is told what became of the hub's lease
//! - `upgrade`: nodes are of older editions at first
//!
//! Each has few seeds, and draws of its own: all other runs are as without it. What must hold of one is in its file.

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
use platform::fault::SimEntropy;
use server::partition::messages::{Outcome, Query, QueryResult, Request, Settled};

use crate::cluster::World;
use crate::cluster::process::Setup;
use crate::cluster::queue::{Asker, MS, Micros, SimEvent};
use crate::violation::Violation;

/// One of so many seeds has each of them. In a whole cluster those that leave 1 have none: their catalog is halted.
const SEEDS: u64 = 11;
/// For how long there are rounds.
const LASTS: Micros = 3_000 * MS;
/// Between two of them, at most.
const EVERY: Micros = 140 * MS;
/// How late something comes at most.
const LATE: Micros = 400 * MS;

/// See the file's header.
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

/// What is waited for, and what was known when it was asked.
#[derive(Debug, Clone)]
enum Call {
    Singleton,
    /// Ended instances.
    Ended,
    Purge,
    /// One of those that are purged by their age.
    Instance,
    /// To take the report of this number.
    Report(u64),
    /// Reports, when that of this number was taken.
    Reports(u64),
    /// How far the feed was told of the lease.
    Feed,
    /// The lease, since the feed was there.
    Lease(Option<LeasePlace>),
    /// And its receipts.
    Changes(Option<LeasePlace>, Box<Lease>),
}

/// The errands of a run.
#[derive(Debug)]
pub struct AuxiliaryWorkloads {
    drawn: &'static [AuxiliaryOp],
    random: SimEntropy,
    /// When there are no more rounds.
    until: Micros,
    calls: BTreeMap<u64, Call>,
    next: u64,
    holders: singletons::Holders,
    /// The number of the newest report that the catalog is known to have taken.
    noted: u64,
    /// What all nodes know.
    edition: u32,
}

impl AuxiliaryWorkloads {
    /// Those of a seed.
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

    /// Higher each time.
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
    /// Lets them begin, on some seeds.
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

    /// Lets things happen until the last of them has arrived.
    pub(crate) fn end_errands(&mut self) -> Result<(), Violation> {
        let over = self.errands.until + LATE;
        if !self.errands.drawn.is_empty() && self.now < over {
            self.run(over, |_| false)?;
        }
        Ok(())
    }

    /// When something arrives, and at which of those that believe to lead. Of a thousand, `late` are.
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

    /// A request that may come twice.
    fn errand_request(&mut self, partition: PartitionId, request: &Request, call: Option<Call>) {
        let asker = call.map_or(Asker::Onlooker, |call| self.errands.asker(call));
        for _ in 0..=u8::from(self.errands.random.chance(400)) {
            let Some((at, to)) = self.errand_way(partition, 250) else { return };
            self.queue.push(at, SimEvent::Ask { to, partition, request: Box::new(request.clone()), asker });
        }
    }

    /// Somebody hears what became of a call.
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

    /// What they have left in the feeds, as the leaders have them.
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
