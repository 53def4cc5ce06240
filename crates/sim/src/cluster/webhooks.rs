//! Drives the production webhook sender on each leader, against a receiver that accepts, fails or
//! permanently rejects posts.
//!
//! Dead letters are redelivered after the faults end. Like any client, the sender sees only
//! committed replies, which may be lost.

use std::time::Duration;

use engine::id::PartitionId;
use engine::partition::command::Command;
use engine::partition::effect::Growth;
use engine::partition::feed::command::{ConfigureFeed, ResendEvents};
use engine::partition::feed::{FeedStatus, LifecycleEvent, dead_letters};
use node::events::sender::{SenderSettings, Step, WebhookSender};
use partition::messages::{Event, Query, QueryResult, Request, Settled, Ticket};
use runtime::webhook::post::Outcome;

use super::World;
use super::process::HostedReplica;
use super::queue::{MS, Micros, ProcessId, Requester, SimEvent};
use crate::violation::Violation;

/// The one subscription.
const SUBSCRIPTION: &str = "receiver";
/// More events than a run has.
const KEEP: u64 = 1_000_000;
/// A small page size, to exercise paging.
const PAGE: usize = 5;
/// The retry period, which must outlast the fault phase.
const RETRY_FOR: Duration = Duration::from_secs(600);

/// A leader's webhook sender.
#[derive(Debug)]
pub struct ModelledSender {
    /// `None` until the cursor has been read.
    webhook_sender: Option<WebhookSender>,
    /// A request or its reply is in flight.
    is_busy: bool,
    /// When its leadership began, which distinguishes it from other senders.
    since: Micros,
}

/// A webhook response in flight.
#[derive(Debug)]
pub struct Posted {
    process_id: ProcessId,
    partition: PartitionId,
    since: Micros,
    outcome: Outcome,
}

impl Posted {
    /// The node whose sender awaits it.
    pub fn node(&self) -> usize {
        self.process_id.node
    }
}

impl World {
    /// On a new leader, configures the feed and starts the webhook sender.
    pub(super) fn start_sender(&mut self, process_id: ProcessId, partition: PartitionId) {
        self.configure_feed(process_id, partition);
        let since = self.now;
        if let Some(hosted) = self.hosted_replica(process_id, partition) {
            hosted.webhook_sender = Some(ModelledSender { webhook_sender: None, is_busy: false, since });
        }
        self.wake_sender(process_id, partition, 5 * MS);
    }

    fn configure_feed(&mut self, process_id: ProcessId, partition: PartitionId) {
        let configure = ConfigureFeed { keep: KEEP, subscriptions: vec![SUBSCRIPTION.to_owned()] };
        let request = Box::new(Request::Partition(Command::ConfigureFeed(configure)));
        let at = self.soon(50, MS);
        self.queue
            .push(at, SimEvent::Ask { to: process_id.node, partition, request, requester: Requester::Peer });
    }

    /// The feed has grown.
    pub(super) fn feed_grew(&mut self, process_id: ProcessId, partition: PartitionId, by: Growth) {
        let Some(sender) =
            self.hosted_replica(process_id, partition).and_then(|hosted| hosted.webhook_sender.as_mut())
        else {
            return;
        };
        if let Some(webhook_sender) = &mut sender.webhook_sender {
            webhook_sender.on_grown(by);
        }
        self.wake_sender(process_id, partition, MS);
    }

    fn wake_sender(&mut self, process_id: ProcessId, partition: PartitionId, spread: u64) {
        let at = self.soon(50, spread);
        let sender =
            self.hosted_replica(process_id, partition).and_then(|hosted| hosted.webhook_sender.as_mut());
        if let Some(sender) = sender.filter(|sender| !sender.is_busy) {
            sender.is_busy = true;
            let since = sender.since;
            self.queue.push(at, SimEvent::WebhookSender(process_id, partition, since));
        }
    }

    /// Runs the webhook sender's next step.
    pub(super) fn webhook_sender(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        since: Micros,
    ) -> Result<(), Violation> {
        let now = Duration::from_micros(self.now);
        let sender =
            self.hosted_replica(process_id, partition).and_then(|hosted| hosted.webhook_sender.as_mut());
        let Some(sender) = sender.filter(|sender| sender.since == since) else { return Ok(()) };
        sender.is_busy = false;
        let step = sender.webhook_sender.as_mut().map(|webhook_sender| webhook_sender.next(now));
        let subscription = SUBSCRIPTION.to_owned();
        match step {
            None => self.sender_request(process_id, partition, Query::Feed),
            Some(Step::Read { after }) => {
                self.sender_request(process_id, partition, Query::FeedEvents { after, limit: PAGE })
            }
            Some(Step::ReadLetters { after }) => self.sender_request(
                process_id,
                partition,
                Query::FeedLetters { subscription, after, limit: PAGE },
            ),
            Some(Step::Acknowledge(ack)) => {
                let request = Request::Partition(Command::AcknowledgeFeed(ack));
                let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
                let ticket = Some(hosted.sender_ticket());
                self.feed(process_id, partition, Event::asked(request, ticket))
            }
            Some(Step::Post(events)) => self.post(process_id, partition, &events),
            Some(Step::Pause(pause)) => {
                let pause = u64::try_from(pause.as_micros()).unwrap_or(MS);
                self.wake_sender(process_id, partition, pause.max(1));
                Ok(())
            }
            Some(Step::Rest) => Ok(()),
        }
    }

    fn sender_request(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        query: Query,
    ) -> Result<(), Violation> {
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let ticket = hosted.sender_ticket();
        self.feed(process_id, partition, Event::Query { query, ticket })
    }

    /// Delivers a partition's reply or error to the webhook sender.
    pub(super) fn on_sender_reply(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        settled: Settled,
    ) {
        let now = Duration::from_micros(self.now);
        let sender =
            self.hosted_replica(process_id, partition).and_then(|hosted| hosted.webhook_sender.as_mut());
        let Some(sender) = sender else { return };
        sender.is_busy = false;
        let is_answered = matches!(settled, Settled::Answer(Ok(_)));
        match (&mut sender.webhook_sender, settled) {
            (None, Settled::Answer(Ok(QueryResult::Feed(status)))) => sender.webhook_sender = begun(&status),
            (Some(webhook_sender), Settled::Answer(Ok(QueryResult::FeedEvents(events)))) => {
                webhook_sender.on_read(events)
            }
            (Some(webhook_sender), Settled::Answer(Ok(QueryResult::FeedLetters(letters)))) => {
                webhook_sender.on_letters(letters);
            }
            (Some(webhook_sender), Settled::Reply(Ok(_))) => webhook_sender.on_acknowledged(),
            (Some(webhook_sender), Settled::Answer(Err(_)) | Settled::Reply(Err(_))) => {
                webhook_sender.on_unavailable(now)
            }
            (None | Some(_), _) => {}
        }
        // The configuration was rejected, for example during a leadership transfer. The server also retries.
        if is_answered && sender.webhook_sender.is_none() && self.healed {
            self.configure_feed(process_id, partition);
        }
        self.wake_sender(process_id, partition, 2 * MS);
    }

    /// Posts events. The receiver accepts or rejects them, and its response may be lost or outlive
    /// the sender.
    fn post(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        events: &[LifecycleEvent],
    ) -> Result<(), Violation> {
        let fault_rate = if self.healed { 0 } else { 200 };
        let outcome = match () {
            () if self.random.chance(fault_rate / 2) => {
                self.marks.reach("lifecycle event refused for good");
                self.checkers.deliveries.on_refused(partition, events);
                Outcome::Refused("not wanted".to_owned())
            }
            () if self.random.chance(fault_rate) => Outcome::Failed("it did not arrive".to_owned()),
            () => {
                self.checkers.deliveries.on_received(partition, events)?;
                let is_lost = self.random.chance(fault_rate);
                if is_lost { Outcome::Failed("no answer".to_owned()) } else { Outcome::Taken }
            }
        };
        let at = self.soon(50, 5 * MS);
        let sender =
            self.hosted_replica(process_id, partition).and_then(|hosted| hosted.webhook_sender.as_mut());
        if let Some(sender) = sender {
            sender.is_busy = true;
            let since = sender.since;
            self.queue.push(at, SimEvent::Posted(Posted { process_id, partition, since, outcome }));
        }
        Ok(())
    }

    /// Delivers a webhook response, if its sender still exists.
    pub(super) fn posted(&mut self, posted: Posted) {
        let Posted { process_id, partition, since, outcome } = posted;
        let now = Duration::from_micros(self.now);
        let sender =
            self.hosted_replica(process_id, partition).and_then(|hosted| hosted.webhook_sender.as_mut());
        let Some(sender) = sender.filter(|sender| sender.since == since) else {
            return self.marks.reach("leader gone before its post was answered");
        };
        sender.is_busy = false;
        let is_failed = matches!(outcome, Outcome::Failed(_));
        if let Some(webhook_sender) = &mut sender.webhook_sender {
            webhook_sender.on_posted(outcome, now);
        }
        if is_failed {
            self.marks.reach("lifecycle event posted again");
        }
        self.wake_sender(process_id, partition, 2 * MS);
    }

    /// Requests redelivery of all dead letters. Returns whether there were any.
    pub fn resend_letters(&mut self) -> bool {
        let mut any = false;
        for partition in (0..self.setup.partitions).map(PartitionId) {
            let Some(to) = self.leader(partition) else { continue };
            let letters = self.rows_at_leader(partition).map(|rows| dead_letters(&rows, SUBSCRIPTION, 0, 1));
            if !matches!(letters, Some(Ok(letters)) if !letters.is_empty()) {
                continue;
            }
            any = true;
            let resend = ResendEvents { subscription: SUBSCRIPTION.to_owned(), ..ResendEvents::default() };
            let request = Box::new(Request::Partition(Command::ResendEvents(resend)));
            let at = self.soon(50, MS);
            self.queue.push(at, SimEvent::Ask { to, partition, request, requester: Requester::Peer });
        }
        any
    }

    /// Whether every leader's webhook sender has nothing left to do.
    pub fn senders_are_idle(&self) -> bool {
        (0..self.setup.partitions).map(PartitionId).all(|partition| {
            let node = self.leader(partition).and_then(|at| self.nodes.get(at));
            let hosted = node.and_then(|node| node.process.as_ref()?.replicas.get(&partition));
            let Some(hosted) = hosted else { return false };
            // Uncommitted events are delivered later.
            let is_committed = hosted.core.committed().index == hosted.core.group().last().index;
            let sender = hosted.webhook_sender.as_ref();
            is_committed && sender.is_some_and(|sender| sender.webhook_sender.is_some() && !sender.is_busy)
        })
    }

    /// Checks that the receiver has every event of each feed.
    pub fn check_deliveries(&mut self) -> Result<(), Violation> {
        for partition in (0..self.setup.partitions).map(PartitionId) {
            let Some(process_id) = self.leader(partition).and_then(|node| self.process_id(node)) else {
                continue;
            };
            let Some(hosted) = self.hosted_replica(process_id, partition) else { continue };
            let Ok(rows) = hosted.core.whole() else { continue };
            let reported = engine::partition::feed::events(&rows, 0, usize::MAX);
            let reported = reported.map_err(|needs| Violation {
                invariant: "EverythingIsTold",
                detail: format!("all rows are there, and yet {needs:?}"),
            })?;
            self.checkers.deliveries.check_all(partition, &reported)?;
        }
        Ok(())
    }
}

impl HostedReplica {
    /// Issues a ticket for the webhook sender, which blocks until the reply.
    fn sender_ticket(&mut self) -> Ticket {
        if let Some(sender) = &mut self.webhook_sender {
            sender.is_busy = true;
        }
        self.ticket(Requester::WebhookSender)
    }
}

/// `None` where the feed is not configured yet.
fn begun(status: &FeedStatus) -> Option<WebhookSender> {
    let known = status.subscriptions.iter().find(|known| known.name == SUBSCRIPTION)?;
    let terms = SenderSettings {
        subscription: known.name.clone(),
        wanted: Vec::new(),
        batch: 2,
        retry_for: RETRY_FOR,
        ack_batch_size: 1,
    };
    Some(WebhookSender::new(terms, known.upto))
}
