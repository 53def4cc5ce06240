//! Keeps one owner across the locations to which a hub has been backed up.
//!
//! Each location has a history of its own, and their records name each other. An owner follows those names, and in
//! every other location it either ends the history or yields. It never ignores a head that may belong to a running
//! hub, so two owners cannot both continue once one of them has read both locations.

use std::collections::BTreeSet;

use engine::catalog::HubView;
use engine::time::Timestamp;

use super::{Cause, Decision, Histories, History, LocalCatalog, Record, incarnation};

/// Bounds the search, whatever the stores contain.
pub const LOCATIONS_MAX: usize = 64;

/// Orders changes of ownership. Each has a higher lineage than those that it descends from; time breaks a tie.
type Rank = (u64, Timestamp);

/// A first record that is no transfer stands for those in earlier locations, and loses a tie.
fn rank(record: &Record) -> Rank {
    (record.lineage, if record.cause().is_transfer() { record.time() } else { Timestamp::ZERO })
}

/// The records by which a hub has arrived in a location or in a cluster.
fn arrivals<'a>(records: &'a [&'a Record]) -> impl Iterator<Item = &'a Record> {
    records.iter().enumerate().filter(|(at, it)| *at == 0 || it.cause().is_transfer()).map(|(_, it)| *it)
}

/// A search through the other locations of one hub.
#[derive(Debug)]
pub struct OtherLocations {
    hub: HubView,
    own: Option<History>,
    rank: Rank,
    /// Of the hub, and of its predecessors and successors in the histories read so far.
    incarnations: BTreeSet<String>,
    clusters: BTreeSet<String>,
    /// Every location that is named, and how many of them were handed out.
    urls: Vec<String>,
    visited: usize,
    /// The hub's current location, until it is handed out.
    own_url: Option<String>,
    /// The location of the hub's source, if nothing else names it.
    source_only: Option<String>,
}

impl OtherLocations {
    /// `cluster` is the hub's backup id. `own` is its history in its current location, unless its backup is disabled.
    pub fn new(hub: &HubView, cluster: &str, own: Option<&History>) -> Self {
        let origin = hub.origin.as_ref();
        let has_arrived = own.is_none() || origin.is_some_and(|it| it.supersedes || it.attested);
        let mut search = Self {
            hub: hub.clone(),
            own: own.cloned(),
            rank: if has_arrived { (hub.lineage().0, hub.created) } else { (0, Timestamp::ZERO) },
            incarnations: BTreeSet::from([incarnation(hub)]),
            clusters: BTreeSet::from([cluster.to_owned()]),
            urls: Vec::new(),
            visited: 0,
            own_url: hub.backup.is_enabled().then(|| hub.backup.url.clone()),
            source_only: None,
        };
        hub.former_locations.iter().for_each(|url| search.add(url));
        if let Some(own) = own {
            search.rank = arrivals(&search.records(own)).map(rank).fold(search.rank, Ord::max);
            search.follow(own);
        }
        if let Some(origin) = origin.filter(|it| !search.urls.contains(&it.url)) {
            search.add(&origin.url);
            search.source_only = Some(origin.url.clone());
        }
        search
    }

    fn add(&mut self, url: &str) {
        let is_new = !url.is_empty() && url != self.hub.backup.url && self.urls.iter().all(|it| it != url);
        if is_new && self.urls.len() < LOCATIONS_MAX {
            self.urls.push(url.to_owned());
        }
    }

    /// The next location to read. The hub's own comes last: a hub that moves there may start a second history.
    pub fn next_url(&mut self) -> Option<String> {
        if let Some(url) = self.urls.get(self.visited) {
            self.visited += 1;
            return Some(url.clone());
        }
        let has_moved = self.urls.len() > usize::from(self.source_only.is_some());
        self.own_url.take().filter(|_| has_moved)
    }

    /// The hub's other histories at `url`. A hub that was replaced while that store was down is known only by its cluster.
    pub fn find<'a>(&self, url: &str, histories: &'a Histories) -> Vec<&'a History> {
        if let Some(origin) = self.hub.origin.as_ref().filter(|_| self.source_only.as_deref() == Some(url)) {
            return Vec::from_iter(histories.of_archive(&origin.archive));
        }
        let (mut found, is_own) = (Vec::from_iter(&histories.all), url == self.hub.backup.url);
        found.retain(|history| history.owners().any(|it| self.incarnations.contains(&it.incarnation)));
        if is_own {
            found.retain(|it| it.founding(&self.hub.backup.archive).is_none());
        } else if found.is_empty() {
            found.extend(histories.all.iter().rfind(|it| self.clusters.iter().any(|id| it.involves(id))));
        }
        found
    }

    /// Adds the locations that a history of the hub names.
    pub fn follow(&mut self, history: &History) {
        for record in self.records(history) {
            self.incarnations.extend(Some(record.incarnation.clone()).filter(|it| !it.is_empty()));
            self.clusters.insert(record.cluster.clone());
            record.former_locations.iter().chain([&record.moved_to]).for_each(|url| self.add(url));
        }
    }

    /// Leaves out the earlier and later hubs of this name, whose lineages and locations are unrelated.
    fn records<'a>(&self, history: &'a History) -> Vec<&'a Record> {
        let mut records = Vec::from_iter(history.owners());
        let is_known = |it: &&Record| self.incarnations.contains(&it.incarnation);
        let starts_hub = |it: &Record| {
            matches!(it.cause(), Cause::Enabled | Cause::Restored)
                && !it.is_derived
                && history.founding(&it.parent).is_none()
        };
        let has_moved_in = |it: &Record| {
            it.former_locations.iter().any(|url| self.urls.contains(url) || *url == self.hub.backup.url)
        };
        if let Some(last) = records.iter().rposition(is_known) {
            let later = records.iter().skip(last + 1).position(|it| starts_hub(it) && !has_moved_in(it));
            records.truncate(later.map_or(usize::MAX, |at| last + 1 + at));
        }
        let first = records.iter().position(is_known).map_or(records.len(), |at| at + 1);
        let start = records.iter().take(first).rposition(|it| starts_hub(it));
        records.split_off(start.unwrap_or(0))
    }

    /// What the hub must do about its history in another location. The catalog must be read after that history.
    pub fn decide(&self, catalog: &LocalCatalog, other: &History) -> Decision {
        let (hub, head, records) = (&self.hub, other.head(), self.records(other));
        // Two URLs can name one store.
        if head.archive == hub.backup.archive && !head.cause().is_end() {
            return Decision::Current;
        }
        let (cluster, to) = (&catalog.backups.cluster, &hub.backup.url);
        if catalog.owns_given(other, self.own.as_ref()) {
            let is_outdated = head.cause() == Cause::Detached && head.moved_to != *to && !to.is_empty();
            if head.cause().is_end() && !is_outdated {
                return Decision::Current;
            }
            // In this catalog's name and below its generations, so that it still owns a head that it has inherited.
            let own = Record {
                cluster: cluster.clone(),
                hub_id: hub.id.0,
                incarnation: incarnation(hub),
                generation: 0,
                is_derived: false,
                ..head.clone()
            };
            return Decision::Append(own.detached(to, catalog.now));
        }
        let is_foreign = |it: &Record| it.cause().is_transfer() || it.cluster != *cluster;
        let outranks = |it: &Record| is_foreign(it) && !catalog.is_of(it, hub) && rank(it) > self.rank;
        let last = records.last().copied().unwrap_or(head);
        if last.cause() != Cause::Deleted && arrivals(&records).any(outranks) {
            Decision::Superseded(None)
        } else if last.cause().is_end() || last.number != head.number {
            Decision::Current
        } else if head.cluster != *cluster || arrivals(&records).all(|it| it.lineage < self.rank.0) {
            // A derived record would not freeze its hub.
            Decision::Append(Record { is_derived: false, ..head.detached(to, catalog.now) })
        } else {
            // A copy of this cluster runs there, and this one has not taken over from it.
            Decision::Superseded(None)
        }
    }
}
