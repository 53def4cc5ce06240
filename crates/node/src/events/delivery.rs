//! Runs one webhook sender per subscription and partition of each open task hub.
//!
//! A new leader configures the partition's feed from the hub's and the node's subscriptions, then starts its
//! senders. They stop with the leadership, hub or server, and start afresh when the hub's subscriptions change; their
//! progress is in the log. Concurrency is limited per subscription, so a stalled receiver delays no other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::HubSubscriptions;
use engine::id::PartitionId;
use engine::partition::command::Command;
use engine::partition::effect::Growth;
use engine::partition::feed::command::ConfigureFeed;
use engine::partition::feed::{FeedStatus, LifecycleEvent};
use partition::messages::Unavailable;
use runtime::config::Subscription;
use runtime::observe::codes;
use runtime::tasks::{Supervisor, join_subtasks};
use runtime::webhook::envelope::{self, Origin};
use runtime::webhook::post::Outcome;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::lease;
use super::receiver::{Clients, Receiver};
use super::sender::{RETRY, SenderSettings, Step, WebhookSender};
use crate::events::Webhooks;
use crate::{Hub, for_each_led_partition, for_each_open_hub};

/// Events read at once. A read and an acknowledgement each take a round trip between nodes, in which nothing is posted.
const PAGE: usize = 512;
/// Acknowledgements are batched, because each costs a log entry.
const ACK_BATCH_SIZE: u64 = 512;

/// State shared by all webhook senders of a node.
#[derive(Debug)]
struct Shared {
    webhooks: Arc<Webhooks>,
    clients: Arc<Clients>,
}

/// Starts delivering events.
pub(crate) fn spawn(webhooks: &Arc<Webhooks>, tasks: &Supervisor) {
    let clients = Arc::new(Clients::default());
    super::outages::spawn(webhooks, &clients, tasks);
    let shared = Arc::new(Shared { clients, webhooks: Arc::clone(webhooks) });
    for_each_open_hub(&webhooks.hub_registry, tasks, "events", move |hub| {
        let shared = Arc::clone(&shared);
        async move { hub.follow_setting(Hub::own_subscriptions, || serve_hub(&shared, &hub)).await }
    });
}

/// Serves the hub's locally led partitions.
async fn serve_hub(shared: &Arc<Shared>, hub: &Arc<Hub>) {
    let Shared { webhooks, clients } = &**shared;
    let with_receiver = |known: Subscription| {
        let receiver = Arc::new(Receiver::new(webhooks, &known, clients));
        (known, receiver)
    };
    let delivery = Arc::new(HubDelivery {
        keep: if hub.has_feed(&webhooks.config) { webhooks.config.events.keep } else { 0 },
        subscriptions: hub.feed_subscriptions(&webhooks.config).into_iter().map(with_receiver).collect(),
        own: hub.own_subscriptions(),
        shared: Arc::clone(shared),
        hub: Arc::clone(hub),
    });
    for_each_led_partition(hub, |partition| {
        let delivery = Arc::clone(&delivery);
        Some(move || Arc::clone(&delivery).serve(partition))
    })
    .await;
}

/// The delivery settings shared by a hub's partitions.
#[derive(Debug)]
struct HubDelivery {
    shared: Arc<Shared>,
    hub: Arc<Hub>,
    subscriptions: Vec<(Subscription, Arc<Receiver>)>,
    /// The hub's own subscriptions, as this node knew them at the start.
    own: HubSubscriptions,
    keep: u64,
}

/// What to do with the backlog of subscriptions that the hub has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Removals {
    /// Keep it, so that other subscriptions do not wait for the catalog.
    Postponed,
    /// Delete it once the catalog has confirmed that the hub has not subscribed again.
    Confirmed,
}

impl HubDelivery {
    fn is_served(&self, name: &str) -> bool {
        self.subscriptions.iter().any(|(known, _)| known.name == name)
    }

    /// Whether the hub has removed the subscription, or changed it to one that needs no feed.
    fn has_hub_ended(&self, name: &str) -> bool {
        let current = self.own.webhooks.get(name).map(|it| Subscription::of_hub(self.hub.name(), name, it));
        !self.is_served(name)
            && current.map_or_else(|| self.own.removed.iter().any(|it| it == name), |parsed| parsed.is_ok())
    }

    /// Fails if the catalog has other subscriptions, in which case this task is about to be replaced.
    async fn confirm_subscriptions(&self) -> Result<(), Unavailable> {
        let Webhooks { catalog, hub_registry, .. } = &*self.shared.webhooks;
        let views = catalog.hubs().await?;
        let view = views.iter().find(|it| it.id == self.hub.id()).ok_or(Unavailable::NotLeading)?;
        hub_registry.apply_limits(view);
        if self.hub.own_subscriptions() == self.own { Ok(()) } else { Err(Unavailable::NotLeading) }
    }

    /// Configures the partition's feed and runs its senders until cancelled.
    async fn serve(self: Arc<Self>, partition: PartitionId) {
        let mut status = self.configured(partition, Removals::Postponed).await;
        let mut webhook_senders = JoinSet::new();
        for (subscription, receiver) in &self.subscriptions {
            let upto = status.subscriptions.iter().find(|known| known.name == subscription.name);
            let upto = upto.map_or(status.last, |known| known.upto);
            let run = SenderTask {
                shared: Arc::clone(&self.shared),
                hub: Arc::clone(&self.hub),
                partition,
                lineage: status.lineage,
                subscription: subscription.clone(),
                receiver: Arc::clone(receiver),
            };
            webhook_senders.spawn(run.go(upto));
        }
        if status.subscriptions.iter().any(|known| self.has_hub_ended(&known.name)) {
            status = self.configured(partition, Removals::Confirmed).await;
        }
        if partition == lease::LEASE_FEED_PARTITION && status.keep > 0 {
            let webhooks = &self.shared.webhooks;
            tokio::join!(
                join_subtasks(&mut webhook_senders),
                lease::publish_events(webhooks, &self.hub, status.lease),
                Box::pin(super::apps::watch(webhooks, &self.hub))
            );
        }
        join_subtasks(&mut webhook_senders).await;
        // Nothing more to do in this leadership.
        std::future::pending::<()>().await;
    }

    /// Configures a partition's feed, retrying until it succeeds, and returns its status.
    async fn configured(&self, partition: PartitionId, removals: Removals) -> FeedStatus {
        let task =
            self.shared.webhooks.tasks.reporter(&format!("events of {}/{}", self.hub.name(), partition.0));
        loop {
            match self.configure(partition, removals).await {
                Ok(status) => return status,
                Err(why) => {
                    let hub = self.hub.name();
                    tracing::warn!(code = codes::EVENTS_WAIT.id, hub, partition = partition.0, %why, "event feed is not configured yet");
                    tokio::time::sleep(RETRY.delay(task.failed(&why), None)).await;
                }
            }
        }
    }

    /// Keeps subscriptions unknown to this node: other nodes may have them configured, so their events must wait.
    async fn configure(&self, partition: PartitionId, removals: Removals) -> Result<FeedStatus, Unavailable> {
        if removals == Removals::Confirmed {
            self.confirm_subscriptions().await?;
        }
        let (status, settings) = (self.hub.feed(partition).await?, &self.shared.webhooks.config.events);
        let names = status.subscriptions.iter().map(|known| &known.name);
        let (mut ended, mut unknown): (Vec<&String>, Vec<&String>) =
            names.clone().filter(|name| !self.is_served(name)).partition(|name| self.has_hub_ended(name));
        ended.retain(|_| removals == Removals::Postponed);
        unknown
            .retain(|name| self.own.webhooks.contains_key(*name) || !settings.names(self.hub.name(), name));
        let mut keep = if ended.is_empty() { self.keep } else { self.keep.max(status.keep) };
        if !unknown.is_empty() {
            let (code, hub) = (codes::SUBSCRIPTION_UNKNOWN.id, self.hub.name());
            tracing::warn!(code, hub, partition = partition.0, subscriptions = ?unknown, "events are waiting for a node that has their subscription configured");
            keep = keep.max(status.keep);
        }
        // Retention may have been raised for a failed receiver on every node but this one.
        let is_behind = |upto: u64| status.last.saturating_sub(upto) > keep;
        if status.subscriptions.iter().any(|known| self.is_served(&known.name) && is_behind(known.upto)) {
            keep = keep.max(status.keep);
        }
        let wanted: BTreeSet<&String> =
            self.subscriptions.iter().map(|(known, _)| &known.name).chain(unknown).chain(ended).collect();
        // A previous leader may have stopped while deleting the feed's events.
        let has_leftovers = keep == 0 && status.last >= status.first.max(1);
        if status.keep == keep && names.eq(wanted.iter().copied()) && !has_leftovers {
            return Ok(status);
        }
        let wanted = ConfigureFeed { keep, subscriptions: wanted.into_iter().cloned().collect() };
        self.hub.submit_to_partition(partition, Command::ConfigureFeed(wanted)).await?;
        let status = self.hub.feed(partition).await?;
        // The remaining steps of an earlier deletion undo the change.
        let has_cursor = |name: &String| status.subscriptions.iter().any(|known| known.name == *name);
        let is_complete = self.subscriptions.iter().all(|(known, _)| has_cursor(&known.name));
        if is_complete { Ok(status) } else { Err(Unavailable::Unknown) }
    }
}

/// A running webhook sender.
#[derive(Debug)]
struct SenderTask {
    shared: Arc<Shared>,
    hub: Arc<Hub>,
    partition: PartitionId,
    lineage: u64,
    subscription: Subscription,
    receiver: Arc<Receiver>,
}

impl Drop for SenderTask {
    fn drop(&mut self) {
        self.report(None);
    }
}

impl SenderTask {
    async fn go(self, upto: u64) {
        let retry_for = self.shared.webhooks.config.events.retry_for;
        let settings = SenderSettings {
            subscription: self.subscription.name.clone(),
            wanted: self.subscription.wanted.clone(),
            batch: self.subscription.batch,
            retry_for,
            ack_batch_size: ACK_BATCH_SIZE,
        };
        let mut webhook_sender = WebhookSender::new(settings, upto);
        let Some(mut growth) = self.hub.feed_growth(self.partition) else { return };
        let (mut asked, mut failure) = (*growth.borrow(), None);
        loop {
            // Interleave new events and dead letters, so that neither starves the other.
            if growth.has_changed().unwrap_or(false) {
                notify_growth(&mut webhook_sender, &mut growth, &mut asked);
            }
            let step = webhook_sender.next(self.now());
            let done = match step {
                Step::Read { after } => self.read(&mut webhook_sender, after).await,
                Step::ReadLetters { after } => self.read_letters(&mut webhook_sender, after).await,
                Step::Acknowledge(ack) => {
                    let asked =
                        self.hub.submit_to_partition(self.partition, Command::AcknowledgeFeed(ack)).await;
                    asked.map(|_| webhook_sender.on_acknowledged())
                }
                Step::Post(events) => {
                    match self.post(&events).await {
                        // Short waits let settled events be acknowledged during the pause.
                        Err(pause) => tokio::time::sleep(pause.min(Duration::from_secs(1))).await,
                        Ok(Outcome::Refused(_)) if events.len() > 1 => webhook_sender.on_batch_refused(),
                        Ok(outcome) => {
                            failure = self.count(&outcome, &events, failure.as_deref());
                            self.report(failure.as_deref());
                            webhook_sender.on_posted(outcome, self.now());
                        }
                    }
                    Ok(())
                }
                Step::Pause(pause) => {
                    tokio::time::sleep(pause).await;
                    Ok(())
                }
                Step::Rest => {
                    // Undelivered events have become dead letters.
                    self.report(None);
                    if growth.changed().await.is_err() {
                        return;
                    }
                    notify_growth(&mut webhook_sender, &mut growth, &mut asked);
                    Ok(())
                }
            };
            if done.is_err() {
                webhook_sender.on_unavailable(self.now());
            }
        }
    }

    fn report(&self, failure: Option<&str>) {
        self.hub.webhook_failures.set(&self.subscription.name, self.partition, failure);
    }

    fn now(&self) -> Duration {
        self.shared.webhooks.platform.clock.monotonic()
    }

    async fn read(&self, webhook_sender: &mut WebhookSender, after: u64) -> Result<(), Unavailable> {
        let events = self.hub.feed_events(self.partition, after, PAGE).await?;
        let missed = events.first().map_or(0, |first| first.number.saturating_sub(after + 1));
        if missed > 0 {
            self.hub.metrics().events_missed.inc_by(missed);
            let (hub, subscription) = (self.hub.name(), &self.subscription.name);
            tracing::warn!(
                code = codes::EVENTS_MISSED.id,
                hub,
                subscription,
                missed,
                "events were dropped before delivery"
            );
        }
        webhook_sender.on_read(events);
        Ok(())
    }

    async fn read_letters(&self, webhook_sender: &mut WebhookSender, after: u64) -> Result<(), Unavailable> {
        let name = self.subscription.name.clone();
        webhook_sender.on_letters(self.hub.feed_letters(self.partition, name, after, PAGE).await?);
        Ok(())
    }

    async fn post(&self, events: &[LifecycleEvent]) -> Result<Outcome, Duration> {
        let origin = self.origin();
        let subscription = &self.subscription;
        let (kind, body) = envelope::body((subscription.format, subscription.batch), &origin, events);
        let mut id = events.first().map(|event| origin.id(event)).unwrap_or_default();
        // Receivers deduplicate by id, and a retry may contain more events than the original post.
        id.extend(events.iter().skip(1).map(|event| format!("-{}", event.number)).next_back());
        self.receiver.post(id, (kind, body)).await
    }

    fn origin(&self) -> Origin {
        self.hub.event_origin(self.partition, self.lineage)
    }

    /// Records the outcome and returns any failure reason. A reason equal to `before` is not logged again.
    fn count(&self, outcome: &Outcome, events: &[LifecycleEvent], before: Option<&str>) -> Option<String> {
        let (hub, subscription) = (self.hub.name(), &self.subscription.name);
        let count = u64::try_from(events.len()).unwrap_or(u64::MAX);
        let metrics = self.hub.metrics();
        match outcome {
            Outcome::Taken => {
                metrics.events_delivered.inc_by(count);
            }
            Outcome::Refused(why) => {
                metrics.events_refused.inc_by(count);
                tracing::warn!(code = codes::EVENT_REFUSED.id, hub, subscription, %why, "webhook rejected an event; stored as a dead letter");
            }
            Outcome::Failed(why) => {
                metrics.posts_failed.inc();
                if before != Some(why) {
                    tracing::warn!(code = codes::POST_FAILED.id, hub, subscription, %why, "webhook delivery failed; retrying");
                }
                return Some(why.clone());
            }
        }
        None
    }
}

/// `asked` is the count of dead-letter resend requests at the sender's last notification.
fn notify_growth(webhook_sender: &mut WebhookSender, growth: &mut watch::Receiver<u64>, asked: &mut u64) {
    webhook_sender.on_grown(Growth::Events);
    if std::mem::replace(asked, *growth.borrow_and_update()) != *asked {
        webhook_sender.on_grown(Growth::Letters);
    }
}
