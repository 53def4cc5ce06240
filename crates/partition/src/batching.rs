//! Joins worker results that arrive together into one log entry for turns and one for activities.
//!
//! Nothing is delayed: the results are proposed before any other event, or at the end of the runner's round.
//! Turns may overtake activities, which is safe because none of their callers has had a reply.

use engine::event::{Action, ActionKind};
use engine::partition::StatusName;
use engine::partition::command::{
    Command, CompleteActivities, CompleteActivity, CompleteOrchestrationTurn, CompleteTurns,
};
use engine::payload::Reference;
use engine::time::Timestamp;
use prost::Message as _;

use super::core::{Halt, Partition};
use super::messages::{Outputs, Request, Ticket, Unavailable};
use super::proposing::refuse;

/// Activity results in one entry.
const ACTIVITIES_MAX: usize = 256;
/// Turns in one entry. If one of them needs a row from disk, all are applied again.
const TURNS_MAX: usize = 64;
/// Bytes of a result that shares its entry.
const RESULT_BYTES_MAX: usize = 4 << 10;
/// Actions, and consumed events, of a turn that shares its entry.
const TURN_STEPS_MAX: usize = 16;

/// Whether a command is a worker result that is cheap enough to share an entry.
pub fn is_batchable(command: &Command) -> bool {
    if let Command::CompleteOrchestrationTurn(turn) = command {
        return turn.actions.len().max(turn.delivered as usize) <= TURN_STEPS_MAX
            && !turn.actions.iter().any(needs_own_entry)
            && turn.encoded_len() <= RESULT_BYTES_MAX;
    }
    let Command::CompleteActivity(outcome) = command else { return false };
    let is_apart = |text: &String| text.len() > RESULT_BYTES_MAX || Reference::parse(text).is_some();
    outcome.failure.is_none() && !outcome.result.as_ref().is_some_and(is_apart)
}

/// Failing may read the whole history. Failure details, also in carried events, nest almost as deeply as the
/// log's decoder allows, and a joined entry adds a level.
fn needs_own_entry(action: &Action) -> bool {
    let Some(ActionKind::CompleteOrchestration(end)) = &action.kind else { return false };
    end.orchestration_status == StatusName::Failed.wire()
        || end.failure_details.is_some()
        || !end.carryover_events.is_empty()
}

/// A kind of result that can share an entry.
trait Batchable: Sized {
    fn alone(self) -> Command;
    fn batched(results: Vec<Self>) -> Command;
}

impl Batchable for CompleteActivity {
    fn alone(self) -> Command {
        Command::CompleteActivity(self)
    }

    fn batched(outcomes: Vec<Self>) -> Command {
        Command::CompleteActivities(CompleteActivities { outcomes })
    }
}

impl Batchable for CompleteOrchestrationTurn {
    fn alone(self) -> Command {
        Command::CompleteOrchestrationTurn(self)
    }

    fn batched(turns: Vec<Self>) -> Command {
        Command::CompleteTurns(CompleteTurns { turns })
    }
}

/// Results of one kind, each with its caller's ticket at the same index.
#[derive(Debug, Default)]
pub(super) struct Pending<T> {
    results: Vec<T>,
    tickets: Vec<Option<Ticket>>,
}

impl<T> Pending<T> {
    pub(super) fn push(&mut self, result: T, ticket: Option<Ticket>) {
        self.results.push(result);
        self.tickets.push(ticket);
    }
}

/// The results that have not been proposed yet.
#[derive(Debug, Default)]
pub(super) struct BatchedResults {
    pub(super) turns: Pending<CompleteOrchestrationTurn>,
    pub(super) activities: Pending<CompleteActivity>,
}

impl BatchedResults {
    /// Drops the results and fails their callers.
    pub(super) fn refuse(&mut self, why: &Unavailable, outputs: &mut Outputs) {
        let Self { turns, activities } = std::mem::take(self);
        refuse(&turns.tickets, why, outputs);
        refuse(&activities.tickets, why, outputs);
    }
}

impl Partition {
    pub(super) fn propose_joined_if_full(
        &mut self,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        let BatchedResults { turns, activities } = &self.batched;
        let is_full = turns.results.len() >= TURNS_MAX || activities.results.len() >= ACTIVITIES_MAX;
        if is_full { self.propose_joined(now, outputs) } else { Ok(()) }
    }

    pub(super) fn propose_joined(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        if !self.batched.turns.results.is_empty() {
            let turns = std::mem::take(&mut self.batched.turns);
            self.propose_pending(turns, now, outputs)?;
        }
        if !self.batched.activities.results.is_empty() {
            let activities = std::mem::take(&mut self.batched.activities);
            self.propose_pending(activities, now, outputs)?;
        }
        Ok(())
    }

    fn propose_pending<T: Batchable>(
        &mut self,
        Pending { results, tickets }: Pending<T>,
        now: Timestamp,
        outputs: &mut Outputs,
    ) -> Result<(), Halt> {
        if self.leader.is_none() {
            // Leadership was suspended meanwhile, but the Raft group might still accept proposals.
            refuse(&tickets, &Unavailable::NotLeading, outputs);
            return Ok(());
        }
        if results.len() > 1 {
            return self.propose_for(Request::Partition(T::batched(results)), &tickets, now, outputs);
        }
        let Some(result) = results.into_iter().next() else { return Ok(()) };
        self.propose(Request::Partition(result.alone()), tickets.into_iter().next().flatten(), now, outputs)
    }
}
