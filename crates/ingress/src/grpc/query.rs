//! Client calls for many instances: list, list by completion time and purge. Paging is in `node::lists`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::AdminOp;
use engine::id::EntityId;
use engine::id::{InstanceId, PartitionId};
use engine::partition::StatusName;
use engine::partition::command::{Command, Purge, PurgeFilter};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::search::{Period, Search};
use engine::partition::view::{Finished, InstanceView, InstancesFilter};
use engine::time::Timestamp;
use futures_util::TryFutureExt as _;
use node::Hub;
use node::catalog::access::audit_event;
use node::hub::queue_request::QueueRequest;
use node::lists::{self, Detail, Place};
use outlast_proto::durable_task as proto;
use partition::messages::Unavailable;
use partition::query;
use peers::bulk;
use runtime::observe::codes;
use tonic::Status;

use super::call::Call;
use super::cursor::{self, ByCompletion};
use super::instances::BATCH_MAX;
use super::{check, convert, entities, status};

/// Default page size.
const PAGE_DEFAULT: usize = 100;
/// Maximum page size. The Python SDK requests all instances by default.
const PAGE_MAX: usize = 1_000;
/// Reads per partition in one scan of finished instances.
const SPAN_READS_MAX: usize = 8;
/// Concurrent purges per call.
const CONCURRENCY_MAX: usize = 64;
/// The most sub-orchestrations that one call remembers, and therefore counts.
const DESCENDANTS_MAX: usize = 100_000;

pub(super) fn page_size(requested: i32) -> usize {
    match usize::try_from(requested) {
        Ok(0) | Err(_) => PAGE_DEFAULT,
        Ok(requested) => requested.min(PAGE_MAX),
    }
}

/// Instances that pass a filter, in order of partition and id.
pub(super) async fn query(
    call: Arc<Call>,
    request: proto::QueryInstancesRequest,
) -> Result<proto::QueryInstancesResponse, Status> {
    let query = request.query.unwrap_or_default();
    let hub = call.hub().await?;
    let from = cursor::read(hub.transferred_as(), query.continuation_token.as_deref(), InstanceId::parse)?;
    let elsewhere = !query.task_hub_names.is_empty()
        && !query.task_hub_names.iter().any(|name| name.eq_ignore_ascii_case(hub.name()));
    let Some(statuses) = convert::statuses(&query.runtime_status).filter(|_| !elsewhere) else {
        return Ok(proto::QueryInstancesResponse::default());
    };
    let filter = InstancesFilter {
        statuses,
        created_from: query.created_time_from.map(check::time),
        created_to: query.created_time_to.map(check::time),
        prefix: query.instance_id_prefix.unwrap_or_default(),
    };
    let detail = if query.fetch_inputs_and_outputs { Detail::Values } else { Detail::Status };
    let page = instances(&hub, filter, detail, from, page_size(query.max_instance_count)).await?;
    Ok(proto::QueryInstancesResponse {
        orchestration_state: page.items.into_iter().map(|(_, view)| convert::state(view)).collect(),
        continuation_token: page.next.map(|it| cursor::write(hub.transferred_as(), it)),
    })
}

async fn instances(
    hub: &Hub,
    filter: InstancesFilter,
    detail: Detail,
    from: Place<InstanceId>,
    size: usize,
) -> Result<lists::Page<InstanceView>, Status> {
    let wanted = lists::Instances { partitions: hub.partition_ids().collect(), filter, detail };
    lists::instances(hub, wanted, from, size).await.map_err(|error| status::unavailable(&error))
}

/// Runs a request that fans out to partitions, under the hub's bulk limiter.
pub(super) async fn in_bulk<T>(
    hub: &Hub,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    hub.bulk().run(Box::pin(work)).await.map_err(|error| status::unavailable(&error))?
}

/// Lists finished instances by completion time, then id.
pub(super) async fn list_ids(
    call: Arc<Call>,
    request: proto::ListInstanceIdsRequest,
) -> Result<proto::ListInstanceIdsResponse, Status> {
    let hub = call.hub().await?;
    let size = page_size(request.page_size);
    let Some(statuses) = convert::statuses(&request.runtime_status) else {
        return Ok(proto::ListInstanceIdsResponse::default());
    };
    let mut span = Span {
        from: request.completed_time_from.map_or(Timestamp::ZERO, check::time),
        to: request.completed_time_to.map_or(Timestamp::MAX, check::time),
        after: ByCompletion::parse(request.last_instance_key.as_deref())?,
        statuses,
    };
    // The SDKs' history export treats an empty page as the last. Other bulk requests can run between scans.
    let mut rows = size + 1;
    loop {
        let (found, last) = in_bulk(&hub, ended_within(&hub, &span, size, rows)).await?;
        if found.is_empty() && last.is_some() {
            (span.after, rows) = (last, PAGE_MAX + 1);
            continue;
        }
        let instance_ids = found.into_iter().map(|at| at.instance.as_str().to_owned()).collect();
        let last_instance_key = last.map(|last| last.to_text());
        return Ok(proto::ListInstanceIdsResponse { instance_ids, last_instance_key });
    }
}

/// Scans `rows` at a time. Returns up to `size` matches and the position to continue from.
async fn ended_within(
    hub: &Hub,
    span: &Span,
    size: usize,
    rows: usize,
) -> Result<(Vec<ByCompletion>, Option<ByCompletion>), Status> {
    let mut found = Vec::new();
    // Every partition has been scanned up to here.
    let mut seen: Option<ByCompletion> = None;
    for (some, upto) in
        bulk::each(0..hub.partitions(), |number| span.read(hub, PartitionId(number), rows)).await?
    {
        found.extend(some);
        seen = [seen, upto].into_iter().flatten().min();
    }
    found.sort();
    if let Some(seen) = &seen {
        found.retain(|at| at <= seen);
    }
    let more = found.len() > size;
    found.truncate(size);
    let last = if more { found.last().cloned() } else { seen };
    Ok((found, last))
}

/// Selects finished instances.
struct Span {
    from: Timestamp,
    to: Timestamp,
    after: Option<ByCompletion>,
    statuses: Vec<StatusName>,
}

impl Span {
    /// Returns one partition's first `size` matches, and where the scan stopped if it was incomplete.
    async fn read(
        &self,
        hub: &Hub,
        partition: PartitionId,
        size: usize,
    ) -> Result<(Vec<ByCompletion>, Option<ByCompletion>), Status> {
        let mut found = Vec::new();
        let mut upto = None;
        for _ in 0..SPAN_READS_MAX {
            let after = upto.clone().or_else(|| self.after.clone());
            let after = after.map(|after: ByCompletion| (after.completed, after.instance));
            let page =
                hub.query(partition, query::Finished { span: self.from..self.to, after, limit: size }).await;
            let page = page.map_err(|error| status::unavailable(&error))?;
            let last = page.last().filter(|_| page.len() >= size);
            upto = last.map(|last| ByCompletion { completed: last.at, instance: last.instance.clone() });
            found.extend(self.matching(page));
            if upto.is_none() || found.len() >= size {
                break;
            }
        }
        Ok((found, upto))
    }

    fn matching(&self, page: Vec<Finished>) -> impl Iterator<Item = ByCompletion> {
        let wanted = |status| self.statuses.is_empty() || self.statuses.contains(&status);
        page.into_iter()
            .filter(move |finished| wanted(finished.status))
            .map(|finished| ByCompletion { completed: finished.at, instance: finished.instance })
    }
}

/// Purges finished instances: one, a batch, or all that match a filter.
pub(super) async fn purge(
    call: Call,
    request: proto::PurgeInstancesRequest,
) -> Result<proto::PurgeInstancesResponse, Status> {
    use proto::purge_instances_request::Request;
    let hub = call.hub().await?;
    let recursive = request.recursive;
    let like = Purge { recursive, caller: call.principal.name().to_owned(), ..Purge::default() };
    // A purge of orchestrations must not delete an entity's state.
    let is_selected = |id: &String| !(request.is_orchestration && EntityId::is_meant(id));
    let is_one = match &request.request {
        Some(Request::InstanceId(_)) => true,
        Some(Request::InstanceBatch(batch)) => batch.instance_ids.len() == 1,
        Some(Request::PurgeInstanceFilter(_)) | None => false,
    };
    if !is_one && QueueRequest::now().is_some() {
        let message = "only a single-instance purge can be queued: nothing was purged or queued";
        return Err(status::invalid(&codes::METADATA_INVALID, message));
    }
    let (count, is_complete) = match request.request {
        None => {
            let message = "specify an instance, a batch or a filter to purge";
            return Err(status::invalid(&codes::METADATA_INVALID, message));
        }
        Some(Request::InstanceId(id)) if !is_selected(&id) => (0, true),
        Some(Request::InstanceId(id)) => (purge_all(&call, &hub, &[id], &like).await?, true),
        Some(Request::InstanceBatch(batch)) if batch.instance_ids.len() > BATCH_MAX => {
            let message =
                format!("{} instances exceed the batch limit of {BATCH_MAX}", batch.instance_ids.len());
            return Err(status::invalid(&codes::METADATA_INVALID, message));
        }
        Some(Request::InstanceBatch(mut batch)) => {
            batch.instance_ids.retain(is_selected);
            let purged = purge_all(&call, &hub, &batch.instance_ids, &like);
            (if is_one { purged.await? } else { in_bulk(&hub, purged.map_err(status::in_part)).await? }, true)
        }
        Some(Request::PurgeInstanceFilter(mut filter)) => {
            filter.runtime_status.sort_unstable();
            filter.runtime_status.dedup();
            // Two-person approval covers this text, so it must include every relevant parameter.
            let with = if recursive { ", with their sub-orchestrations" } else { "" };
            note(&call, AdminOp::Purge, format!("begun: {filter:?}{with}")).await?;
            match purge_filtered(&call, &hub, filter, recursive).await {
                Ok(purged) => {
                    note(&call, AdminOp::Purged, format!("{} instances were purged", purged.0))
                        .await
                        .map_err(status::in_part)?;
                    purged
                }
                Err(why) => {
                    // Return the original error even if the audit log is also unavailable.
                    drop(note(&call, AdminOp::PurgeFailed, why.message().to_owned()).await);
                    return Err(status::in_part(why));
                }
            }
        }
    };
    Ok(proto::PurgeInstancesResponse {
        deleted_instance_count: i32::try_from(count).unwrap_or(i32::MAX),
        is_complete: Some(is_complete),
    })
}

/// Audits a purge by filter and its result. A purge by id is recorded in its partition instead, because it is frequent
/// and must work while the catalog is unavailable.
async fn note(call: &Call, operation: AdminOp, detail: String) -> Result<(), Status> {
    let audit_event = audit_event(operation, call.hub_name(), &detail);
    let noted = call.shared.node.catalog().record_audit_event(call.principal.name(), audit_event).await;
    noted.map_err(|error| status::hub(&error))
}

/// Counts each instance once, although a call may reach it both directly and through an ancestor.
#[derive(Default)]
struct PurgeCount {
    direct: u32,
    descendants: BTreeSet<String>,
}

impl PurgeCount {
    /// Purges a batch and returns the total so far. Skips unfinished instances, and deletes the state of entities. `like`
    /// is the template for each instance's command.
    async fn purge(&mut self, call: &Call, hub: &Hub, ids: &[String], like: &Purge) -> Result<u32, Status> {
        let families = bulk::each(ids, |id| async move {
            Ok::<_, Status>(match call.instance(id) {
                Ok(instance) if like.recursive => hub.finished_descendants(&instance).await,
                Ok(_) | Err(_) => Vec::new(),
            })
        });
        let families = families.await?;
        let counts = bulk::each(ids, |id| purge_one(call, hub, id, like)).await?;
        for (family, _) in families.iter().zip(&counts).filter(|(_, count)| **count > 0) {
            let room = DESCENDANTS_MAX - self.descendants.len();
            self.descendants.extend(family.iter().take(room).map(ToString::to_string));
        }
        let direct = ids.iter().zip(counts).filter(|(id, _)| !self.descendants.contains(*id));
        self.direct += direct.map(|(_, count)| count).sum::<u32>();
        Ok(self.direct.saturating_add(u32::try_from(self.descendants.len()).unwrap_or(u32::MAX)))
    }
}

async fn purge_all(call: &Call, hub: &Hub, ids: &[String], like: &Purge) -> Result<u32, Status> {
    PurgeCount::default().purge(call, hub, ids, like).await
}

async fn purge_one(call: &Call, hub: &Hub, id: &str, like: &Purge) -> Result<u32, Status> {
    if let Ok(entity) = call.entity(id) {
        return entities::delete(hub, entity, like.caller.clone()).await;
    }
    let Ok(instance) = call.instance(id) else { return Ok(0) };
    let purge = Purge { instance: instance.as_str().to_owned(), ..like.clone() };
    let reply =
        hub.submit(&instance, Command::Purge(purge)).await.map_err(|error| status::unavailable(&error))?;
    match reply {
        Reply::Purged { count } => Ok(count),
        Reply::Done => Ok(1),
        Reply::Unchanged | Reply::Refused(Refusal::InstanceNotFound) => Ok(0),
        Reply::Refused(refusal) => Err(status::refusal(refusal, instance.as_str())),
        other @ Reply::Started { .. } => Err(status::unexpected(&other)),
    }
}

/// The ids of the matches that no ancestor outside the filter still needs.
async fn reached(
    hub: &Hub,
    filter: &InstancesFilter,
    matches: Vec<(PartitionId, InstanceView)>,
) -> Result<Vec<String>, Status> {
    let search = &Search {
        created: Period::new(filter.created_from, filter.created_to),
        ..Search::by_status(|status, _| filter.statuses.contains(&status))
    };
    let ids = bulk::each(matches, |(_, view): (PartitionId, InstanceView)| async move {
        let is_reached = hub.is_reached_by_purge(&view, (false, &|it| search.matches(it))).await?;
        Ok::<_, Unavailable>(is_reached.then(|| view.instance.to_string()))
    });
    Ok(ids.await.map_err(|error| status::unavailable(&error))?.into_iter().flatten().collect())
}

/// Returns the number purged, and whether the purge completed within the caller's timeout.
async fn purge_filtered(
    call: &Call,
    hub: &Hub,
    filter: proto::PurgeInstanceFilter,
    recursive: bool,
) -> Result<(u32, bool), Status> {
    let clock = &call.shared.node.platform().clock;
    let timeout = filter.timeout.and_then(|timeout| Duration::try_from(timeout).ok());
    let deadline = timeout.map(|timeout| clock.monotonic() + timeout);
    let Some(mut statuses) = convert::statuses(&filter.runtime_status) else { return Ok((0, true)) };
    if statuses.is_empty() {
        statuses = StatusName::ALL.to_vec();
    }
    statuses.retain(|status| status.is_terminal());
    if statuses.is_empty() {
        return Ok((0, true));
    }
    let filter = InstancesFilter {
        statuses,
        created_from: filter.created_time_from.map(check::time),
        created_to: filter.created_time_to.map(check::time),
        prefix: String::new(),
    };
    let like = Purge { recursive, only: Some(PurgeFilter::from(&filter)), ..Purge::default() };
    let (mut from, mut total) = (Place::default(), PurgeCount::default());
    loop {
        let page = instances(hub, filter.clone(), Detail::Bare, from, CONCURRENCY_MAX).await?;
        let ids = in_bulk(hub, reached(hub, &filter, page.items)).await?;
        let count = in_bulk(hub, total.purge(call, hub, &ids, &like)).await?;
        match page.next {
            // Each call scans from the start, so stopping before the first purge would never make progress.
            Some(next) if count == 0 || deadline.is_none_or(|deadline| clock.monotonic() < deadline) => {
                from = next
            }
            next => return Ok((count, next.is_none())),
        }
    }
}
