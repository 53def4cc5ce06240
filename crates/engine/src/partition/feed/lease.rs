//! Appends lease events (`catalog::lease_events_since`) to the feed of the hub's first partition.
//!
//! The command carries the cursor that its proposer read, so concurrent or repeated proposals
//! append each event once.

use crate::mutants;
use crate::partition::effect::Reply;
use crate::partition::feed::command::AppendLeaseEvents;
use crate::partition::feed::rows::EventRow;
use crate::partition::state::State;
use crate::rows::Loaded;

pub(crate) fn append_events(state: &mut State, command: &AppendLeaseEvents) -> Loaded<Reply> {
    let Some(head) = state.meta.feed.as_mut().filter(|head| head.is_on()) else {
        return Ok(Reply::Unchanged);
    };
    if head.lease != command.after && !mutants::active(mutants::LEASE_EVENT_REPEATED) {
        return Ok(Reply::Unchanged);
    }
    head.lease = Some(command.upto);
    let now = state.at.into();
    for event in &command.events {
        state.append(&EventRow {
            what: event.what,
            at: event.at.unwrap_or(now),
            lease: Some(event.clone()),
            ..EventRow::default()
        })?;
    }
    Ok(Reply::Done)
}
