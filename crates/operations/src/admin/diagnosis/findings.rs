//! Quorum loss, recoveries and panics as health findings and status warnings.

use std::time::Duration;

use api::{Degraded, NodeStatus, OpenRecovery, Warning};
use engine::catalog::CATALOG;
use engine::catalog::health::{Finding, Health, Kind, Subject};
use engine::catalog::recovery::RecoveryJob;
use engine::id::HubId;
use node::Node;
use node::cluster::outages::by_hub;
use runtime::observe::{codes, rfc3339};

use super::{WAIT, node_name, open_recovery, running_jobs};
use crate::admin::convert::time;
use crate::admin::lookup::hub_name;
use crate::admin::warnings::warning;

/// How long a panic affects health.
const PANIC_WARNING: Duration = Duration::from_secs(3_600);

/// The findings for a health evaluation.
pub async fn health(node: &Node) -> Vec<(Subject, Finding)> {
    let drills = super::from_catalog(Box::pin(crate::admin::drills::findings(node)));
    let (collected, jobs, drills) =
        tokio::join!(biased; node.inspector().collect_evidence(&[], WAIT), running_jobs(node), drills);
    let (layout, mut found) = (node.catalog().cached(), Vec::new());
    for ((hub, partition), since) in node.outage_detector().lost_quorums() {
        let detail = format!("quorum lost since {}; run `outlast recovery status`", time(since));
        found.push((
            Kind::Partition(hub, partition).into(),
            Finding::own(codes::QUORUM_LOST.id, Health::Error, detail),
        ));
    }
    for (((hub, partition), on), panic) in collected.panics {
        let at = Duration::from_secs(panic.at);
        if node.time().clock().wall().saturating_sub(at) < PANIC_WARNING {
            let detail = format!(
                "at {} the replica on {} {}",
                rfc3339::since_1970(at),
                node_name(&layout, on),
                partition::exception_text::without_message(&panic.message)
            );
            let finding = Finding::own(codes::REPLICA_PANICKED.id, Health::Warning, detail);
            found.push((Kind::Partition(hub, partition).into(), finding));
        }
    }
    for job in jobs.iter().flatten() {
        let (code, detail) = of_job(job);
        let health = if code.weight == codes::Weight::Error { Health::Error } else { Health::Warning };
        found.push((Kind::Hub(HubId(job.hub)).into(), Finding::own(code.id, health, detail)));
    }
    found.extend(drills.into_iter().flatten().map(|finding| (Subject::from(Kind::Cluster), finding)));
    found
}

/// A status warning for each recovery that has not ended.
pub async fn recovery_warnings(node: &Node) -> Vec<Warning> {
    running_jobs(node)
        .await
        .iter()
        .flatten()
        .map(of_job)
        .map(|(code, detail)| warning(code, detail))
        .collect()
}

fn of_job(job: &RecoveryJob) -> (&'static codes::Code, String) {
    let OpenRecovery { id, hub, stage, blocked, decision_pending, .. } = open_recovery(job);
    let cause = blocked.map_or_else(String::new, |why| format!(" ({why})"));
    if !decision_pending {
        return (
            &codes::RECOVERY_IN_PROGRESS,
            format!("recovery {id} of hub {hub} is at stage {stage}{cause}"),
        );
    }
    let next = format!("outlast recovery decide {hub} keep");
    (
        &codes::DATA_LOSS_UNDECIDED,
        format!("data loss is {} after recovery {id}{cause}; frozen until `{next}` or a restore", job.loss()),
    )
}

/// Puts the declared quorum losses first in a status, and withdraws the advice that needs a quorum.
pub fn declare_quorum_loss(node: &Node, status: &mut NodeStatus) {
    let lost = by_hub(&node.outage_detector().lost_quorums());
    if lost.is_empty() {
        return;
    }
    let (layout, has_catalog) = (node.layouts().cached(), !lost.contains_key(&CATALOG));
    let mut superseded = vec![codes::NODE_SILENT.id, codes::PARTITION_LEADERLESS.id];
    if !has_catalog {
        superseded.extend([
            codes::NOT_SERVING.id,
            codes::CATALOG_SILENT.id,
            codes::ONE_DOMAIN.id,
            codes::LOCK_BROKEN.id,
        ]);
        superseded.push(codes::REPLICA_IN_DOUBT.id);
        status.notices.clear();
        for impact in status.degraded.iter_mut().filter(|it| it.because == codes::PARTITION_LEADERLESS.id) {
            impact.goes_on.push_str(", until node leases expire");
        }
    }
    for Warning { code, detail, next } in
        status.warnings.iter_mut().filter(|it| superseded.contains(&it.code.as_str()))
    {
        "Resolve the quorum loss first: `outlast recovery status`.".clone_into(next);
        if code == codes::NODE_SILENT.id && !detail.contains("not replaced") {
            detail.push_str(", but only once they and the catalog have a quorum");
        }
    }
    let declared = lost.into_iter().map(|(hub, (partitions, since))| {
        let numbers = Vec::from_iter(partitions.iter().map(u32::to_string)).join(", ");
        let what = hub_name(&layout, hub)
            .map_or_else(|| "the catalog".to_owned(), |hub| format!("hub {hub}, partitions {numbers}"));
        warning(&codes::QUORUM_LOST, format!("quorum lost since {}: {what}", time(since)))
    });
    status.warnings.splice(..0, declared);
    let stops = if has_catalog {
        "writes, consistent reads and replica replacement in the partitions without a quorum"
    } else {
        "all changes to the cluster, joining nodes, and all orchestrations once node leases expire"
    };
    status.degraded.push(Degraded {
        because: codes::QUORUM_LOST.id.to_owned(),
        stops: stops.to_owned(),
        goes_on: "stale reads (--local), queued writes and diagnosis".to_owned(),
    });
}
