//! The callers that wait for a replica's replies, by ticket.

use std::collections::BTreeMap;

use crate::address::{Outcomes, Waiting};
use crate::messages::{Outcome, QueryResult, Settled, Ticket, Unavailable};

/// The caller of one command or query.
#[derive(Debug)]
pub(super) enum Waiter {
    Reply(Waiting<Outcome>),
    Answer(Waiting<QueryResult>),
}

/// The caller of several commands with consecutive tickets.
#[derive(Debug)]
struct Batch {
    waiting: Waiting<Outcomes>,
    /// Unknown until settled.
    outcomes: Outcomes,
    unsettled: usize,
}

#[derive(Debug, Default)]
pub(super) struct Waiters {
    single: BTreeMap<Ticket, Waiter>,
    /// By first ticket.
    batches: BTreeMap<Ticket, Batch>,
    last_ticket: u64,
}

impl Waiters {
    pub(super) fn add(&mut self, waiter: Waiter) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.single.insert(ticket, waiter);
        ticket
    }

    /// Issues `count` tickets. The caller gets one reply when all of them are settled.
    pub(super) fn add_batch(
        &mut self,
        count: usize,
        waiting: Waiting<Outcomes>,
    ) -> impl Iterator<Item = Ticket> + use<> {
        let first = self.last_ticket + 1;
        self.last_ticket += count as u64;
        let outcomes = vec![Err(Unavailable::Unknown); count];
        if count == 0 {
            waiting.respond(Ok(outcomes));
        } else {
            self.batches.insert(Ticket(first), Batch { waiting, outcomes, unsettled: count });
        }
        (first..=self.last_ticket).map(Ticket)
    }

    pub(super) fn settle(&mut self, ticket: Ticket, settled: Settled) {
        match (self.single.remove(&ticket), settled) {
            (Some(Waiter::Reply(waiting)), Settled::Reply(outcome)) => waiting.respond(outcome),
            (Some(Waiter::Answer(waiting)), Settled::Answer(outcome)) => waiting.respond(outcome),
            (None, Settled::Reply(outcome)) => self.settle_in_batch(ticket, outcome),
            (Some(_), Settled::Reply(_)) | (_, Settled::Answer(_)) => {}
        }
    }

    fn settle_in_batch(&mut self, ticket: Ticket, outcome: Result<Outcome, Unavailable>) {
        let Some((&first, batch)) = self.batches.range_mut(..=ticket).next_back() else { return };
        let index = usize::try_from(ticket.0 - first.0).unwrap_or(usize::MAX);
        let Some(place) = batch.outcomes.get_mut(index) else { return };
        *place = outcome;
        batch.unsettled -= 1;
        if batch.unsettled == 0
            && let Some(batch) = self.batches.remove(&first)
        {
            batch.waiting.respond(Ok(batch.outcomes));
        }
    }

    /// Fails all callers: unsettled commands have an unknown outcome, and queries may be retried.
    pub(super) fn fail_all(self) {
        for waiter in self.single.into_values() {
            match waiter {
                Waiter::Reply(waiting) => waiting.respond(Err(Unavailable::Unknown)),
                Waiter::Answer(waiting) => waiting.respond(Err(Unavailable::NotLeading)),
            }
        }
        for batch in self.batches.into_values() {
            batch.waiting.respond(Ok(batch.outcomes));
        }
    }
}

#[cfg(test)]
mod tests {
    use engine::partition::effect::Reply;

    use super::*;
    use crate::mailbox::Admission;

    const DONE: Result<Outcome, Unavailable> = Ok(Outcome::Partition(Reply::Done));

    #[test]
    fn a_batch_gets_one_reply_in_request_order_and_holds_a_place_per_command() {
        let (admission, mut waiters) = (Admission::new(5), Waiters::default());
        let [(first, mut first_reply), (second, mut second_reply)] = [2, 2].map(|count| {
            let (waiting, reply) = Waiting::new(admission.enter_many(count).unwrap());
            (waiters.add_batch(count, waiting).collect::<Vec<_>>(), reply)
        });
        assert!(admission.enter_many(2).is_none());

        waiters.settle(first[1], Settled::Reply(Err(Unavailable::Overloaded)));
        waiters.settle(second[0], Settled::Reply(DONE));
        assert!(first_reply.try_recv().is_err());
        waiters.settle(first[0], Settled::Reply(DONE));
        assert_eq!(first_reply.try_recv().unwrap().unwrap(), [DONE, Err(Unavailable::Overloaded)]);
        assert_eq!(admission.inside(), 2);

        waiters.fail_all();
        assert_eq!(second_reply.try_recv().unwrap().unwrap(), [DONE, Err(Unavailable::Unknown)]);
        assert_eq!(admission.inside(), 0);
    }
}
