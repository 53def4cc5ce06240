//! Sends requests over pooled connections, and retries them on the next node.
//!
//! All attempts of a write carry one idempotency key and end long before the server forgets it, so the write is applied
//! at most once.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::{Method, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::SendRequest;
use prost::bytes::Bytes;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::lock;
use super::wire::{CONFLICT, Problem};
use crate::client::task_hub::{TaskHub, broken, refused};
use crate::error::Error;

/// Half of the time for which the server remembers an idempotency key.
const RETRY_MAX: Duration = Duration::from_secs(300);
const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
const RESPONSE_BYTES_MAX: usize = 16 << 20;
const IDLE_CONNECTIONS_MAX: usize = 64;

/// A request to a path below the task hub.
pub(super) struct Call {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) body: Bytes,
    pub(super) idempotency_key: Option<String>,
    /// For all attempts together. One attempt gets a third.
    pub(super) timeout: Duration,
}

/// A response that another attempt would not change.
#[derive(Debug, Clone)]
pub(super) struct Response {
    pub(super) status: StatusCode,
    body: Bytes,
}

impl Response {
    fn problem(&self) -> Problem {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    pub(super) fn has_code(&self, code: &str) -> bool {
        !self.status.is_success() && self.problem().code == code
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        match self.status {
            status if status.is_success() => Ok(()),
            StatusCode::CONFLICT | StatusCode::INSUFFICIENT_STORAGE => {
                let Problem { code, detail } = self.problem();
                Err(Error::Refused(format!("{detail} ({code})")))
            }
            status => Err(refused(status, &self.body)),
        }
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        self.check()?;
        Ok(serde_json::from_slice(&self.body)?)
    }
}

#[derive(Debug)]
struct Node {
    hub: TaskHub,
    idle: Mutex<Vec<SendRequest<Full<Bytes>>>>,
}

/// The nodes of one cluster. There is at least one.
#[derive(Debug)]
pub(super) struct Nodes {
    all: Vec<Node>,
    preferred: AtomicUsize,
}

impl Nodes {
    pub(super) fn new(hubs: Vec<TaskHub>) -> Self {
        let all = hubs.into_iter().map(|hub| Node { hub, idle: Mutex::default() }).collect();
        Self { all, preferred: AtomicUsize::new(0) }
    }

    pub(super) fn hubs(&self) -> Vec<TaskHub> {
        self.all.iter().map(|node| node.hub.clone()).collect()
    }

    /// After an error, the outcome of a write is unknown. After a refusal, it was not applied.
    pub(super) async fn send(&self, call: Call) -> Result<Response, String> {
        let timeout = call.timeout.min(RETRY_MAX);
        let (deadline, mut backoff) = (Instant::now() + timeout, BACKOFF_MIN);
        let mut may_be_applied = false;
        loop {
            let index = self.preferred.load(Ordering::Relaxed);
            let until = deadline.min(Instant::now() + timeout / 3);
            let cause = match tokio::time::timeout_at(until, self.all[index].attempt(&call)).await {
                Ok(Ok(response)) if matches!(response.status.as_u16(), 500..=504) => {
                    format!("{} {}", response.status, response.problem().detail)
                }
                // A conflict is recorded under the key, so it covers earlier attempts. Other refusals may not.
                Ok(Ok(response))
                    if may_be_applied && !response.status.is_success() && !response.has_code(CONFLICT) =>
                {
                    return Err(format!(
                        "the retry of an unconfirmed write was refused: {}",
                        response.problem().detail
                    ));
                }
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(Error::Unavailable(cause))) => cause,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "no response".to_owned(),
            };
            may_be_applied = call.idempotency_key.is_some();
            self.preferred.store((index + 1) % self.all.len(), Ordering::Relaxed);
            tokio::time::sleep_until(deadline.min(Instant::now() + backoff)).await;
            if Instant::now() >= deadline {
                return Err(format!("{cause} (retried for {timeout:?})"));
            }
            backoff = BACKOFF_MAX.min(backoff * 2);
        }
    }
}

impl Node {
    async fn connection(&self) -> Result<SendRequest<Full<Bytes>>, Error> {
        loop {
            let idle = lock(&self.idle).pop();
            let Some(mut connection) = idle else { return Box::pin(self.hub.connect()).await };
            if connection.ready().await.is_ok() {
                return Ok(connection);
            }
        }
    }

    async fn attempt(&self, call: &Call) -> Result<Response, Error> {
        let mut connection = self.connection().await?;
        let mut request = self.hub.request(call.method.clone(), &self.hub.api_path(&call.path));
        if let Some(key) = &call.idempotency_key {
            request = request.header("idempotency-key", key.as_str());
        }
        let request = request.body(Full::new(call.body.clone())).map_err(broken)?;
        let response = connection.send_request(request).await.map_err(broken)?;
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await.map_err(broken)?;
        let mut idle = lock(&self.idle);
        if idle.len() < IDLE_CONNECTIONS_MAX {
            idle.push(connection);
        }
        Ok(Response { status, body: body.to_bytes() })
    }
}
