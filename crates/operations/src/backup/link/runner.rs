//! Runs one controller for each link while this node leads the catalog.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use archive::link::{Controller, State};
use engine::catalog::backup::LinkStep;
use engine::catalog::{NodeState, Placed, PlacementPolicy};
use engine::id::NodeId;
use node::layout::ReplicasWanted;
use tokio::task::{AbortHandle, JoinSet};

use super::host::NodeHost;
use super::{Link, monitor, refused};
use crate::backup::{BackupError, BackupService, SURVEY_EVERY};

/// The pause between rounds while ownership is moving, and otherwise.
const BUSY_PAUSE: Duration = Duration::from_millis(50);
const PAUSE: Duration = Duration::from_millis(500);
const ASSIGN_EVERY: Duration = Duration::from_secs(10);
/// A shorter failure, such as an election, is not reported.
const REPORT_AFTER: Duration = Duration::from_secs(2);
/// A standby's tables move off a node that has been unresponsive for this many failure timeouts.
const STAGER_TIMEOUTS: u32 = 3;

pub(super) async fn supervise(service: &Arc<BackupService>) {
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<String, AbortHandle>::new());
    let mut commands = service.node.catalog_commands();
    loop {
        let mut wanted = Vec::new();
        let present = service.standby_copies();
        if let Ok(backups) = service.node.backups().await {
            service.remove_obsolete_copies(present, &backups.links);
            if service.node.leads_catalog() {
                wanted.extend(backups.links.into_iter().map(|row| row.hub));
            }
        }
        running.retain(|hub, task| {
            if !wanted.contains(hub) {
                task.abort();
            }
            wanted.contains(hub)
        });
        for hub in wanted {
            running.entry(hub.clone()).or_insert_with(|| tasks.spawn(run(Arc::clone(service), hub)));
        }
        while tasks.try_join_next().is_some() {}
        let _either = tokio::time::timeout(SURVEY_EVERY, commands.changed()).await;
    }
}

async fn run(service: Arc<BackupService>, hub: String) {
    futures_util::future::join(Box::pin(control(&service, &hub)), Box::pin(monitor::run(&service, &hub)))
        .await;
}

async fn control(service: &BackupService, hub: &str) {
    let (mut controller, clock) = (Controller::default(), &service.node.platform().clock);
    let (mut assigned, mut failing_since) = (Duration::ZERO, None);
    loop {
        let Ok(mut link) = service.link(hub).await else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let (now, mut assignment) = (clock.monotonic(), Ok(()));
        if link.view.is_none() && (link.row.nodes.is_empty() || now >= assigned + ASSIGN_EVERY) {
            assigned = now;
            assignment = Box::pin(assign(service, &mut link)).await;
        }
        let outcome = assignment.and(Box::pin(round(service, &mut controller, &link)).await);
        failing_since = outcome.is_err().then(|| failing_since.unwrap_or(now));
        let problem = outcome.as_ref().err().map(BackupError::record).unwrap_or_default();
        // Only the code is compared, because a store's message may differ each time.
        if problem.split(' ').next() != link.row.problem.split(' ').next()
            && failing_since.is_none_or(|since| clock.monotonic() >= since + REPORT_AFTER)
        {
            drop(service.step_link(&link.row, LinkStep::Report(problem)).await);
        }
        tokio::time::sleep(if matches!(outcome, Ok(true)) { BUSY_PAUSE } else { PAUSE }).await;
    }
}

/// Returns whether clients are waiting for the next round.
async fn round(
    service: &BackupService,
    controller: &mut Controller,
    link: &Link,
) -> Result<bool, BackupError> {
    let (store, host) = (service.link_store(&link.row)?, NodeHost { service, link });
    let record = controller.round(&host, &store, &link.record).await?;
    let is_promoting = record.owner.cluster == link.cluster
        && record.state() == State::Active
        && record.transfers.last().is_some_and(|transfer| transfer.resumed_at.is_none());
    Ok(record.is_switching() || is_promoting)
}

/// Chooses the hub's future voters. Nodes that have tables keep them while they are eligible.
async fn assign(service: &BackupService, link: &mut Link) -> Result<(), BackupError> {
    if link.row.reserved == 0 {
        return service.step_link(&link.row, LinkStep::Retire(0)).await;
    }
    let (_, descriptor) = service.stores.bucket(&link.row.url)?.open(&link.record.archive).await?;
    let layout = service.node.layout().await?;
    let (hub, founder, _) = service.fit(descriptor.hub, &layout).await?;
    let wanted = ReplicasWanted {
        survive: hub.survive(),
        target: Some(hub.replicas_target).filter(|target| *target > 0),
        min: Some(1),
        one_domain_is_fine: true,
        policy: hub.placement.clone(),
        volatile: false,
    };
    let patience = service.node.config().peers.silence_max * STAGER_TIMEOUTS;
    let policy = hub.placement.as_ref().unwrap_or(PlacementPolicy::ANYWHERE);
    let is_eligible = |id: &u64| {
        layout.absent.nodes.get(&NodeId(*id)).is_none_or(|it| layout.absent.at < it.since + patience)
            && layout.node(NodeId(*id)).is_some_and(|node| {
                !node.witness && node.state == NodeState::Active && policy.bars(&node.fault_domain).is_none()
            })
    };
    let placed = layout
        .first_placements(1, &wanted)
        .map_err(|why| refused(format!("cannot place the standby: {why}")))?;
    let chosen: Vec<u64> = placed.into_iter().flat_map(|it| it.nodes).filter(is_eligible).collect();
    let mut nodes: Vec<u64> = link.row.nodes.iter().copied().filter(is_eligible).collect();
    for node in &chosen {
        if nodes.len() < chosen.len() && !nodes.contains(node) {
            nodes.push(*node);
        }
    }
    if nodes.is_empty() {
        nodes.push(founder.0);
    }
    if nodes != link.row.nodes {
        service.step_link(&link.row, LinkStep::Assign(Placed { nodes: nodes.clone() })).await?;
        link.row.nodes = nodes;
    }
    Ok(())
}
