//! Whether this node may act for its partitions: the seeds lease that to it, and as one of them it lets others.
//!
//! What is said takes a few bytes for each node and seed, however many partitions there are, and neither an entry
//! nor the disk: a seed lets others serve for as long as its process lives, whatever becomes of the catalog's
//! group. Not here: what a lease is (`engine::serving`), what a leader does without one (`partition::replica`), and
//! who says that a history is over (`lineages`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::id::{Lineage, NodeId, PartitionId};
use engine::serving::clocks::Clocks;
use engine::serving::lease::{Heard, Lease};
use engine::serving::seed::{Grant, Seed};
use engine::serving::{Group, Lineages};
use platform::Clock;
use tokio::sync::Notify;

use super::lineages::LineageStore;
use crate::config;
use crate::node::Node;
use crate::node::layout::Layout;
use crate::node::opening::CATALOG;
use crate::observe::codes;
use crate::observe::pulse::RoundTrips;
use crate::partition::clock::{AgreedClock, AgreedTime};
use crate::partition::messages::Event;
use crate::partition::mutants;
use crate::partition::serving::{Serving, micros, now};
use crate::transport::frame::{AsksLease, Begun, GrantsLease, Kind};
use crate::transport::links::{Lane, Links};

/// The nodes that hold the catalog; `None`: it has not said.
pub fn seeds(layout: &Layout) -> Option<BTreeSet<NodeId>> {
    if layout.is_kept && mutants::active("seeds-wait-for-the-catalog") {
        return None;
    }
    let placement = layout.placement(CATALOG, PartitionId(0))?;
    Some(placement.replicas.iter().map(|replica| replica.node).collect())
}

/// What a node asks of the seeds, and grants as one.
#[derive(Debug)]
pub(crate) struct Leasing {
    pub(crate) serving: Serving,
    /// What time it is by most of the seeds.
    pub(crate) agreed: AgreedTime,
    pub(super) settings: config::Serving,
    me: NodeId,
    pub(super) links: Links,
    clock: Arc<dyn Clock>,
    inside: Mutex<Inner>,
    /// It is time to ask, or to look what was said.
    moved: Notify,
    opening: Mutex<()>,
}

#[derive(Debug)]
struct Inner {
    lease: Lease,
    seed: Seed,
    clocks: Clocks,
    round_trips: RoundTrips,
    /// Histories that are over. No replica that goes on with one is opened any more.
    over: Lineages,
    /// What this seed has on disk, and what it should have.
    kept: LineageStore,
    wanted: LineageStore,
    /// Seeds that have said that nobody acts by an older history of a group.
    said_over: BTreeMap<(Group, Lineage), BTreeSet<NodeId>>,
}

impl Inner {
    /// What this seed grants, once it has kept for how long: its next process has to know.
    fn grant(&self, mark: u64) -> Option<Grant> {
        let grant = self.seed.grant(mark);
        (grant.length <= self.kept.longest).then_some(grant)
    }
}

impl Leasing {
    pub(crate) fn new(
        settings: config::Serving,
        (me, links): (NodeId, Links),
        clock: Arc<dyn Clock>,
        kept: LineageStore,
    ) -> Self {
        let serving =
            if links.are_some() { Serving::not_yet(Arc::clone(&clock)) } else { Serving::default() };
        let lengths = (settings.lease, kept.longest);
        let seed = Seed::new(lengths, kept.lineages.clone(), now(&*clock));
        let inside = Mutex::new(Inner {
            lease: Lease::default(),
            seed,
            clocks: Clocks::default(),
            round_trips: RoundTrips::default(),
            over: kept.lineages.clone(),
            wanted: LineageStore { longest: settings.lease.max(kept.longest), ..kept.clone() },
            kept,
            said_over: BTreeMap::new(),
        });
        let agreed = AgreedTime::default();
        Self {
            serving,
            agreed,
            settings,
            me,
            links,
            clock,
            inside,
            moved: Notify::new(),
            opening: Mutex::default(),
        }
    }

    /// See [`Node::clock`].
    pub(crate) fn agreed_clock(&self) -> Arc<dyn Clock> {
        Arc::new(AgreedClock { own: Arc::clone(&self.clock), agreed: self.agreed.clone() })
    }

    /// Held while a replica opens, from its lineage check ([`Self::goes_on`]) until it is registered.
    pub(crate) fn lock_opening(&self) -> MutexGuard<'_, ()> {
        self.opening.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Each step leaves it whole.
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The catalog says where its replicas are: those nodes are the seeds.
    pub(super) fn know(&self, layout: &Layout) {
        let Some(seeds) = seeds(layout) else { return };
        let mut inside = self.lock();
        if *inside.lease.seeds() != seeds {
            inside.lease.know(seeds);
            self.moved.notify_one();
        }
    }

    /// A session with a node begins.
    pub(super) fn connected(&self, node: NodeId) {
        if self.lock().lease.seeds().contains(&node) {
            self.moved.notify_one();
        }
    }

    /// Asks every seed; this node may be one.
    fn ask(&self) {
        let (seeds, mark) = {
            let inside = self.lock();
            (inside.lease.seeds().clone(), inside.lease.mark())
        };
        let asks = AsksLease { asked: micros(now(&*self.clock)), mark };
        for seed in seeds {
            if seed == self.me {
                let grant = self.lock().grant(mark);
                grant.inspect(|grant| self.granted(seed, asks.asked, grant));
            } else {
                // Where there is no session, there is another question soon.
                let _sent = self.links.send(seed, Lane::Urgent, Kind::AsksLease(asks));
            }
        }
    }

    /// Another node asks. Only a seed may say yes; one that does not know yet that it is one will be asked again.
    pub(super) fn asked(&self, from: NodeId, asks: AsksLease) {
        let inside = self.lock();
        if inside.lease.seeds().contains(&self.me)
            && let Some(Grant { length, lineages }) = inside.grant(asks.mark)
        {
            let lineages = lineages.iter().map(Begun::from).collect();
            let (length, wall) = (micros(length), micros(self.clock.wall()));
            let grants = GrantsLease { asked: asks.asked, length, lineages, wall };
            let _sent = self.links.send(from, Lane::Urgent, Kind::GrantsLease(grants));
        }
    }

    /// A seed has said yes.
    pub(super) fn heard(&self, from: NodeId, grants: GrantsLease) {
        let (asked, now) = (Duration::from_micros(grants.asked), self.clock.monotonic());
        self.lock().round_trips.answered(from, now.saturating_sub(asked));
        if grants.wall > 0 {
            self.heard_time(from, (asked, now), Duration::from_micros(grants.wall));
        }
        let lineages = grants.lineages.into_iter().map(Into::into).collect();
        let grant = Grant { length: Duration::from_micros(grants.length), lineages };
        self.granted(from, grants.asked, &grant);
    }

    /// Looks once more whether this node's links are slow.
    pub(super) fn look_at_links(&self) -> bool {
        let Inner { round_trips, lease, .. } = &mut *self.lock();
        round_trips.look(lease.seeds())
    }

    /// A seed says what time it is.
    fn heard_time(&self, seed: NodeId, times: (Duration, Duration), wall: Duration) {
        let was_wrong = self.agreed.error(&*self.clock).is_some();
        let now = self.clock.monotonic();
        let own = self.clock.wall().saturating_sub(now);
        let began = {
            let mut inside = self.lock();
            inside.clocks.heard(seed, times, wall);
            inside.clocks.began((self.me, own), inside.lease.seeds(), now)
        };
        self.agreed.set(began);
        if let Some((by, ahead)) = self.agreed.error(&*self.clock).filter(|_| !was_wrong) {
            let (code, ms) = (codes::CLOCK_WRONG.id, by.as_millis());
            tracing::error!(code, ms, ahead, "this node's clock is wrong; it goes by that of most seeds");
        }
    }

    fn granted(&self, seed: NodeId, asked: u64, grant: &Grant) {
        let served = self.serving.lasts();
        let times = (Duration::from_micros(asked), now(&*self.clock));
        let heard = self.lock().lease.granted(seed, times, grant, self.settings.margin);
        let is_news = match heard {
            Heard::Until(until) => {
                self.serving.extend(until);
                served != self.serving.lasts()
            }
            Heard::News(news) => {
                let mut inside = self.lock();
                news.iter().for_each(|(group, lineage)| inside.over.raise(group, lineage));
                true
            }
        };
        if is_news {
            self.moved.notify_one();
        }
    }

    /// Whether a replica may go on with a group's history. One that is open is closed when it may not any more.
    pub(crate) fn goes_on(&self, group: Group, lineage: Lineage) -> bool {
        self.lock().over.count(group, lineage)
    }

    pub(super) fn seeds(&self) -> BTreeSet<NodeId> {
        self.lock().lease.seeds().clone()
    }

    /// As a seed: whether nobody whom it lets serve acts by an older history.
    pub(super) fn is_over(&self, group: Group, lineage: Lineage) -> bool {
        self.lock().seed.is_over(group, lineage, now(&*self.clock))
    }

    /// As a seed: a group's lineage is to be kept, unless it is.
    pub(super) fn want(&self, group: Group, lineage: Lineage) {
        let mut inside = self.lock();
        if inside.lease.seeds().contains(&self.me) && !inside.seed.lineages().knows(group, lineage) {
            inside.wanted.lineages.raise(group, lineage);
            self.moved.notify_one();
        }
    }

    /// What is to be kept, if that is something else than what is.
    pub(super) fn wanted(&self) -> Option<LineageStore> {
        let inside = self.lock();
        (inside.wanted != inside.kept).then(|| inside.wanted.clone())
    }

    /// This is kept from now on.
    pub(super) fn keeps(&self, kept: LineageStore) {
        let at = now(&*self.clock);
        let mut inside = self.lock();
        kept.lineages.iter().for_each(|(group, lineage)| inside.seed.raise(group, lineage, at));
        inside.kept = kept;
    }

    /// A seed says that nobody whom it lets serve acts by an older history.
    pub(super) fn began(&self, seed: NodeId, begun: Begun) {
        self.lock().said_over.entry(begun.into()).or_default().insert(seed);
    }

    /// Whether more than half of the seeds have said so.
    pub(super) fn most_say_over(&self, group: Group, lineage: Lineage) -> bool {
        let inside = self.lock();
        let said = inside.said_over.get(&(group, lineage));
        let seeds = inside.lease.seeds();
        said.is_some_and(|said| said.intersection(seeds).count() > seeds.len() / 2)
    }
}

impl Node {
    /// Whether this node may act for its partitions.
    pub fn serves(&self) -> bool {
        self.hearing.leasing.serving.lasts()
    }

    /// The clock for whatever is compared with a time in a log, or written there: by the seeds' time of day, where
    /// this node's is wrong.
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.hearing.leasing.agreed_clock()
    }

    /// Whether that clock shows the cluster's time: most seeds have said it, or there is no other to ask.
    pub(crate) fn knows_time(&self) -> bool {
        let leasing = &self.hearing.leasing;
        leasing.agreed.is_known()
            || !leasing.links.are_some()
            || leasing.seeds() == BTreeSet::from([leasing.me])
    }

    /// By how much this node's wall clock is wrong, if most of the seeds say so, and whether it is ahead.
    pub fn clock_error(&self) -> Option<(Duration, bool)> {
        self.hearing.leasing.agreed.error(&*self.platform.clock)
    }

    /// The seeds that do not let this node serve now, by name, and how many there are in all.
    pub fn seeds_missing(&self) -> (Vec<String>, usize) {
        let (leasing, layout) = (&self.hearing.leasing, Arc::clone(&self.known.borrow()));
        let inside = leasing.lock();
        let name = |id: NodeId| layout.node(id).map_or_else(|| id.to_string(), |node| node.name.clone());
        (inside.lease.missing(now(&*leasing.clock)).map(name).collect(), inside.lease.seeds().len())
    }

    /// Asks the seeds for as long as it is polled, and says to the replicas here when they may act or may not.
    pub(super) async fn keep_lease(&self) {
        let leasing = &self.hearing.leasing;
        let mut served = false;
        loop {
            if leasing.seeds().contains(&self.gateway().me()) {
                self.keep_histories();
            }
            self.give_up_histories().await;
            leasing.ask();
            let serves = self.serves();
            if serves != served {
                served = serves;
                self.tell_served(serves);
            }
            // Either way it is asked again.
            drop(tokio::time::timeout(leasing.settings.renew, leasing.moved.notified()).await);
        }
    }

    /// Closes replicas whose history is over. Only then may a lease count that brought the news.
    async fn give_up_histories(&self) {
        let leasing = &self.hearing.leasing;
        let news = {
            let inside = leasing.lock();
            inside.lease.lineages().news_in(&inside.over)
        };
        if news.is_empty() {
            return;
        }
        // A replica that is opening may have passed its lineage check already. Wait until the registry lists it.
        tokio::task::block_in_place(|| drop(leasing.lock_opening()));
        for (seat, _) in self.seats.all() {
            let group = (seat.hub, seat.partition);
            if news.count(group, Lineage(seat.key.lineage)) {
                continue;
            }
            let (hub, partition, code) = (group.0.0, group.1.0, codes::HISTORY_OVER.id);
            tracing::error!(code, hub, partition, "the history of a replica is over; it is closed");
            self.close_replica(group, super::Broken::Over).await;
        }
        leasing.lock().lease.adopt(&news);
    }

    fn tell_served(&self, serves: bool) {
        let (missing, seeds) = self.seeds_missing();
        if serves {
            tracing::info!(?missing, seeds, "the seeds let this node serve");
        } else {
            let code = codes::NOT_SERVING.id;
            tracing::error!(code, ?missing, seeds, "this node serves nobody until it hears more seeds");
        }
        self.seats.all().iter().for_each(|(_, address)| address.send(Event::Woke));
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimClock;

    use super::*;

    #[test]
    fn a_clock_that_is_set_back_makes_no_lease_longer() {
        let day = Duration::from_secs(86_400);
        let clock = Arc::new(SimClock::new(day * 2));
        let serving = Serving::not_yet(clock.clone());
        assert!(!serving.lasts());
        serving.extend(now(&*clock) + Duration::from_secs(30));
        clock.advance(Duration::from_secs(29));
        assert!(serving.lasts());
        clock.jump_wall(day);
        clock.advance(Duration::from_secs(1));
        assert!(!serving.lasts());
    }

    #[cfg(feature = "mutants")]
    #[test]
    fn a_lease_by_the_wall_clock_is_found() {
        mutants::set(Some("node-lease-by-the-wall-clock"));
        let found = std::panic::catch_unwind(a_clock_that_is_set_back_makes_no_lease_longer).is_err();
        mutants::set(None);
        assert!(found);
    }
}
