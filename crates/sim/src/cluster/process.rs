//! A simulated server process, without threads: the WAL, and the replicas with their runtime state.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use control::repair::ReplicaFault;
use control::replicas::ReplicaSpec;
use engine::catalog::backup::Origin;
use engine::id::{Epoch, HubId, Lineage, LogId, NodeId, PartitionId};
use engine::partition::effect::Durability;
use node::replicas::corrupt_replicas::CorruptReplicas;
use node::replicas::founding::{founding_index, is_founding, open_group};
use node::{salvage_wal, take_replaced};
use partition::budget::Budget;
use partition::clock::{AgreedTime, StampClock};
use partition::core::{Halt, Partition, Parts, Tuning};
use partition::dispatch::Work;
use partition::machine::Machine;
use partition::messages::{LogOutput, Outputs, Ticket};
use partition::replica::backpressure::Backpressure;
use partition::serving::Serving;
use platform::fault::{SimClock, SimDisk};
use replication::{Config, Group, Limits, ReplicaId, SyncLevel};
use runtime::transport::cluster_version::ClusterVersion;
use storage::log::{Options, Wal};
use storage::tables::snapshot;
use storage::{GroupKey, GroupLog, Record};

use super::payloads;
use super::queue::{Micros, ProcessId, Requester};
use super::tickers::Ticker;
use super::webhooks::ModelledSender;
use crate::checkers::records::Records;
use crate::checkers::unstored;
use crate::control::Control;

/// The hub of the simulation.
pub const HUB: HubId = HubId(1);
/// A reserved partition id that represents the catalog's group.
pub const CATALOG: PartitionId = PartitionId(u32::MAX);
/// Each node's WAL directory.
pub const LOG: &str = "/data/log";
const LINEAGE: Lineage = Lineage(1);

/// Settings shared by all processes of a run.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The run's random seed.
    pub seed: u64,
    /// Initial voters per partition, one per node.
    pub voters: u64,
    /// Number of nodes. Those beyond the initial voters join through membership changes.
    pub nodes: u64,
    /// Partitions of the hub.
    pub partitions: u32,
    /// Number of sites, in a run whose catalog places the replicas. With 0 there is no catalog, and every node has a
    /// replica of every partition.
    pub sites: u64,
    /// The last of the first voters, or the last site, is a witness.
    pub witness: bool,
    /// Set in backup and recovery runs.
    pub backup: Option<BackupSetup>,
}

/// What a backup or recovery run adds to a [`Setup`].
#[derive(Debug, Clone)]
pub struct BackupSetup {
    /// Bytes of unarchived entries that a replica retains before it leaves a gap.
    pub unarchived_bytes: usize,
    /// Set if the hub was restored. The first node is its founder.
    pub origin: Option<Origin>,
    /// A recovery run opens the replicas itself, and has no workload whose result data loss would change.
    pub is_recovery: bool,
}

impl Setup {
    /// See [`BackupSetup::is_recovery`].
    pub fn is_recovery(&self) -> bool {
        self.backup.as_ref().is_some_and(|backup| backup.is_recovery)
    }

    /// A node's replica id in every partition, in runs without a catalog.
    pub fn replica_on(&self, NodeId(node): NodeId) -> u64 {
        let is_witness = self.witness && node == self.voters;
        if is_witness { ReplicaId::WITNESSES_FROM + node } else { node }
    }

    /// A node's site, assigned round-robin. On one seed in seven, the other sites get one node each and the first gets
    /// the rest.
    pub fn site_of(&self, node: usize) -> u64 {
        let (node, is_lopsided) = (node as u64, self.seed % 7 == 4 && !self.witness);
        if is_lopsided && node >= self.sites { 0 } else { node % self.sites.max(1) }
    }

    /// Whether a node of a cluster with a catalog is a witness.
    pub fn is_witness(&self, node: usize) -> bool {
        self.witness && self.site_of(node) + 1 == self.sites
    }

    /// How many replicas of a partition fit on the nodes not in `gone`. At most one is a witness, which needs two full
    /// replicas.
    pub fn capacity_without(&self, gone: &[usize]) -> u64 {
        let left = (0..).zip(0..self.nodes).map(|(node, _)| node).filter(|node| !gone.contains(node));
        let (witnesses, others): (Vec<_>, Vec<_>) = left.partition(|node| self.is_witness(*node));
        others.len() as u64 + u64::from(!witnesses.is_empty() && others.len() > 1)
    }

    /// The initial voters, in runs without a catalog.
    pub fn first_voters(&self) -> impl Iterator<Item = u64> {
        (1..=self.voters).map(|node| self.replica_on(NodeId(node)))
    }

    /// Small Raft limits, so that a batch takes several messages. Every third seed retains almost no log for lagging
    /// replicas.
    pub fn limits(&self) -> Limits {
        let small = Limits {
            message_bytes_max: 2 << 10,
            messages_in_flight_max: 8,
            committed_bytes_max: 8 << 10,
            ..Limits::default()
        };
        if self.seed % 3 == 1 {
            Limits { behind_bytes_max: 3 << 10, catch_up_bytes_max: 12 << 10, ..small }
        } else {
            small
        }
    }

    /// The durability that a turn needs before its activities run. The hub is speculative on two seeds in five.
    pub fn activities(&self) -> Durability {
        if self.seed % 5 < 2 { Durability::Proposed } else { Durability::Committed }
    }
}

/// One partition's records, queued for the WAL.
#[derive(Debug)]
pub struct Job {
    /// The partition that produced the records.
    pub partition: PartitionId,
    /// The replica's id.
    pub replica: u64,
    /// The newest output among them.
    pub number: u64,
    /// The group's term when they were made.
    pub term: u64,
    /// The records, in order.
    pub records: Vec<Record>,
    /// The durability that they require.
    pub proof: SyncLevel,
}

/// A pending request.
#[derive(Debug, Clone, Copy)]
pub struct PendingRequest {
    /// The recipient of the reply.
    pub requester: Requester,
    /// The end of the log when the core received it.
    pub position: u64,
    /// The core's applied index at that time. Membership changes appear only in the log.
    pub applied: u64,
    /// The highest commit index of any replica when it was issued.
    pub committed: u64,
    /// The core's epoch then, if it led.
    pub epoch: Option<Epoch>,
}

/// A replica of a partition in its process.
#[derive(Debug)]
pub struct HostedReplica {
    /// Its replica id.
    pub replica: u64,
    /// The known node of each replica in the group.
    pub nodes: BTreeMap<u64, NodeId>,
    /// Its detected fault, if any.
    pub fault: Option<ReplicaFault>,
    /// The production partition core.
    pub core: Partition,
    /// Its outputs since it last settled.
    pub outputs: Outputs,
    /// A settle event is scheduled.
    pub settling: bool,
    /// Buffered non-urgent records, and the newest output among them.
    riding: Vec<Record>,
    riding_number: u64,
    riding_proof: SyncLevel,
    given: u64,
    /// Offered or dispatched work, with its attempt number.
    pub out: BTreeMap<Work, u32>,
    /// Pending requests by ticket.
    pub requesters: BTreeMap<Ticket, PendingRequest>,
    next_ticket: u64,
    /// The term in which it was last seen to lead.
    pub led: Option<u64>,
    /// The last term in which its log tail was seen to be unverified.
    pub unverified_term: Option<u64>,
    /// The entry at which its rows were last compared with those of others.
    pub compared: Option<LogId>,
    /// Delivers lifecycle events while it leads.
    pub webhook_sender: Option<ModelledSender>,
    /// Proposes the ticks of schedules while it leads.
    pub ticker: Option<Ticker>,
    /// The highest commit index of any replica at each tick, back to the age reported for stale reads.
    pub ticks: BTreeMap<Duration, u64>,
    /// When it last sent a snapshot to each replica.
    pub carried: BTreeMap<u64, Micros>,
}

impl HostedReplica {
    fn new(core: Partition, replica_spec: &ReplicaSpec) -> Self {
        Self {
            replica: replica_spec.replica.0,
            nodes: replica_spec.others.clone(),
            fault: None,
            core,
            outputs: Outputs::default(),
            settling: false,
            riding: Vec::new(),
            riding_number: 0,
            riding_proof: SyncLevel::Synced,
            given: 0,
            out: BTreeMap::new(),
            requesters: BTreeMap::new(),
            next_ticket: 0,
            led: None,
            unverified_term: None,
            compared: None,
            webhook_sender: None,
            ticker: None,
            ticks: BTreeMap::new(),
            carried: BTreeMap::new(),
        }
    }

    /// Records a replica's node. Returns `false` if it is known to be on another.
    pub fn learn(&mut self, replica: u64, node: usize) -> bool {
        *self.nodes.entry(replica).or_insert(node_id(node)) == node_id(node)
    }

    /// Records replica locations from the catalog.
    pub fn learn_all(&mut self, nodes: BTreeMap<u64, NodeId>) {
        self.nodes.extend(nodes);
    }

    /// The node of a replica.
    pub fn node_of(&self, replica: u64) -> Option<usize> {
        usize::try_from(self.nodes.get(&replica)?.0).ok()?.checked_sub(1)
    }

    /// Where messages for a replica go: everywhere, until its node is known.
    pub fn ways_to(&self, replica: u64, nodes: usize) -> Vec<usize> {
        self.node_of(replica).map_or_else(|| (0..nodes).collect(), |node| vec![node])
    }

    /// A replica on a node, if there is one.
    pub fn replica_on(&self, node: NodeId) -> Option<u64> {
        self.nodes.iter().find(|(_, at)| **at == node).map(|(replica, _)| *replica)
    }

    /// The voters other than this replica.
    pub fn other_voters(&self) -> Vec<u64> {
        let voters = self.core.group().members().voters.iter().map(|voter| voter.0);
        voters.filter(|voter| *voter != self.replica).collect()
    }

    /// Marks the replica as corrupt, even if it still works.
    pub fn damaged(&mut self) {
        self.fault =
            self.fault.filter(|fault| *fault == ReplicaFault::Halted).or(Some(ReplicaFault::Damaged));
    }

    /// Whether the message would transfer leadership to this replica although it is corrupt.
    pub fn declines(&self, message: &Bytes) -> bool {
        self.fault == Some(ReplicaFault::Damaged) && replication::is_hand_over(message)
    }

    /// A ticket for the caller.
    pub fn ticket(&mut self, caller: Requester) -> Ticket {
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        self.requesters.insert(
            ticket,
            PendingRequest { requester: caller, position: 0, applied: 0, committed: 0, epoch: None },
        );
        ticket
    }

    /// The core has received the request: its answer may depend on the log up to here.
    pub fn on_request_received(&mut self, ticket: Ticket, committed: u64) {
        let (last, applied) = (self.core.group().last().index, self.core.applied().index);
        let epoch = self.core.leads();
        self.requesters.entry(ticket).and_modify(|pending| {
            (pending.position, pending.applied, pending.committed) = (last, applied, committed);
            pending.epoch = epoch;
        });
    }

    /// The term in which it leads, or led last.
    pub fn led_in(&self) -> u64 {
        self.core.leads().map(|epoch| epoch.term).or(self.led).unwrap_or(0)
    }

    /// Buffers outputs, and returns the whole buffer as a WAL job once one is urgent or `flush` is set.
    pub fn write(&mut self, partition: PartitionId, outputs: Vec<LogOutput>, flush: bool) -> Option<Job> {
        let mut urgent = flush;
        for output in outputs {
            urgent |= output.urgent;
            self.riding_proof = self.riding_proof.max(output.proof);
            self.riding_number = output.number;
            self.riding.extend(output.records);
        }
        if !urgent || self.riding_number <= self.given {
            return None;
        }
        self.given = self.riding_number;
        let records = std::mem::take(&mut self.riding);
        let (number, term) = (self.riding_number, self.core.group().term());
        Some(Job {
            partition,
            replica: self.replica,
            number,
            term,
            records,
            proof: std::mem::take(&mut self.riding_proof),
        })
    }
}

/// The state of the WAL thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogWriter {
    /// Waiting for records.
    Idle,
    /// Writing, or about to.
    Busy,
    /// Waiting for space on the disk.
    Full,
}

/// A node's volatile state, lost in a crash.
#[derive(Debug)]
pub struct Process {
    /// This process's id.
    pub process_id: ProcessId,
    /// The WAL shared by its replicas.
    pub log: Wal,
    /// The state of its WAL thread.
    pub writer: LogWriter,
    /// Jobs queued for the WAL thread.
    pub jobs: Vec<Job>,
    /// Partitions notified of the full disk.
    pub refused: BTreeSet<PartitionId>,
    /// Number of queued jobs that are synced and lack only a durability marker.
    pub written: usize,
    /// Its WAL is idle and has written a durability marker.
    pub marked_durable: bool,
    /// Its replicas.
    pub replicas: BTreeMap<PartitionId, HostedReplica>,
    /// Recovered logs of replicas that are not open.
    recovered: BTreeMap<GroupKey, GroupLog>,
    /// Corrupt replicas that are not open.
    pub closed: BTreeMap<PartitionId, u64>,
    /// The term and last entry of those replicas, where known.
    pub corrupt_replicas: CorruptReplicas,
    /// Checks the records that its replicas write.
    pub records: Records,
    /// Its control-plane state.
    pub control: Control,
    /// Whether it may act for the hub's partitions.
    pub serving: Serving,
    /// Raft ticks so far.
    pub ticks: u64,
    clock: StampClock,
    /// The time according to a majority of the seed nodes.
    pub agreed: AgreedTime,
    /// The cluster version known to this process.
    pub cluster_version: ClusterVersion,
}

/// Why a process could not start.
#[derive(Debug)]
pub enum StartError {
    /// The disk is full; the start is retried.
    Full,
    /// A replica's stored data is corrupt.
    Damaged(String),
    /// Any other failure, with its description.
    Other(String),
}

impl From<storage::Error> for StartError {
    fn from(error: storage::Error) -> Self {
        if matches!(error, storage::Error::Full { .. }) { Self::Full } else { Halt::Tables(error).into() }
    }
}

impl From<Halt> for StartError {
    fn from(halt: Halt) -> Self {
        if halt.is_damage() { Self::Damaged(halt.to_string()) } else { Self::Other(halt.to_string()) }
    }
}

impl Process {
    /// Opens everything on the disk. Corrupt replicas are skipped only if `is_faulty`.
    pub fn start(
        process_id: ProcessId,
        setup: &Setup,
        disk: &SimDisk,
        clock: Arc<SimClock>,
        is_faulty: bool,
    ) -> Result<Self, StartError> {
        let (mut log, mut recovered) = Wal::open(Arc::new(disk.clone()), Path::new(LOG), log_options())?;
        if !recovered.quarantined.is_empty() {
            let met = salvage_wal(&mut log, &mut recovered, setup.nodes > 1);
            met.map_err(|why| StartError::Other(why.to_string()))?;
        }
        if let Some((group, damage)) = recovered.quarantined.first_key_value().filter(|_| !is_faulty) {
            return Err(StartError::Other(format!("{group:?} is quarantined: {damage:?}")));
        }
        for group in take_replaced(&mut recovered) {
            log.append(&[Record::Destroyed { group }])?;
        }
        let agreed = AgreedTime::default();
        let mut process = Self {
            process_id,
            log,
            writer: LogWriter::Idle,
            jobs: Vec::new(),
            refused: BTreeSet::new(),
            written: 0,
            marked_durable: false,
            replicas: BTreeMap::new(),
            records: Records::new(recovered.groups.clone(), setup.limits()),
            recovered: recovered.groups,
            closed: recovered.quarantined.keys().map(|key| (place_of(*key), key.replica)).collect(),
            corrupt_replicas: CorruptReplicas::default(),
            control: Control::default(),
            // Without a catalog there are no seed nodes.
            serving: if setup.sites > 0 || setup.is_recovery() {
                Serving::not_yet(clock.clone())
            } else {
                Serving::default()
            },
            ticks: 0,
            clock: StampClock::new(clock, agreed.clone()),
            agreed,
            cluster_version: setup.first_cluster_version(),
        };
        process.corrupt_replicas.found(&recovered.remains);
        if setup.sites > 0 {
            let Some(replica_spec) = process.catalog_spec() else { return Ok(process) };
            match process.open(setup, disk, CATALOG, &replica_spec) {
                Err(StartError::Damaged(_)) if is_faulty && !disk.is_halted() => {
                    process.closed.insert(CATALOG, replica_spec.replica.0);
                }
                opened => opened?,
            }
            return Ok(process);
        }
        let replica_spec = ReplicaSpec {
            replica: ReplicaId(setup.replica_on(node_id(process_id.node))),
            voters: setup.first_voters().map(ReplicaId).collect(),
            others: (1..=setup.nodes).map(NodeId).map(|node| (setup.replica_on(node), node)).collect(),
            may_have_company: false,
            founded: None,
        };
        for partition in (0..setup.partitions).map(PartitionId).filter(|_| !setup.is_recovery()) {
            process.open(setup, disk, partition, &replica_spec)?;
        }
        Ok(process)
    }

    /// The catalog replica found in the WAL, or the founding one at the first node's first start.
    fn catalog_spec(&self) -> Option<ReplicaSpec> {
        let replica = |key: &GroupKey| (place_of(*key) == CATALOG).then_some(key.replica);
        let known = self.recovered.keys().find_map(replica);
        let founds = (self.process_id == ProcessId { node: 0, number: 1 }).then_some(1);
        let replica = ReplicaId(known.or(founds)?);
        Some(ReplicaSpec {
            replica,
            voters: vec![ReplicaId(1)],
            others: BTreeMap::new(),
            may_have_company: false,
            founded: None,
        })
    }

    /// Opens a replica from its stored data.
    pub fn open(
        &mut self,
        setup: &Setup,
        disk: &SimDisk,
        partition: PartitionId,
        replica_spec: &ReplicaSpec,
    ) -> Result<(), StartError> {
        let key = key_of(partition, replica_spec.replica.0);
        let log = self.recovered.remove(&key);
        let origin = setup.backup.as_ref().and_then(|backup| backup.origin.as_ref());
        let founding =
            origin.and_then(|origin| founding_index((origin, partition), replica_spec, log.as_ref()));
        let founding = founding
            .or(replica_spec.founded.filter(|_| is_founding(replica_spec, log.as_ref())).map(|it| it.index));
        if founding.is_some() {
            snapshot::install(disk, &staged_path(partition), &tables_path(partition))?;
        }
        let compacted = founding.unwrap_or_else(|| log.as_ref().map_or(0, |log| Group::compacted(log).index));
        let (disk, path) = (Arc::new(disk.clone()), tables_path(partition));
        let tables = Arc::new(snapshot::open(disk, &path, compacted, tables_options())?);
        let applied = tables.applied()?;
        let applied = replication::LogId { term: applied.term, index: applied.index };
        let config = group_config(setup, key, replica_spec.voters.clone());
        let config = Config { may_have_company: replica_spec.may_have_company, ..config };
        let group = match self.corrupt_replicas.take(key) {
            Some(corrupt) => Group::open_wiped(config, corrupt).map_err(Halt::from)?,
            None => open_group(config, log, (&path, applied), founding)?,
        };
        let machine = match partition {
            CATALOG => Machine::Catalog,
            id => Machine::Partition { id, of: setup.partitions },
        };
        let serving = if partition == CATALOG { Serving::default() } else { self.serving.clone() };
        let tuning = Tuning { serving, cluster_version: self.cluster_version.clone(), ..tuning(setup) };
        let lineage = replica_spec.founded.map_or(Origin::lineage_of(origin), |it| Lineage(it.lineage));
        let parts = Parts { machine, group, tables, lineage, tuning };
        let core = Partition::open(parts)?;
        self.replicas.insert(partition, HostedReplica::new(core, replica_spec));
        Ok(())
    }

    /// The replica of a partition that the log holds and that is not open.
    pub fn held(&self, partition: PartitionId) -> Option<u64> {
        self.recovered.keys().find(|key| place_of(**key) == partition).map(|key| key.replica)
    }

    /// The partition's faulty replica, if any, and its fault.
    pub fn faulty_replica(&self, partition: PartitionId) -> Option<(GroupKey, ReplicaFault)> {
        let open = self.replicas.get(&partition).and_then(|it| Some((it.replica, it.fault?)));
        let (replica, fault) =
            open.or_else(|| Some((*self.closed.get(&partition)?, ReplicaFault::Unopened)))?;
        Some((key_of(partition, replica), fault))
    }

    /// Removes a replica and its stored data.
    pub fn forget(
        &mut self,
        disk: &SimDisk,
        (partition, replica): (PartitionId, u64),
    ) -> Result<(), storage::Error> {
        self.replicas.remove(&partition);
        self.closed.remove(&partition);
        self.recovered.remove(&key_of(partition, replica));
        // As in the server, the file is deleted first, and a crash may come in between.
        snapshot::remove(disk, &tables_path(partition))?;
        self.log.append(&[Record::Destroyed { group: key_of(partition, replica) }])?;
        self.log.sync()
    }

    /// See [`StampClock::correct`].
    pub fn correct_time(&mut self) -> bool {
        self.clock.correct()
    }

    /// The timestamp for new entries.
    pub fn stamp(&mut self) -> engine::time::Timestamp {
        self.clock.now()
    }
}

/// Converts a node index to its cluster id.
pub fn node_id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

/// A replica's key in the WAL.
pub(crate) fn key_of(partition: PartitionId, replica: u64) -> GroupKey {
    let place = if partition == CATALOG { 0 } else { u64::from(HUB.0) << 32 | u64::from(partition.0) };
    GroupKey { partition: place, lineage: LINEAGE.0, replica }
}

/// The partition of a WAL key.
pub(crate) fn place_of(key: GroupKey) -> PartitionId {
    if key.partition == 0 {
        CATALOG
    } else {
        PartitionId(u32::try_from(key.partition & 0xffff_ffff).unwrap_or(0))
    }
}

fn group_config(setup: &Setup, key: GroupKey, voters: Vec<ReplicaId>) -> Config {
    let mut config = Config::new(key, voters);
    config.seed = setup.seed ^ key.partition;
    // Short, so that groups enter idle mode between faults.
    config.idle_mode_ticks = 4;
    config.limits = setup.limits();
    config
}

/// Small segments, with a large first ordinal as on a server.
pub fn log_options() -> Options {
    Options { first_ordinal: 0x1234_5678_9abc, ..Options::small() }
}

/// The file with a partition's rows.
pub(crate) fn tables_path(partition: PartitionId) -> PathBuf {
    PathBuf::from(format!("/data/partition-{}.redb", partition.0))
}

/// Where a restore builds that file.
pub(crate) fn staged_path(partition: PartitionId) -> PathBuf {
    PathBuf::from(format!("/data/staging/partition-{}.redb", partition.0))
}

pub(crate) fn tables_options() -> storage::tables::Options {
    storage::tables::Options { cache_bytes: 64 << 10, free_bytes_min: 16 << 10, ..Default::default() }
}

/// Tiny limits, so that eviction and checkpoints overlap with other work. Some seeds rarely checkpoint, so that
/// everything is replayed from the log.
fn tuning(setup: &Setup) -> Tuning {
    let is_slow = unstored::has_slow_checkpoints(setup.seed);
    let (waiting, delay_max) = (Budget::new(16 << 10), Duration::from_millis(50));
    let tight =
        Backpressure { leaders_at: 1, background_at: 1, followers_at: 2, waiting, timeout: delay_max };
    let (checkpoint_bytes, age_ms) = match setup.seed % 4 {
        _ if is_slow => (unstored::AHEAD_BYTES_MAX, 50),
        0 => (4 << 10, 50),
        1 | 2 => (16 << 10, 150),
        _ => (1 << 20, 20_000),
    };
    Tuning {
        working_set: Budget::new(4 << 10),
        changes: Budget::new(checkpoint_bytes),
        unarchived: Budget::new(setup.backup.as_ref().map_or(0, |backup| backup.unarchived_bytes)),
        backpressure: if is_slow { tight } else { Backpressure::default() },
        checkpoint_age: Duration::from_millis(age_ms),
        termination_wait: Duration::from_millis(300),
        resend_after: Duration::from_millis(200),
        messages_max: 3,
        portion_rows: if setup.seed % 5 == 1 { 3 } else { Tuning::default().portion_rows },
        activities: setup.activities(),
        provided_max: 64,
        apart: payloads::apart(setup.seed),
        compared_every: 8,
        is_checked: true,
        ..Tuning::default()
    }
}
