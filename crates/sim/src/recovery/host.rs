//! Connects the recovery procedure to the simulated cluster, and crashes it while it writes tables.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use archive::erasure::Erasures;
use archive::stage::recovery::SealedLog;
use archive::{Archive, Bucket};
use engine::catalog::recovery::{RecoveryJob, RecoveryStage};
use engine::catalog::{Command, HubView, Reply};
use engine::id::{Lineage, NodeId};
use engine::partition::maintenance::{Cursors, Operation};
use engine::recovery::Evidence;
use engine::serving::{Group, Lineages};
use node::replicas::seal_files::SealFiles;
use partition::messages::Unavailable;
use partition::query;
use procedures::recovery::RecoveryHost;
use procedures::{Host, OperationError, Work};

use super::cluster::{Cluster, index_of};
use super::founding::{after_power_cut, check_staged};
use super::leases;
use super::replicas::{Replicas, seal_files};
use crate::checkers::recovery::failed;
use crate::cluster::group_on;
use crate::cluster::process::{node_id, staged_path};
use crate::cluster::queue::MS;

/// Small, so that a tail takes several pages.
const LOG_PAGE_BYTES: usize = 1 << 10;

/// One node during one round of a job.
pub(super) struct SimHost<'a> {
    pub(super) cluster: &'a Cluster<'a>,
    pub(super) job: &'a RecoveryJob,
    pub(super) node: usize,
    /// `None` on the catalog leader.
    pub(super) replicas: Option<&'a Replicas<'a>>,
}

impl SimHost<'_> {
    fn local(&self) -> &Replicas<'_> {
        self.replicas.expect("the catalog leader is never a founder")
    }
}

impl Host for SimHost<'_> {
    fn id(&self) -> NodeId {
        node_id(self.node)
    }

    /// The hub needs two replicas, unless too few nodes have survived.
    async fn hubs(&self) -> Result<Vec<HubView>, Unavailable> {
        let placements = &self.cluster.state().placements;
        let replicas_min = if placements.values().all(|it| it.replicas.len() > 1) { 2 } else { 1 };
        let hubs = self.cluster.catalog.hubs();
        Ok(hubs.into_iter().map(|hub| HubView { replicas_min, ..hub }).collect())
    }

    async fn change_catalog(&self, command: Command) -> Result<Reply, Unavailable> {
        self.cluster.catalog.send(command).await
    }

    fn bucket(&self, _url: &str) -> Result<Bucket, OperationError> {
        Ok(self.cluster.run.archive.bucket.clone())
    }

    fn staged_path(&self, (_, partition): Group, _lineage: Lineage) -> PathBuf {
        staged_path(partition)
    }

    async fn write_staged<T: Send + 'static>(
        &self,
        (_, partition): Group,
        _source: Option<Archive>,
        work: Work<T>,
    ) -> Result<T, OperationError> {
        let (run, is_staging) = (self.cluster.run, self.job.stage() == RecoveryStage::Staging);
        let (ios, mark) =
            if is_staging { (150, "crash while staging") } else { (50, "crash while adopting") };
        self.local().risk_crash(ios);
        let outcome = work.run().await;
        let has_crashed = self.local().disk.is_halted();
        run.reach_if(mark, has_crashed);
        if let Some(part) = self.job.partition(partition.0).filter(|_| is_staging && !has_crashed) {
            let staged = outcome.as_ref().map_err(failed);
            if let Err(violation) = staged.and_then(|_| check_staged(self.cluster, part)) {
                return run.fail(violation).await;
            }
        }
        outcome
    }

    async fn erasures(&self, _: &str, _: Option<&Bucket>) -> Result<Erasures, OperationError> {
        Ok(Erasures::default())
    }

    async fn sleep(&self, duration: Duration) {
        self.cluster.run.sleep(duration).await;
    }
}

impl RecoveryHost for SimHost<'_> {
    fn leads_catalog(&self) -> bool {
        self.replicas.is_none()
    }

    async fn seal(&self, (_, partition): Group, _next: Lineage) -> Result<Option<Evidence>, String> {
        let Some(replicas) = self.replicas else { return Ok(None) };
        replicas.seal(partition).await.map_err(|why| why.detail)
    }

    fn seal_files(&self, (_, partition): Group, _lineage: Lineage) -> SealFiles {
        seal_files(&self.local().disk, partition)
    }

    async fn sealed_log(
        &self,
        from: NodeId,
        group: Group,
        _lineage: Lineage,
        first: u64,
    ) -> Option<SealedLog> {
        let files = seal_files(&after_power_cut(self.cluster, index_of(from.0)), group.1);
        Some(files.log().ok()?.page(first, LOG_PAGE_BYTES))
    }

    async fn fence(
        &self,
        next: &Lineages,
        lost: &BTreeSet<NodeId>,
        dead: &BTreeSet<NodeId>,
    ) -> Result<(), String> {
        self.cluster.state().is_fencing = true;
        self.cluster.sleep(10 * MS).await;
        match leases::fence(self.cluster, next, &(lost - dead)) {
            Ok(true) => Ok(()),
            Ok(false) => Err("a lost node may still hold a lease".to_owned()),
            Err(violation) => self.cluster.run.fail(violation).await,
        }
    }

    async fn propose(&self, (_, partition): Group, operation: Operation) -> Result<(), Unavailable> {
        self.cluster.run.propose(partition, operation).await.map(drop)
    }

    async fn cursors(&self, (_, partition): Group) -> Result<Vec<Cursors>, Unavailable> {
        self.cluster.run.query(partition, query::Cursors).await
    }

    async fn freezes(&self, (_, partition): Group) -> Result<Vec<String>, Unavailable> {
        Ok(self.cluster.run.read(partition).await?.state.freezes)
    }

    /// Until nodes have the new placement, only a leader of the old lineage could respond.
    /// This workload restores no hub.
    async fn replacement(&self, _hub: &HubView) -> Result<Option<String>, Unavailable> {
        Ok(None)
    }

    async fn voters(&self, (_, partition): Group) -> Result<usize, Unavailable> {
        let (founded, world) =
            (self.cluster.state().placements[&partition].founded, self.cluster.run.world());
        let leader =
            founded.and(world.leader(partition)).and_then(|node| group_on(&world.nodes, node, partition));
        leader.map(|group| group.members().voters.len()).ok_or(Unavailable::NotLeading)
    }

    /// The checkers follow one archive, so the new lineage is not backed up.
    async fn resume_backup(&self, _hub: &HubView) -> Result<(), OperationError> {
        Ok(())
    }
}
