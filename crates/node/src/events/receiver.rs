//! A subscription's receiver: signs requests to it, limits their number, and pauses when it asks to.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use http::StatusCode;
use reqwest::Client;
use runtime::auth::PROBE_HEADER;
use runtime::config::Subscription;
use runtime::http_client;
use runtime::retry::{RetryPolicy, retry_after};
use runtime::webhook::envelope::Format;
use runtime::webhook::post::{self, Outcome, Post};
use runtime::webhook::secrets::{SecretSource, Secrets};
use runtime::webhook::signature::Secret;
use tokio::sync::Semaphore;

use crate::events::Webhooks;

const RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3_600);
/// How often a receiver that keeps answering 410 is probed.
const GONE_RETRY: RetryPolicy = RetryPolicy::new(Duration::from_secs(1), Duration::from_secs(3_600));
/// How long secrets that were read from files are used.
const SECRETS_FRESH: Duration = Duration::from_secs(1);

/// A node's HTTP clients for webhooks. Each is built on first use, because loading the system's CAs is slow.
#[derive(Debug, Default)]
pub(super) struct Clients {
    plain: OnceLock<Client>,
    https: OnceLock<Client>,
}

impl Clients {
    fn get(&self, uses_https: bool, idle_max: usize) -> Client {
        let build = || {
            let tls = http_client::tls(http_client::authorities(uses_https));
            http_client::with_options(tls, |builder| builder.pool_max_idle_per_host(idle_max))
        };
        if uses_https { &self.https } else { &self.plain }.get_or_init(build).clone()
    }
}

/// Shared by the senders of all partitions that this node leads.
#[derive(Debug)]
pub(super) struct Receiver {
    webhooks: Arc<Webhooks>,
    subscription: Subscription,
    connections: Client,
    posts: Arc<Semaphore>,
    pause: Mutex<Pause>,
    /// The secrets that were last read from files, and the monotonic time of that.
    loaded: Mutex<Option<(Secrets, Duration)>>,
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
    pub(super) fn new(webhooks: &Arc<Webhooks>, subscription: &Subscription, clients: &Clients) -> Self {
        let (uses_https, posts_max) =
            (subscription.url.scheme_str() == Some("https"), webhooks.config.events.posts_max);
        Self {
            webhooks: Arc::clone(webhooks),
            subscription: subscription.clone(),
            connections: clients.get(uses_https, posts_max),
            posts: Arc::new(Semaphore::new(posts_max)),
            pause: Mutex::default(),
            loaded: Mutex::default(),
        }
    }

    fn pause(&self) -> MutexGuard<'_, Pause> {
        self.pause.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn secrets(&self) -> Result<Secrets, String> {
        if let SecretSource::Settings(secrets) = &self.subscription.secrets {
            return Ok(secrets.clone());
        }
        let now = self.webhooks.platform.clock.monotonic();
        let loaded = || self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let fresh = loaded().clone().filter(|(_, at)| now < *at + SECRETS_FRESH);
        if let Some((secrets, _)) = fresh {
            return Ok(secrets);
        }
        let directory = self.webhooks.config.events.secrets_dir.as_deref();
        let secrets = tokio::task::block_in_place(|| self.subscription.secrets.load(directory))?;
        *loaded() = Some((secrets.clone(), now));
        Ok(secrets)
    }

    /// Posts a content type and a body. During a pause, sends nothing and returns the time that is left.
    pub(super) async fn post(&self, id: String, body: (&'static str, String)) -> Result<Outcome, Duration> {
        // Wait before signing: receivers reject a signature that is minutes old.
        let permit = Arc::clone(&self.posts).acquire_owned().await.ok();
        let clock = &self.webhooks.platform.clock;
        let left = self.pause().until.saturating_sub(clock.monotonic());
        if !left.is_zero() {
            return Err(left);
        }
        let Secrets { key, headers } = match self.secrets() {
            Ok(secrets) => secrets,
            Err(why) => return Ok(Outcome::Failed(why)),
        };
        let request = Post { permit, ..self.sign(key.as_ref(), id, body) };
        let timeout = self.webhooks.config.events.timeout;
        let head = match post::exchange(&self.connections, request, headers, timeout).await {
            Ok(head) => head,
            Err(outcome) => return Ok(outcome),
        };
        self.pause().record(head.status, retry_after(&head, clock.wall()), clock.monotonic());
        Ok(classify(self.subscription.format, head.status))
    }

    fn sign(&self, key: Option<&Secret>, id: String, (kind, body): (&str, String)) -> Post {
        let Subscription { secrets, format, url, .. } = &self.subscription;
        let seconds = i64::try_from(self.webhooks.time.clock().wall().as_secs()).unwrap_or(i64::MAX);
        let mut headers = vec![("content-type", kind.to_owned()), ("webhook-timestamp", seconds.to_string())];
        headers.extend(key.map(|key| ("webhook-signature", key.sign(&id, seconds, &body))));
        headers.push(("webhook-id", id));
        // Nodes reject this header, so a URL that came through the API cannot use a node's trust in local clients.
        if matches!(secrets, SecretSource::Files { .. }) {
            headers.push((PROBE_HEADER, "webhook".to_owned()));
        }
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
