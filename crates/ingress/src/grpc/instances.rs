//! Client calls for one instance: start, get, wait, raise event, suspend, resume and terminate.
//!
//! Handlers validate the request and map the engine's reply to the status codes that SDKs expect.

use std::sync::Arc;
use std::time::Duration;

use engine::id::InstanceId;
use engine::partition::StatusName;
use engine::partition::command::{
    Command, ForceTerminate, RaiseEvent, Resume, ResumeEntity, ReusePolicy, StartOrchestration, Suspend,
    Terminate,
};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::view::InstanceView;
use outlast_proto::durable_task as proto;
use partition::messages::Unavailable;
use partition::watch::Until;
use peers::bulk;
use proto::OrchestrationStatus as Status;
use runtime::config::IdReusePolicy;
use runtime::observe::codes;
use tonic::Status as Failure;

use super::call::Call;
use super::query::in_bulk;
use super::serve::{Phase, Shared};
use super::{check, convert, status};

/// Instances in one batch.
pub(super) const BATCH_MAX: usize = 500;

/// A wait retries a failed read of its instance after this long.
const READ_AGAIN: Duration = Duration::from_secs(1);
/// Reuse policy action of 2023 clients: reject the start, whatever the existing instance's status.
const REFUSE: i32 = 0;
/// Ignore the start if the existing instance has one of the policy's statuses.
const LEAVE: i32 = 1;
/// Replace such an instance, even if it is running.
const REPLACE: i32 = 2;

/// Creates an instance.
pub(super) async fn start(
    call: Call,
    mut request: proto::CreateInstanceRequest,
) -> Result<proto::CreateInstanceResponse, Failure> {
    let left = request.orchestration_id_reuse_policy.take_if(|policy| policy.action == LEAVE);
    let has_policy = left.is_some() || request.orchestration_id_reuse_policy.is_some();
    let (instance, mut start) = start_command(&call, request)?;
    let hub = call.hub().await?;
    if !has_policy {
        start.reuse = default_reuse_policy(hub.id_reuse_policy(call.shared.node.config()));
    }
    let reply = hub.submit(&instance, call.principal.sign(Command::StartOrchestration(start))).await;
    match reply.map_err(|error| status::unavailable(&error))? {
        // Starts are deduplicated by execution id, and the caller has also used this one for another instance.
        Reply::Started { instance: other, .. } if other != instance => {
            Err(status::unavailable(&Unavailable::Unknown))
        }
        Reply::Started { .. } | Reply::Done | Reply::Unchanged => {
            Ok(proto::CreateInstanceResponse { instance_id: instance.as_str().to_owned() })
        }
        Reply::Refused(Refusal::InstanceExists) if is_left(&call, &instance, left).await? => {
            Ok(proto::CreateInstanceResponse { instance_id: instance.as_str().to_owned() })
        }
        Reply::Refused(refusal) => Err(status::refusal(refusal, instance.as_str())),
        other @ Reply::Purged { .. } => Err(status::unexpected(&other)),
    }
}

/// Validates a start.
pub(super) fn start_command(
    call: &Call,
    request: proto::CreateInstanceRequest,
) -> Result<(InstanceId, StartOrchestration), Failure> {
    let instance = match request.instance_id.as_str() {
        "" => call.instance(&call.new_instance_id()?)?,
        given => call.instance(check::root_id(given)?.as_str())?,
    };
    let execution = match request.execution_id {
        Some(given) if !given.is_empty() => check::name("an execution id", given)?,
        Some(_) | None => call.fresh_id(),
    };
    let start = StartOrchestration {
        instance: instance.as_str().to_owned(),
        request: call.request_id(&instance)?,
        execution,
        name: check::name("the name of an orchestration", request.name)?,
        version: check::version(request.version)?,
        input: check::value("the input", request.input)?,
        tags: check::tags(request.tags)?,
        scheduled_start: check::scheduled_start(request.scheduled_start_timestamp),
        reuse: match request.orchestration_id_reuse_policy {
            // This encodes like the newer policy, which would replace instances with the listed statuses.
            Some(policy) if policy.action == REFUSE && call.may_be_early_go() => None,
            Some(policy) => Some(reuse_policy(policy)?),
            None => None,
        },
        trace: request.parent_trace_context.and_then(convert::trace),
        caller: String::new(),
    };
    Ok((instance, start))
}

/// Whether the caller's policy accepts the existing instance.
async fn is_left(
    call: &Call,
    instance: &InstanceId,
    policy: Option<proto::OrchestrationIdReusePolicy>,
) -> Result<bool, Failure> {
    let Some(policy) = policy else { return Ok(false) };
    let found = call.hub().await?.instance(instance, false).await;
    let found = found.map_err(|error| status::unavailable(&error))?;
    Ok(found.is_some_and(|view| policy.replaceable_status.contains(&view.status.wire())))
}

/// A policy that replaces running instances must also allow terminating them.
fn reuse_policy(policy: proto::OrchestrationIdReusePolicy) -> Result<ReusePolicy, Failure> {
    let mut running = Vec::new();
    for number in &policy.replaceable_status {
        match Status::try_from(*number) {
            Ok(Status::Completed | Status::Failed | Status::Terminated | Status::Canceled) => {}
            Ok(status @ (Status::Running | Status::Pending | Status::Suspended)) => running.push(status),
            Ok(Status::ContinuedAsNew) | Err(_) => {
                let message =
                    format!("Invalid reusable statuses: {number} is not a status an instance can be in");
                return Err(status::invalid(&codes::METADATA_INVALID, message));
            }
        }
    }
    if !running.is_empty()
        && policy.action != REPLACE
        && !policy.replaceable_status.contains(&(Status::Terminated as i32))
    {
        let message = format!(
            "Invalid reusable statuses: {running:?} can be replaced only where Terminated can be too, \
             because a running instance is terminated first"
        );
        return Err(status::invalid(&codes::METADATA_INVALID, message));
    }
    Ok(ReusePolicy { replaceable: policy.replaceable_status })
}

/// The default for a start without a reuse policy.
fn default_reuse_policy(setting: IdReusePolicy) -> Option<ReusePolicy> {
    let finished = [Status::Completed, Status::Failed, Status::Canceled, Status::Terminated];
    match setting {
        IdReusePolicy::Reject => None,
        IdReusePolicy::ReplaceFinished => {
            Some(ReusePolicy { replaceable: finished.map(|status| status as i32).to_vec() })
        }
    }
}

/// Reads an instance's state.
pub(super) async fn get(
    call: Arc<Call>,
    request: proto::GetInstanceRequest,
) -> Result<proto::GetInstanceResponse, Failure> {
    let instance = call.instance(&request.instance_id)?;
    let hub = call.hub().await?;
    let found = hub.instance(&instance, request.get_inputs_and_outputs).await;
    let found = found.map_err(|error| status::unavailable(&error))?;
    Ok(shown(found))
}

fn shown(found: Option<InstanceView>) -> proto::GetInstanceResponse {
    proto::GetInstanceResponse { exists: found.is_some(), orchestration_state: found.map(convert::state) }
}

/// Answers once the instance is no longer pending.
pub(super) async fn wait_for_start(
    call: Arc<Call>,
    request: proto::GetInstanceRequest,
) -> Result<proto::GetInstanceResponse, Failure> {
    wait(call, request, Until::Changed, |status| status != StatusName::Pending).await
}

/// Answers once the instance has ended.
pub(super) async fn wait_for_completion(
    call: Arc<Call>,
    request: proto::GetInstanceRequest,
) -> Result<proto::GetInstanceResponse, Failure> {
    wait(call, request, Until::Ended, StatusName::is_terminal).await
}

/// Waits as long as the caller does, even for an instance that does not exist yet and across leader changes. It uses
/// notifications, and frees everything when the caller disconnects.
async fn wait(
    call: Arc<Call>,
    request: proto::GetInstanceRequest,
    until: Until,
    is_reached: fn(StatusName) -> bool,
) -> Result<proto::GetInstanceResponse, Failure> {
    let instance = call.instance(&request.instance_id)?;
    let hub = call.hub().await?;
    let with_values = request.get_inputs_and_outputs;
    // Register before the read, so that a change in between is not missed.
    let watch = hub.watch(&instance, until);
    loop {
        let is_unread = match hub.instance(&instance, with_values).await {
            Ok(Some(view)) if is_reached(view.status) => return Ok(shown(Some(view))),
            Ok(_) => false,
            Err(Unavailable::NotLeading | Unavailable::Unknown) => true,
            Err(error) => return Err(status::unavailable(&error)),
        };
        call.shared.node.hubs().check_open(&hub).await.map_err(|error| status::hub(&error))?;
        tokio::select! {
            biased;
            status = call.until_over() => return Err(status),
            () = watch.changed() => {}
            // The leader may only have been slow, and a finished instance triggers no more notifications.
            () = async { tokio::time::sleep(READ_AGAIN).await }, if is_unread => {}
            () = call.shared.reached(Phase::Stopped) => return Err(Shared::stopping()),
        }
    }
}

/// Delivers an event.
pub(super) async fn raise_event(
    call: Call,
    request: proto::RaiseEventRequest,
) -> Result<proto::RaiseEventResponse, Failure> {
    let instance = call.instance(&request.instance_id)?;
    let command = Command::RaiseEvent(RaiseEvent {
        instance: instance.as_str().to_owned(),
        request: call.request_id(&instance)?,
        name: check::name("the name of an event", request.name)?,
        input: check::value("the event's data", request.input)?,
        or_start: None,
        caller: String::new(),
    });
    change(&call, &instance, command).await?;
    Ok(proto::RaiseEventResponse {})
}

/// Requests termination. A missing instance counts as success.
pub(super) async fn terminate(
    call: Call,
    request: proto::TerminateRequest,
) -> Result<proto::TerminateResponse, Failure> {
    let instance = call.instance(&request.instance_id)?;
    let command = Command::Terminate(Terminate {
        instance: instance.as_str().to_owned(),
        request: call.request_id(&instance)?,
        output: check::value("the output", request.output)?,
        recursive: request.recursive,
        caller: String::new(),
    });
    match call.submit(&instance, command).await? {
        Reply::Done | Reply::Unchanged | Reply::Refused(Refusal::InstanceNotFound) => {
            Ok(proto::TerminateResponse {})
        }
        Reply::Refused(refusal) => Err(status::refusal(refusal, instance.as_str())),
        other @ (Reply::Started { .. } | Reply::Purged { .. }) => Err(status::unexpected(&other)),
    }
}

pub(super) async fn suspend(
    call: Call,
    request: proto::SuspendRequest,
) -> Result<proto::SuspendResponse, Failure> {
    let instance = call.instance(&request.instance_id)?;
    let command = Command::Suspend(Suspend {
        instance: instance.as_str().to_owned(),
        request: call.request_id(&instance)?,
        reason: check::short_reason(request.reason)?,
        caller: String::new(),
    });
    change(&call, &instance, command).await?;
    Ok(proto::SuspendResponse {})
}

pub(super) async fn resume(
    call: Call,
    request: proto::ResumeRequest,
) -> Result<proto::ResumeResponse, Failure> {
    if let Ok(entity) = call.entity(&request.instance_id) {
        let resume = ResumeEntity {
            entity: entity.as_str().to_owned(),
            request: call.request_id(entity.as_instance())?,
        };
        change(&call, entity.as_instance(), Command::ResumeEntity(resume)).await?;
        return Ok(proto::ResumeResponse {});
    }
    let instance = call.instance(&request.instance_id)?;
    let command = Command::Resume(Resume {
        instance: instance.as_str().to_owned(),
        request: call.request_id(&instance)?,
        reason: check::note("the reason", request.reason)?.map(crate::as_reason),
        caller: String::new(),
    });
    change(&call, &instance, command).await?;
    Ok(proto::ResumeResponse {})
}

async fn change(call: &Call, instance: &InstanceId, command: Command) -> Result<(), Failure> {
    match call.submit(instance, command).await? {
        Reply::Done | Reply::Unchanged => Ok(()),
        Reply::Refused(refusal) => Err(status::refusal(refusal, instance.as_str())),
        other @ (Reply::Started { .. } | Reply::Purged { .. }) => Err(status::unexpected(&other)),
    }
}

/// Terminates instances without involving workers, and returns those that could not be terminated.
pub(super) async fn skip_graceful_terminations(
    call: Call,
    request: proto::SkipGracefulOrchestrationTerminationsRequest,
) -> Result<proto::SkipGracefulOrchestrationTerminationsResponse, Failure> {
    let ids = request.instance_batch.unwrap_or_default().instance_ids;
    if ids.len() > BATCH_MAX {
        let message = format!("{} instances exceed the batch limit of {BATCH_MAX}", ids.len());
        return Err(status::invalid(&codes::METADATA_INVALID, message));
    }
    // It becomes the output, which is JSON.
    let reason =
        check::note("the reason", request.reason)?.map(|text| serde_json::Value::from(text).to_string());
    let ends = bulk::each(&ids, |id| terminate_now(&call, id, reason.clone()));
    let ended = in_bulk(&*call.hub().await?, async { ends.await.map_err(status::in_part) }).await?;
    let unterminated = ids.into_iter().zip(ended).filter_map(|(id, ended)| (!ended).then_some(id)).collect();
    Ok(proto::SkipGracefulOrchestrationTerminationsResponse { unterminated_instance_ids: unterminated })
}

/// Returns whether the instance was running and is now terminated.
async fn terminate_now(call: &Call, id: &str, reason: Option<String>) -> Result<bool, Failure> {
    let Ok(instance) = &call.instance(id) else { return Ok(false) };
    let hub = call.hub().await?;
    let found = hub.instance(instance, false).await.map_err(|error| status::unavailable(&error))?;
    let Some(view) = found.filter(|view| !view.status.is_terminal()) else { return Ok(false) };
    let id = instance.as_str().to_owned();
    let terminate = Terminate {
        instance: id.clone(),
        request: None,
        output: reason,
        recursive: false,
        caller: String::new(),
    };
    if let Reply::Refused(_) = call.submit(instance, Command::Terminate(terminate)).await? {
        return Ok(false);
    }
    let force = ForceTerminate { instance: id, execution: view.execution };
    let forced = call.submit(instance, Command::ForceTerminate(force)).await?;
    Ok(!matches!(forced, Reply::Refused(_)))
}

#[cfg(test)]
mod tests {
    use runtime::config::{Loader, Profile};

    use super::*;

    fn policy(statuses: &[Status]) -> Result<ReusePolicy, Failure> {
        let replaceable_status = statuses.iter().map(|status| *status as i32).collect();
        reuse_policy(proto::OrchestrationIdReusePolicy { replaceable_status, action: 0 })
    }

    #[test]
    fn a_policy_that_replaces_running_instances_must_name_terminated_too() {
        assert!(policy(&[]).is_ok());
        assert!(policy(&[Status::Completed, Status::Failed]).is_ok());
        assert!(policy(&[Status::Running, Status::Terminated]).is_ok());
        for status in [Status::Running, Status::Pending, Status::Suspended] {
            let refusal = policy(&[status, Status::Completed]).expect_err("not without terminated");
            assert_eq!(refusal.code(), tonic::Code::InvalidArgument);
            assert!(refusal.message().contains("Invalid reusable statuses"));
        }
    }

    #[test]
    fn legacy_replace_action_replaces_running_instances() {
        let replaceable_status = vec![Status::Running as i32];
        assert!(
            reuse_policy(proto::OrchestrationIdReusePolicy { replaceable_status, action: REPLACE }).is_ok()
        );
    }

    #[test]
    fn policy_with_invalid_statuses_is_rejected() {
        for number in [2, 8, -1] {
            let policy = proto::OrchestrationIdReusePolicy { replaceable_status: vec![number], action: 0 };
            assert!(reuse_policy(policy).is_err(), "{number}");
        }
    }

    #[test]
    fn start_without_a_policy_replaces_finished_instances_only_if_configured() {
        let set = |value: &'static str| {
            let loader = Loader::new(Profile::Dev).flag("--reuse", "hubs.id_reuse_policy", value);
            loader.load().expect("a setting").config.hubs.id_reuse_policy
        };
        let default = Loader::new(Profile::Serve).load().expect("defaults").config.hubs.id_reuse_policy;
        assert_eq!((default_reuse_policy(default), default_reuse_policy(set("reject"))), (None, None));
        let replaced = default_reuse_policy(set("replace_finished")).expect("a policy").replaceable;
        let is_final = |status: &Status| replaced.contains(&(*status as i32));
        assert!([Status::Completed, Status::Failed, Status::Terminated].iter().all(is_final));
        assert!(![Status::Pending, Status::Running, Status::Suspended].iter().any(is_final));
    }
}
