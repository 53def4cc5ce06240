//! The deadline of the node lease, as replicas see it. `node::cluster::node_lease` renews it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use platform::Clock;

use super::mutants;

/// Whether a node may act for its partitions now. Clones are the same; one that nobody made says
/// yes forever.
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

    /// Whether it may. Asked at the moment at which something leaves, since a process may stand still for long
    /// between any two others.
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

    /// It may until then, by the clock that it asks.
    pub fn extend(&self, to: Duration) {
        if let Some(until) = &self.0 {
            until.micros.fetch_max(micros(to), Ordering::Relaxed);
        }
    }
}

/// The time that leases are counted in.
pub fn now(clock: &dyn Clock) -> Duration {
    if mutants::active("node-lease-by-the-wall-clock") { clock.wall() } else { clock.monotonic() }
}

pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
