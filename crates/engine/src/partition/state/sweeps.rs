//! Pending cleanup and notifications for ended executions and instances, one row each.
//!
//! The row remains until `apply::sweep` has finished, so an interrupted sweep resumes.

use crate::partition::command::{Command, Sweep};
use crate::partition::effect::Effect;
use crate::partition::state::instances::Instance;
use crate::partition::state::{State, keys};
use crate::rows::Row;

/// The stored row.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct SweepRow {
    #[prost(string, tag = "1")]
    pub(crate) instance: String,
    /// The execution whose open tasks are deleted; 0 for none.
    #[prost(uint64, tag = "2")]
    pub(crate) execution: u64,
    /// Also deletes the execution's history and list of children.
    #[prost(bool, tag = "3")]
    pub(crate) history: bool,
    /// The incarnation whose inbox is deleted; 0 for none.
    #[prost(uint64, tag = "4")]
    pub(crate) inbox: u64,
    /// The incarnation whose payloads are deleted; 0 for none.
    #[prost(uint64, tag = "5")]
    pub(crate) values: u64,
    /// A [`ChildrenAction`]'s number.
    #[prost(uint32, tag = "6")]
    pub(crate) children: u32,
    /// The cursor while children are being notified.
    #[prost(bytes = "bytes", tag = "8")]
    pub(crate) after: bytes::Bytes,
    /// The instance's family, if children of earlier executions are included; otherwise 0.
    #[prost(uint64, tag = "9")]
    pub(crate) family: u64,
    /// The termination reason, until every child has been sent it.
    #[prost(string, optional, tag = "200")]
    pub(crate) reason: Option<String>,
}

impl Row for SweepRow {}

/// What a sweep does with an execution's children.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChildrenAction {
    /// They are unaffected.
    Left,
    /// Ended children are purged when the list is deleted.
    Purged,
    /// They are terminated, before anything is removed.
    Terminated,
    /// They keep running, and move under the instance's family.
    Kept,
}

impl SweepRow {
    pub(crate) fn children(&self) -> ChildrenAction {
        match self.children {
            1 => ChildrenAction::Purged,
            2 => ChildrenAction::Terminated,
            3 => ChildrenAction::Kept,
            _ => ChildrenAction::Left,
        }
    }

    pub(crate) fn set_children(&mut self, action: ChildrenAction) {
        self.children = match action {
            ChildrenAction::Left => 0,
            ChildrenAction::Purged => 1,
            ChildrenAction::Terminated => 2,
            ChildrenAction::Kept => 3,
        };
    }
}

impl State<'_> {
    /// Schedules rows for deletion by later entries.
    pub(crate) fn leave_to_sweep(&mut self, instance: &Instance, mut row: SweepRow) {
        row.instance = instance.id.as_str().to_owned();
        let number = self.meta.take_number();
        self.tx.insert(keys::sweep(&instance.id, number), &row);
        let follow_up = Sweep { instance: row.instance };
        self.effect(Effect::follow_up(Command::Sweep(follow_up)));
    }
}
