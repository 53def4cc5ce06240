//! Opens, seals and quarantines the replicas of one process, like `node::replicas::sealing`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use control::replicas::{ReplicaSpec, replica_nodes};
use engine::catalog::PlacementView;
use engine::id::{Lineage, PartitionId, WITNESSES_FROM};
use engine::recovery::{Condition, Evidence};
use node::replicas::seal_files::SealFiles;
use partition::messages::Event;
use platform::fault::SimDisk;
use replication::ReplicaId;

use super::cluster::{Cluster, NodeCondition};
use crate::backup::tasks::until;
use crate::checkers::recovery::failed;
use crate::cluster::process::{HUB, LogWriter, Process, key_of, node_id, tables_path};
use crate::cluster::queue::{MS, ProcessId, SimEvent};
use crate::violation::Violation;

/// The files of a partition's first lineage. No run recovers a partition twice.
pub(super) fn seal_files(disk: &SimDisk, partition: PartitionId) -> SealFiles {
    SealFiles {
        disk: Arc::new(disk.clone()),
        table: tables_path(partition),
        directory: "/data/quarantine".into(),
    }
}

pub(super) struct Replicas<'a> {
    cluster: &'a Cluster<'a>,
    process: ProcessId,
    pub(super) disk: SimDisk,
    /// The replicas that are sealed and not quarantined yet.
    sealed: RefCell<BTreeMap<PartitionId, Evidence>>,
}

impl<'a> Replicas<'a> {
    pub(super) fn new(cluster: &'a Cluster<'a>, process: ProcessId) -> Self {
        let disk = cluster.run.world().nodes[process.node].disk.clone();
        Self { cluster, process, disk, sealed: RefCell::default() }
    }

    fn with<T>(&self, visit: impl FnOnce(&mut Process) -> T) -> Result<T, Violation> {
        self.cluster
            .run
            .world()
            .process(self.process)
            .map(visit)
            .ok_or_else(|| failed("the process has died"))
    }

    /// Sometimes crashes the process within the next `ios` disk operations.
    pub(super) fn risk_crash(&self, ios: u64) {
        let random = &self.cluster.run.random;
        if self.cluster.has_faults() && random.chance(150) {
            self.disk.crash_at_io(self.disk.counters().ios + random.below(ios));
        }
    }

    pub(super) async fn reconcile(&self, partition: PartitionId) -> Result<(), Violation> {
        let (cluster, node) = (self.cluster, self.process.node);
        let placement = cluster.state().placements[&partition].clone();
        let is_fenced = !cluster.state().members[node]
            .leasing
            .fences
            .count((HUB, partition), placement.lineage(Lineage(1)));
        let (is_open, stored) = self.with(|it| (it.replicas.contains_key(&partition), it.held(partition)))?;
        let stored = stored.or_else(|| self.sealed.borrow().get(&partition).map(|it| it.replica));
        if placement.founded.is_some() && stored.is_some_and(|it| it % WITNESSES_FROM < placement.first[0]) {
            return if cluster.condition(node) == NodeCondition::Connected {
                self.quarantine(partition).await
            } else {
                Ok(())
            };
        }
        let placed = placement.replicas.iter().find(|it| it.node == node_id(node)).map(|it| it.replica);
        let due = stored.or(placed).filter(|_| !is_open && !self.sealed.borrow().contains_key(&partition));
        let may_be_sealed = due.is_some() && placement.founded.is_none();
        if is_fenced || (may_be_sealed && seal_files(&self.disk, partition).is_sealed().map_err(failed)?) {
            return self.seal(partition).await.map(drop);
        }
        due.map_or(Ok(()), |replica| self.open(&placement, replica))
    }

    fn open(&self, placement: &PlacementView, replica: u64) -> Result<(), Violation> {
        let spec = ReplicaSpec {
            replica: ReplicaId(replica),
            voters: placement.first.iter().copied().map(ReplicaId).collect(),
            others: replica_nodes(placement),
            founded: placement.founded,
            ..ReplicaSpec::first()
        };
        let (partition, setup) = (placement.partition, self.cluster.run.world().setup.clone());
        if placement.founded.is_some() {
            self.risk_crash(40);
        }
        let opened = self.with(|it| it.open(&setup, &self.disk, partition, &spec))?;
        let is_founder = spec.founded.is_some() && spec.voters.contains(&spec.replica);
        self.cluster
            .run
            .reach_if("crash while founding a recovered partition", opened.is_err() && is_founder);
        opened.map_err(failed)?;
        let world = &mut *self.cluster.run.world();
        world.opened(self.process, partition)?;
        world.queue.push(world.now, SimEvent::SendDesiredMembers(self.process, partition));
        world.feed(self.process, partition, Event::OwnedBy(world.lease.clone()))
    }

    /// Closes the replica and waits for its pending writes. Returns its id.
    async fn close(&self, partition: PartitionId) -> Result<Option<u64>, Violation> {
        let open = self.with(|it| it.replicas.remove(&partition).map(|it| (it.replica, it.core.tables())))?;
        let Some((replica, tables)) = open else { return self.with(|it| it.held(partition)) };
        self.cluster.state().members[self.process.node].settled = None;
        let is_idle =
            || Arc::strong_count(&tables) == 1 && self.with(|it| it.writer == LogWriter::Idle) == Ok(true);
        until(|| is_idle().then_some(())).await;
        // The notification of its last checkpoint must not reach its successor.
        self.cluster.sleep(2 * MS).await;
        Ok(Some(replica))
    }

    pub(super) async fn seal(&self, partition: PartitionId) -> Result<Option<Evidence>, Violation> {
        if let Some(evidence) = self.sealed.borrow().get(&partition) {
            return Ok(Some(evidence.clone()));
        }
        let Some(replica) = self.close(partition).await? else { return Ok(None) };
        let (files, key, node) =
            (seal_files(&self.disk, partition), key_of(partition, replica), self.process.node);
        self.risk_crash(60);
        let sealed = if files.is_sealed().map_err(failed)? {
            files.confirm()
        } else {
            let log = self.with(|it| it.log.read_back(key))?.map_err(failed)?;
            files.seal((node_id(node), key), log.as_ref(), Condition::Intact)
        };
        self.cluster.run.reach_if("crash while sealing", sealed.is_err());
        let evidence = sealed.map_err(failed)?;
        self.cluster.state().members[node].sealed.insert(partition, evidence.clone());
        self.sealed.borrow_mut().insert(partition, evidence.clone());
        Ok(Some(evidence))
    }

    async fn quarantine(&self, partition: PartitionId) -> Result<(), Violation> {
        let Some(Evidence { replica, .. }) = self.seal(partition).await? else { return Ok(()) };
        self.risk_crash(8);
        seal_files(&self.disk, partition).quarantine_table().map_err(failed)?;
        self.with(|it| it.forget(&self.disk, (partition, replica)))?.map_err(failed)?;
        self.sealed.borrow_mut().remove(&partition);
        Ok(())
    }
}
