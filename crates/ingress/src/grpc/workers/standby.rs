//! Keeps workers connected to the standby of a linked task hub, and gives them work once this cluster takes over.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::Either;
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use node::HubError;
use outlast_proto::durable_task as proto;
use runtime::auth::Resource;
use tonic::Status;

use super::dapr::work_items::DaprWorker;
use super::stream::{PING, WorkItems, open};
use super::tokenless::go::Go;
use crate::grpc::call::Call;
use crate::grpc::serve::Phase;
use crate::grpc::status;

/// Workers disconnect after 120 idle seconds.
const PING_EVERY: Duration = Duration::from_secs(20);

type Waiting = BoxStream<'static, Result<Bytes, Status>>;

/// Whether a worker has to wait for the call's hub. Fails if the hub cannot be used for another reason.
pub(in crate::grpc) async fn must_wait(call: &Call) -> Result<bool, Status> {
    call.authorize(Resource::Hub(call.hub_name()))?;
    match call.shared.node.hubs().get_or_create(call.hub_name()).await {
        Ok(_) => Ok(false),
        Err(HubError::Standby(..) | HubError::Unconfirmed(_)) => Ok(true),
        Err(error) => Err(status::hub(&error)),
    }
}

/// Returns once this cluster serves the call's hub.
pub(super) async fn until_owned(call: &Call) -> Result<(), Status> {
    let mut changes = call.shared.node.hub_registry().changes();
    while must_wait(call).await? {
        tokio::select! {
            biased;
            status = call.shared.until_disconnect(Phase::Draining) => return Err(status),
            status = call.until_over() => return Err(status),
            _changed = changes.changed() => {}
        }
    }
    Ok(())
}

/// Opens a worker's stream, which carries only pings while this cluster is the standby.
pub(in crate::grpc) async fn get_work_items(
    call: Call,
    request: proto::GetWorkItemsRequest,
) -> Result<Either<WorkItems, Waiting>, Status> {
    // `open` reports errors, in its own order.
    if !matches!(must_wait(&call).await, Ok(true)) {
        return open(call, request, false, None).await.map(Either::Left);
    }
    let ping = match DaprWorker::of(&call, &request) {
        Some(DaprWorker::Declared) => Some(DaprWorker::PING),
        None if !Go::speaks(&call, &request) => Some(PING),
        Some(DaprWorker::Presumed) | None => None,
    };
    let parts = stream::try_unfold(Some((call, request)), move |waiting| next_part(waiting, ping));
    Ok(Either::Right(parts.try_flatten().boxed()))
}

type Pending = Option<(Call, proto::GetWorkItemsRequest)>;

/// Returns a ping, or the work item stream once this cluster serves the hub.
async fn next_part(
    waiting: Pending,
    ping: Option<&'static [u8]>,
) -> Result<Option<(Waiting, Pending)>, Status> {
    let Some((call, request)) = waiting else { return Ok(None) };
    let owned = tokio::time::timeout(PING_EVERY, until_owned(&call)).await;
    if owned.ok().transpose()?.is_some() {
        return Ok(Some((open(call, request, false, None).await?.boxed(), None)));
    }
    let ping = ping.map(Bytes::from_static).map(Ok);
    Ok(Some((stream::iter(ping).boxed(), Some((call, request)))))
}
