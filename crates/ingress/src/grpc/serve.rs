//! The gRPC listeners: shared state, shutdown, health and reflection.
//!
//! Shutdown has two phases, so that workers can complete what they have just received. `Draining` ends
//! streams and dispatch but still serves calls; `Stopped` closes connections.
//!
//! A node that stops serving disconnects its clients. It may be the only isolated node, and load balancers
//! reroute only new connections.

use std::sync::Arc;
use std::time::Duration;

use outlast_proto::durable_task::FILE_DESCRIPTOR_SET;
use server::node::Node;
use server::observe::codes;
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
use super::unary::SHORT_BYTES_MAX;
use super::workers::parts::Parts;
use crate::auth::ListenerAuth;
use crate::unread::ResponseBudget;

/// The service's name, for health checks.
const SERVICE: &str = "TaskHubSidecarService";
/// How often it is looked whether the node serves.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// After so many looks in a row at which it does not, balancers have heard of it.
const LOOKS_UNSERVED: u32 = 10;

/// What may be set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// The largest message that is read.
    pub message_bytes_max: usize,
    /// Bytes of clients' large messages that have come in part, and as many of workers'.
    pub arriving_bytes_max: usize,
    /// How often a silent connection is asked whether it is there.
    pub keepalive: Duration,
    /// Idle timeout while reading a request message.
    pub message_wait: Duration,
    /// Whether the reflection service answers.
    pub reflection: bool,
}

/// Where a node is in its life, for its listeners.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Everything is served.
    Serving,
    /// Workers' streams have ended; calls are answered.
    Draining,
    /// Connections end.
    Stopped,
}

/// Why the listeners ended.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The reflection service could not be built: a defect of the build.
    #[error("describe the gRPC services: {0}")]
    Reflection(#[from] tonic_reflection::server::Error),
}

/// What all calls share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) node: Arc<Node>,
    pub(super) options: Options,
    pub(super) phase: watch::Receiver<Phase>,
    /// Told when connections and workers' streams are to end, although the node goes on.
    sends_away: Notify,
    /// Calls that were answered well.
    pub(super) handled: Handled,
    /// Turns' answers that arrive in parts.
    pub(super) parts: Parts,
    /// For large answers until they are read.
    pub(super) room: ResponseBudget,
    /// Bytes that clients' large messages may still take until they are whole.
    pub(super) from_clients: Arc<Semaphore>,
    /// The same of workers': no client shall make them do their work again.
    pub(super) from_workers: Arc<Semaphore>,
}

impl Shared {
    /// Returns once the phase is `phase` or later.
    pub(super) async fn reached(&self, phase: Phase) {
        // The sender's end is the node's end.
        let mut now = self.phase.clone();
        let _ended = now.wait_for(|now| *now >= phase).await;
    }

    /// Returns why a caller is to connect again: `phase` has come, or the node has served nobody for a while.
    pub(super) async fn until_sent_away(&self, phase: Phase) -> Status {
        tokio::select! {
            biased;
            () = self.reached(phase) => Self::stopping(),
            () = self.sends_away.notified() => {
                status::coded(&codes::NOT_SERVING, Code::Unavailable, "this node cannot reach a quorum of seed nodes; reconnect")
            }
        }
    }

    pub(super) fn stopping() -> Status {
        status::coded(&codes::STOPPING, Code::Unavailable, "the server is stopping; reconnect")
    }
}

/// Serves gRPC on a listener until the phase is `Stopped` and every connection has ended.
pub async fn serve(
    node: Arc<Node>,
    listener: TcpListener,
    options: Options,
    phase: watch::Receiver<Phase>,
    door: ListenerAuth,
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
        sends_away: Notify::new(),
        handled,
        parts: Parts::default(),
        room: ResponseBudget::new(SHORT_BYTES_MAX),
        from_clients: Arc::new(Semaphore::new(options.arriving_bytes_max)),
        from_workers: Arc::new(Semaphore::new(options.arriving_bytes_max)),
    });
    let service = TaskHubService {
        shared: Arc::clone(&shared),
        others: others.routes().prepare(),
        visitor: None,
        latest: Arc::default(),
        unread: shared.room.share(),
    };
    tokio::join!(keep_reporting(&shared, &reporter), connection::serve(listener, service, door));
    Ok(())
}

/// Says whether the node serves, until it drains.
async fn keep_reporting(shared: &Shared, reporter: &HealthReporter) {
    let (mut reported, mut unserved) = (None, 0);
    loop {
        let serves = shared.node.serves();
        if reported.replace(serves) != Some(serves) {
            report(reporter, if serves { ServingStatus::Serving } else { ServingStatus::NotServing }).await;
        }
        unserved = if serves { 0 } else { unserved % LOOKS_UNSERVED + 1 };
        if unserved == LOOKS_UNSERVED {
            shared.sends_away.notify_waiters();
        }
        if tokio::time::timeout(LOOK_EVERY, shared.reached(Phase::Draining)).await.is_ok() {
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
