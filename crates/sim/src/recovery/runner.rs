//! Runs the production recovery procedure on every node, and on a catalog leader that holds no replicas.

use procedures::OperationError;
use procedures::recovery::round;
use runtime::observe::codes;

use super::cluster::{Cluster, NodeCondition, SEEDS};
use super::host::SimHost;
use super::replicas::Replicas;
use crate::backup::tasks::{unless, until};
use crate::checkers::recovery::failed;
use crate::cluster::queue::{MS, ProcessId};
use crate::violation::Violation;

/// Runs every process of a node. A failure is a violation unless the process has crashed.
pub(super) async fn serve(cluster: &Cluster<'_>, node: usize) -> Result<(), Violation> {
    loop {
        let process = until(|| cluster.process(node)).await;
        let has_died = || {
            cluster.run.world().check_disk(node);
            cluster.process(node) != Some(process)
        };
        let ended = unless(has_died, Box::pin(follow(cluster, process))).await;
        ended.filter(|_| !has_died()).transpose()?;
    }
}

async fn follow(cluster: &Cluster<'_>, process: ProcessId) -> Result<(), Violation> {
    let (node, replicas) = (process.node, Replicas::new(cluster, process));
    loop {
        for partition in cluster.run.partitions() {
            replicas.reconcile(partition).await?;
        }
        cluster.state().members[node].settled = Some(process);
        let jobs = cluster.jobs();
        let job = jobs.last().filter(|_| cluster.condition(node) == NodeCondition::Connected);
        // The job may move on before this node acts.
        cluster.run.pause(20 * MS).await;
        let Some(job) = job else { continue };
        match Box::pin(round(&SimHost { cluster, job, node, replicas: Some(&replicas) }, job, &jobs)).await {
            Ok(_) | Err(OperationError::Hub(_)) => {}
            Err(error) => return Err(failed(error)),
        }
    }
}

/// The procedure keeps nothing between rounds, so a lost reply acts like a change of leader.
pub(super) async fn lead(cluster: &Cluster<'_>) -> Result<(), Violation> {
    loop {
        cluster.run.pause(20 * MS).await;
        let jobs = cluster.jobs();
        for job in jobs.iter().filter(|job| job.is_running()) {
            match Box::pin(round(&SimHost { cluster, job, node: SEEDS[0], replicas: None }, job, &jobs)).await
            {
                Ok(_) | Err(OperationError::Hub(_)) => {}
                // A fence is not proven yet, or a partition has no leader. The run's deadline bounds the retries.
                Err(error) if error.code() == &codes::RECOVERY_BLOCKED => {}
                Err(error) => return Err(failed(error)),
            }
        }
    }
}
