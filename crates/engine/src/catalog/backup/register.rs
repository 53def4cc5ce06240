//! This cluster's side of each hub's ownership register.
//!
//! The entry that starts or ends an archive also stores the complete [`Record`] for the register, and the [`Token`] that
//! it must follow. Nodes only upload these rows, so nothing has to infer afterwards what an operation meant.

use bytes::Bytes;

use super::{Cause, CutPoint, Origin, PendingFence, PendingRecord, REGISTER_SINCE, Record, Token, restore};
use crate::catalog::replicas::find_hub;
use crate::catalog::rows::{self, HubRow};
use crate::catalog::{HubView, Refusal, Reply, State, recovery};
use crate::id::HubId;
use crate::rows::{Key, KeyBuilder, Loaded, Range, Row, Transaction, decode};
use crate::time::StoredTimestamp;

/// The newest owner's record of a register, as far as someone knows it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RegisterHead {
    /// The store.
    #[prost(string, tag = "1")]
    pub url: String,
    /// Its archive also identifies the register within that store.
    #[prost(message, required, tag = "2")]
    pub token: Token,
}

impl RegisterHead {
    /// The head of a hub that writes this archive.
    pub fn writing(url: &str, archive: &str) -> Self {
        Self { url: url.to_owned(), token: Token::writing(archive) }
    }

    /// The head that a hub's last record makes, if it has a register. `row` is that of its name.
    pub fn of(hub: &HubView, row: Option<&RegisterRow>) -> Option<Self> {
        let row = row.filter(|it| it.hub == hub.id.0);
        if hub.deleted.is_some() || !hub.backup.is_enabled() || row.is_some_and(|it| it.awaits_takeover) {
            row?.head.clone()
        } else {
            Some(Self::writing(&hub.backup.url, &hub.backup.archive))
        }
    }
}

/// What a hub's backup configuration does not show about its register. It is keyed by name, and outlives the hub.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RegisterRow {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The hub's id.
    #[prost(uint32, tag = "2")]
    pub hub: u32,
    /// Its last record, while it is deleted, has no backup or awaits its takeover.
    #[prost(message, optional, tag = "3")]
    pub head: Option<RegisterHead>,
    /// Whether it was restored from another owner's backup, and has no record until [`TakeOver`].
    #[prost(bool, tag = "4")]
    pub awaits_takeover: bool,
    /// The archive that its last takeover has superseded; otherwise empty.
    #[prost(string, tag = "5")]
    pub superseded: String,
    /// When the previous owner must have read the record of that takeover.
    #[prost(message, optional, tag = "6")]
    pub thaw_after: Option<StoredTimestamp>,
}

impl Row for RegisterRow {}

/// Starts a new archive for a frozen hub, as the successor of other owners. Needs cluster version 7.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TakeOver {
    /// The hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The command is refused unless this is the hub's archive.
    #[prost(string, tag = "2")]
    pub archive: String,
    /// Random bytes for the new archive's id.
    #[prost(bytes = "bytes", tag = "3")]
    pub nonce: Bytes,
    /// What the operator has seen in the registers; at least one.
    #[prost(message, repeated, tag = "4")]
    pub heads: Vec<RegisterHead>,
    /// Whether the hub has not run since its restore.
    #[prost(bool, tag = "5")]
    pub is_restored: bool,
    /// See [`PendingRecord::wait_ms`].
    #[prost(uint64, tag = "6")]
    pub wait_ms: u64,
    /// The pending fences of the previous owners.
    #[prost(message, repeated, tag = "7")]
    pub fences: Vec<PendingFence>,
}

/// Moves a hub to a new archive, because a copy of this cluster writes its current one. Needs cluster version 6.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BranchArchive {
    /// The hub's id.
    #[prost(uint32, tag = "1")]
    pub hub: u32,
    /// The command is refused unless this is the hub's archive.
    #[prost(string, tag = "2")]
    pub archive: String,
    /// Random, so that the new archive's id tells the copies apart.
    #[prost(bytes = "bytes", tag = "3")]
    pub nonce: Bytes,
    /// [`Record::cut`], from cluster version 7 on.
    #[prost(message, repeated, tag = "4")]
    pub cut: Vec<CutPoint>,
    /// [`Record::last_commands`], from cluster version 7 on.
    #[prost(uint64, repeated, tag = "5")]
    pub last_commands: Vec<u64>,
}

/// A register that a hub of this cluster has lost. Only [`TakeOver`] gives that hub a register again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SupersededName {
    /// The hub's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The id of the hub that was frozen here.
    #[prost(uint32, tag = "2")]
    pub hub: u32,
    /// The register's store.
    #[prost(string, tag = "3")]
    pub url: String,
    /// An archive in that register. In a command, an empty one removes the entry.
    #[prost(string, tag = "4")]
    pub archive: String,
}

/// The registers that a hub's new archive continues.
#[derive(Default)]
pub(super) struct Predecessors {
    /// The hub's own, or that of the hub which it replaces.
    pub(super) own: Option<RegisterHead>,
    /// Those that it takes from other hubs.
    pub(super) taken: Vec<RegisterHead>,
    pub(super) wait_ms: u64,
}

fn key(name: &str) -> Key {
    KeyBuilder::table(rows::REGISTER).text(name).key()
}

pub(super) fn registers(tx: &Transaction<'_>) -> Loaded<Vec<RegisterRow>> {
    let page = tx.range(&Range::all(KeyBuilder::table(rows::REGISTER), usize::MAX))?;
    Ok(page.iter().map(|(_, bytes)| decode(bytes)).collect())
}

impl State<'_> {
    /// A drill erases its store, so its hubs have no register.
    fn keeps_register(&self, row: &HubRow) -> bool {
        self.has_cluster_version(REGISTER_SINCE) && row.drill == 0
    }

    fn has_lost_register(&self, row: &HubRow) -> bool {
        self.meta.superseded.iter().any(|it| it.hub == row.number)
    }

    /// The row of this very hub, or a new one.
    fn register_row(&self, row: &HubRow) -> Loaded<RegisterRow> {
        let stored = self.tx.get::<RegisterRow>(&key(&row.name))?.filter(|it| it.hub == row.number);
        Ok(stored.unwrap_or(RegisterRow {
            name: row.name.clone(),
            hub: row.number,
            ..RegisterRow::default()
        }))
    }

    fn store_register_row(&mut self, register: &RegisterRow) -> Loaded<()> {
        if register.head.is_none() && !register.awaits_takeover && register.superseded.is_empty() {
            self.tx.remove(key(&register.name))
        } else {
            self.tx.put(key(&register.name), register)
        }
    }

    /// See [`RegisterHead::of`].
    pub(in crate::catalog) fn register_head(&self, row: &HubRow) -> Loaded<Option<RegisterHead>> {
        if !self.keeps_register(row) {
            return Ok(None);
        }
        Ok(RegisterHead::of(&row.view(), Some(&self.register_row(row)?)))
    }

    /// A record of the hub's current archive.
    pub(super) fn new_record(&self, row: &HubRow, cause: Cause) -> Loaded<Record> {
        let mut record = Record::of(&row.view(), &self.meta.backup_cluster, cause, self.at);
        if self.keeps_register(row) {
            let jobs = recovery::jobs(&self.tx)?;
            let founded = jobs.iter().filter(|it| it.hub == row.number && it.has_founded());
            record.lineage = founded.map(|it| it.lineage).fold(record.lineage, u64::max);
        }
        Ok(record)
    }

    /// The first record of a hub that was founded from a backup.
    pub(super) fn founding_record(
        &self,
        row: &HubRow,
        cause: Cause,
        cut_at: Option<StoredTimestamp>,
    ) -> Loaded<Record> {
        let Origin { archive: parent, cut, .. } = row.origin.clone().unwrap_or_default();
        Ok(Record { parent, cut, cut_at, ..self.new_record(row, cause)? })
    }

    /// Stores a record for upload. Returns the head that it makes.
    fn append(
        &mut self,
        row: &HubRow,
        after: &RegisterHead,
        record: Record,
        wait_ms: u64,
    ) -> Loaded<RegisterHead> {
        let head = RegisterHead { url: after.url.clone(), token: record.token() };
        let after = Some(after.token.clone()).filter(|it| !it.archive.is_empty());
        self.add_pending_record(&row.name, &head.url, PendingRecord { after, record, wait_ms })?;
        Ok(head)
    }

    /// Ends a register, or points it to the one in which the hub continues.
    fn leave(&mut self, row: &HubRow, head: &RegisterHead, next: &RegisterHead) -> Loaded<RegisterHead> {
        if head.token.end.is_some() && next.url.is_empty() {
            return Ok(head.clone());
        }
        let record = Record {
            archive: head.token.archive.clone(),
            moved_to: next.url.clone(),
            next_archive: if next.url.is_empty() { String::new() } else { next.token.archive.clone() },
            ..self.new_record(row, Cause::Detached)?
        };
        self.append(row, head, record, 0)
    }

    /// Records a change of the hub's backup location. `before` is its head from before that change.
    pub(in crate::catalog) fn record_location(
        &mut self,
        row: &HubRow,
        before: Option<RegisterHead>,
    ) -> Loaded<()> {
        let here = before.as_ref().filter(|it| Some(&it.url) == row.backup.as_ref().map(|it| &it.url));
        if here.is_some_and(|it| it.token.end.is_none()) {
            return Ok(());
        }
        let parent = here.map(|it| it.token.archive.clone()).unwrap_or_default();
        let record = Record { parent, ..self.new_record(row, Cause::Enabled)? };
        self.record_start(row, record, Predecessors { own: before, ..Predecessors::default() })
    }

    /// Makes `record`, the first of the hub's archive, follow its predecessors.
    ///
    /// One of their registers continues in the hub's store, or else a new one starts there. The others point to it.
    pub(super) fn record_start(
        &mut self,
        row: &HubRow,
        mut record: Record,
        from: Predecessors,
    ) -> Loaded<()> {
        if !self.keeps_register(row) {
            return Ok(());
        }
        let (Predecessors { mut own, mut taken, wait_ms }, mut register) = (from, self.register_row(row)?);
        let config = row.backup.clone().unwrap_or_default();
        let next = RegisterHead::writing(&config.url, &config.archive);
        if register.awaits_takeover {
            return Ok(());
        }
        if own.is_none() && taken.is_empty() {
            // An earlier hub of this name may have left a register in that store.
            let earlier = self.tx.get::<RegisterRow>(&key(&row.name))?.and_then(|it| it.head);
            own = earlier.filter(|it| it.url == config.url);
        }
        if own.is_none() && taken.is_empty() && !config.is_enabled() {
            return Ok(());
        }
        own.take_if(|own| {
            taken.iter().any(|it| (&it.url, &it.token.archive) == (&own.url, &own.token.archive))
        });
        let home = taken.iter().position(|it| it.url == next.url).map(|at| taken.remove(at));
        let home = home.or_else(|| own.take_if(|it| it.url == next.url));
        register.head = None;
        if self.has_lost_register(row) {
            record.set_cause(Cause::Abandoned);
            register.head = own.take();
            taken.clear();
        }
        for mut head in taken {
            // An archive is in only one register of a store.
            if head.url != next.url {
                head = self.append(row, &head, record.clone(), wait_ms)?;
            }
            register.head = Some(self.leave(row, &head, &next)?);
        }
        if let Some(head) = own {
            register.head = Some(self.leave(row, &head, &next)?);
        }
        if config.is_enabled() {
            let wait_ms = if home.is_some() { wait_ms } else { 0 };
            self.append(row, &home.unwrap_or(RegisterHead::writing(&next.url, "")), record, wait_ms)?;
            register.head = None;
            if row.deleted.is_some() {
                return self.record_deletion(row, Some(next));
            }
        }
        self.store_register_row(&register)
    }

    /// Records a restored hub, or notes that it awaits its takeover. `replaced` is the hub that had its name.
    pub(super) fn record_restore(
        &mut self,
        row: &HubRow,
        replaced: Option<&HubRow>,
        at: StoredTimestamp,
    ) -> Loaded<()> {
        let origin = row.origin.clone().unwrap_or_default();
        if !self.keeps_register(row) || origin.rehearsal {
            return Ok(());
        }
        let own = replaced.map(|it| self.register_head(it)).transpose()?.flatten();
        for lost in
            self.meta.superseded.iter_mut().filter(|it| replaced.is_some_and(|old| old.number == it.hub))
        {
            lost.hub = row.number;
        }
        if origin.supersedes {
            let register = RegisterRow { head: own, awaits_takeover: true, ..self.register_row(row)? };
            return self.store_register_row(&register);
        }
        let deleted = origin.takeover.map(|it| RegisterHead {
            url: it.url,
            token: Token { end: Some(Cause::Deleted.into()), ..Token::writing(&it.archive) },
        });
        let record = self.founding_record(row, Cause::Restored, Some(at))?;
        self.record_start(row, record, Predecessors { own, taken: Vec::from_iter(deleted), wait_ms: 0 })
    }

    /// `before` is the hub's head from before its deletion.
    pub(in crate::catalog) fn record_deletion(
        &mut self,
        row: &HubRow,
        before: Option<RegisterHead>,
    ) -> Loaded<()> {
        let Some(mut head) = before else { return Ok(()) };
        if head.token.end.is_none() && !self.has_lost_register(row) {
            let record =
                Record { archive: head.token.archive.clone(), ..self.new_record(row, Cause::Deleted)? };
            head = self.append(row, &head, record, 0)?;
        }
        self.store_register_row(&RegisterRow { head: Some(head), ..self.register_row(row)? })
    }

    pub(in crate::catalog) fn record_undeletion(&mut self, row: &HubRow) -> Loaded<()> {
        if !self.keeps_register(row) || self.has_lost_register(row) {
            return Ok(());
        }
        let (mut register, deleted) = (self.register_row(row)?, Some(Cause::Deleted.into()));
        // Cluster version 6 has left no row.
        let unknown = || {
            let config = row.backup.as_ref().filter(|it| it.is_enabled() && !register.awaits_takeover)?;
            Some(RegisterHead {
                url: config.url.clone(),
                token: Token { end: deleted, ..Token::writing(&config.archive) },
            })
        };
        let Some(head) = register.head.clone().or_else(unknown).filter(|it| it.token.end == deleted) else {
            return Ok(());
        };
        let record = Record { archive: head.token.archive.clone(), ..self.new_record(row, Cause::Resumed)? };
        let resumed = self.append(row, &head, record, 0)?;
        register.head = register.awaits_takeover.then_some(resumed);
        self.store_register_row(&register)
    }

    /// Starts the wait of a takeover whose record the store has just accepted.
    pub(super) fn delay_thaw(&mut self, name: &str, pending: &PendingRecord) -> Loaded<()> {
        let row = self.tx.get::<RegisterRow>(&key(name))?.filter(|it| it.hub == pending.record.hub_id);
        let Some(register) = row else { return Ok(()) };
        let thaw_after = Some(self.at.plus(std::time::Duration::from_millis(pending.wait_ms)).into());
        self.store_register_row(&RegisterRow { thaw_after, ..register })
    }

    pub(in crate::catalog) fn take_over(&mut self, command: &TakeOver) -> Loaded<Reply> {
        let Some(mut row) = find_hub(&self.tx, HubId(command.hub))?.filter(|it| it.deleted.is_none()) else {
            return Ok(Reply::Refused(Refusal::NotFound));
        };
        let (before, old) = (self.register_head(&row)?, row.backup.take().unwrap_or_default());
        let Some(first) = command.heads.first().filter(|_| old.archive == command.archive) else {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        };
        let register = self.register_row(&row)?;
        let own = before.clone().filter(|_| register.awaits_takeover && !self.has_lost_register(&row));
        self.meta.superseded.retain(|it| it.name != row.name);
        let superseded = first.token.archive.clone();
        self.store_register_row(&RegisterRow {
            awaits_takeover: false,
            superseded,
            thaw_after: None,
            ..register
        })?;
        self.continue_backup(&mut row, old, command.nonce.clone());
        let record = if command.is_restored {
            let is_cluster = row.origin.as_ref().is_some_and(Origin::is_cluster_restore);
            let at = restore::jobs(&self.tx)?.iter().find(|it| it.id == row.number).map(|it| it.at);
            self.founding_record(
                &row,
                if is_cluster { Cause::ClusterRestored } else { Cause::TakenOver },
                at,
            )?
        } else {
            let parent = before.map(|it| it.token.archive).unwrap_or_default();
            Record { parent, ..self.new_record(&row, Cause::TakenOver)? }
        };
        self.add_fences(command.fences.clone())?;
        self.record_start(
            &row,
            record,
            Predecessors { own, taken: command.heads.clone(), wait_ms: command.wait_ms },
        )?;
        self.store(&row)?;
        Ok(Reply::Noted)
    }

    pub(in crate::catalog) fn branch_archive(&mut self, command: &BranchArchive) -> Loaded<Reply> {
        let Some(mut row) = find_hub(&self.tx, HubId(command.hub))? else {
            return Ok(Reply::Refused(Refusal::NotFound));
        };
        let own = self.register_head(&row)?;
        let Some(old) = row.backup.take_if(|it| it.is_enabled() && it.archive == command.archive) else {
            return Ok(Reply::Refused(Refusal::PlanOutdated));
        };
        let (url, parent) = (old.url.clone(), command.archive.clone());
        self.continue_backup(&mut row, old, command.nonce.clone());
        row.backup.get_or_insert_default().parent.clone_from(&parent);
        self.store(&row)?;
        if own.is_some() && !self.has_lost_register(&row) {
            self.set_superseded(&SupersededName {
                name: row.name.clone(),
                hub: row.number,
                url,
                archive: parent.clone(),
            })?;
        }
        let (cut, last_commands) = (command.cut.clone(), command.last_commands.clone());
        let record = Record { parent, cut, last_commands, ..self.new_record(&row, Cause::Abandoned)? };
        self.record_start(&row, record, Predecessors { own, ..Predecessors::default() })?;
        self.meta.backup_branches.extend(row.backup.map(|it| it.archive));
        Ok(Reply::Noted)
    }

    pub(in crate::catalog) fn set_superseded(&mut self, entry: &SupersededName) -> Loaded<Reply> {
        // A hub that has lost in a former store points its current one there, so that no restore takes it for the owner.
        if self.has_cluster_version(REGISTER_SINCE)
            && let Some(row) = self.row(&entry.name)?.filter(|it| it.number == entry.hub)
            && !self.has_lost_register(&row)
            && let Some(head) = self.register_head(&row)?.filter(|it| it.url != entry.url)
            && !entry.archive.is_empty()
        {
            self.leave(&row, &head, &RegisterHead::writing(&entry.url, &entry.archive))?;
        }
        self.meta.superseded.retain(|it| it.name != entry.name);
        self.meta.superseded.extend((!entry.archive.is_empty()).then(|| entry.clone()));
        Ok(Reply::Noted)
    }
}
