//! A memory limit that the partitions of a node share.
//!
//! A busy partition may use memory that idle ones do not need. Once the total exceeds the limit, each partition above
//! an even share releases its excess in its own next step (`core`, `checkpoints`).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Debug)]
struct Pool {
    bytes_max: usize,
    held: AtomicUsize,
    members: AtomicUsize,
}

/// A memory budget. Clones share it.
#[derive(Debug, Clone)]
pub struct Budget(Arc<Pool>);

/// One member's usage of the budget, released on drop.
#[derive(Debug)]
pub struct Share {
    pool: Arc<Pool>,
    held: usize,
}

impl Budget {
    /// Limits all members together to about `bytes_max`.
    pub fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Pool { bytes_max, held: AtomicUsize::new(0), members: AtomicUsize::new(0) }))
    }

    /// Total bytes held by all members.
    pub fn held(&self) -> usize {
        self.0.held.load(Ordering::Relaxed)
    }

    /// A new member's share, empty.
    pub fn share(&self) -> Share {
        self.0.members.fetch_add(1, Ordering::Relaxed);
        Share { pool: Arc::clone(&self.0), held: 0 }
    }
}

impl Share {
    /// Bytes that this member holds.
    pub fn held(&self) -> usize {
        self.held
    }

    /// Whether, with this member at `bytes`, the total would exceed `times` the limit and this member would exceed an
    /// even share of that.
    pub fn is_beyond(&self, times: usize, bytes: usize) -> bool {
        let Pool { bytes_max, held, members } = &*self.pool;
        let (all, bound) =
            (held.load(Ordering::Relaxed) - self.held + bytes, bytes_max.saturating_mul(times));
        all > bound && bytes > bound / members.load(Ordering::Relaxed).max(1)
    }

    /// Sets this member's usage. If the total exceeds the limit and this member exceeds an even share, returns the
    /// bytes that it may retain.
    pub fn hold(&mut self, bytes: usize) -> Option<usize> {
        let Pool { bytes_max, held, members } = &*self.pool;
        held.fetch_add(bytes, Ordering::Relaxed);
        let all = held.fetch_sub(self.held, Ordering::Relaxed) - self.held;
        self.held = bytes;
        let even = bytes_max / members.load(Ordering::Relaxed).max(1);
        let excess = all.saturating_sub(*bytes_max);
        (excess > 0 && bytes > even).then(|| even.max(bytes.saturating_sub(excess)))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.pool.held.fetch_sub(self.held, Ordering::Relaxed);
        self.pool.members.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_may_use_memory_that_others_do_not_need() {
        let budget = Budget::new(100);
        let (mut busy, mut quiet) = (budget.share(), budget.share());
        assert_eq!(quiet.hold(10), None);
        assert_eq!(busy.hold(90), None);
        assert_eq!(busy.hold(95), Some(90));
        assert_eq!(budget.held(), 105);
    }

    #[test]
    fn a_member_within_an_even_share_keeps_it() {
        let budget = Budget::new(100);
        let (mut large, mut small) = (budget.share(), budget.share());
        assert_eq!(large.hold(120), Some(100));
        assert_eq!(small.hold(50), None);
        assert_eq!(large.hold(120), Some(50));
    }

    #[test]
    fn dropping_a_share_releases_its_bytes() {
        let budget = Budget::new(100);
        let (mut stays, mut leaves) = (budget.share(), budget.share());
        leaves.hold(100);
        assert_eq!(stays.hold(60), Some(50));
        drop(leaves);
        assert_eq!((stays.hold(100), budget.held()), (None, 100));
    }
}
