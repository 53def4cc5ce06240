//! Which edition all nodes of the cluster know, as this one has heard last.
//!
//! Who would use what older nodes do not know asks here first. Not here: raising it (`node::cluster::editions`), and
//! what an edition is (`engine::catalog`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use engine::catalog::{EDITION, EDITION_OLDEST};

/// See the file's header. Clones are the same.
#[derive(Debug, Clone)]
pub struct Agreed(Arc<AtomicU32>);

impl Default for Agreed {
    /// Nobody is older.
    fn default() -> Self {
        Self(Arc::new(AtomicU32::new(EDITION)))
    }
}

impl Agreed {
    /// The catalog has not been heard: somebody may be older.
    pub fn not_yet() -> Self {
        Self(Arc::new(AtomicU32::new(EDITION_OLDEST)))
    }

    /// What all nodes know.
    pub fn edition(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    /// The oldest edition of a node that this one works with: the one before its own, until all know a later one.
    pub fn oldest(&self) -> u32 {
        self.edition().max(EDITION - 1)
    }

    /// The catalog says so.
    pub(crate) fn hear(&self, edition: u32) {
        self.0.fetch_max(edition, Ordering::Relaxed);
    }
}
