//! `outlast.v1.Requests`: entity calls, and events that start their instance.

use std::sync::Arc;
use std::time::Duration;

use engine::partition::command::{Command, OperationResult, RaiseEvent, SignalEntity};
use engine::partition::effect::Reply;
use node::Hub;
use outlast_proto::{durable_task as proto, worker as outlast};
use proto::operation_result::ResultType;
use runtime::observe::codes;
use tonic::{Code, Status};

use super::call::Call;
use super::serve::{Phase, Shared};
use super::{check, convert, entities, instances, status};
use crate::call_id;

/// How often a waiting call checks that its hub still exists.
const HUB_CHECK_INTERVAL: Duration = Duration::from_secs(30);

async fn supporting_hub(call: &Call) -> Result<Arc<Hub>, Status> {
    let hub = call.hub().await?;
    let supported = hub.check_replies_supported();
    supported.map(|()| hub).map_err(|why| status::coded(&codes::NODES_OLDER, Code::FailedPrecondition, why))
}

pub(super) async fn call_entity(
    call: Call,
    request: proto::SignalEntityRequest,
) -> Result<proto::OperationResult, Status> {
    if request.scheduled_time.is_some() {
        return Err(status::invalid(&codes::PARAMETER_INVALID, "a call cannot be scheduled; send a signal"));
    }
    let (entity, signal) = entities::signal_command(&call, request)?;
    let id = call_id(&entity, &call.idempotency_key()?.map_or_else(|| call.fresh_id(), str::to_owned));
    let command = Command::SignalEntity(SignalEntity { request: Some(id.clone()), is_call: true, ..signal });
    let hub = supporting_hub(&call).await?;
    if let Reply::Refused(refusal) = call.submit(entity.as_instance(), command).await? {
        return Err(status::refusal(refusal, entity.as_str()));
    }
    loop {
        let found = tokio::select! {
            biased;
            status = call.until_over() => return Err(status),
            found = hub.call_result(&entity, &id, tokio::time::sleep(HUB_CHECK_INTERVAL)) => found,
            () = call.shared.reached(Phase::Stopped) => return Err(status::in_part(Shared::stopping())),
        };
        if let Some(result) = found.map_err(|error| status::in_part(status::unavailable(&error)))? {
            return Ok(wire_result(result));
        }
        call.shared.node.hubs().check_open(&hub).await.map_err(|error| status::hub(&error))?;
    }
}

fn wire_result(OperationResult { output, failure }: OperationResult) -> proto::OperationResult {
    let result = match failure.map(|it| convert::failure(&it)) {
        None => ResultType::Success(proto::OperationResultSuccess { result: output, ..Default::default() }),
        failure_details => {
            ResultType::Failure(proto::OperationResultFailure { failure_details, ..Default::default() })
        }
    };
    proto::OperationResult { result_type: Some(result) }
}

pub(super) async fn raise_or_start(
    call: Call,
    request: outlast::RaiseOrStartRequest,
) -> Result<outlast::RaiseOrStartResponse, Status> {
    let start = request.start.filter(|it| !it.instance_id.is_empty());
    let start = start.ok_or_else(|| status::invalid(&codes::ID_INVALID, "the start needs an instance id"))?;
    let (instance, mut start) = instances::start_command(&call, start)?;
    let command = Command::RaiseEvent(RaiseEvent {
        instance: instance.as_str().to_owned(),
        request: start.request.take(),
        name: check::name("the name of an event", request.name)?,
        input: check::value("the event's data", request.input)?,
        or_start: Some(Box::new(start)),
        caller: String::new(),
    });
    supporting_hub(&call).await?;
    match call.submit(&instance, command).await? {
        Reply::Started { .. } => Ok(outlast::RaiseOrStartResponse { started: true }),
        Reply::Done => Ok(outlast::RaiseOrStartResponse { started: false }),
        Reply::Unchanged => {
            let message = format!("instance {:?} has ended, so the event was dropped", instance.as_str());
            Err(status::coded(&codes::EVENT_DROPPED, Code::FailedPrecondition, message))
        }
        Reply::Refused(refusal) => Err(status::refusal(refusal, instance.as_str())),
        other @ Reply::Purged { .. } => Err(status::unexpected(&other)),
    }
}
