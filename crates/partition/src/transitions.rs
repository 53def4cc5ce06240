//! Counts the status changes that a node's leaders commit, for a hub's trend.

use std::sync::atomic::{AtomicU64, Ordering};

use engine::partition::{StatusName, view};

use crate::core::Partition;

/// Status changes since they were last taken.
#[derive(Debug, Default)]
pub struct Transitions {
    started: AtomicU64,
    failed: AtomicU64,
    other: AtomicU64,
}

impl Transitions {
    pub(crate) fn count(&self, status: Option<StatusName>) {
        let counter = match status {
            Some(StatusName::Pending) => &self.started,
            Some(StatusName::Failed) => &self.failed,
            _ => &self.other,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns and resets the numbers of starts, failures and other changes.
    pub fn take(&self) -> [u64; 3] {
        [&self.started, &self.failed, &self.other].map(|counter| counter.swap(0, Ordering::Relaxed))
    }
}

impl Partition {
    /// Pending and running instances, if this replica leads. Unlike a query, it does not wake an idle group.
    pub fn backlog(&mut self) -> Option<u64> {
        self.leads()?;
        let counts = self.see(view::counts).ok()?.by_status;
        Some([StatusName::Pending, StatusName::Running].iter().filter_map(|status| counts.get(status)).sum())
    }
}
