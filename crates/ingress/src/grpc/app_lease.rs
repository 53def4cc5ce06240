//! `outlast.v1.AppLease`: lets an app take and follow its hub's lease, and read its backlog.

use std::sync::Arc;

use bytes::Bytes;
use engine::catalog::{Lease, LeaseOwner};
use futures_util::stream::{Stream, try_unfold};
use node::Hub;
use node::leases::claim::{Claim, LeaseError};
use outlast_proto::worker as proto;
use partition::dispatch::{WorkCounts, WorkerFilter};
use prost::Message as _;
use runtime::observe::codes;
use runtime::webhook::envelope::cause;
use tonic::{Code, Status};

use super::call::Call;
use super::query::in_bulk;
use super::serve::Phase;
use super::status;
use super::workers::standby;

pub(super) async fn make_primary(
    call: Call,
    _request: proto::MakePrimaryRequest,
) -> Result<proto::LeaseState, Status> {
    let hub = call.hub().await?.name().to_owned();
    let caller = caller_of(&call)?;
    let (site, app) = (caller.site.to_owned(), Some(caller.app.to_owned()));
    let claim = Claim { hub, caller: call.principal.clone(), site, app };
    match (call.shared.options.take_over)(Arc::clone(&call.shared.node), claim).await {
        Ok(lease) => Ok(state(&lease, caller)),
        Err(LeaseError::Hub(error)) => Err(status::hub(&error)),
        Err(LeaseError::Coded(kind, detail)) => {
            let code = match kind.id {
                id if id == codes::OUTCOME_UNKNOWN.id => Code::Unavailable,
                id if id == codes::DENIED.id => Code::PermissionDenied,
                _ => Code::FailedPrecondition,
            };
            Err(status::coded(kind, code, detail))
        }
    }
}

pub(super) async fn watch(
    call: Call,
    _request: proto::WatchLeaseRequest,
) -> Result<impl Stream<Item = Result<Bytes, Status>>, Status> {
    let hub = call.hub().await?;
    Ok(try_unfold((call, hub, None), |(call, hub, sent)| async move {
        let next = next_state(&call, &hub, sent.as_ref()).await?;
        Ok(Some((next.encode_to_vec().into(), (call, hub, Some(next)))))
    }))
}

/// Waits for a state other than the one last sent. Fails when a worker's stream would end.
async fn next_state(
    call: &Call,
    hub: &Arc<Hub>,
    sent: Option<&proto::LeaseState>,
) -> Result<proto::LeaseState, Status> {
    let (caller, node) = (caller_of(call)?, &call.shared.node);
    let (mut leases, mut hubs) = (hub.lease(), node.hub_registry().changes());
    while node.hub_registry().by_id(hub.id()).is_some_and(|open| Arc::ptr_eq(&open, hub)) {
        let current = leases.borrow_and_update().as_ref().map(|lease| state(lease, caller));
        if let Some(changed) = current.filter(|current| Some(current) != sent) {
            return Ok(changed);
        }
        tokio::select! {
            biased;
            status = call.shared.until_disconnect(Phase::Draining) => return Err(status),
            status = call.until_over() => return Err(status),
            Ok(()) = leases.changed() => {}
            Ok(()) = hubs.changed() => {}
        }
    }
    Err(status::coded(&codes::UNAVAILABLE, Code::Unavailable, "the task hub has been closed"))
}

pub(super) async fn backlog(
    call: Call,
    _request: proto::GetBacklogRequest,
) -> Result<proto::Backlog, Status> {
    if standby::must_wait(&call).await? {
        return Ok(proto::Backlog::default());
    }
    let (hub, caller) = (call.hub().await?, caller_of(&call)?);
    let counted = async { hub.backlog(caller).await.map_err(|error| status::unavailable(&error)) };
    let WorkCounts { orchestrations, activities, entities } = in_bulk(&hub, counted).await?;
    Ok(proto::Backlog { orchestrations, activities, entities })
}

fn caller_of(call: &Call) -> Result<LeaseOwner<'_>, Status> {
    Ok(LeaseOwner { site: call.site()?, app: call.app()? })
}

fn state(lease: &Lease, caller: LeaseOwner<'_>) -> proto::LeaseState {
    proto::LeaseState {
        is_primary: WorkerFilter::of_lease(lease).includes(caller.site, caller.app),
        epoch: lease.epoch,
        owner_site: lease.owner.clone(),
        owner_app: lease.app.clone(),
        cause: cause(lease.cause).to_owned(),
        caller_site: caller.site.to_owned(),
        caller_app: caller.app.to_owned(),
    }
}
