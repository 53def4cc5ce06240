//! Executes recovery policies on the catalog leader: recovers after `quorum_loss_wait`, and asks data-loss handlers.
//!
//! It keeps no state that another leader would need. An automatic recovery never attests a node dead, never raises the
//! cluster version and never accepts a single copy.

use std::collections::BTreeMap;
use std::time::Duration;

use api::RecoverRequest;
use engine::catalog::HubView;
use engine::catalog::recovery::{DataLossDecision, RecoveryJob, RecoveryStage, RecoveryStep, Trigger};
use futures_util::future::join_all;

use super::decision::{decision, record};
use super::{handler, plan, start};
use crate::backup::{BackupError, BackupService};
use crate::node::Node;
use crate::observe::codes;

const POLL_EVERY: Duration = Duration::from_secs(1);
/// The caller's name in receipts and audit events.
const CALLER: &str = "quorum_loss_wait";

/// Returns only when the node stops. It sends no request while no hub has a policy.
pub(super) async fn run(service: &BackupService) {
    let (node, mut known, mut logged) = (service.node(), service.node().known(), BTreeMap::new());
    while known.wait_for(|it| it.hubs.iter().any(|hub| hub.recovery.is_some())).await.is_ok() {
        tokio::time::sleep(POLL_EVERY).await;
        let has_work = known.borrow().charter.recovery_version > 0 || !node.lost_quorums().is_empty();
        if !has_work || !node.leads_catalog() {
            continue;
        }
        // Not the cached layout: an operator may have just withdrawn the policy.
        let (Ok(jobs), Ok(mut hubs)) = (node.recoveries().await, node.hubs().await) else { continue };
        hubs.retain(|hub| hub.recovery.is_some() && hub.deleted.is_none());
        let steps: Vec<_> = hubs.iter().map(|hub| Box::pin(apply_policy(service, hub, &jobs))).collect();
        for (hub, outcome) in hubs.iter().zip(join_all(steps).await) {
            let error = outcome.err().map(|it| it.to_string()).unwrap_or_default();
            if logged.insert(hub.id, error.clone()).as_ref() != Some(&error) && !error.is_empty() {
                tracing::warn!(
                    code = codes::RECOVERY_BLOCKED.id,
                    hub = hub.name,
                    error,
                    "automatic recovery is postponed"
                );
            }
        }
    }
}

async fn apply_policy(
    service: &BackupService,
    hub: &HubView,
    jobs: &[RecoveryJob],
) -> Result<(), BackupError> {
    for job in jobs.iter().filter(|job| job.hub == hub.id.0) {
        if job.is_founding() {
            return Ok(());
        }
        if job.stage() == RecoveryStage::AwaitingDecision && job.decision.is_none() {
            Box::pin(resolve(service.node(), hub, job)).await?;
        }
    }
    let Some(wait) = hub.recovery.as_ref().and_then(|it| it.quorum_loss_wait) else { return Ok(()) };
    let mut lost = service.node().lost_quorums();
    lost.retain(|(id, _), _| *id == hub.id);
    // One plan covers all of them, so the latest loss counts.
    if lost.values().max().is_some_and(|since| since.plus(Duration::from_secs(wait.into())) <= service.now())
    {
        let partitions = lost.keys().map(|(_, partition)| partition.0).collect();
        let request = RecoverRequest { partitions, ..RecoverRequest::default() };
        let mut plan = Box::pin(plan(service, &request, &hub.name)).await?;
        plan.job.set_trigger(Trigger::Automatic);
        Box::pin(start(service, &plan, CALLER)).await?;
    }
    Ok(())
}

async fn resolve(node: &Node, hub: &HubView, job: &RecoveryJob) -> Result<(), BackupError> {
    let answer = match hub.recovery.as_ref().and_then(|it| it.handler.as_ref()) {
        Some(handler) => Box::pin(handler::ask(node, hub, job, handler)).await,
        None if job.trigger() == Trigger::Automatic => Ok(decision(api::DataLossDecision::Keep, CALLER)),
        None => return Ok(()),
    };
    match answer {
        Ok(decision) => record(node, job, DataLossDecision { is_automatic: true, ..decision }).await,
        Err(why) if why == job.blocked => Ok(()),
        Err(why) => Ok(node.change_layout(job.update(RecoveryStep::Blocked(why)).into()).await.map(drop)?),
    }
}
