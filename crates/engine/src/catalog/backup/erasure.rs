//! The state machine of an erasure. Needs cluster version 7. Field numbers are never reused.
//!
//! The row keeps the hashed ids until the last node has cleaned its files, because a recovery may continue from that
//! node's replicas. Then it becomes a receipt.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::catalog::rows;
use crate::catalog::{AdminOp, AuditText, Refusal, Reply, State};
use crate::partition::erasure::ErasedIds;
use crate::rows::{Key, KeyBuilder, Loaded, Range, Row, Transaction, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// Receipts that are kept, and erasures that may be unfinished.
pub const ERASURES_MAX: usize = 100;

/// Stands for the hub's standby among the nodes of an erasure. Node ids start at 1.
pub const ERASURE_STANDBY: u64 = 0;
/// How long after its date retention still looks for an erasure's objects in a location that the hub has left.
const DATE_GRACE: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The stages of an [`Erasure`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum ErasureStage {
    /// The partitions remove the rows.
    Removing = 0,
    /// The backup gets snapshots without them.
    BackingUp = 1,
    /// The nodes rewrite their files.
    Cleaning = 2,
    /// Every node has done so, or was removed.
    Done = 3,
}

/// An erasure, or its receipt.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Erasure {
    /// Random, so that it also names the record in a store that clusters share.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The hub, and until the end the ids.
    #[prost(message, required, tag = "2")]
    pub ids: ErasedIds,
    /// The instances that existed, with their sub-orchestrations.
    #[prost(uint32, tag = "3")]
    pub instances: u32,
    /// The entities that existed.
    #[prost(uint32, tag = "4")]
    pub entities: u32,
    /// The ids that the hub did not have.
    #[prost(uint32, tag = "5")]
    pub absent: u32,
    /// The caller.
    #[prost(string, tag = "6")]
    pub by: String,
    /// Set by the catalog.
    #[prost(message, required, tag = "7")]
    pub began: StoredTimestamp,
    /// Set by the catalog.
    #[prost(enumeration = "ErasureStage", tag = "8")]
    pub stage: i32,
    /// The log time by which every partition had removed the rows.
    #[prost(message, optional, tag = "9")]
    pub removed: Option<StoredTimestamp>,
    /// See [`BackedUp::until`].
    #[prost(message, optional, tag = "10")]
    pub backup_until: Option<StoredTimestamp>,
    /// The nodes that have yet to clean their files, and [`ERASURE_STANDBY`] until that has applied the removal.
    #[prost(uint64, repeated, tag = "11")]
    pub nodes: Vec<u64>,
    /// Why the last attempt at a step has failed, or empty.
    #[prost(string, tag = "12")]
    pub blocked: String,
    /// See [`BackedUp::url`].
    #[prost(string, tag = "13")]
    pub backup_url: String,
}

impl Row for Erasure {}

impl Erasure {
    /// Whether a step remains.
    pub fn is_running(&self) -> bool {
        self.stage() != ErasureStage::Done
    }

    /// Whether retention may still have to delete objects in [`Self::backup_url`] for it.
    pub fn needs_retention(&self, now: Timestamp) -> bool {
        self.backup_until.is_some_and(|until| now < Timestamp::from(until).plus(DATE_GRACE))
    }
}

/// Starts or advances an erasure. Every step is safe to repeat.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangeErasure {
    /// See [`Erasure::id`].
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Absent if a later version wrote the entry.
    #[prost(oneof = "ErasureStep", tags = "2, 3, 4, 5, 6")]
    pub step: Option<ErasureStep>,
}

/// What has happened to an erasure.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum ErasureStep {
    /// An operator has asked for it.
    #[prost(message, tag = "2")]
    Begin(Erasure),
    /// See [`Erasure::removed`].
    #[prost(message, tag = "3")]
    Removed(StoredTimestamp),
    /// The backup no longer needs the erased entries.
    #[prost(message, tag = "4")]
    BackedUp(BackedUp),
    /// This node has cleaned its files, or has left the cluster.
    #[prost(uint64, tag = "5")]
    Cleaned(u64),
    /// See [`Erasure::blocked`].
    #[prost(string, tag = "6")]
    Blocked(String),
}

/// The outcome of [`ErasureStage::BackingUp`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BackedUp {
    /// When retention will have deleted the last object with the data. `None` without a backup.
    #[prost(message, optional, tag = "1")]
    pub until: Option<StoredTimestamp>,
    /// The cluster's nodes. One that joins later gets none of the data.
    #[prost(uint64, repeated, tag = "2")]
    pub nodes: Vec<u64>,
    /// The location of those objects. The hub may leave it before their date.
    #[prost(string, tag = "3")]
    pub url: String,
}

impl ChangeErasure {
    /// The audit event of its start, which holds neither ids nor a filter. The words never change.
    pub(in crate::catalog) fn audit_text(&self) -> Option<AuditText> {
        let Some(ErasureStep::Begin(Erasure { ids, instances, entities, absent, .. })) = &self.step else {
            return None;
        };
        let set = ids.fingerprint();
        let detail =
            format!("{instances} instances, {entities} entities and {absent} absent ids of set {set}");
        Some((AdminOp::Erase, ids.hub.clone(), detail))
    }
}

fn key(id: u64) -> Key {
    KeyBuilder::table(rows::ERASURE).number(id).key()
}

/// Oldest first.
pub(super) fn jobs(tx: &Transaction<'_>) -> Loaded<Vec<Erasure>> {
    let page = tx.range(&Range::all(KeyBuilder::table(rows::ERASURE), usize::MAX))?;
    let mut jobs: Vec<Erasure> = page.iter().map(|(_, bytes)| decode(bytes)).collect();
    jobs.sort_by_key(|it| Timestamp::from(it.began));
    Ok(jobs)
}

impl State<'_> {
    pub(in crate::catalog) fn change_erasure(&mut self, command: &ChangeErasure) -> Loaded<Reply> {
        let (mut job, step) = match (self.tx.get::<Erasure>(&key(command.id))?, &command.step) {
            (None, Some(ErasureStep::Begin(job))) => return self.begin_erasure(command.id, job),
            (Some(job), Some(step)) => (job, step),
            (None, _) | (_, None) => return Ok(Reply::Refused(Refusal::NotFound)),
        };
        job.blocked.clear();
        match (step, job.stage()) {
            (ErasureStep::Removed(at), ErasureStage::Removing) => {
                job.removed = Some(*at);
                job.set_stage(ErasureStage::BackingUp);
            }
            (ErasureStep::BackedUp(BackedUp { until, nodes, url }), ErasureStage::BackingUp) => {
                (job.backup_until, job.nodes, job.backup_url) = (*until, nodes.clone(), url.clone());
                job.set_stage(ErasureStage::Cleaning);
            }
            (ErasureStep::Cleaned(node), ErasureStage::Cleaning) => job.nodes.retain(|it| it != node),
            (ErasureStep::Blocked(why), _) if job.is_running() => job.blocked.clone_from(why),
            _ => return Ok(Reply::Noted),
        }
        if job.stage() == ErasureStage::Cleaning && job.nodes.is_empty() {
            job.ids = ErasedIds::new(&job.ids.hub, []);
            job.set_stage(ErasureStage::Done);
            let settings = self.meta.cluster_settings.get_or_insert_default();
            settings.erasures = settings.erasures.saturating_sub(1);
        }
        self.tx.put(key(job.id), &job).map(|()| Reply::Noted)
    }

    fn begin_erasure(&mut self, id: u64, job: &Erasure) -> Loaded<Reply> {
        let (running, receipts): (Vec<_>, Vec<_>) =
            jobs(&self.tx)?.into_iter().partition(Erasure::is_running);
        if running.len() >= ERASURES_MAX {
            return Ok(Reply::Refused(Refusal::Invalid));
        }
        // Retention finds a location by its newest receipt.
        let mut locations = BTreeSet::new();
        for (newer, old) in receipts.iter().rev().enumerate() {
            let is_needed = locations.insert((&old.ids.hub, &old.backup_url)) && old.needs_retention(self.at);
            if newer + 1 >= ERASURES_MAX && !is_needed {
                self.tx.remove(key(old.id))?;
            }
        }
        self.meta.cluster_settings.get_or_insert_default().erasures += 1;
        let (Erasure { ids, instances, entities, absent, by, .. }, began) = (job.clone(), self.at.into());
        let job = Erasure { id, ids, instances, entities, absent, by, began, ..Erasure::default() };
        self.tx.put(key(id), &job).map(|()| Reply::Noted)
    }
}
