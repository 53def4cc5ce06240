//! Keeps events in order across continue-as-new.
//!
//! The .NET SDK preserves unread events by sending them to its own instance. Sent events join the end of the inbox,
//! behind those that arrived during the turn, whereas carried-over events go to its front. Those that the SDK itself
//! carries over arrived after the code had continued as new.

use engine::event::{Action, ActionKind, CompleteOrchestration, EventKind, EventRaised, HistoryEvent};
use engine::time::StoredTimestamp;
use outlast_proto::durable_task::OrchestrationStatus;

/// If the actions continue as new, turns the events that they send to `instance` into carried-over events.
pub(in crate::grpc) fn carry_over_own_events(
    actions: &mut Vec<Action>,
    instance: &str,
    now: StoredTimestamp,
) {
    if continuation(actions).is_none() {
        return;
    }
    let mut carried = Vec::new();
    actions.retain_mut(|action| match &mut action.kind {
        Some(ActionKind::SendEvent(sent))
            if sent.instance.as_ref().is_some_and(|to| to.instance_id == instance) =>
        {
            let raised = EventRaised { name: std::mem::take(&mut sent.name), input: sent.data.take() };
            let kind = Some(EventKind::EventRaised(raised));
            carried.push(HistoryEvent { event_id: -1, timestamp: Some(now), kind });
            false
        }
        _ => true,
    });
    if let Some(continuation) = continuation(actions) {
        carried.append(&mut continuation.carryover_events);
        continuation.carryover_events = carried;
    }
}

/// As in the engine, the first completion decides.
fn continuation(actions: &mut [Action]) -> Option<&mut CompleteOrchestration> {
    let first = actions.iter_mut().find_map(|action| match &mut action.kind {
        Some(ActionKind::CompleteOrchestration(completion)) => Some(completion),
        _ => None,
    });
    first.filter(|it| it.orchestration_status == OrchestrationStatus::ContinuedAsNew as i32)
}
