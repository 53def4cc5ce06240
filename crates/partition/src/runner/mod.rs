//! Drives partitions: takes pending messages (`slices`), steps and settles each affected core,
//! executes the effects, and submits all records to the WAL in one batch. Searches run between rounds (`searches`).
//!
//! A runner makes no decisions. Its partitions occupy slots and share only the executing thread
//! (`handle`).

pub mod handle;
mod hosted_replica;
mod searches;
mod slices;
mod timers;
mod waiters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::time::Timestamp;

use self::hosted_replica::{HostedReplica, RoundLoad};
use self::searches::Searches;
use self::slices::Slices;
use self::timers::Timers;
use self::waiters::Waiter;
use super::address::{Delivery, MailFlow, Waiting};
use super::clock::{AgreedTime, StampClock};
use super::inline_tasks::Scope;
use super::log_writer::Inline;
use super::mailbox::Mailbox;
use super::messages::{Event, Query, Unavailable};
use super::panics;
use super::replica::Pace;

/// The Raft tick. Heartbeats are sent every two ticks, and the election timeout is ten to twenty.
const TICK: Duration = Duration::from_millis(100);
/// The tick of idle groups. They detect a lost leader on a live node correspondingly later.
const SLOW_TICK: Duration = Duration::from_secs(2);

/// The number of partitions in a round from which the runner never commits inline.
const MANY: usize = 16;

/// A set of replicas and their wake-up times.
#[derive(Debug)]
pub struct Runner {
    /// Boxed, because replicas are large and tree nodes are half empty.
    replicas: BTreeMap<u64, Box<HostedReplica>>,
    timers: Timers,
    clock: StampClock,
    /// The earliest wake-up time.
    wake_at: Option<Timestamp>,
    /// When the next normal and slow Raft ticks are due, while any group needs them.
    tick_at: Option<Timestamp>,
    slow_tick_at: Option<Timestamp>,
    /// A reusable buffer for draining the mailbox.
    deliveries: Vec<Delivery>,
    /// Messages that earlier rounds had no time for.
    left_over: Slices<MailFlow, Delivery>,
    searches: Searches,
    has_stopped: bool,
}

impl Runner {
    /// A runner without partitions.
    pub fn new(clock: Arc<dyn platform::clock::Clock>, agreed: AgreedTime) -> Self {
        Self {
            replicas: BTreeMap::new(),
            timers: Timers::default(),
            clock: StampClock::new(clock, agreed),
            wake_at: None,
            tick_at: None,
            slow_tick_at: None,
            deliveries: Vec::new(),
            left_over: Slices::default(),
            searches: Searches::default(),
            has_stopped: false,
        }
    }

    /// The monotonic time at which work is due without a new message.
    pub(super) fn wakes_at(&self) -> Option<Duration> {
        self.next_at().map(|at| self.clock.monotonic_at(at))
    }

    /// Whether work is due now.
    pub(super) fn is_due(&self) -> bool {
        self.next_at().is_some_and(|at| at <= self.clock.peek())
    }

    fn next_at(&self) -> Option<Timestamp> {
        let at_once = (!self.left_over.is_empty() || !self.searches.is_empty()).then_some(Timestamp::ZERO);
        [at_once, self.wake_at, self.tick_at, self.slow_tick_at].into_iter().flatten().min()
    }

    /// Whether the runner has stopped.
    pub(super) fn has_stopped(&self) -> bool {
        self.has_stopped
    }

    /// Processes one time slice of messages, and the work that is due.
    pub(super) fn work(&mut self, mail: &Mailbox<Delivery>) {
        // An inline commit leaves its notifications in the mailbox.
        if !self.has_stopped && self.round(mail) {
            self.round(mail);
        }
    }

    /// [`Self::work`], and then steps of searches. Only the runner thread runs them, because other threads have callers
    /// of their own.
    pub(super) fn work_and_search(&mut self, mail: &Mailbox<Delivery>) {
        let began = self.clock.monotonic_now();
        self.work(mail);
        if !self.has_stopped && !self.searches.is_empty() {
            let _attribution = panics::Attribution;
            let is_quiet = || mail.is_empty() && self.left_over.is_empty();
            self.searches.run(&mut self.replicas, began, || self.clock.monotonic_now(), is_quiet);
        }
    }

    /// Returns whether the round ended with an inline commit.
    fn round(&mut self, mail: &Mailbox<Delivery>) -> bool {
        let _attribution = panics::Attribution;
        mail.take(&mut self.deliveries);
        let is_corrected = self.clock.correct();
        let now = self.clock.now();
        let mut touched = BTreeSet::new();
        if is_corrected {
            touched.extend(self.time_is_set(now));
        }
        touched.extend(self.searches.answer(&mut self.replicas, now));
        let deliveries = self.deliveries.drain(..).take_while(|delivery| {
            self.has_stopped = matches!(delivery, Delivery::Stop);
            !self.has_stopped
        });
        let deliveries = deliveries.filter_map(|delivery| self.searches.intercept(delivery));
        let serve =
            |delivery| touched.extend(Self::deliver((&mut self.replicas, &mut self.timers), delivery, now));
        self.left_over.round(deliveries, Delivery::flow, || self.clock.monotonic_now(), serve);
        if self.has_stopped {
            return false;
        }
        if self.wake_at.is_some_and(|at| at <= now) {
            touched.extend(self.timers.due(now));
        }
        for (at, pace) in [(self.tick_at, Pace::Usual), (self.slow_tick_at, Pace::Slow)] {
            if at.is_some_and(|at| at <= now) {
                touched.extend(self.tick(pace, now));
            }
        }
        let has_committed = self.settle(&touched, mail.is_empty() && self.left_over.is_empty(), now);
        self.wake_at = self.timers.wake_at();
        self.tick_at = self.next_tick(self.tick_at, (Pace::Usual, TICK), now);
        self.slow_tick_at = self.next_tick(self.slow_tick_at, (Pace::Slow, SLOW_TICK), now);
        has_committed
    }

    /// Settles the round's partitions and submits their records. Returns whether it committed them inline.
    fn settle(&mut self, touched: &BTreeSet<u64>, is_idle: bool, now: Timestamp) -> bool {
        let (load, inline) = match touched.len() {
            1 if is_idle => (RoundLoad::Idle, Inline::Allowed),
            1 => (RoundLoad::Alone, Inline::Never),
            ..MANY if is_idle => (RoundLoad::Several, Inline::IfTrickle),
            _ => (RoundLoad::Several, Inline::Never),
        };
        for slot in touched {
            let Some(hosted) = enter(&mut self.replicas, *slot) else { continue };
            hosted.partition.settle(now, &mut hosted.outputs);
        }
        // Each peer gets the round's messages, work items and replies in one write.
        let writes = Scope::begin();
        for slot in touched {
            let Some(hosted) = enter(&mut self.replicas, *slot) else { continue };
            hosted.execute(now, load);
        }
        drop(writes);
        for slot in touched {
            let Some(hosted) = enter(&mut self.replicas, *slot) else { continue };
            hosted.follow_up();
            self.timers.set(*slot, hosted.waits);
        }
        let mut has_committed = false;
        for slot in touched {
            has_committed |= self.replicas.get_mut(slot).is_some_and(|hosted| hosted.flush(inline));
        }
        has_committed
    }

    fn next_tick(
        &self,
        at: Option<Timestamp>,
        (pace, after): (Pace, Duration),
        now: Timestamp,
    ) -> Option<Timestamp> {
        let is_needed = || self.timers.ticking(pace).next().is_some();
        at.filter(|at| *at > now).or_else(|| is_needed().then(|| now.plus(after)))
    }

    /// Ticks each replica of a replicated group. A pause yields one tick, not many, so that it does
    /// not cause false timeouts.
    fn tick(&mut self, pace: Pace, now: Timestamp) -> Vec<u64> {
        let (at, ticked) = (self.clock.monotonic(), Vec::from_iter(self.timers.ticking(pace)));
        for slot in &ticked {
            let Some(hosted) = enter(&mut self.replicas, *slot) else { continue };
            hosted.partition.step(Event::Ticked(at), now, &mut hosted.outputs);
        }
        ticked
    }

    /// Handles a clock correction, which invalidates all deadlines.
    fn time_is_set(&mut self, now: Timestamp) -> Vec<u64> {
        (self.wake_at, self.tick_at, self.slow_tick_at) = (None, None, None);
        for hosted in self.replicas.values_mut() {
            panics::attribute_to(&hosted.outside.replica_handle);
            hosted.partition.step(Event::TimeSet, now, &mut hosted.outputs);
        }
        self.replicas.keys().copied().collect()
    }

    /// Passes one message to its partition. Returns the slot if it needs settling.
    fn deliver(
        (replicas, timers): (&mut BTreeMap<u64, Box<HostedReplica>>, &mut Timers),
        delivery: Delivery,
        now: Timestamp,
    ) -> Option<u64> {
        match delivery {
            Delivery::Adopt { slot, replica: hosted } => {
                let (partition, executor) = *hosted;
                replicas.insert(slot, Box::new(HostedReplica::new(partition, executor)));
                enter(replicas, slot)?.step_core(Event::Woke, now);
                Some(slot)
            }
            Delivery::Release { slot, done } => {
                timers.remove(slot);
                if let Some(hosted) = replicas.remove(&slot) {
                    hosted.leave();
                }
                // The caller may have stopped waiting.
                let _gone = done.send(());
                None
            }
            Delivery::Event { slot, event } => {
                enter(replicas, slot)?.step_core(event, now);
                Some(slot)
            }
            Delivery::Ask { slot, request, waiting } => {
                let (hosted, waiting) = enter_or_refuse(replicas, slot, waiting)?;
                let ticket = Some(hosted.waiters.add(Waiter::Reply(waiting)));
                hosted.step_core(Event::Command { request, ticket, is_known_batchable: false }, now);
                Some(slot)
            }
            Delivery::AskAll { slot, requests, waiting } => {
                let (hosted, waiting) = enter_or_refuse(replicas, slot, waiting)?;
                for (ticket, request) in hosted.waiters.add_batch(requests.len(), waiting).zip(requests) {
                    hosted.step_core(
                        Event::Command { request, ticket: Some(ticket), is_known_batchable: true },
                        now,
                    );
                }
                Some(slot)
            }
            Delivery::Query { slot, mut query, waiting } => {
                let (hosted, waiting) = enter_or_refuse(replicas, slot, waiting)?;
                hosted.outside.metrics.partitions.queries.inc();
                if let Query::Fitness(coverage) = &mut *query {
                    hosted.outside.judge(coverage);
                } else if let Query::Activities(probe) = &mut *query {
                    hosted.outside.probe(&mut hosted.partition, probe);
                }
                let ticket = hosted.waiters.add(Waiter::Answer(waiting));
                hosted.step_core(Event::Query { query: *query, ticket }, now);
                Some(slot)
            }
            Delivery::Claim { slot, grant } => match enter(replicas, slot) {
                None => {
                    grant.nothing();
                    None
                }
                Some(hosted) => {
                    hosted.outside.hand_out(&mut hosted.partition, &grant.work(), grant, now);
                    Some(slot)
                }
            },
            Delivery::Visit { slot, visitor } => {
                visitor.0(&mut enter(replicas, slot)?.partition);
                Some(slot)
            }
            Delivery::Compare { slot, leaders, is_spare } => {
                let _gone = is_spare.send(enter(replicas, slot)?.partition.is_spare(&leaders));
                Some(slot)
            }
            Delivery::Stop => None,
        }
    }
}

/// Like [`enter`], but fails the caller if the replica is gone.
fn enter_or_refuse<T>(
    replicas: &mut BTreeMap<u64, Box<HostedReplica>>,
    slot: u64,
    waiting: Waiting<T>,
) -> Option<(&mut HostedReplica, Waiting<T>)> {
    let Some(hosted) = enter(replicas, slot) else {
        waiting.respond(Err(Unavailable::NotLeading));
        return None;
    };
    Some((hosted, waiting))
}

/// Looks up a replica, and attributes panics on this thread to it.
fn enter(replicas: &mut BTreeMap<u64, Box<HostedReplica>>, slot: u64) -> Option<&mut HostedReplica> {
    let hosted = replicas.get_mut(&slot)?;
    panics::attribute_to(&hosted.outside.replica_handle);
    Some(hosted)
}
