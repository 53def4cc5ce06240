//! Sizes entity batches by the time that their operations take.
//!
//! A batch commits as a whole, so a long one delays its replies and repeats more after a crash.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{DeliveryId, Matcher, Work};

/// How long a batch should take.
const TARGET: Duration = Duration::from_secs(10);
/// Assumed until an entity name has been measured.
const OPERATION_DEFAULT: Duration = Duration::from_secs(1);
const NAMES_MAX: usize = 4_096;

/// The time per operation, by entity name. It rises at once, and at most halves with each batch.
pub(super) type BatchPace = BTreeMap<String, Duration>;

impl Matcher {
    /// Chooses and records how many of the `ready` operations a hand-out delivers.
    pub(in crate::dispatch) fn size_batch(&mut self, hand_out: DeliveryId, ready: usize) -> usize {
        let Some(out) = self.hand_outs.get_mut(&hand_out) else { return ready };
        let Work::Batch { entity } = &*out.work else { return ready };
        let each = self.batch_pace.get(entity.name()).unwrap_or(&OPERATION_DEFAULT);
        let fitting = usize::try_from(TARGET.as_millis() / each.as_millis().max(1)).unwrap_or(ready);
        let taken = ready.min(fitting.max(1));
        out.operations = u32::try_from(taken).unwrap_or(u32::MAX);
        taken
    }

    /// Learns from the time that a batch has taken so far. Ignores other work.
    pub(super) fn measure_batch(&mut self, hand_out: DeliveryId) {
        let Some(out) = self.hand_outs.get(&hand_out) else { return };
        let (Work::Batch { entity }, Some((_, sent))) = (&*out.work, out.out) else { return };
        let each = self.now.saturating_sub(sent) / out.operations.max(1);
        if let Some(known) = self.batch_pace.get_mut(entity.name()) {
            *known = each.max(*known / 2);
            return;
        }
        if self.batch_pace.len() == NAMES_MAX {
            self.batch_pace.pop_first();
        }
        self.batch_pace.insert(entity.name().to_owned(), each);
    }
}
