//! Delivers requests to cores and replies to callers, with delays. A crashed process sends no
//! replies.

use engine::id::PartitionId;
use partition::messages::{Event, Outcome, Query, Request, Settled, Ticket};

use super::World;
use super::queue::{MS, ProcessId, Requester, SimEvent};
use crate::violation::{Violation, require};

impl World {
    /// The node that leads a partition in the highest term.
    pub fn leader(&self, partition: PartitionId) -> Option<usize> {
        self.leaders(partition).last().map(|(_, at)| *at)
    }

    /// The terms and nodes of all replicas that consider themselves leader, newest last.
    pub fn leaders(&self, partition: PartitionId) -> Vec<(u64, usize)> {
        let leads = |node: &super::node::Node| {
            let hosted = node.process.as_ref()?.replicas.get(&partition)?;
            hosted.core.leads().map(|epoch| epoch.term)
        };
        let leaders = self.nodes.iter().enumerate().filter_map(|(at, node)| Some((leads(node)?, at)));
        let mut leaders: Vec<_> = leaders.collect();
        leaders.sort_unstable();
        leaders
    }

    pub(super) fn submit(
        &mut self,
        to: usize,
        partition: PartitionId,
        request: Request,
        caller: Requester,
    ) -> Result<(), Violation> {
        let Some(process_id) = self.process_id(to) else { return Ok(()) };
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let ticket = match caller {
            Requester::Peer => None,
            Requester::Client(_)
            | Requester::AuxiliaryOp(_)
            | Requester::Worker(_)
            | Requester::WebhookSender
            | Requester::Ticker
            | Requester::Node(..)
            | Requester::Operator
            | Requester::Task(_)
            | Requester::Probe => Some(hosted.ticket(caller)),
        };
        let barred = self.barred_by(process_id, &request);
        self.feed(process_id, partition, Event::asked(request, ticket))?;
        barred.map_or(Ok(()), |barred| self.check_barred(process_id, barred))?;
        self.on_request_received(process_id, partition, ticket, 0);
        Ok(())
    }

    fn on_request_received(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        ticket: Option<Ticket>,
        committed: u64,
    ) {
        if let (Some(hosted), Some(ticket)) = (self.hosted_replica(process_id, partition), ticket) {
            hosted.on_request_received(ticket, committed);
        }
    }

    /// Delivers a query. Its result returns the same way as a request's reply.
    pub(super) fn submit_query(
        &mut self,
        to: usize,
        partition: PartitionId,
        (query, committed): (Query, u64),
        caller: Requester,
    ) -> Result<(), Violation> {
        let Some(process_id) = self.process_id(to) else { return Ok(()) };
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let ticket = hosted.ticket(caller);
        self.feed(process_id, partition, Event::Query { query, ticket })?;
        self.on_request_received(process_id, partition, Some(ticket), committed);
        Ok(())
    }

    /// Queries deposed leaders right after an election. They must not answer from stale state.
    pub(super) fn query_deposed_leaders(&mut self, partition: PartitionId) {
        let committed = self.checkers.committed.highest(partition);
        for (_, to) in self.leaders(partition).into_iter().rev().skip(1) {
            self.marks.reach("leader asked after another was elected");
            let (query, caller) = (Box::new(Query::Counts), Requester::Probe);
            let event = SimEvent::Query { to, partition, query, committed, requester: caller };
            self.queue.push(self.now + MS / 2, event);
        }
    }

    pub(super) fn settled(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        ticket: Ticket,
        settled: Settled,
    ) -> Result<(), Violation> {
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let committed = hosted.core.committed().index;
        let pending = hosted.requesters.remove(&ticket);
        if let (Some(pending), Settled::Reply(Ok(_)) | Settled::Answer(Ok(_))) = (pending, &settled) {
            self.serves(process_id, partition, "an answer")?;
            self.checkers.committed.on_read(partition, pending.committed, pending.position)?;
            require(committed >= pending.applied, "AnswersAreCommitted", || {
                format!("{partition:?} answers at {committed} what depends on {}", pending.applied)
            })?;
        }
        let taken = pending.and_then(|pending| pending.epoch);
        match (pending.map(|pending| pending.requester), settled) {
            (Some(Requester::Worker(item)), Settled::Reply(Ok(Outcome::Partition(reply)))) => {
                self.worked(item, taken, &Ok(reply))
            }
            (Some(Requester::Worker(item)), Settled::Reply(Err(why))) => self.worked(item, taken, &Err(why)),
            (Some(Requester::Ticker), settled) => self.on_ticker_reply(process_id, partition, settled),
            (Some(Requester::WebhookSender), settled) => {
                self.on_sender_reply(process_id, partition, settled);
                Ok(())
            }
            (Some(Requester::Client(call)), settled) => self.answered(call, settled),
            (Some(Requester::AuxiliaryOp(call)), settled) => self.on_auxiliary_reply(call, settled),
            (Some(Requester::Node(requester, call)), settled) => {
                self.reply_to_node((process_id, partition), (requester, call), settled)
            }
            (Some(Requester::Task(call)), settled) => {
                self.responses.insert(call, settled);
                Ok(())
            }
            (Some(Requester::Operator), settled) => {
                self.operator = Some(settled);
                Ok(())
            }
            (Some(Requester::Worker(_) | Requester::Peer | Requester::Probe) | None, _) => Ok(()),
        }
    }
}
