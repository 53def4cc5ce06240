//! The deadline of the node lease, as replicas see it. `node::cluster::lease_renewal` renews it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use platform::Clock;

use super::mutants;

/// Whether a node may act for its partitions now. Clones share the deadline. The default never expires.
#[derive(Debug, Clone, Default)]
pub struct Serving(Option<Arc<Until>>);

#[derive(Debug)]
struct Until {
    micros: AtomicU64,
    is_revoked: AtomicBool,
    clock: Arc<dyn Clock>,
}

impl Serving {
    /// Starts without a lease.
    pub fn not_yet(clock: Arc<dyn Clock>) -> Self {
        Self(Some(Arc::new(Until { micros: AtomicU64::new(0), is_revoked: AtomicBool::new(false), clock })))
    }

    /// Whether the lease is valid. Check it immediately before sending, because the process may pause at any point.
    pub fn lasts(&self) -> bool {
        self.0.as_ref().is_none_or(|until| {
            now(&*until.clock) < Duration::from_micros(until.micros.load(Ordering::Relaxed))
                && !until.is_revoked.load(Ordering::Relaxed)
        })
    }

    /// Ends the lease for the life of the process, whatever is granted later.
    pub fn revoke(&self) {
        self.0.as_ref().inspect(|until| until.is_revoked.store(true, Ordering::Relaxed));
    }

    /// Extends the lease until `to`, on the clock of [`Self::now`].
    pub fn extend(&self, to: Duration) {
        if let Some(until) = &self.0 {
            until.micros.fetch_max(micros(to), Ordering::Relaxed);
        }
    }
}

/// The current time on the lease clock.
pub fn now(clock: &dyn Clock) -> Duration {
    if mutants::active("node-lease-by-the-wall-clock") { clock.wall() } else { clock.monotonic() }
}

pub fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
