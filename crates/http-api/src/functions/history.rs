//! Converts a history to the Durable Functions format.
//!
//! A result replaces its scheduling event, and turn markers are omitted. The format has no paging, so its
//! size is limited.

use std::collections::HashMap;

use api::{HistoryEvent, Instance, Status};
use engine::id::InstanceId;
use runtime::observe::codes;
use serde::Serialize;
use serde_json::value::RawValue;

use super::Refused;
use super::payload::{quoted, runtime_status};
use crate::App;
use crate::convert::stored_json;
use crate::problem::Problem;
use crate::routes::instances::not_found;

/// Maximum number of events in a response.
pub(super) const EVENTS_MAX: usize = 10_000;
/// Maximum size of results and reasons, enough for three of the largest payloads.
pub(super) const BYTES_MAX: usize = 32 << 20;
const PAGE: usize = 1_000;

/// A history event.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub(crate) struct HistoryItem {
    event_type: String,
    #[serde(skip)]
    task: Option<i32>,
    /// Name of the activity or orchestration that started or finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    function_name: Option<String>,
    /// Name of the external event or pending task.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// The input as a string of JSON, unless `showInput` is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    input: Option<String>,
    timestamp: String,
    /// When the finished task was scheduled.
    #[serde(skip_serializing_if = "Option::is_none")]
    scheduled_time: Option<String>,
    /// When a timer is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    fire_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    orchestration_status: Option<&'static str>,
    /// The result, if `showHistoryOutput` is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<serde_json::Value>))]
    result: Option<Box<RawValue>>,
    /// The failure message, or the reason for suspending or resuming.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    details: Option<String>,
}

impl HistoryItem {
    fn text_bytes(&self) -> usize {
        let texts =
            [self.result.as_deref().map(RawValue::get), self.reason.as_deref(), self.details.as_deref()];
        texts.into_iter().flatten().map(str::len).sum()
    }
}

/// Reads the history as of `found`. Returns `None` if a new execution has started since.
///
/// Inputs are shown by default, so those beyond `input_bytes_left` are omitted instead of failing the request.
pub(super) async fn read(
    app: &App,
    (hub, id): (&str, &InstanceId),
    found: &Instance,
    results: bool,
    mut input_bytes_left: usize,
) -> Result<Option<Vec<HistoryItem>>, Refused> {
    let count = usize::try_from(found.history_events).unwrap_or(usize::MAX);
    let (mut events, mut bytes, mut after) = (Vec::new(), 0, None);
    loop {
        let page = app.api.history(hub.to_owned(), id.clone(), after, PAGE).await?;
        let page = page.ok_or_else(|| not_found(id))?;
        if page.execution != found.execution {
            return Ok(None);
        }
        let items = page.events.into_iter().take(count - events.len()).map(|event| {
            let input = input_of(&event).filter(|input| input.len() <= input_bytes_left).map(str::to_owned);
            input_bytes_left -= input.as_ref().map_or(0, String::len);
            HistoryItem { input, ..plain(event, results) }
        });
        events.extend(items.inspect(|item| bytes += item.text_bytes()));
        if events.len() > EVENTS_MAX {
            return Err(too_large(&format!("{EVENTS_MAX} events")));
        }
        if bytes > BYTES_MAX {
            return Err(too_large(&format!("{BYTES_MAX} bytes of results and reasons")));
        }
        match page.next {
            Some(next) if events.len() < count => after = Some(next),
            Some(_) | None => return Ok(Some(exposed_events(events, found.status))),
        }
    }
}

fn too_large(limit: &str) -> Refused {
    let detail = format!("the history has more than {limit}; read it in pages under /api/v1/hubs");
    Problem::new(&codes::PAYLOAD_TOO_LARGE, detail).into()
}

/// Index of each pending task, by scheduling event type and task ID.
type Tasks = HashMap<(String, Option<i32>), usize>;

fn exposed_events(events: Vec<HistoryItem>, status: Status) -> Vec<HistoryItem> {
    let mut items: Vec<Option<HistoryItem>> = Vec::with_capacity(events.len());
    let mut open = Tasks::new();
    for mut item in events {
        let (kind, task) = (item.event_type.clone(), item.task);
        match kind.as_str() {
            "OrchestratorStarted" | "OrchestratorCompleted" | "EventUnread" | crate::convert::REQUEST => {
                continue;
            }
            "TaskScheduled" | "SubOrchestrationInstanceCreated" => {
                open.insert((kind, task), items.len());
            }
            "TaskCompleted" | "TaskFailed" => {
                join(&mut item, &mut items, open.remove(&("TaskScheduled".to_owned(), task)));
            }
            "SubOrchestrationInstanceCompleted" | "SubOrchestrationInstanceFailed" => {
                join(
                    &mut item,
                    &mut items,
                    open.remove(&("SubOrchestrationInstanceCreated".to_owned(), task)),
                );
            }
            "ExecutionCompleted" => item.orchestration_status = Some(runtime_status(status)),
            "ExecutionStarted" => item.function_name = item.name.take(),
            _ => {}
        }
        items.push(Some(item));
    }
    items.into_iter().flatten().collect()
}

/// Merges a scheduling event into its result.
fn join(item: &mut HistoryItem, items: &mut [Option<HistoryItem>], scheduled: Option<usize>) {
    let scheduled = scheduled.and_then(|at| items.get_mut(at)?.take());
    if let Some(scheduled) = scheduled {
        item.function_name = scheduled.name;
        item.input = scheduled.input;
        item.scheduled_time = Some(scheduled.timestamp);
    }
}

fn input_of(event: &HistoryEvent) -> Option<&str> {
    let kinds = [
        "ExecutionStarted",
        "ExecutionTerminated",
        "TaskScheduled",
        "SubOrchestrationInstanceCreated",
        "EventRaised",
        "EventSent",
    ];
    event.value.as_deref().map(RawValue::get).filter(|_| kinds.contains(&event.kind.as_str()))
}

fn plain(event: HistoryEvent, results: bool) -> HistoryItem {
    let outcome = matches!(
        event.kind.as_str(),
        "TaskCompleted" | "SubOrchestrationInstanceCompleted" | "ExecutionCompleted"
    );
    let has_reason = matches!(event.kind.as_str(), "ExecutionSuspended" | "ExecutionResumed");
    let (reason, details) = match event.failure {
        Some(failure) => (Some(failure.message), failure.stack_trace),
        None if has_reason => (event.value.as_deref().map(words), None),
        None => (None, None),
    };
    let failed = reason.as_deref().map(|message| stored_json(&quoted(message)));
    HistoryItem {
        event_type: event.kind,
        task: event.task,
        name: event.name,
        timestamp: event.at,
        fire_at: event.fire_at,
        result: if results && outcome { event.value.or(failed) } else { None },
        reason,
        details,
        ..HistoryItem::default()
    }
}

/// Recovers a reason's text. A reason such as `4711` is valid JSON but not a JSON string.
fn words(reason: &RawValue) -> String {
    serde_json::from_str(reason.get()).unwrap_or_else(|_| reason.get().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_that_looks_like_json_is_preserved() {
        for reason in ["ticket 4711", "4711", "true"] {
            let value = Some(stored_json(reason));
            let event =
                HistoryEvent { kind: "ExecutionSuspended".to_owned(), value, ..HistoryEvent::default() };
            assert_eq!(plain(event, false).reason.as_deref(), Some(reason));
        }
    }
}
