//! The HTTP client of `object_store`, on hyper and rustls.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::{Builder, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use platform::Clock;
use platform::real::RealClock;
use runtime::observe::log::with_causes;
use runtime::retry::Throttle;

use super::connector::Connector;
use super::errors;
use super::hedge::Hedger;
use super::options::Options;

/// Far above the largest object that Outlast writes.
const BODY_BYTES_MAX: usize = 256 << 20;
/// As many as a restore uses at once.
const IDLE_CONNECTIONS_MAX: usize = 256;
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
const USER_AGENT: &str = concat!("outlast/", env!("CARGO_PKG_VERSION"));

type Pool = Client<HttpsConnector<Connector>, Full<Bytes>>;

/// Sends each request with one deadline for connecting, sending and reading the whole response.
#[derive(Clone)]
pub(super) struct Transport {
    pool: Arc<Mutex<Pool>>,
    builder: Builder,
    hedger: Arc<Hedger>,
    clock: Arc<dyn Clock>,
    connector: Connector,
    user_agent: HeaderValue,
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
        let idle_max = options.parse("POOL_MAX_IDLE_PER_HOST", "a number", |it| it.parse().ok())?;
        let user_agent =
            options.parse("USER_AGENT", "printable text", |it| HeaderValue::from_str(it).ok())?;
        let mut builder = Client::builder(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(options.duration("POOL_IDLE_TIMEOUT")?.unwrap_or(IDLE_TIMEOUT))
            .pool_max_idle_per_host(idle_max.unwrap_or(IDLE_CONNECTIONS_MAX));
        Ok(Self {
            pool: Arc::new(Mutex::new(builder.build(connector.with_tls()))),
            builder,
            hedger: Arc::new(Hedger::new()),
            clock: Arc::new(RealClock::new()),
            connector,
            user_agent: user_agent.unwrap_or(HeaderValue::from_static(USER_AGENT)),
            secrets: options.secrets().into(),
            timeout,
            throttle: Throttle::default(),
        })
    }

    fn pool(&self) -> MutexGuard<'_, Pool> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Repeats a late request on a new connection. If that one answers first, the idle ones may be dead too.
    async fn hedge(&self, request: HttpRequest) -> Option<HttpResponse> {
        let pool: Pool = self.builder.build(self.connector.with_tls());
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

    async fn exchange(&self, pool: &Pool, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let resumed = self.throttle.wait(self.timeout).await;
        resumed.map_err(|why| HttpError::new_boxed(HttpErrorKind::Connect, why.into()))?;
        let (mut head, body) = request.into_parts();
        head.headers.entry(header::USER_AGENT).or_insert_with(|| self.user_agent.clone());
        if let Some(authorization) = self.connector.authorization(&head.uri) {
            head.headers.insert(header::PROXY_AUTHORIZATION, authorization);
        }
        let mut secrets = errors::secrets_of(&head);
        let request = http::Request::from_parts(head, Full::new(body.collect().await?.to_bytes()));
        let sent_at = self.clock.monotonic();
        let response = pool.request(request).await.map_err(|error| {
            let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
            HttpError::new_boxed(kind, with_causes(&error).into())
        })?;
        let (head, body) = response.into_parts();
        self.throttle.record(&head);
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
        let mut body =
            body.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error))?.to_bytes();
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
