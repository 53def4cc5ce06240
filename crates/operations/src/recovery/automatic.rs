//! Executes recovery policies on the catalog leader: recovers after `quorum_loss_wait`, and asks data-loss handlers.
//!
//! It keeps no state that another leader would need. An automatic recovery never attests a node dead, never raises the
//! cluster version, never accepts a single copy, and waits for a backup store that may hold later writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::RecoverRequest;
use engine::catalog::HubView;
use engine::catalog::recovery::{DataLossDecision, RecoveryJob, RecoveryStage, RecoveryStep, Trigger};
use engine::id::HubId;
use futures_util::future::{BoxFuture, join_all};
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::decision::{decision, record};
use super::plan::plan_for;
use super::{handler, missed, start, volatile};
use crate::backup::{JobHost, ObjectStores};

const POLL_EVERY: Duration = Duration::from_secs(1);
/// The caller's name in receipts and audit events.
const CALLER: &str = "quorum_loss_wait";
/// The same, when restarts have ended the quorum of a volatile hub.
pub(super) const VOLATILE_CALLER: &str = "volatile_hub";
const NEEDS_OPERATOR: &str =
    "the backup store may know more than the survivors, so the handler cannot decide";

fn has_policy(hub: &HubView) -> bool {
    hub.recovery.is_some() || hub.volatile
}

/// The job sends no request while no hub has a policy.
pub(super) fn spawn(host: &JobHost, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("recovery policies").when(|it| it.hubs.iter().any(has_policy));
    spec.spawn(host.node.jobs(), tasks, host, |host| Policies { host, logged: BTreeMap::new() });
}

struct Policies {
    host: JobHost,
    /// The last error of each hub, so that it is logged once.
    logged: BTreeMap<HubId, String>,
}

impl Job for Policies {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (host, node) = (&self.host, &self.host.node);
            if node.catalog().cached().cluster_settings.recovery_version == 0
                && node.outage_detector().lost_quorums().is_empty()
            {
                return Ok(Next::Pause(POLL_EVERY));
            }
            // Not the cached layout: an operator may have just withdrawn the policy.
            let (jobs, mut hubs) = (node.catalog().recoveries().await?, node.catalog().hubs().await?);
            hubs.retain(|hub| has_policy(hub) && hub.deleted.is_none());
            let steps: Vec<_> = hubs.iter().map(|hub| Box::pin(apply_policy(host, hub, &jobs))).collect();
            for (hub, outcome) in hubs.iter().zip(join_all(steps).await) {
                let error = outcome.err().map(|it| it.to_string()).unwrap_or_default();
                if self.logged.insert(hub.id, error.clone()).as_ref() != Some(&error) && !error.is_empty() {
                    tracing::warn!(
                        code = codes::RECOVERY_BLOCKED.id,
                        hub = hub.name,
                        error,
                        "automatic recovery is postponed"
                    );
                }
            }
            Ok(Next::Pause(POLL_EVERY))
        })
    }
}

async fn apply_policy(host: &JobHost, hub: &HubView, jobs: &[RecoveryJob]) -> Result<(), OperationError> {
    let founding = jobs.iter().find(|job| job.hub == hub.id.0 && job.is_founding());
    for job in jobs.iter().filter(|job| job.hub == hub.id.0) {
        if job.stage() == RecoveryStage::AwaitingDecision && job.decision.is_none() {
            Box::pin(resolve(&host.stores, hub, job)).await?;
        }
    }
    let mut lost = host.node.outage_detector().lost_quorums();
    lost.retain(|(id, _), _| *id == hub.id);
    let partitions: BTreeSet<u32> = lost.keys().map(|(_, partition)| partition.0).collect();
    let wait = hub.recovery.as_ref().and_then(|it| it.quorum_loss_wait).filter(|_| founding.is_none());
    // One plan covers all of them, so the latest loss counts.
    let due = lost.values().max().zip(wait).map(|(since, wait)| since.plus(Duration::from_secs(wait.into())));
    if due.is_some_and(|due| due <= host.node.time().now()) {
        return recover(host, hub, Vec::from_iter(partitions), CALLER).await;
    }
    if hub.volatile
        && let Some(due) = Box::pin(volatile::due_partitions(&host.node, hub, partitions, founding)).await
    {
        return recover(host, hub, due, VOLATILE_CALLER).await;
    }
    Ok(())
}

async fn recover(
    host: &JobHost,
    hub: &HubView,
    partitions: Vec<u32>,
    by: &str,
) -> Result<(), OperationError> {
    let request = RecoverRequest { partitions, ..RecoverRequest::default() };
    let plan = plan_for(Trigger::Automatic, host, &request, &hub.name).await?;
    Box::pin(start(&host.node, &plan, by)).await.map(drop)
}

async fn resolve(stores: &ObjectStores, hub: &HubView, job: &RecoveryJob) -> Result<(), OperationError> {
    if job.blocked == NEEDS_OPERATOR {
        return Ok(());
    }
    let node = stores.node();
    let mut answer = match hub.recovery.as_ref().and_then(|it| it.handler.as_ref()) {
        Some(handler) => Box::pin(handler::submit(node, hub, job, handler)).await,
        None if job.trigger() == Trigger::Automatic => Ok(decision(api::DataLossDecision::Keep, &job.by)),
        None => return Ok(()),
    };
    if answer.is_ok() && job.trigger() != Trigger::Automatic && !missed(stores, job).await?.is_empty() {
        answer = Err(NEEDS_OPERATOR.to_owned());
    }
    match answer {
        Ok(decision) => record(node, job, DataLossDecision { is_automatic: true, ..decision }).await,
        Err(why) if why == job.blocked => Ok(()),
        Err(why) => {
            Ok(node.catalog().propose(job.update(RecoveryStep::Blocked(why)).into()).await.map(drop)?)
        }
    }
}
