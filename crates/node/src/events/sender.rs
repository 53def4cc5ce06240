//! The delivery state machine for one subscription and partition.
//!
//! It does no I/O and reads no clock: [`WebhookSender::next`] returns a step, and the `on_` methods take its
//! result. `delivery` and the simulator both drive it.
//!
//! An event is acknowledged only once it is *settled*: accepted by the receiver, filtered out, or kept as a
//! dead letter.

use std::collections::VecDeque;
use std::time::Duration;

use engine::partition::effect::Growth;
use engine::partition::feed::command::{AcknowledgeFeed, Undelivered};
use engine::partition::feed::{DeadLetter, Lifecycle, LifecycleEvent};
use partition::mutants;
use runtime::retry::RetryPolicy;
use runtime::webhook::post::Outcome;

/// The backoff of all webhook requests.
pub(super) const RETRY: RetryPolicy = RetryPolicy::new(Duration::from_secs(1), Duration::from_secs(60));

/// Settled events are acknowledged within this time, even while more are in flight.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(1);

/// A subscription's delivery settings.
#[derive(Debug, Clone)]
pub struct SenderSettings {
    pub subscription: String,
    /// Event types to deliver; empty means all.
    pub wanted: Vec<Lifecycle>,
    /// Maximum events per request.
    pub batch: usize,
    /// How long to retry before an event becomes a dead letter.
    pub retry_for: Duration,
    /// Events per acknowledgement while more are pending.
    pub ack_batch_size: u64,
}

/// What to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Read committed events beyond this one; then [`WebhookSender::on_read`].
    Read {
        /// The last event already read.
        after: u64,
    },
    /// Read a page of dead letters; then [`WebhookSender::on_letters`].
    ReadLetters {
        /// The event number of the last dead letter already read.
        after: u64,
    },
    /// Post these; then [`WebhookSender::on_posted`].
    Post(Vec<LifecycleEvent>),
    /// Propose this; then [`WebhookSender::on_acknowledged`] or [`WebhookSender::on_unavailable`].
    Acknowledge(AcknowledgeFeed),
    /// Call `next` again after this delay, or when the feed grows.
    Pause(Duration),
    /// Nothing to do until the feed grows.
    Rest,
}

#[derive(Debug)]
struct Batch {
    events: Vec<LifecycleEvent>,
    is_letter: bool,
    attempts: u32,
    since: Duration,
}

/// A subscription's delivery progress through one partition's feed.
#[derive(Debug)]
pub struct WebhookSender {
    settings: SenderSettings,
    /// The last settled event.
    settled: u64,
    acknowledged: u64,
    /// Since when settled events may have been awaiting acknowledgement.
    owes_since: Duration,
    read: VecDeque<LifecycleEvent>,
    batch: Option<Batch>,
    /// Events up to this number are posted one by one, because their batch was refused.
    unbatched_until: u64,
    dead: Vec<Undelivered>,
    delivered: Vec<u64>,
    /// End of the current backoff.
    pause_until: Duration,
    for_events: PollState,
    /// This scans all dead letters, so it is due only after a resend request.
    for_letters: PollState,
    /// Position of that scan, and the dead letters found but not yet posted.
    letters_after: u64,
    wanted_again: VecDeque<LifecycleEvent>,
    /// Dead-letter steps allowed before the next read of events: as many as the last read had posts. This
    /// keeps a busy feed from starving resends.
    letters_turn: usize,
}

/// Progress of a poll for new items.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PollState {
    /// Also set if the feed grew after the last poll began, since that result may be stale.
    Due,
    Begun,
    Done,
}

impl PollState {
    /// The state after a poll returns.
    fn after(self, has_found: bool) -> Self {
        if self == Self::Begun && !has_found { Self::Done } else { Self::Due }
    }
}

impl WebhookSender {
    /// Resumes after the last acknowledged event.
    pub fn new(settings: SenderSettings, acknowledged: u64) -> Self {
        Self {
            settings,
            settled: acknowledged,
            acknowledged,
            owes_since: Duration::ZERO,
            read: VecDeque::new(),
            batch: None,
            unbatched_until: 0,
            dead: Vec::new(),
            delivered: Vec::new(),
            pause_until: Duration::ZERO,
            for_events: PollState::Due,
            for_letters: PollState::Due,
            letters_after: 0,
            wanted_again: VecDeque::new(),
            letters_turn: 0,
        }
    }

    /// The next step. `now` must be monotonic.
    pub fn next(&mut self, now: Duration) -> Step {
        if now < self.pause_until {
            return Step::Pause(self.pause_until - now);
        }
        let is_late = self.owed() > 0 && now >= self.owes_since + ACKNOWLEDGED_WITHIN;
        if is_late || self.owed() >= self.settings.ack_batch_size {
            self.owes_since = now;
            return self.acknowledgement();
        }
        if self.owed() == 0 && self.batch.is_none() {
            self.owes_since = now;
        }
        if self.batch.is_none() {
            self.batch = self.take(now);
            let last = self.batch.as_ref().and_then(|batch| batch.events.last());
            if let Some(last) = last.filter(|_| mutants::active("acknowledged-before-posted")) {
                self.settled = last.number;
                return self.acknowledgement();
            }
        }
        if let Some(batch) = &self.batch {
            return Step::Post(batch.events.clone());
        }
        let has_letters = !self.wanted_again.is_empty() || self.for_letters != PollState::Done;
        if self.for_events != PollState::Done && !(has_letters && self.letters_turn > 0) {
            self.for_events = PollState::Begun;
            return Step::Read { after: self.settled };
        }
        self.letters_turn = self.letters_turn.saturating_sub(1);
        if let Some(event) = self.wanted_again.pop_front() {
            let batch = Batch { events: vec![event], is_letter: true, attempts: 0, since: now };
            return Step::Post(self.batch.insert(batch).events.clone());
        }
        // Acknowledge first, or the scan would find dead letters that were just resent.
        if self.for_letters != PollState::Done && self.dead.is_empty() && self.delivered.is_empty() {
            self.for_letters = PollState::Begun;
            return Step::ReadLetters { after: self.letters_after };
        }
        if self.owed() > 0 { self.acknowledgement() } else { Step::Rest }
    }

    /// Approximate number of settled but unacknowledged events and dead letters.
    fn owed(&self) -> u64 {
        (self.settled - self.acknowledged).max((self.dead.len() + self.delivered.len()) as u64)
    }

    fn acknowledgement(&self) -> Step {
        Step::Acknowledge(AcknowledgeFeed {
            subscription: self.settings.subscription.clone(),
            upto: self.settled,
            dead: self.dead.clone(),
            delivered: self.delivered.clone(),
        })
    }

    /// Builds the next batch, settling filtered-out events as it goes.
    fn take(&mut self, now: Duration) -> Option<Batch> {
        let mut events = Vec::new();
        let is_unbatched = self.read.front().is_some_and(|event| event.number <= self.unbatched_until);
        let events_max = if is_unbatched { 1 } else { self.settings.batch.max(1) };
        while let Some(event) = self.read.front() {
            let SenderSettings { subscription, wanted, .. } = &self.settings;
            let is_wanted = (wanted.is_empty() || wanted.contains(&event.what))
                && event.carried.as_ref().is_none_or(|it| it.awaited_by.contains(subscription));
            if !is_wanted && events.is_empty() {
                self.settled = event.number;
            }
            if is_wanted && events.len() >= events_max {
                break;
            }
            events.extend(self.read.pop_front().filter(|_| is_wanted));
        }
        (!events.is_empty()).then_some(Batch { events, is_letter: false, attempts: 0, since: now })
    }

    /// Takes newly read events. An empty list means that the sender has caught up.
    pub fn on_read(&mut self, events: Vec<LifecycleEvent>) {
        self.for_events = self.for_events.after(!events.is_empty());
        self.letters_turn = events.len().div_ceil(self.settings.batch.max(1));
        self.read.extend(events);
    }

    /// Takes a page of dead letters and queues those marked for resending. An empty page ends the scan.
    pub fn on_letters(&mut self, letters: Vec<DeadLetter>) {
        if let (PollState::Begun, Some(last)) = (self.for_letters, letters.last()) {
            self.letters_after = last.event.number;
        }
        self.for_letters = self.for_letters.after(!letters.is_empty());
        self.wanted_again
            .extend(letters.into_iter().filter(|letter| letter.again).map(|letter| letter.event));
    }

    /// Notes new events or a resend request.
    pub fn on_grown(&mut self, by: Growth) {
        match by {
            Growth::Events => self.for_events = PollState::Due,
            Growth::Letters => (self.for_letters, self.letters_after) = (PollState::Due, 0),
        }
    }

    /// Takes the result of a post.
    pub fn on_posted(&mut self, outcome: Outcome, now: Duration) {
        let Some(mut batch) = self.batch.take() else { return };
        batch.attempts = batch.attempts.saturating_add(1);
        match outcome {
            Outcome::Taken => self.settle(&batch, None),
            Outcome::Refused(why) => self.settle(&batch, Some(&why)),
            // A dead letter gets one attempt per resend request.
            Outcome::Failed(why) if batch.is_letter => self.settle(&batch, Some(&why)),
            Outcome::Failed(why) if now.saturating_sub(batch.since) >= self.settings.retry_for => {
                self.settle(&batch, Some(&why));
            }
            Outcome::Failed(_) => {
                self.pause_until = now + RETRY.delay(batch.attempts, None);
                self.batch = Some(batch);
            }
        }
    }

    /// The receiver refused a post of several events. Posts each alone, so that only the cause becomes a dead
    /// letter.
    pub fn on_batch_refused(&mut self) {
        for event in self.batch.take().into_iter().flat_map(|batch| batch.events).rev() {
            self.unbatched_until = self.unbatched_until.max(event.number);
            self.read.push_front(event);
        }
    }

    fn settle(&mut self, batch: &Batch, failed: Option<&str>) {
        let numbers = batch.events.iter().map(|event| event.number);
        match failed {
            Some(why) => self.dead.extend(numbers.map(|number| Undelivered {
                number,
                why: why.chars().take(512).collect(),
                attempts: batch.attempts,
            })),
            None if batch.is_letter => self.delivered.extend(numbers),
            None => {}
        }
        if let (false, Some(last)) = (batch.is_letter, batch.events.last()) {
            self.settled = self.settled.max(last.number);
        }
    }

    /// The acknowledgement is committed.
    pub fn on_acknowledged(&mut self) {
        self.acknowledged = self.settled;
        self.dead.clear();
        self.delivered.clear();
    }

    /// The partition is temporarily unavailable.
    pub fn on_unavailable(&mut self, now: Duration) {
        self.pause_until = now + RETRY.delay(1, None);
    }
}

#[cfg(test)]
mod tests {
    use engine::time::Timestamp;

    use super::*;

    fn event(number: u64, what: Lifecycle) -> LifecycleEvent {
        LifecycleEvent {
            number,
            what,
            at: Timestamp::ZERO,
            instance: "a".to_owned(),
            execution: String::new(),
            name: "order".to_owned(),
            version: None,
            reason: String::new(),
            lease: None,
            carried: None,
        }
    }

    fn webhook_sender(batch: usize) -> WebhookSender {
        let wanted = vec![Lifecycle::Started, Lifecycle::Completed];
        let subscription = "mail".to_owned();
        let retry_for = Duration::from_secs(100);
        WebhookSender::new(SenderSettings { subscription, wanted, batch, retry_for, ack_batch_size: 64 }, 4)
    }

    fn posted(step: Step) -> Vec<u64> {
        match step {
            Step::Post(events) => events.iter().map(|event| event.number).collect(),
            other => panic!("{other:?} is no post"),
        }
    }

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn filtered_events_are_settled_without_a_post() {
        let mut webhook_sender = webhook_sender(10);
        assert_eq!(webhook_sender.next(at(0)), Step::Read { after: 4 });
        webhook_sender.on_read(vec![
            event(5, Lifecycle::Started),
            event(6, Lifecycle::Suspended),
            event(7, Lifecycle::Completed),
            event(8, Lifecycle::Purged),
        ]);
        assert_eq!(posted(webhook_sender.next(at(0))), [5, 7]);
        webhook_sender.on_posted(Outcome::Taken, at(0));
        assert_eq!(webhook_sender.next(at(0)), Step::ReadLetters { after: 0 });
        webhook_sender.on_letters(Vec::new());
        assert_eq!(webhook_sender.next(at(0)), Step::Read { after: 7 });
        webhook_sender.on_read(vec![event(8, Lifecycle::Purged)]);
        assert_eq!(webhook_sender.next(at(0)), Step::Read { after: 8 });
        webhook_sender.on_read(Vec::new());
        assert!(
            matches!(webhook_sender.next(at(0)), Step::Acknowledge(reported) if reported.upto == 8 && reported.dead.is_empty())
        );
        webhook_sender.on_acknowledged();
        assert_eq!(webhook_sender.next(at(0)), Step::Rest);
    }

    #[test]
    fn failed_post_is_retried_with_backoff_and_then_dead_lettered() {
        let mut webhook_sender = webhook_sender(1);
        webhook_sender.next(at(0));
        webhook_sender.on_read(vec![event(5, Lifecycle::Started), event(6, Lifecycle::Completed)]);
        let mut now = at(0);
        let mut posts = 0;
        while now < at(200) {
            match webhook_sender.next(now) {
                Step::Post(events) if events[0].number == 5 => {
                    posts += 1;
                    webhook_sender.on_posted(Outcome::Failed("no answer".to_owned()), now);
                }
                Step::Pause(pause) => now += pause,
                Step::Acknowledge(ack) => {
                    assert_eq!((ack.upto, ack.dead[0].number, ack.dead[0].attempts), (5, 5, posts));
                    webhook_sender.on_acknowledged();
                    assert_eq!(posted(webhook_sender.next(now)), [6], "the next one continues");
                    return;
                }
                other => panic!("{other:?} at {now:?}"),
            }
        }
        panic!("it was never given up");
    }

    #[test]
    fn feed_growth_during_a_read_is_not_missed() {
        let mut webhook_sender = webhook_sender(1);
        assert_eq!(webhook_sender.next(at(0)), Step::Read { after: 4 });
        webhook_sender.on_grown(Growth::Events);
        webhook_sender.on_read(Vec::new());
        assert_eq!(webhook_sender.next(at(0)), Step::Read { after: 4 });
        webhook_sender.on_read(Vec::new());
        assert_eq!(webhook_sender.next(at(0)), Step::ReadLetters { after: 0 });
        webhook_sender.on_grown(Growth::Events);
        webhook_sender.on_letters(Vec::new());
        assert_eq!(webhook_sender.next(at(0)), Step::Read { after: 4 });
        webhook_sender.on_read(Vec::new());
        assert_eq!(
            webhook_sender.next(at(0)),
            Step::Rest,
            "new events do not trigger a scan of dead letters"
        );
        for _ in 0..2 {
            webhook_sender.on_grown(Growth::Letters);
            webhook_sender.on_letters(Vec::new());
            assert_eq!(webhook_sender.next(at(0)), Step::ReadLetters { after: 0 });
        }
    }

    #[test]
    fn dead_letter_is_resent_on_request() {
        let mut webhook_sender = webhook_sender(1);
        webhook_sender.next(at(0));
        webhook_sender.on_read(Vec::new());
        assert_eq!(webhook_sender.next(at(0)), Step::ReadLetters { after: 0 });
        let letter = |number, again| DeadLetter {
            event: event(number, Lifecycle::Started),
            why: String::new(),
            attempts: 1,
            at: Timestamp::ZERO,
            again,
        };
        webhook_sender.on_letters(vec![letter(1, false), letter(2, true)]);
        assert_eq!(posted(webhook_sender.next(at(0))), [2]);
        webhook_sender.on_posted(Outcome::Taken, at(0));
        assert!(
            matches!(webhook_sender.next(at(0)), Step::Acknowledge(reported) if reported.delivered == [2] && reported.upto == 4)
        );
        webhook_sender.on_acknowledged();
        assert_eq!(webhook_sender.next(at(0)), Step::ReadLetters { after: 2 }, "none is passed twice");
        webhook_sender.on_grown(Growth::Letters);
        webhook_sender.on_letters(vec![letter(3, false)]);
        assert_eq!(webhook_sender.next(at(0)), Step::ReadLetters { after: 0 }, "unless requested since");
    }

    #[test]
    fn new_events_do_not_starve_dead_letters_and_refusals_share_an_acknowledgement() {
        let (mut webhook_sender, mut letters, mut acknowledgements) = (webhook_sender(1), Vec::new(), 0);
        let letter = |number| DeadLetter {
            event: event(number, Lifecycle::Started),
            why: String::new(),
            attempts: 1,
            at: Timestamp::ZERO,
            again: true,
        };
        for _ in 0..100 {
            match webhook_sender.next(at(0)) {
                Step::Read { after } => webhook_sender
                    .on_read((1..=8).map(|more| event(after + more, Lifecycle::Started)).collect()),
                Step::ReadLetters { after } => {
                    webhook_sender.on_letters((after + 1..=4).map(letter).collect())
                }
                Step::Post(events) => {
                    letters.extend(Some(events[0].number).filter(|number| *number <= 4));
                    webhook_sender.on_posted(Outcome::Refused("no".to_owned()), at(0));
                }
                Step::Acknowledge(_) => {
                    acknowledgements += 1;
                    webhook_sender.on_acknowledged();
                }
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(letters, [1, 2, 3, 4]);
        assert!((1..=3).contains(&acknowledgements), "{acknowledgements}");
    }

    #[test]
    fn a_refused_batch_is_posted_again_one_by_one() {
        let mut sender = webhook_sender(3);
        sender.on_read((5..=9).map(|number| event(number, Lifecycle::Started)).collect());
        assert_eq!(posted(sender.next(at(0))), [5, 6, 7]);
        sender.on_batch_refused();
        for expected in [vec![5], vec![6], vec![7], vec![8, 9]] {
            assert_eq!(posted(sender.next(at(0))), expected);
            let outcome = if expected == [6] { Outcome::Refused(String::new()) } else { Outcome::Taken };
            sender.on_posted(outcome, at(0));
        }
        let Step::Acknowledge(settled) = sender.next(at(1)) else { panic!("no acknowledgement") };
        assert_eq!((settled.upto, settled.dead.len(), settled.dead[0].number), (9, 1, 6));
    }
}
