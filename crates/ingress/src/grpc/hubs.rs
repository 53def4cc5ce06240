//! Task hub calls: hello, create and delete.
//!
//! An operator can undelete a hub. Only a request to recreate it removes it permanently.

use std::sync::Arc;

use engine::catalog::{Approval, Lock};
use engine::time::Timestamp;
use node::{HubError, Node};
use outlast_proto::durable_task as proto;
use runtime::auth::{Action, Resource};
use runtime::observe::codes;
use tonic::{Code, Status};

use super::call::Call;
use super::serve::{Phase, Shared};
use super::status;

/// Responds once the hub accepts work, and also on its standby. Workers call this before opening their stream.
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
    let created = match node.hub_admin().create(name, divided, by).await {
        Err(HubError::Exists(_) | HubError::Deleted(_)) if request.recreate_if_exists => {
            request_approval(node, name, by).await.map_err(|error| status::hub(&error))?;
            // Attempted even if the hub is already deleted, because this is the step that a locked cluster rejects.
            match node.last_uploads().upload_and_delete_hub(name, false, by).await {
                Ok(_) | Err(HubError::Deleted(_) | HubError::NotFound(_)) => {}
                Err(error) => return Err(status::hub(&error)),
            }
            node.hub_admin().remove(name, by).await.map_err(|error| half_done(name, "deleted", &error))?;
            match node.hub_admin().create(name, divided, by).await {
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

/// Requests two-person approval for the removal, if it is needed and missing, while the hub still works.
async fn request_approval(node: &Arc<Node>, name: &str, by: &str) -> Result<(), HubError> {
    let cluster_settings = node.catalog().cluster_settings().await?;
    if !cluster_settings.needs_approval || cluster_settings.lock() == Lock::Locked {
        return Ok(());
    }
    let now = node.time().now();
    let is_given = |it: &Approval| {
        (&*it.by, &*it.verb, &*it.on) == (by, "remove-hub", name)
            && !it.approved_by.is_empty()
            && Timestamp::from(it.expires) > now
    };
    if node.catalog().approvals().await?.iter().any(is_given) {
        return Ok(());
    }
    // The rejected attempt files the approval request. It would consume an existing approval.
    node.hub_admin().remove(name, by).await
}

/// The status for a recreation that failed after the old hub was `gone`. The failed step reports that nothing was
/// changed, which is not true of the whole call.
fn half_done(name: &str, gone: &str, error: &HubError) -> Status {
    let done = format!("the old task hub {name:?} was {gone}");
    if matches!(error, HubError::Unavailable(_)) {
        let message = format!("{done}, but the new one may not exist yet; retry the call");
        return status::coded(&codes::OUTCOME_UNKNOWN, Code::Unavailable, message);
    }
    let step = status::hub(error);
    Status::with_metadata(step.code(), format!("{done}, and then: {error}"), step.metadata().clone())
}

/// Soft-deletes the call's hub.
pub(super) async fn delete(
    call: Call,
    _request: proto::DeleteTaskHubRequest,
) -> Result<proto::DeleteTaskHubResponse, Status> {
    let name = call.hub_name();
    call.authorize(Resource::Hub(name))?;
    match call.shared.node.last_uploads().upload_and_delete_hub(name, false, call.principal.name()).await {
        Ok(_) | Err(HubError::NotFound(_) | HubError::Deleted(_)) => Ok(proto::DeleteTaskHubResponse {}),
        Err(error) => Err(status::hub(&error)),
    }
}

#[cfg(test)]
mod tests {
    use engine::catalog::Refusal;
    use partition::messages::Unavailable;

    use super::*;

    #[test]
    fn failed_recreation_does_not_claim_that_nothing_changed() {
        let status_of = |error: HubError| {
            let status = half_done("orders", "deleted", &error);
            let text = status.message();
            assert!(
                text.contains("\"orders\" was deleted") && !text.contains("nothing was changed"),
                "{text}"
            );
            (status.code(), status.metadata().get(status::CODE).unwrap().to_str().unwrap().to_owned())
        };
        let unknown = (Code::Unavailable, codes::OUTCOME_UNKNOWN.id.to_owned());
        assert_eq!(status_of(Unavailable::NotLeading.into()), unknown);
        let waits = (Code::FailedPrecondition, codes::APPROVAL_MISSING.id.to_owned());
        assert_eq!(status_of(HubError::Barred(Refusal::NeedsApproval)), waits);
    }
}
