//! Publishes the layout that this node has accepted, and wakes tasks when the catalog changes.

use std::sync::Arc;

use control::Layout;
use tokio::sync::watch;

use super::CatalogClient;
use crate::catalog::catalog_cache::cached_layout;
use crate::catalog::layout::CachedPlacements;

#[derive(Debug, Clone, Default)]
pub(super) struct Published {
    /// Replaced after every read, because it also holds liveness and leaders.
    layout: watch::Sender<Arc<Layout>>,
    /// The catalog's applied index and digest at that read, if its leader reports them.
    position: watch::Sender<Option<(u64, u64)>>,
}

/// Wakes all watches when dropped, because a command may commit after its caller has left.
pub(super) struct WakeOnDrop<'a>(pub(super) &'a Published);

impl Drop for WakeOnDrop<'_> {
    fn drop(&mut self) {
        self.0.position.send_modify(|_| {});
    }
}

impl CatalogClient {
    /// The last published layout. It is empty until the first read, and lists no nodes on a single server.
    pub fn cached(&self) -> Arc<Layout> {
        Arc::clone(&self.published.layout.borrow())
    }

    /// Like [`Self::cached`], but falls back to the copy on disk after a restart.
    pub fn last_accepted_layout(&self) -> Arc<Layout> {
        let cached = self.cached();
        if !cached.placements.is_empty() {
            return cached;
        }
        tokio::task::block_in_place(|| cached_layout(&*self.disk, &self.data_dir)).map_or(cached, Arc::new)
    }

    /// Watches for changes from now on.
    pub fn watch(&self) -> CatalogWatch {
        let senders = self.published.clone();
        CatalogWatch {
            layout: senders.layout.subscribe(),
            position: senders.position.subscribe(),
            _senders: senders,
        }
    }

    pub(crate) fn publish(&self, layout: &Arc<Layout>, read: Option<&CachedPlacements>) {
        let (old, position) =
            (self.published.layout.send_replace(Arc::clone(layout)), read.map(|it| it.position));
        // These are read concurrently with the position, so they may catch up one read later.
        let differs = (old.cluster_settings, &old.hubs, &old.nodes)
            != (layout.cluster_settings, &layout.hubs, &layout.nodes);
        self.published.position.send_if_modified(|last| {
            std::mem::replace(last, position) != position || position.is_none() || differs
        });
    }
}

/// Waits for the catalog to change. Changes between two calls are merged, but never missed.
#[derive(Debug, Clone)]
pub struct CatalogWatch {
    layout: watch::Receiver<Arc<Layout>>,
    position: watch::Receiver<Option<(u64, u64)>>,
    /// Keeps both channels open.
    _senders: Published,
}

impl CatalogWatch {
    /// The last published layout.
    pub fn layout(&self) -> Arc<Layout> {
        Arc::clone(&self.layout.borrow())
    }

    /// Returns once any row may have changed. After a command of this node it returns at once, and again when
    /// [`Self::layout`] shows the result.
    pub async fn changed(&mut self) {
        let _open = self.position.changed().await;
    }

    pub(crate) fn mark_seen(&mut self) {
        self.position.mark_unchanged();
    }

    /// Waits for the next published layout. A cluster member publishes one periodically, even without a change.
    pub async fn next_layout(&mut self) -> Arc<Layout> {
        let _open = self.layout.changed().await;
        Arc::clone(&self.layout.borrow_and_update())
    }

    /// Waits for a layout that meets a condition, starting with the current one.
    pub async fn wait_for(&mut self, mut condition: impl FnMut(&Layout) -> bool) -> Arc<Layout> {
        let mut layout = Arc::clone(&self.layout.borrow_and_update());
        while !condition(&layout) {
            layout = self.next_layout().await;
        }
        layout
    }
}
