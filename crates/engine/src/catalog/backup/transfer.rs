//! The state machine of an import or a resize. Needs cluster version 7. Field numbers are never reused.
//!
//! The job fills an *incoming* hub under a temporary name. One entry gives that hub its name and retires the hub that
//! it replaces, so a crash leaves exactly one of them under the name. `Switch` and `Abort` exclude each other: the old
//! hub is thawed only if no switch can follow.

use bytes::Bytes;

use super::register::Predecessors;
use super::{Cause, CutPoint, Origin, Record};
use crate::catalog::replicas::find_hub;
use crate::catalog::rows::{self, HubRow, hub_key};
use crate::catalog::{AdminOp, AuditText, Command, CreateHub, Effect, Refusal, Reply, State, recovery};
use crate::id::HubId;
use crate::rows::{Key, KeyBuilder, Loaded, Range, Row, Transaction, decode};
use crate::time::StoredTimestamp;

/// Receipts of finished transfers that are kept.
const RECEIPTS_MAX: usize = 100;
/// A code and a message, like every error that a job records.
const REPEATED: &str = "OL-6021 another import of this hub has started";

/// The stages of a [`Transfer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum TransferStage {
    /// The incoming hub is being filled.
    Copying = 0,
    /// The hub to be resized is frozen for the last pass.
    Paused = 1,
    /// The incoming hub has its name, and has yet to be started.
    Switched = 2,
    /// It runs, or waits for the operator's thaw. Final.
    Done = 3,
    /// The transfer has failed. The hub that was to be resized has yet to be thawed.
    Aborting = 4,
    /// Nothing has changed. Final.
    Failed = 5,
}

/// An import or a resize. Once it has ended, this is its receipt.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Transfer {
    /// The id of the incoming hub.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// The name that it gets.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Its partitions.
    #[prost(uint32, tag = "3")]
    pub partitions: u32,
    /// Its lineage.
    #[prost(uint64, tag = "4")]
    pub lineage: u64,
    /// The id of the hub that is resized; 0 for an import.
    #[prost(uint32, tag = "5")]
    pub replaces: u32,
    /// The next thing to do, or the outcome.
    #[prost(enumeration = "TransferStage", tag = "6")]
    pub stage: i32,
    /// The last report.
    #[prost(message, required, tag = "7")]
    pub progress: Copied,
    /// Why it was aborted.
    #[prost(string, tag = "8")]
    pub error: String,
    /// The caller who started it.
    #[prost(string, tag = "9")]
    pub by: String,
    /// Catalog time of the last step. A job that stays silent is aborted.
    #[prost(message, required, tag = "10")]
    pub updated: StoredTimestamp,
    /// Catalog time when the pause began.
    #[prost(message, optional, tag = "11")]
    pub paused: Option<StoredTimestamp>,
    /// The reason for which the new hub stays frozen, if any.
    #[prost(string, tag = "12")]
    pub stays_frozen: String,
}

impl Row for Transfer {}

/// How far a transfer has come, in instances.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Copied {
    /// Installed so far. A later pass counts an instance again.
    #[prost(uint64, tag = "1")]
    pub instances: u64,
    /// In the source; 0 if that is unknown.
    #[prost(uint64, tag = "2")]
    pub total: u64,
}

impl Transfer {
    /// Whether it may still switch.
    pub fn is_open(&self) -> bool {
        matches!(self.stage(), TransferStage::Copying | TransferStage::Paused)
    }

    /// Whether it has steps left.
    pub fn is_running(&self) -> bool {
        !matches!(self.stage(), TransferStage::Done | TransferStage::Failed)
    }

    /// The name of the incoming hub before the switch.
    pub fn incoming_name(&self) -> String {
        format!("{:.44}-incoming-{}", self.name, self.id)
    }

    /// The name under which the resized hub stays soft-deleted.
    pub fn replaced_name(&self) -> String {
        format!("{:.44}-replaced-{}", self.name, self.id)
    }

    /// The reason with which a resize freezes the old hub.
    pub fn freeze_reason(&self) -> String {
        format!("resize-{}", self.id)
    }

    /// The job that a freeze reason names, if it names one.
    pub fn frozen_by(reason: &str) -> Option<u32> {
        reason.strip_prefix("resize-")?.parse().ok()
    }

    /// The command that takes a step.
    pub fn step(&self, step: TransferStep) -> Command {
        Command::ChangeTransfer(Box::new(ChangeTransfer { id: self.id, step: Some(step) }))
    }
}

/// Starts or advances a transfer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangeTransfer {
    /// [`Transfer::id`]; ignored by `Begin`.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// Absent if a later version wrote the entry.
    #[prost(oneof = "TransferStep", tags = "2, 3, 4, 5, 6, 7")]
    pub step: Option<TransferStep>,
}

/// The transitions of a [`Transfer`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum TransferStep {
    /// Creates the incoming hub, and replies with it.
    #[prost(message, boxed, tag = "2")]
    Begin(Box<BeginTransfer>),
    /// Reports progress.
    #[prost(message, tag = "3")]
    Progress(Copied),
    /// Precedes the freeze of the hub to be resized.
    #[prost(message, tag = "4")]
    Pause(()),
    /// Gives the complete hub its name.
    #[prost(message, tag = "5")]
    Switch(SwitchHub),
    /// Rules out a switch, for this reason.
    #[prost(string, tag = "6")]
    Abort(String),
    /// Ends the job, once the hub that has the name is no longer frozen by it.
    #[prost(message, tag = "7")]
    Close(()),
}

/// The parameters of a transfer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BeginTransfer {
    /// The incoming hub, with its final name. A resize takes the settings from the old hub at the switch.
    #[prost(message, required, tag = "1")]
    pub hub: CreateHub,
    /// See [`Transfer::lineage`].
    #[prost(uint64, tag = "2")]
    pub lineage: u64,
    /// See [`Transfer::replaces`].
    #[prost(uint32, tag = "3")]
    pub replaces: u32,
    /// See [`Transfer::by`].
    #[prost(string, tag = "4")]
    pub by: String,
}

/// What the incoming hub has received.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SwitchHub {
    /// See [`CreateHub::key_partitions`].
    #[prost(uint32, tag = "1")]
    pub key_partitions: u32,
    /// The last index that was copied from each partition of the old hub.
    #[prost(uint64, repeated, tag = "2")]
    pub cut: Vec<u64>,
    /// See [`Transfer::stays_frozen`].
    #[prost(string, tag = "3")]
    pub stays_frozen: String,
}

impl ChangeTransfer {
    /// The audit event of a step that starts the job or decides its outcome. The words never change.
    pub(in crate::catalog) fn audit_text(&self) -> Option<AuditText> {
        let (operation, on, detail) = match self.step.as_ref()? {
            TransferStep::Begin(it) => {
                let operation = if it.replaces == 0 { AdminOp::ImportHub } else { AdminOp::ResizeHub };
                (operation, it.hub.name.clone(), format!("{} partitions", it.hub.partitions))
            }
            TransferStep::Switch(_) => (AdminOp::FinishTransfer, self.id.to_string(), String::new()),
            TransferStep::Abort(_) => (AdminOp::AbortTransfer, self.id.to_string(), String::new()),
            TransferStep::Progress(_) | TransferStep::Pause(()) | TransferStep::Close(()) => return None,
        };
        Some((operation, on, detail))
    }
}

fn key(id: u32) -> Key {
    KeyBuilder::table(rows::TRANSFER).small(id).key()
}

pub(super) fn jobs(tx: &Transaction<'_>) -> Loaded<Vec<Transfer>> {
    let page = tx.range(&Range::all(KeyBuilder::table(rows::TRANSFER), usize::MAX))?;
    Ok(page.iter().map(|(_, bytes)| decode(bytes)).collect())
}

impl State<'_> {
    pub(in crate::catalog) fn change_transfer(&mut self, command: &ChangeTransfer) -> Loaded<Reply> {
        if let Some(TransferStep::Begin(begin)) = &command.step {
            return self.begin_transfer(begin);
        }
        let (Some(mut job), Some(step)) = (self.tx.get::<Transfer>(&key(command.id))?, &command.step) else {
            return Ok(Reply::Refused(Refusal::NotFound));
        };
        match (step, job.stage()) {
            (TransferStep::Progress(progress), _) if job.is_open() => job.progress = *progress,
            (TransferStep::Pause(()), _) if job.is_open() => {
                job.paused.get_or_insert(self.at.into());
                job.set_stage(TransferStage::Paused);
            }
            (TransferStep::Switch(switch), _) if job.is_open() => {
                if let Some(refusal) = self.switch(&job, switch)? {
                    return Ok(Reply::Refused(refusal));
                }
                job.stays_frozen.clone_from(&switch.stays_frozen);
                job.set_stage(TransferStage::Switched);
            }
            (TransferStep::Abort(why), _) if job.is_open() => {
                job.error.clone_from(why);
                job.set_stage(TransferStage::Aborting);
            }
            (TransferStep::Close(()), TransferStage::Switched) => job.set_stage(TransferStage::Done),
            (TransferStep::Close(()), TransferStage::Aborting) => self.discard(&mut job)?,
            _ => return Ok(Reply::Refused(Refusal::PlanOutdated)),
        }
        job.updated = self.at.into();
        self.tx.put(key(job.id), &job)?;
        Ok(Reply::Noted)
    }

    fn begin_transfer(&mut self, begin: &BeginTransfer) -> Loaded<Reply> {
        let BeginTransfer { hub, lineage, replaces, by } = begin.clone();
        let (id, name, partitions) = (self.meta.hubs + 1, hub.name.clone(), hub.partitions);
        let job = Transfer {
            id,
            name,
            partitions,
            lineage,
            replaces,
            by,
            updated: self.at.into(),
            ..Transfer::default()
        };
        let (jobs, incoming) = (jobs(&self.tx)?, CreateHub { name: job.incoming_name(), ..hub.clone() });
        let running = jobs.iter().find(|it| it.is_running() && it.name == job.name);
        // An import starts over. Its predecessor may have lost its client.
        let is_taken = running
            .is_some_and(|it| it.replaces != 0 || replaces != 0 || it.stage() == TransferStage::Switched);
        let refusal = (is_taken || self.row(&incoming.name)?.is_some()).then_some(Refusal::Exists);
        let refusal = refusal.or(self.check_definition(&hub)?).or(self.replaced(&job)?.err());
        if let Some(refusal) = refusal.or(self.cannot_place(&incoming)?) {
            return Ok(Reply::Refused(refusal));
        }
        if let Some(mut earlier) = running.cloned() {
            earlier.error = REPEATED.to_owned();
            self.discard(&mut earlier)?;
            self.tx.put(key(earlier.id), &earlier)?;
        }
        for old in jobs.iter().rev().filter(|it| !it.is_running()).skip(RECEIPTS_MAX) {
            self.tx.remove(key(old.id))?;
        }
        self.meta.hubs = id;
        let mut row = self.new_hub_row(HubId(id), &incoming)?;
        row.origin = Some(Origin { lineage, incoming_as: job.name.clone(), ..Origin::default() });
        self.store(&row)?;
        self.first_lease(HubId(id), &incoming)?;
        self.tx.put(key(id), &job)?;
        self.effects.push(Effect::Open(row.view()));
        Ok(Reply::Done(row.view()))
    }

    /// The hub that has the job's name, which must be the one that it replaces, and not in use by another job.
    fn replaced(&self, job: &Transfer) -> Loaded<Result<Option<HubRow>, Refusal>> {
        let is_recovering =
            |it: &recovery::RecoveryJob| it.hub == job.id || (it.hub == job.replaces && it.is_running());
        if self.is_linked(&job.name)? {
            return Ok(Err(Refusal::Linked));
        }
        if self.is_restoring(&job.name)? || recovery::jobs(&self.tx)?.iter().any(is_recovering) {
            return Ok(Err(Refusal::PlanOutdated));
        }
        Ok(match self.row(&job.name)? {
            None if job.replaces == 0 => Ok(None),
            None => Err(Refusal::NotFound),
            Some(row) if row.deleted.is_some() => Err(Refusal::Deleted),
            Some(row) if row.number == job.replaces => Ok(Some(row)),
            Some(_) => Err(Refusal::Exists),
        })
    }

    /// Gives the incoming hub its name, or changes nothing and returns a refusal.
    fn switch(&mut self, job: &Transfer, switch: &SwitchHub) -> Loaded<Option<Refusal>> {
        let Some(mut row) = find_hub(&self.tx, HubId(job.id))?.filter(|it| it.deleted.is_none()) else {
            return Ok(Some(Refusal::NotFound));
        };
        let old = match self.replaced(job)? {
            Ok(Some(_)) if self.row(&job.replaced_name())?.is_some() => return Ok(Some(Refusal::Exists)),
            Ok(old) => old,
            Err(refusal) => return Ok(Some(refusal)),
        };
        if let Some(old) = &old
            && let Some(refusal) = self.inherit_lease(&row, old)?
        {
            return Ok(Some(refusal));
        }
        self.tx.remove(hub_key(&row.name))?;
        (row.name, row.key_partitions) = (job.name.clone(), switch.key_partitions);
        row.origin.get_or_insert_default().incoming_as.clear();
        if let Some(old) = old {
            let HubRow { number, partitions, key, placed, origin, key_partitions, .. } = row;
            row = HubRow { number, partitions, key, placed, origin, key_partitions, ..old.clone() };
            self.continue_history(&mut row, &old, &switch.cut)?;
            self.effects.push(Effect::Close(HubId(old.number)));
            self.store(&HubRow { name: job.replaced_name(), deleted: Some(self.at.into()), ..old })?;
        }
        self.inherit_backup(&mut row)?;
        self.store(&row)?;
        self.meta.cluster_settings.get_or_insert_default().version += 1;
        self.effects.push(Effect::Open(row.view()));
        Ok(None)
    }

    /// Starts a new archive in the old hub's register, because no cut can span two sets of partitions.
    fn continue_history(&mut self, row: &mut HubRow, old: &HubRow, cut: &[u64]) -> Loaded<()> {
        let (own, mut parent) = (self.register_head(old)?, String::new());
        if let Some(config) = row.backup.take_if(|it| it.is_enabled()) {
            parent.clone_from(&config.archive);
            self.continue_backup(row, config, Bytes::new());
        }
        let cut = cut.iter().map(|index| CutPoint { snapshot: 0, index: *index }).collect();
        let record = Record { parent, cut, ..self.new_record(row, Cause::Resized)? };
        self.record_start(row, record, Predecessors { own, ..Predecessors::default() })
    }

    /// Removes the incoming hub of a job that will never switch.
    fn discard(&mut self, job: &mut Transfer) -> Loaded<()> {
        job.set_stage(TransferStage::Failed);
        let Some(row) = find_hub(&self.tx, HubId(job.id))? else { return Ok(()) };
        self.drop_hub(&row)
    }
}
