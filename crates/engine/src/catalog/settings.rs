//! Cluster settings: the cluster version, the change lock and two-person approval.
//!
//! The cluster version determines which commands and messages all nodes support. A locked cluster is
//! changed only by plans.
//!
//! ```text
//! cluster version e --(every node reports a later one)-->  that cluster version; it never decreases
//! open      --(a plan locks it)-->                 locked
//! locked    --(a plan unlocks it)-->               open
//! locked    --(emergency override)-->              broken: open until a plan sets the lock
//! ```
//!
//! A new node refuses a command above the cluster's cluster version and an old node skips it. Neither
//! changes any row, so mixed-version replicas agree. A new *field* is different: an old node would
//! execute the command without it. The proposer must therefore check its policy first. To add a
//! command or field, raise `CLUSTER_VERSION` (once per release) and return that number from `Command::policy`.

use std::collections::BTreeSet;

use crate::catalog::rows::{self, CatalogRow, NodeRow, meta_key};
use crate::catalog::{AuditCheckpoint, Refusal, Reply, State};
use crate::rows::{KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};

/// First cluster version with request ids on changes. An older node would execute a retry again.
pub const REQUESTS_SINCE: u32 = 3;
/// First cluster version in which a policy may keep a site that no longer has nodes.
pub const KEEPS_SITES_SINCE: u32 = 4;
/// First cluster version that keeps an undeleted hub off drained sites.
pub const UNDELETE_DRAINED_SINCE: u32 = 4;

/// The cluster version, change lock and approval rule.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct ClusterSettings {
    /// The cluster version that all nodes support. 0, in data that predates cluster versions, means 1.
    #[prost(uint32, tag = "1")]
    pub agreed: u32,
    /// Counts changes to the state that plans manage, from cluster version 2 on.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Whether hubs and nodes are changed only by plans.
    #[prost(enumeration = "Lock", tag = "3")]
    pub lock: i32,
    /// Whether dangerous operations need two-person approval.
    #[prost(bool, tag = "4")]
    pub needs_approval: bool,
    /// The last allocated node id. Set only in query results; 0 from an older node.
    #[prost(uint64, tag = "5")]
    pub last_node: u64,
    /// The end of the audit log. Set only in query results; absent from an older node.
    #[prost(message, optional, tag = "6")]
    pub audit_head: Option<AuditCheckpoint>,
    /// Counts changes of backup configurations and starts of restores. While it is 0, no node runs backup tasks.
    #[prost(uint64, tag = "7")]
    pub backup_generation: u64,
    /// Whether a node has had a backup encryption key. The nodes without one then upload no data.
    #[prost(bool, tag = "8")]
    pub encrypts_backups: bool,
    /// How many audit events it has imported from the cluster that it was restored from.
    #[prost(uint64, tag = "9")]
    pub audit_imported: u64,
    /// The number of unfinished erasures.
    #[prost(uint32, tag = "10")]
    pub erasures: u32,
    /// Counts changes of rolling upgrades. Nodes read them when it moves.
    #[prost(uint64, tag = "150")]
    pub upgrades_version: u64,
    /// Counts changes of recovery jobs. Nodes read the jobs when it moves.
    #[prost(uint64, tag = "100")]
    pub recovery_version: u64,
    /// Counts starts and ends of faults and drills. While it is 0, no node reads their records.
    #[prost(uint64, tag = "190")]
    pub drills_version: u64,
    /// Counts changes of hosted services. While it is 0, no node runs hosting tasks.
    #[prost(uint64, tag = "140")]
    pub services_version: u64,
}

/// Whether hubs and nodes are changed only by plans. Numbers are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Lock {
    /// Direct changes are allowed.
    Open = 0,
    /// Changes require a plan.
    Locked = 1,
    /// An operator overrode the lock in an emergency.
    Broken = 2,
}

impl ClusterSettings {
    /// The cluster version that all nodes support.
    pub fn cluster_version(&self) -> u32 {
        self.agreed.max(1)
    }
}

/// Raises the cluster version once all nodes support it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RaiseClusterVersion {
    /// The new cluster version.
    #[prost(uint32, tag = "1")]
    pub to: u32,
    /// The nodes that confirmed support. One that has joined since may lack it.
    #[prost(uint64, repeated, tag = "2")]
    pub nodes: Vec<u64>,
}

/// Sets the change lock and approval rule. Valid only within a plan.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SetClusterSettings {
    /// Whether hubs and nodes are changed only by plans: not [`Lock::Broken`].
    #[prost(enumeration = "Lock", tag = "1")]
    pub lock: i32,
    /// Whether dangerous operations need two-person approval.
    #[prost(bool, tag = "2")]
    pub needs_approval: bool,
}

/// Lets hubs and nodes be changed directly, in an emergency.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BreakLock {
    /// Why, for the audit log.
    #[prost(string, tag = "1")]
    pub reason: String,
}

impl State<'_> {
    pub(super) fn cluster_settings(&self) -> ClusterSettings {
        self.meta.cluster_settings.unwrap_or_default()
    }

    pub(super) fn has_cluster_version(&self, cluster_version: u32) -> bool {
        self.cluster_settings().cluster_version() >= cluster_version
    }

    pub(super) fn set_cluster_settings(&mut self, command: SetClusterSettings) -> Reply {
        if self.before_plan.is_none() || command.lock() == Lock::Broken {
            return Reply::Refused(Refusal::Locked);
        }
        let cluster_settings = self.meta.cluster_settings.get_or_insert_default();
        cluster_settings.lock = command.lock;
        cluster_settings.needs_approval = command.needs_approval;
        Reply::Noted
    }

    pub(super) fn break_lock(&mut self) -> Reply {
        let cluster_settings = self.meta.cluster_settings.get_or_insert_default();
        if cluster_settings.lock() == Lock::Locked {
            cluster_settings.set_lock(Lock::Broken);
            cluster_settings.version += 1;
        }
        Reply::Noted
    }

    pub(super) fn raise_cluster_version(&mut self, command: &RaiseClusterVersion) -> Loaded<Reply> {
        let requested: BTreeSet<u64> = command.nodes.iter().copied().collect();
        let nodes = self.tx.range(&Range::all(KeyBuilder::table(rows::NODE), usize::MAX))?;
        if nodes.iter().any(|(_, bytes)| !requested.contains(&decode::<NodeRow>(bytes).id)) {
            return Ok(Reply::Refused(Refusal::NodesOlder));
        }
        let cluster_settings = self.meta.cluster_settings.get_or_insert_default();
        cluster_settings.agreed = cluster_settings.cluster_version().max(command.to);
        Ok(Reply::Noted)
    }
}

/// Returns the cluster settings.
pub fn cluster_settings(rows: &WorkingSet) -> Result<ClusterSettings, Needs> {
    let meta: CatalogRow = Transaction::new(rows).get(&meta_key())?.unwrap_or_default();
    let audit_head = Some(AuditCheckpoint::new(meta.audit_events, &meta.audit_hash));
    Ok(ClusterSettings { last_node: meta.nodes, audit_head, ..meta.cluster_settings.unwrap_or_default() })
}
