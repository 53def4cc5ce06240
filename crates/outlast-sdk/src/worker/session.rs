//! A worker's connection lifecycle: connect, receive work, detect idleness, reconnect and drain.
//!
//! Turns that are not sticky run on the task that reads the stream, because they are short and synchronous.
//! Activities and unary responses are spawned. `perform` executes the items.

use std::pin::{Pin, pin};
use std::sync::Arc;

use http::uri::PathAndQuery;
use outlast_proto::durable_task as pb;
use pb::work_item::Request as Item;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::{Code, Status, Streaming};

use super::backoff::Backoff;
use super::batched::{Answered, Batched, Outbox, Refused};
use super::decode::{self, Delivery, StreamCodec};
use super::keeper::{StickyThread, Turn};
use super::perform::{self, InFlightGuard, ResponseChannel};
use super::{Limits, Protocol};
use crate::client::Link;
use crate::entity::batch::Batch;
use crate::observe::WorkerEvent;
use crate::registry::Registry;

/// State shared by a worker's tasks.
pub(crate) struct Shared {
    pub(crate) link: Link,
    pub(crate) registry: Registry,
    pub(crate) limits: Limits,
    pub(crate) activities: Arc<Semaphore>,
    /// `Running` owns the sender, so dropping it closes the channel.
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Shared {
    pub(super) fn is_dropped(&self) -> bool {
        self.stopping.has_changed().is_err()
    }

    /// Waits until the worker is dropped. A stop signal does not count.
    pub(super) async fn dropped(&self) {
        let _ = self.stopping.clone().wait_for(|_| false).await;
    }
}

/// How a connection ended.
enum Ended {
    Stopped,
    Lost { reason: String, was_open: bool },
}

pub(super) async fn run(
    shared: Arc<Shared>,
    mut stopping: watch::Receiver<bool>,
    connected: watch::Sender<bool>,
) {
    // Each work item in flight holds a clone, so the last drop means all work is finished.
    let (in_flight, mut all_done) = mpsc::channel(1);
    let mut backoff = Backoff::new();
    loop {
        let ended = Session { shared: &shared, in_flight: &in_flight, connected: &connected }
            .run(&mut stopping)
            .await;
        connected.send_replace(false);
        let Ended::Lost { reason, was_open } = ended else { break };
        if was_open {
            backoff.reset();
        }
        let delay = backoff.delay();
        shared.registry.observer.emit(&WorkerEvent::Disconnected { reason: &reason });
        tracing::info!(reason, ?delay, "connection to the server lost; reconnecting");
        tokio::select! {
            biased;
            () = wait_for_stop(&mut stopping) => break,
            () = tokio::time::sleep(delay) => {}
        }
    }
    drop(in_flight);
    all_done.recv().await;
}

/// Waits for the stop signal, or for its sender to be dropped.
async fn wait_for_stop(stopping: &mut watch::Receiver<bool>) {
    let _ = stopping.wait_for(|stop| *stop).await;
}

/// The source of work items.
enum Items {
    /// The standard stream: one work item per message, one call per response.
    Published(Streaming<Delivery>),
    /// Outlast's batched stream.
    Batched(Batched),
}

impl Items {
    fn way(&self, stream_gone: watch::Receiver<()>) -> ResponseChannel {
        match self {
            Self::Published(_) => ResponseChannel::Calls(stream_gone),
            Self::Batched(batched) => {
                ResponseChannel::Stream(batched.outbox.clone(), StickyThread::default())
            }
        }
    }
}

struct Session<'a> {
    shared: &'a Arc<Shared>,
    in_flight: &'a InFlightGuard,
    connected: &'a watch::Sender<bool>,
}

impl Session<'_> {
    async fn run(&self, stopping: &mut watch::Receiver<bool>) -> Ended {
        let mut items = tokio::select! {
            biased;
            () = wait_for_stop(stopping) => return Ended::Stopped,
            opened = self.open() => match opened {
                Ok(items) => items,
                Err(status) => return Ended::Lost { reason: describe(&status), was_open: false },
            },
        };
        self.connected.send_replace(true);
        self.shared.registry.observer.emit(&WorkerEvent::Connected);
        let (_stream_lives, stream_gone) = watch::channel(());
        let way = items.way(stream_gone);
        let mut idle_timer = Silence::new(self.shared.limits.silence_max);
        let mut stop = pin!(wait_for_stop(stopping));
        let ended = loop {
            tokio::select! {
                biased;
                () = &mut stop => break self.drain(&mut items, &mut idle_timer).await,
                came = self.next(&mut items) => match came {
                    Ok(Some(came)) => {
                        idle_timer.broken();
                        self.take_all(came, &way);
                    }
                    Ok(None) => {
                        break Ended::Lost { reason: "the server closed the stream".to_owned(), was_open: true };
                    }
                    Err(status) => break Ended::Lost { reason: describe(&status), was_open: true },
                },
                () = idle_timer.too_long() => {
                    break Ended::Lost { reason: "idle timeout expired".to_owned(), was_open: true };
                }
            }
        };
        if let Items::Batched(batched) = &items {
            batched.end().into_iter().for_each(|answer| perform::send_by_call(self.shared, answer));
        }
        ended
    }

    async fn open(&self) -> Result<Items, Status> {
        let link = &self.shared.link;
        link.stub().hello(link.request_within((), link.deadline)).await?;
        let late = |_| Status::deadline_exceeded("the server did not open the stream");
        if self.shared.limits.protocol == Protocol::Best {
            let opened = tokio::time::timeout(
                link.deadline,
                Batched::open(link, self.work_items_request(), self.shared.limits.sticky),
            );
            match opened.await.map_err(late)? {
                Err(status) if status.code() == Code::Unimplemented => {}
                opened => return opened.map(Items::Batched),
            }
        }
        let (mut grpc, path) =
            (link.grpc(), PathAndQuery::from_static("/TaskHubSidecarService/GetWorkItems"));
        let items = grpc.server_streaming(
            link.opening(self.work_items_request()),
            path,
            StreamCodec::new(decode::delivery),
        );
        let items = tokio::time::timeout(link.deadline, items).await.map_err(late)??;
        Ok(Items::Published(items.into_inner()))
    }

    /// Returns the next work items, handling any rejected responses.
    async fn next(&self, items: &mut Items) -> Result<Option<Vec<Delivery>>, Status> {
        match items {
            Items::Published(items) => Ok(items.message().await?.map(|item| vec![item])),
            Items::Batched(batched) => {
                let Some((items, refused)) = batched.next().await? else { return Ok(None) };
                refused.into_iter().for_each(|refused| self.refused(refused));
                Ok(Some(items))
            }
        }
    }

    fn refused(&self, refused: Refused) {
        let shared = Arc::clone(self.shared);
        match refused {
            Refused::Activity { answer, in_flight, status } if perform::may_pass(status.code()) => {
                perform::send_by_call(&shared, Answered::Activity(*answer, in_flight));
            }
            Refused::Activity { answer, in_flight, status } => {
                tokio::spawn(async move {
                    perform::activity_refused(&shared, *answer, status).await;
                    drop(in_flight);
                });
            }
            Refused::Batch { status } => perform::batch_refused(&status),
            Refused::Turn { token, status } => {
                tokio::spawn(async move { perform::turn_refused(&shared, token, status).await });
            }
        }
    }

    fn work_items_request(&self) -> pb::GetWorkItemsRequest {
        let Shared { registry, limits, .. } = self.shared.as_ref();
        let count = |count: u32| i32::try_from(count).unwrap_or(i32::MAX);
        let orchestrations = registry.orchestrations.keys().map(|name| pb::OrchestrationFilter {
            name: name.clone(),
            versions: registry.versions.get(name).cloned().unwrap_or_default(),
        });
        let activities = registry.activities.keys().cloned();
        let filters = pb::WorkItemFilters {
            orchestrations: orchestrations.collect(),
            activities: activities.map(|name| pb::ActivityFilter { name, versions: Vec::new() }).collect(),
            entities: registry.entities.keys().map(|name| pb::EntityFilter { name: name.clone() }).collect(),
        };
        pb::GetWorkItemsRequest {
            max_concurrent_orchestration_work_items: count(limits.orchestrations_max),
            max_concurrent_activity_work_items: count(limits.activities_max),
            capabilities: vec![pb::WorkerCapability::HistoryStreaming.into()],
            work_item_filters: (!limits.takes_everything).then_some(filters),
            ..Default::default()
        }
    }

    fn take_all(&self, deliveries: Vec<Delivery>, way: &ResponseChannel) {
        let ResponseChannel::Stream(outbox, cache) = way else {
            return deliveries.into_iter().for_each(|delivery| self.take(delivery.item, way));
        };
        let mut turns = Vec::with_capacity(deliveries.iter().filter(|it| it.short.is_some()).count());
        for Delivery { item, short } in deliveries {
            match item {
                pb::WorkItem {
                    request: Some(Item::OrchestratorRequest(request)),
                    completion_token: token,
                } if short.is_some() && !request.requires_history_streaming => {
                    turns.push(Turn { request, token, in_flight: self.in_flight.clone(), short });
                }
                item => self.take(item, way),
            }
        }
        if !turns.is_empty() {
            cache.run(self.shared, outbox, turns);
        }
    }

    fn take(&self, item: pb::WorkItem, way: &ResponseChannel) {
        let token = item.completion_token;
        match item.request {
            Some(Item::OrchestratorRequest(request)) => {
                perform::turn(self.shared, request, token, (self.in_flight.clone(), way));
            }
            Some(Item::ActivityRequest(request)) => {
                perform::activity(self.shared, request, token, (self.in_flight.clone(), way));
            }
            Some(Item::EntityRequest(request)) => {
                let batch = Batch::from_v1(request);
                perform::entity(self.shared, batch, token, (self.in_flight.clone(), way));
            }
            Some(Item::EntityRequestV2(request)) => {
                let batch = Batch::from_v2(request);
                perform::entity(self.shared, batch, token, (self.in_flight.clone(), way));
            }
            Some(Item::HealthPing(_)) | None => {}
        }
    }

    /// Keeps the stream open while work is in flight, because closing it would make the server reassign that
    /// work. New work items are abandoned.
    async fn drain(&self, items: &mut Items, idle_timer: &mut Silence) -> Ended {
        let outbox = match &*items {
            Items::Published(_) => None,
            Items::Batched(batched) => Some(batched.outbox.clone()),
        };
        outbox.iter().for_each(Outbox::leave);
        // The reconnect loop holds one handle. The others belong to work in flight.
        while self.in_flight.strong_count() > 1 {
            tokio::select! {
                biased;
                came = self.next(items) => match came {
                    Ok(Some(came)) => {
                        idle_timer.broken();
                        came.into_iter().for_each(|delivery| self.refuse(delivery.item, outbox.as_ref()));
                    }
                    Ok(None) | Err(_) => return Ended::Stopped,
                },
                // Unacknowledged results are resent by unary calls.
                () = idle_timer.too_long() => return Ended::Stopped,
                () = tokio::time::sleep(DRAIN_POLL_INTERVAL) => {}
            }
        }
        Ended::Stopped
    }

    fn refuse(&self, item: pb::WorkItem, outbox: Option<&Outbox>) {
        let kind = match item.request {
            Some(Item::OrchestratorRequest(_)) => perform::Kind::Turn,
            Some(Item::ActivityRequest(_)) => perform::Kind::Activity,
            Some(Item::EntityRequest(_) | Item::EntityRequestV2(_)) => perform::Kind::Entity,
            Some(Item::HealthPing(_)) | None => return,
        };
        match outbox {
            Some(outbox) => outbox.abandon_item(item.completion_token),
            None => perform::abandon_item(self.shared, kind, item.completion_token),
        }
    }
}

/// Interval at which a draining worker checks whether its work is done.
const DRAIN_POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(10);

/// A watchdog that costs a clock reading per item and a timer per period, not a timer per item.
struct Silence {
    limit: std::time::Duration,
    last: Instant,
    timer: Pin<Box<Sleep>>,
}

impl Silence {
    fn new(limit: std::time::Duration) -> Self {
        let last = Instant::now();
        Self { limit, last, timer: Box::pin(sleep_until(last + limit)) }
    }

    fn broken(&mut self) {
        self.last = Instant::now();
    }

    async fn too_long(&mut self) {
        loop {
            self.timer.as_mut().await;
            let due = self.last + self.limit;
            if Instant::now() >= due {
                return;
            }
            self.timer.as_mut().reset(due);
        }
    }
}

fn describe(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

#[cfg(test)]
mod tests {
    use futures_util::stream::pending;
    use hyper::body::Frame;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stopping_worker_does_not_wait_for_an_unresponsive_stream() {
        let shared = Arc::new(perform::tests::shared(watch::channel(true).1));
        let body = http_body_util::StreamBody::new(pending::<Result<Frame<prost::bytes::Bytes>, Status>>());
        let reader = StreamCodec::<(), _>::new(decode::delivery);
        let mut items = Items::Published(Streaming::new_request(reader, body, None, None));
        let (in_flight, connected) = (mpsc::channel(1).0, watch::channel(true).0);
        let _unsettled = in_flight.clone();
        let session = Session { shared: &shared, in_flight: &in_flight, connected: &connected };
        let (limit, began) = (shared.limits.silence_max, Instant::now());
        let drained = tokio::time::timeout(2 * limit, session.drain(&mut items, &mut Silence::new(limit)))
            .await
            .is_ok();
        assert!(drained && began.elapsed() >= limit);
    }
}
