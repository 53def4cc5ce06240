//! Where each hub is backed up, and the restores in progress. Needs cluster version 5.

mod erasure;
mod fence;
mod job;
mod link;
mod record;
mod register;
mod restore;
mod transfer;

use bytes::Bytes;
use sha2::{Digest, Sha256};

pub use erasure::{
    BackedUp, ChangeErasure, ERASURE_STANDBY, ERASURES_MAX, Erasure, ErasureStage, ErasureStep,
};
pub use fence::{PendingFence, PendingRecord};
pub use job::{
    Activity, CutPoint, Founding, Origin, RestoreJob, RestoreStage, RestoreStep, Takeover, Transferred,
    UpdateRestore,
};
pub use link::{
    ChangeLink, JoinLink, LinkRow, LinkStep, ObservedRecord, OfflineFailover, OfflineStep, Promotion,
    Relocation,
};
pub use record::{Cause, Record, Token, incarnation};
use register::Predecessors;
pub use register::{BranchArchive, RegisterHead, RegisterRow, SupersededName, TakeOver};
pub use transfer::{BeginTransfer, ChangeTransfer, Copied, SwitchHub, Transfer, TransferStage, TransferStep};

use super::recovery::RecoveryJob;
use super::replicas::find_hub;
use super::rows::{self, CatalogRow, HubRow, meta_key};
use super::{AdminOp, AuditText, Command, POLICY_SINCE, Refusal, Reply, State};
use crate::id::HubId;
use crate::partition::maintenance::BackupConfig;
use crate::rows::{KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};

/// The cluster version that backup, restore and freeze need.
pub const BACKUP_SINCE: u32 = 5;
/// The cluster version that [`Origin::takeover`] and [`Origin::rehearsal`] need.
pub const TAKEOVER_SINCE: u32 = 6;
/// The cluster version that moving a link, a failover without the store, a [`PendingFence`] and a hub's former
/// locations need.
pub const RELOCATION_SINCE: u32 = 6;
/// The cluster version that [`super::ClusterSettings::encrypts_backups`] needs.
pub const ENCRYPTION_SINCE: u32 = 6;
/// The cluster version from which the catalog stores the records of registers, and knows [`TakeOver`].
pub const REGISTER_SINCE: u32 = 7;
/// How many former backup locations a hub remembers.
const FORMER_LOCATIONS_MAX: usize = 8;
/// Retention period unless the operator sets another.
pub const KEEP_DAYS: u32 = 7;
/// Longest retention period.
pub const KEEP_DAYS_MAX: u32 = 3_650;

/// Enables, changes or disables backup.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SetBackup {
    /// The hub's name. Empty sets the cluster default, which new hubs and hubs that were never configured receive.
    #[prost(string, tag = "1")]
    pub hub: String,
    /// Empty disables backup and leaves the archive in the store.
    #[prost(string, tag = "2")]
    pub url: String,
    /// 1 to [`KEEP_DAYS_MAX`].
    #[prost(uint32, tag = "3")]
    pub keep_days: u32,
    /// Random bytes for archive ids, so that two clones of a cluster derive different ones.
    #[prost(bytes = "bytes", tag = "4")]
    pub nonce: Bytes,
}

/// The catalog's backup state, apart from each hub's [`BackupConfig`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Backups {
    /// Random id under which this cluster stores its catalog snapshots; empty until backup is first enabled.
    #[prost(string, tag = "1")]
    pub cluster: String,
    /// The cluster default.
    #[prost(message, optional, tag = "2")]
    pub default: Option<SetBackup>,
    /// Running restores and the receipts of recent ones, oldest first.
    #[prost(message, repeated, tag = "3")]
    pub restores: Vec<RestoreJob>,
    /// The archives that [`BranchArchive`] has started. They tell this cluster from its copies.
    #[prost(string, repeated, tag = "4")]
    pub branches: Vec<String>,
    /// The hub names that other clusters have taken over.
    #[prost(message, repeated, tag = "5")]
    pub superseded: Vec<SupersededName>,
    /// The links that this cluster is part of, by hub name.
    #[prost(message, repeated, tag = "175")]
    pub links: Vec<LinkRow>,
    /// Oldest first.
    #[prost(message, repeated, tag = "176")]
    pub fences: Vec<PendingFence>,
    /// By hub name.
    #[prost(message, repeated, tag = "6")]
    pub registers: Vec<RegisterRow>,
    /// Running imports and resizes, and the receipts of recent ones, oldest first.
    #[prost(message, repeated, tag = "7")]
    pub transfers: Vec<Transfer>,
    /// Unfinished erasures and the receipts of recent ones, oldest first.
    #[prost(message, repeated, tag = "8")]
    pub erasures: Vec<Erasure>,
}

/// Reads the cluster default and the restores.
pub fn backups(rows: &WorkingSet) -> Result<Backups, Needs> {
    let tx = Transaction::new(rows);
    let meta: CatalogRow = tx.get(&meta_key())?.unwrap_or_default();
    Ok(Backups {
        cluster: meta.backup_cluster,
        default: meta.backup_default,
        branches: meta.backup_branches,
        superseded: meta.superseded,
        restores: restore::jobs(&tx)?,
        links: link::links(&tx)?,
        fences: fence::pending(&tx)?,
        registers: register::registers(&tx)?,
        transfers: transfer::jobs(&tx)?,
        erasures: erasure::jobs(&tx)?,
    })
}

/// The version of a hub's limits if they make an activity wait for the backup, or else 0.
fn awaited_limits(row: &HubRow) -> u64 {
    row.limits.as_ref().filter(|it| it.after_backup().next().is_some()).map_or(0, |it| it.version)
}

impl State<'_> {
    pub(super) fn set_backup(&mut self, command: &SetBackup) -> Loaded<Reply> {
        if !command.url.is_empty() && !(1..=KEEP_DAYS_MAX).contains(&command.keep_days) {
            return Ok(Reply::Refused(Refusal::Invalid));
        }
        if command.hub.is_empty() {
            return self.set_default_backup(command);
        }
        let Some(mut row) = self.row(&command.hub)? else { return Ok(Reply::Refused(Refusal::NotFound)) };
        if row.deleted.is_some() {
            return Ok(Reply::Refused(Refusal::Deleted));
        }
        if row.volatile && !command.url.is_empty() {
            return Ok(Reply::Refused(Refusal::Invalid));
        }
        if command.url.is_empty()
            && row.backup.as_ref().is_some_and(BackupConfig::is_enabled)
            && awaited_limits(&row) > 0
        {
            return Ok(Reply::Refused(Refusal::BackupRequired));
        }
        if let Some(reply) = self.request_relocation(&row, command)? {
            return Ok(reply);
        }
        if row.backup.as_ref().is_some_and(|it| (&it.url, it.keep_days) == (&command.url, command.keep_days))
        {
            return Ok(Reply::Unchanged(row.view()));
        }
        if row.backup.as_ref().is_some_and(|it| it.link.is_some() && it.url != command.url) {
            return Ok(Reply::Refused(Refusal::Linked));
        }
        self.change_backup(&mut row, command)?;
        self.store(&row)?;
        Ok(Reply::Done(row.view()))
    }

    pub(super) fn encrypt_backups(&mut self, is_on: bool) -> Reply {
        self.meta.cluster_settings.get_or_insert_default().encrypts_backups = is_on;
        Reply::Noted
    }

    /// Classifies a change by whether less can be restored afterwards.
    pub(super) fn backup_operation(&self, command: &SetBackup) -> Loaded<AdminOp> {
        let before = if command.hub.is_empty() {
            self.meta.backup_default.clone().map(|it| (it.url, it.keep_days))
        } else {
            // A hub that the same plan creates has inherited the default, but has no restore point.
            let is_new = |row: &HubRow| self.before_plan.is_some() && row.created == self.at.into();
            let config = self.row(&command.hub)?.filter(|row| !is_new(row)).and_then(|row| row.backup);
            config.filter(BackupConfig::is_enabled).map(|it| (it.url, it.keep_days))
        };
        Ok(match before {
            None if command.url.is_empty() => AdminOp::DeclineBackup,
            Some(_) if command.url.is_empty() => AdminOp::DisableBackup,
            Some((url, days)) if url != command.url || days > command.keep_days => AdminOp::ReduceBackup,
            Some(_) | None => AdminOp::EnableBackup,
        })
    }

    fn set_default_backup(&mut self, command: &SetBackup) -> Loaded<Reply> {
        self.meta.backup_default = Some(command.clone()).filter(|it| !it.url.is_empty());
        for (_, bytes) in self.tx.range(&Range::all(KeyBuilder::table(rows::HUB), usize::MAX))? {
            let mut row: HubRow = decode(&bytes);
            self.inherit_backup(&mut row)?;
            self.store(&row)?;
        }
        Ok(Reply::Noted)
    }

    /// Gives the cluster default to a hub that was never configured.
    pub(super) fn inherit_backup(&mut self, row: &mut HubRow) -> Loaded<()> {
        self.default_for(row).map_or(Ok(()), |default| self.change_backup(row, &default))
    }

    fn default_for(&self, row: &HubRow) -> Option<SetBackup> {
        let is_scratch = if self.has_cluster_version(POLICY_SINCE) {
            row.drill != 0
        } else {
            super::drills::is_scratch_name(&row.name)
        };
        let is_incoming = row.origin.as_ref().is_some_and(|it| !it.incoming_as.is_empty());
        let takes_it = row.backup.is_none() && !row.volatile && !is_scratch && !is_incoming;
        self.meta.backup_default.clone().filter(|_| takes_it)
    }

    /// Changes the backup of a hub that keeps its lineage.
    fn change_backup(&mut self, row: &mut HubRow, command: &SetBackup) -> Loaded<()> {
        let before = self.register_head(row)?;
        self.configure_backup(row, command);
        self.record_location(row, before)
    }

    /// Continues a recovered hub's backup in a new archive, because no cut can span a lineage change.
    pub(super) fn start_new_archive(&mut self, job: &RecoveryJob) -> Loaded<()> {
        let Some(mut row) = find_hub(&self.tx, HubId(job.hub))? else { return Ok(()) };
        let own = self.register_head(&row)?;
        let Some(old) = row.backup.take_if(|it| it.is_enabled()) else { return Ok(()) };
        let nonce = format!("{} {} {}", old.archive, self.at.seconds(), self.at.nanos()).into();
        self.continue_backup(&mut row, old, nonce);
        let mut record = self.new_record(&row, Cause::Recovered)?;
        record.add_recovery(job);
        self.record_start(&row, record, Predecessors { own, ..Predecessors::default() })?;
        self.store(&row)
    }

    /// `old` is the configuration that was taken from `row`.
    fn continue_backup(&mut self, row: &mut HubRow, old: BackupConfig, nonce: Bytes) {
        let command = SetBackup { hub: row.name.clone(), url: old.url, keep_days: old.keep_days, nonce };
        self.configure_backup(row, &command);
        row.backup.get_or_insert_default().link = old.link;
    }

    fn configure_backup(&mut self, row: &mut HubRow, command: &SetBackup) {
        let generation = self.next_backup_generation();
        let id = |purpose: &[u8]| {
            let hash =
                Sha256::digest([purpose, &row.key, &command.nonce, &generation.to_be_bytes()].concat());
            format!("{:016x}", hash.first_chunk().copied().map_or(0, u64::from_be_bytes))
        };
        if self.meta.backup_cluster.is_empty() {
            self.meta.backup_cluster = id(b"cluster");
        }
        let before = row.backup.take();
        let same_store = before.clone().filter(|before| before.url == command.url);
        let link = same_store.as_ref().and_then(|before| before.link.clone());
        let (archive, parent) =
            same_store.map_or_else(|| (id(b"archive"), String::new()), |it| (it.archive, it.parent));
        row.backup = Some(BackupConfig {
            generation,
            url: command.url.clone(),
            archive,
            keep_days: command.keep_days,
            link,
            parent,
            limits_version: awaited_limits(row),
        });
        self.remember_location(row, before.as_ref());
    }

    /// Adds the location of `before` to the hub's former ones, and removes its current one from them.
    fn remember_location(&self, row: &mut HubRow, before: Option<&BackupConfig>) {
        if !self.has_cluster_version(RELOCATION_SINCE) {
            return;
        }
        let (former, current) = (&mut row.former_locations, row.backup.as_ref().map(|it| &it.url));
        former.extend(before.filter(|it| it.is_enabled()).map(|it| it.url.clone()));
        former.retain(|it| Some(it) != current);
        former.drain(..former.len().saturating_sub(FORMER_LOCATIONS_MAX));
    }

    pub(super) fn next_backup_generation(&mut self) -> u64 {
        let settings = self.meta.cluster_settings.get_or_insert_default();
        settings.backup_generation += 1;
        settings.backup_generation
    }
}

impl SetBackup {
    /// Operation, target and detail of the audit event. They are hashed into the audit chain and never change.
    pub(super) fn audit_text(&self) -> AuditText {
        let on = if self.hub.is_empty() { "*".to_owned() } else { self.hub.clone() };
        match self.url.as_str() {
            "" => (AdminOp::DisableBackup, on, String::new()),
            url => (AdminOp::ReduceBackup, on, format!("{url} keep {}d", self.keep_days)),
        }
    }
}

impl From<UpdateRestore> for Command {
    fn from(update: UpdateRestore) -> Self {
        Self::UpdateRestore(update)
    }
}
