//! Client calls for entities: signal, get, list and clean up.

use std::sync::Arc;

use engine::event::{EntityOperationSignaled, EventKind, HistoryEvent};
use engine::id::EntityId;
use engine::limits::NAME_BYTES_MAX;
use engine::partition::command::{Command, DeleteEntity, ReleaseLock, RequestId, SignalEntity};
use engine::partition::effect::Reply;
use engine::partition::view::{EntitiesFilter, EntitiesKind, EntityView, LockedEntity};
use node::Hub;
use node::lists::{self, States};
use outlast_proto::durable_task as proto;
use peers::bulk;
use runtime::observe::codes;
use tonic::Status;

use super::call::Call;
use super::query::{in_bulk, page_size};
use super::{check, convert, cursor, status};

/// Locks checked per call. SDKs continue with the returned token.
const LOCKS_MAX: usize = 1_000;

/// Puts an operation into an entity's mailbox.
pub(super) async fn signal(
    call: Call,
    request: proto::SignalEntityRequest,
) -> Result<proto::SignalEntityResponse, Status> {
    let (entity, signal) = signal_command(&call, request)?;
    match call.submit(entity.as_instance(), Command::SignalEntity(signal)).await? {
        Reply::Done | Reply::Unchanged => Ok(proto::SignalEntityResponse {}),
        Reply::Refused(refusal) => Err(status::refusal(refusal, entity.as_str())),
        other @ (Reply::Started { .. } | Reply::Purged { .. }) => Err(status::unexpected(&other)),
    }
}

/// Validates a signal.
pub(super) fn signal_command(
    call: &Call,
    request: proto::SignalEntityRequest,
) -> Result<(EntityId, SignalEntity), Status> {
    let entity = call.entity(&request.instance_id)?;
    let given = check_request(request.request_id)?;
    let repeat = call.request_id(entity.as_instance())?.or_else(|| repeat_of(&entity, &given));
    let signaled = EntityOperationSignaled {
        operation: check::name_or_empty("the name of an operation", request.name)?,
        scheduled_time: check::scheduled_start(request.scheduled_time),
        input: check::value("the input", request.input)?,
        target_instance_id: Some(entity.as_str().to_owned()),
        request_id: if given.is_empty() { call.fresh_id() } else { given },
        trace: request.parent_trace_context.and_then(convert::trace).map(Box::new),
    };
    let signal = SignalEntity {
        entity: entity.as_str().to_owned(),
        request: repeat,
        event: Box::new(HistoryEvent {
            event_id: -1,
            timestamp: None,
            kind: Some(EventKind::EntityOperationSignaled(signaled)),
        }),
        is_call: false,
        caller: String::new(),
    };
    Ok((entity, signal))
}

fn check_request(id: String) -> Result<String, Status> {
    if id.len() > NAME_BYTES_MAX {
        let message = format!("a request id must have at most {NAME_BYTES_MAX} bytes");
        return Err(status::invalid(&codes::METADATA_INVALID, message));
    }
    Ok(id)
}

/// Deduplicates retries by the id that SDKs give each signal.
fn repeat_of(entity: &EntityId, request: &str) -> Option<RequestId> {
    (!request.is_empty()).then(|| RequestId { source: format!("signal {entity} {request}"), counter: 0 })
}

/// Reads an entity. One without a state does not exist, even if it is locked or has queued operations.
pub(super) async fn get(
    call: Arc<Call>,
    request: proto::GetEntityRequest,
) -> Result<proto::GetEntityResponse, Status> {
    let entity = call.entity(&request.instance_id)?;
    let hub = call.hub().await?;
    let found = hub.entity(&entity, request.include_state).await;
    let found = found.map_err(|error| status::unavailable(&error))?;
    let found = found.filter(|entity| entity.state_bytes.is_some());
    Ok(proto::GetEntityResponse { exists: found.is_some(), entity: found.map(metadata) })
}

fn metadata(view: EntityView) -> proto::EntityMetadata {
    proto::EntityMetadata {
        instance_id: view.entity.as_str().to_owned(),
        last_modified_time: Some(convert::time(view.modified)),
        backlog_queue_size: i32::try_from(view.backlog).unwrap_or(i32::MAX),
        locked_by: view.lock.map(|lock| lock.section.instance),
        serialized_state: view.state,
    }
}

/// Entities that pass a filter, in order of partition and id.
pub(super) async fn query(
    call: Arc<Call>,
    request: proto::QueryEntitiesRequest,
) -> Result<proto::QueryEntitiesResponse, Status> {
    let query = request.query.unwrap_or_default();
    let hub = call.hub().await?;
    let from = cursor::read(hub.transferred_as(), query.continuation_token.as_deref(), EntityId::parse)?;
    let filter = EntitiesFilter {
        prefix: query.instance_id_starts_with.unwrap_or_default(),
        modified_from: query.last_modified_from.map(check::time),
        modified_to: query.last_modified_to.map(check::time),
        kind: if query.include_transient { EntitiesKind::All } else { EntitiesKind::WithState },
    };
    let size = page_size(query.page_size.unwrap_or(0));
    let states = if query.include_state { States::Shown } else { States::Left };
    let page = lists::entities(&hub, &filter, from, size, states).await;
    let page = page.map_err(|error| status::unavailable(&error))?;
    Ok(proto::QueryEntitiesResponse {
        entities: page.items.into_iter().map(|(_, view)| metadata(view)).collect(),
        continuation_token: page.next.map(|it| cursor::write(hub.transferred_as(), it)),
    })
}

/// Releases the locks of finished orchestrations. Empty entities are never stored, so none is removed.
pub(super) async fn clean_storage(
    call: Call,
    request: proto::CleanEntityStorageRequest,
) -> Result<proto::CleanEntityStorageResponse, Status> {
    let hub = call.hub().await?;
    let from = cursor::read(hub.transferred_as(), request.continuation_token.as_deref(), EntityId::parse)?;
    if !request.release_orphaned_locks {
        return Ok(proto::CleanEntityStorageResponse::default());
    }
    let page = lists::locks(&hub, from, LOCKS_MAX).await.map_err(|error| status::unavailable(&error))?;
    let releases = bulk::each(&page.items, |(_, lock)| release_if_orphaned(&call, &hub, lock));
    let released = in_bulk(&hub, releases).await.map_err(status::in_part)?;
    Ok(proto::CleanEntityStorageResponse {
        continuation_token: page.next.map(|it| cursor::write(hub.transferred_as(), it)),
        empty_entities_removed: 0,
        orphaned_locks_released: released.into_iter().map(i32::from).sum(),
    })
}

async fn release_if_orphaned(call: &Call, hub: &Hub, lock: &LockedEntity) -> Result<bool, Status> {
    let section = &lock.holder.section;
    if !hub.is_orphaned(section).await.map_err(|error| status::unavailable(&error))? {
        return Ok(false);
    }
    let entity = call.entity(lock.entity.as_str())?;
    let release = ReleaseLock { entity: entity.as_str().to_owned(), request: None, section: section.clone() };
    let reply = hub.submit(entity.as_instance(), Command::ReleaseLock(release)).await;
    Ok(matches!(reply.map_err(|error| status::unavailable(&error))?, Reply::Done))
}

/// Removes an entity's state. Returns 1 if it had any, otherwise 0.
pub(super) async fn delete(hub: &Hub, entity: EntityId, caller: String) -> Result<u32, Status> {
    let delete = DeleteEntity { entity: entity.as_str().to_owned(), request: None, caller };
    let reply = hub.submit(entity.as_instance(), Command::DeleteEntity(delete)).await;
    match reply.map_err(|error| status::unavailable(&error))? {
        Reply::Purged { count } => Ok(count),
        Reply::Refused(refusal) => Err(status::refusal(refusal, entity.as_str())),
        other @ (Reply::Done | Reply::Unchanged | Reply::Started { .. }) => Err(status::unexpected(&other)),
    }
}
