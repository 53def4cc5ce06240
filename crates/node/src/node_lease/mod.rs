//! The node lease: a node serves its partitions only while a quorum of seed nodes permits it.
//!
//! A renewal costs a few bytes per node and seed node, whatever the number of partitions, and needs neither a log
//! entry nor the disk. A seed node therefore keeps granting while its process lives, even if the catalog's group is
//! down. `engine::serving` has the protocol, and `partition::replica` suspends leaders without a lease.

pub mod lineages;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use control::Layout;
use engine::catalog::{CATALOG, PlacementView};
use engine::id::{Lineage, NodeId, PartitionId};
use engine::serving::clocks::Clocks;
use engine::serving::lease::{GrantOutcome, Lease};
use engine::serving::seed::{Grant, Seed};
use engine::serving::{Group, Lineages};
use partition::mutants;
use partition::serving::{Serving, micros, now};
use platform::Clock;
use runtime::config;
use runtime::observe::codes;
use runtime::observe::watchdog::{ProgressCounter, RoundTrips};
use runtime::transport::frame::{Kind, NewLineage, NodeLeaseGrant, NodeLeaseRequest};
use runtime::transport::links::{Lane, Links};
use tokio::sync::Notify;

use self::lineages::LineageStore;
use crate::time::TrustedTime;

/// The nodes with a catalog replica. `None` if the layout lacks the catalog's placement.
pub fn seeds(layout: &Layout) -> Option<BTreeSet<NodeId>> {
    if layout.is_kept && mutants::active("seeds-wait-for-the-catalog") {
        return None;
    }
    let placement = layout.placement(CATALOG, PartitionId(0))?;
    Some(placement.replicas.iter().map(|replica| replica.node).collect())
}

/// Both roles of the protocol: lease holder and, on a seed node, grantor.
#[derive(Debug)]
pub struct NodeLease {
    pub serving: Serving,
    /// Receives the time of a quorum of seed nodes.
    time: Arc<TrustedTime>,
    pub(crate) settings: config::Serving,
    pub(crate) me: NodeId,
    pub(crate) links: Links,
    clock: Arc<dyn Clock>,
    inside: Mutex<Inner>,
    /// Wakes the renewal task.
    moved: Notify,
    opening: Mutex<()>,
    /// Lets the watchdog detect a renewal task that is blocked on the disk.
    pub(crate) progress_counter: ProgressCounter,
}

#[derive(Debug)]
struct Inner {
    lease: Lease,
    seed: Seed,
    clocks: Clocks,
    round_trips: RoundTrips,
    /// Replicas of lineages older than these must not open.
    over: Lineages,
    /// The state on disk; `wanted` is the state to persist next.
    kept: LineageStore,
    wanted: LineageStore,
    /// The seed nodes that have confirmed each new lineage.
    confirmed_by: BTreeMap<(Group, Lineage), BTreeSet<NodeId>>,
}

impl Inner {
    /// `None` until the lease length is on disk, because the next process must wait that long.
    fn grant(&self, mark: u64) -> Option<Grant> {
        let grant = self.seed.grant(mark);
        (grant.length <= self.kept.longest).then_some(grant)
    }
}

impl NodeLease {
    pub(crate) fn new(
        settings: config::Serving,
        (me, links): (NodeId, Links),
        clock: Arc<dyn Clock>,
        time: Arc<TrustedTime>,
        kept: LineageStore,
    ) -> Self {
        let serving =
            if links.are_some() { Serving::not_yet(Arc::clone(&clock)) } else { Serving::default() };
        let lengths = (settings.lease, kept.longest);
        let seed = Seed::new(lengths, kept.lineages.clone(), now(&*clock));
        let inner = Mutex::new(Inner {
            lease: Lease::default(),
            seed,
            clocks: Clocks::default(),
            round_trips: RoundTrips::default(),
            over: kept.lineages.clone(),
            wanted: LineageStore { longest: settings.lease.max(kept.longest), ..kept.clone() },
            kept,
            confirmed_by: BTreeMap::new(),
        });
        if !links.are_some() {
            time.set_alone();
        }
        Self {
            serving,
            time,
            settings,
            me,
            links,
            clock,
            inside: inner,
            moved: Notify::new(),
            opening: Mutex::default(),
            progress_counter: ProgressCounter::default(),
        }
    }

    /// Held while a replica opens, from its lineage check ([`Self::is_lineage_valid`]) until it is registered.
    pub(crate) fn lock_opening(&self) -> MutexGuard<'_, ()> {
        self.opening.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Every update leaves the state consistent, so poisoning is harmless.
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Loads the catalog's fences and then its seed nodes, so that a new seed node never grants without them.
    pub(crate) fn load_layout(&self, layout: &Layout) {
        let Some(seeds) = seeds(layout) else { return };
        let fences = layout.placement(CATALOG, PartitionId(0)).map(PlacementView::fences).unwrap_or_default();
        for fence in fences.iter() {
            self.enforce(fence);
        }
        if seeds.iter().eq([&self.me]) {
            self.time.set_alone();
        }
        let mut inner = self.lock();
        inner.lease.learn(&fences);
        if *inner.lease.seeds() != seeds {
            inner.lease.know(seeds);
            self.moved.notify_one();
        }
    }

    /// Renews immediately when a seed node connects.
    pub(crate) fn connected(&self, node: NodeId) {
        if self.lock().lease.seeds().contains(&node) {
            self.moved.notify_one();
        }
    }

    /// Requests a lease from every seed node, possibly including this one.
    pub(crate) fn request_grants(&self) {
        let (seeds, mark) = {
            let inner = self.lock();
            (inner.lease.seeds().clone(), inner.lease.mark())
        };
        let request = NodeLeaseRequest { asked: micros(now(&*self.clock)), mark };
        for seed in seeds {
            if seed == self.me {
                let grant = self.lock().grant(mark);
                grant.inspect(|grant| self.granted(seed, request.asked, grant));
            } else {
                // The next renewal retries a lost request.
                let _sent = self.links.send(seed, Lane::Urgent, Kind::NodeLeaseRequest(request));
            }
        }
    }

    /// Handles a lease request. A node that does not yet know that it is a seed node ignores it.
    pub(crate) fn on_request(&self, from: NodeId, request: NodeLeaseRequest) {
        let inner = self.lock();
        if inner.lease.seeds().contains(&self.me)
            && let Some(Grant { length, lineages }) = inner.grant(request.mark)
        {
            let lineages = lineages.iter().map(NewLineage::from).collect();
            let (length, wall) = (micros(length), micros(self.clock.wall()));
            let grants = NodeLeaseGrant { asked: request.asked, length, lineages, wall };
            let _sent = self.links.send(from, Lane::Urgent, Kind::NodeLeaseGrant(grants));
        }
    }

    /// Handles a grant.
    pub(crate) fn on_grant(&self, from: NodeId, grants: NodeLeaseGrant) {
        let (sent_at, now) = (Duration::from_micros(grants.asked), self.clock.monotonic());
        self.lock().round_trips.answered(from, now.saturating_sub(sent_at));
        if grants.wall > 0 {
            self.record_seed_time(from, (sent_at, now), Duration::from_micros(grants.wall));
        }
        let lineages = grants.lineages.into_iter().map(Into::into).collect();
        let grant = Grant { length: Duration::from_micros(grants.length), lineages };
        self.granted(from, grants.asked, &grant);
    }

    /// Re-evaluates whether this node's links are slow.
    pub(crate) fn check_links(&self) -> bool {
        let Inner { round_trips, lease, .. } = &mut *self.lock();
        round_trips.sample(lease.seeds())
    }

    /// Records a seed node's wall-clock time.
    fn record_seed_time(&self, seed: NodeId, times: (Duration, Duration), wall: Duration) {
        let was_wrong = self.time.shared().error(&*self.clock).is_some();
        let now = self.clock.monotonic();
        let own = self.clock.wall().saturating_sub(now);
        let began = {
            let mut inner = self.lock();
            inner.clocks.record_sample(seed, times, wall);
            inner.clocks.began((self.me, own), inner.lease.seeds(), now)
        };
        self.time.set_agreed(began);
        if let Some((by, ahead)) = self.time.shared().error(&*self.clock).filter(|_| !was_wrong) {
            let (code, ms) = (codes::CLOCK_WRONG.id, by.as_millis());
            tracing::error!(code, ms, ahead, "this node's clock is wrong; using the seed nodes' time");
        }
    }

    fn granted(&self, seed: NodeId, sent_at: u64, grant: &Grant) {
        let served = self.serving.lasts();
        let times = (Duration::from_micros(sent_at), now(&*self.clock));
        let outcome = self.lock().lease.granted(seed, times, grant, self.settings.margin);
        let has_changed = match outcome {
            GrantOutcome::Until(until) => {
                self.serving.extend(until);
                served != self.serving.lasts()
            }
            GrantOutcome::LineagesEnded(newer) => {
                let mut inner = self.lock();
                newer.iter().for_each(|(group, lineage)| inner.over.raise(group, lineage));
                true
            }
        };
        if has_changed {
            self.moved.notify_one();
        }
    }

    /// Whether a lineage is still valid. The renewal task closes open replicas of ended lineages.
    pub fn is_lineage_valid(&self, group: Group, lineage: Lineage) -> bool {
        self.lock().over.count(group, lineage)
    }

    /// See [`Lease::is_from_current_seeds`].
    pub(crate) fn is_from_current_seeds(&self) -> bool {
        self.lock().lease.is_from_current_seeds(now(&*self.clock))
    }

    /// Enforces a committed fence. Returns whether it is on disk and every grant made without it has expired. Former
    /// seed nodes confirm too, because a lost node may still ask them.
    pub(crate) fn enforce(&self, (group, lineage): (Group, Lineage)) -> bool {
        let mut inner = self.lock();
        let now = now(&*self.clock);
        if !inner.wanted.lineages.knows(group, lineage) {
            inner.wanted.lineages.raise(group, lineage);
            inner.over.raise(group, lineage);
            inner.seed.raise(group, lineage, now);
            self.moved.notify_one();
        }
        inner.kept.lineages.knows(group, lineage) && inner.seed.is_over(group, lineage, now)
    }

    /// The state to persist, if it differs from that on disk. Only seed nodes need to store the lease length.
    pub(crate) fn wanted(&self) -> Option<LineageStore> {
        let Inner { wanted, kept, lease, .. } = &*self.lock();
        let is_due = wanted.lineages != kept.lineages || (wanted != kept && lease.seeds().contains(&self.me));
        is_due.then(|| wanted.clone())
    }

    /// Records that this state is now on disk.
    pub(crate) fn mark_persisted(&self, kept: LineageStore) {
        self.lock().kept = kept;
    }

    /// Records a seed node's confirmation of a new lineage.
    pub(crate) fn on_fence_confirmed(&self, seed: NodeId, fence: NewLineage) {
        self.lock().confirmed_by.entry(fence.into()).or_default().insert(seed);
    }

    pub(crate) fn has_confirmed(&self, seed: NodeId, fence: (Group, Lineage)) -> bool {
        self.lock().confirmed_by.get(&fence).is_some_and(|seeds| seeds.contains(&seed))
    }

    /// The lineages that have begun and that the lease has not adopted yet.
    pub(crate) fn new_lineages(&self) -> Lineages {
        let inner = self.lock();
        inner.lease.lineages().new_in(&inner.over)
    }

    /// Lets grants that announced these lineages count. The replicas of earlier ones must be closed.
    pub(crate) fn adopt(&self, lineages: &Lineages) {
        self.lock().lease.adopt(lineages);
    }

    /// Waits for the renewal interval, or until an event calls for an earlier renewal.
    pub(crate) async fn until_renewal_due(&self) {
        drop(tokio::time::timeout(self.settings.renew, self.moved.notified()).await);
    }

    /// Whether this node holds a valid node lease.
    pub fn serves(&self) -> bool {
        self.serving.lasts()
    }

    /// The names of the seed nodes without a current grant to this node, and the total number of seed nodes.
    pub fn seeds_missing(&self, layout: &Layout) -> (Vec<String>, usize) {
        let inner = self.lock();
        let name = |id: NodeId| layout.node(id).map_or_else(|| id.to_string(), |node| node.name.clone());
        (inner.lease.missing(now(&*self.clock)).map(name).collect(), inner.lease.seeds().len())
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

    #[cfg(debug_assertions)]
    #[test]
    fn wall_clock_lease_mutant_is_detected() {
        mutants::set(Some("node-lease-by-the-wall-clock"));
        let found = std::panic::catch_unwind(a_clock_that_is_set_back_makes_no_lease_longer).is_err();
        mutants::set(None);
        assert!(found);
    }
}
