//! Handles a work item that no worker can run or that failed too often, as counted by
//! `partition::dispatch`.
//!
//! An activity fails, so its orchestration can react. An orchestration is marked stuck, with the
//! reason, until it is resumed.

use crate::event::{EventKind, FailureDetails, TaskFailed};
use crate::partition::apply::{cancel_activity, event, terminate};
use crate::partition::command::{ActivityKey, MarkStuck};
use crate::partition::effect::Reply;
use crate::partition::feed::Lifecycle;
use crate::partition::state::State;
use crate::partition::state::inbox::Addressee;
use crate::partition::state::instances::Instance;
use crate::partition::state::status::Status;
use crate::rows::Loaded;

const STUCK: &str = "WorkItemStuck";

pub(super) fn apply(state: &mut State, command: &MarkStuck) -> Loaded<Reply> {
    let instance = state.instance_named(&command.instance)?;
    let current = match (instance, &command.activity) {
        (Some(found), Some(it)) => {
            state.owns_activity(&found, &command.execution, it.task())?.then_some(found)
        }
        (found, _) => found.filter(|found| !found.is_ended() && found.row.execution == command.execution),
    };
    match (current, &command.activity) {
        (Some(instance), Some(activity)) => fail_activity(state, instance, activity, &command.reason),
        (Some(instance), None) => mark_instance(state, instance, &command.reason),
        (None, Some(activity)) => detached(state, activity),
        (None, None) => Ok(Reply::Unchanged),
    }
}

fn detached(state: &mut State, activity: &ActivityKey) -> Loaded<Reply> {
    Ok(if state.close_detached_activity(activity.task())? { Reply::Done } else { Reply::Unchanged })
}

fn fail_activity(
    state: &mut State,
    mut instance: Instance,
    activity: &ActivityKey,
    reason: &str,
) -> Loaded<Reply> {
    let task = activity.task();
    let Some(row) = state.activity(&instance, task)? else { return detached(state, activity) };
    state.close_activity(&mut instance, task, &row)?;
    let failure =
        cancel_activity::failure(&row).unwrap_or_else(|| FailureDetails::new(STUCK, reason.to_owned()));
    let failure_details = Some(failure);
    let failed = TaskFailed { task_scheduled_id: row.task, failure_details, site: String::new() };
    let failed = event(state.at, EventKind::TaskFailed(failed));
    state.push_inbox(&mut instance, Addressee::Execution, &failed)?;
    state.store(&mut instance)?;
    state.offer_turn(&instance);
    Ok(Reply::Done)
}

fn mark_instance(state: &mut State, mut instance: Instance, reason: &str) -> Loaded<Reply> {
    if matches!(instance.status(), Status::Terminating(_)) {
        return terminate::finish(state, &mut instance);
    }
    if !instance.become_stuck(reason.to_owned()) {
        return Ok(Reply::Unchanged);
    }
    state.append_feed_event(Lifecycle::Stuck, &instance, reason)?;
    state.store(&mut instance)?;
    state.changed(&instance);
    Ok(Reply::Done)
}
