//! Delivers requests to cores and replies to callers, with delays. A crashed process sends no
//! replies.

use engine::id::PartitionId;
use partition::messages::{Event, Outcome, Query, Request, Settled, Ticket};

use super::World;
use super::queue::{Asker, MS, ProcessId, SimEvent};
use crate::violation::{Violation, require};

impl World {
    /// The node that leads a partition in the highest term.
    pub fn leader(&self, partition: PartitionId) -> Option<usize> {
        self.leaders(partition).last().map(|(_, at)| *at)
    }

    /// The terms and nodes of all replicas that consider themselves leader, newest last.
    pub fn leaders(&self, partition: PartitionId) -> Vec<(u64, usize)> {
        let leads = |node: &super::node::Node| {
            let resident = node.process.as_ref()?.residents.get(&partition)?;
            resident.core.leads().map(|epoch| epoch.term)
        };
        let leaders = self.nodes.iter().enumerate().filter_map(|(at, node)| Some((leads(node)?, at)));
        let mut leaders: Vec<_> = leaders.collect();
        leaders.sort_unstable();
        leaders
    }

    pub(super) fn ask(
        &mut self,
        to: usize,
        partition: PartitionId,
        request: Request,
        asker: Asker,
    ) -> Result<(), Violation> {
        let Some(life) = self.life(to) else { return Ok(()) };
        let Some(resident) = self.resident(life, partition) else { return Ok(()) };
        let ticket = match asker {
            Asker::Peer => None,
            Asker::Client(_)
            | Asker::AuxiliaryOp(_)
            | Asker::Worker(_)
            | Asker::WebhookSender
            | Asker::Ticker
            | Asker::Node(..)
            | Asker::Operator
            | Asker::Task(_)
            | Asker::Onlooker => Some(resident.ticket(asker)),
        };
        let barred = self.barred_by(life, &request);
        self.feed(life, partition, Event::asked(request, ticket))?;
        barred.map_or(Ok(()), |barred| self.look_at_barred(life, barred))?;
        self.heard(life, partition, ticket, 0);
        Ok(())
    }

    fn heard(&mut self, life: ProcessId, partition: PartitionId, ticket: Option<Ticket>, committed: u64) {
        if let (Some(resident), Some(ticket)) = (self.resident(life, partition), ticket) {
            resident.heard(ticket, committed);
        }
    }

    /// Delivers a query. Its result returns the same way as a request's reply.
    pub(super) fn question(
        &mut self,
        to: usize,
        partition: PartitionId,
        (question, committed): (Query, u64),
        asker: Asker,
    ) -> Result<(), Violation> {
        let Some(life) = self.life(to) else { return Ok(()) };
        let Some(resident) = self.resident(life, partition) else { return Ok(()) };
        let ticket = resident.ticket(asker);
        self.feed(life, partition, Event::Questioned { question, ticket })?;
        self.heard(life, partition, Some(ticket), committed);
        Ok(())
    }

    /// Queries deposed leaders right after an election. They must not answer from stale state.
    pub(super) fn ask_older_leaders(&mut self, partition: PartitionId) {
        let committed = self.checkers.committed.highest(partition);
        for (_, to) in self.leaders(partition).into_iter().rev().skip(1) {
            self.marks.reach("leader asked after another was elected");
            let (question, asker) = (Box::new(Query::Counts), Asker::Onlooker);
            let asked = SimEvent::Question { to, partition, question, committed, asker };
            self.queue.push(self.now + MS / 2, asked);
        }
    }

    pub(super) fn settled(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        ticket: Ticket,
        settled: Settled,
    ) -> Result<(), Violation> {
        let Some(resident) = self.resident(life, partition) else { return Ok(()) };
        let committed = resident.core.committed().index;
        let asked = resident.askers.remove(&ticket);
        if let (Some(asked), Settled::Reply(Ok(_)) | Settled::Answer(Ok(_))) = (asked, &settled) {
            self.serves(life, partition, "an answer")?;
            self.checkers.committed.on_read(partition, asked.committed, asked.position)?;
            require(committed >= asked.applied, "AnswersAreCommitted", || {
                format!("{partition:?} answers at {committed} what depends on {}", asked.applied)
            })?;
        }
        let taken = asked.and_then(|asked| asked.epoch);
        match (asked.map(|asked| asked.asker), settled) {
            (Some(Asker::Worker(item)), Settled::Reply(Ok(Outcome::Partition(reply)))) => {
                self.worked(item, taken, &Ok(reply))
            }
            (Some(Asker::Worker(item)), Settled::Reply(Err(why))) => self.worked(item, taken, &Err(why)),
            (Some(Asker::Ticker), settled) => self.ticker_heard(life, partition, settled),
            (Some(Asker::WebhookSender), settled) => {
                self.on_sender_reply(life, partition, settled);
                Ok(())
            }
            (Some(Asker::Client(call)), settled) => self.answered(call, settled),
            (Some(Asker::AuxiliaryOp(call)), settled) => self.errand_heard(call, settled),
            (Some(Asker::Node(asking, call)), settled) => {
                self.tell_node((life, partition), (asking, call), settled)
            }
            (Some(Asker::Task(call)), settled) => {
                self.responses.insert(call, settled);
                Ok(())
            }
            (Some(Asker::Operator), settled) => {
                self.operator = Some(settled);
                Ok(())
            }
            (Some(Asker::Worker(_) | Asker::Peer | Asker::Onlooker) | None, _) => Ok(()),
        }
    }
}
