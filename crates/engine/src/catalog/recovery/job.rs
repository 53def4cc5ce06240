//! The stored form of a recovery. Field numbers are never reused.

use crate::id::{Lineage, LogId, NodeId};
use crate::partition::maintenance::{BackupConfig, ChannelRepair, Cursors};
use crate::recovery::{Decision, Evidence, Loss, Position, Refusal, Source, Survivors, Verdict, frozen_by};
use crate::rows::Row;
use crate::time::StoredTimestamp;

/// The stages of a recovery, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum RecoveryStage {
    /// Every surviving node seals its replicas and reports what they hold.
    Sealing = 0,
    /// The sealed replicas hold less than the approved plan said. Only a new plan continues.
    AwaitingApproval = 1,
    /// The catalog leader waits until no node can serve the old lineages.
    Fencing = 2,
    /// Founders build the new tables, and every partition of the hub reports its message cursors.
    Staging = 3,
    /// Founders repair the message channels and start the new lineage in their tables.
    Adopting = 4,
    /// The partitions run frozen until someone keeps their data or restores the hub.
    AwaitingDecision = 5,
    /// The partitions run frozen until they have `replicas_min` voters.
    Replicating = 6,
    /// The hub's backup moves to a new archive, and the partitions are thawed.
    Thawing = 7,
    /// The partitions accept writes. Final.
    Done = 8,
    /// A later recovery took over, or the hub was replaced or removed. Final.
    Superseded = 9,
}

/// What started a recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Trigger {
    /// `partition recover`.
    Operator = 0,
    /// `cluster recover`. All survivors were stopped, and all other nodes are attested dead.
    Offline = 1,
    /// The hub's `quorum_loss_wait` expired.
    Automatic = 2,
}

/// The response to possible or certain data loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Resolution {
    /// Replace the hub from its backup. The partitions stay frozen, and `Keep` may still follow.
    Restore = 0,
    /// Continue with the recovered data.
    Keep = 1,
}

/// A recorded [`Resolution`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "fields of a stored row")]
pub struct DataLossDecision {
    /// What was decided.
    #[prost(enumeration = "Resolution", tag = "1")]
    pub resolution: i32,
    /// The operator or handler who decided.
    #[prost(string, tag = "2")]
    pub by: String,
    /// Set by the catalog.
    #[prost(message, required, tag = "3")]
    pub at: StoredTimestamp,
    /// Thaw without waiting for `replicas_min` voters.
    #[prost(bool, tag = "4")]
    pub accept_single_copy: bool,
    /// Made by a handler or a policy. Such a decision never replaces an earlier one.
    #[prost(bool, tag = "120")]
    pub is_automatic: bool,
}

/// The data that a partition continues from.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Selection {
    /// The node that stages the table and becomes the first voter.
    #[prost(uint64, tag = "1")]
    pub founder: u64,
    /// Whether the rows come from the archive and not from the founder's sealed replica.
    #[prost(bool, tag = "2")]
    pub from_archive: bool,
    /// The last index taken from that source.
    #[prost(uint64, tag = "3")]
    pub base_through: u64,
    /// The node whose sealed log supplies the remaining entries.
    #[prost(uint64, optional, tag = "4")]
    pub tail_node: Option<u64>,
    /// The last entry that is kept.
    #[prost(message, required, tag = "5")]
    pub last: Position,
    /// The last kept entry that is known to be committed.
    #[prost(uint64, tag = "6")]
    pub commit: u64,
    /// The highest term that any source has seen.
    #[prost(uint64, tag = "7")]
    pub term: u64,
    /// Whether acknowledged writes are missing.
    #[prost(enumeration = "Loss", tag = "8")]
    pub loss: i32,
    /// The verdict on the replicas' evidence, in words.
    #[prost(string, tag = "9")]
    pub reason: String,
    /// The partition whose message cursors made the loss certain afterwards.
    #[prost(uint32, optional, tag = "10")]
    pub peer_ahead: Option<u32>,
}

impl Selection {
    /// Stores a decision about `replicas`. The `fallback` node is the founder if the archive is chosen.
    pub fn new(decision: &Decision, replicas: &[Evidence], fallback: NodeId) -> Self {
        let node_of = |source| match source {
            Source::Replica { node, .. } => Some(node.0),
            Source::Archive => None,
        };
        let choice = decision.choice;
        let commit = if matches!(decision.verdict, Verdict::CommitMissing { .. }) {
            // The highest commit index belongs to a log that may differ from the kept one.
            let base = replicas.iter().find(|it| it.source() == choice.base);
            base.map_or(choice.base_through, |it| it.commit.max(it.applied.index))
        } else {
            decision.commit
        };
        Self {
            founder: node_of(choice.base).unwrap_or(fallback.0),
            from_archive: choice.base == Source::Archive,
            base_through: choice.base_through,
            tail_node: choice.tail.and_then(node_of),
            last: choice.last.into(),
            commit: commit.min(choice.last.index),
            term: decision.term,
            loss: decision.verdict.loss().into(),
            reason: decision.verdict.to_string(),
            peer_ahead: None,
        }
    }

    /// Starts a volatile partition without rows, after `old` has lost all of them.
    pub fn empty(founder: NodeId, old: Lineage) -> Self {
        Self {
            founder: founder.0,
            // No replica knows the highest term. This bounds it, since each founding adds 2^16.
            term: old.0 << 17,
            loss: Loss::Certain.into(),
            reason: "no replica of the volatile partition survived, so it starts empty".to_owned(),
            ..Self::default()
        }
    }

    /// Whether the partition starts without rows.
    pub fn is_empty(&self) -> bool {
        !self.from_archive && self.last.index == 0
    }

    /// Whether an approval of `approved` does not cover this result.
    pub fn is_worse_than(&self, approved: &Self) -> bool {
        self.loss() > approved.loss() || (self.loss() != Loss::Impossible && self.last < approved.last)
    }
}

/// One partition of a recovery.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PartitionRecovery {
    /// Its number within the hub.
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// The forecast of the approved plan.
    #[prost(message, required, tag = "2")]
    pub approved: Selection,
    /// Reports of the sealed replicas.
    #[prost(message, repeated, tag = "3")]
    pub replicas: Vec<Evidence>,
    /// The result after sealing; until then, the forecast.
    #[prost(message, required, tag = "4")]
    pub selected: Selection,
    /// Log time at [`Selection::commit`], once staged. Every write stamped before it is kept.
    #[prost(message, optional, tag = "5")]
    pub complete_until: Option<StoredTimestamp>,
    /// The message channels that did not match the kept data.
    #[prost(message, repeated, tag = "6")]
    pub repairs: Vec<ChannelRepair>,
    /// State digest of the table that founds the new lineage.
    #[prost(fixed64, optional, tag = "7")]
    pub digest: Option<u64>,
    /// The index from which the archive is not used, because replaying it gave a wrong state.
    #[prost(uint64, optional, tag = "20")]
    pub diverged_from: Option<u64>,
}

impl PartitionRecovery {
    /// A partition as it appears in a plan.
    pub fn planned(partition: u32, approved: Selection) -> Self {
        Self { partition, selected: approved.clone(), approved, ..Self::default() }
    }
}

/// A partition's side of its channels with the partitions under recovery.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CursorReport {
    /// The reporting partition.
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// Unused channels may be omitted.
    #[prost(message, repeated, tag = "2")]
    pub cursors: Vec<Cursors>,
    /// [`PartitionRecovery::complete_until`], if the report describes a staged table.
    #[prost(message, optional, tag = "3")]
    pub complete_until: Option<StoredTimestamp>,
}

/// The recovery of some partitions of one hub. Once it has ended, this is its receipt.
///
/// The proposer sets the fields from `hub` to `accept_single_copy`. The catalog sets the others.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent stored fields")]
pub struct RecoveryJob {
    /// The hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The hub's name when the recovery began.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The new lineage. The catalog raises it above every lineage that it knows in the hub.
    #[prost(uint64, tag = "3")]
    pub lineage: u64,
    /// In ascending order.
    #[prost(message, repeated, tag = "4")]
    pub partitions: Vec<PartitionRecovery>,
    /// Hash of the approved plan.
    #[prost(string, tag = "5")]
    pub plan: String,
    /// The caller who started it.
    #[prost(string, tag = "6")]
    pub by: String,
    /// How it was started.
    #[prost(enumeration = "Trigger", tag = "7")]
    pub trigger: i32,
    /// The nodes that must seal their replicas before data is selected.
    #[prost(uint64, repeated, tag = "8")]
    pub survivors: Vec<u64>,
    /// Names of the unreachable nodes, for the receipt.
    #[prost(string, repeated, tag = "9")]
    pub lost_nodes: Vec<String>,
    /// Every node that may hold a replica and did not report. The fence must stop them.
    #[prost(uint64, repeated, tag = "24")]
    pub lost: Vec<u64>,
    /// Nodes that the operator attests can never run again. They are drained and then removed.
    #[prost(uint64, repeated, tag = "10")]
    pub dead: Vec<u64>,
    /// Thaw without waiting for `replicas_min` voters.
    #[prost(bool, tag = "11")]
    pub accept_single_copy: bool,
    /// Unique in the cluster. The catalog raises it above every earlier id.
    #[prost(uint32, tag = "12")]
    pub id: u32,
    /// The next thing to do, or the outcome.
    #[prost(enumeration = "RecoveryStage", tag = "13")]
    pub stage: i32,
    /// Fencing token. It rises with every new report of a sealed replica, which invalidates updates in flight.
    #[prost(uint64, tag = "14")]
    pub attempt: u64,
    /// The lineage of every partition of the hub before the recovery.
    #[prost(uint64, repeated, tag = "15")]
    pub lineages: Vec<u64>,
    /// The archive that holds the history before the recovery.
    #[prost(message, required, tag = "16")]
    pub backup: BackupConfig,
    /// The nodes that have sealed their replicas.
    #[prost(uint64, repeated, tag = "17")]
    pub sealed: Vec<u64>,
    /// Collected while staging.
    #[prost(message, repeated, tag = "18")]
    pub cursors: Vec<CursorReport>,
    /// The latest decision about data loss.
    #[prost(message, optional, tag = "19")]
    pub decision: Option<DataLossDecision>,
    /// Why the current stage does not advance; empty while it does.
    #[prost(string, tag = "20")]
    pub blocked: String,
    /// Catalog time when it began.
    #[prost(message, required, tag = "21")]
    pub began: StoredTimestamp,
    /// The old lineages acknowledged no write after this time.
    #[prost(message, optional, tag = "22")]
    pub fenced: Option<StoredTimestamp>,
    /// Catalog time of the last update.
    #[prost(message, required, tag = "23")]
    pub updated: StoredTimestamp,
    /// Whether the hub is volatile, so that a partition without survivors starts empty.
    #[prost(bool, tag = "160")]
    pub volatile: bool,
}

impl Row for RecoveryJob {}

impl RecoveryJob {
    /// Whether it has not ended.
    pub fn is_running(&self) -> bool {
        self.stage() < RecoveryStage::Done
    }

    /// Whether it is running and the placements still name the old lineages. They cannot change meanwhile.
    pub fn is_founding(&self) -> bool {
        self.stage() <= RecoveryStage::Adopting
    }

    /// Whether it has committed the placements of the new lineage.
    pub fn has_founded(&self) -> bool {
        self.partitions.iter().all(|it| it.digest.is_some())
    }

    /// Whether `archive` holds only an earlier lineage of the partition, because of this job.
    pub fn has_closed(&self, archive: &str, partition: u32) -> bool {
        self.has_founded() && self.backup.archive == archive && self.partition(partition).is_some()
    }

    /// The worst verdict among its partitions.
    pub fn loss(&self) -> Loss {
        self.partitions.iter().map(|it| it.selected.loss()).max().unwrap_or_default()
    }

    /// `None` for a healthy partition.
    pub fn partition(&self, partition: u32) -> Option<&PartitionRecovery> {
        self.partitions.iter().find(|it| it.partition == partition)
    }

    /// A partition's lineage before the recovery.
    pub fn old_lineage(&self, partition: u32) -> Lineage {
        Lineage(self.lineages.get(partition as usize).copied().unwrap_or(1))
    }

    /// Selects a partition's data from its sealed replicas and the last entry of its `archive`.
    pub fn select(&self, part: &PartitionRecovery, archive: Option<LogId>) -> Result<Selection, Refusal> {
        let (old, founder) = (self.old_lineage(part.partition), NodeId(part.approved.founder));
        match Survivors::new(old, &part.replicas, archive).decide() {
            Err(why) if self.volatile && why.lacks_rows() => Ok(Selection::empty(founder, old)),
            decision => Ok(Selection::new(&decision?, &part.replicas, founder)),
        }
    }

    /// The reason with which its partitions are frozen. [`frozen_by`] parses it.
    pub fn freeze_reason(&self) -> String {
        format!("recovery-{}", self.id)
    }

    /// Whether a freeze reason belongs to a recovery that has ended, also if its receipt is gone from `jobs`.
    pub fn has_released(jobs: &[Self], reason: &str) -> bool {
        let has_ended =
            |id| jobs.iter().find(|job| job.id >= id).is_some_and(|job| job.id > id || !job.is_running());
        frozen_by(reason).is_some_and(has_ended)
    }
}

/// The start of a group's current lineage, if a recovery began it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LineageStart {
    /// The lineage.
    #[prost(uint64, tag = "1")]
    pub lineage: u64,
    /// The index of the founder's staged table. The lineage's log starts compacted there.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}
