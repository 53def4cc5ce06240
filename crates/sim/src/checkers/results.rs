//! OneResultPerTask: at most one result is acknowledged per activity and per turn.
//!
//! OneOwner: a turn or batch result is accepted only in the epoch that dispatched it.

use std::collections::BTreeMap;

use engine::id::Epoch;
use engine::partition::command::ActivityKey;

use crate::violation::{Violation, require};

/// Acknowledged results.
#[derive(Debug, Default)]
pub struct Results {
    activities: BTreeMap<ActivityKey, String>,
    turns: BTreeMap<(String, String, u64), u64>,
}

impl Results {
    /// Checks an activity result that the partition acknowledged.
    pub fn on_activity(&mut self, key: &ActivityKey, mark: &str) -> Result<(), Violation> {
        let first = self.activities.entry(key.clone()).or_insert_with(|| mark.to_owned());
        require(first == mark, "OneResultPerTask", || {
            format!("{key:?} was answered by {first} and by {mark}, both confirmed")
        })
    }

    /// Checks an acknowledged result that was dispatched in epoch `handed` and accepted in `taken`.
    pub fn on_owner(&self, owner: &str, handed: Epoch, taken: Option<Epoch>) -> Result<(), Violation> {
        require(taken == Some(handed), "OneOwner", || {
            format!("work of {owner} of epoch {handed} counted in {taken:?}")
        })
    }

    /// Checks the turn result of work item `item`, which the partition acknowledged.
    pub fn on_turn(
        &mut self,
        instance: &str,
        execution: &str,
        turn: u64,
        item: u64,
    ) -> Result<(), Violation> {
        let key = (instance.to_owned(), execution.to_owned(), turn);
        let first = *self.turns.entry(key).or_insert(item);
        require(first == item, "OneResultPerTask", || {
            format!("turn {turn} of {instance} was answered by items {first} and {item}, both confirmed")
        })
    }
}
