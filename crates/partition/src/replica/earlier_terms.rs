//! Accepts the result of an entity batch that an earlier leader dispatched.
//!
//! A leader builds batches from uncommitted entries, so the engine accepts a result only in the term of its batch. If
//! all of those entries did commit, this leader could have built the same batch, and proposes the result under its own
//! term. The engine still checks lineage, lease epoch, incarnation and batch number.

use engine::partition::command::CompleteEntityBatch;

use crate::core::Partition;
use crate::mutants;

impl Partition {
    /// The log index for a batch's token.
    pub(crate) fn batch_position(&self) -> u64 {
        if self.applied == self.committed {
            // The last entry may be an empty one, which the timeline omits.
            self.timeline.last_of(self.applied.term).unwrap_or(0)
        } else {
            self.applied.index
        }
    }

    pub(crate) fn adopt_batch_result(&self, result: &mut CompleteEntityBatch) {
        let built_at = std::mem::take(&mut result.built_at);
        let is_committed =
            self.timeline.last_of(result.epoch.term).is_some_and(|last| (1..=last).contains(&built_at));
        if is_committed || mutants::active("batch-of-lost-entries-accepted") {
            result.epoch.term = self.group.term();
        }
    }
}
