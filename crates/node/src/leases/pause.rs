//! Measures the pause that clients see during a handover, by reading every partition repeatedly.
//!
//! The pause of a failover is measured from the site's last contact instead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use engine::id::HubId;
use partition::query;
use platform::clock::Clock;
use tokio::task::JoinSet;

use crate::Hub;

/// The time between two reads of a partition.
const READ_EVERY: Duration = Duration::from_millis(10);

/// The probes of the moves that this node advances.
pub(super) type Pauses = BTreeMap<HubId, Pause>;

/// A read probe that runs until dropped.
#[derive(Debug)]
pub(super) struct Pause {
    longest: Arc<AtomicU64>,
    _readers: JoinSet<()>,
}

impl Pause {
    pub(super) fn watch(hub: &Arc<Hub>, clock: &Arc<dyn Clock>) -> Self {
        let (longest, mut readers) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
        for partition in hub.partition_ids() {
            let (hub, longest, clock) = (Arc::clone(hub), Arc::clone(&longest), Arc::clone(clock));
            readers.spawn(async move {
                loop {
                    let sent_at = clock.monotonic();
                    // A failed read counts as waiting time too.
                    drop(hub.query(partition, query::Meta).await);
                    let waited = u64::try_from((clock.monotonic() - sent_at).as_millis()).unwrap_or(u64::MAX);
                    longest.fetch_max(waited, Ordering::Relaxed);
                    tokio::time::sleep(READ_EVERY).await;
                }
            });
        }
        Self { longest, _readers: readers }
    }

    /// The longest duration of one read.
    pub(super) fn longest(&self) -> Duration {
        Duration::from_millis(self.longest.load(Ordering::Relaxed))
    }
}
