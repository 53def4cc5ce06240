//! The HTTP client of `object_store`, on hyper and rustls.

use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use runtime::observe::log::with_causes;
use runtime::retry::Throttle;
use runtime::webhook::post::{self, Connections};

/// Far above the largest object that Outlast writes.
const BODY_BYTES_MAX: usize = 256 << 20;
const IDLE_CONNECTIONS_MAX: usize = 16;

/// Sends each request with one deadline for connecting, sending and reading the whole response.
#[derive(Debug, Clone)]
pub(super) struct Transport {
    connections: Connections,
    timeout: Duration,
    /// `object_store` retries by itself, but ignores `Retry-After`.
    throttle: Throttle,
}

impl Transport {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            connections: post::connect(true, IDLE_CONNECTIONS_MAX),
            timeout,
            throttle: Throttle::default(),
        }
    }

    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let resumed = self.throttle.wait(self.timeout).await;
        resumed.map_err(|why| HttpError::new_boxed(HttpErrorKind::Connect, why.into()))?;
        let (head, body) = request.into_parts();
        let request = http::Request::from_parts(head, Full::new(body.collect().await?.to_bytes()));
        let response = self.connections.request(request).await.map_err(|error| {
            let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
            HttpError::new_boxed(kind, with_causes(&error).into())
        })?;
        let (head, body) = response.into_parts();
        self.throttle.record(&head);
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
        let body = body.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error))?;
        Ok(http::Response::from_parts(head, body.to_bytes().into()))
    }
}

impl HttpConnector for Transport {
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
        tokio::time::timeout(self.timeout, self.exchange(request)).await.map_err(late)?
    }
}
