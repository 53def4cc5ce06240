//! Applies several turn results in one entry, with one reply for each.
//!
//! A turn changes only its own instance and reaches others through the outbox, so the turns are independent.

use super::{answer, complete_orchestration_turn};
use crate::partition::command::{CompleteOrchestrationTurn, CompleteTurns};
use crate::partition::effect::{Effect, Refusal, Reply};
use crate::partition::state::State;
use crate::partition::state::payloads::Named;
use crate::rows::Loaded;

/// The instance, its inbox, its history and an activity, with one to spare.
const USUAL_ROWS: usize = 5;

pub(super) fn apply(state: &mut State, command: &CompleteTurns) -> Loaded<()> {
    state.tx.reserve(USUAL_ROWS * command.turns.len());
    state.each(&command.turns, apply_one)
}

/// Repeats an entry that referenced a missing payload, and refuses only the turns that would fail alone.
pub(super) fn isolate_missing_payloads<'a>(failed: &State<'a>, command: &CompleteTurns) -> Loaded<State<'a>> {
    let refusal = || Effect::Reply(Reply::Refused(Refusal::PayloadMissing));
    let mut state = restart(failed)?;
    for turn in &command.turns {
        let mut alone = restart(failed)?;
        apply_one(&mut alone, turn)?;
        match alone.count_references()? {
            Named::Here => apply_one(&mut state, turn)?,
            Named::Missing => state.effect(refusal()),
        }
    }
    if state.count_references()? == Named::Missing {
        // This takes consecutive turns of one instance, which no leader dispatches together.
        state = restart(failed)?;
        command.turns.iter().for_each(|_| state.effect(refusal()));
    }
    Ok(state)
}

fn apply_one(state: &mut State, turn: &CompleteOrchestrationTurn) -> Loaded<()> {
    answer(state, |state| complete_orchestration_turn::apply(state, turn))
}

/// The same entry without its changes.
fn restart<'a>(state: &State<'a>) -> Loaded<State<'a>> {
    let mut restarted = State::begin(state.tx.before(), state.id, state.at)?;
    restarted.cluster_version = state.cluster_version;
    Ok(restarted)
}
