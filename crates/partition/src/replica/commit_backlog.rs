//! Processes committed entries in bounded portions per round.
//!
//! One message can commit seconds of work. Applying it, or releasing its effects, in one step would
//! stall the runner's other partitions for as long. The rest of the core treats entries queued here
//! as uncommitted.

use std::collections::VecDeque;

use bytes::Bytes;
use engine::id::LogId;
use replication::CommittedEntry;

use crate::core::{Halt, Partition};
use crate::machine::Machine;
use crate::mutants;

/// Committed entries that no round has processed yet.
#[derive(Debug, Default)]
pub(crate) struct CommitBacklog {
    entries: VecDeque<CommittedEntry>,
    /// Rows changed by the entries processed in this round.
    rows: usize,
    /// Rows that a leader proposed in this round and the previous one. The latter extends its portion, or replies would
    /// fall further behind with each round of a cascade.
    proposed: usize,
    proposed_before: usize,
}

impl CommitBacklog {
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &CommittedEntry> {
        self.entries.iter()
    }

    pub(crate) fn add(&mut self, entries: Vec<CommittedEntry>) {
        match self.is_empty() {
            true => self.entries = entries.into(),
            false => self.entries.extend(entries),
        }
    }

    /// Rows that this round has proposed so far.
    pub(crate) fn proposed(&self) -> usize {
        self.proposed
    }

    pub(crate) fn on_proposed(&mut self, rows: usize) {
        self.proposed += rows;
    }

    pub(crate) fn end_round(&mut self) {
        self.rows = 0;
        self.proposed_before = std::mem::take(&mut self.proposed);
        if self.is_empty() {
            self.entries.shrink_to_fit();
        }
    }
}

impl Partition {
    /// Processes committed entries up to this round's limit.
    pub(crate) fn commit_portion(&mut self) -> Result<(), Halt> {
        self.commit_until(match self.machine {
            // At startup a node opens and removes replicas according to its local catalog.
            Machine::Catalog => usize::MAX,
            Machine::Partition { .. } => self.tuning.portion_rows + self.commit_backlog.proposed_before,
        })
    }

    /// Processes committed entries until the round has reached `rows` rows.
    pub(crate) fn commit_until(&mut self, rows: usize) -> Result<(), Halt> {
        while self.commit_backlog.rows < rows
            && let Some(CommittedEntry { id, data, .. }) = self.commit_backlog.entries.pop_front()
        {
            self.on_committed(LogId { term: id.term, index: id.index }, &data)?;
            self.commit_backlog.rows += self.overlay.commit(id.index);
        }
        self.report_digests()
    }

    fn on_committed(&mut self, id: LogId, data: &Bytes) -> Result<(), Halt> {
        self.retain_committed(id, data)?;
        // A leader applied its own entries when it proposed them.
        if id.index > self.applied.index || mutants::active("own-entry-applied-again") {
            self.apply_committed(id, data)?;
        }
        self.committed = id;
        self.timeline.add(id, data);
        Ok(())
    }

    /// Applies an entry on a follower, or an inherited entry on a new leader. Effects are dropped.
    fn apply_committed(&mut self, id: LogId, data: &Bytes) -> Result<(), Halt> {
        if !data.is_empty() && self.keeps_rows() {
            let entry =
                self.machine.decode(data).map_err(|error| Halt::Entry { id, why: error.to_string() })?;
            self.apply_at(id, &entry)?;
            self.last_at = self.last_at.max(entry.at());
            self.overlay.push(id, self.rows.take_changes());
            self.sum_up(id)?;
        }
        self.applied = id;
        Ok(())
    }
}
