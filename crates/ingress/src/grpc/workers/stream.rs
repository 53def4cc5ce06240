//! A worker's work item stream, with pings while it is idle.
//!
//! When it ends, the worker's turns are reassigned, and `retention` decides about its other items.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use engine::limits::NAME_BYTES_MAX;
use node::worker_connections::WorkerConnection;
use outlast_proto::{Keep, durable_task as proto};
use partition::dispatch::{Filter, Names, Past, PerKind, Worker};
use runtime::observe::codes;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_stream::Stream;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use super::dapr::work_items::DaprWorker;
use super::other_apps::AdmittedWorker;
use super::retention::{Attachment, StreamEnd};
use super::tokenless::Tokenless;
use super::tokenless::go::Go;
use super::{dotnet, item_size, older_form, tally};
use crate::grpc::call::{Call, is_rust_sdk};
use crate::grpc::serve::{Phase, Shared};
use crate::grpc::status;

/// Interval between idle checks.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Workers disconnect after 120 idle seconds.
const PING_AFTER: Duration = Duration::from_secs(24);
/// A proxy that ends an idle stream makes its worker look dead, so running work gets frequent pings.
const PROXIED_POLL_INTERVAL: Duration = Duration::from_secs(2);
const PROXIED_TOKENLESS_PING_AFTER: Duration = Duration::from_secs(8);
/// Lets a worker read its last items before an error status, which may make its gRPC library discard them.
const READ_WAIT: Duration = Duration::from_millis(500);
/// `WorkItem { healthPing: HealthPing {} }`.
pub(super) const PING: &[u8] = &[0x22, 0];
/// Streams per hub. Each uses several kilobytes even if it is never read.
const WORKERS_MAX: usize = 10_000;
/// Names and versions per filter. Generous, because a worker lists all its functions.
const FILTER_ENTRIES_MAX: usize = 20_000;
/// Memory charged per filter entry, in addition to its text.
const ENTRY_BYTES: usize = 64;

/// Opens a worker's stream. `keeps` means that the worker supports sticky execution. `default_limit` is its work item
/// limit unless it declares one.
pub(super) async fn open(
    call: Call,
    request: proto::GetWorkItemsRequest,
    keeps: bool,
    default_limit: Option<u32>,
) -> Result<WorkItems, Status> {
    if *call.shared.phase.borrow() != Phase::Serving {
        return Err(Shared::stopping());
    }
    let is_early_go = Go::speaks(&call, &request);
    let dapr = DaprWorker::of(&call, &request);
    let request = without_empty_filters(request, &call.metadata);
    let mut worker = worker(request, (call.site()?.to_owned(), call.app()?.to_owned()))?;
    worker.label = call.describe_worker();
    worker.item_bytes_max = item_size::limit_of(&call)?.or(default_limit);
    if keeps && worker.past == Past::Streamed {
        let keeps_short = call.metadata.get(Keep::SHORT_HEADER).is_some_and(|value| value == "v1");
        worker.past = if keeps_short { Past::KeptShort } else { Past::Kept };
    }
    let read: fn(Bytes, u32) -> Bytes = match (call.needs_dotnet_history()?, older_form::is_asked_for(&call)?)
    {
        // Never the older form: .NET would respond to it without the token.
        (true, _) => dotnet::work_item,
        (false, true) => |item, _| older_form::work_item(item),
        (false, false) => |item, _| item,
    };
    let hub = call.hub().await?;
    let tokenless = match dapr {
        Some(DaprWorker::Declared) => None,
        Some(DaprWorker::Presumed) | None => Tokenless::of(&call, &hub, &mut worker, is_early_go),
    };
    let clock = Arc::clone(&call.shared.node.platform().clock);
    // Go from 1.0 never reconnects after FAILED_PRECONDITION, so it would miss a later handover to its app.
    let refusal = if call.is_go() && !is_early_go { Code::Aborted } else { Code::FailedPrecondition };
    let guest = AdmittedWorker { hub, worker, clock, refusal };
    guest.receive()?;
    let AdmittedWorker { hub, worker, .. } = &guest;
    let too_many = |message| status::coded(&codes::TOO_MANY_WORKERS, Code::ResourceExhausted, message);
    if hub.dispatch().workers() >= WORKERS_MAX {
        return Err(too_many(format!(
            "this task hub has reached its limit of {WORKERS_MAX} connected workers"
        )));
    }
    let reservation = hub.reserve_filter_memory(bytes_of(&worker.filter));
    let reservation = reservation
        .ok_or_else(|| too_many("this task hub has reached its size limit for worker filters".into()))?;
    let (shared, over) = (Arc::clone(&call.shared), call.until_over());
    let lost_access = if call.has_jwt() { StreamEnd::TokenExpired } else { StreamEnd::Dismissed };
    let attachment = Attachment::new(&call, Arc::clone(hub), hub.connect(worker.clone()), is_early_go);
    let mut ticker =
        tokio::time::interval(if attachment.is_proxied() { PROXIED_POLL_INTERVAL } else { POLL_INTERVAL });
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let connection = Arc::clone(tally::connection(&call));
    let stream = connection.open_stream();
    connection.set_filter(&worker.filter);
    connection.item_bytes_max.store(worker.item_bytes_max.unwrap_or(0), Ordering::Relaxed);
    Ok(WorkItems {
        connection,
        _stream: stream,
        attachment: Some(attachment),
        guest,
        tokenless,
        dapr,
        read,
        idle_check: ticker,
        idle: Duration::ZERO,
        ending: Box::pin(async move {
            tokio::select! {
                biased;
                status = shared.until_disconnect(Phase::Draining) => (status, StreamEnd::Dismissed),
                status = over => (status, lost_access),
            }
        }),
        last_status: None,
        _permit: reservation,
    })
}

fn bytes_of(filter: &Filter) -> u32 {
    let Filter::Named { turns, activities, batches } = filter else { return 0 };
    let named = [turns, activities, batches].into_iter().flatten();
    let texts = named.flat_map(|(name, versions)| versions.iter().chain([name]));
    u32::try_from(texts.map(|text| text.len() + ENTRY_BYTES).sum::<usize>()).unwrap_or(u32::MAX)
}

/// Three empty lists mean "no filtering": the .NET SDK sends them by default. The Rust SDK sends them only for a
/// worker that has registered nothing, which must not receive work.
pub(super) fn without_empty_filters(
    mut request: proto::GetWorkItemsRequest,
    metadata: &MetadataMap,
) -> proto::GetWorkItemsRequest {
    request
        .work_item_filters
        .take_if(|it| *it == proto::WorkItemFilters::default() && !is_rust_sdk(metadata));
    request
}

pub(super) fn worker(
    request: proto::GetWorkItemsRequest,
    (site, app): (String, String),
) -> Result<Worker, Status> {
    let streaming = proto::WorkerCapability::HistoryStreaming as i32;
    Ok(Worker {
        filter: request.work_item_filters.map_or(Ok(Filter::Everything), filter)?,
        slots: PerKind {
            turns: request.max_concurrent_orchestration_work_items,
            activities: request.max_concurrent_activity_work_items,
            batches: request.max_concurrent_entity_work_items,
        },
        concurrency_max: u32::MAX,
        item_bytes_max: None,
        past: if request.capabilities.contains(&streaming) { Past::Streamed } else { Past::Inline },
        site,
        app,
        label: String::new(),
    })
}

fn filter(filters: proto::WorkItemFilters) -> Result<Filter, Status> {
    let turns = filters.orchestrations.into_iter().map(|filter| (filter.name, filter.versions));
    let activities = filters.activities.into_iter().map(|filter| (filter.name, filter.versions));
    // .NET registers names with capitals, but names in entity ids are lower case.
    let batches = filters.entities.into_iter().map(|filter| (filter.name.to_lowercase(), Vec::new()));
    Ok(Filter::Named { turns: names(turns)?, activities: names(activities)?, batches: names(batches)? })
}

fn names(filters: impl Iterator<Item = (String, Vec<String>)>) -> Result<Names, Status> {
    let mut names = Names::new();
    let mut entries = 0;
    for (name, versions) in filters {
        entries += 1 + versions.len();
        if entries > FILTER_ENTRIES_MAX {
            let message = format!("a filter must have at most {FILTER_ENTRIES_MAX} names and versions");
            return Err(status::invalid(&codes::METADATA_INVALID, message));
        }
        if versions.iter().chain([&name]).any(|text| text.len() > NAME_BYTES_MAX) {
            let message = format!("a name or version in a filter must have at most {NAME_BYTES_MAX} bytes");
            return Err(status::invalid(&codes::METADATA_INVALID, message));
        }
        let versions: BTreeSet<String> = versions.into_iter().collect();
        // Duplicate names allow the union of their versions. An empty list means any version.
        match names.get_mut(&name) {
            None => {
                names.insert(name, versions);
            }
            Some(known) if known.is_empty() || versions.is_empty() => known.clear(),
            Some(known) => known.extend(versions),
        }
    }
    Ok(names)
}

/// The work items of one worker.
pub(in crate::grpc) struct WorkItems {
    /// `None` once the stream is ending.
    attachment: Option<Attachment>,
    guest: AdmittedWorker,
    pub(super) connection: Arc<WorkerConnection>,
    _stream: Arc<()>,
    /// Set if the worker's SDK has no completion tokens.
    tokenless: Option<Tokenless>,
    dapr: Option<DaprWorker>,
    /// Adapts an item to the worker's SDK.
    read: fn(Bytes, u32) -> Bytes,
    idle_check: Interval,
    idle: Duration,
    /// Resolves when the node stops or stops serving, or the worker loses access.
    ending: Pin<Box<dyn Future<Output = (Status, StreamEnd)> + Send>>,
    /// Sent at the next tick of `idle_check`.
    last_status: Option<Status>,
    _permit: OwnedSemaphorePermit,
}

impl WorkItems {
    /// Stops assigning new items to the worker.
    pub(super) fn stop_deliveries(&mut self) {
        self.attachment.iter_mut().for_each(|attachment| attachment.items.stop_deliveries());
    }

    /// Ends the worker's attachment, unless it has ended already.
    pub(super) fn end(&mut self, end: StreamEnd) {
        if let Some(attachment) = self.attachment.take() {
            attachment.end(end);
        }
    }

    /// The next item or ping, or why the stream must end.
    fn poll_attached(&mut self, context: &mut Context<'_>) -> Poll<Result<Bytes, (Status, StreamEnd)>> {
        let Some(attachment) = &mut self.attachment else { return Poll::Pending };
        if let Poll::Ready(why) = self.ending.as_mut().poll(context) {
            return Poll::Ready(Err(why));
        }
        while let Poll::Ready(item) = attachment.items.poll_next(context) {
            let Some(item) = item else {
                let gone =
                    status::coded(&codes::UNAVAILABLE, Code::Unavailable, "the task hub has been closed");
                return Poll::Ready(Err((gone, StreamEnd::Dismissed)));
            };
            tally::count_delivery(&self.connection, &item);
            let item = (self.read)(item, self.guest.hub.cluster_version());
            let item = match (&self.tokenless, self.dapr) {
                (None, None) => Some(item),
                (None, Some(dapr)) => dapr.adapt(&self.guest.hub, item),
                (Some(tokenless), _) => tokenless.put_into(item),
            };
            if let Some(item) = item {
                attachment.on_sent();
                self.idle = Duration::ZERO;
                return Poll::Ready(Ok(item));
            }
        }
        while self.idle_check.poll_tick(context).is_ready() {
            if self.guest.is_refused()
                && attachment.items.are_answered()
                && let Err(why) = self.guest.receive()
            {
                return Poll::Ready(Err((why, StreamEnd::Dismissed)));
            }
            self.idle += self.idle_check.period();
            // Tokenless SDKs log a warning for each ping, so they get one only to protect running work.
            let ping_after = match (attachment.items.running() > 0, attachment.is_proxied(), &self.tokenless)
            {
                (true, true, None) => PROXIED_POLL_INTERVAL,
                (true, true, Some(_)) => PROXIED_TOKENLESS_PING_AFTER,
                (true, false, _) | (false, _, None) => PING_AFTER,
                (false, _, Some(_)) => continue,
            };
            // Dapr 1.18 drops its stream on a ping.
            if self.idle >= ping_after && self.dapr != Some(DaprWorker::Presumed) {
                self.idle = Duration::ZERO;
                let ping = if self.dapr == Some(DaprWorker::Declared) { DaprWorker::PING } else { PING };
                return Poll::Ready(Ok(Bytes::from_static(ping)));
            }
        }
        Poll::Pending
    }
}

impl Stream for WorkItems {
    type Item = Result<Bytes, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.attachment.is_some() {
            let (why, end) = match ready!(self.poll_attached(context)) {
                Ok(item) => return Poll::Ready(Some(Ok(item))),
                Err(ended) => ended,
            };
            let may_discard = self.attachment.as_ref().is_some_and(Attachment::may_discard_unread);
            self.end(end);
            if end != StreamEnd::TokenExpired || !may_discard {
                return Poll::Ready(Some(Err(why)));
            }
            self.last_status = Some(why);
            self.idle_check.reset_after(READ_WAIT);
        }
        if self.last_status.is_some() {
            ready!(self.idle_check.poll_tick(context));
        }
        Poll::Ready(self.last_status.take().map(Err))
    }
}

impl Drop for WorkItems {
    fn drop(&mut self) {
        self.end(StreamEnd::Closed);
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn the_ping_is_a_health_ping() {
        let item = proto::WorkItem::decode(PING).expect("a work item");
        assert_eq!(item.request, Some(proto::work_item::Request::HealthPing(proto::HealthPing {})));
        assert_eq!(item.completion_token, "");
    }

    #[test]
    fn empty_filters_accept_everything_except_from_the_rust_sdk() {
        let without = worker(proto::GetWorkItemsRequest::default(), Default::default()).expect("a worker");
        assert_eq!(without.filter, Filter::Everything);
        let empty = proto::GetWorkItemsRequest {
            work_item_filters: Some(proto::WorkItemFilters::default()),
            capabilities: vec![1, 77],
            ..Default::default()
        };
        let from = |sdk: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("x-user-agent", sdk.parse().expect("a header"));
            worker(without_empty_filters(empty.clone(), &metadata), Default::default()).expect("a worker")
        };
        assert_eq!(from("durabletask-dotnet/1.28.0").filter, Filter::Everything);
        let empty = from("outlast-sdk-rust/0.1.0");
        assert_eq!(
            empty.filter,
            Filter::Named { turns: Names::new(), activities: Names::new(), batches: Names::new() }
        );
        assert_eq!(empty.past, Past::Streamed);
    }

    #[test]
    fn entity_filter_names_are_lowercased_to_match_ids() {
        let counter = proto::EntityFilter { name: "Counter".to_owned() };
        let filters = proto::WorkItemFilters { entities: vec![counter], ..Default::default() };
        let filter = filter(filters).expect("a filter");
        let id = engine::id::EntityId::parse("@Counter@a").expect("an id");
        assert!(filter.accepts(partition::dispatch::Kind::Batch, id.name(), ""));
    }

    #[test]
    fn duplicate_filter_names_allow_the_union_of_their_versions() {
        let list = [("a", vec!["1"]), ("a", vec!["2"]), ("b", vec!["1"]), ("b", vec![])];
        let list = list
            .into_iter()
            .map(|(name, versions)| (name.to_owned(), versions.into_iter().map(str::to_owned).collect()));
        let names = names(list).expect("few enough");
        assert_eq!(names["a"], ["1".to_owned(), "2".to_owned()].into());
        assert_eq!(names["b"], BTreeSet::new());
    }
}
