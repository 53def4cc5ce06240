//! The stored form of a restore, and the commands that advance it. Field numbers are never reused.

use super::{PendingFence, SetBackup};
use crate::catalog::{AdminOp, AuditText, CreateHub};
use crate::id::Lineage;
use crate::partition::maintenance::AdoptLineage;
use crate::rows::Row;
use crate::time::StoredTimestamp;

/// The stages of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum RestoreStage {
    /// The founder freezes the hub to be replaced, if any, and builds table files from the archive.
    Staging = 0,
    /// The new hub exists, frozen. Final.
    Done = 1,
    /// Staging failed or was cancelled. The founder thaws the hub that was to be replaced.
    Aborting = 2,
    /// Nothing has changed. Final.
    Failed = 3,
}

/// One partition's part of a consistent cut.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CutPoint {
    /// Index of the snapshot to start from.
    #[prost(uint64, tag = "1")]
    pub snapshot: u64,
    /// Index of the last entry to replay.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// The backup from which a hub was restored. A hub that was imported or resized has only a lineage.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub struct Origin {
    /// Lineage of the restored hub; above that of its source.
    #[prost(uint64, tag = "1")]
    pub lineage: u64,
    /// The object store.
    #[prost(string, tag = "2")]
    pub url: String,
    /// The source's archive id.
    #[prost(string, tag = "3")]
    pub archive: String,
    /// By partition. The new Raft log starts compacted at the entry after each point.
    #[prost(message, repeated, tag = "4")]
    pub cut: Vec<CutPoint>,
    /// Whether the first thaw takes the hub over from another cluster.
    #[prost(bool, tag = "5")]
    pub supersedes: bool,
    /// The owner that it follows in the register, if that is not the hub which it replaces. From cluster version 6 on;
    /// before, that is the source. A restore that supersedes no owner follows that hub's deletion.
    #[prost(message, optional, boxed, tag = "6")]
    pub takeover: Option<Box<Takeover>>,
    /// The hub writes nothing to its source and sends no webhooks. From cluster version 6 on.
    #[prost(bool, tag = "7")]
    pub rehearsal: bool,
    /// The hub is a standby that was promoted without its store. From cluster version 6 on.
    #[prost(bool, tag = "8")]
    pub attested: bool,
    /// The source's pending fences, which become this catalog's when the hub is created. From cluster version 6 on.
    #[prost(message, repeated, tag = "9")]
    pub fences: Vec<PendingFence>,
    /// The name that an incoming hub gets when it is complete; otherwise empty. From cluster version 7 on.
    #[prost(string, tag = "10")]
    pub incoming_as: String,
}

/// The owner of a hub when its restore was planned.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of a stored message")]
pub struct Takeover {
    /// The location of the hub's history.
    #[prost(string, tag = "1")]
    pub url: String,
    /// The archive that the owner was writing.
    #[prost(string, tag = "2")]
    pub archive: String,
    /// Its last uploads. A change shows that the owner has run since.
    #[prost(message, required, tag = "3")]
    pub seen: Activity,
    /// Whether the operator restored the owner's whole cluster.
    #[prost(bool, tag = "4")]
    pub of_cluster: bool,
    /// Makes a node of cluster version 6 wait for the owner's silence after a cluster restore. Later ones always wait.
    #[prost(bool, tag = "5")]
    pub has_survived: bool,
}

/// The last uploads to an archive.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Activity {
    /// By partition: an index in its newest segment.
    #[prost(uint64, repeated, tag = "1")]
    pub indexes: Vec<u64>,
    /// The time of the newest head.
    #[prost(message, required, tag = "2")]
    pub at: StoredTimestamp,
}

impl Origin {
    /// The location of the history that the hub continues.
    pub fn taken_url(&self) -> &str {
        self.takeover.as_ref().map_or(&self.url, |it| &it.url)
    }

    /// The archive that the hub follows in that history.
    pub fn taken_archive(&self) -> &str {
        self.takeover.as_ref().map_or(&self.archive, |it| &it.archive)
    }

    /// Whether the hub takes over as part of a cluster restore.
    pub fn is_cluster_restore(&self) -> bool {
        self.supersedes && self.takeover.as_ref().is_none_or(|it| it.of_cluster)
    }

    /// The lineage of a hub with this origin: 1 unless it was restored.
    pub fn lineage_of(origin: Option<&Self>) -> Lineage {
        Lineage(origin.map_or(1, |origin| origin.lineage))
    }
}

/// Download progress, in bytes as stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Transferred {
    /// Read and applied so far.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// Size of all objects of the cut; 0 until it is known.
    #[prost(uint64, tag = "2")]
    pub total: u64,
}

/// A restore of one hub. Once it has ended, this is its receipt.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RestoreJob {
    /// The hub id that the catalog reserved for the new hub. It also identifies the job.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// Definition of the new hub. Its placements are ignored: the founder is the only first voter.
    #[prost(message, required, tag = "2")]
    pub hub: CreateHub,
    /// The cut to restore.
    #[prost(message, required, tag = "3")]
    pub origin: Origin,
    /// The time of the cut.
    #[prost(message, required, tag = "4")]
    pub at: StoredTimestamp,
    /// The restore point as requested, a time or `latest`. An approval is bound to it.
    #[prost(string, tag = "5")]
    pub requested: String,
    /// Id of the hub whose name the new hub takes; 0 if there is none.
    #[prost(uint32, tag = "6")]
    pub replaces: u32,
    /// Backup of the new hub; absent for the cluster default.
    #[prost(message, optional, tag = "7")]
    pub backup: Option<SetBackup>,
    /// The founder: the node that stages the tables.
    #[prost(uint64, tag = "8")]
    pub node: u64,
    /// Fencing token. It rises whenever staging starts over, which invalidates updates still in flight.
    #[prost(uint64, tag = "9")]
    pub attempt: u64,
    /// The next thing to do, or the outcome.
    #[prost(enumeration = "RestoreStage", tag = "10")]
    pub stage: i32,
    /// Progress of the current attempt.
    #[prost(message, required, tag = "11")]
    pub transferred: Transferred,
    /// Why the restore was aborted or, while it is staging, why it is paused.
    #[prost(string, tag = "12")]
    pub error: String,
    /// The caller who started it.
    #[prost(string, tag = "13")]
    pub by: String,
    /// Catalog time when it started.
    #[prost(message, required, tag = "14")]
    pub began: StoredTimestamp,
    /// Catalog time of the last update.
    #[prost(message, required, tag = "15")]
    pub updated: StoredTimestamp,
    /// State digest of each restored partition.
    #[prost(fixed64, repeated, tag = "16")]
    pub digests: Vec<u64>,
    /// Why the last writes of the replaced hub may be missing from its backup; empty if they were uploaded.
    #[prost(string, tag = "21")]
    pub unarchived: String,
}

impl Row for RestoreJob {}

impl RestoreJob {
    /// Whether its founder still has work to do.
    pub fn is_running(&self) -> bool {
        matches!(self.stage(), RestoreStage::Staging | RestoreStage::Aborting)
    }

    /// The reason with which this job freezes the hub that it replaces.
    pub fn freeze_reason(&self) -> String {
        format!("restore-{}", self.id)
    }

    /// The job that a freeze reason names, if it names one.
    pub fn frozen_by(reason: &str) -> Option<u32> {
        reason.strip_prefix("restore-")?.parse().ok()
    }

    /// The name under which the replaced hub stays soft-deleted.
    pub fn replaced_name(&self) -> String {
        format!("{:.44}-replaced-{}", self.hub.name, self.id)
    }

    /// An update that the catalog accepts only during the current attempt.
    pub fn update(&self, step: RestoreStep) -> UpdateRestore {
        UpdateRestore { id: self.id, attempt: self.attempt, step: Some(step) }
    }

    /// Operation, target and detail of the audit event. They are hashed into the audit chain and never change.
    pub fn audit_text(&self) -> AuditText {
        let operation = if self.replaces == 0 { AdminOp::RestoreHub } else { AdminOp::ReplaceHub };
        let detail = format!("{} archive {} at {}", self.origin.url, self.origin.archive, self.requested);
        (operation, self.hub.name.clone(), detail)
    }
}

/// Advances a restore.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UpdateRestore {
    /// [`RestoreJob::id`].
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// Must equal [`RestoreJob::attempt`].
    #[prost(uint64, tag = "2")]
    pub attempt: u64,
    /// Absent if a later version wrote the entry.
    #[prost(oneof = "RestoreStep", tags = "3, 4, 5, 6, 7, 20, 21")]
    pub step: Option<RestoreStep>,
}

/// The transitions of a [`RestoreJob`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum RestoreStep {
    /// Starts a new attempt on this node. A founder must commit this before it touches staged files.
    #[prost(uint64, tag = "3")]
    Assign(u64),
    /// Reports progress.
    #[prost(message, tag = "4")]
    Progress(Transferred),
    /// Creates the hub. The founder holds all its tables durably.
    #[prost(message, tag = "5")]
    Commit(Founding),
    /// Rules out a commit, for this reason.
    #[prost(string, tag = "6")]
    Abort(String),
    /// Ends an aborted job after its freeze was cleared.
    #[prost(message, tag = "7")]
    Close(()),
    /// Reports why staging waits for the store; empty when it continues.
    #[prost(string, tag = "20")]
    Pause(String),
    /// Sets [`RestoreJob::unarchived`].
    #[prost(string, tag = "21")]
    Unarchived(String),
}

/// What the staged tables contain.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Founding {
    /// Their last entry.
    #[prost(message, required, tag = "1")]
    pub adopted: AdoptLineage,
    /// Their state digests, by partition.
    #[prost(fixed64, repeated, tag = "2")]
    pub digests: Vec<u64>,
}

impl UpdateRestore {
    /// The cluster version that introduced the step.
    pub fn since(&self) -> u32 {
        const REPORTS_SINCE: u32 = 6;
        if matches!(self.step, Some(RestoreStep::Pause(_) | RestoreStep::Unarchived(_))) {
            REPORTS_SINCE
        } else {
            super::BACKUP_SINCE
        }
    }

    /// The audit event of a step that decides the outcome. The words never change.
    pub(in crate::catalog) fn audit_text(&self) -> Option<AuditText> {
        let operation = match self.step.as_ref()? {
            RestoreStep::Commit(_) => AdminOp::FinishRestore,
            RestoreStep::Abort(_) => AdminOp::AbortRestore,
            RestoreStep::Assign(_)
            | RestoreStep::Progress(_)
            | RestoreStep::Pause(_)
            | RestoreStep::Unarchived(_)
            | RestoreStep::Close(()) => return None,
        };
        Some((operation, self.id.to_string(), String::new()))
    }
}
