//! Opens a replica: its log, tables, core and runner slot.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use control::replicas::{ReplicaSpec, place_of};
use engine::catalog::backup::Origin;
use engine::catalog::recovery::LineageStart;
use engine::catalog::{CATALOG, HubView, Mode, Placed};
use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::partition::effect::Durability;
use partition::address::Address;
use partition::core::{Halt, Partition, Parts, Tuning};
use partition::executor::{EffectExecutor, HubLinks};
use partition::jobs::StoreJob;
use partition::machine::Machine;
use partition::replica::ReplicaHandle;
use partition::serving::Serving;
use peers::gateway::LeadershipGuard;
use replication::{Group, ReplicaId};
use runtime::observe::codes;
use storage::GroupKey;

use super::founding::{founding_index, is_founding, open_group};
use crate::node_storage::PAGES_PART;
use crate::node_storage::files::group_key;
use crate::replicas::Replicas;
use crate::replicas::closed::ClosedReason;
use crate::system::threads::on_temporary_thread;
use crate::{Hub, HubError, StartError};

/// Minimum page cache per table file: enough for the path to a row and a transaction's writes.
const PAGES_MIN: usize = 128 << 10;
/// How long records wait to share a sync in speculative mode: enough for a short orchestration to finish. Conservative
/// mode waits less, because a sequential worker would pay this delay for each result.
const RIDE_ALONG_SPECULATIVE: Duration = Duration::from_millis(5);
/// Bytes of log entries retained in memory for lagging replicas, per group.
const BEHIND_BYTES_MAX: u64 = 16 << 20;
// The catalog assigns replica ids, and the Raft group recognises witnesses by them.
const _: () = assert!(engine::id::WITNESSES_FROM == ReplicaId::WITNESSES_FROM);
/// The node that founds a cluster.
const FIRST_NODE: NodeId = NodeId(1);

impl Replicas {
    /// Opens the catalog's local replica if there is one. The first node creates it if it `founds` the cluster.
    pub(crate) fn open_catalog(&self, founds: bool) -> Result<(), StartError> {
        let has_catalog = !self.storage.recovered_of(|(hub, _)| hub == CATALOG).is_empty();
        if let Some(replica_spec) = self.catalog_spec(founds) {
            // A new catalog would know none of the stored hubs, so they would be deleted.
            if !has_catalog && !self.stored_hubs().is_empty() {
                return Err(StartError::IdentityGone);
            }
            match self.open_partition(CATALOG, Machine::Catalog, &replica_spec, (None, Mode::Conservative)) {
                Ok(address) => self.catalog.member.opened(address),
                // Other nodes have catalog replicas, and will replace this one.
                Err(why) if why.is_damage() && self.gateway.is_clustered() => {
                    stays_closed(CATALOG, PartitionId(0), &why)
                }
                Err(halt) => {
                    return Err(StartError::Partition { hub: "catalog".to_owned(), partition: 0, halt });
                }
            }
        }
        Ok(())
    }

    /// The local catalog replica: recovered from the WAL, or created on the first node. Other nodes
    /// learn of theirs from the catalog.
    fn catalog_spec(&self, founds: bool) -> Option<ReplicaSpec> {
        let recovered = self.storage.recovered.lock().unwrap_or_else(PoisonError::into_inner);
        let known = recovered.keys().find(|key| place_of(**key).0 == CATALOG);
        match known {
            Some(key) => {
                // The log exists, so the founding index is not needed.
                let founded = (key.lineage > 1).then_some(LineageStart { lineage: key.lineage, index: 0 });
                Some(ReplicaSpec { replica: ReplicaId(key.replica), founded, ..ReplicaSpec::first() })
            }
            None if self.closed.must_stay_closed(CATALOG, PartitionId(0)) => None,
            None => (self.gateway.me() == FIRST_NODE && founds).then(ReplicaSpec::first),
        }
    }

    /// Leaves replicas with corrupt WAL records closed. They are replaced rather than recreated.
    pub(crate) fn leave_closed(&self, damaged: &BTreeMap<GroupKey, storage::Damage>) {
        for (group, damage) in damaged {
            let (hub, partition) = place_of(*group);
            self.closed.keep_closed((hub, partition), ClosedReason::Damaged(*group));
            self.metrics.partitions.halted.inc();
            let at = format!("{} at {}", damage.file.display(), damage.offset);
            stays_closed(
                hub,
                partition,
                &Halt::Damaged(format!("corrupt WAL records: {at}: {}", damage.why)),
            );
        }
    }

    /// Opens a hub's unopened replicas on a standalone node.
    pub(crate) fn open_replicas(&self, view: &HubView, hub: &Hub) -> Result<(), HubError> {
        let here = hub.partitions.iter().filter(|_| !self.gateway.is_clustered());
        for (id, member) in (0..view.partitions).map(PartitionId).zip(here) {
            if member.local().is_some() || member.check().is_err() {
                continue;
            }
            let failed = |why| HubError::Open(format!("partition {id} of {:?}", view.name), why);
            // A new replica would use the disk space reserved for running ones.
            if !self.storage.disk_budget.check_space()
                && self.storage.recovered_of(|group| group == (view.id, id)).is_empty()
            {
                let path = self.storage.tables_path(group_key(
                    (view.id, id),
                    view.lineage(),
                    ReplicaSpec::first().replica,
                ));
                return Err(failed(Halt::Tables(storage::Error::Full { path, bytes: 0 })));
            }
            let machine = Machine::Partition { id, of: view.partitions };
            let links = Some(Arc::clone(&hub.links));
            match self.open_partition(view.id, machine, &ReplicaSpec::first(), (links, view.mode)) {
                Ok(opened) => member.opened(opened),
                // The node's other partitions are unaffected and keep running.
                Err(why) if why.is_damage() => {
                    stays_closed(view.id, id, &why);
                    member.route.halted_here(&why);
                }
                Err(why) => return Err(failed(why)),
            }
        }
        Ok(())
    }

    /// Opens this node's replica of a partition and hands it to a runner. After a failure it stays closed until the
    /// node restarts: its recovered log is handed out only once, and without it the replica would forget its votes and
    /// acknowledged entries.
    pub(crate) fn open_partition(
        &self,
        hub: HubId,
        machine: Machine,
        replica_spec: &ReplicaSpec,
        with: (Option<Arc<HubLinks>>, Mode),
    ) -> Result<Address, Halt> {
        let partition = machine.partition();
        let lineage = Origin::lineage_of(with.0.as_ref().and_then(|links| links.origin.as_ref()));
        let lineage = replica_spec.founded.map_or(lineage, |founded| Lineage(founded.lineage));
        let lineage = self.storage.restarted_lineage(hub).unwrap_or(lineage);
        let key = group_key((hub, partition), lineage, replica_spec.replica);
        if self.closed.must_stay_closed(hub, partition) {
            return Err(Halt::Storage(
                "it failed to open earlier; check the server log and restart the node".to_owned(),
            ));
        }
        self.check_lineage(key)?;
        self.opening.send_modify(|it| it.extend([(hub, partition)]));
        let opened = self.try_open(key, machine, replica_spec, with).inspect_err(|halt| {
            if halt.is_shortage() {
                // The replica is intact, so the next caller retries.
                return;
            }
            let why = if halt.is_damage() { ClosedReason::Damaged } else { ClosedReason::Failed };
            self.closed.keep_closed((hub, partition), why(key));
            self.metrics.partitions.halted.inc();
        });
        self.opening.send_if_modified(|it| it.remove(&(hub, partition)));
        opened
    }

    fn try_open(
        &self,
        key: GroupKey,
        machine: Machine,
        replica_spec: &ReplicaSpec,
        (links, mode): (Option<Arc<HubLinks>>, Mode),
    ) -> Result<Address, Halt> {
        let (hub, partition) = place_of(key);
        // Other nodes may place too many replicas here. Opening them all would leave no descriptors for connections.
        let (held, descriptors) = (self.registry.count() as u64, platform::real::descriptors_max());
        if held >= descriptors / 4 * 3 && !matches!(machine, Machine::Catalog) {
            let why = format!(
                "this node holds {held} replicas with a limit of {descriptors} file descriptors: raise \
                     `ulimit -Hn`"
            );
            return Err(Halt::Storage(why));
        }
        let path = self.storage.tables_path(key);
        let options = storage::tables::Options { cache_bytes: self.pages_of(machine), ..Default::default() };
        let origin = links.as_ref().and_then(|hub| hub.origin.as_ref());
        let (group, tables) = self.open_storage(key, replica_spec, origin, &options)?;
        let io = (self.storage.disk_of(hub), self.gateway.links().clone());
        let replica_handle = Arc::new(ReplicaHandle::new((hub, partition), key, (path, options), io));
        let mut core = Partition::open(Parts {
            machine,
            group,
            tables,
            lineage: Lineage(key.lineage),
            tuning: Tuning {
                gate: links.as_ref().map(|hub| Arc::clone(&hub.gate)),
                feed: links.as_ref().and_then(|hub| hub.feed.clone()),
                log_lead: replica_handle.log_lead.clone(),
                ..self.tuning(hub, machine, mode)
            },
        })?;
        // An unreadable row halts the replica once it runs.
        if let Ok(meta) = core.meta() {
            self.time.observe_stored(meta.at);
        }
        replica_handle.holds(&core.tables());
        replica_spec.others.iter().for_each(|(replica, node)| replica_handle.learn(*replica, *node));
        // The catalog no longer lists an outgoing replica's node, although it may block a new replica there.
        replica_handle.learn(key.replica, self.gateway.me());
        let address = self.runners.next_address();
        self.registry.put(Arc::clone(&replica_handle), address.clone());
        let lead = LeadershipGuard::new((hub, partition), address.clone(), Arc::clone(&self.gateway));
        let executor = EffectExecutor {
            partition,
            replica_handle: Arc::clone(&replica_handle),
            snapshots: self.storage.snapshots.clone(),
            address: address.clone(),
            hub: links,
            log: self.storage.log_of(hub),
            stores: self.storage.stores.clone(),
            disk_short: self.storage.disk_short(hub),
            metrics: Arc::clone(&self.metrics),
            riding: Vec::new(),
            riding_needs_marker: false,
            riding_number: 0,
            written: 0,
            lead: Box::new(lead),
            follow: Arc::clone(&self.wakeups.reconciler),
        };
        address.adopt(core, executor);
        Ok(address)
    }

    /// How many replicas of a new hub this node would hold. A standalone node has no placements.
    pub(crate) fn replicas_here(&self, partitions: u32, placements: &[Placed]) -> usize {
        let is_elsewhere = |placed: &&Placed| !placed.nodes.contains(&self.gateway.me().0);
        partitions as usize - placements.iter().filter(is_elsewhere).count()
    }

    /// Checks that this node can also open its replicas of these partitions, now and at every start. Half of its file
    /// descriptors are reserved for the WAL and connections.
    pub(crate) fn has_descriptors_for(&self, partitions: u32, placements: &[Placed]) -> Result<(), HubError> {
        let new = self.replicas_here(partitions, placements);
        let (held, most) = ((self.registry.count() + new) as u64, platform::real::descriptors_max() / 2);
        if held > most { Err(HubError::Descriptors(held, most)) } else { Ok(()) }
    }

    /// The page cache size of one partition. A file's cache cannot shrink later, so the budget is divided among the
    /// partitions that are open or opening with it.
    fn pages_of(&self, machine: Machine) -> usize {
        let opening = match machine {
            Machine::Partition { of, .. } => usize::try_from(of).unwrap_or(usize::MAX),
            Machine::Catalog => return PAGES_MIN,
        };
        let open: usize = self.hub_registry.list().iter().map(|hub| hub.partitions.len()).sum();
        let all = self.config.storage.cache_bytes / PAGES_PART;
        (all / open.saturating_add(opening)).max(PAGES_MIN)
    }

    /// A replica's Raft configuration. Each replica draws different election timeouts. Entries are retained for lagging
    /// members up to a limit, beyond which they get a snapshot. A witness cannot send one, so it has its own limit.
    fn group_config(&self, key: GroupKey, replica_spec: &ReplicaSpec) -> replication::Config {
        let mut config = replication::Config::new(key, replica_spec.voters.clone());
        config.may_have_company = replica_spec.may_have_company;
        config.seed = key.partition;
        config.choose_first_candidate();
        config.limits.catch_up_bytes_max = self.config.node.catch_up_bytes_max;
        config.limits.behind_bytes_max = match ReplicaId(key.replica).is_witness() {
            true => self.config.node.witness_bytes_max,
            false => BEHIND_BYTES_MAX,
        };
        config
    }

    /// Opens a replica's tables and its Raft log. The first replica of a new lineage starts from its staged table.
    fn open_storage(
        &self,
        key: GroupKey,
        replica_spec: &ReplicaSpec,
        origin: Option<&Origin>,
        options: &storage::tables::Options,
    ) -> Result<(Group, Arc<storage::Tables>), Halt> {
        self.storage.prepare_volatile(key)?;
        let ((hub, partition), path) = (place_of(key), self.storage.tables_path(key));
        let recovered = || self.storage.recovered.lock().unwrap_or_else(PoisonError::into_inner);
        let disk = self.storage.disk_of(hub);
        // A replica whose log is corrupt has run before, and resyncs from its peers.
        let founding = match (replica_spec.founded, origin) {
            _ if self.corrupt_replicas.contains(key) => None,
            (Some(founded), _) => is_founding(replica_spec, recovered().get(&key)).then_some(founded.index),
            (None, Some(origin)) => founding_index((origin, partition), replica_spec, recovered().get(&key)),
            (None, None) => None,
        };
        if founding.is_some() {
            storage::tables::snapshot::install(
                &*disk,
                &self.storage.staged_path(hub, partition, Lineage(key.lineage)),
                &path,
            )?;
        }
        let compacted =
            founding.unwrap_or_else(|| recovered().get(&key).map_or(0, |log| Group::compacted(log).index));
        // Allocate separately: an idle file frees its memory, whereas the replica's stays in use.
        let open = || storage::tables::snapshot::open(Arc::clone(&disk), &path, compacted, options.clone());
        let tables = Arc::new(on_temporary_thread(open)?);
        let config = self.group_config(key, replica_spec);
        self.storage.stores.send(StoreJob::Opened(Arc::downgrade(&tables), self.storage.disk_short(hub)));
        let applied = tables.applied()?;
        let applied = replication::LogId { term: applied.term, index: applied.index };
        let log = recovered().remove(&key);
        let group = match self.corrupt_replicas.take(key) {
            // It is opened only once it is covered.
            Some(corrupt) => Group::open_wiped(config, corrupt)?,
            None => open_group(config, log, (&path, applied), founding)?,
        };
        Ok((group, tables))
    }

    fn tuning(&self, hub: HubId, machine: Machine, mode: Mode) -> Tuning {
        let serving = match machine {
            // The catalog needs no node lease, because it defines the seed nodes.
            Machine::Catalog => Serving::default(),
            Machine::Partition { .. } => self.node_lease.serving.clone(),
        };
        Tuning {
            serving,
            time: self.time.shared().clone(),
            cluster_version: self.gateway.cluster_version().clone(),
            working_set: self.storage.working_set.clone(),
            changes: if self.storage.volatile.holds(hub) {
                &self.storage.volatile.changes
            } else {
                &self.storage.changes
            }
            .clone(),
            unarchived: self.storage.unarchived.clone(),
            backpressure: self.storage.backpressure.clone(),
            checkpoint_age: self.config.storage.checkpoint_interval,
            termination_wait: self.config.work.termination_wait,
            activities: match mode {
                Mode::Conservative => Durability::Committed,
                Mode::Speculative => Durability::Proposed,
            },
            ride_along: match mode {
                Mode::Conservative => Tuning::default().ride_along,
                Mode::Speculative => RIDE_ALONG_SPECULATIVE,
            },
            work_item_bytes: self.config.work.item_bytes_max,
            ..Tuning::default()
        }
    }
}

/// The error code for a replica that failed to open.
pub(crate) fn code_of(why: &Halt) -> &'static str {
    why.storage().map_or(codes::PARTITION_HALTED.id, storage::Error::code)
}

/// Logs why a replica stays closed.
pub(crate) fn stays_closed(hub: HubId, partition: PartitionId, why: &Halt) {
    let until = if why.is_shortage() { "resources are available" } else { "the next start" };
    tracing::error!(
        code = code_of(why),
        hub = hub.0,
        partition = partition.0,
        %why,
        "failed to open a replica; it stays closed until {until}, or until it is replaced"
    );
}
