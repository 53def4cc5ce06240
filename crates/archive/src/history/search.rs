//! Finds a hub's histories in other locations. Each location has a history of its own, and their records name each other.

use std::collections::BTreeSet;

use engine::catalog::HubView;

use super::{Cause, Histories, History, Record, incarnation};

/// Bounds the search, whatever the stores contain.
pub const LOCATIONS_MAX: usize = 64;

/// A search from one location of a hub through its others. The caller reads the stores.
#[derive(Debug, Default)]
pub struct LocationSearch {
    /// Where the search began.
    start: String,
    /// Whether a running hub searches, and not a takeover.
    is_of_owner: bool,
    /// Of the hub, and of its predecessors and successors in the histories read so far.
    incarnations: BTreeSet<String>,
    pub(super) clusters: BTreeSet<String>,
    /// Every other location that is named, and how many of them were handed out.
    pub(super) urls: Vec<String>,
    visited: usize,
}

impl LocationSearch {
    /// It knows nothing of the hub until it [follows](Self::follow) a history.
    pub fn new(start: &str) -> Self {
        Self { start: start.to_owned(), ..Self::default() }
    }

    /// Starts from a hub's current location. `cluster` is its backup id.
    pub fn of_hub(hub: &HubView, cluster: &str) -> Self {
        let mut search = Self::new(&hub.backup.url);
        search.incarnations.insert(incarnation(hub));
        search.clusters.insert(cluster.to_owned());
        search.is_of_owner = true;
        hub.former_locations.iter().for_each(|url| search.add(url));
        search
    }

    /// Adds a location that no history may name.
    pub fn add(&mut self, url: &str) {
        let is_new = !url.is_empty() && url != self.start && self.urls.iter().all(|it| it != url);
        if is_new && self.urls.len() < LOCATIONS_MAX {
            self.urls.push(url.to_owned());
        }
    }

    /// The next location to read.
    pub fn next_url(&mut self) -> Option<String> {
        let url = self.urls.get(self.visited)?.clone();
        self.visited += 1;
        Some(url)
    }

    /// The hub's histories at `url`. A hub that was replaced while that store was down is known only by its cluster.
    pub fn find<'a>(&self, url: &str, histories: &'a Histories) -> Vec<&'a History> {
        let mut found = Vec::from_iter(&histories.all);
        found.retain(|history| history.owners().any(|it| self.incarnations.contains(&it.incarnation)));
        if found.is_empty() && url != self.start {
            found.extend(histories.newest_of(|it| self.clusters.contains(&it.cluster)));
        }
        found
    }

    /// The history in the first location that an earlier owner has left for one of the hub's other locations.
    pub fn left_history<'a>(&self, histories: &'a Histories) -> Option<&'a History> {
        // The hub's own claim precedes the record with which it continues that history.
        let is_free = |it: &History| it.claim.as_ref().is_none_or(|it| self.incarnations.contains(&it.by));
        let has_left = |it: &&History| is_free(it) && self.urls.contains(&it.head().moved_to);
        histories.newest_of(|it| self.clusters.contains(&it.cluster)).filter(has_left)
    }

    /// Adds the locations that a history of the hub names.
    pub fn follow(&mut self, history: &History) {
        let records = self.records(history);
        // Catalog snapshots only suggest locations. That justifies checking a takeover, but not freezing at an upgrade.
        let is_taken =
            !self.is_of_owner || records.iter().any(|it| it.cause().is_takeover() && !it.is_derived);
        for record in records {
            self.incarnations.extend(Some(record.incarnation.clone()).filter(|it| !it.is_empty()));
            self.clusters.insert(record.cluster.clone());
            if is_taken || !record.is_derived || record.cause() == Cause::Resumed {
                record.former_locations.iter().for_each(|url| self.add(url));
            }
            self.add(&record.moved_to);
        }
    }

    /// Leaves out the earlier and later hubs of this name, whose lineages and locations are unrelated.
    pub fn records<'a>(&self, history: &'a History) -> Vec<&'a Record> {
        let mut records = Vec::from_iter(history.owners());
        let is_known = |it: &&Record| self.incarnations.contains(&it.incarnation);
        let starts_hub = |it: &Record| {
            matches!(it.cause(), Cause::Enabled | Cause::Restored)
                && !it.is_derived
                && history.founding(&it.parent).is_none()
        };
        let has_moved_in =
            |it: &Record| it.former_locations.iter().any(|url| self.urls.contains(url) || *url == self.start);
        if let Some(last) = records.iter().rposition(is_known) {
            let later = records.iter().skip(last + 1).position(|it| starts_hub(it) && !has_moved_in(it));
            records.truncate(later.map_or(usize::MAX, |at| last + 1 + at));
        }
        let first = records.iter().position(is_known).map_or(records.len(), |at| at + 1);
        let start = records.iter().take(first).rposition(|it| starts_hub(it));
        records.split_off(start.unwrap_or(0))
    }
}
