//! Freezes, archive progress and lineage changes: replicated state about the partition itself. Needs cluster version 5.
//!
//! Archive progress goes through the Raft log, so every replica knows which entries it must retain, also after a
//! restart, and a new leader resumes the upload without asking the catalog.

mod channels;
mod command;
mod config;
mod inspect;
mod parked;

pub use channels::{ChannelRepair, Cursors, PeerRecovered, RecoverLineage, Sequences, cursors, peer_lineage};
pub use command::{AdoptLineage, ArchiveProgress, Barrier, ClockSkew, Maintain, Operation, Retire};
pub use config::{BackupConfig, LinkConfig};
pub use inspect::{Channel, EntryHeader, OverdueTimer, channel, is_in_digest, overdue_timers};
pub(crate) use parked::{PARKED, ParkedRow};
pub use parked::{ParkedId, ParkedMessage, ResolveParked, parked_messages};

use crate::id::PartitionId;
use crate::partition::effect::Reply;
use crate::partition::state::meta::MetaRow;
use crate::partition::state::{State, keys};
use crate::rows::{Key, KeyBuilder, Loaded, Needs, Row, Transaction, WorkingSet};

pub(crate) const MAINTENANCE: u8 = 0x60;

/// Freeze reason of `hub freeze`.
pub const FROZEN_MANUALLY: &str = "manual";
/// Freeze reason of a hub between its last upload and its deletion.
pub const FROZEN_DELETING: &str = "deleting";
/// Freeze reason of a restored hub that has not run yet.
pub const FROZEN_RESTORED: &str = "restored";
/// Freeze reason of a hub that an import or a resize is filling. Only that job clears it.
pub const FROZEN_INCOMING: &str = "incoming";
/// Freeze reason of an imported hub that has not run yet.
pub const FROZEN_IMPORTED: &str = "imported";
/// Freeze reason of a hub that has lost its register.
pub const FROZEN_SUPERSEDED: &str = "superseded";
/// Freeze reason of such a hub once it has taken the register back, until the previous owner must have stopped.
pub const FROZEN_TAKING_OVER: &str = "taking-over";

/// Freeze reason of a hub whose archive a copy of its cluster writes too.
pub fn fork_reason(archive: &str) -> String {
    format!("forked-{archive}")
}

/// The inverse of [`fork_reason`].
pub fn forked_archive(reason: &str) -> Option<&str> {
    reason.strip_prefix("forked-")
}

/// The row that [`Maintain`] commands change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Maintenance {
    /// Reasons why the partition is frozen. It runs only when there are none.
    #[prost(string, repeated, tag = "1")]
    pub freezes: Vec<String>,
    /// The newest backup configuration that the partition has received.
    #[prost(message, required, tag = "2")]
    pub config: BackupConfig,
    /// How much of the log is in the archive that `config` names.
    #[prost(message, required, tag = "3")]
    pub progress: ArchiveProgress,
    /// Index of the last [`Barrier`].
    #[prost(uint64, tag = "4")]
    pub barrier: u64,
    /// A snapshot at this index or later was requested.
    #[prost(uint64, tag = "5")]
    pub snapshot_wanted: u64,
    /// An archive that holds an earlier lineage. A configuration that names it disables backup.
    #[prost(string, tag = "100")]
    pub closed_archive: String,
    /// The reason of the last [`Retire`].
    #[prost(string, tag = "6")]
    pub retired: String,
    /// Index of the last step of an erasure. Earlier entries and table files may hold what it has removed.
    #[prost(uint64, tag = "7")]
    pub erased: u64,
}

impl Row for Maintenance {}

impl Maintenance {
    /// Whether replicas must retain the entries after `progress.upto` for the leader to upload.
    pub fn is_archiving(&self) -> bool {
        self.config.is_enabled() && !self.progress.is_forked
    }

    /// The archive whose fork has frozen the partition.
    pub fn forked_from(&self) -> Option<&str> {
        self.freezes.iter().rev().find_map(|it| forked_archive(it))
    }

    /// Whether that is still its archive. Replicas retain their entries, but the leader must upload nothing.
    pub fn is_contested(&self) -> bool {
        self.forked_from() == Some(self.config.archive.as_str())
    }

    /// Applies the operation of the entry at `index`. Returns whether it changed anything.
    pub fn apply(&mut self, operation: &Operation, index: u64) -> bool {
        let has = |reason| self.freezes.contains(reason);
        match operation {
            Operation::Freeze(reason)
                if !has(reason) && (self.retired.is_empty() || self.retired != *reason) =>
            {
                self.freezes.push(reason.clone())
            }
            Operation::Thaw(reason) if has(reason) => self.freezes.retain(|other| other != reason),
            Operation::Retire(Retire { reason, successor }) if self.retired != *reason => {
                self.freezes.retain(|other| other != reason && other != successor);
                self.freezes.extend((!successor.is_empty()).then(|| successor.clone()));
                self.retired.clone_from(reason);
            }
            Operation::Configure(config) if config.generation > self.config.generation => {
                if (&config.url, &config.archive) != (&self.config.url, &self.config.archive) {
                    let upto = index.saturating_sub(1);
                    let mut next = ArchiveProgress { version: index, upto, ..ArchiveProgress::default() };
                    // The shared archive may never get this copy's unarchived entries, so the new one starts with them.
                    if self.is_contested() && config.parent == self.config.archive {
                        (next.upto, next.skews) =
                            (self.progress.upto, std::mem::take(&mut self.progress.skews));
                        self.snapshot_wanted = index;
                    }
                    self.progress = next;
                }
                self.config = config.clone();
                if !config.archive.is_empty() && config.archive == self.closed_archive {
                    self.config.url.clear();
                }
            }
            Operation::Progress(progress) if progress.version == self.progress.version => {
                self.progress = ArchiveProgress { version: index, ..progress.clone() };
            }
            Operation::Barrier(barrier) => {
                self.barrier = index;
                if barrier.snapshot {
                    self.snapshot_wanted = index;
                }
            }
            Operation::Erase(_) => self.erased = index,
            // A restored partition must never write to the archive that it came from.
            Operation::Adopt(_) => {
                *self = Self { freezes: vec![FROZEN_RESTORED.to_owned()], ..Self::default() }
            }
            Operation::Recover(recover) => {
                self.freezes.push(recover.freeze.clone());
                self.closed_archive.clone_from(&recover.closed_archive);
                self.config.url.clear();
                self.progress = ArchiveProgress::default();
            }
            Operation::PeerRecovered(_)
            | Operation::ResolveParked(_)
            | Operation::Freeze(_)
            | Operation::Thaw(_)
            | Operation::Retire(_)
            | Operation::Configure(_)
            | Operation::Progress(_) => {
                return false;
            }
        }
        true
    }
}

pub(super) fn key() -> Key {
    KeyBuilder::table(MAINTENANCE).key()
}

pub(crate) fn apply(state: &mut State, command: &Maintain) -> Loaded<Reply> {
    match &command.operation {
        Some(Operation::PeerRecovered(peers)) => {
            return channels::peer_recovered(state, peers).map(|()| Reply::Done);
        }
        Some(Operation::ResolveParked(resolve)) => return parked::resolve(state, *resolve),
        Some(Operation::Recover(recover)) => channels::recover(state, recover)?,
        _ => {}
    }
    let mut row: Maintenance = state.tx.get(&key())?.unwrap_or_default();
    let Some(operation) = command.operation.as_ref().filter(|it| row.apply(it, state.id.index)) else {
        return Ok(Reply::Unchanged);
    };
    state.tx.put(key(), &row)?;
    state.meta.has_maintenance = true;
    if let Operation::Adopt(adopt) = operation {
        state.meta.lineage = adopt.lineage;
        state.meta.lease = adopt.lease;
        state.meta.owner.clone_from(&adopt.owner);
        state.meta.app.clone_from(&adopt.app);
        let peers = (0..state.meta.partitions).map(PartitionId);
        state.each(peers, |state, peer| state.set_channel_lineage(peer, adopt.lineage))?;
    }
    Ok(Reply::Done)
}

/// The partition's freezes and archive progress.
pub fn maintenance(rows: &WorkingSet) -> Result<Maintenance, Needs> {
    let tx = Transaction::new(rows);
    if tx.kept::<MetaRow>(&keys::meta())?.is_some_and(|meta| meta.has_maintenance) {
        Ok(tx.get(&key())?.unwrap_or_default())
    } else {
        Ok(Maintenance::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configure(generation: u64, archive: &str) -> Operation {
        let (url, archive) = ("file:///b".to_owned(), archive.to_owned());
        Operation::Configure(BackupConfig {
            generation,
            url,
            archive,
            keep_days: 7,
            ..BackupConfig::default()
        })
    }

    #[test]
    fn a_thaw_clears_only_the_freeze_that_it_names() {
        let mut row = Maintenance::default();
        assert!(row.apply(&Operation::Freeze(FROZEN_MANUALLY.into()), 1));
        assert!(row.apply(&Operation::Freeze(FROZEN_SUPERSEDED.into()), 2));
        assert!(row.apply(&Operation::Thaw(FROZEN_MANUALLY.into()), 3));
        assert!(!row.apply(&Operation::Thaw(FROZEN_MANUALLY.into()), 4));
        assert_eq!(row.freezes, [FROZEN_SUPERSEDED]);
    }

    #[test]
    fn late_progress_and_late_configurations_are_ignored() {
        let mut row = Maintenance::default();
        row.apply(&configure(1, "a"), 10);
        let of_first = Operation::Progress(ArchiveProgress { upto: 50, ..row.progress.clone() });
        row.apply(&configure(2, "b"), 20);
        assert!(!row.apply(&of_first, 51) && !row.apply(&configure(1, "a"), 52));
        assert!(row.apply(&configure(3, "b"), 53));
        assert_eq!((row.config.archive.as_str(), row.progress.upto), ("b", 19));
    }
}
