//! Decides when a query result may be released.
//!
//! Everything it read must be committed, and a quorum must have confirmed this leader after the
//! query arrived, because an isolated leader may already have been replaced. A sole voter needs no
//! confirmation. A follower answers stale reads immediately, with committed rows and their age
//! (`replica::freshness`).

pub(super) mod moves;
pub(super) mod search;

use super::core::{Halt, LogSpace, Partition};
use super::leader::AwaitingCommit;
use super::messages::{Outputs, Query, QueryResult, Settled, Ticket, Unavailable};
use super::mutants;

impl Partition {
    pub(super) fn on_query(
        &mut self,
        query: &Query,
        ticket: Ticket,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        if self.leader.is_none() {
            let answer = match query {
                Query::Here(_) if self.keeps_rows() => {
                    within(query, self.answer_or_refuse(query, ticket, outputs)?)
                }
                _ => Err(Unavailable::NotLeading),
            };
            outputs.settled.push((ticket, Settled::Answer(answer)));
            return Ok(());
        }
        if self.log_space == LogSpace::None && self.applied.index > self.committed.index {
            // The read would see entries that cannot be persisted for an unknown time.
            outputs.settled.push((ticket, Settled::Answer(Err(Unavailable::DiskFull))));
            return Ok(());
        }
        let answer = match within(query, self.answer_or_refuse(query, ticket, outputs)?) {
            Ok(answer) => answer,
            Err(too_large) => {
                // This error only reports the required size, so it need not wait.
                outputs.settled.push((ticket, Settled::Answer(Err(too_large))));
                return Ok(());
            }
        };
        let alone = self.group.is_lone_voter() || mutants::active("read-without-quorum");
        let Some(leader) = &mut self.leader else { return Ok(()) };
        if alone {
            leader.hold(self.applied.index, AwaitingCommit::Settle(ticket, Settled::Answer(Ok(answer))));
            return Ok(());
        }
        leader.reads.insert(ticket, answer);
        self.feed(replication::Input::ReadIndex { id: ticket.0 })
    }

    /// The ticket is not registered yet, so a halt would not fail it.
    fn answer_or_refuse(
        &mut self,
        query: &Query,
        ticket: Ticket,
        outputs: &mut Outputs,
    ) -> Result<QueryResult, Halt> {
        self.answer(query).inspect_err(|halt| {
            outputs.settled.push((ticket, Settled::Answer(Err(self.why_not(halt.to_string())))));
        })
    }

    /// A quorum confirmed the leader after the query arrived, at commit index `index`.
    pub(super) fn on_quorum_answered(&mut self, id: u64, index: u64) {
        if self.freshness.on_reply(id, index) {
            return;
        }
        let Some(leader) = &mut self.leader else { return };
        if let Some(answer) = leader.reads.remove(&Ticket(id)) {
            // This covers everything that the query read. It is higher only if later outputs are already held.
            leader.hold(self.applied.index, AwaitingCommit::Settle(Ticket(id), Settled::Answer(Ok(answer))));
        }
    }
}

/// Enforces the caller's size limit on a result.
fn within(query: &Query, answer: QueryResult) -> Result<QueryResult, Unavailable> {
    match (answer.bytes(), query.bytes_max()) {
        (bytes, Some(bytes_max)) if bytes > bytes_max => Err(Unavailable::TooLarge { bytes, bytes_max }),
        _ => Ok(answer),
    }
}
