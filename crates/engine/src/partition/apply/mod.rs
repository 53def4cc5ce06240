//! Dispatches each command to its handler, one file per command.
//!
//! Handlers access rows only through the methods of `state` and never fail halfway: a row that is
//! not in memory aborts the attempt without changes. The caller loads rows and executes effects.

mod acknowledge_messages;
mod actions;
pub(super) mod cancel_activity;
pub(super) mod carried_events;
mod complete_activity;
mod complete_orchestration_turn;
mod complete_turns;
mod continue_as_new;
mod entities;
mod erase;
mod fire_timers;
pub(super) mod hold;
mod inherited_tags;
mod lifecycle;
mod mark_stuck;
mod purge;
mod raise_epoch;
mod raise_event;
mod receive_messages;
mod restart;
pub(super) mod rewind;
mod start_orchestration;
mod suspend;
mod sweep;
mod terminate;

pub(super) use receive_messages::receive as receive_message;

use crate::event::{EventKind, HistoryEvent};
use crate::id::LogId;
use crate::partition::command::{Command, RequestId};
use crate::partition::effect::{Effect, Effects, Refusal, Reply};
use crate::partition::state::payloads::Named;
use crate::partition::state::{Outcome, State};
use crate::partition::{callers, collections, feed, import, recheck, schedules, singletons, transfer};
use crate::rows::{Loaded, WorkingSet};
use crate::time::Timestamp;

/// Computes a command's changes and effects, or returns the missing rows.
pub(crate) fn run(
    rows: &WorkingSet,
    id: LogId,
    at: Timestamp,
    cluster_version: u32,
    command: &Command,
) -> Loaded<(Outcome, Effects)> {
    let mut state = State::begin(rows, id, at)?;
    state.cluster_version = cluster_version;
    dispatch(&mut state, command)?;
    if state.count_references()? == Named::Missing {
        if let Command::CompleteTurns(joined) = command {
            return complete_turns::isolate_missing_payloads(&state, joined).map(State::finish);
        }
        // The refusal is not cached, so the same request can be retried.
        state = State::begin(rows, id, at)?;
        state.effect(Effect::Reply(Reply::Refused(Refusal::PayloadMissing)));
    }
    Ok(state.finish())
}

fn dispatch<'a>(state: &mut State, command: &'a Command) -> Loaded<()> {
    let call = |request: &'a Option<RequestId>| (command, request.as_ref());
    match command {
        Command::StartOrchestration(c) => {
            client(state, call(&c.request), |s| start_orchestration::apply(s, c))
        }
        Command::RaiseEvent(c) => client(state, call(&c.request), |s| raise_event::apply(s, c)),
        Command::Suspend(c) => client(state, call(&c.request), |s| suspend::apply(s, c)),
        Command::Resume(c) => client(state, call(&c.request), |s| suspend::apply_resume(s, c)),
        Command::Terminate(c) => client(state, call(&c.request), |s| terminate::apply(s, c)),
        Command::CancelActivity(c) => client(state, call(&c.request), |s| cancel_activity::apply(s, c)),
        Command::Purge(c) => client(state, call(&c.request), |s| purge::apply(s, c)),
        Command::Restart(c) => client(state, call(&c.request), |s| restart::apply(s, c)),
        Command::Rewind(c) => client(state, call(&c.request), |s| rewind::apply(s, c)),
        Command::ResendEvents(c) => client(state, call(&c.request), |s| feed::apply::resend(s, c)),
        Command::SignalEntity(c) if c.is_call => {
            client(state, call(&c.request), |s| entities::requests::call(s, c, command.fingerprint()))
        }
        Command::SignalEntity(c) => client(state, call(&c.request), |s| entities::requests::signal(s, c)),
        Command::DeleteEntity(c) => client(state, call(&c.request), |s| entities::delete::apply(s, c)),
        Command::ReleaseLock(c) => {
            client(state, call(&c.request), |s| entities::requests::release_lock(s, c))
        }
        Command::ResumeEntity(c) => client(state, call(&c.request), |s| entities::requests::resume(s, c)),
        Command::StopEntity(c) => client(state, call(&c.request), |s| entities::requests::stop(s, c)),
        Command::StorePayload(c) => answer(state, |s| s.store_part(c)),
        Command::CompleteEntityBatch(c) => answer(state, |s| entities::batch::complete(s, c)),
        Command::MarkEntityStuck(c) => answer(state, |s| entities::batch::mark_stuck(s, c)),
        Command::AdvanceEntity(c) => entities::batch::advance(state, c),
        Command::PutSchedule(c) => client(state, call(&c.request), |s| schedules::apply::put(s, c)),
        Command::ChangeSchedule(c) => client(state, call(&c.request), |s| schedules::apply::change(s, c)),
        Command::CompleteOrchestrationTurn(c) => answer(state, |s| complete_orchestration_turn::apply(s, c)),
        Command::CompleteTurns(c) => complete_turns::apply(state, c),
        Command::CompleteActivity(c) => answer(state, |s| complete_activity::apply(s, c)),
        Command::CompleteActivities(c) => complete_activity::apply_all(state, c),
        Command::ReceiveMessages(c) => receive_messages::apply(state, c),
        Command::AcknowledgeMessages(c) => acknowledge_messages::apply(state, c),
        Command::RaiseEpoch(c) => answer(state, |s| raise_epoch::apply(s, c)),
        Command::Maintain(c) => answer(state, |s| erase::maintain(s, c)),
        Command::FireTimers(_) => fire_timers::apply(state),
        Command::Sweep(c) => sweep::apply(state, c),
        Command::BackfillIndex(_) => state.backfill_index(),
        Command::Recheck(c) => answer(state, |s| recheck::apply(s, *c)),
        Command::MarkStuck(c) => answer(state, |s| mark_stuck::apply(s, c)),
        Command::ForceTerminate(c) => answer(state, |s| terminate::apply_force(s, c)),
        Command::Transact(c) => client(state, call(&c.request), |s| collections::apply::transact(s, c)),
        Command::HoldSingleton(c) => client(state, call(&c.request), |s| singletons::hold(s, c)),
        Command::ImportInstance(c) => client(state, call(&c.request), |s| import::apply::import(s, c)),
        Command::Install(c) => answer(state, |s| transfer::install::apply(s, c)),
        Command::ReportBackup(c) => answer(state, |s| feed::backup::report(s, c)),
        Command::AppendLeaseEvents(c) => answer(state, |s| feed::lease::append_events(s, c)),
        Command::ConfigureFeed(c) => answer(state, |s| feed::apply::configure(s, c)),
        Command::FireSchedule(c) => answer(state, |s| schedules::apply::fire(s, c)),
        Command::AcknowledgeFeed(c) => answer(state, |s| feed::apply::acknowledge(s, c)),
    }
}

/// Executes a client request and replies. A retry gets the stored reply instead.
fn client<'a>(
    state: &mut State<'a>,
    (command, request): (&Command, Option<&RequestId>),
    act: impl FnOnce(&mut State<'a>) -> Loaded<Reply>,
) -> Loaded<()> {
    let act = |state: &mut State<'a>| {
        let reply = act(state)?;
        callers::record(state, command, &reply).map(|()| reply)
    };
    let Some(request) = request else { return answer(state, act) };
    let fingerprint = command.fingerprint();
    let reply = match state.answered(request, fingerprint)? {
        Some(reply) => reply,
        None => {
            let reply = act(state)?;
            state.remember(request, fingerprint, &reply)?;
            reply
        }
    };
    state.effect(Effect::Reply(reply));
    Ok(())
}

/// Executes a worker's or the leader's command, and replies.
fn answer<'a>(state: &mut State<'a>, act: impl FnOnce(&mut State<'a>) -> Loaded<Reply>) -> Loaded<()> {
    let reply = act(state)?;
    state.effect(Effect::Reply(reply));
    Ok(())
}

/// An event that confirms no action.
pub(super) fn event(at: Timestamp, kind: EventKind) -> HistoryEvent {
    confirmation(at, -1, kind)
}

/// An event that confirms the action `id`.
fn confirmation(at: Timestamp, id: i32, kind: EventKind) -> HistoryEvent {
    HistoryEvent { event_id: id, timestamp: Some(at.into()), kind: Some(kind) }
}
