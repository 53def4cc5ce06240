//! Declares quorum loss and node outages, from this node's point of view.
//!
//! A group has lost its quorum if it has no leader and its reachable replicas cannot elect one. An election, however
//! slow, therefore never counts. The state is kept in memory, because the catalog may be among the lost groups. It
//! cannot tell dead nodes from a network partition, so safety never depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::placement::UnresponsiveNodes;
use engine::catalog::{CATALOG, PlacementView};
use engine::id::{HubId, NodeId};
use engine::serving::Group;
use engine::time::Timestamp;
use peers::gateway::Gateway;
use platform::Clock;
use runtime::observe::codes;
use runtime::observe::metrics::Metrics;
use tokio::sync::watch;

use crate::catalog::CatalogClient;
use crate::catalog::layout::Layout;
use crate::liveness::FailureDetector;
use crate::replicas::evidence::Collected;
use crate::replicas::inspector::GroupInspector;
use crate::time::TrustedTime;

/// The time between checks, and the timeout of each.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a quorum or a node must be missing. Reconnects and quick restarts take less.
const DECLARE_AFTER: Duration = Duration::from_secs(5);
/// How long a starting node that has not reached the catalog yet waits for the others to start.
const STARTUP_GRACE: Duration = Duration::from_secs(15);

/// The declared outages, each with the time at which this node first observed it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outages {
    /// Groups in quorum loss.
    pub quorums: BTreeMap<Group, Timestamp>,
    /// Unresponsive nodes.
    pub nodes: BTreeMap<NodeId, Timestamp>,
    /// Whether this node has the lowest id among the reachable ones, and so sends the webhook events.
    pub is_announcer: bool,
}

/// Whether the reachable replicas of a group can elect a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quorum {
    /// They can.
    Reachable,
    /// They cannot.
    Missing,
    /// It depends on replicas that live nodes have not reported or not created yet.
    Unknown,
}

impl Quorum {
    /// Judges a group that has no leader.
    pub fn of(placement: &PlacementView, collected: &Collected, absent: &UnresponsiveNodes) -> Self {
        if collected.survivors(placement).has_quorum() {
            return Self::Reachable;
        }
        let found = collected.of((placement.hub, placement.partition));
        let live = || placement.replicas.iter().filter(|placed| !absent.is_silent(placed.node));
        // A founder may still show its sealed replica, and not yet the new one.
        let lineage = placement.founded.map_or(0, |it| it.lineage);
        let is_complete = collected.unanswered.is_empty()
            && live().all(|placed| found.iter().any(|it| it.node == placed.node.0 && it.lineage >= lineage));
        if is_complete || 2 * live().count() <= placement.replicas.len() {
            Self::Missing
        } else {
            Self::Unknown
        }
    }
}

/// When each condition was first observed, by the monotonic and the wall clock.
#[derive(Debug)]
struct FirstSeen<K>(BTreeMap<K, (Duration, Timestamp)>);

impl<K: Ord + Copy> FirstSeen<K> {
    /// Takes the current conditions, and returns those that have lasted long enough.
    fn update(
        &mut self,
        current: impl Iterator<Item = K>,
        now: (Duration, Timestamp),
    ) -> BTreeMap<K, Timestamp> {
        self.0 = current.map(|key| (key, self.0.get(&key).copied().unwrap_or(now))).collect();
        let lasting = self.0.iter().filter(|(_, (since, _))| *since + DECLARE_AFTER <= now.0);
        lasting.map(|(key, (_, since))| (*key, *since)).collect()
    }
}

/// The placements of the catalog and of the hubs that are not deleted.
pub fn active_placements(layout: &Layout) -> impl Iterator<Item = &PlacementView> {
    let deleted =
        BTreeSet::from_iter(layout.hubs.iter().filter(|hub| hub.deleted.is_some()).map(|hub| hub.id));
    layout.placements.iter().filter(move |placement| !deleted.contains(&placement.hub))
}

/// For each hub with lost groups, their partition numbers and the earliest onset.
pub fn by_hub(quorums: &BTreeMap<Group, Timestamp>) -> BTreeMap<HubId, (Vec<u32>, Timestamp)> {
    let mut hubs = BTreeMap::new();
    for ((hub, partition), since) in quorums {
        let (partitions, earliest) = hubs.entry(*hub).or_insert((Vec::new(), *since));
        partitions.push(partition.0);
        *earliest = (*earliest).min(*since);
    }
    hubs
}

/// Declares outages, and ends them.
#[derive(Debug)]
pub struct OutageDetector {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) inspector: Arc<GroupInspector>,
    pub(crate) declared: watch::Sender<Outages>,
}

impl OutageDetector {
    /// The groups in declared quorum loss, each with the time at which this node first found its quorum missing.
    pub fn lost_quorums(&self) -> BTreeMap<Group, Timestamp> {
        let mut lost = self.declared.borrow().quorums.clone();
        lost.retain(|group, _| self.gateway.leader_of(*group).is_none());
        lost
    }

    /// Follows the declared outages.
    pub fn subscribe(&self) -> watch::Receiver<Outages> {
        self.declared.subscribe()
    }

    /// Keeps the declared outages current. Never returns.
    pub(crate) async fn run(&self) {
        let (mut groups, mut nodes) = (FirstSeen(BTreeMap::new()), FirstSeen(BTreeMap::new()));
        let (started, me) = (self.clock.monotonic(), self.gateway.me());
        loop {
            tokio::time::sleep(INTERVAL).await;
            // Peers that reject this process as a duplicate are not down.
            if self.gateway.links().is_contested() {
                (groups, nodes) = (FirstSeen(BTreeMap::new()), FirstSeen(BTreeMap::new()));
                self.gateway.set_lost_quorums(BTreeSet::new());
                let before = self.declared.borrow().clone();
                if before != Outages::default() {
                    self.publish_outages(&self.catalog.last_accepted_layout(), &before, Outages::default());
                }
                continue;
            }
            let (layout, peers) = (self.catalog.last_accepted_layout(), self.detector.connected());
            let judged = self.judge_leaderless(&layout).await;
            let now = (self.clock.monotonic(), self.time.now());
            let before = self.declared.borrow().clone();
            // A missed report neither begins nor ends a quorum loss.
            let missing = judged.iter().filter(|(group, quorum)| {
                **quorum == Quorum::Missing
                    || (**quorum == Quorum::Unknown && before.quorums.contains_key(*group))
            });
            let outages = Outages {
                quorums: groups.update(missing.map(|(group, _)| *group), now),
                nodes: nodes.update(self.detector.absent(&layout.nodes).nodes.into_keys(), now),
                is_announcer: peers.range(..me).next().is_none(),
            };
            if layout.is_kept && now.0 < started + STARTUP_GRACE {
                continue;
            }
            // A peer that has connected meanwhile may bring the quorum back.
            let is_current = self.detector.connected().is_subset(&peers);
            let certain =
                outages.quorums.keys().filter(|it| is_current && judged.get(*it) == Some(&Quorum::Missing));
            self.gateway.set_lost_quorums(certain.copied().collect());
            // A removed node reaches no peer, even in a healthy cluster.
            if outages != before && !self.gateway.is_removed() {
                self.publish_outages(&layout, &before, outages);
            }
        }
    }

    async fn judge_leaderless(&self, layout: &Layout) -> BTreeMap<Group, Quorum> {
        let all = active_placements(layout).map(|placement| (placement.hub, placement.partition));
        let groups = Vec::from_iter(all.filter(|group| self.gateway.leader_of(*group).is_none()));
        if groups.is_empty() {
            return BTreeMap::new();
        }
        let (collected, absent) =
            (self.inspector.collect_evidence(&groups, INTERVAL).await, self.detector.absent(&layout.nodes));
        let judge = |group: Group| {
            Some((group, Quorum::of(layout.placement(group.0, group.1)?, &collected, &absent)))
        };
        groups.into_iter().filter_map(judge).collect()
    }

    fn publish_outages(&self, layout: &Layout, before: &Outages, outages: Outages) {
        let (old, new) = (by_hub(&before.quorums), by_hub(&outages.quorums));
        let partitions = outages.quorums.keys().filter(|(hub, _)| *hub != CATALOG).count();
        self.metrics.partitions.quorum_lost.set(i64::try_from(partitions).unwrap_or(i64::MAX));
        self.metrics.partitions.catalog_quorum_lost.set(new.contains_key(&CATALOG).into());
        self.declared.send_replace(outages);
        let hubs = layout.hubs.iter().map(|hub| (hub.id, hub.name.as_str()));
        for (id, hub) in hubs.chain([(CATALOG, "(catalog)")]).filter(|(id, _)| old.get(id) != new.get(id)) {
            match new.get(&id) {
                Some((partitions, _)) => {
                    tracing::error!(code = codes::QUORUM_LOST.id, hub, ?partitions, "quorum lost")
                }
                None => tracing::info!(hub, "quorum loss has ended"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use engine::catalog::placement::UnresponsiveNode;
    use engine::recovery::{Condition, Evidence, Membership};

    use super::*;
    use crate::testing::layout::layout;

    /// Judges three voters: `i`ntact, `r`ecovering, `c`orrupt, `d`own, or `?` for live without a report.
    fn judge(replicas: &str) -> Quorum {
        let placement = layout().placements.into_iter().find(|it| it.replicas.len() == 3).unwrap();
        let voters = Vec::from_iter(placement.replicas.iter().map(|it| it.replica));
        let (mut collected, mut absent) = (Collected::default(), UnresponsiveNodes::default());
        for (placed, state) in placement.replicas.iter().zip(replicas.chars()) {
            let unresponsive = UnresponsiveNode { since: Duration::ZERO, replaced_at: None };
            absent.nodes.extend((state == 'd').then_some((placed.node, unresponsive)));
            let condition = match state {
                'i' => Condition::Intact,
                'r' => Condition::Recovering,
                'c' => Condition::Unusable,
                _ => continue,
            };
            collected.replicas.entry((placement.hub, placement.partition)).or_default().push(Evidence {
                node: placed.node.0,
                replica: placed.replica,
                lineage: 1,
                condition: condition.into(),
                memberships: vec![Membership { voters: voters.clone(), ..Membership::default() }],
                ..Evidence::default()
            });
        }
        Quorum::of(&placement, &collected, &absent)
    }

    #[test]
    fn elections_and_replicas_that_are_still_opening_are_no_quorum_loss() {
        assert_eq!(["iii", "iid", "irr"].map(judge), [Quorum::Reachable; 3]);
        assert_eq!(["???", "i?d"].map(judge), [Quorum::Unknown; 2]);
        assert_eq!(["idd", "?dd", "ddd", "icc", "ird"].map(judge), [Quorum::Missing; 5]);
    }

    #[test]
    fn only_an_uninterrupted_outage_is_declared_and_it_keeps_its_onset() {
        let at = |seconds| (Duration::from_secs(seconds), Timestamp::ZERO.plus(Duration::from_secs(seconds)));
        let mut onsets = FirstSeen(BTreeMap::new());
        assert!(onsets.update("ab".chars(), at(1)).is_empty());
        assert!(onsets.update("a".chars(), at(5)).is_empty());
        assert_eq!(onsets.update("ab".chars(), at(6)), BTreeMap::from([('a', at(1).1)]));
    }
}
