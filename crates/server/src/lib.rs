//! Starts a node and its listeners in dependency order, and stops them in reverse.
//!
//! The binary handles signals and arguments, and records the chosen addresses.

mod bootstrap;
mod membership;
#[cfg(test)]
mod node_tests;
mod stop_check;
#[cfg(test)]
mod suites;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture, join};
use http_api::{Addresses, NodeApi};
use ingress::arriving;
use ingress::auth::failures::Failures;
use ingress::auth::loopback::{LoopbackAuth, Trusted};
use ingress::auth::tls::{Certificates, Protocol};
use ingress::auth::{Authenticator, HANDSHAKE_MAX, ListenerAuth, Verifier};
use ingress::bind::{BindError, bind, bind_if_free};
use ingress::calls::CallThreads;
use ingress::grpc::{self, Phase};
use node::catalog::credentials::Refresh;
use node::cluster::Place;
use node::error::IncompleteBackup;
use node::lifecycle::background;
use node::recheck;
use node::{Node, Platform, StartError};
use operations::backup::BackupService;
use operations::hosting::{self, Agent, Endpoint, Endpoints};
use peers::Refusal;
use runtime::config::Config;
use runtime::health;
use runtime::observe::codes;
use runtime::observe::metrics::{Certificate, Metrics};
use runtime::tasks::{DropGuard, Supervisor};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::membership::Membership;

/// Why a server did not start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An address could not be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The node did not come up.
    #[error(transparent)]
    Node(#[from] StartError),
    /// The node could not take up its cluster membership.
    #[error(transparent)]
    Cluster(#[from] Refusal),
    /// The TLS certificate is unusable.
    #[error(transparent)]
    Tls(Refusal),
}

/// A running node with its listeners.
#[derive(Debug)]
pub struct Server {
    pub(crate) node: Arc<Node>,
    api: Arc<NodeApi>,
    agent: Arc<Agent>,
    backup: Arc<BackupService>,
    addresses: Addresses,
    phase: watch::Sender<Phase>,
    /// They end by themselves once `phase` is `Stopped`.
    listeners: Supervisor,
    /// Background tasks that run until the node has handed over its partitions and finished its uploads.
    tasks: Supervisor,
    /// Those of them that start new work, and so end before the drain.
    until_drain: Supervisor,
    /// Ends the trace export last, so that it can flush.
    traces: Supervisor,
    _cancel_on_drop: [DropGuard; 2],
    /// Set if the node is a cluster member.
    membership: Option<Membership>,
    _calls: CallThreads,
}

/// Interval between warnings that the node is exposed without authentication.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Interval between certificate expiry warnings.
const ENDS_EVERY: Duration = Duration::from_secs(3_600);

/// How often a drain checks for calls in flight.
const DRAIN_POLL: Duration = Duration::from_millis(100);

impl Server {
    /// Binds the addresses, starts the node, then serves calls. Binding comes first, because an unreachable server
    /// should not touch data. HTTP is served from then on, so that `/readyz` reports "not ready" while the node waits
    /// for its bootstrap peers or replays.
    ///
    /// An `async fn` is compiled in the crate that polls it. Entry points therefore return a box, so that the
    /// optimisation level of their caller does not affect them.
    pub fn start(config: Config, platform: Platform) -> LocalBoxFuture<'static, Result<Self, Error>> {
        Box::pin(Self::bind_and_serve(config, platform))
    }

    async fn bind_and_serve(config: Config, platform: Platform) -> Result<Self, Error> {
        let listening = Listening::open(&config).await?;
        let addresses = listening.addresses();
        let metrics = Arc::new(Metrics::new(outlast_proto::VERSION, platform.clock.wall()));
        let (phase, _) = watch::channel(Phase::Serving);
        let listeners = Supervisor::new(Arc::clone(&platform.clock));
        let cancel_listeners = listeners.cancel_on_drop();
        let api = NodeApi::new(config.clone(), platform.clone(), Arc::clone(&metrics), addresses.clone());
        let api = Arc::new(api);
        let authenticators = Authenticators::new(&config, &platform, &api)?;
        for listener in listening.http {
            let stopped = reached(phase.subscribe(), Phase::Stopped);
            let listener_auth = authenticators.of(&listener, Protocol::Http);
            let router = http_api::router(api.clone(), Arc::clone(&metrics), &config.http, &listener_auth);
            listeners.spawn_critical(
                "HTTP listener",
                http_api::serve(listener.socket, router, listener_auth, stopped),
            );
        }
        let mut membership = Membership::open(&config, &platform, &api).await?;
        let place =
            membership.as_ref().map_or_else(|| Place::alone(&config.location.site), Membership::place);
        let node = Node::start(config, platform, metrics, place).await?;
        let _cancel_on_drop = [cancel_listeners, node.tasks().cancel_on_drop()];
        let (tasks, traces) = (node.tasks().child(), node.tasks().child());
        let until_drain = tasks.child();
        // After the directory is locked, and before the location is registered.
        node::lifecycle::location::store(&*node.platform().disk, node.config());
        if let Some(membership) = &mut membership {
            membership.begin(&node).await?;
        } else {
            background::spawn_standalone(&node);
        }
        let listens = addresses.grpc.iter().min_by_key(|it| it.ip().is_loopback()).map(ToString::to_string);
        let backup = Arc::new(BackupService::new(&node, listens.unwrap_or_default()));
        api.serve_backup(Arc::clone(&backup));
        api.serve_node(Arc::clone(&node));
        spawn_background(&backup, &addresses, &tasks, &until_drain);
        let calls = CallThreads::of(&node)?;
        for listener in listening.grpc {
            let listener_auth = authenticators.of(&listener, Protocol::Grpc);
            let serving = serve_grpc(Arc::clone(&node), listener.socket, phase.subscribe(), listener_auth);
            let threads = calls.handle();
            let _entered = threads.enter();
            listeners.spawn_critical("gRPC listener", Box::pin(serving));
        }
        background::spawn_trace_export(&node, &traces, &tasks);
        let agent =
            Agent::new(Arc::clone(&backup.stores), Arc::clone(api.access()), service_endpoints(&addresses));
        hosting::spawn(&agent, &tasks);
        authenticators.watch(&node, &tasks);
        Ok(Self {
            tasks,
            until_drain,
            traces,
            _cancel_on_drop,
            node,
            api,
            agent,
            backup,
            addresses,
            phase,
            listeners,
            membership,
            _calls: calls,
        })
    }

    /// The node behind the listeners.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// Whether all listeners require authentication and no credential exists, so that none can be created
    /// here. One could still be created through another node.
    pub async fn rejects_all_callers(&self) -> bool {
        let is_closed = self.grpc().iter().chain(self.http()).all(|address| self.guarded().contains(address));
        let is_only_one = self.membership.as_ref().is_none_or(Membership::is_only_one);
        is_closed
            && is_only_one
            && self.node.catalog().credentials().await.is_ok_and(|known| known.is_empty())
    }

    /// Where gRPC is served; the addresses of `grpc.listen_tls` come last.
    pub fn grpc(&self) -> &[SocketAddr] {
        &self.addresses.grpc
    }

    /// Where HTTP is served; the addresses of `http.listen_tls` come last.
    pub fn http(&self) -> &[SocketAddr] {
        &self.addresses.http
    }

    /// The gRPC and HTTP addresses that require TLS and authentication.
    pub fn guarded(&self) -> &[SocketAddr] {
        &self.addresses.guarded
    }

    /// The address of the peer listener, if the node is a cluster member.
    pub fn peers(&self) -> Option<SocketAddr> {
        self.membership.as_ref().and_then(Membership::listens)
    }

    /// Returns the panic message once a critical task has crashed. The caller must stop the node, which would
    /// otherwise report ready while no longer reconciling or accepting connections.
    pub async fn broken(&self) -> String {
        tokio::select! {
            biased;
            message = self.listeners.fatal_panic() => message,
            message = self.tasks.fatal_panic() => message,
        }
    }

    /// Returns once the peers have proved that another process runs as this node. The caller must stop the node.
    pub fn until_clone(&self) -> BoxFuture<'_, Refusal> {
        match &self.membership {
            Some(membership) => Box::pin(membership.until_clone()),
            None => Box::pin(std::future::pending()),
        }
    }

    /// A timeout for [`Self::stop`], which blocks while the disk hangs. It allows two drain timeouts, for work and for
    /// connections, plus the last upload and several operations on a nearly stalled disk.
    pub fn stops_within(&self) -> Duration {
        let config = self.node.config();
        // Hosted services get one more.
        (2 + u32::from(config.hosting.enabled)) * config.node.drain_timeout
            + 6 * config.storage.stall_after
            + operations::backup::shutdown::wait_max(&self.node)
    }

    /// Disconnects workers, finishes calls in flight and stops. All acknowledged writes are on disk.
    pub fn stop(self) -> BoxFuture<'static, Result<(), storage::Error>> {
        Box::pin(async move {
            self.drain().await;
            self.close().await
        })
    }

    /// Like [`Self::stop`], for a node that may never start again. It finishes the backups that no other node
    /// continues, and returns those that still lack acknowledged writes.
    pub fn upload_and_stop(self) -> BoxFuture<'static, Result<Vec<IncompleteBackup>, storage::Error>> {
        Box::pin(async move {
            self.drain().await;
            let (hubs, mut incomplete) = (self.backup.flusher.hubs_stopping_here().await, Vec::new());
            if !hubs.is_empty() {
                // gRPC calls are acknowledged until their connections close.
                let patience = self.node.config().node.drain_timeout;
                let _late = tokio::time::timeout(patience, self.listeners.finished()).await;
                self.listeners.shut_down().await;
                incomplete = self.backup.flusher.upload_before_stop(&hubs).await;
            }
            self.close().await.map(|()| incomplete)
        })
    }

    async fn drain(&self) {
        self.agent.shut_down().await;
        self.api.drain();
        self.phase.send_replace(Phase::Draining);
        self.until_drain.cancel();
        let patience = self.node.config().node.drain_timeout;
        let drained = async {
            while self.node.busy() {
                tokio::time::sleep(DRAIN_POLL).await;
            }
        };
        if tokio::time::timeout(patience, drained).await.is_err() {
            tracing::warn!(
                code = codes::DRAIN_TIMED_OUT.id,
                "drain timeout expired with calls still in flight"
            );
        }
        self.node.hand_over().await;
        self.phase.send_replace(Phase::Stopped);
    }

    async fn close(self) -> Result<(), storage::Error> {
        let patience = self.node.config().node.drain_timeout;
        self.tasks.cancel();
        let _late =
            tokio::time::timeout(patience, join(self.listeners.finished(), self.traces.finished())).await;
        join(self.listeners.shut_down(), self.node.tasks().shut_down()).await;
        if let Some(membership) = &self.membership {
            membership.stop().await;
        }
        self.node.stop().await
    }
}

fn spawn_background(
    backup: &BackupService,
    addresses: &Addresses,
    tasks: &Supervisor,
    until_drain: &Supervisor,
) {
    let (node, stores) = (backup.stores.node(), &backup.stores);
    background::spawn_watchdog(node, tasks);
    background::spawn_dispatch_ticks(node, tasks);
    background::spawn_webhooks(node, tasks);
    background::spawn_scheduler(node, until_drain);
    recheck::spawn(node.hub_registry(), until_drain);
    background::spawn_retention(node, until_drain);
    background::spawn_queue_sender(node, until_drain);
    spawn_warnings(node, tasks);
    operations::offline::announce::spawn(stores, tasks);
    operations::unattended::spawn(&backup.setup, until_drain);
    operations::faults::spawn(stores, grpc_urls(addresses), until_drain);
    operations::recovery::spawn(&backup.host, until_drain);
    operations::founding::spawn(backup, tasks, until_drain);
    operations::upgrade::spawn(node, until_drain);
    operations::backup::shutdown::spawn(node, until_drain);
    backup.spawn(tasks);
}

/// Hosted services use the first listener of each protocol.
fn service_endpoints(addresses: &Addresses) -> Endpoints {
    let endpoint =
        |address: &SocketAddr| Endpoint { address: *address, is_tls: addresses.guarded.contains(address) };
    Endpoints { grpc: addresses.grpc.first().map(endpoint), http: addresses.http.first().map(endpoint) }
}

/// Interval for checking the certificate files.
const RELOAD_EVERY: Duration = Duration::from_secs(5);

/// The authenticators of all listeners.
struct Authenticators {
    loopback: Arc<LoopbackAuth>,
    /// `None` without a TLS certificate.
    guarded: Option<[Arc<Authenticator>; 2]>,
}

impl Authenticators {
    fn new(config: &Config, platform: &Platform, api: &NodeApi) -> Result<Self, Error> {
        let access = api.access();
        let (disk, clock) = (Arc::clone(&platform.disk), Arc::clone(&platform.clock));
        let certificates = config.tls.as_ref().map(|tls| Certificates::open(tls, disk, clock));
        let certificates = certificates.transpose().map_err(Error::Tls)?.map(Arc::new);
        if let Some(provider) = runtime::oidc::Providers::new(config, &platform.disk) {
            access.oidc.get_or_init(|| provider);
        }
        let (access, clock) = (Arc::clone(access), Arc::clone(&platform.clock));
        let verifier = Arc::new(Verifier { access, failures: Failures::default(), clock });
        let guarded = certificates.map(|certificates| {
            [Protocol::Grpc, Protocol::Http].map(|protocol| {
                Arc::new(Authenticator {
                    protocol,
                    verifier: Arc::clone(&verifier),
                    certificates: Arc::clone(&certificates),
                    unauthenticated: Arc::default(),
                    timeout: HANDSHAKE_MAX,
                })
            })
        });
        let trusted = if config.insecure {
            Trusted::Anyone
        } else if api.addresses().guarded.is_empty() {
            Trusted::LocalUsers
        } else {
            Trusted::own_user_and_root()
        };
        Ok(Self { loopback: Arc::new(LoopbackAuth::new(verifier, trusted)), guarded })
    }

    fn of(&self, listener: &Listener, protocol: Protocol) -> ListenerAuth {
        let authenticators = self.guarded.iter().flatten();
        let authenticator = authenticators
            .filter(|_| listener.is_guarded)
            .find(|authenticator| authenticator.protocol == protocol);
        let is_exposed = listener.address().is_some_and(|it| !it.ip().is_loopback());
        match authenticator {
            Some(authenticator) => ListenerAuth::Proof(Arc::clone(authenticator)),
            None if is_exposed && self.loopback.trusted == Trusted::Anyone => ListenerAuth::Open,
            None => ListenerAuth::Loopback(Arc::clone(&self.loopback)),
        }
    }

    /// Keeps certificates and credentials up to date.
    fn watch(self, node: &Arc<Node>, tasks: &Supervisor) {
        let access = &self.loopback.verifier.access;
        let start = if self.guarded.is_some() { Refresh::FromStart } else { Refresh::OnFirstUse };
        access.spawn(node.credentials(), tasks, start);
        let Some([authenticator, _]) = &self.guarded else { return };
        let context = (Arc::clone(&authenticator.certificates), Arc::clone(node.metrics()));
        tasks.spawn("certificate reload", &context, |(certificates, metrics), _| {
            repeat(RELOAD_EVERY, move || {
                certificates.reload();
                metrics.certificates.ends(Certificate::Clients, certificates.ends());
            })
        });
        if let Some(providers) = access.oidc.get() {
            providers.spawn(tasks);
        }
    }
}

#[derive(Debug)]
struct Listener {
    socket: TcpListener,
    /// Whether it requires TLS and authentication. The address is no guide: an open listener may differ only in an
    /// OS-assigned port.
    is_guarded: bool,
}

impl Listener {
    fn address(&self) -> Option<SocketAddr> {
        self.socket.local_addr().ok()
    }
}

#[derive(Debug, Default)]
struct Listening {
    grpc: Vec<Listener>,
    http: Vec<Listener>,
}

impl Listening {
    async fn open(config: &Config) -> Result<Self, BindError> {
        let mut listening = Self::default();
        for address in &config.grpc.listen {
            let socket = bind(*address, "grpc.listen").await?;
            listening.grpc.push(Listener { socket, is_guarded: config.requires_credentials(address) });
        }
        for address in &config.grpc.listen_if_free {
            if let Some(socket) = bind_if_free(*address, "grpc.listen_if_free").await {
                listening.grpc.push(Listener { socket, is_guarded: config.requires_credentials(address) });
            }
        }
        for address in &config.guarded.grpc {
            let socket = bind(*address, "grpc.listen_tls").await?;
            listening.grpc.push(Listener { socket, is_guarded: true });
        }
        for address in &config.http.listen {
            let socket = bind(*address, "http.listen").await?;
            listening.http.push(Listener { socket, is_guarded: config.requires_credentials(address) });
        }
        for address in &config.guarded.http {
            let socket = bind(*address, "http.listen_tls").await?;
            listening.http.push(Listener { socket, is_guarded: true });
        }
        Ok(listening)
    }

    /// The bound addresses, including OS-assigned ports.
    fn addresses(&self) -> Addresses {
        let of = |listeners: &[Listener]| listeners.iter().filter_map(Listener::address).collect();
        Addresses { grpc: of(&self.grpc), http: of(&self.http), guarded: self.guarded() }
    }

    fn guarded(&self) -> Vec<SocketAddr> {
        let all = self.grpc.iter().chain(&self.http);
        all.filter(|listener| listener.is_guarded).filter_map(Listener::address).collect()
    }
}

async fn serve_grpc(
    node: Arc<Node>,
    listener: TcpListener,
    phase: watch::Receiver<Phase>,
    listener_auth: ListenerAuth,
) {
    let settings = &node.config().grpc;
    let options = grpc::Options {
        message_bytes_max: settings.message_bytes_max,
        keepalive: settings.keepalive,
        message_wait: arriving::IDLE_MAX,
        arriving_bytes_max: arriving::BYTES_MAX,
        reflection: settings.reflection,
        take_over: operations::admin::lease_move::take_over,
    };
    if let Err(error) = grpc::serve(node, listener, options, phase, listener_auth).await {
        tracing::error!(code = codes::LISTENER_ENDED.id, %error, "a gRPC listener has stopped");
    }
}

fn grpc_urls(addresses: &Addresses) -> Vec<String> {
    let scheme = |address: &SocketAddr| if addresses.guarded.contains(address) { "https" } else { "http" };
    addresses.grpc.iter().map(|address| format!("{}://{address}", scheme(address))).collect()
}

fn warn_open(addresses: &str) {
    tracing::warn!(
        code = codes::INSECURE.id,
        addresses,
        "this node is reachable from other machines without TLS or authentication"
    );
}

fn warn_ends(node: &Node) {
    for soon in health::ending(node.metrics(), node.time().clock().wall()) {
        tracing::warn!(code = soon.code.id, "{}", soon.detail);
    }
}

fn spawn_warnings(node: &Arc<Node>, tasks: &Supervisor) {
    tasks.spawn("expiry warnings", node, |node, _| repeat(ENDS_EVERY, move || warn_ends(&node)));
    if let Some(open) = health::open_to_others(node.config()) {
        tasks.spawn("exposure warnings", &open, |open, _| repeat(WARN_EVERY, move || warn_open(&open)));
    }
}

async fn repeat(every: Duration, action: impl Fn()) {
    let mut interval = tokio::time::interval(every);
    loop {
        interval.tick().await;
        action();
    }
}

/// Returns once the server is at `phase` or beyond.
async fn reached(mut phases: watch::Receiver<Phase>, phase: Phase) {
    // The sender is dropped only with the server.
    drop(phases.wait_for(|now| *now >= phase).await.map(drop));
}

#[cfg(test)]
mod access_tests;
#[cfg(test)]
mod tests;
