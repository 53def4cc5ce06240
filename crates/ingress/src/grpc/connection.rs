//! Serves one HTTP/2 connection, with all of its calls on a single task.
//!
//! When one commit completes a hundred calls, the connection wakes once and writes once.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use hyper::rt::Executor;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use outlast_proto::Corked;
use partition::runner::handle::BatchGuard;
use runtime::accept::{ListenerKind, accept};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use super::proxies::Inspected;
use super::serve::{Options, Phase};
use super::service::TaskHubService;
use super::workers::retention::OpenConnection;
use crate::auth::ListenerAuth;

/// Concurrent connections. Further ones wait in the accept queue.
const CONNECTIONS_MAX: usize = 8_192;
/// How long a connection may occupy a slot without making any call. Clients then reconnect.
const FIRST_CALL_WAIT: Duration = Duration::from_secs(60);
/// Total header size of a call. Ids and tokens are sent in messages.
const HEADER_BYTES_MAX: u32 = 16 << 10;
/// Concurrent calls per connection. Most are waits, which are cheap.
const STREAMS_MAX: u32 = 16_384;
/// Streams that a client may reset before they are accepted. The JavaScript SDK abandons its waits, which hyper's
/// default of 20 treats as an attack.
const RESETS_PENDING_MAX: usize = 4_096;
/// Keepalive timeout, unless the keepalive interval is shorter.
const KEEPALIVE_TIMEOUT_MAX: Duration = Duration::from_secs(20);
/// Flow control windows fit one large message per call, and a few per connection.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// Serves connections until the phase is `Stopped`, then until each has ended.
pub(super) async fn serve(listener: TcpListener, service: TaskHubService, listener_auth: ListenerAuth) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut connections = JoinSet::new();
    let shared = Arc::clone(&service.shared);
    let mut stop = pin!(shared.reached(Phase::Stopped));
    loop {
        tokio::select! {
            biased;
            () = &mut stop => break,
            Some(_ended) = connections.join_next() => {}
            (stream, permit) = accept(&listener, &permits, ListenerKind::Grpc) => {
                let service = service.of_connection(stream.peer_addr().ok());
                connections.spawn(admit(stream, permit, service, listener_auth.clone()));
            }
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Accepts a connection, with a TLS handshake if the listener requires one.
async fn admit(
    stream: TcpStream,
    _permit: OwnedSemaphorePermit,
    mut service: TaskHubService,
    listener_auth: ListenerAuth,
) {
    if let ListenerAuth::Loopback(loopback) = &listener_auth {
        let Some(client_connection) = loopback.receive(&stream).await else { return };
        service.connection = Some(client_connection);
    }
    match listener_auth {
        ListenerAuth::Open | ListenerAuth::Loopback(_) => connection(stream, service).await,
        // Boxed, so that open listeners do not pay for the size of this future.
        ListenerAuth::Proof(authenticator) => {
            Box::pin(async move {
                let Some((stream, client_connection)) = authenticator.receive(stream).await else { return };
                service.connection = Some(Arc::clone(&client_connection));
                client_connection.stay(connection(stream, service)).await;
            })
            .await;
        }
    }
}

/// New calls that the connection's task has not picked up yet.
#[derive(Clone, Default)]
struct NewCalls(Arc<Mutex<Vec<Call>>>);

type Call = Pin<Box<dyn Future<Output = ()> + Send>>;

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for NewCalls {
    fn execute(&self, call: F) {
        // A call is polled only when woken. Sharing tokio's cooperative budget across a connection would needlessly
        // delay the later calls.
        let call = Box::pin(tokio::task::unconstrained(call));
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(call);
    }
}

impl NewCalls {
    fn take(&self) -> Vec<Call> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

async fn connection(stream: impl AsyncRead + AsyncWrite + Unpin, service: TaskHubService) {
    let shared = Arc::clone(&service.shared);
    let unread = Arc::clone(&service.unread);
    let mut stop = pin!(shared.until_disconnect(Phase::Stopped));
    let (mut stopping, has_peers) = (false, shared.node.gateway().is_clustered());
    let begun = NewCalls::default();
    let builder = builder(begun.clone(), &shared.options);
    let peer = Arc::clone(&service.peer);
    let stream = Corked::new(Inspected::new(stream, Arc::clone(&peer)));
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream.clone()), service));
    // Dropped with the connection, since their responses could not be delivered.
    let mut calls = FuturesUnordered::new();
    let _open = OpenConnection(peer);
    let mut idle_timer = Some(Box::pin(tokio::time::sleep(FIRST_CALL_WAIT)));
    let rounds = outlast_proto::in_rounds(|context| {
        // Send the requests of all these calls to the partitions in one batch.
        let mut batch_guard = if has_peers { BatchGuard::begin().hands_off() } else { BatchGuard::begin() };
        if !stopping && stop.as_mut().poll(context).is_ready() {
            stopping = true;
            connection.as_mut().graceful_shutdown();
        }
        loop {
            // An error means that the client disconnected or did not use HTTP/2.
            if connection.as_mut().poll(context).is_ready() {
                return Poll::Ready(());
            }
            calls.extend(begun.take());
            idle_timer = idle_timer.take().filter(|_| calls.is_empty());
            if idle_timer.as_mut().is_some_and(|idle_timer| idle_timer.as_mut().poll(context).is_ready()) {
                idle_timer = None;
                connection.as_mut().graceful_shutdown();
                continue;
            }
            let mut answered = false;
            while let Poll::Ready(Some(())) = calls.poll_next_unpin(context) {
                answered = true;
            }
            if !answered && !batch_guard.settle() {
                return stream.uncork(context).map_or(Poll::Ready(()), |()| Poll::Pending);
            }
        }
    });
    unread.around(rounds).await;
}

fn builder(begun: NewCalls, options: &Options) -> http2::Builder<NewCalls> {
    let mut builder = http2::Builder::new(begun);
    builder
        .timer(TokioTimer::new())
        .keep_alive_interval(options.keepalive)
        .keep_alive_timeout(options.keepalive.min(KEEPALIVE_TIMEOUT_MAX))
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_pending_accept_reset_streams(RESETS_PENDING_MAX)
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        // gRPC needs no `Date` header, and it would vary between responses.
        .auto_date_header(false);
    builder
}
