//! Runs searches in the time that other messages leave.
//!
//! A search query takes many milliseconds. It runs here in short steps, between the runner's rounds, and reaches its
//! core as an ordinary query once only the reply is left. A message therefore waits for one step, not for a query.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use engine::time::Timestamp;

use super::hosted_replica::HostedReplica;
use super::waiters::Waiter;
use super::{enter, enter_or_refuse};
use crate::address::{Delivery, Waiting};
use crate::messages::{Event, Query, QueryResult};
use crate::reads::search::SearchProgress;

/// How long steps follow each other if no message waits. Timers and ticks are late by at most this.
const QUIET_SLICE: Duration = Duration::from_millis(1);
/// A busy runner gives searches this fraction of the time that its round took.
const BUSY_DIVISOR: u32 = 4;

#[derive(Debug)]
struct PendingSearch {
    slot: u64,
    query: Box<Query>,
    waiting: Waiting<QueryResult>,
    ahead: Box<SearchProgress>,
}

/// One runner's search queries.
#[derive(Debug, Default)]
pub(super) struct Searches {
    /// They take turns, so that a short one does not wait for a scan.
    running: VecDeque<PendingSearch>,
    /// The next round answers them.
    finished: Vec<PendingSearch>,
}

impl Searches {
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.finished.is_empty()
    }

    /// Keeps a search query, and returns any other message.
    pub(super) fn intercept(&mut self, delivery: Delivery) -> Option<Delivery> {
        match delivery {
            Delivery::Query { slot, query, waiting } if query.as_search().is_some() => {
                self.running.push_back(PendingSearch { slot, query, waiting, ahead: Box::default() });
                None
            }
            other => Some(other),
        }
    }

    /// Runs at least one step after a round that began at the monotonic time `began`.
    pub(super) fn run(
        &mut self,
        replicas: &mut BTreeMap<u64, Box<HostedReplica>>,
        began: Duration,
        now: impl Fn() -> Duration,
        is_quiet: impl Fn() -> bool,
    ) {
        let start = now();
        let share = start.saturating_sub(began) / BUSY_DIVISOR;
        while let Some(mut search) = self.running.pop_front() {
            let hosted = enter(replicas, search.slot);
            if hosted.is_none_or(|hosted| hosted.partition.search_ahead(&search.query, &mut search.ahead)) {
                self.finished.push(search);
            } else {
                self.running.push_back(search);
            }
            let taken = now().saturating_sub(start);
            if taken >= share && (taken >= QUIET_SLICE || !self.finished.is_empty() || !is_quiet()) {
                break;
            }
        }
    }

    /// Passes the finished searches to their cores. Returns the slots that need settling.
    pub(super) fn answer(
        &mut self,
        replicas: &mut BTreeMap<u64, Box<HostedReplica>>,
        now: Timestamp,
    ) -> Vec<u64> {
        let answer = |PendingSearch { slot, query, waiting, ahead }| {
            let (hosted, waiting) = enter_or_refuse(replicas, slot, waiting)?;
            let ticket = hosted.waiters.add(Waiter::Answer(waiting));
            hosted.partition.searched_ahead = Some(ahead);
            hosted.step_core(Event::Query { query: *query, ticket }, now);
            hosted.partition.searched_ahead = None;
            Some(slot)
        };
        self.finished.drain(..).filter_map(answer).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use platform::fault::SimClock;

    use super::*;
    use crate::clock::AgreedTime;
    use crate::mailbox::{Admission, Mailbox};
    use crate::runner::Runner;

    #[test]
    fn later_messages_overtake_searches_and_wait_for_one_step() {
        let mut runner = Runner::new(Arc::new(SimClock::new(Duration::from_secs(1))), AgreedTime::default());
        let (mail, searches, commands) = (Mailbox::default(), Admission::new(3), Admission::new(1));
        while let Some(admitted) = searches.enter() {
            let search = Query::Search { search: Box::default(), after: None, limit: None };
            let query = Box::new(Query::Here(Box::new(search)));
            mail.send(Delivery::Query { slot: 1, query, waiting: Waiting::new(admitted).0 });
        }
        for unanswered in [3, 2, 1, 0] {
            let (waiting, _) = Waiting::new(commands.enter().unwrap());
            mail.send(Delivery::AskAll { slot: 1, requests: Vec::new(), waiting });
            runner.work_and_search(&mail);
            assert_eq!((commands.inside(), searches.inside()), (0, unanswered));
            assert_eq!(runner.is_due(), unanswered > 0);
        }
    }
}
