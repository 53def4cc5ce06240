//! The stored form of a rolling upgrade. Two releases read it at once, so numbers are never reused.

use crate::rows::Row;
use crate::time::StoredTimestamp;

/// A rolling upgrade of a hosted service or of Outlast itself.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Upgrade {
    /// Counted from 1.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// Rises with every update, so that a decision based on an older state is refused.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// Empty for an upgrade of Outlast.
    #[prost(string, tag = "3")]
    pub service: String,
    /// The path of the new Outlast binary on each node. Empty if an external manager restarts the nodes.
    #[prost(string, tag = "4")]
    pub binary: String,
    /// The service's new version number, or the binary's SHA-256 hash. Empty accepts any other binary.
    #[prost(string, tag = "5")]
    pub target: String,
    /// The service's previous version number, or the cluster version at the start.
    #[prost(uint32, tag = "6")]
    pub previous: u32,
    /// Fixed for the whole upgrade.
    #[prost(message, required, tag = "7")]
    pub policy: Policy,
    /// Problems that predate the upgrade.
    #[prost(message, required, tag = "8")]
    pub baseline: Baseline,
    /// The part that changes.
    #[prost(message, required, tag = "9")]
    pub progress: Progress,
    /// The caller that started it.
    #[prost(string, tag = "10")]
    pub by: String,
    /// Log time of the start.
    #[prost(message, required, tag = "11")]
    pub began: StoredTimestamp,
    /// If a plan began several upgrades, the id of its first; otherwise 0. They run in order.
    #[prost(uint32, tag = "12")]
    pub group: u32,
}

impl Row for Upgrade {}

/// Decides when an upgrade advances and when it fails.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct Policy {
    /// How long health must stay good after each batch.
    #[prost(uint64, tag = "1")]
    pub observe_ms: u64,
    /// The deadline of each stage, not counting `observe_ms`.
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
    /// How long health may stay bad.
    #[prost(uint64, tag = "3")]
    pub unhealthy_ms: u64,
    /// Failed orchestration instances tolerated beyond the baseline.
    #[prost(uint32, tag = "4")]
    pub max_failed: u32,
    /// Stuck orchestration instances tolerated beyond the baseline.
    #[prost(uint32, tag = "5")]
    pub max_stuck: u32,
    /// Restarts tolerated for each upgraded service instance.
    #[prost(uint32, tag = "6")]
    pub max_restarts: u32,
    /// The percentage of nodes, of hubs and of each hub's partitions that may be in error.
    #[prost(uint32, tag = "7")]
    pub max_unhealthy_percent: u32,
    /// Health warnings count as errors.
    #[prost(bool, tag = "8")]
    pub warning_is_error: bool,
    /// A failure pauses the upgrade instead of rolling it back.
    #[prost(bool, tag = "9")]
    pub pause_on_failure: bool,
    /// Exempts groups of fewer than three voters, and services with one instance, from the availability check.
    #[prost(bool, tag = "10")]
    pub allow_downtime: bool,
}

/// The state of the workload before the upgrade.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Baseline {
    /// Orchestration instances that failed in the preceding hour.
    #[prost(uint64, tag = "1")]
    pub failed_per_hour: u64,
    /// Stuck orchestration instances.
    #[prost(uint64, tag = "2")]
    pub stuck: u64,
    /// Whether workers must keep accepting all work except `unserved`.
    #[prost(bool, tag = "3")]
    pub requires_workers: bool,
    /// Work that no worker accepted.
    #[prost(string, repeated, tag = "4")]
    pub unserved: Vec<String>,
    /// Nodes whose service instance was not ready. A rollback does not wait for them to become ready.
    #[prost(uint64, repeated, tag = "5")]
    pub unready: Vec<u64>,
    /// Absent before [`super::EVIDENCE_SINCE`].
    #[prost(message, optional, boxed, tag = "6")]
    pub workers: Option<Box<WorkerBaseline>>,
}

/// The workers before the upgrade.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WorkerBaseline {
    /// Instances of the service that had a connected worker.
    #[prost(uint32, tag = "1")]
    pub connected: u32,
    /// Its ready instances that had none.
    #[prost(uint32, tag = "2")]
    pub unconnected: u32,
    /// The results of its turns, activities and entity operations, in this order.
    #[prost(message, repeated, tag = "3")]
    pub results: Vec<Tally>,
    /// The orchestrations and entities that its workers accepted. Empty stands for all.
    #[prost(string, repeated, tag = "4")]
    pub names: Vec<String>,
    /// For an upgrade of Outlast, the ids of the hubs that had workers.
    #[prost(uint32, repeated, tag = "5")]
    pub hubs: Vec<u32>,
}

/// Counts one kind of work.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Tally {
    /// Work items that were delivered and not declined.
    #[prost(uint64, tag = "1")]
    pub received: u64,
    /// Results without a failure.
    #[prost(uint64, tag = "2")]
    pub succeeded: u64,
    /// Results with a failure, whether or not the work is retried.
    #[prost(uint64, tag = "3")]
    pub failed: u64,
}

/// The state of the upgrade's state machine.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Progress {
    /// The direction or the outcome.
    #[prost(enumeration = "Phase", tag = "1")]
    pub phase: i32,
    /// The step within the current batch.
    #[prost(enumeration = "Stage", tag = "2")]
    pub stage: i32,
    /// No further process is stopped while this is set.
    #[prost(bool, tag = "3")]
    pub paused: bool,
    /// In upgrade order.
    #[prost(message, repeated, tag = "4")]
    pub members: Vec<Member>,
    /// The nodes that are being replaced or observed. They share an upgrade domain.
    #[prost(uint64, repeated, tag = "5")]
    pub batch: Vec<u64>,
    /// When the stage began or was resumed.
    #[prost(message, required, tag = "6")]
    pub since: StoredTimestamp,
    /// When the upgrade was last started, resumed or reversed. Earlier failures no longer count.
    #[prost(message, required, tag = "7")]
    pub attempt: StoredTimestamp,
    /// Why it was rolled back or aborted.
    #[prost(string, tag = "8")]
    pub failure: String,
    /// What it waits for, or why it is paused.
    #[prost(string, tag = "9")]
    pub waiting: String,
    /// Nodes on which a service's new version has returned no result. Empty before [`super::EVIDENCE_SINCE`].
    #[prost(uint64, repeated, tag = "10")]
    pub unjudged: Vec<u64>,
    /// The service's new version must succeed at some work. False before [`super::NEEDS_WORK_SINCE`].
    #[prost(bool, tag = "11")]
    pub needs_work: bool,
    /// It has paused with unknown health, so nobody has been shown a failure. Set only with `needs_work`.
    #[prost(bool, tag = "12")]
    pub lacks_evidence: bool,
}

/// A node whose process is replaced.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Member {
    /// The node's id.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The node's name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its upgrade domain, or its name if it has none.
    #[prost(string, tag = "3")]
    pub domain: String,
    /// The version or hash that a rollback restores.
    #[prost(string, tag = "4")]
    pub previous: String,
    /// Whether it should run the target.
    #[prost(bool, tag = "5")]
    pub upgraded: bool,
}

/// The direction or outcome of an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Phase {
    /// Members move to the target.
    Upgrading = 0,
    /// Members return to their previous version, in reverse order.
    RollingBack = 1,
    /// All nodes run the new Outlast binary, and the cluster version is held.
    AwaitingFinalize = 2,
    /// All members run the target.
    Completed = 3,
    /// All members run their previous version.
    RolledBack = 4,
    /// An operator ended it without waiting for the members.
    Aborted = 5,
}

/// The steps of one batch, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Stage {
    /// Waits for good health, then chooses members that can stop safely.
    Check = 0,
    /// The batch may hand over its work and stop.
    Drain = 1,
    /// Waits until the batch's new processes are ready.
    Replace = 2,
    /// Waits until health has been good for the policy's period. A rollback skips this.
    Observe = 3,
}

impl Upgrade {
    /// Whether it upgrades Outlast itself.
    pub fn is_cluster(&self) -> bool {
        self.service.is_empty()
    }

    /// Whether an external manager restarts the nodes.
    pub fn is_external(&self) -> bool {
        self.is_cluster() && self.binary.is_empty()
    }

    /// Whether it is upgrading or rolling back, even if paused or queued. Only the first such upgrade runs.
    pub fn is_active(&self) -> bool {
        matches!(self.progress.phase(), Phase::Upgrading | Phase::RollingBack)
    }

    /// Whether it keeps the cluster version from rising.
    pub fn holds_version(&self) -> bool {
        self.is_cluster() && (self.is_active() || self.progress.phase() == Phase::AwaitingFinalize)
    }

    /// Whether it keeps `other` from becoming active.
    pub fn blocks(&self, other: &Self) -> bool {
        self.id != other.id
            && (self.group == 0 || self.group != other.group)
            && (self.is_active() || (self.holds_version() && other.is_cluster()))
    }

    /// Whether `version` is the one that the member should run now.
    pub fn is_desired(&self, member: &Member, version: &str) -> bool {
        match (member.upgraded, self.target.is_empty()) {
            (false, _) => version == member.previous,
            (true, false) => version == self.target,
            (true, true) => version != member.previous,
        }
    }

    /// The members of the current batch.
    pub fn batch(&self) -> impl Iterator<Item = &Member> {
        self.progress.members.iter().filter(|member| self.progress.batch.contains(&member.node))
    }
}
