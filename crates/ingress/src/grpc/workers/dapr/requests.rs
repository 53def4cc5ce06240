//! Translates Dapr's requests, and rejects those for another app.

use outlast_proto::durable_task as proto;
use prost::Message as _;
use runtime::observe::codes;
use tonic::{Code, Status};

use super::{DAPR_CAPABILITY, check_router, content_of, delimited, fields, turns};
use crate::grpc::rpc::Rpc;
use crate::grpc::status;

/// The number of the `router` field in each request that has one.
const ROUTERS: [(Rpc, u32); 9] = [
    (Rpc::StartInstance, 11),
    (Rpc::GetInstance, 3),
    (Rpc::WaitForInstanceStart, 3),
    (Rpc::WaitForInstanceCompletion, 3),
    (Rpc::RaiseEvent, 4),
    (Rpc::TerminateInstance, 4),
    (Rpc::SuspendInstance, 3),
    (Rpc::ResumeInstance, 3),
    (Rpc::PurgeInstances, 5),
];
const WORKER_CAPABILITIES: u32 = 4;
const START_REUSE_POLICY: u32 = 6;
const START_ENFORCE_UNIQUE: u32 = 10;
const PURGE_FORCE: u32 = 4;
const PURGE_ROUTER: u32 = 5;

/// The request in the Durable Task protocol, or `None` if it needs no translation.
pub(in crate::grpc) fn translate(message: &[u8], rpc: Rpc) -> Result<Option<Vec<u8>>, Status> {
    if rpc == Rpc::CompleteOrchestratorTask {
        return Ok(turns::translate(message));
    }
    if rpc == Rpc::GetWorkItems && content_of(message, WORKER_CAPABILITIES).is_some() {
        let marker = proto::GetWorkItemsRequest { capabilities: vec![DAPR_CAPABILITY], ..Default::default() };
        return Ok(Some([message, marker.encode_to_vec().as_slice()].concat()));
    }
    let Some((_, number)) = ROUTERS.into_iter().find(|(of, _)| *of == rpc) else { return Ok(None) };
    // Clients set no source app. This excludes a trace context that a later protocol might put here.
    if let Some(router) = content_of(message, number).filter(|router| content_of(router, 1).is_none()) {
        check_router(router)
            .map_err(|detail| status::coded(&codes::DAPR_UNSUPPORTED, Code::Unimplemented, detail))?;
    }
    if fields(message).all(|field| replacement(field, rpc).is_none()) {
        return Ok(None);
    }
    Ok(Some(
        fields(message)
            .flat_map(|field| replacement(field, rpc).unwrap_or_else(|| field.encoded.to_vec()))
            .collect(),
    ))
}

/// Replaces a field whose number has another wire type in the Durable Task protocol.
fn replacement(field: super::Field<'_>, rpc: Rpc) -> Option<Vec<u8>> {
    match (rpc, field.number, field.content) {
        // An empty policy replaces no instance.
        (Rpc::StartInstance, START_ENFORCE_UNIQUE, None) if field.is_nonzero() => {
            Some(delimited(START_REUSE_POLICY, &[]))
        }
        (Rpc::StartInstance, START_ENFORCE_UNIQUE, None)
        | (Rpc::PurgeInstances, PURGE_FORCE, None)
        | (Rpc::PurgeInstances, PURGE_ROUTER, Some(_)) => Some(Vec::new()),
        _ => None,
    }
}
