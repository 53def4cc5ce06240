//! The HTTP client of `object_store`, with bounded responses and without secrets in errors.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::{HeaderValue, StatusCode};
use http_body_util::BodyExt as _;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use platform::Clock;
use platform::real::RealClock;
use reqwest::{Client, RequestBuilder};
use runtime::http_client;
use runtime::observe::log::with_causes;
use runtime::retry::Throttle;

use super::connector::Connector;
use super::errors;
use super::hedge::Hedger;
use super::options::Options;

/// Far above the largest object that Outlast writes.
const BODY_BYTES_MAX: usize = 256 << 20;

/// Sends each request with one deadline for connecting, sending and reading the whole response.
#[derive(Clone)]
pub(super) struct Transport {
    pool: Arc<Mutex<Client>>,
    hedger: Arc<Hedger>,
    clock: Arc<dyn Clock>,
    connector: Arc<Connector>,
    secrets: Arc<[String]>,
    timeout: Duration,
    /// `object_store` retries by itself, but ignores `Retry-After`.
    throttle: Throttle,
}

impl std::fmt::Debug for Transport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transport").finish_non_exhaustive()
    }
}

impl Transport {
    pub(super) fn new(options: &Options, timeout: Duration) -> Result<Self, String> {
        let connector = Connector::new(options)?;
        Ok(Self {
            pool: Arc::new(Mutex::new(connector.client())),
            hedger: Arc::new(Hedger::new()),
            clock: Arc::new(RealClock::new()),
            secrets: options.secrets().into_iter().chain(connector.proxies.secret()).collect(),
            connector: Arc::new(connector),
            timeout,
            throttle: Throttle::default(),
        })
    }

    fn pool(&self) -> MutexGuard<'_, Client> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Repeats a late request on a new connection. If that one answers first, the idle ones may be dead too.
    async fn hedge(&self, request: HttpRequest) -> Option<HttpResponse> {
        let pool = self.connector.client();
        let response = self.exchange(&pool, request).await.ok()?;
        let status = response.status();
        // Any other failure may be caused by the first request, which can still succeed.
        let exists = status == StatusCode::PRECONDITION_FAILED
            || response.headers().get("x-ms-error-code").is_some_and(|it| it == "BlobAlreadyExists");
        (status.is_success() || exists || status == StatusCode::NOT_FOUND).then(|| {
            *self.pool() = pool;
            response
        })
    }

    async fn exchange(&self, pool: &Client, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let resumed = self.throttle.wait(self.timeout).await;
        resumed.map_err(|why| HttpError::new_boxed(HttpErrorKind::Connect, why.into()))?;
        let (head, body) = request.into_parts();
        let mut secrets = errors::secrets_of(&head);
        let failed = |error: reqwest::Error| {
            let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
            HttpError::new_boxed(kind, with_causes(&error).into())
        };
        let request = http::Request::from_parts(head, body.collect().await?.to_bytes());
        let request = RequestBuilder::from_parts(pool.clone(), request.try_into().map_err(failed)?);
        let sent_at = self.clock.monotonic();
        let (head, body) = http_client::send(request).await.map_err(failed)?;
        self.throttle.record(&head);
        let body = http_client::read(body, BODY_BYTES_MAX).await;
        let mut body = body.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error))?.to_bytes();
        self.hedger.record(self.clock.monotonic().saturating_sub(sent_at));
        if !head.status.is_success() {
            // `object_store` puts the body into its errors and logs. Azure names the error of a HEAD in a header.
            let code = head.headers.get("x-ms-error-code").filter(|_| body.is_empty());
            let text = String::from_utf8_lossy(code.map_or(&body[..], HeaderValue::as_bytes)).into_owned();
            secrets.extend_from_slice(&self.secrets);
            body = errors::explain(&text, &secrets).into();
        }
        Ok(http::Response::from_parts(head, body.into()))
    }
}

impl HttpConnector for Transport {
    /// [`Transport::new`] has applied the options.
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let late = |_| {
            HttpError::new_boxed(
                HttpErrorKind::Timeout,
                format!("no response within {:?}", self.timeout).into(),
            )
        };
        let (pool, bytes) = (self.pool().clone(), request.body().content_length());
        let first = tokio::time::timeout(self.timeout, self.exchange(&pool, request.clone()));
        tokio::select! {
            biased;
            response = first => response.map_err(late)?,
            response = self.hedger.repeat(bytes, || self.hedge(request.clone())) => Ok(response),
        }
    }
}
