//! Encodes the three events of an activity step from borrowed parts, without building a `HistoryEvent`.
//!
//! Each function appends exactly the bytes of the derived encoding. The tests name every field, so a new one fails to
//! compile there.

use crate::event::{CodeVersion, ScheduleTask};
use crate::time::StoredTimestamp;
use crate::wire::{put_nested, put_optional, put_signed, put_string};

// Field numbers of `EventKind`.
const TASK_SCHEDULED: u32 = 6;
const TASK_COMPLETED: u32 = 7;
const ORCHESTRATOR_STARTED: u32 = 14;

/// An `event_id` of -1: the event confirms no action.
const NO_ACTION: [u8; 11] = [0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];

fn put_timestamp(out: &mut Vec<u8>, at: StoredTimestamp) {
    put_nested(out, 2, |out| {
        put_signed(out, 1, at.seconds);
        put_signed(out, 2, at.nanos.into());
    });
}

pub(crate) fn orchestrator_started(out: &mut Vec<u8>, at: StoredTimestamp, version: Option<&CodeVersion>) {
    out.extend_from_slice(&NO_ACTION);
    put_timestamp(out, at);
    put_nested(out, ORCHESTRATOR_STARTED, |out| put_optional(out, 1, version));
}

pub(crate) fn task_scheduled(out: &mut Vec<u8>, at: StoredTimestamp, id: i32, action: &ScheduleTask) {
    put_signed(out, 1, id.into());
    put_timestamp(out, at);
    put_nested(out, TASK_SCHEDULED, |out| {
        put_string(out, 1, &action.name);
        put_optional(out, 2, action.version.as_ref());
        put_optional(out, 3, action.input.as_ref());
        put_optional(out, 4, action.parent_trace_context.as_ref());
        for (key, value) in &action.tags {
            put_nested(out, 5, |out| {
                put_string(out, 1, key);
                put_string(out, 2, value);
            });
        }
    });
}

pub(crate) fn task_completed(
    out: &mut Vec<u8>,
    at: StoredTimestamp,
    task: i32,
    result: Option<&String>,
    site: &str,
) {
    out.extend_from_slice(&NO_ACTION);
    put_timestamp(out, at);
    put_nested(out, TASK_COMPLETED, |out| {
        put_signed(out, 1, task.into());
        put_optional(out, 2, result);
        put_string(out, 5000, site);
    });
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::event::{
        EventKind, HistoryEvent, OrchestratorStarted, TaskCompleted, TaskScheduled, TraceContext,
    };

    fn for_each_case(check: impl Fn(StoredTimestamp, i32, Option<String>)) {
        for (seconds, nanos) in [(0, 0), (1_800_000_000, 999_999_999), (-1, -1)] {
            for id in [0, 1, -1, i32::MAX] {
                for length in [None, Some(0), Some(5), Some(124), Some(20_000)] {
                    check(StoredTimestamp { seconds, nanos }, id, length.map(|length| "x".repeat(length)));
                }
            }
        }
    }

    fn derived(event_id: i32, at: StoredTimestamp, kind: EventKind) -> Vec<u8> {
        HistoryEvent { event_id, timestamp: Some(at), kind: Some(kind) }.encode_to_vec()
    }

    #[test]
    fn orchestrator_started_matches_the_derived_encoding() {
        for_each_case(|at, _, text| {
            let version = text.map(|text| Box::new(CodeVersion { patches: vec![text], name: None }));
            let mut out = Vec::new();
            orchestrator_started(&mut out, at, version.as_deref());
            assert_eq!(out, derived(-1, at, EventKind::OrchestratorStarted(OrchestratorStarted { version })));
        });
    }

    #[test]
    fn task_scheduled_matches_the_derived_encoding() {
        for_each_case(|at, id, text| {
            let tags = |text: &String| [(text.clone(), String::new()), ("k".to_owned(), text.clone())];
            let trace = |trace_parent| TraceContext { trace_parent, ..TraceContext::default() };
            let action = ScheduleTask {
                name: text.clone().unwrap_or_default(),
                version: text.as_deref().map(str::to_uppercase),
                tags: text.iter().flat_map(tags).collect(),
                parent_trace_context: text.clone().map(trace),
                input: text,
            };
            let mut out = Vec::new();
            task_scheduled(&mut out, at, id, &action);
            let ScheduleTask { name, version, input, tags, parent_trace_context } = action;
            let event = TaskScheduled { name, version, input, parent_trace_context, tags };
            assert_eq!(out, derived(id, at, EventKind::TaskScheduled(event)));
        });
    }

    #[test]
    fn task_completed_matches_the_derived_encoding() {
        for_each_case(|at, task_scheduled_id, result| {
            let site = result.as_deref().unwrap_or("west").to_uppercase();
            let mut out = Vec::new();
            task_completed(&mut out, at, task_scheduled_id, result.as_ref(), &site);
            let event = TaskCompleted { task_scheduled_id, result, site };
            assert_eq!(out, derived(-1, at, EventKind::TaskCompleted(event)));
        });
    }
}
