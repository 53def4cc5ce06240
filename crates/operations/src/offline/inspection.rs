//! Reads a stopped data directory. The startup code runs on a copy-on-write disk, so no data changes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use archive::objects::ClusterRecovery;
use archive::stage::StagedTable;
use control::Layout;
use control::replicas::place_of;
use engine::catalog::CATALOG;
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::{HubId, NodeId, PartitionId};
use engine::partition::command::{Command, Entry};
use engine::recovery::{Condition, Evidence, Position};
use engine::serving::Group;
use node::catalog::catalog_cache::{CREDENTIALS_FILE, CacheFile, LAYOUT_FILE};
use node::doctor::OverlayDisk;
use node::node_lease::lineages;
use node::replicas::seal_files::SealFiles;
use node::{salvage_wal, tables_file, take_replaced};
use partition::evidence;
use peers::Refusal;
use peers::identity::files::NodeRecord;
use platform::Disk;
use prost::Message as _;
use replication::CommittedEntry;
use runtime::observe::codes;
use serde::{Deserialize, Serialize};
use storage::tables::{Options, snapshot};
use storage::{GroupKey, GroupLog, Recovered, Wal};

use super::catalog::CatalogCopy;
use super::document::{self, Binary};
use super::files::{DataDir, failed};

/// One survivor's replicas and caches. It contains the catalog's secrets, but no orchestration data.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Report {
    /// The cluster's id.
    pub cluster: String,
    /// The node's id.
    pub node: u64,
    /// The node's name.
    pub name: String,
    /// Whether it can admit new nodes.
    pub has_ca_key: bool,
    /// The fingerprint of its CA; `None` if its certificates are unusable.
    pub(super) ca: Option<String>,
    /// The addresses that it dials at startup.
    pub(super) peers: BTreeMap<u64, String>,
    pub(super) replicas: Vec<Replica>,
    pub(super) layout: Option<Binary<CacheFile>>,
    pub(super) credentials: Option<Binary<CacheFile>>,
    /// Hub, partition and lineage of each fence that it has stored as a seed node.
    pub(super) fences: Vec<(u32, u32, u64)>,
    /// The last plan that was applied on it.
    pub(super) receipt: Option<Binary<ClusterRecovery>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Replica {
    hub: u32,
    partition: u32,
    pub evidence: Binary<Evidence>,
    /// Epoch, site and app of the latest app lease in its rows or log.
    pub lease: Option<(u64, String, String)>,
    /// Empty unless it is a replica of the catalog.
    pub catalog: Binary<CatalogCopy>,
}

/// A replica, for display.
#[derive(Debug, Clone, Serialize)]
pub struct ReplicaSummary {
    /// `catalog`, or `HUB/PARTITION`.
    pub group: String,
    /// The lineage of its log.
    pub lineage: u64,
    /// The term of its last entry.
    pub term: u64,
    /// The index of its last entry.
    pub last_index: u64,
    /// The highest index that it knows to be committed.
    pub commit_index: u64,
    /// `intact`, or what it lacks.
    pub condition: String,
}

impl Replica {
    pub(super) fn group(&self) -> Group {
        (HubId(self.hub), PartitionId(self.partition))
    }

    pub(super) fn key(&self) -> GroupKey {
        let Evidence { lineage, replica, .. } = self.evidence.0;
        GroupKey { partition: u64::from(self.hub) << 32 | u64::from(self.partition), lineage, replica }
    }
}

impl Report {
    /// The text of a report file.
    pub fn encode(&self) -> String {
        document::encode("report", self)
    }

    /// Verifies and parses a report file.
    pub fn decode(bytes: &[u8]) -> Result<Self, Refusal> {
        document::decode("report", bytes)
    }

    /// Its replicas. A hub that the node's cache lacks is shown by its id.
    pub fn replicas(&self) -> Vec<ReplicaSummary> {
        let hubs = self.layout().unwrap_or_default().hubs;
        let summarize = |Replica { hub, partition, evidence: Binary(it), .. }: &Replica| ReplicaSummary {
            group: match hubs.iter().find(|view| view.id.0 == *hub) {
                Some(view) => format!("{}/{partition}", view.name),
                None if *hub == CATALOG.0 => "catalog".to_owned(),
                None => format!("{hub}/{partition}"),
            },
            lineage: it.lineage,
            term: it.last.term,
            last_index: it.last.index,
            commit_index: it.commit.max(it.applied.index),
            condition: match it.condition() {
                Condition::Intact if it.is_witness() => "witness".to_owned(),
                Condition::Intact => "intact".to_owned(),
                Condition::Recovering => "may lack its last entries".to_owned(),
                Condition::Unusable | Condition::RowsDamaged | Condition::LogDamaged => it.damage.clone(),
            },
        };
        self.replicas.iter().map(summarize).collect()
    }

    pub(super) fn layout(&self) -> Option<Layout> {
        self.layout.clone()?.0.layout()
    }

    /// Changes if the node hears from a catalog leader, or from a leader of one of the `recovered` groups. A restart
    /// without a quorum leaves it unchanged.
    pub(super) fn fingerprint(&self, recovered: &BTreeSet<(u32, u32)>) -> String {
        let ends = self.replicas.iter().map(|it| {
            let Position { term, index } = it.evidence.0.last;
            (it.key().to_string(), recovered.contains(&(it.hub, it.partition)).then_some((term, index)))
        });
        let caches = [&self.layout, &self.credentials].map(|cache| cache.as_ref().map(|it| &it.0.hash));
        document::hash(&serde_json::json!([Vec::from_iter(ends), caches, self.ca]))
    }
}

/// Inspects a stopped node. `progress` receives the number of replicas read so far, and their total.
pub fn inspect(
    disk: &Arc<dyn Disk>,
    path: &Path,
    progress: &dyn Fn(usize, usize),
) -> Result<Report, Refusal> {
    let dir = DataDir { disk, path };
    let _lock = dir.lock()?;
    inspect_locked(dir, progress)
}

pub(super) fn member(dir: DataDir<'_>) -> Result<NodeRecord, Refusal> {
    let text = "not the data directory of a cluster node: cluster/identity.json is missing";
    dir.identity().read()?.ok_or_else(|| Refusal::new(&codes::NODES_UNACCOUNTED, text))
}

/// Opens the WAL and salvages it, as the start of a cluster node does.
pub(super) fn open_wal(
    dir: DataDir<'_>,
    options: storage::log::Options,
) -> Result<(Wal, Recovered), Refusal> {
    let log = dir.path.join("log");
    storage::log::check_cluster_version(&**dir.disk, &log, CLUSTER_VERSION)?;
    let (mut wal, mut found) = Wal::open(Arc::clone(dir.disk), &log, options)?;
    salvage_wal(&mut wal, &mut found, true).map_err(|error| Refusal::new(error.code(), error.to_string()))?;
    Ok((wal, found))
}

pub(super) fn inspect_locked(dir: DataDir<'_>, progress: &dyn Fn(usize, usize)) -> Result<Report, Refusal> {
    let (files, node) = (dir.identity(), member(dir)?);
    files.check_data(&node)?;
    if files.is_expelled()? {
        let text = format!("node {:?} was removed from its cluster, which continued without it", node.name);
        return Err(Refusal::new(&codes::PEER_REMOVED, text));
    }
    let overlay = || -> Arc<dyn Disk> { Arc::new(OverlayDisk::new(Arc::clone(dir.disk))) };
    let (_, mut found) = open_wal(DataDir { disk: &overlay(), ..dir }, storage::log::Options::default())?;
    take_replaced(&mut found);
    let damaged = found.quarantined.iter().map(|(key, damage)| (*key, Err(damage.to_string())));
    let mut replicas = Vec::new();
    for (key, log) in found.groups.iter().map(|(key, log)| (*key, Ok(log))).chain(damaged) {
        replicas.push(read_replica(DataDir { disk: &overlay(), ..dir }, node.node, key, log)?);
        progress(replicas.len(), found.groups.len() + found.quarantined.len());
    }
    let fences = lineages::read(&**dir.disk, dir.path).map_err(failed("read", &lineages::path(dir.path)))?;
    let cache = |name| Ok::<_, Refusal>(dir.read(name)?.and_then(|it| CacheFile::verified(&it)).map(Binary));
    Ok(Report {
        cluster: node.cluster.to_string(),
        node: node.node.0,
        has_ca_key: unless_damaged(files.authority(&node))?.flatten().is_some(),
        ca: unless_damaged(files.identity(&node))?.map(|it| hex::encode(it.fingerprint().0)),
        peers: node.nodes.into_iter().map(|(id, address)| (id.0, address)).collect(),
        name: node.name,
        replicas,
        receipt: dir.receipt()?.map(Binary),
        layout: cache(LAYOUT_FILE)?,
        credentials: cache(CREDENTIALS_FILE)?,
        fences: fences.lineages.iter().map(|((hub, partition), it)| (hub.0, partition.0, it.0)).collect(),
    })
}

/// A new CA repairs damaged certificates, but a file that is merely unreadable must not cause one.
fn unless_damaged<T>(read: Result<T, Refusal>) -> Result<Option<T>, Refusal> {
    match read {
        Err(refusal) if refusal.code == &codes::IDENTITY_UNUSABLE => Ok(None),
        read => read.map(Some),
    }
}

fn read_replica(
    dir: DataDir<'_>,
    node: NodeId,
    key: GroupKey,
    log: Result<&GroupLog, String>,
) -> Result<Replica, Refusal> {
    let ((hub, partition), path) = (place_of(key), dir.path.join("tables").join(tables_file(key)));
    let compacted = log.as_ref().map_or(0, |log| replication::Group::compacted(log).index);
    let table =
        snapshot::open(Arc::clone(dir.disk), &path, compacted, Options::default()).and_then(|tables| {
            let rows = if hub == CATALOG { tables.scan(&[], &[u8::MAX], usize::MAX)? } else { Vec::new() };
            Ok((tables.applied()?, rows))
        });
    let ((applied, rows), table_damage) = match table {
        Ok(table) => (table, None),
        Err(error) if error.is_damage() => (Default::default(), Some(error.to_string())),
        Err(error) => return Err(error.into()),
    };
    let log = log.and_then(|log| {
        let entries = replication::stored::entries(key, log).map_err(|error| error.to_string())?;
        Ok((evidence::of_log(node, key, log, &applied).map_err(|error| error.to_string())?, entries))
    });
    let has_log = log.is_ok();
    let (mut evidence, entries) = log.unwrap_or_else(|damage| {
        let (applied, condition) =
            (Position { term: applied.term, index: applied.index }, Condition::LogDamaged.into());
        let GroupKey { replica, lineage, .. } = key;
        (
            Evidence { node: node.0, replica, lineage, applied, condition, damage, ..Evidence::default() },
            Vec::new(),
        )
    });
    if let Some(damage) = table_damage {
        evidence.set_condition(if has_log { Condition::RowsDamaged } else { Condition::Unusable });
        evidence.damage = damage;
    }
    let seal =
        SealFiles { disk: Arc::clone(dir.disk), table: path.clone(), directory: dir.path.join("quarantine") };
    evidence.sealed |= seal.is_sealed().map_err(failed("read", &seal.directory))?;
    let (lease, catalog) = match hub == CATALOG {
        true => (None, CatalogCopy::new(rows, entries)),
        false => (latest_lease(dir.disk, &path, &entries), CatalogCopy::default()),
    };
    Ok(Replica {
        hub: hub.0,
        partition: partition.0,
        evidence: Binary(evidence),
        lease,
        catalog: Binary(catalog),
    })
}

fn latest_lease(
    disk: &Arc<dyn Disk>,
    table: &Path,
    entries: &[CommittedEntry],
) -> Option<(u64, String, String)> {
    let stored =
        StagedTable::open(disk, table).and_then(|mut table| table.view(engine::partition::view::meta));
    let logged = entries.iter().filter_map(|entry| {
        let Command::RaiseEpoch(raise) = Entry::decode(entry.data.clone()).ok()?.command? else {
            return None;
        };
        Some((raise.lease, raise.owner, raise.app))
    });
    logged.chain(stored.ok().map(|meta| (meta.epoch.lease.0, meta.owner, meta.app))).max()
}
