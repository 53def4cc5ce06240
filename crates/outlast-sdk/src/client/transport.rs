//! The HTTP/2 connection of a client or worker, opened lazily and reopened when lost.
//!
//! Calls are written directly to the connection, because a queue and a task per call would cost more than
//! these small calls do. Only requests that the server has not processed are retried.

use std::error::Error as _;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderValue, Request, Response, Uri, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper::rt::Executor;
use hyper_util::rt::{TokioIo, TokioTimer};
use outlast_proto::{Corked, Host};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;

use super::access;

const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Keepalive interval and timeout.
const KEEPALIVE: Duration = Duration::from_secs(20);
/// Flow control: what a worker may be sent before it has read.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// Maximum connections on which to try an unprocessed request. A proxy may close one every thousand calls of
/// a burst.
const SENDINGS_MAX: u32 = 16;
const AGENT: HeaderValue = HeaderValue::from_static(concat!("outlast-sdk-rust/", env!("CARGO_PKG_VERSION")));

/// Request extension: deadline for the response headers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline(pub(crate) Duration);

/// Request extension for a worker stream, whose unbounded body cannot be buffered for a retry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Opening;

/// A connection to one address, shared by its clones.
#[derive(Clone)]
pub(crate) struct Transport(Arc<Shared>);

struct Shared {
    authority: Authority,
    host: Host,
    /// `None` disables TLS.
    tls: Option<Arc<ClientConfig>>,
    open: Mutex<Option<SendRequest<Body>>>,
    /// Held while connecting, so that concurrent callers share one attempt.
    opening: tokio::sync::Mutex<()>,
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Transport").field(&self.0.authority).finish()
    }
}

impl Transport {
    /// Parses an address such as `http://localhost:4001` or `https://orders.example:4001`.
    pub(crate) fn new(address: &str) -> Option<Self> {
        let uri: Uri = address.parse().ok()?;
        let parts = uri.into_parts();
        let tls = match parts.scheme?.as_str() {
            "http" => None,
            "https" => Some(access::tls(None)),
            _ => return None,
        };
        Some(Self::to(parts.authority?, tls))
    }

    fn to(authority: Authority, tls: Option<Arc<ClientConfig>>) -> Self {
        let (open, opening) = (Mutex::default(), tokio::sync::Mutex::default());
        let port = authority.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
        let host = Host::new(&format!("{}:{port}", authority.host()));
        Self(Arc::new(Shared { authority, host, tls, open, opening }))
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.0.tls.is_some()
    }

    /// Whether it leads to this machine without crossing a network.
    pub(super) fn is_here(&self) -> bool {
        let host = self.0.authority.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
    }

    /// Returns a TLS transport to the same address that trusts the given CA certificates, if any.
    pub(super) fn encrypted(&self, authorities: Option<&RootCertStore>) -> Self {
        let kept = self.0.tls.clone().filter(|_| authorities.is_none());
        Self::to(self.0.authority.clone(), kept.or_else(|| Some(access::tls(authorities.cloned()))))
    }

    fn usable(&self) -> Option<SendRequest<Body>> {
        let open = self.0.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.as_ref().filter(|connection| !connection.is_closed()).cloned()
    }

    async fn connection(&self) -> Result<SendRequest<Body>, Status> {
        match self.usable() {
            Some(connection) => Ok(connection),
            // Boxed to keep the handshake state out of every call's future.
            None => Box::pin(self.open()).await,
        }
    }

    async fn open(&self) -> Result<SendRequest<Body>, Status> {
        let _alone = self.0.opening.lock().await;
        if let Some(connection) = self.usable() {
            return Ok(connection);
        }
        let authority = &self.0.authority;
        let failed = |why: &dyn fmt::Display| Status::unavailable(format!("connect to {authority}: {why}"));
        self.0.host.find().await.map_err(|error| failed(&error))?;
        let connected = tokio::time::timeout(CONNECT_MAX, connect(&self.0)).await;
        let connected = connected.map_err(|_| failed(&"timed out"))?;
        let connection = connected.map_err(|error| failed(&error))?;
        *self.0.open.lock().unwrap_or_else(PoisonError::into_inner) = Some(connection.clone());
        Ok(connection)
    }

    /// Sends a request with a path-only URI, and resends it if the server did not process it.
    pub(super) async fn send(
        self,
        request: impl Fn() -> Request<Body>,
    ) -> Result<Response<Incoming>, Status> {
        let mut sendings = 1;
        loop {
            match self.connection().await?.send_request(self.addressed(request())?).await {
                Err(error) if is_unseen(&error) && sendings < SENDINGS_MAX => sendings += 1,
                sent => return sent.map_err(|error| self.broken(&error)),
            }
        }
    }

    /// The same for a request of a generated stub.
    async fn forward(self, request: Request<Body>) -> Result<Response<Incoming>, Status> {
        if request.extensions().get::<Opening>().is_some() {
            let sent = self.connection().await?.send_request(self.addressed(request)?).await;
            return sent.map_err(|error| self.broken(&error));
        }
        let (head, body) = request.into_parts();
        let body = Full::new(body.collect().await?.to_bytes());
        self.send(|| Request::from_parts(head.clone(), Body::new(body.clone()))).await
    }

    fn addressed(&self, mut request: Request<Body>) -> Result<Request<Body>, Status> {
        let path = request.uri().path_and_query().cloned();
        let path = path.unwrap_or_else(|| PathAndQuery::from_static("/"));
        let scheme = if self.0.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP };
        let uri = Uri::builder().scheme(scheme).authority(self.0.authority.clone()).path_and_query(path);
        *request.uri_mut() = uri.build().map_err(|error| Status::internal(error.to_string()))?;
        request.headers_mut().insert(header::USER_AGENT, AGENT);
        Ok(request)
    }

    fn broken(&self, error: &hyper::Error) -> Status {
        Status::unavailable(format!("connection to {}: {error}", self.0.authority))
    }
}

/// Whether the request was never sent, or the server reports that it did not process it (RFC 9113, 8.7).
fn is_unseen(error: &hyper::Error) -> bool {
    let said = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>()).filter(|it| it.is_remote());
    error.is_canceled()
        || said.is_some_and(|it| it.is_go_away() || it.reason() == Some(h2::Reason::REFUSED_STREAM))
}

impl Service<Request<Body>> for Transport {
    type Response = Response<Incoming>;
    type Error = Status;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Incoming>, Status>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let deadline = request.extensions().get::<Deadline>().copied();
        let answer = self.clone().forward(request);
        Box::pin(async move {
            let Some(Deadline(deadline)) = deadline else { return answer.await };
            let late = |_| Status::deadline_exceeded(format!("no response within {deadline:?}"));
            tokio::time::timeout(deadline, answer).await.map_err(late)?
        })
    }
}

/// Newly started calls, which the connection's own task drives.
#[derive(Clone, Default)]
struct Begun(Arc<Mutex<Vec<Task>>>);

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Begun {
    fn execute(&self, task: F) {
        let task = Box::pin(tokio::task::unconstrained(task));
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(task);
    }
}

type Connected = Result<SendRequest<Body>, Box<dyn std::error::Error + Send + Sync>>;

async fn connect(Shared { authority, host, tls, .. }: &Shared) -> Connected {
    let stream = host.connect().await?;
    stream.set_nodelay(true)?;
    let Some(tls) = tls else { return speak(stream).await };
    let name = ServerName::try_from(authority.host().trim_matches(['[', ']']).to_owned())?;
    speak(TlsConnector::from(Arc::clone(tls)).connect(name, stream).await?).await
}

async fn speak(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Connected {
    let (stream, begun) = (Corked::new(stream), Begun::default());
    let (sender, connection) = http2::Builder::new(begun.clone())
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .handshake::<_, Body>(TokioIo::new(stream.clone()))
        .await?;
    tokio::spawn(async move {
        // Dropped when the connection stops accepting calls, so that new calls reconnect. Open calls
        // continue.
        let mut connection = Some(connection);
        let mut tasks = FuturesUnordered::new();
        outlast_proto::in_rounds(|context| {
            loop {
                // Each call receives the error separately.
                connection.take_if(|connection| Pin::new(connection).poll(context).is_ready());
                let ended = connection.is_none();
                let new = std::mem::take(&mut *begun.0.lock().unwrap_or_else(PoisonError::into_inner));
                tasks.extend(new);
                let mut done = false;
                while let Poll::Ready(Some(())) = tasks.poll_next_unpin(context) {
                    done = true;
                }
                if ended && tasks.is_empty() {
                    return Poll::Ready(());
                }
                if ended || !done {
                    return stream.uncork(context).map_or(Poll::Ready(()), |()| Poll::Pending);
                }
            }
        })
        .await;
    });
    Ok(sender)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::pending;
    use std::pin::pin;

    use hyper::service::service_fn;
    use hyper_util::rt::TokioExecutor;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::Notify;

    use super::*;

    /// Shuts down gracefully after one call, as proxies do at their request limit.
    async fn serve_one_call(stream: TcpStream) {
        let called = Notify::new();
        let service = service_fn(|_| {
            called.notify_one();
            let endless =
                futures_util::stream::once(pending::<Result<hyper::body::Frame<&[u8]>, Infallible>>());
            async { Ok::<_, Infallible>(Response::new(http_body_util::StreamBody::new(endless))) }
        });
        let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
        tokio::select! {
            biased;
            () = called.notified() => connection.as_mut().graceful_shutdown(),
            _ = &mut connection => return,
        }
        let _ended = connection.await;
    }

    #[tokio::test]
    async fn calls_go_on_beside_a_stream_whose_connection_takes_no_more() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let transport = Transport::new(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve_one_call(stream));
            }
        });
        let mut streams = Vec::new();
        for _ in 0..10 {
            let call = transport.clone().forward(Request::new(Body::empty()));
            streams.push(tokio::time::timeout(Duration::from_secs(30), call).await.unwrap().unwrap());
        }
        for mut stream in streams {
            assert!(futures_util::FutureExt::now_or_never(stream.frame()).is_none(), "it is open still");
        }
    }

    #[tokio::test]
    async fn a_history_that_stops_coming_is_given_up() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = crate::Client::new(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        tokio::spawn(async move { serve_one_call(listener.accept().await.unwrap().0).await });
        let hasty = client.deadline(Duration::from_millis(200));
        let asked = tokio::time::timeout(Duration::from_secs(60), hasty.history("a")).await;
        assert!(asked.expect("it does not wait for ever").is_err());
    }

    #[test]
    fn a_deadline_may_be_of_any_length() {
        let client = crate::Client::new("http://localhost:4001").unwrap();
        let request = client.link.request_within((), Duration::MAX);
        assert_eq!(request.metadata().get("grpc-timeout").unwrap(), "99999999S");
    }

    #[test]
    fn an_address_without_a_port_has_that_of_its_scheme() {
        for (address, host) in [("https://a", "a:443"), ("http://a", "a:80"), ("https://a:4001", "a:4001")] {
            let transport = Transport::new(address).unwrap();
            assert_eq!(format!("{:?}", transport.0.host), format!("{:?}", Host::new(host)));
        }
    }
}
