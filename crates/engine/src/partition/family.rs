//! Lists the children that a recursive termination or purge would reach.
//!
//! Their status is omitted, because a parent that has ended or continued as new no longer receives
//! it.

use crate::id::{InstanceId, LogId};
use crate::partition::command::Parent;
use crate::partition::state::children::{ChildRow, ChildStatus};
use crate::partition::state::instances::InstanceRow;
use crate::partition::state::keys::{self, TaskKey};
use crate::rows::{Key, Needs, Range, Transaction, WorkingSet, decode};

/// A parent's record of a sub-orchestration. Also its wire format between nodes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Child {
    /// The child's id; empty if it was removed or never had one.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// The step that began it. An instance of that id with another parent is not this child.
    #[prost(message, required, tag = "2")]
    pub step: Parent,
}

/// Children of all executions of an instance, in scheduling order, starting after a given step.
pub fn children(
    rows: &WorkingSet,
    id: &InstanceId,
    after: Option<&Parent>,
    limit: usize,
) -> Result<Vec<Child>, Needs> {
    let tx = Transaction::new(rows);
    let Some(row) = tx.kept::<InstanceRow>(&keys::instance(id))? else { return Ok(Vec::new()) };
    let after =
        after.map(|step| TaskKey { by: LogId { term: step.term, index: step.index }, ordinal: step.ordinal });
    let page = |table: u8, number: u64, key: fn(u64, TaskKey) -> Key| {
        let all = Range::all(keys::of(table, number), limit);
        let from = after.map_or_else(|| all.from.clone(), |task| key(number, task).next());
        tx.range(&Range { from, ..all })
    };
    let earlier = page(keys::EARLIER_CHILD, row.family, keys::earlier_child)?;
    let present = page(keys::CHILD, row.number, keys::child)?;
    let child = |row: ChildRow| {
        let exists = row.standing() != ChildStatus::Removed;
        Child { instance: if exists { row.child } else { String::new() }, step: row.parent }
    };
    // The children that a reset discarded are later than those that it kept.
    let mut all: Vec<_> = earlier.iter().chain(&present).collect();
    all.sort_by_key(|(key, _)| keys::task_of(key));
    Ok(all.into_iter().take(limit).map(|(_, bytes)| child(decode(bytes))).collect())
}
