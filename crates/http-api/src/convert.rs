//! Converts hubs, instances and history events to API types.
//!
//! Event types keep their protocol names, which the SDKs also use.

use std::collections::BTreeMap;

use api::{
    Failure, HistoryEvent, Hub, HubMode, HubOwner, HubState, HubWorkers, Instance, LockSummary, Status,
    WorkerState,
};
use engine::catalog::{HubView, Lease, Mode};
use engine::event::{EventKind, FailureDetails, HistoryEvent as Event, Value, ValueKind};
use engine::limits;
use engine::partition::StatusName;
use engine::partition::callers::Request;
use engine::partition::view::InstanceView;
use engine::time::{StoredTimestamp, Timestamp};
pub(super) use node::lists::status;
use node::reports::work_reports::WorkReport;
use operations::admin::convert::{survive, time};
use operations::admin::lease_views::ownership;
use operations::admin::placement;
use partition::dispatch::ItemStatus;
use runtime::observe::rfc3339;
use serde_json::value::RawValue;

use super::waiting::waiting_for;

pub(super) fn status_name(status: Status) -> StatusName {
    match status {
        Status::Pending => StatusName::Pending,
        Status::Running => StatusName::Running,
        Status::Suspended => StatusName::Suspended,
        Status::Completed => StatusName::Completed,
        Status::Failed => StatusName::Failed,
        Status::Terminated => StatusName::Terminated,
    }
}

/// Converts a hub. `instances` is set if it is open.
pub(super) fn hub(view: &HubView, instances: Option<BTreeMap<Status, u64>>) -> Hub {
    let state = if view.deleted.is_some() { HubState::Deleted } else { HubState::Active };
    Hub {
        warnings: Vec::new(),
        name: view.name.clone(),
        state,
        partitions: view.partitions,
        mode: match view.mode {
            Mode::Conservative => HubMode::Conservative,
            Mode::Speculative => HubMode::Speculative,
        },
        volatile: view.volatile,
        survive: survive(view.survive),
        replicas: view.replicas_target,
        replicas_min: view.replicas_min,
        placement: placement::from_policy(&view.placement),
        created_at: Some(time(view.created)),
        deleted_at: view.deleted.map(time),
        kept_until: view.retained_until().map(time),
        freezes: Vec::new(),
        backup: view.backup.is_enabled().then(|| view.backup.url.clone()),
        owner: None,
        workers: Vec::new(),
        instances,
        on_nondeterminism: api::OnNondeterminism::of(view.limits.holds),
        held: None,
        stuck: None,
        stuck_entities: None,
        locks: LockSummary::Unknown,
        as_of: None,
    }
}

/// The active, standby and recently rejected workers of a hub.
pub(super) fn workers(report: WorkReport, lease: &Lease) -> Vec<HubWorkers> {
    let connected = report.workers.into_iter().map(|((site, app), connected)| {
        let state = node::reports::workers::worker_state(lease, &site, &app);
        HubWorkers { site, app, connected, state }
    });
    let refused = report.refused.into_iter().map(|((site, app), _)| HubWorkers {
        site,
        app,
        connected: 0,
        state: WorkerState::Refused,
    });
    connected.chain(refused).collect()
}

pub(super) fn owner(lease: &Lease) -> HubOwner {
    HubOwner {
        site: lease.owner.clone(),
        app: lease.app.clone(),
        epoch: lease.epoch,
        since: time(lease.since.into()),
        moving_to: lease.moving.as_ref().map(|moving| moving.to.clone()),
        ownership: ownership(lease),
        unowned_since: lease.unowned_since.map(|since| time(since.into())),
    }
}

/// Converts an instance. `statuses` is the dispatch status of its work items.
pub(super) fn instance(view: InstanceView, partitions: u32, statuses: &[ItemStatus]) -> Instance {
    let waiting_for = waiting_for(&view, statuses);
    let partition = view.instance.partition(partitions).0;
    let json = |text: Option<String>| text.map(|text| stored_json(&text));
    Instance {
        id: view.instance.as_str().to_owned(),
        name: view.name,
        version: view.version,
        status: status(view.status),
        waiting_for,
        execution: view.execution,
        partition,
        created_at: time(view.created),
        updated_at: time(view.updated),
        completed_at: view.completed.map(time),
        scheduled_at: view.scheduled_start.map(time),
        input: json(view.input),
        output: json(view.output),
        custom_status: json(view.custom_status),
        failure: view.failure.map(failure),
        tags: view.tags,
        parent: view.parent.map(|parent| parent.instance),
        history_events: view.history_events,
        pending_events: Some(view.inbox).filter(|it| *it > 0),
        history_bytes: None,
        work_item: None,
        activities: None,
        as_of: None,
    }
}

/// Converts a failure with all its stored causes.
pub(super) fn failure(details: FailureDetails) -> Failure {
    let mut chain = Vec::new();
    let mut next = Some(details);
    while let Some(mut details) = next.filter(|_| chain.len() < limits::FAILURE_DEPTH_MAX) {
        next = details.inner_failure.take().map(|inner| *inner);
        chain.push(details);
    }
    let nest = |cause: Option<Failure>, details: FailureDetails| {
        Some(Failure {
            kind: details.error_type,
            message: details.error_message,
            stack_trace: details.stack_trace,
            cause: cause.map(Box::new),
            non_retriable: details.is_non_retriable,
            properties: details.properties.into_iter().map(|(name, value)| (name, plain(value))).collect(),
        })
    };
    let failure = chain.into_iter().rev().fold(None, nest);
    failure.expect("a chain begins with the failure itself")
}

/// Converts a value to JSON. The decoder has already limited its depth.
fn plain(value: Value) -> serde_json::Value {
    match value.kind {
        None | Some(ValueKind::Null(_)) => serde_json::Value::Null,
        Some(ValueKind::Bool(value)) => value.into(),
        Some(ValueKind::Text(value)) => value.into(),
        Some(ValueKind::Number(value)) => number(value),
        Some(ValueKind::Array(array)) => array.values.into_iter().map(plain).collect(),
        Some(ValueKind::Object(object)) => {
            object.fields.into_iter().map(|(name, value)| (name, plain(value))).collect()
        }
    }
}

/// The protocol has only doubles. Whole values are printed as integers.
#[expect(clippy::cast_possible_truncation, reason = "the range is checked first")]
fn number(value: f64) -> serde_json::Value {
    /// Doubles represent every integer up to here.
    const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;
    if value.fract() == 0.0 && value.abs() <= WHOLE_MAX { (value as i64).into() } else { value.into() }
}

/// Converts a stored event. An external event that arrived too late for a failed turn becomes `EventUnread`.
pub(super) fn recorded(number: u64, stored: &engine::partition::view::RecordedEvent) -> HistoryEvent {
    let shown = event(number, prost::Message::decode(stored.event.clone()).unwrap_or_default());
    let is_unread = !stored.visible && shown.kind == "EventRaised";
    if is_unread { HistoryEvent { kind: "EventUnread".to_owned(), ..shown } } else { shown }
}

/// The kind of the history event that names a caller.
pub(super) const REQUEST: &str = "Request";

pub(super) fn request(Request { at, caller, verb, name }: Request) -> api::EntityRequest {
    let name = if name.is_empty() { verb } else { format!("{verb} {name}") };
    api::EntityRequest { at: time(at.into()), caller, name }
}

/// Converts a history event. `number` is its position, starting at 1.
pub(super) fn event(number: u64, event: Event) -> HistoryEvent {
    if let Some(request) = Request::of(&event) {
        let api::EntityRequest { at, caller, name } = self::request(request);
        let (kind, name, caller) = (REQUEST.to_owned(), Some(name), Some(caller));
        return HistoryEvent { number, at, kind, name, caller, ..HistoryEvent::default() };
    }
    let task = (event.event_id >= 0).then_some(event.event_id);
    // Orchestrators derive IDs from the turn's nanoseconds, and entity responses refer to those IDs.
    let is_turn = matches!(event.kind, Some(EventKind::OrchestratorStarted(_)));
    let text =
        |at: Timestamp| if is_turn { rfc3339::format_exact(at.seconds(), at.nanos()) } else { time(at) };
    let at = event.timestamp.map(|at| text(at.into())).unwrap_or_default();
    let blank = |kind: &str| HistoryEvent {
        number,
        at: at.clone(),
        kind: kind.to_owned(),
        task,
        ..HistoryEvent::default()
    };
    match event.kind {
        Some(kind) => exposed_event(kind, blank),
        None => blank("Unknown"),
    }
}

fn json(text: Option<String>) -> Option<Box<RawValue>> {
    text.map(|text| stored_json(&text))
}

fn at(moment: Option<StoredTimestamp>) -> Option<String> {
    moment.map(|moment| time(moment.into()))
}

fn named(site: String) -> Option<String> {
    Some(site).filter(|site| !site.is_empty())
}

/// Includes everything an orchestrator can read about itself, so that the history can be replayed.
fn started(blank: HistoryEvent, event: engine::event::ExecutionStarted) -> HistoryEvent {
    let parent = event.parent_instance.and_then(|parent| parent.orchestration_instance);
    HistoryEvent {
        name: Some(event.name),
        value: json(event.input),
        version: event.version.filter(|version| !version.is_empty()),
        execution: event.orchestration_instance.as_ref().and_then(|started| started.execution_id.clone()),
        instance: event.orchestration_instance.map(|started| started.instance_id),
        parent: parent.map(|parent| parent.instance_id),
        tags: event.tags,
        ..blank
    }
}

/// Selects the fields to expose for each event type.
fn exposed_event(kind: EventKind, blank: impl Fn(&'static str) -> HistoryEvent) -> HistoryEvent {
    match kind {
        EventKind::ExecutionStarted(it) => started(blank("ExecutionStarted"), it),
        EventKind::ExecutionCompleted(it) => HistoryEvent {
            value: json(it.result),
            status: StatusName::from_wire(it.orchestration_status).map(status),
            failure: it.failure_details.map(failure),
            ..blank("ExecutionCompleted")
        },
        EventKind::ExecutionTerminated(it) => {
            HistoryEvent { value: json(it.input), ..blank("ExecutionTerminated") }
        }
        EventKind::TaskScheduled(it) => {
            HistoryEvent { name: Some(it.name), value: json(it.input), ..blank("TaskScheduled") }
        }
        EventKind::TaskCompleted(it) => {
            let ran = HistoryEvent { site: named(it.site), ..blank("TaskCompleted") };
            ended(ran, it.task_scheduled_id, it.result, None)
        }
        EventKind::TaskFailed(it) => {
            let ran = HistoryEvent { site: named(it.site), ..blank("TaskFailed") };
            ended(ran, it.task_scheduled_id, None, it.failure_details)
        }
        EventKind::SubOrchestrationInstanceCreated(it) => HistoryEvent {
            name: Some(it.name),
            value: json(it.input),
            instance: Some(it.instance_id),
            ..blank("SubOrchestrationInstanceCreated")
        },
        EventKind::SubOrchestrationInstanceCompleted(it) => {
            ended(blank("SubOrchestrationInstanceCompleted"), it.task_scheduled_id, it.result, None)
        }
        EventKind::SubOrchestrationInstanceFailed(it) => {
            ended(blank("SubOrchestrationInstanceFailed"), it.task_scheduled_id, None, it.failure_details)
        }
        EventKind::TimerCreated(it) => HistoryEvent { fire_at: at(it.fire_at), ..blank("TimerCreated") },
        EventKind::TimerFired(it) => {
            HistoryEvent { task: Some(it.timer_id), fire_at: at(it.fire_at), ..blank("TimerFired") }
        }
        EventKind::OrchestratorStarted(_) => blank("OrchestratorStarted"),
        EventKind::OrchestratorCompleted(_) => blank("OrchestratorCompleted"),
        EventKind::EventSent(it) => HistoryEvent {
            name: Some(it.name),
            value: json(it.input),
            instance: Some(it.instance_id),
            ..blank("EventSent")
        },
        EventKind::EventRaised(it) => {
            HistoryEvent { name: Some(it.name), value: json(it.input), ..blank("EventRaised") }
        }
        EventKind::ContinueAsNew(it) => HistoryEvent { value: json(it.input), ..blank("ContinueAsNew") },
        EventKind::ExecutionSuspended(it) => {
            HistoryEvent { value: json(it.input), ..blank("ExecutionSuspended") }
        }
        EventKind::ExecutionResumed(it) => {
            HistoryEvent { value: json(it.input), ..blank("ExecutionResumed") }
        }
        EventKind::ExecutionRewound(_) => blank("ExecutionRewound"),
        EventKind::Generic(it) => HistoryEvent { value: json(it.data), ..blank("Generic") },
        EventKind::HistoryState(_) => blank("HistoryState"),
        EventKind::EntityOperationSignaled(it) => signaled(blank("EntityOperationSignaled"), it),
        EventKind::EntityOperationCalled(it) => called(blank("EntityOperationCalled"), it),
        EventKind::EntityOperationCompleted(it) => answered(blank("EntityOperationCompleted"), it),
        EventKind::EntityOperationFailed(it) => refused(blank("EntityOperationFailed"), it),
        EventKind::EntityLockRequested(it) => locking(blank("EntityLockRequested"), it),
        EventKind::EntityLockGranted(it) => locked(blank("EntityLockGranted"), it),
        EventKind::EntityUnlockSent(it) => unlocked(blank("EntityUnlockSent"), it),
    }
}

fn ended(
    blank: HistoryEvent,
    task: i32,
    result: Option<String>,
    failed: Option<FailureDetails>,
) -> HistoryEvent {
    HistoryEvent { task: Some(task), value: json(result), failure: failed.map(failure), ..blank }
}

fn signaled(blank: HistoryEvent, event: engine::event::EntityOperationSignaled) -> HistoryEvent {
    HistoryEvent {
        request: Some(event.request_id),
        name: Some(event.operation),
        value: json(event.input),
        instance: event.target_instance_id,
        ..blank
    }
}

fn called(blank: HistoryEvent, event: engine::event::EntityOperationCalled) -> HistoryEvent {
    HistoryEvent {
        request: Some(event.request_id),
        name: Some(event.operation),
        value: json(event.input),
        instance: event.target_instance_id,
        ..blank
    }
}

fn answered(blank: HistoryEvent, event: engine::event::EntityOperationCompleted) -> HistoryEvent {
    HistoryEvent { request: Some(event.request_id), value: json(event.output), ..blank }
}

fn refused(blank: HistoryEvent, event: engine::event::EntityOperationFailed) -> HistoryEvent {
    HistoryEvent { request: Some(event.request_id), failure: event.failure_details.map(failure), ..blank }
}

fn locking(blank: HistoryEvent, event: engine::event::EntityLockRequested) -> HistoryEvent {
    HistoryEvent { request: Some(event.critical_section_id), entities: event.lock_set, ..blank }
}

fn locked(blank: HistoryEvent, event: engine::event::EntityLockGranted) -> HistoryEvent {
    HistoryEvent { request: Some(event.critical_section_id), ..blank }
}

fn unlocked(blank: HistoryEvent, event: engine::event::EntityUnlockSent) -> HistoryEvent {
    HistoryEvent { request: Some(event.critical_section_id), instance: event.target_instance_id, ..blank }
}

/// Returns stored JSON verbatim. Other text becomes a JSON string.
pub(super) fn stored_json(text: &str) -> Box<RawValue> {
    let as_string = |text: &str| {
        let quoted = serde_json::Value::from(text).to_string();
        RawValue::from_string(quoted).expect("a quoted string is JSON")
    };
    match serde_json::from_str::<&RawValue>(text) {
        Ok(value) => value.to_owned(),
        Err(_) => as_string(text),
    }
}

#[cfg(test)]
mod tests {
    use engine::event::{TaskCompleted, TimerFired};

    use super::*;

    #[test]
    fn a_failure_keeps_its_causes_in_order() {
        let mut outer = FailureDetails::new("Outer", "it failed".to_owned());
        outer.inner_failure = Some(Box::new(FailureDetails::new("Inner", "because".to_owned())));
        let shown = failure(outer);
        assert_eq!(
            (shown.kind.as_str(), shown.cause.map(|cause| cause.message)),
            ("Outer", Some("because".to_owned()))
        );
    }

    #[test]
    fn completion_event_includes_its_status() {
        let orchestration_status = StatusName::Terminated.wire();
        let end = engine::event::ExecutionCompleted { orchestration_status, ..Default::default() };
        let kind = Some(EventKind::ExecutionCompleted(end));
        assert_eq!(event(1, Event { event_id: -1, timestamp: None, kind }).status, Some(Status::Terminated));
    }

    #[test]
    fn result_event_includes_its_task_id() {
        let kind = EventKind::TaskCompleted(TaskCompleted {
            task_scheduled_id: 3,
            result: Some("[1]".to_owned()),
            site: "east".to_owned(),
        });
        let shown = event(7, Event { event_id: -1, timestamp: None, kind: Some(kind) });
        assert_eq!((shown.number, shown.kind.as_str(), shown.task), (7, "TaskCompleted", Some(3)));
        assert_eq!(shown.site.as_deref(), Some("east"));
        assert_eq!(shown.value.map(|value| value.get().to_owned()), Some("[1]".to_owned()));
        let kind = EventKind::TimerFired(TimerFired { fire_at: None, timer_id: 4 });
        assert_eq!(event(8, Event { event_id: -1, timestamp: None, kind: Some(kind) }).task, Some(4));
    }
}
