//! Cancels an activity at a client's request.
//!
//! The activity stays open, so that its orchestration compensates only after it has stopped. Whatever closes it then,
//! a result or the leader's `MarkStuck`, is recorded as the same failure.

use crate::event::FailureDetails;
use crate::partition::command::{ActivityKey, RequestId};
use crate::partition::effect::{Refusal, Reply};
use crate::partition::state::activities::ActivityRow;
use crate::partition::state::{State, keys};
use crate::rows::Loaded;

/// First cluster version with [`CancelActivity`] and heartbeats.
pub const CANCELLATION_SINCE: u32 = 7;

/// Marks an open activity as cancelled.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CancelActivity {
    /// The instance id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// If set, deduplicates retries.
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// Absent if the gateway found no such activity. A retry then still gets the stored reply.
    #[prost(message, optional, tag = "3")]
    pub activity: Option<ActivityKey>,
    /// Becomes part of the failure's message.
    #[prost(string, tag = "4")]
    pub reason: String,
    /// It may have been delivered more than once, so no result shows that it has stopped.
    #[prost(bool, tag = "5")]
    pub is_repeated: bool,
}

pub(super) fn apply(state: &mut State, command: &CancelActivity) -> Loaded<Reply> {
    let Some(instance) = state.instance_named(&command.instance)? else {
        return Ok(Reply::Refused(Refusal::InstanceNotFound));
    };
    let task = command.activity.as_ref().filter(|_| !instance.is_ended()).map(ActivityKey::task);
    let Some(task) = task else { return Ok(Reply::Unchanged) };
    let Some(row) = state.activity(&instance, task)?.filter(|row| row.cancellation.is_none()) else {
        return Ok(Reply::Unchanged);
    };
    let (cancellation, awaits_silence) = (Some(command.reason.clone()), command.is_repeated);
    let row = ActivityRow { cancellation, awaits_silence, ..ActivityRow::clone(&row) };
    state.tx.put(keys::activity(instance.row.number, task), &row)?;
    state.effect(row.offer(task));
    Ok(Reply::Done)
}

/// The outcome of a cancelled activity. Its texts are replicated state.
pub(super) fn failure(row: &ActivityRow) -> Option<FailureDetails> {
    let message = match row.cancellation.as_deref()? {
        "" => "the activity was cancelled".to_owned(),
        reason => format!("the activity was cancelled: {reason}"),
    };
    Some(FailureDetails { is_non_retriable: true, ..FailureDetails::new("ActivityCancelled", message) })
}
