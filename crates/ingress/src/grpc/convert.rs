//! Conversions between engine and wire types.
//!
//! Both use the same field numbers, so the rare nested messages are converted by re-encoding.

use engine::event::{FailureDetails, TraceContext};
use engine::partition::StatusName;
use engine::partition::view::InstanceView;
use engine::time::Timestamp;
use outlast_proto::durable_task as proto;
use prost::Message;

/// Converts a received trace context, if it can be stored.
#[expect(deprecated, reason = "the old form of the span's id is passed through too")]
pub(super) fn trace(trace: proto::TraceContext) -> Option<TraceContext> {
    let trace = TraceContext {
        trace_parent: trace.trace_parent,
        span_id: trace.span_id,
        trace_state: trace.trace_state,
    };
    trace.is_sound().then_some(trace)
}

/// A trace context for the wire.
#[expect(deprecated, reason = "the old form of the span's id is passed through too")]
pub(super) fn wire_trace(trace: TraceContext) -> proto::TraceContext {
    let TraceContext { trace_parent, span_id, trace_state } = trace;
    proto::TraceContext { trace_parent, span_id, trace_state }
}

/// A time for the wire.
pub(super) fn time(time: Timestamp) -> prost_types::Timestamp {
    prost_types::Timestamp { seconds: time.seconds(), nanos: time.nanos() }
}

/// Parses a status filter. `None` if it lists only statuses that no instance can have.
pub(super) fn statuses(numbers: &[i32]) -> Option<Vec<StatusName>> {
    let statuses: Vec<StatusName> =
        numbers.iter().filter_map(|number| StatusName::from_wire(*number)).collect();
    (numbers.is_empty() || !statuses.is_empty()).then_some(statuses)
}

/// A failure for the wire.
pub(super) fn failure(failure: &FailureDetails) -> proto::TaskFailureDetails {
    let bytes = failure.encode_to_vec();
    proto::TaskFailureDetails::decode(bytes.as_slice()).expect("both sides have the same field numbers")
}

/// An instance's state for a client. Values are included only if they were requested.
pub(super) fn state(view: InstanceView) -> proto::OrchestrationState {
    let failure_details = view.failure.as_ref().map(failure);
    proto::OrchestrationState {
        instance_id: view.instance.as_str().to_owned(),
        name: view.name,
        version: view.version,
        orchestration_status: view.status.wire(),
        scheduled_start_timestamp: view.scheduled_start.map(time),
        created_timestamp: Some(time(view.created)),
        last_updated_timestamp: Some(time(view.updated)),
        input: view.input,
        output: view.output,
        custom_status: view.custom_status,
        failure_details,
        execution_id: Some(view.execution),
        completed_timestamp: view.completed.map(time),
        parent_instance_id: view.parent.map(|parent| parent.instance),
        tags: view.tags.into_iter().collect(),
    }
}
