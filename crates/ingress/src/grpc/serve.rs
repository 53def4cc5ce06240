//! The gRPC listeners: shared state, shutdown, health and reflection.
//!
//! Shutdown has two phases, so that workers can complete what they have just received. `Draining` ends
//! streams and dispatch but still serves calls; `Stopped` closes connections.
//!
//! A node that stops serving disconnects its clients. It may be the only isolated node, and load balancers
//! reroute only new connections.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::Lease;
use futures_util::future::BoxFuture;
use node::Node;
use node::leases::claim::{Claim, LeaseError};
use outlast_proto::durable_task::FILE_DESCRIPTOR_SET;
use runtime::observe::codes;
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore, watch};
use tonic::service::{Routes, RoutesBuilder};
use tonic::{Code, Status};
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use super::connection;
use super::rpc::Handled;
use super::service::TaskHubService;
use super::status;
use super::workers::parts::Parts;
use crate::arriving::SHORT_BYTES_MAX;
use crate::auth::ListenerAuth;
use crate::auth::refusals::RecentRefusals;
use crate::unread::ResponseBudget;

/// The service's name, for health checks.
const SERVICE: &str = "TaskHubSidecarService";
/// Interval for checking whether the node is serving.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After this many consecutive failed checks, load balancers have noticed.
const NOT_SERVING_CHECKS: u32 = 10;

type TakeOver = fn(Arc<Node>, Claim) -> BoxFuture<'static, Result<Lease, LeaseError>>;

/// Listener settings.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The largest message that is read.
    pub message_bytes_max: usize,
    /// Memory budget for partly received large messages. Clients and workers each get this much.
    pub arriving_bytes_max: usize,
    /// Interval between keepalive pings on an idle connection.
    pub keepalive: Duration,
    /// Idle timeout while reading a request message.
    pub message_wait: Duration,
    /// Whether to serve gRPC reflection.
    pub reflection: bool,
    /// Executes `MakePrimary`. The server supplies it, because this crate does not depend on the admin layer.
    pub take_over: TakeOver,
}

/// The shutdown phase of a node's listeners.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Everything is served.
    Serving,
    /// Workers' streams have ended; calls are answered.
    Draining,
    /// Connections are closing.
    Stopped,
}

/// Why the listeners ended.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The reflection service could not be built: a defect of the build.
    #[error("describe the gRPC services: {0}")]
    Reflection(#[from] tonic_reflection::server::Error),
}

/// State shared by all calls.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) node: Arc<Node>,
    pub(super) options: Options,
    pub(super) phase: watch::Receiver<Phase>,
    /// Notified to close connections and worker streams while the node keeps running.
    disconnect: Notify,
    /// Counts successful calls.
    pub(super) handled: Handled,
    /// Incomplete chunked turn responses.
    pub(super) parts: Parts,
    /// Memory budget for large responses that clients have not read yet.
    pub(super) budget: ResponseBudget,
    /// Remaining budget for partly received large messages from clients, in bytes.
    pub(super) from_clients: Arc<Semaphore>,
    /// A separate budget for workers, so that clients cannot force them to redo work.
    pub(super) from_workers: Arc<Semaphore>,
    pub(super) refusals: RecentRefusals,
}

impl Shared {
    /// Returns once the phase is `phase` or later.
    pub(super) async fn reached(&self, phase: Phase) {
        // The sender is dropped only when the node stops.
        let mut now = self.phase.clone();
        let _ended = now.wait_for(|now| *now >= phase).await;
    }

    /// Resolves to the reason for a caller to reconnect: `phase` was reached, or the node has not served for a while.
    pub(super) async fn until_disconnect(&self, phase: Phase) -> Status {
        tokio::select! {
            biased;
            () = self.reached(phase) => Self::stopping(),
            () = self.disconnect.notified() => {
                status::coded(&codes::NOT_SERVING, Code::Unavailable, "this node cannot reach a quorum of seed nodes; reconnect")
            }
        }
    }

    pub(super) fn stopping() -> Status {
        status::coded(&codes::STOPPING, Code::Unavailable, "the server is stopping; reconnect")
    }
}

/// Serves gRPC on a listener until the phase is `Stopped` and every connection has ended.
pub fn serve(
    node: Arc<Node>,
    listener: TcpListener,
    options: Options,
    phase: watch::Receiver<Phase>,
    listener_auth: ListenerAuth,
) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(listen(node, listener, options, phase, listener_auth))
}

async fn listen(
    node: Arc<Node>,
    listener: TcpListener,
    options: Options,
    phase: watch::Receiver<Phase>,
    listener_auth: ListenerAuth,
) -> Result<(), Error> {
    let (reporter, health) = tonic_health::server::health_reporter();
    let mut others = Routes::builder();
    others.add_service(health);
    if options.reflection {
        add_reflection(&mut others)?;
    }
    let handled = Handled::new(&node.metrics().requests);
    let shared = Arc::new(Shared {
        node,
        options,
        phase,
        disconnect: Notify::new(),
        handled,
        parts: Parts::default(),
        budget: ResponseBudget::new(SHORT_BYTES_MAX),
        from_clients: Arc::new(Semaphore::new(options.arriving_bytes_max)),
        from_workers: Arc::new(Semaphore::new(options.arriving_bytes_max)),
        refusals: RecentRefusals::default(),
    });
    let service = TaskHubService {
        shared: Arc::clone(&shared),
        others: others.routes().prepare(),
        connection: None,
        peer: Arc::default(),
        unread: shared.budget.share(),
    };
    tokio::join!(keep_reporting(&shared, &reporter), connection::serve(listener, service, listener_auth));
    Ok(())
}

/// Updates the health service until the node drains.
async fn keep_reporting(shared: &Shared, reporter: &HealthReporter) {
    let (mut reported, mut unserved) = (None, 0);
    loop {
        let serves = shared.node.node_lease().serves();
        if reported.replace(serves) != Some(serves) {
            report(reporter, if serves { ServingStatus::Serving } else { ServingStatus::NotServing }).await;
        }
        unserved = if serves { 0 } else { unserved % NOT_SERVING_CHECKS + 1 };
        if unserved == NOT_SERVING_CHECKS {
            shared.disconnect.notify_waiters();
        }
        if tokio::time::timeout(POLL_INTERVAL, shared.reached(Phase::Draining)).await.is_ok() {
            return report(reporter, ServingStatus::NotServing).await;
        }
    }
}

async fn report(reporter: &HealthReporter, status: ServingStatus) {
    for service in ["", SERVICE] {
        reporter.set_service_status(service, status).await;
    }
}

fn add_reflection(others: &mut RoutesBuilder) -> Result<(), Error> {
    let describe = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    others.add_service(describe().build_v1()?);
    others.add_service(describe().build_v1alpha()?);
    Ok(())
}
