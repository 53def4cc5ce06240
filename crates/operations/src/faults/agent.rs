//! Applies fault effects on this node, and undoes each when it expires or is stopped.
//!
//! Expiry needs neither the catalog nor the caller, because a fault may cut this node off from both.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::id::{HubId, NodeId, PartitionId};
use futures_util::future::join_all;
use node::Node;
use node::faults::{ActiveFault, DrillAbort, FaultEffect};
use node::replicas::restart::ClosedReplica;
use peers::node_calls::{NodeCall, Service};
use runtime::observe::codes;
use runtime::tasks::Supervisor;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::hosting::{self, StopMode};

const CALL: NodeCall<Call, Status> = NodeCall::json(Service::Faults);
/// Lets the confirmation leave before the process is replaced.
const CRASH_DELAY: Duration = Duration::from_millis(500);
const REPLY_WAIT: Duration = Duration::from_secs(3);
/// Closing a replica waits for its last checkpoint.
const INJECT_WAIT: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Call {
    Status,
    Inject(Box<api::Fault>, FaultEffect),
    Stop(u64),
    /// Stops all faults of a drill.
    Abort(DrillAbort),
}

/// The reply to every call.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) enabled: bool,
    pub(super) grpc: Vec<String>,
    pub(super) active: Vec<api::Fault>,
    pub(super) unrecorded_abort: Option<DrillAbort>,
    /// Why the call failed.
    pub(super) error: Option<String>,
}

/// `None` if the node does not reply.
pub(super) async fn call(node: &Node, to: NodeId, call: Call) -> Option<Status> {
    let wait = match &call {
        // Each replica's log is read back from the WAL, one after the other.
        Call::Inject(_, FaultEffect::Pause { partitions, .. }) => {
            INJECT_WAIT + Duration::from_secs(partitions.len() as u64)
        }
        Call::Inject(..) => INJECT_WAIT,
        Call::Status | Call::Stop(_) | Call::Abort(_) => REPLY_WAIT,
    };
    CALL.call(node.gateway(), to, &call, wait).await
}

/// Starts answering [`call`].
pub(super) fn spawn(node: &Arc<Node>, grpc: Vec<String>, tasks: &Supervisor) {
    let agent = Arc::new(Agent { node: Arc::clone(node), grpc, tasks: tasks.clone() });
    tasks.spawn("fault calls", &agent, |agent, _| async move {
        CALL.serve(agent.node.gateway(), |call| agent.handle(call)).await;
    });
}

struct Agent {
    node: Arc<Node>,
    grpc: Vec<String>,
    tasks: Supervisor,
}

type Outcome = Result<(), String>;

impl Agent {
    async fn handle(&self, call: Call) -> Status {
        let enabled = self.node.config().faults.enabled;
        let error = match call {
            Call::Status => None,
            Call::Inject(..) if !enabled => Some("it does not set faults.enabled".to_owned()),
            Call::Inject(fault, effect) => self
                .spawn(*fault, effect)
                .await
                .map_or_else(|_| Some("it is shutting down".to_owned()), Result::err),
            Call::Stop(id) => {
                set_active(&self.node, id, None);
                None
            }
            Call::Abort(abort) => {
                self.abort(&abort);
                None
            }
        };
        let unrecorded_abort = self.node.faults.unrecorded_abort().clone();
        let active = self.node.faults.active().values().map(|it| it.fault.clone()).collect();
        Status { enabled, grpc: self.grpc.clone(), active, unrecorded_abort, error }
    }

    fn abort(&self, abort: &DrillAbort) {
        let faults = &self.node.faults;
        let ids: Vec<u64> = faults
            .active()
            .values()
            .filter(|it| it.fault.drill == Some(abort.drill))
            .map(|it| it.fault.id)
            .collect();
        for id in ids {
            // First, so that the end of the fault cannot pass for a recovery.
            *faults.unrecorded_abort() = Some(abort.clone());
            set_active(&self.node, id, None);
        }
    }

    /// Starts the task that lives as long as the fault. The receiver yields once the fault is in effect.
    fn spawn(&self, fault: api::Fault, effect: FaultEffect) -> oneshot::Receiver<Outcome> {
        let ((applied, outcome), (keep, stopped)) = (oneshot::channel(), oneshot::channel());
        set_active(
            &self.node,
            fault.id,
            Some(ActiveFault { fault: fault.clone(), effect: effect.clone(), _keep: keep }),
        );
        // After a panic, only a restart of the node would end the fault.
        self.tasks
            .spawn_critical("fault", Box::pin(hold(Arc::clone(&self.node), fault, effect, applied, stopped)));
        outcome
    }
}

/// Adds or removes a fault, and severs exactly the links that the active ones name.
fn set_active(node: &Node, id: u64, fault: Option<ActiveFault>) {
    let (mut active, mut severed) = (node.faults.active(), BTreeSet::new());
    active.remove(&id);
    active.extend(fault.map(|it| (id, it)));
    for fault in active.values() {
        if let FaultEffect::Sever(peers) = &fault.effect {
            severed.extend(peers.iter().copied().map(NodeId));
        }
    }
    node.gateway().links().sever(severed);
}

async fn hold(
    node: Arc<Node>,
    fault: api::Fault,
    effect: FaultEffect,
    applied: oneshot::Sender<Outcome>,
    stopped: oneshot::Receiver<()>,
) {
    let api::Fault { id, kind, target: subject, seconds, by, .. } = fault;
    tracing::warn!(code = codes::FAULT_ACTIVE.id, id, kind, subject, seconds, by, "injecting a fault");
    let (metrics, labels) = (&node.metrics().faults, vec![("kind", kind)]);
    metrics.injected.get_or_create(&labels).inc();
    metrics.active.get_or_create(&labels).inc();
    let (duration, mut paused) =
        (Duration::from_secs(seconds.min(api::FAULT_SECONDS_MAX).into()), Vec::new());
    let expiry = timeout(duration, stopped);
    let outcome = Box::pin(apply(&node, &effect, duration, &mut paused)).await;
    let is_applied = outcome.is_ok();
    drop(applied.send(outcome));
    if effect == FaultEffect::Crash {
        sleep(CRASH_DELAY).await;
        node.faults.crash.notify_one();
    } else if is_applied {
        let _was_stopped = expiry.await.is_ok();
    }
    set_active(&node, id, None);
    for replica in paused {
        Box::pin(node.restarts().resume_replica(&replica)).await;
    }
    if let FaultEffect::Lead { hub, partitions } = effect {
        for partition in partitions {
            node.balancer().pin((HubId(hub), PartitionId(partition)), node.gateway().me(), Duration::ZERO);
        }
    }
    metrics.active.get_or_create(&labels).dec();
    tracing::info!(id, "an injected fault has ended");
}

async fn apply(
    node: &Node,
    effect: &FaultEffect,
    duration: Duration,
    paused: &mut Vec<ClosedReplica>,
) -> Outcome {
    let me = node.gateway().me();
    match effect {
        FaultEffect::Crash | FaultEffect::Sever(_) | FaultEffect::BlockArchive(_) => {}
        FaultEffect::KillService(name) => {
            if !hosting::restart(node, name, me, StopMode::Kill).await {
                return Err("it runs no instance of the service".to_owned());
            }
        }
        FaultEffect::Pause { hub, partitions, is_lost } => {
            for partition in partitions {
                let closed =
                    node.restarts().pause_replica((HubId(*hub), PartitionId(*partition)), *is_lost).await;
                paused
                    .push(closed.map_err(|why| {
                        format!("cannot pause its replica of partition {partition}: {why}")
                    })?);
            }
        }
        FaultEffect::Lead { hub, partitions } => {
            let groups: Vec<_> = partitions.iter().map(|it| (HubId(*hub), PartitionId(*it))).collect();
            let moves: Vec<_> = groups.iter().map(|group| node.balancer().move_leader(*group, me)).collect();
            if join_all(moves).await.contains(&false) {
                return Err("its replica did not become the leader in time".to_owned());
            }
            groups.into_iter().for_each(|group| node.balancer().pin(group, me, duration));
        }
    }
    Ok(())
}
