//! A subscription's receiver: signs requests to it, limits their number, and pauses when it asks to.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::StatusCode;
use runtime::config::Subscription;
use runtime::retry::{RetryPolicy, retry_after};
use runtime::webhook::envelope::Format;
use runtime::webhook::post::{self, Connections, Outcome, Post};
use tokio::sync::Semaphore;

use crate::Node;

const RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3_600);
/// How often a receiver that keeps answering 410 is probed.
const GONE_RETRY: RetryPolicy = RetryPolicy::new(Duration::from_secs(1), Duration::from_secs(3_600));

/// Shared by the senders of all partitions that this node leads.
#[derive(Debug)]
pub(super) struct Receiver {
    node: Arc<Node>,
    subscription: Subscription,
    connections: Connections,
    posts: Arc<Semaphore>,
    pause: Mutex<Pause>,
}

#[derive(Debug, Default)]
struct Pause {
    /// Monotonic time before which nothing is sent.
    until: Duration,
    /// Consecutive rounds of requests that got 410.
    gone: u32,
}

impl Pause {
    fn record(&mut self, status: StatusCode, retry_after: Option<Duration>, now: Duration) {
        if status != StatusCode::GONE {
            self.gone = 0;
        } else if now >= self.until {
            self.gone += 1;
            self.until = now + GONE_RETRY.delay(self.gone, None);
        }
        self.until = self.until.max(now + retry_after.unwrap_or_default().min(RETRY_AFTER_MAX));
    }
}

fn classify(format: Format, status: StatusCode) -> Outcome {
    // Event Grid does not retry these for a handler. From a topic, they mean a key that can be corrected.
    let is_denied = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status);
    match post::judged(status) {
        Outcome::Failed(why) if is_denied && format == Format::EventGrid => Outcome::Refused(why),
        outcome => outcome,
    }
}

impl Receiver {
    pub(super) fn new(node: &Arc<Node>, subscription: &Subscription, connections: &Connections) -> Self {
        Self {
            node: Arc::clone(node),
            subscription: subscription.clone(),
            connections: connections.clone(),
            posts: Arc::new(Semaphore::new(node.config().events.posts_max)),
            pause: Mutex::default(),
        }
    }

    fn pause(&self) -> MutexGuard<'_, Pause> {
        self.pause.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Posts a content type and a body. During a pause, sends nothing and returns the time that is left.
    pub(super) async fn post(&self, id: String, body: (&'static str, String)) -> Result<Outcome, Duration> {
        // Wait before signing: receivers reject a signature that is minutes old.
        let permit = Arc::clone(&self.posts).acquire_owned().await.ok();
        let clock = &self.node.platform().clock;
        let left = self.pause().until.saturating_sub(clock.monotonic());
        if !left.is_zero() {
            return Err(left);
        }
        let request = Post { permit, ..self.sign(id, body) };
        let (headers, timeout) = (self.subscription.headers.clone(), self.node.config().events.timeout);
        let head = match post::exchange(&self.connections, request, headers, timeout).await {
            Ok(head) => head,
            Err(outcome) => return Ok(outcome),
        };
        self.pause().record(head.status, retry_after(&head, clock.wall()), clock.monotonic());
        Ok(classify(self.subscription.format, head.status))
    }

    fn sign(&self, id: String, (kind, body): (&str, String)) -> Post {
        let Subscription { secret, format, url, .. } = &self.subscription;
        let seconds = i64::try_from(self.node.clock().wall().as_secs()).unwrap_or(i64::MAX);
        let mut headers = vec![("content-type", kind.to_owned()), ("webhook-timestamp", seconds.to_string())];
        headers.extend(secret.as_ref().map(|secret| ("webhook-signature", secret.sign(&id, seconds, &body))));
        headers.push(("webhook-id", id));
        if *format == Format::EventGrid {
            headers.push(("aeg-event-type", "Notification".to_owned()));
        }
        Post { url: url.clone(), headers, body, permit: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_follow_retry_after_and_grow_while_the_receiver_is_gone() {
        let mut pause = Pause::default();
        for (now, status, retry_after, until) in [
            (0, 429, Some(20), 20),
            (1, 200, None, 20),
            (20, 410, None, 21),
            (20, 410, None, 21),
            (21, 410, None, 23),
            (23, 200, None, 23),
            (23, 410, None, 24),
            (24, 503, Some(u64::MAX), 86_424),
        ] {
            let status = StatusCode::from_u16(status).unwrap();
            pause.record(status, retry_after.map(Duration::from_secs), Duration::from_secs(now));
            assert_eq!(pause.until.as_secs(), until, "{status} at {now}");
        }
    }

    #[test]
    fn only_permanent_failures_make_dead_letters() {
        let refused = |format| -> Vec<u16> {
            let outcome = |status| classify(format, StatusCode::from_u16(status).unwrap());
            (200..600).filter(|status| matches!(outcome(*status), Outcome::Refused(_))).collect()
        };
        assert_eq!(refused(Format::CloudEvents), [400, 410, 413, 415, 422]);
        assert_eq!(refused(Format::EventGridTopic), [400, 410, 413, 415, 422]);
        assert_eq!(refused(Format::EventGrid), [400, 401, 403, 410, 413, 415, 422]);
    }
}
