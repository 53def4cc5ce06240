//! Installs a plan in one survivor's data directory.
//!
//! 1. Copy everything that will change to the quarantine. Until step 2, the node can start as it was.
//! 2. Store the plan as [`UNFINISHED_PLAN`]. From here on the node cannot start, and the quarantine is never written.
//! 3. Replace the replicas and the `cluster/` files. Each change follows from the plan alone, so it can be repeated.
//! 4. Write the receipt, then remove the plan. With the receipt, step 3 never runs again.

use std::path::Path;
use std::sync::Arc;

use control::Layout;
use control::replicas::place_of;
use engine::catalog::CATALOG;
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::{NodeId, PartitionId};
use engine::recovery::Position;
use node::catalog::catalog_cache::{CREDENTIALS_FILE, LAYOUT_FILE};
use node::{Platform, tables_file};
use partition::log_writer;
use peers::Refusal;
use peers::identity::ca_rotation::{self, Key};
use peers::identity::files::{NodeRecord, UNFINISHED_PLAN};
use platform::Disk;
use prost::Message as _;
use runtime::observe::codes;
use storage::tables::{Options, snapshot};
use storage::{Applied, Batch, Durability, GroupKey, Record, Recovered, Tables, Wal};

use super::Plan;
use super::files::{DataDir, RECEIPT};
use super::inspection::{Replica, inspect_locked, member, open_wal};

/// How far a plan has been applied in a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The directory is as it was inspected, and holds these replicas.
    NotStarted(Vec<GroupKey>),
    /// An earlier attempt was interrupted.
    Interrupted,
    /// The plan is applied, and the node may have run since.
    Done,
}

/// Checks that the plan can be applied here, and returns the node's name. Changes nothing.
pub fn check(disk: &Arc<dyn Disk>, path: &Path, plan: &Plan) -> Result<(String, Progress), Refusal> {
    let dir = DataDir { disk, path };
    let (_lock, node) = (dir.lock()?, member(dir)?);
    let progress = progress(dir, &node, plan)?;
    Ok((node.name, progress))
}

fn progress(dir: DataDir<'_>, node: &NodeRecord, plan: &Plan) -> Result<Progress, Refusal> {
    let (NodeRecord { name, cluster, .. }, summary) = (node, &plan.summary);
    let Some(expected) =
        plan.fingerprints.get(&node.node.0).filter(|_| cluster.to_string() == summary.cluster)
    else {
        let (survivors, theirs) = (summary.survivors.join(", "), &summary.cluster);
        let text = format!(
            "this is {name:?} of cluster {cluster}, but the plan is for {survivors} of cluster {theirs}"
        );
        return Err(Refusal::new(&codes::RECOVERY_FILE_INVALID, text));
    };
    let unfinished = dir.read(UNFINISHED_PLAN)?.map(|bytes| Plan::decode(&bytes)).transpose()?;
    if let Some(other) = unfinished.as_ref().filter(|other| other.summary.id != summary.id) {
        let text = format!("another plan, {}, is partly applied", other.summary.id);
        return Err(Refusal::new(&codes::CLUSTER_RECOVERY_UNFINISHED, text));
    }
    if dir.receipt()?.is_some_and(|receipt| receipt.plan == summary.id) {
        return Ok(Progress::Done);
    }
    if unfinished.is_some() {
        return Ok(Progress::Interrupted);
    }
    let report = inspect_locked(dir, &|_, _| {})?;
    if report.fingerprint(&plan.recovered) != *expected {
        let text = format!("the plan is stale: {name:?} has changed since it was inspected");
        return Err(Refusal::new(&codes::CLUSTER_PLAN_STALE, text));
    }
    Ok(Progress::NotStarted(report.replicas.iter().map(Replica::key).collect()))
}

/// Applies or resumes a plan. `announce` receives each step before it starts.
pub fn apply(platform: &Platform, path: &Path, plan: &Plan, announce: &dyn Fn(&str)) -> Result<(), Refusal> {
    let dir = DataDir { disk: &platform.disk, path };
    let (lock, node) = (dir.lock()?, member(dir)?);
    let layout = plan.layout.0.clone().layout();
    let layout =
        layout.ok_or_else(|| Refusal::new(&codes::RECOVERY_FILE_INVALID, "the plan has no layout"))?;
    let installer = Installer { dir, plan, layout, node };
    match progress(dir, &installer.node, plan)? {
        Progress::Done => return dir.remove(UNFINISHED_PLAN),
        Progress::Interrupted => announce("resuming an interrupted attempt"),
        Progress::NotStarted(replicas) => {
            announce("copying the WAL, the old catalog and the cluster files to the quarantine");
            installer.quarantine(&replicas)?;
        }
    }
    // Also when resuming: the interrupted attempt may not have synced it.
    dir.write(UNFINISHED_PLAN, plan.encode().as_bytes())?;
    // The WAL takes the lock itself, and the stored plan keeps servers out in between.
    drop(lock);
    let options = log_writer::options(storage::log::Options::default().segment_bytes, &*platform.entropy);
    let (mut wal, found) = open_wal(dir, options)?;
    storage::log::persist_cluster_version(&**dir.disk, &path.join("log"), CLUSTER_VERSION)?;
    announce("replacing the catalog");
    installer.replace_replicas(&mut wal, &found)?;
    announce("expelling the dead nodes");
    installer.replace_cluster_files()?;
    if let Some(ca) = &plan.new_ca {
        if plan.summary.replaces_ca {
            announce("installing the new CA");
            dir.identity().retire(&DataDir { path: &path.join(plan.quarantine()), ..dir }.identity())?;
        } else {
            announce("installing the CA from the backup");
        }
        let key = if installer.founded().is_some() { Key::Kept } else { Key::Forgotten };
        ca_rotation::take(&dir.identity(), ca, key, platform.clock.wall())?;
    }
    wal.close()?;
    dir.write(RECEIPT, &plan.receipt.0.encode_to_vec())?;
    dir.remove(UNFINISHED_PLAN)
}

struct Installer<'a> {
    dir: DataDir<'a>,
    plan: &'a Plan,
    /// Of the new catalog.
    layout: Layout,
    node: NodeRecord,
}

impl Installer<'_> {
    /// The new catalog replica, if this node is the founder.
    fn founded(&self) -> Option<GroupKey> {
        let seeds = &self.layout.placement(CATALOG, PartitionId(0))?.replicas;
        let replica = seeds.iter().find(|it| it.node == self.node.node)?.replica;
        Some(GroupKey { partition: 0, lineage: self.plan.receipt.0.lineage, replica })
    }

    /// Old catalog replicas, and replicas of unknown hubs, which the running node would delete.
    fn is_retired(&self, key: GroupKey) -> bool {
        self.layout.hubs.iter().all(|hub| hub.id != place_of(key).0) && Some(key) != self.founded()
    }

    fn quarantine(&self, replicas: &[GroupKey]) -> Result<(), Refusal> {
        let target = self.dir.path.join(self.plan.quarantine());
        let tables =
            Vec::from_iter(replicas.iter().filter(|key| self.is_retired(**key)).map(|key| tables_file(*key)));
        let is_retired =
            |name: &str| tables.iter().any(|it| Path::new(it).file_stem() == Path::new(name).file_stem());
        self.dir.copy("tables", &target, is_retired)?;
        self.dir.copy("log", &target, |name| name != "lock")?;
        self.dir.copy("cluster", &target, |name| !name.ends_with(".new"))
    }

    /// Tables change first: once the WAL has forgotten a replica, a repeat would not find its table.
    fn replace_replicas(&self, wal: &mut Wal, found: &Recovered) -> Result<(), Refusal> {
        let (disk, table) = (self.dir.disk, |key| self.dir.path.join("tables").join(tables_file(key)));
        let mut records = Vec::new();
        for group in
            found.groups.keys().chain(found.quarantined.keys()).copied().filter(|it| self.is_retired(*it))
        {
            snapshot::remove(&**disk, &table(group))?;
            records.push(Record::Destroyed { group });
        }
        if let Some(group) = self.founded().filter(|key| !found.groups.contains_key(key)) {
            let Position { term, index } = self.plan.position.0;
            let writes = self.plan.catalog.0.rows().map(|(key, value)| (key, Some(value))).collect();
            let batch = Batch { writes, applied: Applied { term, index, ..Applied::default() } };
            snapshot::remove(&**disk, &table(group))?;
            Tables::open(Arc::clone(disk), &table(group), Options::default())?
                .store(batch, Durability::Checkpoint)?;
            records.extend(replication::stored::founding_records(group, replication::LogId { term, index }));
        }
        if !records.is_empty() {
            wal.append(&records)?;
        }
        Ok(wal.sync()?)
    }

    fn replace_cluster_files(&self) -> Result<(), Refusal> {
        let Self { dir, plan, layout, node } = self;
        dir.write(LAYOUT_FILE, &plan.layout.0.encode_to_vec())?;
        dir.write(CREDENTIALS_FILE, &plan.credentials.0.encode_to_vec())?;
        dir.identity().remember(&NodeRecord {
            nodes: layout.nodes.iter().map(|it| (it.id, it.address.clone())).collect(),
            gone: (1..=layout.cluster_settings.last_node)
                .map(NodeId)
                .filter(|id| layout.node(*id).is_none())
                .collect(),
            ..node.clone()
        })
    }
}
