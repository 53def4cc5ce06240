//! Tracks which schedules have changed since `schedules::ticker` last polled the partition.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use engine::time::Timestamp;
use tokio::sync::Notify;

/// The next tick of each schedule that has changed, by its name.
type Moved = BTreeMap<String, Option<Timestamp>>;

/// Written by a partition's leader, taken by one ticker.
#[derive(Debug, Default)]
pub struct ScheduleMoves {
    /// `None`: any may have changed.
    moved: Mutex<Option<Moved>>,
    notify: Notify,
}

impl ScheduleMoves {
    fn lock(&self) -> MutexGuard<'_, Option<Moved>> {
        self.moved.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A change of this schedule is committed.
    pub(crate) fn of_one(&self, name: String, next: Option<Timestamp>) {
        if let Some(moved) = &mut *self.lock() {
            moved.insert(name, next);
        }
        self.notify.notify_one();
    }

    /// Marks all schedules as changed, because another replica may have led meanwhile.
    pub(crate) fn of_any(&self) {
        *self.lock() = None;
        self.notify.notify_one();
    }

    /// The changes since the last call; `None` if they are unknown.
    pub fn take(&self) -> Option<Moved> {
        self.lock().replace(Moved::new())
    }

    /// Waits until there may be changes.
    pub async fn until_some(&self) {
        self.notify.notified().await;
    }
}
