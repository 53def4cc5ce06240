//! Client calls that rerun a finished instance: restart and rewind.
//!
//! A restart under a new id is an ordinary start with the original parameters.

use engine::id::InstanceId;
use engine::partition::command::{Command, Restart, Rewind, StartOrchestration};
use engine::partition::effect::{Refusal, Reply};
use node::Doubt;
use outlast_proto::durable_task as proto;
use partition::messages::Unavailable;
use tonic::{Code, Status};

use super::call::Call;
use super::{check, status};

/// Restarts an instance: under the same id once it has finished, or under a new id at any time.
pub(super) async fn restart(
    call: Call,
    request: proto::RestartInstanceRequest,
) -> Result<proto::RestartInstanceResponse, Status> {
    let instance = call.instance(&request.instance_id)?;
    refuse_doubt(call.hub().await?.restart_doubt(&instance).await)?;
    let (target, command) = if request.restart_with_new_instance_id {
        copy(&call, &instance).await?
    } else {
        let command = Command::Restart(Restart {
            instance: instance.as_str().to_owned(),
            request: call.request_id(&instance)?,
            execution: call.fresh_id(),
            recursive: false,
            caller: String::new(),
        });
        (instance, command)
    };
    match call.submit(&target, command).await? {
        Reply::Started { instance, .. } => {
            Ok(proto::RestartInstanceResponse { instance_id: instance.as_str().to_owned() })
        }
        Reply::Refused(refusal) => Err(status::refusal(refusal, target.as_str())),
        other @ (Reply::Done | Reply::Unchanged | Reply::Purged { .. }) => Err(status::unexpected(&other)),
    }
}

/// The protocol has no field for consent, so the message names the command that has one.
fn refuse_doubt(checked: Result<Option<Doubt>, Unavailable>) -> Result<(), Status> {
    let Some(doubt) = checked.map_err(|error| status::unavailable(&error))? else { return Ok(()) };
    Err(status::coded(doubt.code(), Code::FailedPrecondition, format!("{doubt}. {}", doubt.code().next)))
}

/// Builds the start of a new instance with this one's name, version, input and tags.
async fn copy(call: &Call, instance: &InstanceId) -> Result<(InstanceId, Command), Status> {
    let hub = call.hub().await?;
    let found = hub.instance(instance, true).await.map_err(|error| status::unavailable(&error))?;
    let found = found.ok_or_else(|| status::refusal(Refusal::InstanceNotFound, instance.as_str()))?;
    let target = call.instance(&call.new_instance_id()?)?;
    let command = Command::StartOrchestration(StartOrchestration {
        instance: target.as_str().to_owned(),
        request: call.request_id(&target)?,
        execution: call.fresh_id(),
        ..crate::start_like(found)
    });
    Ok((target, command))
}

/// Retries the failed steps of a failed instance.
pub(super) async fn rewind(
    call: Call,
    request: proto::RewindInstanceRequest,
) -> Result<proto::RewindInstanceResponse, Status> {
    let instance = call.instance(&request.instance_id)?;
    let command = Command::Rewind(Rewind {
        instance: instance.as_str().to_owned(),
        request: call.request_id(&instance)?,
        reason: check::short_reason(request.reason)?,
        ..Rewind::default()
    });
    refuse_doubt(call.hub().await?.rewind_doubt(&instance).await)?;
    match call.submit(&instance, command).await? {
        Reply::Done | Reply::Unchanged => Ok(proto::RewindInstanceResponse {}),
        Reply::Refused(refusal) => Err(status::refusal(refusal, instance.as_str())),
        other @ (Reply::Started { .. } | Reply::Purged { .. }) => Err(status::unexpected(&other)),
    }
}
