//! Starts, lists and stops faults. A fault is checked and audited before any node receives it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::{FaultKind, FaultList, FaultNode, FaultState, NewFault, SCHEMA};
use control::stop_check;
use engine::catalog::drills::{DrillStep, Drills, Fault, StopFault};
use engine::id::NodeId;
use engine::time::Timestamp;
use futures_util::future::join_all;
use node::Node;
use node::catalog::layout::Layout;
use node::faults::FaultEffect;
use procedures::OperationError;
use runtime::observe::codes;
use tokio::time::timeout;

use super::agent::{self, Call, Status};
use super::plan::{Cluster, Plan, validate};
use super::record;
use crate::admin::convert::time;
use crate::backup::{self, ObjectStores};

/// How long a restart may take to show in the replicas' reports.
const ONSET: Duration = Duration::from_secs(3);
const CATALOG_WAIT: Duration = Duration::from_secs(3);
/// After a cut has ended, sessions and an election come before the catalog responds.
pub(super) const RECONNECT_WAIT: Duration = Duration::from_secs(15);

fn refused(why: String) -> OperationError {
    OperationError::Coded(&codes::FAULT_REFUSED, why)
}

fn not_now(why: String) -> OperationError {
    OperationError::Coded(&codes::FAULT_UNSAFE, why)
}

fn describe(fault: &Fault, now: Timestamp) -> api::Fault {
    let state = match fault.stopped {
        Some(_) if fault.error.is_empty() => FaultState::Stopped,
        Some(_) => FaultState::Failed,
        None if fault.is_active(now) => FaultState::Active,
        None => FaultState::Ended,
    };
    api::Fault {
        schema: SCHEMA,
        id: fault.id,
        kind: fault.kind.clone(),
        target: fault.target.clone(),
        state,
        seconds: fault.seconds,
        by: fault.by.clone(),
        started_at: time(fault.started.into()),
        ends_at: time(fault.ends()),
        drill: Some(fault.drill).filter(|it| *it > 0),
        error: Some(fault.error.clone()).filter(|it| !it.is_empty()),
    }
}

/// The replies of all nodes that respond.
pub(super) async fn broadcast(node: &Node, call: Call) -> BTreeMap<NodeId, Status> {
    let ids: Vec<NodeId> = node.layouts().service_hosts().iter().map(|it| it.id).collect();
    let calls: Vec<_> = ids.iter().map(|id| agent::call(node, *id, call.clone())).collect();
    let replies = join_all(calls).await;
    ids.into_iter().zip(replies).filter_map(|(id, reply)| Some((id, reply?))).collect()
}

/// Lists faults. Without the catalog, it lists those that reachable nodes enforce.
pub async fn list(node: &Node) -> FaultList {
    let (replies, recorded) = tokio::join!(biased; broadcast(node, Call::Status), timeout(CATALOG_WAIT, Box::pin(node.catalog().drills(None))));
    let recorded = recorded.ok().and_then(Result::ok);
    let enforced = replies.values().flat_map(|it| it.active.iter().cloned());
    let all =
        recorded.iter().flat_map(|it| &it.faults).map(|it| describe(it, node.time().now())).chain(enforced);
    let faults: BTreeMap<u64, api::Fault> = all.map(|it| (it.id, it)).collect();
    let mut hosts = node.layouts().service_hosts();
    hosts.sort_by_key(|it| it.id != node.gateway().me());
    let nodes = hosts.into_iter().map(|host| {
        let reply = replies.get(&host.id);
        FaultNode {
            name: host.name,
            enabled: reply.map(|it| it.enabled),
            grpc: reply.map(|it| it.grpc.clone()).unwrap_or_default(),
        }
    });
    FaultList {
        schema: SCHEMA,
        faults: faults.into_values().collect(),
        partial: recorded.is_none(),
        nodes: nodes.collect(),
    }
}

/// Injects a fault, and returns once every node involved has confirmed it.
pub async fn start(
    stores: &ObjectStores,
    request: &NewFault,
    by: &str,
) -> Result<api::Fault, OperationError> {
    let (node, seconds) = (stores.node(), validate(request).map_err(refused)?);
    // Read first: the catalog refuses this fault if another starts after this read.
    let records = node.catalog().drills(None).await?;
    let (mut layout, leases) = (Box::pin(node.layouts().read()).await?, node.catalog().leases().await?);
    if layout.nodes.is_empty() {
        layout.nodes = node.layouts().service_hosts();
    }
    let mut hosts = BTreeSet::new();
    if let Some(name) = &request.service {
        let services = node.catalog().services().await?;
        hosts.extend(
            services
                .iter()
                .filter(|it| it.name == *name)
                .flat_map(|it| &it.assignments)
                .map(|it| NodeId(it.node)),
        );
    }
    let cluster = Cluster { layout: &layout, me: node.gateway().me(), leases: &leases, hosts };
    let plan = cluster.plan(request).map_err(refused)?;
    check_volatile(&layout, request)?;
    check_opt_in(node, &cluster, &plan).await?;
    Box::pin(check_quorums(node, &layout, request, &plan, &records)).await?;
    let hub = request.hub.clone().unwrap_or_default();
    if request.kind.loses_data() && !records.is_scratch(&hub, &layout.hubs) {
        Box::pin(check_backup(stores, &hub)).await?;
    }
    let drill = request.drill.as_ref().map_or(Some(0), |hub| {
        records.drills.iter().find(|it| it.hub == *hub && it.is_running()).map(|it| it.id)
    });
    let enforcers = plan
        .effects
        .iter()
        .filter(|(_, effect)| **effect != FaultEffect::Crash)
        .map(|(id, _)| id.0)
        .collect();
    let fault = Fault {
        id: records.next_fault(),
        kind: request.kind.to_string(),
        target: plan.target.clone(),
        hub,
        impaired: plan.impaired.iter().map(|it| it.0).collect(),
        enforcers,
        seconds,
        drill: drill.ok_or_else(|| refused("its drill is not running".to_owned()))?,
        loses_data: request.kind.loses_data(),
        by: by.to_owned(),
        started: node.time().now().into(),
        ..Fault::default()
    };
    let described = describe(&fault, node.time().now());
    if request.dry_run {
        return Ok(api::Fault { state: FaultState::Planned, ..described });
    }
    if !record(node, DrillStep::StartFault(fault), by).await? {
        return Err(not_now("another fault has just started, or too many are active".to_owned()));
    }
    if let Err(error) = deliver(node, &cluster, &plan, &described).await {
        broadcast(node, Call::Stop(described.id)).await;
        let withdrawal = DrillStep::StopFault(StopFault { id: described.id, error: error.clone() });
        drop(timeout(CATALOG_WAIT, record(node, withdrawal, by)).await);
        return Err(OperationError::Coded(
            &codes::FAULT_FAILED,
            format!("fault {} was withdrawn: {error}", described.id),
        ));
    }
    Ok(described)
}

/// A single node is exempt from the quorum check, which protects volatile hubs in a cluster.
fn check_volatile(layout: &Layout, request: &NewFault) -> Result<(), OperationError> {
    let erases = request.kind == FaultKind::RestartNode && layout.nodes.len() == 1 && !request.force;
    match layout.hubs.iter().find(|hub| erases && hub.volatile) {
        Some(hub) => Err(refused(format!(
            "restarting the only node erases the volatile hub {:?}; add --force to accept that",
            hub.name
        ))),
        None => Ok(()),
    }
}

async fn check_opt_in(node: &Node, cluster: &Cluster<'_>, plan: &Plan) -> Result<(), OperationError> {
    let replies = broadcast(node, Call::Status).await;
    let involved = |enabled: Option<bool>| -> BTreeSet<NodeId> {
        plan.effects
            .keys()
            .chain(&plan.impaired)
            .copied()
            .filter(|id| replies.get(id).map(|it| it.enabled) == enabled)
            .collect()
    };
    let (disabled, silent) = (involved(Some(false)), involved(None));
    if !disabled.is_empty() {
        return Err(OperationError::Coded(
            &codes::FAULTS_DISABLED,
            format!("faults.enabled is not set on {}", cluster.names(&disabled)),
        ));
    }
    if !silent.is_empty() {
        return Err(not_now(format!("no response from {}", cluster.names(&silent))));
    }
    Ok(())
}

async fn check_quorums(
    node: &Node,
    layout: &Layout,
    request: &NewFault,
    plan: &Plan,
    records: &Drills,
) -> Result<(), OperationError> {
    if request.force || request.kind.breaks_quorum() || plan.impaired.is_empty() || layout.nodes.len() == 1 {
        return Ok(());
    }
    if node.catalog().upgrades().await?.iter().any(|it| it.is_active()) {
        return Err(not_now("an upgrade is running, and may stop another node at any time".to_owned()));
    }
    let (mut sets, at) = (node.inspector().voter_sets(layout).await, node.time().now());
    if let (FaultKind::PauseReplica, Some(hub)) = (request.kind, &request.hub) {
        sets.retain(|it| it.group.starts_with(&format!("partition {hub}/")));
    }
    let is_current = |it: &&Fault| {
        it.is_active(at)
            || (it.kind == FaultKind::RestartNode.as_str() && at.since(it.started.into()) < ONSET)
    };
    let others =
        records.faults.iter().filter(is_current).flat_map(|it| it.impaired.iter().copied().map(NodeId));
    let stopping: BTreeSet<NodeId> = others.chain(plan.impaired.iter().copied()).collect();
    let also = if stopping == plan.impaired { "" } else { ", and without the nodes of other faults" };
    stop_check::check(&sets, &stopping)
        .map_err(|why| not_now(format!("after {} of {}{also}, {why}", request.kind, plan.target)))
}

async fn check_backup(stores: &ObjectStores, name: &str) -> Result<(), OperationError> {
    let status = backup::status(stores.node(), name).await?;
    let is_current = status.view.backup.is_enabled() && status.rpo.is_some() && status.problem.is_none();
    if is_current
        && stores
            .archive_of(&status.view)?
            .verification()
            .await?
            .is_some_and(|it| it.verified.is_some() && it.error.is_empty())
    {
        return Ok(());
    }
    Err(refused(format!(
        "losing data of {name:?} needs a current, verified backup; run `outlast backup verify {name}`, or use `outlast drill run data-loss`"
    )))
}

/// Other nodes crash before their links are cut, and this node crashes last.
async fn deliver(node: &Node, cluster: &Cluster<'_>, plan: &Plan, fault: &api::Fault) -> Result<(), String> {
    let mut rounds = BTreeMap::<u8, Vec<(NodeId, FaultEffect)>>::new();
    for (id, effect) in &plan.effects {
        let round = if *effect == FaultEffect::Crash { 2 * u8::from(*id == cluster.me) } else { 1 };
        rounds.entry(round).or_default().push((*id, effect.clone()));
    }
    for round in rounds.into_values() {
        let calls: Vec<_> = round
            .iter()
            .map(|(id, effect)| agent::call(node, *id, Call::Inject(Box::new(fault.clone()), effect.clone())))
            .collect();
        let replies = join_all(calls).await;
        for ((id, effect), reply) in round.into_iter().zip(replies) {
            // A node that disconnects this one cannot reply.
            let cuts_me = matches!(&effect, FaultEffect::Sever(peers) if peers.contains(&cluster.me.0));
            if let Some(why) =
                reply.map_or_else(|| (!cuts_me).then(|| "no response".to_owned()), |it| it.error)
            {
                return Err(format!("node {}: {why:.300}", cluster.names(&BTreeSet::from([id]))));
            }
        }
    }
    Ok(())
}

/// Ends a fault on the nodes first and records that afterwards, because the fault may have stopped the catalog.
pub async fn stop(node: &Node, id: u64, by: &str) -> Result<(), OperationError> {
    let replies = broadcast(node, Call::Stop(id)).await;
    let unconfirmed = |why: &str| {
        OperationError::Coded(
            &codes::FAULT_FAILED,
            format!("fault {id} is stopped on the reachable nodes, but {why}"),
        )
    };
    let read = async {
        loop {
            if let Ok(records) = node.catalog().drills(None).await {
                return records;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    let records = timeout(RECONNECT_WAIT, Box::pin(read))
        .await
        .map_err(|_| unconfirmed("the catalog is unreachable"))?;
    let fault = records.faults.iter().find(|it| it.id == id);
    let fault = fault
        .ok_or_else(|| OperationError::Coded(&codes::FAULT_NOT_FOUND, format!("there is no fault {id}")))?;
    if !fault.is_active(node.time().now()) {
        return Ok(());
    }
    if !fault.enforcers.iter().all(|it| replies.contains_key(&NodeId(*it))) {
        return Err(unconfirmed(&format!("an unreachable node enforces it until {}", time(fault.ends()))));
    }
    record(node, DrillStep::StopFault(StopFault { id, error: String::new() }), by).await.map(drop)
}
