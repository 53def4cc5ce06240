//! Wakes the tasks that follow the catalog before their next poll.

use std::sync::Arc;

use tokio::sync::Notify;

/// Shared by those tasks and by everything that learns of a change first.
#[derive(Debug, Default)]
pub(crate) struct Wakeups {
    /// The catalog has changed, or may have.
    pub(crate) reconciler: Arc<Notify>,
    /// A lease has changed, or may have.
    pub(crate) leases: Notify,
}

impl Wakeups {
    /// Wakes both tasks.
    pub(crate) fn catalog_moved(&self) {
        self.reconciler.notify_one();
        self.leases.notify_one();
    }
}
