//! This node's view of each partition's leader.
//!
//! The highest term of the newest lineage wins, in whatever order announcements arrive. An unreachable node
//! leads nothing. The table may be briefly stale, in which case the addressed node replies that it is not the
//! leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use engine::id::{Epoch, HubId, NodeId, PartitionId};
use partition::address::Address;
use partition::dispatch::Coordinator;
use partition::mutants;
use runtime::observe::codes;
use runtime::transport::frame::LeaderAnnouncement;
use tokio::sync::watch;

/// A partition of a hub; hub 0 is the catalog.
pub type Key = (HubId, PartitionId);

/// Maximum tracked partitions. Peers' announcements of further ones are ignored.
const PARTITIONS_MAX: usize = 1 << 20;

/// Orders the leaderships of a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    /// The group's lineage.
    pub lineage: u64,
    /// The consensus term.
    pub term: u64,
}

impl From<Epoch> for Rank {
    fn from(epoch: Epoch) -> Self {
        Self { lineage: epoch.lineage.0, term: epoch.term }
    }
}

/// A partition's leader.
#[derive(Debug, Clone)]
pub enum Leading {
    /// No reachable leader is known.
    Nobody,
    /// This node.
    Here {
        /// Lineage and term of this leadership.
        rank: Rank,
        /// The local replica's address.
        address: Address,
    },
    /// A remote node.
    At {
        node: NodeId,
        /// Lineage and term of this leadership.
        rank: Rank,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Holder<H> {
    Here(H),
    Node(NodeId),
}

impl<H> Holder<H> {
    /// `None` for this node.
    fn node(&self) -> Option<NodeId> {
        if let Self::Node(node) = self { Some(*node) } else { None }
    }
}

/// The known leadership of one partition.
///
/// Invariant: `highest` never falls, and `holder` and `rival` led in `highest`.
#[derive(Debug, Clone)]
struct KnownLeader<H> {
    highest: Rank,
    holder: Option<Holder<H>>,
    /// A second leader of the same rank: one of the two was restored from an older copy and elected itself. It takes
    /// over when the first is gone.
    rival: Option<NodeId>,
}

impl<H> Default for KnownLeader<H> {
    fn default() -> Self {
        Self { highest: Rank::default(), holder: None, rival: None }
    }
}

impl<H> KnownLeader<H> {
    /// Records a leader, and returns whether that changed the entry.
    fn begins(&mut self, holder: Holder<H>, rank: Rank) -> bool {
        if rank < self.highest && !mutants::active("older-leader-comes-back") {
            return false;
        }
        let other = self
            .holder
            .as_ref()
            .map(Holder::node)
            .filter(|node| rank == self.highest && *node != holder.node());
        match (other, holder.node()) {
            (Some(_), Some(second)) => {
                self.rival = Some(second);
                return false;
            }
            (Some(first), None) => self.rival = first,
            (None, _) => self.rival = self.rival.filter(|_| rank == self.highest),
        }
        (self.highest, self.holder) = (rank, Some(holder));
        true
    }

    /// Records the end of a node's leadership (`None` for this node). Returns whether that removed the leader.
    fn ended(&mut self, node: Option<NodeId>, rank: Rank) -> bool {
        if rank <= self.highest {
            return rank == self.highest && self.without(node);
        }
        (self.highest, self.rival) = (rank, None);
        self.holder.take().is_some()
    }

    /// Records a node as unreachable. Returns whether it was the leader.
    fn lost(&mut self, node: NodeId) -> bool {
        !mutants::active("lost-node-still-leads") && self.without(Some(node))
    }

    fn without(&mut self, node: Option<NodeId>) -> bool {
        self.rival.take_if(|rival| Some(*rival) == node);
        let led = self.holder.as_ref().is_some_and(|holder| holder.node() == node);
        if led {
            self.holder = self.rival.take().map(Holder::Node);
        }
        led
    }
}

impl KnownLeader<Address> {
    fn leading(&self) -> Leading {
        let rank = self.highest;
        match &self.holder {
            None => Leading::Nobody,
            Some(Holder::Here(address)) => Leading::Here { rank, address: address.clone() },
            Some(Holder::Node(node)) => Leading::At { node: *node, rank },
        }
    }
}

#[derive(Debug)]
struct Entry {
    known: KnownLeader<Address>,
    updates: watch::Sender<Leading>,
}

impl Default for Entry {
    fn default() -> Self {
        Self { known: KnownLeader::default(), updates: watch::channel(Leading::Nobody).0 }
    }
}

impl Entry {
    fn publish(&self) {
        self.updates.send_replace(self.known.leading());
    }
}

/// The nodes that lead a hub's partitions.
#[derive(Debug, Default)]
pub(super) struct Leaders {
    /// Whether this node leads any.
    pub(super) here: bool,
    /// The remote leaders.
    pub(super) nodes: BTreeSet<NodeId>,
}

/// The routing table. Its lock is held only within its own methods.
#[derive(Debug, Default)]
pub(super) struct Routing(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    entries: BTreeMap<Key, Entry>,
    connected: BTreeSet<NodeId>,
}

impl Routing {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Each step leaves the table consistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Subscribes to a partition's leader.
    pub(super) fn of(&self, key: Key) -> watch::Receiver<Leading> {
        self.lock().entries.entry(key).or_default().updates.subscribe()
    }

    /// Drops all entries of a hub.
    pub(super) fn forget(&self, hub: HubId) {
        self.lock().entries.retain(|(of, _), _| *of != hub);
    }

    /// Records the start of a local leadership. Returns the peers to notify.
    pub(super) fn begins(&self, key: Key, rank: Rank, address: Address) -> Vec<NodeId> {
        let mut inner = self.lock();
        let entry = inner.entries.entry(key).or_default();
        if entry.known.begins(Holder::Here(address), rank) {
            entry.publish();
        }
        inner.connected.iter().copied().collect()
    }

    /// Records the end of a local leadership. Returns the peers to notify.
    pub(super) fn ended(&self, key: Key, rank: Rank) -> Vec<NodeId> {
        let mut inner = self.lock();
        if let Some(entry) = inner.entries.get_mut(&key)
            && entry.known.ended(None, rank)
        {
            entry.publish();
        }
        inner.connected.iter().copied().collect()
    }

    /// Applies a peer's leadership announcement. Returns whether anything changed.
    pub(super) fn on_announcement(&self, from: NodeId, leads: &LeaderAnnouncement) -> bool {
        let key = (HubId(leads.hub), PartitionId(leads.partition));
        let rank = Rank { lineage: leads.lineage, term: leads.term };
        let mut inner = self.lock();
        // An end for an unknown partition comes from a removed hub, which the peer drops later than this node.
        let is_kept =
            inner.entries.contains_key(&key) || (inner.entries.len() < PARTITIONS_MAX && !leads.ended);
        if leads.partition >= engine::catalog::PARTITIONS_MAX || !is_kept {
            return false;
        }
        let entry = inner.entries.entry(key).or_default();
        let moved = match leads.ended {
            true => entry.known.ended(Some(from), rank),
            false => entry.known.begins(Holder::Node(from), rank),
        };
        if moved {
            entry.publish();
        } else if !leads.ended && rank == entry.known.highest {
            let (code, hub, partition) = (codes::ROWS_DISPUTED.id, leads.hub, leads.partition);
            tracing::error!(
                code,
                hub,
                partition,
                second = from.0,
                "two nodes claim to lead a partition: one was restored from an older copy"
            );
        }
        moved
    }

    /// Records a new session. `false` if one already exists.
    pub(super) fn connected(&self, node: NodeId) -> bool {
        self.lock().connected.insert(node)
    }

    /// Records a node as unreachable. Returns the partitions that it led.
    pub(super) fn lost(&self, node: NodeId) -> Vec<Key> {
        self.lock().connected.remove(&node);
        self.clear_leaderships(node)
    }

    /// Clears a node's leaderships. Returns the partitions that it led.
    pub(super) fn clear_leaderships(&self, node: NodeId) -> Vec<Key> {
        let mut inner = self.lock();
        let led = inner.entries.iter_mut().filter_map(|(key, entry)| {
            entry.known.lost(node).then(|| {
                entry.publish();
                *key
            })
        });
        led.collect()
    }

    /// The nodes that lead a hub's partitions.
    pub(super) fn leaders(&self, hub: HubId) -> Leaders {
        let inner = self.lock();
        let of_hub = inner.entries.range((hub, PartitionId(0))..=(hub, PartitionId(u32::MAX)));
        let mut leaders = Leaders::default();
        for (_, entry) in of_hub {
            match entry.known.holder {
                Some(Holder::Here(_)) => leaders.here = true,
                Some(Holder::Node(node)) => {
                    leaders.nodes.insert(node);
                }
                None => {}
            }
        }
        leaders
    }

    /// The node that divides a hub's limits.
    pub(super) fn coordinator(&self, hub: HubId) -> Coordinator {
        let inner = self.lock();
        let mut of_hub = inner.entries.range((hub, PartitionId(0))..=(hub, PartitionId(u32::MAX)));
        match of_hub.find_map(|(_, entry)| entry.known.holder.as_ref()) {
            Some(Holder::Here(_)) => Coordinator::Local,
            Some(Holder::Node(node)) => Coordinator::Remote(*node),
            None => Coordinator::Unknown,
        }
    }

    /// The partitions that this node leads.
    pub(super) fn led_here(&self) -> Vec<(Key, Rank)> {
        let inner = self.lock();
        let here = |(key, entry): (&Key, &Entry)| match entry.known.holder {
            Some(Holder::Here(_)) => Some((*key, entry.known.highest)),
            Some(Holder::Node(_)) | None => None,
        };
        inner.entries.iter().filter_map(here).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RANKS: u64 = 4;

    fn rank(term: u64) -> Rank {
        Rank { lineage: 1, term }
    }

    /// One node's start and end announcements, in order. Leadership rotates each term among three nodes, of which the
    /// first is this one.
    fn announcements_of(who: u64) -> Vec<(u64, bool)> {
        (1..=RANKS).filter(|term| term % 3 == who).flat_map(|term| [(term, false), (term, true)]).collect()
    }

    fn apply_announcement(known: &mut KnownLeader<()>, who: u64, (term, ended): (u64, bool)) {
        let holder = if who == 0 { Holder::Here(()) } else { Holder::Node(NodeId(who)) };
        match ended {
            true => known.ended(holder.node(), rank(term)),
            false => known.begins(holder, rank(term)),
        };
    }

    /// Checks every interleaving of three nodes' announcements.
    fn every_order(left: &[Vec<(u64, bool)>; 3], known: &KnownLeader<()>, check: &impl Fn(&KnownLeader<()>)) {
        if left.iter().all(Vec::is_empty) {
            return check(known);
        }
        for who in 0..3_usize {
            let mut left = left.clone();
            if left[who].is_empty() {
                continue;
            }
            let announcement = left[who].remove(0);
            let mut known = known.clone();
            apply_announcement(&mut known, u64::try_from(who).expect("few"), announcement);
            every_order(&left, &known, check);
        }
    }

    #[test]
    fn the_latest_leader_wins_in_any_order_of_announcements() {
        let mut announcements = [announcements_of(0), announcements_of(1), announcements_of(2)];
        every_order(&announcements, &KnownLeader::default(), &|known| {
            assert_eq!((known.highest, &known.holder), (rank(RANKS), &None), "all have ended");
        });
        // The last leadership, of node 1, continues.
        assert_eq!(announcements[1].pop(), Some((RANKS, true)));
        every_order(&announcements, &KnownLeader::default(), &|known| {
            assert_eq!(known.holder, Some(Holder::Node(NodeId(1))));
        });
    }

    #[test]
    fn a_node_that_is_lost_leads_nothing_and_an_older_leader_does_not_come_back() {
        let mut known = KnownLeader::<()>::default();
        assert!(known.begins(Holder::Node(NodeId(2)), rank(5)));
        assert!(known.begins(Holder::Node(NodeId(3)), rank(6)));
        assert!(!known.lost(NodeId(2)), "it had been replaced");
        assert!(known.lost(NodeId(3)));
        assert!(!known.begins(Holder::Node(NodeId(2)), rank(5)), "it was replaced and does not know");
        assert_eq!(known.holder, None);
        assert!(known.begins(Holder::Node(NodeId(3)), rank(6)), "reachable again, it still leads");
        let restored = Rank { lineage: 2, term: 1 };
        assert!(known.begins(Holder::Here(()), restored), "a younger lineage counts whatever its term");
        assert!(!known.ended(Some(NodeId(3)), rank(6)));
        assert_eq!(known.holder, Some(Holder::Here(())));
    }

    #[test]
    fn announcements_for_impossible_partitions_are_ignored() {
        let routing = Routing::default();
        let leads = LeaderAnnouncement { hub: 1, partition: 1_024, lineage: 1, term: 1, ended: false };
        assert!(!routing.on_announcement(NodeId(2), &leads));
        assert!(routing.on_announcement(NodeId(2), &LeaderAnnouncement { partition: 1_023, ..leads }));
        assert_eq!(routing.lost(NodeId(2)), [(HubId(1), PartitionId(1_023))]);
        assert!(routing.led_here().is_empty());
        routing.forget(HubId(1));
        routing.on_announcement(NodeId(2), &LeaderAnnouncement { partition: 1_023, ended: true, ..leads });
        assert!(routing.lock().entries.is_empty(), "a hub that is removed does not come back");
    }

    #[cfg(debug_assertions)]
    #[test]
    fn every_seeded_bug_of_the_table_is_found() {
        let checks: [fn(); 2] = [
            the_latest_leader_wins_in_any_order_of_announcements,
            a_node_that_is_lost_leads_nothing_and_an_older_leader_does_not_come_back,
        ];
        for bug in ["older-leader-comes-back", "lost-node-still-leads"] {
            mutants::set(Some(bug));
            let found = checks.iter().any(|check| std::panic::catch_unwind(check).is_err());
            mutants::set(None);
            assert!(found, "{bug} is found");
        }
    }

    #[test]
    fn a_second_leader_of_one_rank_counts_only_when_the_first_is_gone() {
        for first in [Holder::Here(()), Holder::Node(NodeId(2))] {
            let mut known = KnownLeader::default();
            assert!(known.begins(first.clone(), rank(2)) && !known.begins(Holder::Node(NodeId(3)), rank(2)));
            let mut other = known.clone();
            assert!(!known.ended(Some(NodeId(3)), rank(2)));
            assert!(other.ended(first.node(), rank(2)));
            assert_eq!((known.holder, other.holder), (Some(first), Some(Holder::Node(NodeId(3)))));
        }
    }
}
