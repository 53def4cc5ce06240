//! A parent's record of its sub-orchestrations, one row each. A child may be in another partition.
//!
//! Children of the current execution are keyed by execution. Continue-as-new moves them under the
//! instance's family. A row remains while a recursive termination or purge must find the child;
//! removing a child individually notifies its parent.

use crate::id::LogId;
use crate::partition::command::Parent;
use crate::partition::state::State;
use crate::partition::state::instances::Instance;
use crate::partition::state::keys::{self, TaskKey};
use crate::rows::{Loaded, Range, Row, decode};

/// The stored row.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ChildRow {
    /// The child's instance id; empty if the id was invalid, so that no child exists.
    #[prost(string, tag = "1")]
    pub(crate) child: String,
    /// The parent link that was sent to the child.
    #[prost(message, required, tag = "2")]
    pub(crate) parent: Parent,
    #[prost(enumeration = "ChildStatus", tag = "3")]
    pub(crate) standing: i32,
}

/// A child's status as known to its parent. Numbers are part of the row format and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum ChildStatus {
    Ended = 0,
    Open = 1,
    /// The row stays, because a rewind creates the child again.
    Removed = 2,
}

impl Row for ChildRow {}

impl State<'_> {
    pub(crate) fn open_child(&mut self, instance: &mut Instance, task: TaskKey, row: &ChildRow) {
        self.tx.insert(keys::child(instance.row.number, task), row);
        instance.row.children += 1;
        instance.row.open_children += u32::from(row.standing() == ChildStatus::Open);
    }

    /// All children of the execution, in scheduling order.
    pub(crate) fn children(&self, instance: &Instance) -> Loaded<Vec<(TaskKey, ChildRow)>> {
        let count = usize::try_from(instance.row.children).unwrap_or(usize::MAX);
        let prefix = keys::of(keys::CHILD, instance.row.number);
        let rows = if count == 0 { Vec::new() } else { self.tx.range(&Range::all(prefix, count))? };
        Ok(rows.iter().filter_map(|(key, bytes)| Some((keys::task_of(key)?, decode(bytes)))).collect())
    }

    /// Stores a child of an ended execution under the instance's family.
    pub(crate) fn keep_child(&mut self, family: u64, task: TaskKey, row: &ChildRow) {
        if row.standing() != ChildStatus::Removed {
            self.tx.insert(keys::earlier_child(family, task), row);
        }
    }

    /// Deletes the row of a removed child.
    pub(crate) fn forget_child(&mut self, instance: &Instance, parent: &Parent) -> Loaded<()> {
        let by = LogId { term: parent.term, index: parent.index };
        let task = TaskKey { by, ordinal: parent.ordinal };
        let present = keys::child(instance.row.number, task);
        let earlier = keys::earlier_child(instance.row.family, task);
        self.tx.want([present.clone(), earlier.clone()])?;
        // Another incarnation of the child has a different parent or parent execution.
        let is_match = |row: &ChildRow| row.parent == *parent;
        if let Some(row) = self.tx.get(&present)?.filter(is_match) {
            self.tx.put(present, &ChildRow { standing: ChildStatus::Removed.into(), ..row })?;
        }
        if self.tx.get(&earlier)?.is_some_and(|row| is_match(&row)) {
            self.tx.remove(earlier)?;
        }
        Ok(())
    }

    /// Marks the child as ended. Returns `false` if it had already ended or is not this instance's child.
    pub(crate) fn close_child(&mut self, instance: &mut Instance, task: TaskKey) -> Loaded<bool> {
        let key = keys::child(instance.row.number, task);
        let known: Option<ChildRow> = self.tx.get(&key)?;
        let Some(row) = known.filter(|row| row.standing() == ChildStatus::Open) else { return Ok(false) };
        instance.row.open_children = instance.row.open_children.saturating_sub(1);
        self.tx.put(key, &ChildRow { standing: ChildStatus::Ended.into(), ..row })?;
        Ok(true)
    }
}
