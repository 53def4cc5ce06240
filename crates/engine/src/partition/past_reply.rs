//! Finds the reply to a logged request in a later state, for a reader that lacks the state before the request.

use std::time::Duration;

use crate::id::LogId;
use crate::limits::REQUEST_WINDOW_SECONDS;
use crate::partition::command::{Command, Entry, RequestId, StartOrchestration};
use crate::partition::effect::{Refusal, Reply};
use crate::partition::state::State;
use crate::rows::{Loaded, Needs, WorkingSet};

/// The reply to the client request at `id`, which the rows have applied. `None` if they no longer show it.
///
/// A retry has its original's reply. Only that of a start is told apart, as [`Reply::Unchanged`].
pub fn past_reply(rows: &WorkingSet, id: LogId, entry: &Entry) -> Result<Option<Reply>, Needs> {
    let (state, Some(mut command)) = (State::begin(rows, id, entry.at.into())?, entry.command.clone()) else {
        return Ok(None);
    };
    let fingerprint = command.fingerprint();
    // Later, the stored reply may be that of another use of the idempotency key.
    let is_recent = state.at.since(entry.at.into()) <= Duration::from_secs(REQUEST_WINDOW_SECONDS);
    let request = command.request_mut().and_then(Option::take).filter(|it| is_recent || it.is_from_gateway());
    let mut reply = request.map_or(Ok(None), |it| state.answered(&it, fingerprint))?;
    if let (None, Command::StartOrchestration(start)) = (&reply, &command) {
        reply = reply_to_start(&state, id, start)?;
    }
    let is_repeat = matches!(reply, Some(Reply::Started { by, .. }) if by.index < id.index);
    Ok(if is_repeat { Some(Reply::Unchanged) } else { reply })
}

fn reply_to_start(state: &State, id: LogId, start: &StartOrchestration) -> Loaded<Option<Reply>> {
    match state.instance_named(&start.instance)? {
        Some(it) if it.first_execution() == start.execution => {
            Ok(Some(Reply::Started { by: it.begun(), instance: it.id }))
        }
        Some(it) if it.begun().index < id.index => Ok(Some(Reply::Refused(Refusal::InstanceExists))),
        Some(_) | None => {
            // A caller may have chosen the same execution id for an earlier start, or for another instance.
            let is_own = |reply: &Reply| {
                let Reply::Started { instance, by } = reply else { return false };
                instance.as_str() == start.instance && by.index >= id.index
            };
            Ok(state.answered(&RequestId::of_start(&start.execution), None)?.filter(is_own))
        }
    }
}
