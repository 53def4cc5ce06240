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
    /// The child instance; empty where its id was no id, so that no child exists.
    #[prost(string, tag = "1")]
    pub(crate) child: String,
    /// What the child was told about us.
    #[prost(message, required, tag = "2")]
    pub(crate) parent: Parent,
    #[prost(enumeration = "ChildStatus", tag = "3")]
    pub(crate) standing: i32,
}

/// How a child stands, as far as its parent knows. Numbers are the row format's and never reused.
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

    /// All children of the execution, in the order in which they were asked for.
    pub(crate) fn children(&self, instance: &Instance) -> Loaded<Vec<(TaskKey, ChildRow)>> {
        let count = usize::try_from(instance.row.children).unwrap_or(usize::MAX);
        let room = keys::of(keys::CHILD, instance.row.number);
        let rows = if count == 0 { Vec::new() } else { self.tx.range(&Range::all(room, count))? };
        Ok(rows.iter().filter_map(|(key, bytes)| Some((keys::task_of(key)?, decode(bytes)))).collect())
    }

    /// Puts a child of an execution that is over among the earlier ones.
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
        // Another life of the child has another parent, or another execution of it.
        let is_meant = |row: &ChildRow| row.parent == *parent;
        if let Some(row) = self.tx.get(&present)?.filter(is_meant) {
            self.tx.put(present, &ChildRow { standing: ChildStatus::Removed.into(), ..row })?;
        }
        if self.tx.get(&earlier)?.is_some_and(|row| is_meant(&row)) {
            self.tx.remove(earlier)?;
        }
        Ok(())
    }

    /// Marks the child as ended. False where it was already, or never was ours.
    pub(crate) fn close_child(&mut self, instance: &mut Instance, task: TaskKey) -> Loaded<bool> {
        let key = keys::child(instance.row.number, task);
        let known: Option<ChildRow> = self.tx.get(&key)?;
        let Some(row) = known.filter(|row| row.standing() == ChildStatus::Open) else { return Ok(false) };
        instance.row.open_children = instance.row.open_children.saturating_sub(1);
        self.tx.put(key, &ChildRow { standing: ChildStatus::Ended.into(), ..row })?;
        Ok(true)
    }
}
