//! Keeps one owner across the locations to which a hub has been backed up.
//!
//! In every other location, an owner either ends the history or yields. It never ignores a head that may belong to a
//! running hub, so two owners cannot both continue once one of them has read both locations.

use engine::catalog::HubView;
use engine::time::Timestamp;

use super::{Cause, Decision, Histories, History, LocalCatalog, LocationSearch, Record, incarnation};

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

/// An owner's search through its other locations.
#[derive(Debug)]
pub struct OtherLocations {
    hub: HubView,
    own: Option<History>,
    rank: Rank,
    search: LocationSearch,
    /// The hub's current location, until it is handed out.
    own_url: Option<String>,
    /// The location of the hub's source, if nothing else names it.
    source_only: Option<String>,
}

impl OtherLocations {
    /// `cluster` is the hub's backup id. `own` is its history in its current location, unless its backup is disabled.
    pub fn new(hub: &HubView, cluster: &str, own: Option<&History>) -> Self {
        let (origin, mut search) = (hub.origin.as_ref(), LocationSearch::of_hub(hub, cluster));
        let has_arrived = own.is_none() || origin.is_some_and(|it| it.supersedes || it.attested);
        let mut highest = if has_arrived { (hub.lineage().0, hub.created) } else { (0, Timestamp::ZERO) };
        if let Some(own) = own {
            highest = arrivals(&search.records(own)).map(rank).fold(highest, Ord::max);
            search.follow(own);
        }
        let source_only = origin
            .map(|it| it.url.clone())
            .filter(|url| *url != hub.backup.url && !search.urls.contains(url));
        source_only.iter().for_each(|url| search.add(url));
        let own_url = hub.backup.is_enabled().then(|| hub.backup.url.clone());
        Self { hub: hub.clone(), own: own.cloned(), rank: highest, search, own_url, source_only }
    }

    /// The next location to read. The hub's own comes last: a hub that moves there may start a second history.
    pub fn next_url(&mut self) -> Option<String> {
        let has_moved = self.search.urls.len() > usize::from(self.source_only.is_some());
        self.search.next_url().or_else(|| self.own_url.take().filter(|_| has_moved))
    }

    /// The hub's other histories at `url`.
    pub fn find<'a>(&self, url: &str, histories: &'a Histories) -> Vec<&'a History> {
        if let Some(origin) = self.hub.origin.as_ref().filter(|_| self.source_only.as_deref() == Some(url)) {
            // Release 0.1.0 restored another cluster's hub under its own name as a copy.
            let was_own = |it: &Record| self.search.clusters.contains(&it.cluster);
            let is_promotion =
                |it: &Record| it.cause() == Cause::Promoted && it.lineage == origin.lineage && was_own(it);
            let continues = |it: &&History| {
                origin.supersedes
                    || origin.attested
                    || it.owners().any(is_promotion)
                    || it.at(self.hub.created).is_some_and(was_own)
            };
            return Vec::from_iter(histories.of_archive(&origin.archive).filter(continues));
        }
        let (mut found, own) = (self.search.find(url, histories), &self.hub.backup);
        found.retain(|it| url != own.url || it.founding(&own.archive).is_none());
        found
    }

    /// Adds the locations that a history of the hub names.
    pub fn follow(&mut self, history: &History) {
        self.search.follow(history);
    }

    /// What the hub must do about its history in another location. The catalog must be read after that history.
    pub fn decide(&self, catalog: &LocalCatalog, other: &History) -> Decision {
        let (hub, head, records) = (&self.hub, other.head(), self.search.records(other));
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
                ..head.followed_by(head.cause(), head.time())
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
