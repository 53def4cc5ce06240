//! Accepts the result of an entity batch that an earlier leader dispatched.
//!
//! A leader builds batches from uncommitted entries, so the engine accepts a result only in the term of its batch. If
//! all of those entries did commit, this leader could have built the same batch, and proposes the result under its own
//! term. The engine still checks lineage, lease epoch, incarnation and batch number.

use engine::partition::command::CompleteEntityBatch;

use crate::core::Partition;
use crate::dispatch::RETENTION_SINCE;
use crate::mutants;

/// A batch from before this many elections runs again.
const TERMS_MAX: usize = 16;

impl Partition {
    /// Call before committing the first entry of a later term.
    pub(super) fn record_term_end(&mut self) {
        if self.term_ends.len() == TERMS_MAX {
            self.term_ends.remove(0);
        }
        self.term_ends.push(self.committed);
    }

    /// The log index for a batch's token, or 0 while older nodes could not read such a token.
    pub(crate) fn batch_position(&self) -> u64 {
        if self.tuning.agreed.edition() >= RETENTION_SINCE { self.applied.index } else { 0 }
    }

    pub(crate) fn adopt_batch_result(&self, result: &mut CompleteEntityBatch) {
        let built_at = std::mem::take(&mut result.built_at);
        let end = self.term_ends.iter().find(|end| end.term == result.epoch.term);
        if end.is_some_and(|end| {
            (1..=end.index).contains(&built_at) || mutants::active("batch-of-lost-entries-accepted")
        }) {
            result.epoch.term = self.group.term();
        }
    }
}
