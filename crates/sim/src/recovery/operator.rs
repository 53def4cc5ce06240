//! An operator who plans recoveries from the survivors' evidence, attests what cannot be fenced, and keeps the result.

use std::collections::BTreeSet;

use archive::stage::recovery::last_archived;
use engine::catalog::Command;
use engine::catalog::recovery::{
    DataLossDecision, PartitionRecovery, RecoveryJob, RecoveryStage, RecoveryStep, Resolution, Selection,
};
use engine::id::{Lineage, NodeId, PartitionId};
use engine::recovery::{Evidence, Refusal, Survivors};
use procedures::recovery::{Check, EarlierArchives, select_with};

use super::cluster::{CATALOG_GROUP, Cluster, NodeCondition, index_of};
use super::disaster;
use crate::backup::catalog::OPERATOR;
use crate::checkers::recovery::Violation::RecoveryEndsInOneLineage;
use crate::checkers::recovery::failed;
use crate::cluster::process::{HUB, node_id};
use crate::cluster::queue::MS;
use crate::violation::Violation;

/// A partition without a quorum, and its survivors.
type Outage = (u32, Vec<Evidence>);

/// Returns once every partition has a leader among the connected nodes, and every job has ended.
pub(super) async fn recover(cluster: &Cluster<'_>) -> Result<(), Violation> {
    let run = cluster.run;
    loop {
        run.pause(80 * MS).await;
        disaster::aftershock(cluster);
        let mut jobs = cluster.jobs();
        jobs.retain(RecoveryJob::is_running);
        for job in jobs.iter().filter(|job| job.stage() == RecoveryStage::AwaitingDecision) {
            let keep =
                DataLossDecision { resolution: Resolution::Keep.into(), ..DataLossDecision::default() };
            cluster.catalog.must_apply(job.update(RecoveryStep::Decide(keep)).into())?;
        }
        let founding = jobs.iter().find(|job| job.is_founding());
        let Some(outages) = outages(cluster, founding) else { continue };
        let approved = founding.filter(|job| job.stage() != RecoveryStage::AwaitingApproval);
        let is_led = |partition| {
            run.world()
                .leader(partition)
                .is_some_and(|node| cluster.condition(node) == NodeCondition::Connected)
        };
        if outages.len() > approved.map_or(0, |job| job.partitions.len())
            || (founding.is_some() && run.random.chance(15))
        {
            run.reach_if("recovery planned again", founding.is_some());
            begin(cluster, outages).await?;
        } else if jobs.is_empty() && run.partitions().all(is_led) {
            // One more round shows whether the last crash has cost a quorum.
            if !cluster.has_faults() {
                return Ok(());
            }
            cluster.state().faults_until = run.now();
        }
    }
}

/// `None` while a connected node cannot report.
fn outages(cluster: &Cluster<'_>, founding: Option<&RecoveryJob>) -> Option<Vec<Outage>> {
    let mut outages = Vec::new();
    for partition in cluster.run.partitions().filter(|it| cluster.placement((HUB, *it)).founded.is_none()) {
        let replicas = evidence(cluster, partition)?;
        let is_sealed = founding.is_some_and(|job| job.partition(partition.0).is_some());
        if is_sealed || !Survivors::new(Lineage(1), &replicas, None).has_quorum() {
            outages.push((partition.0, replicas));
        }
    }
    Some(outages)
}

fn evidence(cluster: &Cluster<'_>, partition: PartitionId) -> Option<Vec<Evidence>> {
    let mut replicas = Vec::new();
    for node in cluster.nodes(&[NodeCondition::Connected]) {
        let process =
            cluster.process(node).filter(|it| cluster.state().members[node].settled == Some(*it))?;
        let open =
            cluster.run.world().hosted_replica(process, partition).map(|it| it.core.evidence(node_id(node)));
        replicas.extend(open.or_else(|| cluster.state().members[node].sealed.get(&partition).cloned()));
    }
    Some(replicas)
}

async fn begin(cluster: &Cluster<'_>, outages: Vec<Outage>) -> Result<(), Violation> {
    let (run, survivors) = (cluster.run, cluster.nodes(&[NodeCondition::Connected]));
    let fallback = survivors.iter().copied().find(|node| !cluster.is_witness(*node)).map(node_id);
    let mut job = RecoveryJob {
        hub: HUB.0,
        by: OPERATOR.to_owned(),
        lineage: cluster.jobs().last().map_or(1, |job| job.lineage) + 1,
        lineages: run.partitions().map(|it| cluster.placement((HUB, it)).lineage(Lineage(1)).0).collect(),
        survivors: survivors.into_iter().map(|node| node_id(node).0).collect(),
        ..RecoveryJob::default()
    };
    for (partition, replicas) in outages {
        let archived = if cluster.is_archived {
            last_archived(&run.archive, partition).await.map_err(failed)?
        } else {
            None
        };
        match (Survivors::new(Lineage(1), &replicas, archived).assume_sealed().decide(), fallback) {
            (Ok(decision), Some(fallback)) => {
                cluster.state().archived.entry(partition).or_insert(archived.map_or(0, |it| it.index));
                let mut part =
                    PartitionRecovery::planned(partition, Selection::new(&decision, &replicas, fallback));
                part.replicas.extend(replicas.into_iter().map(|it| Evidence { sealed: true, ..it }));
                job.partitions.push(part);
            }
            (Ok(_) | Err(Refusal::OnlyWitness | Refusal::NoData), _) => {
                run.world().marks.reach("recovery refused for lack of data");
                disaster::reconnect(cluster, 1);
                return Ok(());
            }
            (Err(why), _) => {
                return Err(RecoveryEndsInOneLineage.because(format_args!("{why}: {replicas:?}")));
            }
        }
    }
    if cluster.is_archived {
        let earlier = std::future::ready(EarlierArchives::default());
        let selections =
            select_with((&run.archive, &earlier), &job, &[], Check::Ends).await.map_err(failed)?;
        for (part, selection) in job.partitions.iter_mut().zip(selections) {
            *part = PartitionRecovery::planned(part.partition, selection);
        }
    }
    job.partitions.iter_mut().for_each(|part| part.replicas.clear());
    let ids = |conditions: &[NodeCondition]| {
        Vec::from_iter(cluster.nodes(conditions).into_iter().map(|node| node_id(node).0))
    };
    job.lost = ids(&[NodeCondition::Isolated, NodeCondition::Down, NodeCondition::Dead]);
    let lost: BTreeSet<_> = job.lost.iter().copied().map(NodeId).collect();
    for node in cluster.placement(CATALOG_GROUP).unfenced(&lost, &cluster.connected()) {
        run.world().marks.reach("lost node needs an attestation");
        cluster.set_condition(index_of(node.0), NodeCondition::Dead);
    }
    job.dead = ids(&[NodeCondition::Dead]);
    // The catalog refuses the plan if another job has founded its lineage meanwhile.
    cluster.catalog.apply(Command::BeginRecovery(Box::new(job))).map(drop)
}
