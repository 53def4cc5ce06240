//! Takes a replica of an ending lineage out of service: close, seal, quarantine.
//!
//! Each step implies the earlier ones and can be repeated. The WAL keeps the replica's records until its log is exported
//! and its table has moved, so a restart finds whatever is unfinished.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use control::replicas::place_of;
use engine::catalog::CATALOG;
use engine::id::{HubId, Lineage};
use engine::recovery::{Condition, Evidence};
use engine::serving::Group;
use partition::core::Halt;
use partition::messages::Event;
use runtime::observe::codes;
use storage::{GroupKey, Tables};
use tokio::task::block_in_place;

use super::seal_files::SealFiles;
use crate::catalog::layout::Layout;
use crate::node_storage::files::tables_name;
use crate::replicas::Replicas;

/// How long one attempt waits for the last checkpoint and the readers of a table file.
const CLOSE_WAIT: Duration = Duration::from_secs(5);
const CLOSE_POLL: Duration = Duration::from_millis(10);

/// Replicas that are permanently closed but not yet quarantined. No other replica of their groups opens here.
#[derive(Debug, Default)]
pub(crate) struct EndedReplicas {
    replicas: Mutex<BTreeMap<Group, Ended>>,
    /// Held until a replica has left its runner. The node lease waits for it, so it covers no disk I/O.
    pub(crate) closing: tokio::sync::Mutex<()>,
    /// Held while seal files are written or tables are moved.
    files: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct Ended {
    key: GroupKey,
    /// Set while the file may be open. A second handle on it would corrupt it.
    tables: Option<Arc<Tables>>,
    condition: Condition,
}

impl EndedReplicas {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Group, Ended>> {
        self.replicas.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn key_of(&self, group: Group) -> Option<GroupKey> {
        self.lock().get(&group).map(|ended| ended.key)
    }

    /// Forgets the replicas of a removed hub, and returns them.
    pub(crate) fn take_hub(&self, hub: HubId) -> Vec<GroupKey> {
        let mut replicas = self.lock();
        let keys = replicas.iter().filter(|(group, _)| group.0 == hub).map(|(_, ended)| ended.key).collect();
        replicas.retain(|group, _| group.0 != hub);
        keys
    }

    fn insert(&self, key: GroupKey) {
        self.lock().entry(place_of(key)).or_insert(Ended { key, tables: None, condition: Condition::Intact });
    }

    /// Closes the table file unless another thread still uses it. Returns the replica's condition once it is closed.
    fn close_table(&self, group: Group) -> Option<Condition> {
        let mut replicas = self.lock();
        let ended = replicas.get_mut(&group)?;
        let (condition, last) = (ended.condition, ended.tables.take().map(Arc::try_unwrap));
        if let Some(Err(shared)) = last {
            ended.tables = Some(shared);
            return None;
        }
        // Closing syncs the file, so the lock goes first.
        drop(replicas);
        Some(condition)
    }
}

impl Replicas {
    /// The quarantine files of this node's replica of a lineage.
    pub fn seal_files(&self, (hub, partition): Group, lineage: Lineage) -> SealFiles {
        let (data, disk) = (&self.config.node.data_dir, self.storage.disk_of(hub));
        let table = data.join("tables").join(tables_name(hub, partition, lineage));
        SealFiles { disk, table, directory: data.join("quarantine") }
    }

    /// Fails if a replica must not open because its lineage is fenced or sealed, or another is still stored here.
    pub(crate) fn check_lineage(&self, key: GroupKey) -> Result<(), Halt> {
        let (group, lineage, ended) = (place_of(key), Lineage(key.lineage), &self.ended);
        let is_sealed =
            self.seal_files(group, lineage).is_sealed().map_err(|why| Halt::Storage(why.to_string()))?;
        let stored = self.storage.recovered_of(|it| it == group && it.0 != CATALOG);
        if stored.iter().any(|other| other.lineage != key.lineage) {
            return Err(Halt::Storage("this node still stores another lineage of the partition".to_owned()));
        }
        if is_sealed || !self.node_lease.is_lineage_valid(group, lineage) {
            ended.insert(key);
        }
        match ended.key_of(group) {
            Some(_) => Err(Halt::Storage("a recovery or a restore has ended its lineage".to_owned())),
            None => Ok(()),
        }
    }

    /// This node's replica of a lineage before `next`, in whatever state.
    fn replica_before(&self, group: Group, next: Lineage) -> Option<GroupKey> {
        let open = self.registry.get(group.0, group.1).map(|(replica, _)| replica.key);
        let unopened = self.closed.unopened().into_iter().map(|(key, _)| key);
        let all = self.ended.key_of(group).into_iter().chain(open).chain(unopened);
        all.chain(self.storage.recovered_of(|it| it == group))
            .find(|key| place_of(*key) == group && key.lineage < next.0)
    }

    /// Closes this node's replica of a lineage before `next`, if it has one.
    pub(crate) async fn end_replica(&self, group: Group, next: Lineage) -> Option<GroupKey> {
        let (ended, halted) = (&self.ended, &self.metrics.partitions.halted);
        let _closing = ended.closing.lock().await;
        let key = block_in_place(|| {
            let _opening = self.node_lease.lock_opening();
            self.replica_before(group, next).inspect(|key| ended.insert(*key))
        })?;
        if let Some((replica, address)) = self.registry.find(key) {
            let tables = replica.tables();
            // Recorded before the wait, in case the caller is cancelled.
            ended.lock().entry(group).and_modify(|it| it.tables.clone_from(&tables));
            // Ends its leadership in order, which recalls its work items and wakes its waiters.
            address.send(Event::Stalled(true));
            self.release_replica(group).await;
            halted.dec_by(replica.has_halted().into());
            let condition = match (replica.is_damaged() || replica.has_corruption(), replica.has_halted()) {
                (true, _) => Condition::RowsDamaged,
                // Its next entry may be what halted it.
                (false, true) => Condition::LogDamaged,
                (false, false) => Condition::Intact,
            };
            ended.lock().insert(group, Ended { key, tables: replica.tables().or(tables), condition });
        } else if let Some(is_lost) = self.closed.paused(group) {
            let condition = if is_lost { Condition::Unusable } else { Condition::Intact };
            ended.lock().insert(group, Ended { key, tables: None, condition });
            self.closed.mark_repaired(group);
        } else if self.closed.unopened().iter().any(|(unopened, _)| *unopened == key) {
            self.closed.mark_repaired(group);
            halted.dec_by(i64::from(!self.storage.volatile.is_lost(key)));
        }
        Some(key)
    }

    /// Durably seals this node's replica of a lineage before `next`, and returns what it holds. This cannot be undone.
    pub async fn seal_replica(&self, group: Group, next: Lineage) -> io::Result<Option<Evidence>> {
        let changing = self.hub_registry.changing.lock().await;
        if self.closed.is_restarting(group) {
            return Err(io::Error::other("the replica is restarting"));
        }
        self.end_replica(group, next).await;
        drop(changing);
        let _files = self.ended.files.lock().await;
        self.seal_ended(group).await
    }

    /// The caller holds `files`.
    async fn seal_ended(&self, group: Group) -> io::Result<Option<Evidence>> {
        let ended = &self.ended;
        let closing = ended.closing.lock().await;
        let Some(key) = ended.key_of(group) else { return Ok(None) };
        drop(closing);
        let files = self.seal_files(group, Lineage(key.lineage));
        if files.is_sealed()? {
            return block_in_place(|| files.confirm()).map(Some);
        }
        let closed = async {
            loop {
                match block_in_place(|| ended.close_table(group)) {
                    Some(condition) => return condition,
                    None => tokio::time::sleep(CLOSE_POLL).await,
                }
            }
        };
        let closed = tokio::time::timeout(CLOSE_WAIT, closed).await;
        let condition = closed.map_err(|_| io::Error::other("its table file is still in use"))?;
        let condition = if self.storage.volatile.is_lost(key) { Condition::RowsDamaged } else { condition };
        let log = match self.storage.log_of(group.0).read(key).await {
            Err(storage::Error::CorruptLog { .. } | storage::Error::Quarantined { .. }) => None,
            log => log.map_err(io::Error::other)?,
        };
        block_in_place(|| files.seal((self.gateway.me(), key), log.as_ref(), condition)).map(Some)
    }

    /// The evidence of the ended replicas among `groups`. One that a fence has only closed is sealed first.
    pub(crate) async fn ended_evidence(
        &self,
        groups: &BTreeSet<Group>,
    ) -> io::Result<Vec<(GroupKey, Evidence)>> {
        let mut found = Vec::new();
        for group in groups {
            if let Some(key) = self.ended.key_of(*group) {
                let _files = self.ended.files.lock().await;
                found.extend(self.seal_ended(*group).await?.map(|evidence| (key, evidence)));
            }
        }
        Ok(found)
    }

    /// Quarantines the replicas whose partitions continue in a later lineage. The next round retries failures.
    pub(crate) async fn quarantine_old_lineages(&self, layout: &Layout) {
        for placement in &layout.placements {
            let Some(founded) = placement.founded.filter(|_| placement.hub != CATALOG) else { continue };
            let (group, next) = ((placement.hub, placement.partition), Lineage(founded.lineage));
            if self.replica_before(group, next).is_none() || self.closed.is_contested(group.0) {
                continue;
            }
            let (hub, partition) = (group.0.0, group.1.0);
            match self.quarantine_replica(group, next).await {
                Ok(()) if self.storage.volatile.holds(group.0) => {}
                Ok(()) => tracing::warn!(
                    code = codes::REPLICA_QUARANTINED.id,
                    hub,
                    partition,
                    "quarantined a replica of an old lineage"
                ),
                Err(error) => {
                    tracing::warn!(code = codes::RECOVERY_BLOCKED.id, hub, partition, %error, "cannot quarantine a replica")
                }
            }
        }
    }

    async fn quarantine_replica(&self, group: Group, next: Lineage) -> io::Result<()> {
        let _files = self.ended.files.lock().await;
        let Some(key) = self.end_replica(group, next).await else { return Ok(()) };
        self.seal_ended(group).await?;
        let files = self.seal_files(group, Lineage(key.lineage));
        if self.storage.volatile.holds(group.0) {
            files.discard()?;
        } else {
            block_in_place(|| files.quarantine_table())?;
        }
        if !block_in_place(|| self.storage.delete_replicas(&[key])) {
            return Err(io::Error::other("its pending snapshot cannot be deleted"));
        }
        self.corrupt_replicas.take(key);
        self.ended.lock().remove(&group);
        Ok(())
    }
}
