//! Task hub calls: hello, create and delete.
//!
//! An operator can undelete a hub. Only a request to recreate it removes it permanently.

use std::sync::Arc;

use engine::catalog::{Approval, Lock};
use engine::time::Timestamp;
use outlast_proto::durable_task as proto;
use server::auth::{Action, Resource};
use server::node::{HubError, Node};
use server::observe::codes;
use server::partition::clock::timestamp;
use tonic::{Code, Status};

use super::call::Call;
use super::serve::{Phase, Shared};
use super::status;

/// Answers once the hub can take work, and on its standby: workers ask this before they open their stream.
pub(super) async fn hello(call: Call, (): ()) -> Result<(), Status> {
    if *call.shared.phase.borrow() != Phase::Serving {
        return Err(Shared::stopping());
    }
    super::workers::standby::must_wait(&call).await.map(drop)
}

/// Creates the call's task hub. `recreateIfExists`, meant for tests, permanently removes an existing hub and
/// needs a separate permission.
pub(super) async fn create(
    call: Call,
    request: proto::CreateTaskHubRequest,
) -> Result<proto::CreateTaskHubResponse, Status> {
    let name = call.hub_name();
    call.authorize(Resource::Hub(name))?;
    if request.recreate_if_exists {
        call.may(Action::Recover, Resource::Hub(name))?;
    }
    let by = call.principal.name();
    let node = &call.shared.node;
    let divided = (node.config().hubs.partitions, node.config().hubs.mode);
    let created = match node.create_hub(name, divided, by).await {
        Err(HubError::Exists(_) | HubError::Deleted(_)) if request.recreate_if_exists => {
            ask_second_person(node, name, by).await.map_err(|error| status::hub(&error))?;
            // Also of a hub that is deleted already: this is what a locked cluster refuses.
            match node.delete_hub(name, by).await {
                Ok(()) | Err(HubError::Deleted(_) | HubError::NotFound(_)) => {}
                Err(error) => return Err(status::hub(&error)),
            }
            node.remove_hub(name, by).await.map_err(|error| half_done(name, "deleted", &error))?;
            match node.create_hub(name, divided, by).await {
                created @ (Ok(_) | Err(HubError::Exists(_))) => created,
                Err(error) => return Err(half_done(name, "permanently removed", &error)),
            }
        }
        created => created,
    };
    match created {
        Ok(_) | Err(HubError::Exists(_)) => Ok(proto::CreateTaskHubResponse {}),
        Err(error) => Err(status::hub(&error)),
    }
}

/// Where the removal of a hub needs an approval that is not there, it is asked for while the hub still works.
async fn ask_second_person(node: &Arc<Node>, name: &str, by: &str) -> Result<(), HubError> {
    let charter = node.charter().await?;
    if !charter.needs_approval || charter.lock() == Lock::Locked {
        return Ok(());
    }
    let now = timestamp(node.clock().wall());
    let is_given = |it: &Approval| {
        (&*it.by, &*it.verb, &*it.on) == (by, "remove-hub", name)
            && !it.approved_by.is_empty()
            && Timestamp::from(it.expires) > now
    };
    if node.approvals().await?.iter().any(is_given) {
        return Ok(());
    }
    // Who tries is refused, and with that has asked. An approval would be used up by it.
    node.remove_hub(name, by).await
}

/// A hub was to begin afresh, and a step failed when the old one was `gone` already. What the step says of itself,
/// that nothing was changed, is not true of the call.
fn half_done(name: &str, gone: &str, error: &HubError) -> Status {
    let done = format!("the old task hub {name:?} was {gone}");
    if matches!(error, HubError::Unavailable(_)) {
        let told = format!("{done}, but the new one may not exist yet; retry the call");
        return status::coded(&codes::OUTCOME_UNKNOWN, Code::Unavailable, told);
    }
    let step = status::hub(error);
    Status::with_metadata(step.code(), format!("{done}, and then: {error}"), step.metadata().clone())
}

/// Deletes the hub that is meant, so that it can still be brought back.
pub(super) async fn delete(
    call: Call,
    _request: proto::DeleteTaskHubRequest,
) -> Result<proto::DeleteTaskHubResponse, Status> {
    let name = call.hub_name();
    call.authorize(Resource::Hub(name))?;
    match call.shared.node.delete_hub(name, call.principal.name()).await {
        Ok(()) | Err(HubError::NotFound(_) | HubError::Deleted(_)) => Ok(proto::DeleteTaskHubResponse {}),
        Err(error) => Err(status::hub(&error)),
    }
}

#[cfg(test)]
mod tests {
    use engine::catalog::Refusal;
    use server::partition::messages::Unavailable;

    use super::*;

    #[test]
    fn who_has_lost_the_old_hub_is_not_told_that_nothing_was_changed() {
        let told = |error: HubError| {
            let status = half_done("orders", "deleted", &error);
            let text = status.message();
            assert!(
                text.contains("\"orders\" was deleted") && !text.contains("nothing was changed"),
                "{text}"
            );
            (status.code(), status.metadata().get(status::CODE).unwrap().to_str().unwrap().to_owned())
        };
        let unknown = (Code::Unavailable, codes::OUTCOME_UNKNOWN.id.to_owned());
        assert_eq!(told(Unavailable::NotLeading.into()), unknown);
        let waits = (Code::FailedPrecondition, codes::APPROVAL_MISSING.id.to_owned());
        assert_eq!(told(HubError::Barred(Refusal::NeedsApproval)), waits);
    }
}
