//! Keeps the results of activities that were in flight when their instance failed, so that a rewind need not repeat them.
//!
//! They follow the end of the history as display-only events, and a rewind delivers them. The rows of the activities are
//! swept as usual, so the instance lists the ids whose result it still accepts, each once.

use prost::Message as _;

use crate::event::{EventKind, HistoryEvent, TaskCompleted};
use crate::limits::REWIND_BYTES_MAX;
use crate::partition::apply::event;
use crate::partition::command::CompleteActivity;
use crate::partition::state::activities::ActivityRow;
use crate::partition::state::history::{Addition, Audience};
use crate::partition::state::instances::Instance;
use crate::partition::state::status::Status;
use crate::partition::state::{State, keys};
use crate::rows::{Loaded, Range, decode};
use crate::wire;

/// First cluster version in which a failed instance keeps such results.
const KEPT_SINCE: u32 = 7;
/// Open activities whose results are accepted. Workers take the oldest first. Changing it needs a new cluster version.
const ACTIVITIES_MAX: u32 = 4_096;

/// Keeps the results that an instance has not read when it fails, and lists its open activities.
pub(in super::super) fn on_end(state: &mut State, instance: &mut Instance) -> Loaded<()> {
    if state.cluster_version < KEPT_SINCE || !matches!(instance.status(), Status::Failed(_)) {
        return Ok(());
    }
    let open = instance.row.open_activities.min(ACTIVITIES_MAX) as usize;
    if open > 0 {
        let rows = state.tx.range(&Range::all(keys::of(keys::ACTIVITY, instance.row.number), open))?;
        let rows = rows.iter().map(|(_, row)| decode::<ActivityRow>(row));
        instance.row.in_flight = rows.filter(|row| row.cancellation.is_none()).map(|row| row.task).collect();
    }
    let mut unread = state.whole_inbox(instance)?.unwrap_or_default();
    unread.retain(is_result);
    append(state, instance, &unread)
}

/// Keeps a success that arrives after the failure. Returns whether the instance was waiting for it.
pub(in super::super) fn on_result(
    state: &mut State,
    instance: &mut Instance,
    command: &CompleteActivity,
) -> Loaded<bool> {
    let is_success =
        command.failure.is_none() && instance.row.execution.as_str() == command.execution.as_str();
    let place = instance.row.in_flight.iter().position(|task| *task == command.task);
    let Some(place) = place.filter(|_| is_success) else { return Ok(false) };
    instance.row.in_flight.remove(place);
    let site = if command.site == state.meta.owner { "" } else { command.site.as_str() };
    let completed = TaskCompleted {
        task_scheduled_id: command.task,
        result: command.result.clone(),
        site: site.to_owned(),
    };
    let completed = event(state.at, EventKind::TaskCompleted(completed));
    append(state, instance, &[completed])?;
    Ok(true)
}

/// Leaves out results that would make the history too large for a rewind.
fn append(state: &mut State, instance: &mut Instance, results: &[HistoryEvent]) -> Loaded<()> {
    let (mut addition, mut bytes) = (Addition::default(), instance.row.history.unwrap_or_default().bytes());
    for result in results {
        bytes += wire::delimited_len(result.encoded_len()) as u64;
        if bytes > REWIND_BYTES_MAX {
            break;
        }
        addition.push_hidden(result);
    }
    state.append_history(instance, addition)
}

fn is_result(event: &HistoryEvent) -> bool {
    matches!(event.kind, Some(EventKind::TaskCompleted(_)))
}

/// Whether an event of a history is a result that no worker has seen.
pub(super) fn is_kept(audience: Audience, event: &HistoryEvent) -> bool {
    audience == Audience::People && is_result(event)
}
