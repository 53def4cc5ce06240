//! A table file outside any Raft group, to which archived entries are applied.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use engine::catalog::backup::BACKUP_SINCE;
use engine::id::LogId;
use engine::partition::command::{Command, Entry};
use engine::partition::effect::Effects;
use engine::partition::maintenance::{Maintain, Operation};
use engine::partition::{try_apply, view};
use engine::rows::{Key, Needs, WorkingSet};
use platform::Disk;
use storage::tables::{Applied, Batch, Durability, Options, Tables};

use crate::{Error, mutants};

/// Bytes of rows that are cached, and that are written between two checkpoints.
const BATCH_BYTES: usize = 16 << 20;
/// Task keys are (term, index) without a lineage, and the source may have reached later terms than its archive shows.
const TERM_LEAP: u64 = 65_536;

pub(super) fn options() -> Options {
    Options { cache_bytes: BATCH_BYTES, verify_bytes_max: 0, ..Options::default() }
}

/// One partition's state at a cut.
#[derive(Debug)]
pub struct StagedTable {
    tables: Tables,
    applied: LogId,
    /// The last entry whose digest matched, or else the position at which the file was opened.
    confirmed: u64,
    rows: WorkingSet,
    unwritten: BTreeMap<Key, Option<Bytes>>,
    /// Bytes changed since the last checkpoint.
    changed_bytes: usize,
}

impl StagedTable {
    /// Opens a file that was staged before.
    pub fn open(disk: &Arc<dyn Disk>, path: &Path) -> Result<Self, Error> {
        let tables = Tables::open(Arc::clone(disk), path, options())?;
        let Applied { term, index, .. } = tables.applied()?;
        let (applied, rows) = (LogId { term, index }, WorkingSet::new());
        Ok(Self { tables, applied, confirmed: index, rows, unwritten: BTreeMap::new(), changed_bytes: 0 })
    }

    /// The last entry in the rows.
    pub fn applied(&self) -> LogId {
        self.applied
    }

    /// The last index at which the state is known to equal the leader's.
    pub fn confirmed(&self) -> u64 {
        self.confirmed
    }

    /// Runs one of the engine's views, loading the rows that it needs.
    pub fn view<T>(&mut self, view: impl Fn(&WorkingSet) -> Result<T, Needs>) -> Result<T, Error> {
        self.bound_memory()?;
        loop {
            match view(&self.rows) {
                Ok(found) => return Ok(found),
                Err(needs) => self.load(&needs)?,
            }
        }
    }

    /// Applies the next entry. Its effects are returned for inspection and must not be performed.
    pub fn replay(&mut self, id: LogId, entry: Option<&Entry>) -> Result<Effects, Error> {
        let mut effects = Effects::none();
        if let Some(entry) = entry {
            if let Some(Command::Maintain(Maintain { digest: Some(live), .. })) = &entry.command {
                if self.view(view::meta)?.digest != *live {
                    return Err(Error::Inconsistent(format!(
                        "the state before entry {id} differs from the leader's"
                    )));
                }
                self.confirmed = id.index;
            }
            self.bound_memory()?;
            effects = loop {
                match try_apply(&mut self.rows, id, entry) {
                    Ok(effects) => break effects,
                    Err(needs) => self.load(&needs)?,
                }
            };
            for (key, value) in self.rows.take_writes() {
                self.changed_bytes += key.as_bytes().len() + value.as_ref().map_or(0, Bytes::len);
                if value.is_some() || !mutants::active("staged-deletions-lost") {
                    self.unwritten.insert(key, value);
                }
            }
        }
        self.applied = id;
        Ok(effects)
    }

    /// Appends the entry that starts a new lineage. Its term exceeds `highest_term`. Returns the state digest.
    pub(super) fn adopt(mut self, operation: Operation, highest_term: u64) -> Result<u64, Error> {
        let leap = if mutants::active("founding-term-not-raised") { 1 } else { TERM_LEAP };
        let id = LogId {
            term: self.applied.term.max(highest_term).saturating_add(leap),
            index: self.applied.index + 1,
        };
        // An empty learner rejects a leader whose term is further ahead.
        if u32::try_from(id.term).is_err() {
            return Err(Error::Inconsistent(format!("Raft term {} is too high for a new lineage", id.term)));
        }
        let (at, command) = (self.view(view::meta)?.at.into(), Some(operation.into()));
        self.replay(id, Some(&Entry { at, cluster_version: BACKUP_SINCE, command }))?;
        if !mutants::active("adoption-not-stored") {
            self.checkpoint()?;
        }
        Ok(self.view(view::meta)?.digest)
    }

    pub(super) fn checkpoint(&mut self) -> Result<(), Error> {
        let writes =
            std::mem::take(&mut self.unwritten).into_iter().map(|(key, value)| (key.into_bytes(), value));
        let applied = Applied { index: self.applied.index, term: self.applied.term, ..Applied::default() };
        self.changed_bytes = 0;
        Ok(self.tables.store(Batch { writes: writes.collect(), applied }, Durability::Checkpoint)?)
    }

    /// Stores pending changes and frees the cached rows.
    pub(super) fn flush(&mut self) -> Result<(), Error> {
        self.checkpoint()?;
        self.rows = WorkingSet::new();
        Ok(())
    }

    fn bound_memory(&mut self) -> Result<(), Error> {
        self.rows.forget_many_ranges();
        if self.rows.bytes().max(self.changed_bytes) > BATCH_BYTES {
            if self.changed_bytes > 0 {
                self.checkpoint()?;
            }
            self.rows = WorkingSet::new();
        }
        Ok(())
    }

    fn load(&mut self, needs: &Needs) -> Result<(), Error> {
        for key in &needs.keys {
            let value =
                self.unwritten.get(key).cloned().map_or_else(|| self.tables.get(key.as_bytes()), Ok)?;
            self.rows.load(key.clone(), value)?;
        }
        for range in &needs.ranges {
            let newer = self.unwritten.range(&range.from..).take_while(|(key, _)| **key < range.to);
            // Each deletion may hide one stored row.
            let limit =
                range.limit.saturating_add(newer.clone().filter(|(_, value)| value.is_none()).count());
            let stored = self.tables.scan(range.from.as_bytes(), range.to.as_bytes(), limit)?;
            let mut merged: BTreeMap<_, _> =
                stored.into_iter().map(|(key, it)| (Key::from_bytes(key), Some(it))).collect();
            merged.extend(newer.take(limit).map(|(key, value)| (key.clone(), value.clone())));
            let rows = merged.into_iter().filter_map(|(key, value)| Some((key, value?))).take(range.limit);
            self.rows.load_range(range, rows.collect())?;
        }
        Ok(())
    }
}
