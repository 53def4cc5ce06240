//! Sends one webhook request with a timeout, and classifies the response.
//!
//! Redirects are not followed, so the settings always show the real destination. An HTTPS receiver needs a
//! certificate that the system trusts.

use std::time::Duration;

use bytes::Bytes;
use http::response::Parts;
use http::{HeaderMap, Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rustls::{ClientConfig, RootCertStore};
use tokio::sync::OwnedSemaphorePermit;

use crate::observe::codes;
use crate::observe::log::with_causes;

/// Size and time limits for draining a response body. A connection is reused only if its body is fully read.
const BODY_BYTES_MAX: usize = 64 << 10;
const BODY_WAIT: Duration = Duration::from_secs(1);
/// The connect timeout, shared among a host's addresses. Without it, a dead address would time out every request.
const CONNECT_MAX: Duration = Duration::from_secs(8);

/// Connections to receivers, shared by all subscriptions of a node.
pub type Connections = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// Creates a pool that trusts the system's CAs, which are loaded only if `by_https`. It keeps up to `idle_max` idle
/// connections per receiver.
pub fn connect(by_https: bool, idle_max: usize) -> Connections {
    connections(if by_https { system_authorities() } else { RootCertStore::empty() }, idle_max)
}

/// Creates a pool that trusts these CAs.
fn connections(authorities: RootCertStore, idle_max: usize) -> Connections {
    let config = ClientConfig::builder_with_provider(crate::crypto::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider has all that TLS 1.2 and 1.3 need")
        .with_root_certificates(authorities)
        .with_no_client_auth();
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_connect_timeout(Some(CONNECT_MAX));
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(config)
        .https_or_http()
        .enable_http1()
        .wrap_connector(tcp);
    Client::builder(TokioExecutor::new()).pool_max_idle_per_host(idle_max).build(connector)
}

/// The system's trusted CAs, or those named by `SSL_CERT_FILE` and `SSL_CERT_DIR`.
fn system_authorities() -> RootCertStore {
    let found = rustls_native_certs::load_native_certs();
    let mut authorities = RootCertStore::empty();
    let (usable, _) = authorities.add_parsable_certificates(found.certs);
    if usable == 0 {
        let why = found.errors.first().map(|error| with_causes(error));
        tracing::error!(code = codes::NO_AUTHORITIES.id, why, "HTTPS webhooks are unavailable");
    }
    authorities
}

/// A webhook request.
#[derive(Debug)]
pub struct Post {
    pub url: Uri,
    pub headers: Vec<(&'static str, String)>,
    pub body: String,
    /// Held while the request occupies its connection.
    pub permit: Option<OwnedSemaphorePermit>,
}

/// Sends a request and waits for the response head.
pub async fn send(connections: &Connections, post: Post, timeout: Duration) -> Outcome {
    match exchange(connections, post, HeaderMap::new(), timeout).await {
        Ok(head) => judged(head.status),
        Err(outcome) => outcome,
    }
}

/// Sends a request with extra headers, and returns the response head.
pub async fn exchange(
    connections: &Connections,
    post: Post,
    headers: HeaderMap,
    timeout: Duration,
) -> Result<Parts, Outcome> {
    let mut request = Request::builder().method(Method::POST).uri(post.url);
    for (name, value) in &post.headers {
        request = request.header(*name, value);
    }
    let request = request.header(header::USER_AGENT, format!("outlast/{}", outlast_proto::VERSION));
    let Ok(mut request) = request.body(Full::new(Bytes::from(post.body))) else {
        return Err(Outcome::Refused("cannot build an HTTP request for the event".to_owned()));
    };
    request.headers_mut().extend(headers);
    match tokio::time::timeout(timeout, connections.request(request)).await {
        Ok(Ok(response)) => {
            let (head, body) = response.into_parts();
            // Drain the body in the background: some receivers send it 40 ms after the head.
            tokio::spawn(async move {
                let _read =
                    tokio::time::timeout(BODY_WAIT, Limited::new(body, BODY_BYTES_MAX).collect()).await;
                drop(post.permit);
            });
            Ok(head)
        }
        Ok(Err(error)) => Err(Outcome::Failed(with_causes(&error))),
        Err(_) => Err(Outcome::Failed(format!("no response within {timeout:?}"))),
    }
}

/// Classifies a status. One that every retry would also get is a permanent refusal.
pub fn judged(status: StatusCode) -> Outcome {
    let why = format!("answered {status}");
    match status {
        status if status.is_success() => Outcome::Taken,
        StatusCode::BAD_REQUEST
        | StatusCode::GONE
        | StatusCode::UNSUPPORTED_MEDIA_TYPE
        | StatusCode::PAYLOAD_TOO_LARGE
        | StatusCode::UNPROCESSABLE_ENTITY => Outcome::Refused(why),
        _ => Outcome::Failed(why),
    }
}

/// The outcome of a webhook request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The receiver accepted it.
    Taken,
    /// The receiver rejected it permanently.
    Refused(String),
    /// The outcome is unknown, or the failure is retryable.
    Failed(String),
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::ServerConfig;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    async fn read_post(stream: &mut (impl AsyncRead + Unpin)) {
        let mut request = Vec::new();
        while !request.ends_with(b"{}") && stream.read_buf(&mut request).await.is_ok_and(|read| read > 0) {}
    }

    /// Starts a TLS receiver that accepts every request. Returns its port and certificate.
    async fn receiver() -> (u16, CertificateDer<'static>) {
        let key = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        let certificate = key.cert.der().clone();
        let config = ServerConfig::builder_with_provider(crate::crypto::provider())
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.clone()],
                PrivateKeyDer::try_from(key.signing_key.serialize_der()).expect("a key"),
            )
            .expect("a certificate with its key");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("it is bound").port();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = acceptor.accept(stream).await else { continue };
                read_post(&mut stream).await;
                stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.expect("it is read");
            }
        });
        (port, certificate)
    }

    #[tokio::test]
    async fn https_receiver_requires_a_trusted_certificate() {
        let (port, certificate) = receiver().await;
        let post = async |trusted: &[&CertificateDer<'static>]| {
            let mut authorities = RootCertStore::empty();
            trusted.iter().for_each(|one| authorities.add((*one).clone()).expect("a certificate"));
            let url = format!("https://localhost:{port}/hook").parse().expect("a URL");
            let post = Post { url, headers: Vec::new(), body: "{}".to_owned(), permit: None };
            send(&connections(authorities, 1), post, Duration::from_secs(30)).await
        };
        assert_eq!(post(&[&certificate]).await, Outcome::Taken);
        let Outcome::Failed(why) = post(&[]).await else { panic!("it was not to be trusted") };
        assert!(why.contains("UnknownIssuer"), "{why}");
    }

    #[tokio::test]
    async fn connection_is_reused_even_if_the_response_body_is_delayed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url: Uri =
            format!("http://{}/", listener.local_addr().expect("it is bound")).parse().expect("a URL");
        let (connections, posts) = (connect(false, 1), Arc::new(tokio::sync::Semaphore::new(1)));
        let post = async || {
            let permit = Arc::clone(&posts).acquire_owned().await.ok();
            let post = Post { url: url.clone(), headers: Vec::new(), body: "{}".to_owned(), permit };
            send(&connections, post, Duration::from_secs(30)).await
        };
        let answer = async |mut stream: tokio::net::TcpStream| {
            read_post(&mut stream).await;
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n").await.expect("it is open");
            stream
        };
        let (first, mut stream) =
            tokio::join!(post(), async { answer(listener.accept().await.expect("a caller").0).await });
        tokio::task::yield_now().await;
        stream.write_all(b"ok").await.expect("it is open");
        let (second, _stream) = tokio::join!(post(), answer(stream));
        assert_eq!([first, second], [Outcome::Taken, Outcome::Taken]);
    }
}
