//! Sends one export request over OTLP/HTTP or OTLP/gRPC, and classifies the response.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use runtime::config::{OtlpProtocol, Tracing};
use runtime::observe::log::with_causes;
use runtime::retry::Throttle;
use rustls::{ClientConfig, RootCertStore};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 64 << 10;

type Pool = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

#[derive(Debug)]
pub(super) enum ExportError {
    Retryable(String),
    /// The OTLP specification forbids sending the request again.
    Rejected(String),
}

pub(super) struct Collector {
    url: Uri,
    protocol: OtlpProtocol,
    headers: HeaderMap,
    connector: HttpsConnector<HttpConnector>,
    /// Discarded after a timeout, because a hung HTTP/2 connection would be reused.
    pool: Option<Pool>,
    pub(super) throttle: Throttle,
}

impl Collector {
    /// `None` if tracing is off.
    pub(super) fn new(config: &Tracing) -> Option<Self> {
        let (url, mut roots) = (config.url()?, RootCertStore::empty());
        if url.scheme_str() == Some("https") {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        let mut tls = ClientConfig::builder_with_provider(runtime::crypto::provider())
            .with_safe_default_protocol_versions()
            .expect("the provider supports TLS 1.2 and 1.3")
            .with_root_certificates(roots)
            .with_no_client_auth();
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
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(REQUEST_TIMEOUT / 2));
        Some(Self {
            url,
            protocol: config.protocol,
            headers,
            connector: HttpsConnector::from((tcp, tls)),
            pool: None,
            throttle: Throttle::default(),
        })
    }

    pub(super) async fn send(&mut self, message: &[u8]) -> Result<(), ExportError> {
        let is_grpc = self.protocol == OtlpProtocol::Grpc;
        let pool: Pool = match self.pool.take() {
            Some(pool) => pool,
            None => Client::builder(TokioExecutor::new()).http2_only(is_grpc).build(self.connector.clone()),
        };
        let sent = tokio::time::timeout(REQUEST_TIMEOUT, self.exchange(&pool, message)).await;
        self.pool = sent.is_ok().then_some(pool);
        sent.unwrap_or_else(|_| {
            Err(ExportError::Retryable(format!("no response within {REQUEST_TIMEOUT:?}")))
        })
    }

    fn request(&self, message: &[u8]) -> Request<Full<Bytes>> {
        let mut body: Vec<u8> = Vec::new();
        if self.protocol == OtlpProtocol::Grpc {
            // Uncompressed, and the length.
            body.push(0);
            body.extend(u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes());
        }
        body.extend_from_slice(message);
        let mut request = Request::new(Full::new(Bytes::from(body)));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.url.clone();
        *request.headers_mut() = self.headers.clone();
        request
    }

    async fn exchange(&self, pool: &Pool, message: &[u8]) -> Result<(), ExportError> {
        let response = pool.request(self.request(message)).await;
        let (head, body) =
            response.map_err(|error| ExportError::Retryable(with_causes(&error)))?.into_parts();
        self.throttle.record(&head);
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.ok();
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
