//! The client calls that only Dapr has: `ListInstanceIDs` and `GetInstanceHistory`.

use std::sync::Arc;

use bytes::Bytes;
use engine::event::kind_in;
use engine::id::InstanceId;
use engine::partition::effect::Refusal;
use node::Hub;
use outlast_proto::durable_task as proto;
use runtime::observe::codes;
use tonic::{Code, Status};

use crate::grpc::call::Call;
use crate::grpc::{query, status};

const PAGE_EVENTS: usize = 2_048;
/// The call has no paging.
const HISTORY_BYTES_MAX: usize = 32 << 20;
/// Later kinds of event, for entities and rewinds, are unknown to Dapr or mean something else there.
const LAST_SHARED_EVENT: u32 = 22;

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::grpc) struct ListRequest {
    #[prost(string, optional, tag = "1")]
    continuation_token: Option<String>,
    #[prost(uint32, tag = "2")]
    page_size: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::grpc) struct ListResponse {
    #[prost(string, repeated, tag = "1")]
    instance_ids: Vec<String>,
    #[prost(string, optional, tag = "2")]
    continuation_token: Option<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::grpc) struct HistoryResponse {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    events: Vec<Bytes>,
}

/// Lists the ids of all instances, finished or not.
pub(in crate::grpc) async fn list(call: Arc<Call>, request: ListRequest) -> Result<ListResponse, Status> {
    let query = Some(proto::InstanceQuery {
        max_instance_count: i32::try_from(request.page_size).unwrap_or(i32::MAX),
        continuation_token: request.continuation_token,
        ..proto::InstanceQuery::default()
    });
    let page = query::query(call, proto::QueryInstancesRequest { query }).await?;
    let instance_ids = page.orchestration_state.into_iter().map(|state| state.instance_id).collect();
    Ok(ListResponse { instance_ids, continuation_token: page.continuation_token })
}

/// Returns the history of the current execution.
pub(in crate::grpc) async fn history(
    call: Arc<Call>,
    request: proto::GetInstanceRequest,
) -> Result<HistoryResponse, Status> {
    let instance = call.instance(&request.instance_id)?;
    let hub = call.hub().await?;
    query::in_bulk(&hub, read_history(&hub, &instance)).await
}

async fn read_history(hub: &Hub, instance: &InstanceId) -> Result<HistoryResponse, Status> {
    let (mut events, mut bytes, mut execution, mut next) = (Vec::new(), 0, None, Some(0));
    while let Some(after) = next {
        let page =
            hub.history(instance, after, PAGE_EVENTS).await.map_err(|error| status::unavailable(&error))?;
        let page = page.ok_or_else(|| status::refusal(Refusal::InstanceNotFound, instance.as_str()))?;
        if *execution.get_or_insert_with(|| page.execution.clone()) != page.execution {
            let detail = "the instance started a new execution while its history was read; try again";
            return Err(status::coded(&codes::UNAVAILABLE, Code::Unavailable, detail));
        }
        bytes += page.events.iter().map(|recorded| recorded.event.len()).sum::<usize>();
        if bytes > HISTORY_BYTES_MAX {
            let detail =
                format!("the history exceeds {HISTORY_BYTES_MAX} bytes; use `outlast instance history`");
            return Err(status::coded(&codes::PAYLOAD_TOO_LARGE, Code::OutOfRange, detail));
        }
        let stored = page.events.into_iter().map(|recorded| recorded.event);
        events
            .extend(stored.filter(|event| kind_in(event).is_some_and(|(kind, _)| kind <= LAST_SHARED_EVENT)));
        next = page.next;
    }
    Ok(HistoryResponse { events })
}
