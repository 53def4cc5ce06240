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
use node::events::sender::{Step, Terms, WebhookSender};
use partition::messages::{Event, Query, QueryResult, Request, Settled, Ticket};
use runtime::webhook::post::Outcome;

use super::World;
use super::process::HostedReplica;
use super::queue::{Asker, MS, Micros, ProcessId, SimEvent};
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
    life: ProcessId,
    partition: PartitionId,
    since: Micros,
    outcome: Outcome,
}

impl Posted {
    /// The node whose sender awaits it.
    pub fn node(&self) -> usize {
        self.life.node
    }
}

impl World {
    /// On a new leader, configures the feed and starts the webhook sender.
    pub(super) fn start_sender(&mut self, life: ProcessId, partition: PartitionId) {
        self.configure_feed(life, partition);
        let since = self.now;
        if let Some(resident) = self.resident(life, partition) {
            resident.webhook_sender = Some(ModelledSender { webhook_sender: None, is_busy: false, since });
        }
        self.wake_sender(life, partition, 5 * MS);
    }

    fn configure_feed(&mut self, life: ProcessId, partition: PartitionId) {
        let configure = ConfigureFeed { keep: KEEP, subscriptions: vec![SUBSCRIPTION.to_owned()] };
        let request = Box::new(Request::Partition(Command::ConfigureFeed(configure)));
        let at = self.soon(50, MS);
        self.queue.push(at, SimEvent::Ask { to: life.node, partition, request, asker: Asker::Peer });
    }

    /// The feed has grown.
    pub(super) fn feed_grew(&mut self, life: ProcessId, partition: PartitionId, by: Growth) {
        let Some(played) =
            self.resident(life, partition).and_then(|resident| resident.webhook_sender.as_mut())
        else {
            return;
        };
        if let Some(webhook_sender) = &mut played.webhook_sender {
            webhook_sender.on_grown(by);
        }
        self.wake_sender(life, partition, MS);
    }

    fn wake_sender(&mut self, life: ProcessId, partition: PartitionId, spread: u64) {
        let at = self.soon(50, spread);
        let played = self.resident(life, partition).and_then(|resident| resident.webhook_sender.as_mut());
        if let Some(played) = played.filter(|played| !played.is_busy) {
            played.is_busy = true;
            let since = played.since;
            self.queue.push(at, SimEvent::WebhookSender(life, partition, since));
        }
    }

    /// Runs the webhook sender's next step.
    pub(super) fn webhook_sender(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        since: Micros,
    ) -> Result<(), Violation> {
        let now = Duration::from_micros(self.now);
        let played = self.resident(life, partition).and_then(|resident| resident.webhook_sender.as_mut());
        let Some(played) = played.filter(|played| played.since == since) else { return Ok(()) };
        played.is_busy = false;
        let step = played.webhook_sender.as_mut().map(|webhook_sender| webhook_sender.next(now));
        let subscription = SUBSCRIPTION.to_owned();
        match step {
            None => self.sender_request(life, partition, Query::Feed),
            Some(Step::Read { after }) => {
                self.sender_request(life, partition, Query::FeedEvents { after, limit: PAGE })
            }
            Some(Step::ReadLetters { after }) => {
                self.sender_request(life, partition, Query::FeedLetters { subscription, after, limit: PAGE })
            }
            Some(Step::Acknowledge(told)) => {
                let request = Request::Partition(Command::AcknowledgeFeed(told));
                let Some(resident) = self.resident(life, partition) else { return Ok(()) };
                let ticket = Some(resident.sender_ticket());
                self.feed(life, partition, Event::asked(request, ticket))
            }
            Some(Step::Post(events)) => self.post(life, partition, &events),
            Some(Step::Pause(pause)) => {
                let pause = u64::try_from(pause.as_micros()).unwrap_or(MS);
                self.wake_sender(life, partition, pause.max(1));
                Ok(())
            }
            Some(Step::Rest) => Ok(()),
        }
    }

    fn sender_request(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        question: Query,
    ) -> Result<(), Violation> {
        let Some(resident) = self.resident(life, partition) else { return Ok(()) };
        let ticket = resident.sender_ticket();
        self.feed(life, partition, Event::Questioned { question, ticket })
    }

    /// Delivers a partition's reply or error to the webhook sender.
    pub(super) fn on_sender_reply(&mut self, life: ProcessId, partition: PartitionId, settled: Settled) {
        let now = Duration::from_micros(self.now);
        let played = self.resident(life, partition).and_then(|resident| resident.webhook_sender.as_mut());
        let Some(played) = played else { return };
        played.is_busy = false;
        let is_answered = matches!(settled, Settled::Answer(Ok(_)));
        match (&mut played.webhook_sender, settled) {
            (None, Settled::Answer(Ok(QueryResult::Feed(standing)))) => {
                played.webhook_sender = begun(&standing)
            }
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
        if is_answered && played.webhook_sender.is_none() && self.healed {
            self.configure_feed(life, partition);
        }
        self.wake_sender(life, partition, 2 * MS);
    }

    /// Posts events. The receiver accepts or rejects them, and its response may be lost or outlive
    /// the sender.
    fn post(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        events: &[LifecycleEvent],
    ) -> Result<(), Violation> {
        let trouble = if self.healed { 0 } else { 200 };
        let outcome = match () {
            () if self.random.chance(trouble / 2) => {
                self.marks.reach("lifecycle event refused for good");
                self.checkers.deliveries.on_refused(partition, events);
                Outcome::Refused("not wanted".to_owned())
            }
            () if self.random.chance(trouble) => Outcome::Failed("it did not arrive".to_owned()),
            () => {
                self.checkers.deliveries.on_received(partition, events)?;
                let is_unheard = self.random.chance(trouble);
                if is_unheard { Outcome::Failed("no answer".to_owned()) } else { Outcome::Taken }
            }
        };
        let at = self.soon(50, 5 * MS);
        let played = self.resident(life, partition).and_then(|resident| resident.webhook_sender.as_mut());
        if let Some(played) = played {
            played.is_busy = true;
            let since = played.since;
            self.queue.push(at, SimEvent::Posted(Posted { life, partition, since, outcome }));
        }
        Ok(())
    }

    /// Delivers a webhook response, if its sender still exists.
    pub(super) fn posted(&mut self, posted: Posted) {
        let Posted { life, partition, since, outcome } = posted;
        let now = Duration::from_micros(self.now);
        let played = self.resident(life, partition).and_then(|resident| resident.webhook_sender.as_mut());
        let Some(played) = played.filter(|played| played.since == since) else {
            return self.marks.reach("leader gone before its post was answered");
        };
        played.is_busy = false;
        let is_failed = matches!(outcome, Outcome::Failed(_));
        if let Some(webhook_sender) = &mut played.webhook_sender {
            webhook_sender.on_posted(outcome, now);
        }
        if is_failed {
            self.marks.reach("lifecycle event posted again");
        }
        self.wake_sender(life, partition, 2 * MS);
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
            self.queue.push(at, SimEvent::Ask { to, partition, request, asker: Asker::Peer });
        }
        any
    }

    /// Whether every leader's webhook sender has nothing left to do.
    pub fn senders_are_idle(&self) -> bool {
        (0..self.setup.partitions).map(PartitionId).all(|partition| {
            let node = self.leader(partition).and_then(|at| self.nodes.get(at));
            let resident = node.and_then(|node| node.process.as_ref()?.residents.get(&partition));
            let Some(resident) = resident else { return false };
            // Uncommitted events are delivered later.
            let is_committed = resident.core.committed().index == resident.core.group().last().index;
            let played = resident.webhook_sender.as_ref();
            is_committed && played.is_some_and(|played| played.webhook_sender.is_some() && !played.is_busy)
        })
    }

    /// Checks that the receiver has every event of each feed.
    pub fn look_at_deliveries(&mut self) -> Result<(), Violation> {
        for partition in (0..self.setup.partitions).map(PartitionId) {
            let Some(life) = self.leader(partition).and_then(|node| self.life(node)) else { continue };
            let Some(resident) = self.resident(life, partition) else { continue };
            let Ok(rows) = resident.core.whole() else { continue };
            let told = engine::partition::feed::events(&rows, 0, usize::MAX);
            let told = told.map_err(|needs| Violation {
                invariant: "EverythingIsTold",
                detail: format!("all rows are there, and yet {needs:?}"),
            })?;
            self.checkers.deliveries.check_all(partition, &told)?;
        }
        Ok(())
    }
}

impl HostedReplica {
    /// Issues a ticket for the webhook sender, which blocks until the reply.
    fn sender_ticket(&mut self) -> Ticket {
        if let Some(played) = &mut self.webhook_sender {
            played.is_busy = true;
        }
        self.ticket(Asker::WebhookSender)
    }
}

/// `None` where the feed is not configured yet.
fn begun(standing: &FeedStatus) -> Option<WebhookSender> {
    let known = standing.subscriptions.iter().find(|known| known.name == SUBSCRIPTION)?;
    let terms = Terms {
        subscription: known.name.clone(),
        wanted: Vec::new(),
        batch: 2,
        retry_for: RETRY_FOR,
        acknowledged_together: 1,
    };
    Some(WebhookSender::new(terms, known.upto))
}
