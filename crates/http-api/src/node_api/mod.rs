//! The node behind the HTTP listeners, and the operations that several handlers share.
//!
//! Until the node has started, every call except liveness fails as not ready. During shutdown, waits end
//! early so that no caller delays it.

mod cluster;
pub(crate) mod hubs;
mod instances;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::catalog::credentials::Access;
use node::{Hub, Node, Platform};
use operations::backup::BackupService;
use operations::rebuild::Rebuild;
use partition::clock::timestamp;
use peers::Refusal;
use platform::Clock;
use runtime::config::Config;
use runtime::observe::codes;
use runtime::observe::metrics::Metrics;
use tokio::sync::watch;

use crate::problem::Problem;

/// A boxed operation, which is compiled once and keeps the handlers' futures small.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, Problem>>;

/// Where a server listens.
#[derive(Debug, Clone, Default)]
pub struct Addresses {
    /// For workers and clients.
    pub grpc: Vec<SocketAddr>,
    /// For this API.
    pub http: Vec<SocketAddr>,
    /// The addresses that require TLS and authentication.
    pub guarded: Vec<SocketAddr>,
}

/// A node that may still be starting.
#[derive(Debug)]
pub struct NodeApi {
    pub(super) node: OnceLock<Arc<Node>>,
    backup: OnceLock<Arc<BackupService>>,
    pub(super) config: Config,
    pub(super) platform: Platform,
    pub(super) metrics: Arc<Metrics>,
    pub(super) addresses: Addresses,
    pub(super) started: Duration,
    pub(super) rebuild: Rebuild,
    bootstrap_wait: watch::Sender<Option<Refusal>>,
    draining: watch::Sender<bool>,
    access: Arc<Access>,
}

impl NodeApi {
    /// An API whose node is not up yet.
    pub fn new(config: Config, platform: Platform, metrics: Arc<Metrics>, addresses: Addresses) -> Self {
        let started = platform.clock.wall();
        let draining = watch::channel(false).0;
        let (node, access) = (OnceLock::new(), Arc::default());
        Self {
            node,
            backup: OnceLock::new(),
            config,
            platform,
            metrics,
            addresses,
            started,
            rebuild: Rebuild::default(),
            bootstrap_wait: watch::Sender::new(None),
            draining,
            access,
        }
    }

    /// Where the server listens.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// The credentials that this node knows.
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// Records why an empty node cannot form or join a cluster, or that it no longer waits.
    pub fn set_bootstrap_wait(&self, why: Option<Refusal>) {
        self.bootstrap_wait.send_replace(why);
    }

    /// It names peers and buckets, so it is not for unauthenticated callers.
    pub(crate) fn bootstrap_wait(&self) -> Option<Refusal> {
        self.bootstrap_wait.borrow().clone()
    }

    /// Attaches the node once it has started.
    pub fn serve_node(&self, node: Arc<Node>) {
        let is_first = self.node.set(node).is_ok();
        assert!(is_first, "a server has one node");
    }

    /// Attaches the service that also runs the background tasks of backup.
    pub fn serve_backup(&self, service: Arc<BackupService>) {
        let is_first = self.backup.set(service).is_ok();
        assert!(is_first, "a server has one backup service");
    }

    /// Begins shutdown: ends waits and rejects new requests.
    pub fn drain(&self) {
        self.draining.send_replace(true);
    }

    /// The running node. Fails while it is starting or stopping.
    pub(crate) fn node(&self) -> Result<&Arc<Node>, Problem> {
        if *self.draining.borrow() {
            return Err(Problem::new(&codes::STOPPING, "the node is stopping"));
        }
        self.node.get().ok_or_else(|| match self.bootstrap_wait() {
            Some(why) => Problem::new(&codes::NOT_READY, format!("the node has no cluster: {why}"))
                .with_next(why.code.next),
            None => Problem::new(&codes::NOT_READY, "the node is starting"),
        })
    }

    /// The backup service of that node.
    pub(crate) fn backup(&self) -> Result<&Arc<BackupService>, Problem> {
        self.node()?;
        self.backup.get().ok_or_else(|| Problem::new(&codes::NOT_READY, "the node is starting"))
    }

    /// Opens an existing hub. Reading a mistyped name must not create one.
    pub(crate) fn hub<'a>(&'a self, name: &'a str) -> Answer<'a, Arc<Hub>> {
        Box::pin(async move { Ok(self.node()?.hubs().get(name).await?) })
    }

    /// Whether queries work.
    pub(crate) fn is_ready(&self) -> bool {
        !*self.draining.borrow() && self.node.get().is_some_and(|node| node.is_ready())
    }

    /// Whether the WAL has failed and there are no peers to forward to.
    pub(crate) fn has_halted(&self) -> bool {
        self.node
            .get()
            .is_some_and(|node| !node.gateway().is_clustered() && node.metrics().log.poisoned.get() != 0)
    }

    /// Whether the node holds its node lease and is still a member.
    pub(crate) fn serves(&self) -> bool {
        self.node.get().is_none_or(|node| node.node_lease().serves()) && !self.is_removed()
    }

    /// Whether the node was permanently removed from its cluster.
    pub(crate) fn is_removed(&self) -> bool {
        self.node.get().is_some_and(|node| node.gateway().is_removed())
    }

    /// The node's clock.
    pub(crate) fn clock(&self) -> Arc<dyn Clock> {
        self.node.get().map_or_else(|| Arc::clone(&self.platform.clock), |node| node.time().clock())
    }

    pub(crate) fn monotonic(&self) -> Duration {
        self.platform.clock.monotonic()
    }

    pub(crate) fn wall(&self) -> Timestamp {
        timestamp(self.clock().wall())
    }

    /// The time from which due times, expiry and filters count. Unlike [`Self::wall`], it follows a clock jump as log time does.
    pub(crate) fn now(&self) -> Timestamp {
        self.node.get().map_or_else(|| self.wall(), |node| node.time().now())
    }

    pub(crate) fn fresh_id(&self) -> String {
        self.platform.fresh_id()
    }
}
