//! Diagnoses partitions from the reports of their replicas, without needing a quorum.
//!
//! `partitions` describes them, `advice` and `aftermath` derive the next steps, and [`findings`] feeds status and health.

pub(crate) mod advice;
mod aftermath;
pub mod findings;
mod partitions;

use std::time::Duration;

use api::{OpenRecovery, PartitionDiagnosis, RecoveryState, RecoveryStatus, SCHEMA};
use engine::catalog::PlacementView;
use engine::catalog::recovery::{RecoveryJob, RecoveryStage};
use engine::id::{NodeId, PartitionId};
use engine::serving::Group;
use futures_util::future::OptionFuture;
use node::Node;
use node::catalog::layout::Layout;
use node::cluster::outages::active_placements;
use partition::messages::Unavailable;
use peers::fail_fast;
use runtime::observe::rfc3339;

use self::aftermath::Aftermath;
use self::partitions::Survey;
use super::AdminError;
use super::lookup::find_hub;

/// The timeout for the catalog, and then for the replicas. Both together stay below two seconds.
const WAIT: Duration = Duration::from_millis(800);

async fn from_catalog<T>(read: impl Future<Output = Result<T, Unavailable>>) -> Option<T> {
    tokio::time::timeout(WAIT, fail_fast::around(Duration::ZERO, read)).await.ok()?.ok()
}

fn group_of(placement: &PlacementView) -> Group {
    (placement.hub, placement.partition)
}

fn node_name(layout: &Layout, id: NodeId) -> String {
    layout.node(id).map_or_else(|| id.to_string(), |node| node.name.clone())
}

/// Finds a partition by hub name and number.
pub fn find_partition<'a>(
    layout: &'a Layout,
    hub: &str,
    number: u32,
) -> Result<&'a PlacementView, AdminError> {
    let found = layout.placement(find_hub(layout, hub)?.id, PartitionId(number));
    found.ok_or_else(|| AdminError::PartitionNotFound(format!("{hub:?} has no partition {number}")))
}

/// Describes every replica of one partition.
pub async fn dump(node: &Node, layout: &Layout, placement: &PlacementView) -> PartitionDiagnosis {
    let collected = node.inspector().collect_evidence(&[group_of(placement)], WAIT).await;
    Survey { layout, collected, lost: node.outage_detector().lost_quorums() }.describe(placement)
}

/// Describes the groups without a leader and the open recoveries, with the next steps.
pub async fn status(node: &Node) -> RecoveryStatus {
    let (layout, recoveries) =
        tokio::join!(biased; from_catalog(Box::pin(node.layouts().read())), running_jobs(node));
    let layout = &layout.unwrap_or_else(|| node.layouts().last_accepted());
    let leaderless =
        Vec::from_iter(active_placements(layout).filter(|it| !layout.leaders.contains_key(&group_of(it))));
    let groups = Vec::from_iter(leaderless.iter().copied().map(group_of));
    // A deleted hub needs no decision, unless it is undeleted.
    let is_deleted =
        |job: &RecoveryJob| layout.hubs.iter().any(|it| it.id.0 == job.hub && it.deleted.is_some());
    let recoveries = recoveries.map(|jobs| Vec::from_iter(jobs.into_iter().filter(|job| !is_deleted(job))));
    let (open, me) = (recoveries.as_deref().unwrap_or_default(), node.gateway().me());
    let aftermath =
        OptionFuture::from(recoveries.is_some().then(|| Box::pin(aftermath::assess(node, layout, open))));
    let (collected, aftermath) = tokio::join!(node.inspector().collect_evidence(&groups, WAIT), aftermath);
    let Aftermath { has_frozen_hub, steps } = aftermath.unwrap_or_default();
    let survey = Survey { layout, collected, lost: node.outage_detector().lost_quorums() };
    let partitions = Vec::from_iter(leaderless.iter().map(|placement| survey.describe(placement)));
    let status = RecoveryStatus {
        schema: SCHEMA,
        node: node_name(layout, me),
        as_of: rfc3339::since_1970(node.time().clock().wall()),
        state: match state(&survey, &groups, open) {
            _ if layout.placements.is_empty() => RecoveryState::Unknown,
            RecoveryState::Ok if has_frozen_hub => RecoveryState::Frozen,
            state => state,
        },
        nodes_down: layout.absent.nodes.keys().map(|id| node_name(layout, *id)).collect(),
        next: match node.gateway().is_removed() {
            true => vec![advice::for_removed_node()],
            false => [advice::next_steps(&survey, &leaderless, open, node.config()), steps].concat(),
        },
        partitions,
        recoveries: recoveries.map(|jobs| jobs.iter().map(open_recovery).collect()),
    };
    if !node.gateway().links().is_contested() {
        return status;
    }
    // What a rejected duplicate can reach says nothing about the cluster.
    let (state, next) = (RecoveryState::Unknown, vec![advice::for_duplicate()]);
    RecoveryStatus { state, next, nodes_down: Vec::new(), partitions: Vec::new(), ..status }
}

fn is_under_recovery(open: &[RecoveryJob], (hub, partition): Group) -> bool {
    open.iter().any(|job| job.hub == hub.0 && job.is_founding() && job.partition(partition.0).is_some())
}

fn state(survey: &Survey<'_>, leaderless: &[Group], open: &[RecoveryJob]) -> RecoveryState {
    if leaderless.iter().any(|group| survey.lost.contains_key(group) && !is_under_recovery(open, *group)) {
        RecoveryState::QuorumLost
    } else if open.iter().any(|job| job.stage() == RecoveryStage::AwaitingDecision) {
        RecoveryState::DecisionPending
    } else if !open.is_empty() {
        RecoveryState::Recovering
    } else if leaderless.is_empty() {
        RecoveryState::Ok
    } else {
        RecoveryState::NoLeader
    }
}

/// The running recoveries; `None` if the catalog is unavailable.
async fn running_jobs(node: &Node) -> Option<Vec<RecoveryJob>> {
    let mut jobs = from_catalog(node.catalog().recoveries()).await?;
    jobs.retain(RecoveryJob::is_running);
    Some(jobs)
}

fn open_recovery(job: &RecoveryJob) -> OpenRecovery {
    let stage = match job.stage() {
        RecoveryStage::Sealing => "sealing",
        RecoveryStage::AwaitingApproval => "awaiting_approval",
        RecoveryStage::Fencing => "fencing",
        RecoveryStage::Staging | RecoveryStage::Adopting => "staging",
        RecoveryStage::AwaitingDecision => "awaiting_decision",
        RecoveryStage::Replicating => "replicating",
        RecoveryStage::Thawing => "thawing",
        RecoveryStage::Done => "done",
        RecoveryStage::Superseded => "superseded",
    };
    OpenRecovery {
        id: job.id.into(),
        hub: job.name.clone(),
        partitions: job.partitions.iter().map(|it| it.partition).collect(),
        stage: stage.to_owned(),
        blocked: Some(job.blocked.clone()).filter(|why| !why.is_empty()),
        decision_pending: job.stage() == RecoveryStage::AwaitingDecision,
    }
}

/// The command whose plan takes over from a job, with the choices that the job was started with.
pub(crate) fn plan_again(job: &RecoveryJob) -> String {
    let mut command = format!("outlast partition recover {}", job.name);
    command.extend(job.partitions.iter().map(|it| format!(" {}", it.partition)));
    // An offline recovery has expelled its dead nodes, and lists none as lost.
    let dead = job.lost.iter().zip(&job.lost_nodes).filter(|(id, _)| job.dead.contains(id));
    command.extend(dead.map(|(_, name)| format!(" --dead {}", api::shell_word(name))));
    command.extend(job.accept_single_copy.then_some(" --accept-single-copy"));
    command
}
