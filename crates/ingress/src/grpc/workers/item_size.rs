//! Determines the largest work item that a worker accepts, from its metadata or its SDK.

use partition::dispatch::{ITEM_BYTES_MAX, parse_item_bytes};
use runtime::observe::codes;
use tonic::Status;

use crate::grpc::origin::Origin;
use crate::grpc::status;

const METADATA: &str = "outlast-max-work-item";

/// `None` if the limit is unknown.
pub(super) fn limit_of(call: &Origin) -> Result<Option<u32>, Status> {
    if let Some(value) = call.metadata.get(METADATA) {
        let bytes = parse_item_bytes(METADATA, &String::from_utf8_lossy(value.as_bytes()));
        return bytes.map(Some).map_err(|why| status::invalid(&codes::METADATA_INVALID, why));
    }
    // The JavaScript SDK lifts gRPC's default limit.
    let is_javascript = call.agent().is_some_and(|agent| agent.starts_with("durabletask-js"));
    Ok(is_javascript.then_some(ITEM_BYTES_MAX))
}
