//! Converts entity batches to the older `entityRequest` form, the only one with per-operation trace contexts.
//!
//! A worker opts in with the stream metadata `outlast-entity-request: v1`. Leaders produce only the newer
//! form, with a signal's context in an extension field, and the worker's node converts it. Responses are the
//! same for both.

use bytes::Bytes;
use engine::event::{EventKind, HistoryEvent};
use outlast_proto::durable_task as proto;
use prost::Message;
use runtime::observe::codes;
use tonic::Status;

use crate::grpc::call::Call;
use crate::grpc::{convert, status};

/// The key of `entityRequestV2`, with which a batch's item begins.
const BATCH_KEY: u8 = 0x2a;

/// The fields of a `WorkItem` needed for the conversion.
#[derive(Clone, PartialEq, Message)]
struct Item {
    #[prost(message, optional, tag = "5")]
    batch: Option<Batch>,
    #[prost(string, tag = "10")]
    completion_token: String,
}

/// The fields of an `EntityRequest` needed for the conversion.
#[derive(Clone, PartialEq, Message)]
struct Batch {
    #[prost(string, tag = "1")]
    entity: String,
    #[prost(message, optional, tag = "3")]
    state: Option<String>,
    #[prost(message, repeated, tag = "4")]
    operations: Vec<HistoryEvent>,
}

/// Whether a worker asks for this form.
pub(super) fn is_asked_for(call: &Call) -> Result<bool, Status> {
    match call.metadata.get("outlast-entity-request") {
        None => Ok(false),
        Some(value) if value == "v1" => Ok(true),
        Some(_) => {
            let message = "\"outlast-entity-request\" must be `v1` or omitted";
            Err(status::invalid(&codes::METADATA_INVALID, message))
        }
    }
}

/// Converts an encoded `WorkItem` to the older form, which is never larger.
pub(super) fn work_item(item: Bytes) -> Bytes {
    if item.first() != Some(&BATCH_KEY) {
        return item;
    }
    let Ok(Item { batch: Some(batch), completion_token }) = Item::decode(item.clone()) else { return item };
    let request = proto::work_item::Request::EntityRequest(proto::EntityBatchRequest {
        instance_id: batch.entity,
        entity_state: batch.state,
        operations: batch.operations.into_iter().map(operation).collect(),
        ..proto::EntityBatchRequest::default()
    });
    proto::WorkItem { request: Some(request), completion_token }.encode_to_vec().into()
}

/// Every event yields one operation, because results are matched by position.
fn operation(event: HistoryEvent) -> proto::OperationRequest {
    let (request_id, operation, input, trace) =
        if let Some(EventKind::EntityOperationSignaled(it)) = event.kind {
            (it.request_id, it.operation, it.input, it.trace)
        } else if let Some(EventKind::EntityOperationCalled(it)) = event.kind {
            (it.request_id, it.operation, it.input, None)
        } else {
            return proto::OperationRequest::default();
        };
    let trace_context = trace.map(|trace| convert::wire_trace(*trace));
    proto::OperationRequest { operation, request_id, input, trace_context }
}
