//! The HTTP listener, with connection limits, timeouts and graceful shutdown.
//!
//! Idle connections and slow request heads time out, so they cannot exhaust the limit. Shutdown stops
//! accepting, finishes requests in flight and closes idle connections.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, header};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use ingress::auth::{ClientConnection, ListenerAuth};
use ingress::unread::{ResponseBudget, Unread};
use runtime::accept::{ListenerKind, accept};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;

/// Concurrent connections. Further ones wait in the accept queue.
pub(super) const CONNECTIONS_MAX: usize = 1_024;
/// With fewer free slots, a connection closes after its response, so that idle ones do not keep probes out.
const SPARE_CONNECTIONS: usize = CONNECTIONS_MAX / 16;
/// How long a request's head may take, and a connection may be idle.
const HEAD_WAIT: Duration = Duration::from_secs(30);
/// Bytes of a request's head.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// Answers up to this length are limited only by the number of connections.
const SHORT_BYTES_MAX: usize = 256 << 10;
/// How much of an unread body is discarded to keep the connection open.
const UNWANTED_BYTES_MAX: usize = 256 << 10;
/// Timeout for discarding it.
const UNWANTED_WAIT: Duration = Duration::from_secs(1);

/// Serves until `stop`, then until every request in flight is answered. The caller bounds the
/// second part with its drain timeout.
pub fn serve(
    listener: TcpListener,
    router: Router,
    auth: ListenerAuth,
    stop: impl Future<Output = ()> + Send + 'static,
) -> BoxFuture<'static, ()> {
    // Not generic, so that it is compiled in this crate.
    fn boxed(
        listener: TcpListener,
        router: Router,
        auth: ListenerAuth,
        stop: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(listen(listener, router, auth, stop))
    }
    boxed(listener, router, auth, Box::pin(stop))
}

async fn listen(listener: TcpListener, router: Router, auth: ListenerAuth, stop: BoxFuture<'static, ()>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let room = ResponseBudget::new(SHORT_BYTES_MAX);
    let (closing, closed) = watch::channel(false);
    let mut connections = JoinSet::new();
    let mut stop = std::pin::pin!(stop);
    loop {
        tokio::select! {
            biased;
            () = &mut stop => break,
            Some(_ended) = connections.join_next() => {}
            (stream, permit) = accept(&listener, &permits, ListenerKind::Http) => {
                let router = TowerToHyperService::new(router.clone());
                connections.spawn(admit((stream, permit), room.share(), router, auth.clone(), closed.clone()));
            }
        }
    }
    drop(listener);
    closing.send_replace(true);
    while connections.join_next().await.is_some() {}
}

/// Serves a connection, after a TLS handshake if the listener requires one.
async fn admit(
    (stream, permit): (TcpStream, OwnedSemaphorePermit),
    unread: Arc<Unread>,
    router: TowerToHyperService<Router>,
    auth: ListenerAuth,
    closed: watch::Receiver<bool>,
) {
    let (router, unread, slots) = (&router, &unread, &**permit.semaphore());
    let serve_client = move |client: Option<Arc<ClientConnection>>| {
        service_fn(move |mut request: http::Request<Incoming>| {
            request.extensions_mut().insert(Arc::clone(unread));
            if let Some(client) = &client {
                request.extensions_mut().insert(Arc::clone(client));
            }
            answer(router, request, slots)
        })
    };
    match auth {
        ListenerAuth::Open => unread.around(connection(stream, serve_client(None), closed)).await,
        ListenerAuth::Loopback(loopback) => {
            if let Some(client) = loopback.receive(&stream).await {
                unread.around(connection(stream, serve_client(Some(client)), closed)).await;
            }
        }
        ListenerAuth::Proof(authenticator) => {
            if let Some((stream, client)) = authenticator.receive(stream).await {
                let service = serve_client(Some(Arc::clone(&client)));
                client.stay(unread.around(connection(stream, service, closed))).await;
            }
        }
    }
}

/// Calls the router. If it responds before the body has arrived, hyper would silently close the connection
/// under the next request, so this discards the body first or sends `Connection: close`.
async fn answer(
    router: &TowerToHyperService<Router>,
    request: http::Request<Incoming>,
    slots: &Semaphore,
) -> Result<Response, Infallible> {
    // Reading would send `100 Continue` and solicit the body.
    let waits_for_leave = request.headers().contains_key(header::EXPECT);
    let (head, body) = request.into_parts();
    let body = SharedBody(Arc::new(Mutex::new(Some(body))));
    let mut response = router.call(http::Request::from_parts(head, body.clone())).await?;
    let has_unread_body = !body.is_end_stream() && (waits_for_leave || !body.discard().await);
    if has_unread_body || slots.available_permits() < SPARE_CONNECTIONS {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    Ok(response)
}

/// A request's body that outlives its handler. `None`: it was read to its end.
#[derive(Clone)]
struct SharedBody(Arc<Mutex<Option<Incoming>>>);

impl SharedBody {
    fn rest(&self) -> MutexGuard<'_, Option<Incoming>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Discards the rest of the body. Returns whether its end was reached.
    async fn discard(self) -> bool {
        let rest = Limited::new(self, UNWANTED_BYTES_MAX).collect();
        tokio::time::timeout(UNWANTED_WAIT, rest).await.is_ok_and(|read| read.is_ok())
    }
}

impl Body for SharedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let mut rest = self.rest();
        let Some(body) = rest.as_mut() else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(context));
        rest.take_if(|_| frame.is_none());
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.rest().as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.rest().as_ref().map_or_else(|| SizeHint::with_exact(0), Incoming::size_hint)
    }
}

async fn connection<S>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    service: S,
    mut closed: watch::Receiver<bool>,
) where
    S: Service<http::Request<Incoming>, Response = Response, Error = Infallible>,
{
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEAD_WAIT).max_buf_size(HEAD_BYTES_MAX);
    let served = builder.serve_connection(TokioIo::new(stream), service);
    let mut served = std::pin::pin!(served);
    tokio::select! {
        biased;
        // An error means that the client disconnected or did not use HTTP.
        _ended = &mut served => return,
        _ = closed.wait_for(|closed| *closed) => {}
    }
    served.as_mut().graceful_shutdown();
    let _ended = served.await;
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::sync::oneshot;

    use super::*;

    async fn read(stream: &mut TcpStream) -> String {
        let mut text = String::new();
        stream.read_to_string(&mut text).await.expect("the answer is text");
        text
    }

    async fn started(
        router: Router,
    ) -> (std::net::SocketAddr, oneshot::Sender<()>, tokio::task::JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let (stop, stopped) = oneshot::channel();
        let server = tokio::spawn(serve(listener, router, ListenerAuth::Open, async move {
            let _signalled = stopped.await;
        }));
        (address, stop, server)
    }

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";

    #[tokio::test]
    async fn a_request_in_flight_is_answered_after_stop() {
        let (entered, mut is_in) = tokio::sync::mpsc::channel::<oneshot::Sender<()>>(1);
        let handler = move || async move {
            let (go, gone) = oneshot::channel();
            entered.send(go).await.expect("the test listens");
            gone.await.expect("the test releases it");
            "done"
        };
        let (address, stop, server) = started(Router::new().route("/", axum::routing::get(handler))).await;
        let mut stream = TcpStream::connect(address).await.expect("it listens");
        stream.write_all(REQUEST).await.expect("it reads");
        let go = is_in.recv().await.expect("the request has arrived");
        stop.send(()).expect("it runs");
        go.send(()).expect("the handler waits");
        assert!(read(&mut stream).await.ends_with("done"));
        server.await.expect("it ends");
        assert!(TcpStream::connect(address).await.is_err(), "nothing listens any more");
    }

    #[tokio::test]
    async fn idle_connection_does_not_delay_shutdown() {
        let (address, stop, server) = started(Router::new()).await;
        let mut idle = TcpStream::connect(address).await.expect("it listens");
        // One request and its answer, so that the connection is known to be accepted.
        idle.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").await.expect("it reads");
        let mut first = [0; 12];
        idle.read_exact(&mut first).await.expect("an answer");
        stop.send(()).expect("it runs");
        server.await.expect("it ends although the connection is open");
    }

    #[tokio::test]
    async fn connection_is_not_kept_alive_when_few_slots_are_free() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let mut stream =
            TcpStream::connect(listener.local_addr().expect("it is bound")).await.expect("it listens");
        stream.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").await.expect("it reads");
        let accepted =
            accept(&listener, &Arc::new(Semaphore::new(SPARE_CONNECTIONS)), ListenerKind::Http).await;
        let (unread, router) =
            (ResponseBudget::new(SHORT_BYTES_MAX).share(), TowerToHyperService::new(Router::new()));
        let (_closing, closed) = watch::channel(false);
        admit(accepted, unread, router, ListenerAuth::Open, closed).await;
        assert!(read(&mut stream).await.contains("connection: close"));
    }

    #[tokio::test]
    async fn endless_request_head_is_rejected() {
        let (address, _stop, _server) = started(Router::new()).await;
        let mut stream = TcpStream::connect(address).await.expect("it listens");
        let endless = format!("GET / HTTP/1.1\r\nhost: {}\r\n", "x".repeat(64 << 10));
        let _refused_midway = stream.write_all(endless.as_bytes()).await;
        let mut text = Vec::new();
        let _reset = stream.read_to_end(&mut text).await;
        assert!(text.is_empty() || text.starts_with(b"HTTP/1.1 431"), "{}", String::from_utf8_lossy(&text));
    }

    /// Sends a request head with this line but no body, and returns the connection once the handler has rejected it.
    async fn refused_early(line: &str) -> (TcpStream, oneshot::Sender<()>) {
        let (refusing, mut has_refused) = tokio::sync::mpsc::channel(1);
        let refuse = move || async move {
            refusing.send(()).await.expect("the test listens");
            http::StatusCode::FORBIDDEN
        };
        let router = Router::new().route("/", axum::routing::get(|| async { "next" }).post(refuse));
        let (address, stop, _server) = started(router).await;
        let mut stream = TcpStream::connect(address).await.expect("it listens");
        let head = format!("POST / HTTP/1.1\r\nhost: localhost\r\n{line}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.expect("it reads");
        has_refused.recv().await.expect("the request has arrived");
        (stream, stop)
    }

    #[tokio::test]
    async fn rejection_before_the_body_arrives_does_not_affect_the_next_request() {
        for (line, body) in
            [("content-length: 2", "{}"), ("transfer-encoding: chunked", "2\r\n{}\r\n0\r\n\r\n")]
        {
            let (mut stream, _stop) = refused_early(line).await;
            stream.write_all(&[body.as_bytes(), REQUEST].concat()).await.expect("it reads");
            let answers = read(&mut stream).await;
            assert!(answers.starts_with("HTTP/1.1 403") && answers.ends_with("next"), "{answers}");
        }
    }

    #[tokio::test]
    async fn response_announces_the_close_if_the_body_is_not_drained() {
        for line in ["content-length: 2", "content-length: 2\r\nexpect: 100-continue"] {
            let (mut stream, _stop) = refused_early(line).await;
            let answer = read(&mut stream).await;
            assert!(answer.starts_with("HTTP/1.1 403") && answer.contains("connection: close"), "{answer}");
        }
    }
}
