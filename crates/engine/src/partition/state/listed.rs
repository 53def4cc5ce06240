//! Index of unfinished and unsuccessful instances, by kind and id.
//!
//! Completed instances are not indexed: they are the majority, so a full scan finds them quickly. A
//! successful instance costs one temporary row.

use crate::id::InstanceId;
use crate::partition::state::index::Index;
use crate::partition::state::instances::Instance;
use crate::partition::state::status::StatusName;
use crate::partition::state::{State, keys};
use crate::rows::{Loaded, Row};

/// The stored row; all its data is in the key.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ListedRow {}

impl Row for ListedRow {}

/// A list in the status index. Numbers are part of the row format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Listed {
    Open,
    Failed,
    Terminated,
}

impl Listed {
    /// The list for a status; `None` for completed instances.
    pub(crate) fn of(status: StatusName) -> Option<Self> {
        match status {
            StatusName::Pending | StatusName::Running | StatusName::Suspended => Some(Self::Open),
            StatusName::Failed => Some(Self::Failed),
            StatusName::Terminated => Some(Self::Terminated),
            StatusName::Completed => None,
        }
    }

    pub(crate) fn number(self) -> u8 {
        match self {
            Self::Open => 1,
            Self::Failed => 2,
            Self::Terminated => 3,
        }
    }
}

impl State<'_> {
    /// Requests the index rows that may be deleted when an open instance changes its status.
    pub(crate) fn want_listed(&self, instance: &Instance) -> Loaded<()> {
        let class = instance.class().filter(|_| self.meta.indexes(Index::Creation, &instance.id));
        let by_state = class.map(|class| instance.index_key(class.prefix()));
        self.tx.want(by_state.into_iter().chain([keys::listed(Listed::Open.number(), &instance.id)]))
    }

    /// Moves an instance from the list of one status to that of another.
    pub(crate) fn list(
        &mut self,
        instance: &Instance,
        before: Option<StatusName>,
        after: Option<StatusName>,
    ) -> Loaded<()> {
        let is_new = before.is_none();
        let (before, after) = (before.and_then(Listed::of), after.and_then(Listed::of));
        if before == after {
            return Ok(());
        }
        let key = |listed: Listed, id: &InstanceId| keys::listed(listed.number(), id);
        if let Some(before) = before {
            self.tx.remove(key(before, &instance.id))?;
        }
        match after.map(|after| key(after, &instance.id)) {
            // No list has an instance that did not exist, so its row need not be looked up.
            Some(key) if is_new => self.tx.insert(key, &ListedRow {}),
            Some(key) => self.tx.put(key, &ListedRow {})?,
            None => {}
        }
        Ok(())
    }
}
