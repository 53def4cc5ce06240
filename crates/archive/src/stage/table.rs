//! A table file outside any Raft group, to which archived entries are applied.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use engine::catalog::backup::BACKUP_SINCE;
use engine::id::LogId;
use engine::partition::command::{Command, Entry};
use engine::partition::effect::{Effect, Effects, Reply};
use engine::partition::erasure::{ERASURE_SINCE, Erase, ErasedIds, children_of};
use engine::partition::maintenance::{Maintain, Operation};
use engine::partition::{try_apply, view};
use engine::rows::{Key, Needs, WorkingSet};
use platform::Disk;
use storage::tables::snapshot::Rows;
use storage::tables::{Applied, Batch, Durability, Options, Rewritten, Tables};

use crate::erasure::Erasures;
use crate::{Error, mutants};

/// Bytes of rows that are cached, and that are written between two checkpoints.
const BATCH_BYTES: usize = 16 << 20;
/// Task keys are (term, index) without a lineage, and the source may have reached later terms than its archive shows.
const TERM_LEAP: u64 = 65_536;
/// Marks a checkpoint whose file has yet to be rewritten, in case the process stops in between.
const HOLDS_ERASED: &[u8] = b"holds erased data";

pub(super) fn options() -> Options {
    Options { cache_bytes: BATCH_BYTES, verify_bytes_max: 0, ..Options::default() }
}

/// Whether a maintenance entry with these effects was the last step of an erasure.
fn ends_erasure(effects: &Effects) -> bool {
    effects.iter().any(|it| matches!(it, Effect::Reply(Reply::Purged { .. })))
}

/// One partition's state at a cut.
#[derive(Debug)]
pub struct StagedTable {
    tables: Arc<Tables>,
    /// An erasure has ended since the file was created, so the next checkpoint rewrites it.
    pub(super) holds_erased: bool,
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
        let tables = Arc::new(Tables::open(Arc::clone(disk), path, options())?);
        let Applied { term, index, meta } = tables.applied()?;
        let (applied, rows, unwritten) = (LogId { term, index }, WorkingSet::new(), BTreeMap::new());
        let holds_erased = meta == HOLDS_ERASED;
        Ok(Self { tables, holds_erased, applied, confirmed: index, rows, unwritten, changed_bytes: 0 })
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
            self.holds_erased |=
                matches!(entry.command, Some(Command::Maintain(_))) && ends_erasure(&effects);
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

    /// Durably removes what was erased after the time of these rows, with its children. No archived entry can follow.
    pub fn erase(&mut self, erasures: &Erasures) -> Result<(), Error> {
        let Some(ids) = erasures.after(self.view(view::meta)?.at) else { return Ok(()) };
        let children = self.children_of(&ids)?;
        self.remove(ids.with(&children))?;
        self.checkpoint()
    }

    /// The instances that are not in `ids` although their parent is.
    pub(super) fn children_of(&mut self, ids: &ErasedIds) -> Result<Vec<String>, Error> {
        let (mut children, mut cursor) = (Vec::new(), Some(None));
        while let Some(after) = cursor {
            let (found, next) = self.view(|rows| children_of(rows, ids, after.as_ref()))?;
            children.extend(found);
            cursor = next.map(Some);
        }
        Ok(children)
    }

    /// Runs all steps of an erasure, as part of the last entry.
    fn remove(&mut self, ids: ErasedIds) -> Result<(), Error> {
        let (at, mut ids) = (self.view(view::meta)?.at.into(), Some(ids));
        loop {
            let command = Some(Operation::Erase(Erase { id: 0, ids: ids.take() }).into());
            let entry = Entry { at, cluster_version: ERASURE_SINCE, command };
            if ends_erasure(&self.replay(self.applied, Some(&entry))?) {
                return Ok(());
            }
        }
    }

    /// Appends the entry that starts a new lineage, without the `erased` ids. Its term exceeds `highest_term`. Returns
    /// the state digest.
    pub(super) fn adopt(
        mut self,
        operation: Operation,
        highest_term: u64,
        erased: Option<ErasedIds>,
    ) -> Result<u64, Error> {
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
        // Afterwards, because ending an instance sends messages, which belong to the new lineage.
        erased.map_or(Ok(()), |ids| self.remove(ids))?;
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
        let meta = Bytes::from_static(if self.holds_erased { HOLDS_ERASED } else { &[] });
        let batch = Batch { writes: writes.collect(), applied: Applied { meta, ..applied.clone() } };
        self.tables.store(batch, Durability::Checkpoint)?;
        if self.holds_erased {
            self.tables = Arc::new(Rewritten::of(Rows::of(&self.tables)?)?.adopt()?);
            self.tables.store(Batch { writes: Vec::new(), applied }, Durability::Checkpoint)?;
            self.holds_erased = false;
        }
        Ok(())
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
