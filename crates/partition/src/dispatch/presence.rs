//! Tracks when the workers of each site and app connected to this node, and when the last of them left.
//!
//! Departures are remembered, so that polling cannot miss a short-lived worker.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use platform::clock::Clock;
use serde::{Deserialize, Serialize};

/// Departed apps that are remembered per hub. Unauthenticated workers choose their app's name.
const DEPARTED_MAX: usize = 64;

/// The workers of one site and app at one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerPresence {
    /// Their site.
    pub site: String,
    /// Their app; empty if they name none.
    pub app: String,
    /// Whether at least one is connected.
    pub is_connected: bool,
    /// The time since `is_connected` last changed.
    pub age: Duration,
}

#[derive(Debug, Default)]
struct Entry {
    workers: usize,
    /// When `workers` last became or ceased to be zero.
    since: Duration,
}

/// A hub's workers at this node. Clones share one table.
#[derive(Debug, Clone)]
pub struct Presence {
    entries: Arc<Mutex<BTreeMap<(String, String), Entry>>>,
    clock: Arc<dyn Clock>,
}

/// Counts as a connected worker until it is dropped.
#[derive(Debug)]
pub struct PresenceGuard {
    presence: Presence,
    site_and_app: (String, String),
}

impl Presence {
    /// An empty table.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { entries: Arc::default(), clock }
    }

    /// Registers a connecting worker.
    pub fn enter(&self, site: &str, app: &str) -> PresenceGuard {
        let (site_and_app, mut entries) = ((site.to_owned(), app.to_owned()), self.lock());
        let entry = entries.entry(site_and_app.clone()).or_default();
        if entry.workers == 0 {
            entry.since = self.clock.monotonic();
        }
        entry.workers += 1;
        PresenceGuard { presence: self.clone(), site_and_app }
    }

    /// Connected and departed workers.
    pub fn observations(&self) -> Vec<WorkerPresence> {
        let (entries, now) = (self.lock(), self.clock.monotonic());
        let presences = entries.iter().map(|((site, app), entry)| WorkerPresence {
            site: site.clone(),
            app: app.clone(),
            is_connected: entry.workers > 0,
            age: now.saturating_sub(entry.since),
        });
        presences.collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(String, String), Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for PresenceGuard {
    fn drop(&mut self) {
        let mut entries = self.presence.lock();
        let Some(entry) = entries.get_mut(&self.site_and_app) else { return };
        entry.workers -= 1;
        if entry.workers > 0 {
            return;
        }
        entry.since = self.presence.clock.monotonic();
        let departed = entries.iter().filter(|(_, entry)| entry.workers == 0);
        if departed.clone().count() > DEPARTED_MAX
            && let Some(oldest) =
                departed.min_by_key(|(_, entry)| entry.since).map(|(site_and_app, _)| site_and_app.clone())
        {
            entries.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_app_is_present_until_its_last_worker_leaves_and_departures_are_bounded() {
        let presence = Presence::new(Arc::new(platform::real::RealClock::new()));
        let connected = || presence.observations().iter().filter(|it| it.is_connected).count();
        let last = presence.enter("west", "shop");
        drop(presence.enter("west", "shop"));
        (0..2 * DEPARTED_MAX).for_each(|app| drop(presence.enter("west", &app.to_string())));
        assert_eq!((connected(), presence.observations().len()), (1, DEPARTED_MAX + 1));
        drop(last);
        assert_eq!(connected(), 0);
    }
}
