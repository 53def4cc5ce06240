//! The public API of peer networking: start, update the peer list, and stop.
//!
//! One task accepts connections and keeps a dialler for each known node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use engine::id::NodeId;
use futures_util::future::BoxFuture;
use platform::{Clock, Entropy};
use runtime::accept::{ListenerKind, accept};
use runtime::auth::unauthenticated::{UnauthenticatedConnection, UnauthenticatedConnections};
use runtime::observe::codes;
use runtime::observe::metrics::PeerTraffic;
use runtime::transport::cluster_version::ClusterVersion;
use runtime::transport::frame::Frame;
use runtime::transport::links::{FrameHandler, Lane, Peer, Transport};
use rustls::{ClientConfig, ServerConfig};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::{AbortHandle, JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

use super::clones::CloneDetector;
use super::connector::Connector;
use super::dialler;
use super::handshake::{EstablishedConnection, HandshakeError, LocalSide};
use super::log_throttle::LogThrottle;
use super::relay;
use super::table::Table;
use super::tls;
use crate::Refusal;
use crate::credentials::{Identity, Unusable};

/// Maximum concurrent unauthenticated connections. Further ones wait in the listen backlog.
const UNAUTHENTICATED_MAX: usize = 128;
/// The limit per address. Further ones are closed at once, so that one address cannot lock out all nodes.
const UNAUTHENTICATED_PER_ADDRESS_MAX: usize = 32;
/// A handshake takes a few round trips and two signatures per side.
const HANDSHAKE_TIMEOUT_FACTOR: u32 = 2;

/// The address of each known node, `HOST:PORT`.
pub(super) type Addresses = BTreeMap<NodeId, String>;

/// Session settings.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// The failure timeout: a peer is lost if nothing is received for this long.
    pub silence_max: Duration,
}

impl Settings {
    /// The handshake timeout.
    pub(super) fn handshake_timeout(self) -> Duration {
        self.silence_max * HANDSHAKE_TIMEOUT_FACTOR
    }
}

/// Serves the connections of callers that are not members yet, or that renew their certificate.
pub trait JoinHandler: Send + Sync + std::fmt::Debug {
    /// Serves one connection, and returns the node that has joined, if any. `nodes` holds the other nodes' addresses.
    fn serve(
        &self,
        stream: TlsStream<TcpStream>,
        nodes: BTreeMap<NodeId, String>,
        wait_max: Duration,
    ) -> BoxFuture<'_, Result<Option<NodeId>, HandshakeError>>;
}

/// The inputs for starting peer networking.
#[derive(Debug)]
pub struct Start {
    /// This node's identity.
    pub identity: Arc<Identity>,
    /// A random id of this process.
    pub incarnation: u64,
    /// The cluster version.
    pub cluster_version: ClusterVersion,
    /// Removed nodes, which are rejected from the first connection on.
    pub expelled: Vec<NodeId>,
    /// Accepts inbound peer connections.
    pub listener: TcpListener,
    /// Handles session events and incoming frames.
    pub handler: Arc<dyn FrameHandler>,
    pub settings: Settings,
    /// Opens outbound connections.
    pub way: Connector,
    /// Serves join requests, if this node may.
    pub joins: Option<Arc<dyn JoinHandler>>,
    /// For certificate validity and delays.
    pub clock: Arc<dyn Clock>,
    /// Source of backoff jitter.
    pub entropy: Arc<dyn Entropy>,
    /// Counts what the sessions write.
    pub sent: PeerTraffic,
}

/// State shared by all networking tasks.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) own: LocalSide,
    pub(super) table: Arc<Table>,
    pub(super) handler: Arc<dyn FrameHandler>,
    pub(super) settings: Settings,
    pub(super) way: Connector,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) entropy: Arc<dyn Entropy>,
    pub(super) sent: PeerTraffic,
    pub(super) dialling: Arc<ClientConfig>,
    /// TLS configuration for dialling a relay.
    pub(super) relay_tls: Arc<ClientConfig>,
    /// One permit per connection that this node relays.
    carried: Semaphore,
    listening: Arc<ServerConfig>,
    /// TLS under the CA that a cluster recovery replaced. It only ever carries a refusal.
    retired: Option<Arc<ServerConfig>>,
    joins: Option<Arc<dyn JoinHandler>>,
    pub(super) quiet: LogThrottle,
    /// Whether a peer has proved that another process runs as this node.
    pub(super) is_clone: watch::Sender<bool>,
}

/// The sessions with all known or inbound peers.
#[derive(Debug)]
pub struct Sessions {
    shared: Arc<Shared>,
    known: watch::Sender<Addresses>,
    stopping: watch::Sender<bool>,
    keeping: Mutex<Option<JoinHandle<()>>>,
}

impl Sessions {
    /// Starts listening. Must be called within the runtime. Fails if the identity is inconsistent.
    pub fn start(start: Start) -> Result<Arc<Self>, Unusable> {
        let Start {
            identity,
            incarnation,
            cluster_version,
            expelled,
            listener,
            handler,
            settings,
            way,
            joins,
            clock,
            entropy,
            sent,
        } = start;
        let dialling = tls::dialling(&identity, Arc::clone(&clock))?;
        let shared = Arc::new(Shared {
            relay_tls: tls::relay_config(&dialling),
            dialling,
            carried: Semaphore::new(relay::RELAYED_MAX),
            listening: tls::listening(&identity, Arc::clone(&clock))?,
            retired: identity.retired.as_ref().and_then(|old| tls::listening(old, Arc::clone(&clock)).ok()),
            own: LocalSide {
                identity,
                incarnation,
                cluster_version,
                clones: CloneDetector::new(Arc::clone(&clock), settings.silence_max),
            },
            is_clone: watch::Sender::new(false),
            table: Table::new(),
            joins,
            handler,
            settings,
            way,
            quiet: LogThrottle::new(Arc::clone(&clock)),
            clock,
            entropy,
            sent,
        });
        expelled.into_iter().for_each(|node| shared.table.expel(node));
        let known = watch::Sender::new(Addresses::new());
        let stopping = watch::Sender::new(false);
        let supervisor = Supervisor {
            shared: Arc::clone(&shared),
            known: known.subscribe(),
            diallers: BTreeMap::new(),
            tasks: JoinSet::new(),
        };
        let supervisor_task = tokio::spawn(supervisor.run(listener, stopping.subscribe()));
        Ok(Arc::new(Self { shared, known, stopping, keeping: Mutex::new(Some(supervisor_task)) }))
    }

    /// Replaces the list of nodes and their `HOST:PORT` addresses, which may include this node. Closes sessions with
    /// nodes that have left the list.
    pub fn know(&self, nodes: BTreeMap<NodeId, String>) {
        self.known.send_if_modified(|known| {
            let is_new = *known != nodes;
            *known = nodes;
            is_new
        });
    }

    /// Closes a removed node's session and rejects it from now on, although its certificate is valid. Not
    /// persisted.
    pub fn expel(&self, node: NodeId) {
        self.shared.table.expel(node);
    }

    /// The currently connected peers.
    pub fn peers(&self) -> Vec<Peer> {
        self.shared.table.peers()
    }

    /// Returns once a peer has proved that another process runs as this node, and this one has no session.
    pub async fn until_clone(&self) {
        // The sender lives as long as the sessions.
        drop(self.shared.is_clone.subscribe().wait_for(|is_clone| *is_clone).await.map(drop));
    }

    /// Stops accepting frames, flushes the queued ones and closes all sessions. Returns once the loss of each has been
    /// announced.
    pub async fn stop(&self) {
        self.stopping.send_replace(true);
        let supervisor_task = self.keeping.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(supervisor_task) = supervisor_task {
            // The task exits on its own, and a panic has already been reported.
            drop(supervisor_task.await);
        }
    }
}

impl Transport for Sessions {
    fn send(&self, to: NodeId, lane: Lane, frame: Frame) -> bool {
        self.shared.table.send(to, lane, frame)
    }

    fn cut(&self, node: NodeId) {
        self.shared.table.cut(node);
    }

    fn sever(&self, nodes: BTreeSet<NodeId>) {
        self.shared.table.sever(nodes);
    }

    fn refuse(&self, peers: BTreeSet<Peer>) {
        self.shared.table.refuse(peers);
    }

    fn is_contested(&self) -> bool {
        self.shared.table.is_contested()
    }
}

/// The task that owns all other networking tasks.
struct Supervisor {
    shared: Arc<Shared>,
    known: watch::Receiver<Addresses>,
    diallers: BTreeMap<NodeId, AbortHandle>,
    tasks: JoinSet<()>,
}

impl Supervisor {
    async fn run(mut self, listener: TcpListener, mut stopping: watch::Receiver<bool>) {
        let strangers = Arc::new(Semaphore::new(UNAUTHENTICATED_MAX));
        let unauthenticated = Arc::new(UnauthenticatedConnections::default());
        self.know();
        loop {
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stop| *stop) => break,
                Ok(()) = self.known.changed() => self.know(),
                Some(ended) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                    if ended.is_err_and(|error| error.is_panic()) {
                        // A bug may have ended a dialler.
                        self.diallers.retain(|_, dialler| !dialler.is_finished());
                        self.know();
                    }
                }
                (stream, permit) = accept(&listener, &strangers, ListenerKind::Peers) => {
                    let Ok(from) = stream.peer_addr() else { continue };
                    let Some(newcomer) = unauthenticated.admit(from.ip(), UNAUTHENTICATED_PER_ADDRESS_MAX) else { continue };
                    super::connector::hurry(&stream);
                    let known = self.known.clone();
                    self.tasks.spawn(handle_inbound(Arc::clone(&self.shared), known, stream, (permit, newcomer)));
                }
            }
        }
        drop(listener);
        self.shared.table.drain();
        let wait_max = self.shared.settings.silence_max;
        let table = Arc::clone(&self.shared.table);
        let drained = async {
            for peer in table.peers() {
                table.vacant(peer.node).await;
            }
        };
        // Sessions that remain are cut. Each announces its loss when its task is dropped.
        drop(timeout(wait_max, drained).await);
        self.tasks.shutdown().await;
    }

    /// Starts diallers for new nodes, and disconnects those that have left.
    fn know(&mut self) {
        let known = self.known.borrow_and_update().clone();
        let gone: Vec<NodeId> =
            self.diallers.keys().filter(|node| !known.contains_key(node)).copied().collect();
        for node in gone {
            if let Some(dialler) = self.diallers.remove(&node) {
                dialler.abort();
            }
            self.shared.table.cut(node);
        }
        for node in known.into_keys().filter(|node| *node != self.shared.own.identity.node) {
            if !self.diallers.contains_key(&node) {
                let dialler = dialler::run(Arc::clone(&self.shared), node, self.known.clone());
                self.diallers.insert(node, self.tasks.spawn(dialler));
            }
        }
    }
}

/// Handles an inbound connection.
async fn handle_inbound(
    shared: Arc<Shared>,
    known: watch::Receiver<Addresses>,
    stream: TcpStream,
    permit: (OwnedSemaphorePermit, UnauthenticatedConnection),
) {
    let from = stream.peer_addr().map_or(IpAddr::from([0, 0, 0, 0]), |address| address.ip());
    let wait_max = shared.settings.handshake_timeout();
    let met = timeout(wait_max, meet(&shared, stream)).await.unwrap_or(Err(HandshakeError::Late));
    match met {
        Ok(InboundKind::Node(connection)) => {
            drop(permit);
            shared.quiet.forget(connection.place.peer.node);
            dialler::run_session(&shared, connection).await;
        }
        Ok(InboundKind::Relay(stream)) => {
            let nodes = known.borrow().clone();
            // At the limit, the dialler tries another relay.
            let Ok(_carried) = shared.carried.try_acquire() else { return };
            drop(permit);
            if let Err(error) = relay::forward_connection(&shared, stream, &nodes).await {
                shared.quiet.log_inbound(from, &error);
            }
        }
        Ok(InboundKind::Joiner(stream, joins)) => {
            let nodes = known.borrow().clone();
            match joins.serve(stream, nodes, wait_max).await {
                Ok(Some(node)) => tracing::info!(node = node.0, %from, "a node has joined the cluster"),
                Ok(None) => {}
                Err(error) => shared.quiet.log_inbound(from, &error),
            }
        }
        Err(error) => shared.quiet.log_inbound(from, &error),
    }
}

/// The kind of an inbound connection.
enum InboundKind {
    /// Another node.
    Node(EstablishedConnection<TlsStream<TcpStream>>),
    /// A relay request.
    Relay(TlsStream<TcpStream>),
    /// A node that wants to join.
    Joiner(TlsStream<TcpStream>, Arc<dyn JoinHandler>),
}

/// Completes TLS. A node that still trusts the retired CA is refused under that CA, so that it can verify the refusal.
async fn accept_tls(shared: &Shared, stream: TcpStream) -> Result<TlsStream<TcpStream>, HandshakeError> {
    let current = Arc::clone(&shared.listening);
    let Some(retired) = &shared.retired else {
        return tokio_rustls::TlsAcceptor::from(current).accept(stream).await.map_err(tls::classify_error);
    };
    let start = tokio_rustls::LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream);
    let start = start.await.map_err(tls::classify_error)?;
    let is_outdated = tls::expects_other_ca(&start.client_hello(), &shared.own.identity);
    let config = if is_outdated { Arc::clone(retired) } else { current };
    let stream = start.into_stream(config).await.map_err(tls::classify_error)?;
    if !is_outdated {
        return Ok(stream);
    }
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first()).cloned();
    Err(shared.own.dismiss(stream, certificate, &shared.table).await)
}

async fn meet(shared: &Shared, stream: TcpStream) -> Result<InboundKind, HandshakeError> {
    let stream = Box::pin(accept_tls(shared, stream)).await?;
    let (_, connection) = stream.get_ref();
    if matches!(connection.alpn_protocol(), Some(tls::JOIN | tls::BOOTSTRAP)) {
        let joins = shared.joins.clone().ok_or_else(|| {
            HandshakeError::Refused(Refusal::new(&codes::NO_IDENTITY, "this node does not have the CA key"))
        });
        return Ok(InboundKind::Joiner(stream, joins?));
    }
    if connection.alpn_protocol() == Some(tls::RELAY_PROTOCOL) {
        return Ok(InboundKind::Relay(stream));
    }
    let certificate = connection.peer_certificates().and_then(|chain| chain.first()).cloned();
    Ok(InboundKind::Node(shared.own.greet(stream, certificate, None, &shared.table).await?))
}
