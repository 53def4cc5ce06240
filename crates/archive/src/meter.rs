//! Counts the bytes of a transfer.

use std::sync::atomic::{AtomicU64, Ordering};

use engine::catalog::backup::Transferred;

/// Progress that another thread can read.
#[derive(Debug, Default)]
pub struct Meter {
    bytes: AtomicU64,
    total: AtomicU64,
}

impl Meter {
    /// Bytes so far, and in all.
    pub fn read(&self) -> Transferred {
        Transferred { bytes: self.bytes.load(Ordering::Relaxed), total: self.total.load(Ordering::Relaxed) }
    }

    /// Adds to the total.
    pub fn expect(&self, bytes: u64) {
        self.total.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Adds to the bytes so far.
    pub fn advance(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}
