//! Compares a Go worker's steps with the history, because its SDK ignores names and panics at other mismatches.
//!
//! The SDK returns every action that no past event has confirmed, and needs those events for nothing else. They are
//! withheld, so the response repeats the steps. Their fingerprints travel with the token, which the worker echoes.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use engine::event::{Action, ActionKind, EventKind, FailureDetails, HistoryEvent, INPUT_OMITTED, kind_in};
use prost::Message as _;
use runtime::hex;

use crate::grpc::workers::rewrite::with_past_events;
use crate::grpc::workers::turn;

/// Precedes each step in the echoed text. No token contains it.
pub(super) const SEPARATOR: char = '.';
/// `HistoryEvent`'s `taskScheduled`, `subOrchestrationInstanceCreated` and `timerCreated`.
const STEP_KINDS: [u32; 3] = [6, 9, 12];
/// Bytes of withheld events, which bounds what the response repeats. The SDK checks the other steps.
pub(in crate::grpc::workers) const BUFFERED_BYTES_MAX: usize = 1 << 20;

const TIMER: &str = "a timer";

fn activity(name: &str) -> String {
    format!("activity {name:?}")
}

fn child(name: &str) -> String {
    format!("sub-orchestration {name:?}")
}

fn fingerprint(step: &str) -> String {
    format!("{:.8}", hex::id_of(step.as_bytes()))
}

/// Removes recorded steps from a work item and appends them to `echo`. `None` if it has none.
pub(in crate::grpc::workers) fn withhold(item: &[u8], echo: &mut String) -> Option<Vec<u8>> {
    let mut room = BUFFERED_BYTES_MAX;
    with_past_events(item, |event| {
        // An omitted input may have any size.
        kind_in(event).filter(|(kind, _)| STEP_KINDS.contains(kind) && !event.ends_with(&INPUT_OMITTED))?;
        room = room.checked_sub(event.len())?;
        let HistoryEvent { event_id, kind, .. } = HistoryEvent::decode(event).ok()?;
        let step = if let Some(EventKind::TaskScheduled(task)) = &kind {
            activity(&task.name)
        } else if let Some(EventKind::SubOrchestrationInstanceCreated(created)) = &kind {
            child(&created.name)
        } else {
            TIMER.to_owned()
        };
        write!(echo, "{SEPARATOR}{event_id}:{}", fingerprint(&step)).ok()?;
        Some(Vec::new())
    })
}

fn describe(action: &Action) -> String {
    match &action.kind {
        Some(ActionKind::ScheduleTask(task)) => activity(&task.name),
        Some(ActionKind::CreateSubOrchestration(created)) => child(&created.name),
        Some(ActionKind::CreateTimer(_)) => TIMER.to_owned(),
        _ => "its end".to_owned(),
    }
}

/// Removes the repeated steps from a response. If one differs or was not reached, the response becomes a report of
/// non-determinism. `next_id` is the first id that the code has not used.
pub(in crate::grpc::workers) fn compare(echo: &str, next_id: i32, actions: &mut Vec<Action>) {
    let steps = echo.split(SEPARATOR).skip(1).filter_map(|step| step.split_once(':'));
    let steps: BTreeMap<i32, &str> = steps.filter_map(|(id, it)| Some((id.parse().ok()?, it))).collect();
    let differs =
        |action: &&Action| steps.get(&action.id).is_some_and(|it| *it != fingerprint(&describe(action)));
    let changed = actions.iter().filter(differs).min_by_key(|action| action.id);
    let mismatch = changed
        .map(|it| format!("the code requested {} in place of step {} of the history", describe(it), it.id))
        .or_else(|| {
            Some(format!("the code did not reach step {} of the history", steps.range(next_id..).next()?.0))
        });
    let Some(mut message) = mismatch else { return actions.retain(|action| !steps.contains_key(&action.id)) };
    if let Some(FailureDetails { error_type, error_message, .. }) = actions.iter().find_map(turn::failure) {
        message = format!("{message}, and failed with {error_type}: {error_message}");
    }
    *actions = vec![turn::failed(FailureDetails::new("NonDeterminism", message))];
}

#[cfg(test)]
mod tests {
    use engine::event::ScheduleTask;
    use outlast_proto::durable_task as proto;

    use super::*;

    /// The ids of a response to a history that has the activity `pay` as step 0, or its mismatch.
    fn compared(requested: &[&str]) -> Result<Vec<i32>, String> {
        let scheduled = proto::TaskScheduledEvent { name: "pay".into(), ..Default::default() };
        let event_type = Some(proto::history_event::EventType::TaskScheduled(scheduled));
        let item = |past_events| {
            let turn =
                proto::OrchestratorRequest { instance_id: "a".into(), past_events, ..Default::default() };
            let request = Some(proto::work_item::Request::OrchestratorRequest(turn));
            proto::WorkItem { request, ..Default::default() }.encode_to_vec()
        };
        let mut echo = "token".to_owned();
        let past = vec![proto::HistoryEvent { event_type, ..Default::default() }];
        assert_eq!(withhold(&item(past), &mut echo), Some(item(Vec::new())));
        let task =
            |name: &str| ActionKind::ScheduleTask(ScheduleTask { name: name.into(), ..Default::default() });
        let mut actions: Vec<Action> =
            (0..).zip(requested).map(|(id, name)| Action { id, kind: Some(task(name)) }).collect();
        compare(&echo, i32::try_from(requested.len()).unwrap(), &mut actions);
        match actions.iter().find_map(turn::failure) {
            Some(failure) => Err(failure.error_message.clone()),
            None => Ok(actions.iter().map(|it| it.id).collect()),
        }
    }

    #[test]
    fn repeated_steps_are_removed_and_others_are_a_mismatch() {
        assert_eq!(compared(&["pay", "ship"]), Ok(vec![1]));
        let renamed = r#"the code requested activity "charge" in place of step 0 of the history"#;
        assert_eq!(compared(&["charge", "ship"]), Err(renamed.to_owned()));
        assert_eq!(compared(&[]), Err("the code did not reach step 0 of the history".to_owned()));
    }
}
