//! Temporarily shrinks an entity's batches after an unacceptable response.
//!
//! The response does not identify the faulty operation, and if it is merely too large there may be none. Each
//! such response quarters the batch size, until the batch passes or a single operation fails. Lost state is
//! relearned the same way.

use std::collections::BTreeMap;

use engine::limits::BATCH_OPERATIONS_MAX;

use crate::dispatch::offer::Work;

/// Reduces the largest batch to one operation by the fourth attempt.
const SHORTER_BY: usize = 4;
/// Maximum tracked entities.
const ENTITIES_MAX: usize = 4_096;

/// Reduced batch sizes by entity.
#[derive(Debug, Default)]
pub(in crate::dispatch) struct BatchSizeLimits {
    entities: BTreeMap<Work, BatchSizeLimit>,
    answers: u64,
}

#[derive(Debug)]
struct BatchSizeLimit {
    /// Operations in a batch.
    width: usize,
    /// Operations left until the normal batch size returns.
    left: usize,
    /// The sequence number of the invalid response, across all entities.
    since: u64,
}

impl BatchSizeLimits {
    /// Records an invalid response to a batch of this size.
    pub(in crate::dispatch) fn on_invalid_response(&mut self, work: Work, operations: usize) {
        self.answers += 1;
        let width = (operations / SHORTER_BY).max(1);
        self.entities.insert(work, BatchSizeLimit { width, left: BATCH_OPERATIONS_MAX, since: self.answers });
        if self.entities.len() > ENTITIES_MAX {
            let recent = self.answers - ENTITIES_MAX as u64 / 2;
            self.entities.retain(|_, limit| limit.since > recent);
        }
    }

    /// How many of a batch's operations to deliver now.
    pub(super) fn take(&mut self, work: &Work, operations: usize) -> usize {
        let Some(limit) = self.entities.get_mut(work) else { return operations };
        let taken = operations.min(limit.width);
        limit.left = limit.left.saturating_sub(taken);
        if limit.left == 0 {
            self.entities.remove(work);
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use engine::id::EntityId;

    use super::*;

    fn entity(key: usize) -> Work {
        Work::Batch { entity: EntityId::parse(&format!("@counter@{key}")).expect("an id") }
    }

    #[test]
    fn batches_shrink_to_one_operation_and_recover_a_hundred_operations_later() {
        let mut batch_size_limits = BatchSizeLimits::default();
        for width in [100, 25, 6, 1] {
            assert_eq!(batch_size_limits.take(&entity(0), 100), width);
            batch_size_limits.on_invalid_response(entity(0), width);
        }
        assert_eq!(batch_size_limits.take(&entity(1), 100), 100, "others are unaffected");
        assert_eq!((0..200).position(|_| batch_size_limits.take(&entity(0), 100) > 1), Some(100));
    }

    #[test]
    fn the_oldest_entities_are_evicted_at_the_limit() {
        let mut batch_size_limits = BatchSizeLimits::default();
        (0..=ENTITIES_MAX).for_each(|key| batch_size_limits.on_invalid_response(entity(key), 8));
        assert_eq!([0, ENTITIES_MAX].map(|key| batch_size_limits.take(&entity(key), 8)), [8, 2]);
    }
}
