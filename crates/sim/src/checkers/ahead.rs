//! ActivitiesAreCommitted: a conservative hub dispatches no activity before its scheduling entry
//! commits.
//!
//! A speculative hub may, even for a turn that never commits; `results` and `histories` check that
//! such an activity's result is ignored. `cluster::requests` checks that replies and messages wait
//! in both modes.

use std::collections::BTreeSet;

use engine::id::PartitionId;
use engine::partition::command::ActivityKey;
use engine::partition::effect::Durability;

use super::committed::Committed;
use crate::violation::{Violation, require};

/// Activities that a speculative hub dispatched before their scheduling entry committed.
#[derive(Debug, Default)]
pub struct Ahead(BTreeSet<(PartitionId, ActivityKey)>);

impl Ahead {
    /// Checks an activity dispatched when its partition's known commit index is `committed`. Returns whether it is
    /// speculative.
    pub fn on_handed_out(
        &mut self,
        partition: PartitionId,
        key: &ActivityKey,
        committed: u64,
        needed: Durability,
    ) -> Result<bool, Violation> {
        let ahead = key.index > committed;
        require(!ahead || needed == Durability::Proposed, "ActivitiesAreCommitted", || {
            format!("{partition:?} hands out {key:?} at {committed}")
        })?;
        if ahead {
            self.0.insert((partition, key.clone()));
        }
        Ok(ahead)
    }

    /// Clears the recorded activities, and returns how many had a scheduling entry known to be lost.
    pub fn take_lost(&mut self, committed: &Committed) -> u64 {
        let all = std::mem::take(&mut self.0);
        let lost = all.iter().filter(|(partition, key)| committed.is_lost(*partition, key.index, key.term));
        lost.count().try_into().unwrap_or(u64::MAX)
    }
}
