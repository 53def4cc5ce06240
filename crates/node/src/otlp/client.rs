//! Sends one export request over OTLP/HTTP or OTLP/gRPC, and classifies the response.

use std::time::Duration;

use http::{HeaderMap, HeaderValue, header};
use reqwest::Client;
use runtime::config::{OtlpProtocol, Tracing};
use runtime::http_client;
use runtime::observe::log::with_causes;
use runtime::retry::Throttle;
use rustls::ClientConfig;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
pub(super) enum ExportError {
    Retryable(String),
    /// The OTLP specification forbids sending the request again.
    Rejected(String),
}

pub(super) struct Collector {
    url: String,
    protocol: OtlpProtocol,
    headers: HeaderMap,
    tls: ClientConfig,
    /// Discarded after a timeout, because a hung HTTP/2 connection would be reused.
    client: Option<Client>,
    pub(super) throttle: Throttle,
}

impl Collector {
    /// `None` if tracing is off.
    pub(super) fn new(config: &Tracing) -> Option<Self> {
        let url = config.url()?.to_string();
        let mut tls = http_client::tls(http_client::authorities(url.starts_with("https://")));
        let mut headers = config.headers.clone();
        let content_type = match config.protocol {
            OtlpProtocol::Http => "application/x-protobuf",
            OtlpProtocol::Grpc => {
                tls.alpn_protocols = vec![b"h2".to_vec()];
                headers.insert(header::TE, HeaderValue::from_static("trailers"));
                "application/grpc"
            }
        };
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        Some(Self {
            url,
            protocol: config.protocol,
            headers,
            tls,
            client: None,
            throttle: Throttle::default(),
        })
    }

    fn connect(&self) -> Client {
        http_client::with_options(self.tls.clone(), |builder| {
            let builder = builder.connect_timeout(REQUEST_TIMEOUT / 2);
            match self.protocol {
                OtlpProtocol::Http => builder,
                OtlpProtocol::Grpc => builder.http2_prior_knowledge(),
            }
        })
    }

    pub(super) async fn send(&mut self, message: &[u8]) -> Result<(), ExportError> {
        let client = self.client.take().unwrap_or_else(|| self.connect());
        let sent = tokio::time::timeout(REQUEST_TIMEOUT, self.exchange(&client, message)).await;
        self.client = sent.is_ok().then_some(client);
        sent.unwrap_or_else(|_| {
            Err(ExportError::Retryable(format!("no response within {REQUEST_TIMEOUT:?}")))
        })
    }

    async fn exchange(&self, client: &Client, message: &[u8]) -> Result<(), ExportError> {
        let mut body: Vec<u8> = Vec::new();
        if self.protocol == OtlpProtocol::Grpc {
            // Uncompressed, and the length.
            body.push(0);
            body.extend(u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes());
        }
        body.extend_from_slice(message);
        let response =
            http_client::send(client.post(&self.url).headers(self.headers.clone()).body(body)).await;
        let (head, body) = response.map_err(|error| ExportError::Retryable(with_causes(&error)))?;
        self.throttle.record(&head);
        let body = http_client::read(body, RESPONSE_BYTES_MAX).await.ok();
        let why = format!("the collector responded with HTTP status {}", head.status);
        match head.status.as_u16() {
            200..=299 if self.protocol == OtlpProtocol::Grpc => {
                check_grpc_status(body.as_ref().and_then(|it| it.trailers()).unwrap_or(&head.headers))
            }
            200..=299 => Ok(()),
            429 | 502..=504 => Err(ExportError::Retryable(why)),
            _ => Err(ExportError::Rejected(why)),
        }
    }
}

fn check_grpc_status(trailers: &HeaderMap) -> Result<(), ExportError> {
    let status = trailers.get("grpc-status").and_then(|it| it.to_str().ok()).unwrap_or("none");
    let why = format!("the collector responded with gRPC status {status:.8}");
    match status {
        "0" => Ok(()),
        // CANCELLED, DEADLINE_EXCEEDED, ABORTED, OUT_OF_RANGE, UNAVAILABLE, DATA_LOSS, or a broken stream.
        "1" | "4" | "10" | "11" | "14" | "15" | "none" => Err(ExportError::Retryable(why)),
        _ => Err(ExportError::Rejected(why)),
    }
}
