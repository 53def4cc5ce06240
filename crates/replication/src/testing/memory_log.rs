//! An in-memory WAL for one group, which separates durable from unsynced records.
//!
//! A crash keeps a prefix of the unsynced records, like a torn tail. Corruption of the last synced records also looks
//! like a torn tail, unless a durability marker covers them.

use bytes::Bytes;
use prost::Message as _;
use storage::log::Tail;
use storage::{GroupLog, Record, SurvivingTail};

use crate::format::{EntryBytes, StateBytes, kind_of};
use crate::types::{EntryKind, LogId};

/// The command in an entry of a [`Record::Entries`], if it has one.
pub fn proposed(entry: &Bytes) -> Option<Bytes> {
    let entry = EntryBytes::decode(entry.clone()).ok()?.entry(0).ok()?;
    (kind_of(&entry) == EntryKind::Command).then_some(entry.data)
}

/// The log of one group on one node.
#[derive(Debug, Clone, Default)]
pub struct MemoryLog {
    durable: Option<GroupLog>,
    pending: Vec<Record>,
    /// The durable log before the last sync; `None` once a durability marker covers that sync.
    before: Option<GroupLog>,
}

impl MemoryLog {
    /// Writes records, not durable yet.
    pub fn append(&mut self, records: &[Record]) {
        self.pending.extend(records.iter().cloned());
    }

    /// Makes everything written durable.
    pub fn sync(&mut self) {
        if !self.pending.is_empty() {
            self.before = self.durable.clone();
        }
        self.crash(usize::MAX);
    }

    /// Syncs and writes a durability marker.
    pub fn mark_durable(&mut self) {
        self.sync();
        self.before = None;
    }

    /// Drops all unsynced records except the first `kept`.
    pub fn crash(&mut self, kept: usize) {
        for record in self.pending.drain(..).take(kept) {
            take(&mut self.durable, record);
        }
    }

    /// Marks the tail as truncated.
    pub fn cut(&mut self) {
        if let Some(log) = &mut self.durable {
            log.tail = Tail::Cut;
        }
    }

    /// The log after corruption of the last synced records, which look like a torn tail if they have no marker.
    pub fn with_corrupt_tail(&self) -> Option<Self> {
        let durable = self.before.clone().map(|log| GroupLog { tail: Tail::Cut, ..log })?;
        Some(Self { durable: Some(durable), ..Self::default() })
    }

    /// What a restart would find after mid-log corruption.
    pub fn remains(&self) -> Option<SurvivingTail> {
        let log = self.durable.as_ref()?;
        Some(SurvivingTail {
            state: log.state.clone()?,
            index: log.last(),
            entry: log.entries.last()?.clone(),
        })
    }

    /// Number of unsynced records.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// What a restart would find.
    pub fn durable(&self) -> Option<&GroupLog> {
        self.durable.as_ref()
    }

    /// Whether a restart would find an entry with this position, or its compaction.
    pub fn holds_id(&self, id: LogId) -> bool {
        let Some(log) = &self.durable else { return id.index == 0 };
        let offset = id.index.checked_sub(log.first).and_then(|offset| usize::try_from(offset).ok());
        let entry = offset.and_then(|offset| log.entries.get(offset));
        let term = entry.and_then(|bytes| EntryBytes::decode(bytes.clone()).ok()).map(|entry| entry.term);
        id.index <= log.compacted || term == Some(id.term)
    }

    /// The term a restart would begin with.
    pub fn durable_term(&self) -> u64 {
        let Some(log) = &self.durable else { return 0 };
        let state = log.state.as_ref().and_then(|state| StateBytes::decoded(state).ok());
        let last = log.entries.last().and_then(|entry| EntryBytes::decode(entry.clone()).ok());
        state.map_or(0, |state| state.term).max(last.map_or(0, |entry| entry.term))
    }

    /// Whether the entry at `index` is durable, with exactly these bytes. A compacted one is.
    pub fn holds(&self, index: u64, bytes: &[u8]) -> bool {
        let Some(log) = &self.durable else { return false };
        if index <= log.compacted {
            return true;
        }
        let offset = index.checked_sub(log.first).and_then(|offset| usize::try_from(offset).ok());
        offset.and_then(|offset| log.entries.get(offset)).is_some_and(|held| held == bytes)
    }
}

fn take(log: &mut Option<GroupLog>, record: Record) {
    let log = log.get_or_insert_with(|| GroupLog { first: 1, ..GroupLog::default() });
    match record {
        Record::Opened { .. } => {}
        Record::Entries { first, entries, .. } => {
            let keep = usize::try_from(first.saturating_sub(log.first)).unwrap_or(usize::MAX);
            log.entries.truncate(keep);
            log.entries.extend(entries);
        }
        Record::State { state, .. } => (log.state, log.tail) = (Some(state), Tail::Whole),
        Record::Compacted { upto, .. } => {
            let gone = usize::try_from((upto + 1).saturating_sub(log.first)).unwrap_or(usize::MAX);
            log.entries.drain(..gone.min(log.entries.len()));
            log.compacted = log.compacted.max(upto);
            log.first = log.first.max(upto + 1);
        }
        Record::Sealed { .. } => log.sealed = true,
        Record::Destroyed { .. } => *log = GroupLog { first: 1, ..GroupLog::default() },
    }
}
