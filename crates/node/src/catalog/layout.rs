//! Reads the cluster's [`Layout`] from the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use control::layout::{Layout, ReplicasWanted};
use engine::catalog::placement::Absent;
use engine::catalog::{self, HubView, PlacementView};
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;
use partition::messages::Unavailable;
use partition::query;

use crate::Node;
use crate::hub::Hub;
use crate::replicas::opening::CATALOG;

/// Placement queries issued concurrently, because each waits for a possibly distant quorum.
const CONCURRENT_HUBS: usize = 256;
/// Placements are reread at this age even if the catalog's position is unchanged, because a node restored from an older
/// copy may have served them.
const PLACEMENTS_AGE_MAX: Duration = Duration::from_secs(60);
/// How many times to check whether the nodes that a new hub needs are reachable.
const NEW_NODE_CHECKS: u32 = 40;

/// Cached hub placements, valid until the catalog applies another entry.
#[derive(Debug)]
pub(crate) struct LastAsked {
    /// The catalog's position *before* the queries, so that the next read detects a concurrent change.
    pub(crate) position: (u64, u64),
    /// When they were read, by the local clock.
    at: Duration,
    hubs: Vec<HubView>,
    placements: Vec<PlacementView>,
    /// Nodes that reported a full disk, each with its report's expiry time.
    full: Vec<(NodeId, Timestamp)>,
}

/// The groups whose leaders are queried for their voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VotersOf {
    /// Only the catalog.
    Catalog,
    /// The partitions of the named hub.
    Hub(String),
    /// All partitions and the catalog.
    All,
}

impl Node {
    /// Reads the whole layout from the catalog.
    pub async fn layout(&self) -> Result<Layout, Unavailable> {
        self.layout_after(&mut None).await
    }

    /// The layout for placing a new hub. Waits up to the failure timeout for needed nodes that have
    /// just joined.
    pub(crate) async fn layout_for(&self, wanted: &ReplicasWanted) -> Result<Layout, Unavailable> {
        let mut layout = self.layout().await?;
        for _ in 0..NEW_NODE_CHECKS {
            if layout.absent.nodes.is_empty() || layout.first_placements(1, wanted).is_ok() {
                break;
            }
            tokio::time::sleep(self.config.peers.silence_max / NEW_NODE_CHECKS).await;
            layout.absent = Absent { full: layout.absent.full.clone(), ..self.absent(&layout.nodes) };
        }
        Ok(layout)
    }

    /// The layout, for pollers: skips the per-hub queries while the catalog is unchanged.
    pub(crate) async fn layout_after(&self, last: &mut Option<LastAsked>) -> Result<Layout, Unavailable> {
        // Concurrently, so that the catalog leader needs only one quorum check.
        let ((cluster_settings, nodes), hubs, mut placements, position) = tokio::try_join!(
            biased; self.catalog.query(query::Nodes), self.catalog.hubs(), self.catalog.placements(CATALOG), self.catalog.position()
        )?;
        let at = self.platform.clock.monotonic();
        let holds = last.take().filter(|last| {
            Some(last.position) == position && last.hubs == hubs && at < last.at + PLACEMENTS_AGE_MAX
        });
        let request = if let Some(holds) = holds {
            holds
        } else {
            let (placements, full) =
                tokio::try_join!(biased; self.placements_of_hubs(&hubs), self.full_disks())?;
            LastAsked { position: position.unwrap_or_default(), at, hubs: hubs.clone(), placements, full }
        };
        placements.extend_from_slice(&request.placements);
        let now = self.now();
        let full = request.full.iter().filter(|(_, until)| now < *until).map(|(node, _)| *node).collect();
        *last = position.map(|_| request);
        let leaders = self.leaders(&placements);
        let heard_at = self.platform.clock.wall();
        let (absent, mut queued) = (Absent { full, ..self.absent(&nodes) }, self.peer_handler.queued());
        queued.insert(self.gateway().me(), self.queued.waiting());
        let mut layout =
            Layout { cluster_settings, nodes, hubs, leaders, queued, heard_at, absent, ..Layout::default() };
        layout.add_placements(placements);
        Ok(layout)
    }

    async fn placements_of_hubs(&self, hubs: &[HubView]) -> Result<Vec<PlacementView>, Unavailable> {
        let mut placements = Vec::new();
        for some in hubs.chunks(CONCURRENT_HUBS) {
            let requests = some.iter().map(|hub| {
                self.catalog.query(query::Placements { hub: hub.id, name: Some(hub.name.clone()) })
            });
            placements.extend(futures_util::future::try_join_all(requests).await?.into_iter().flatten());
        }
        Ok(placements)
    }

    /// The known leaders of these partitions.
    fn leaders(&self, placements: &[PlacementView]) -> BTreeMap<(HubId, PartitionId), NodeId> {
        let leader = |placement: &PlacementView| {
            let group = (placement.hub, placement.partition);
            let route = self.gateway().route(group);
            let here = route.at_home(|_| self.gateway().me());
            here.or_else(|| route.is_at()).map(|node| (group, node))
        };
        placements.iter().filter_map(leader).collect()
    }

    /// The cached layout, with this node's current view of liveness and leaders.
    pub fn last_known_layout(&self) -> Layout {
        let layout = Layout::clone(&self.catalog.cached());
        self.with_liveness(layout)
    }

    /// Like [`Self::last_known_layout`], but reads the on-disk cache if the node has only just started.
    pub fn layout_last_known(&self) -> Layout {
        self.with_liveness(Layout::clone(&self.catalog.last_accepted_layout()))
    }

    fn with_liveness(&self, layout: Layout) -> Layout {
        let (absent, leaders) = (self.absent(&layout.nodes), self.leaders(&layout.placements));
        Layout { absent, leaders, ..layout }
    }

    /// Reads the whole layout, with the voters of the selected groups whose leaders respond in time.
    pub async fn layout_with_voters(&self, of: &VotersOf, within: Duration) -> Result<Layout, Unavailable> {
        Ok(self.with_voters(self.layout().await?, of, within).await)
    }

    /// Adds the voters of the selected groups whose leaders respond in time.
    pub async fn with_voters(&self, mut layout: Layout, of: &VotersOf, within: Duration) -> Layout {
        let hub = match of {
            VotersOf::Hub(name) => layout.hubs.iter().find(|view| view.name == *name).map(|view| view.id),
            VotersOf::Catalog | VotersOf::All => Some(CATALOG),
        };
        let is_selected = |placement: &&PlacementView| *of == VotersOf::All || Some(placement.hub) == hub;
        let requests = layout.placements.iter().filter(is_selected).map(async |placement| {
            let group = (placement.hub, placement.partition);
            Some((group, tokio::time::timeout(within, self.members_following(group)).await.ok()?.ok()?))
        });
        for (group, (members, following)) in
            futures_util::future::join_all(requests).await.into_iter().flatten()
        {
            let voters = members.voters.union(&members.outgoing).map(|replica| replica.0);
            layout.voters.insert(group, voters.collect());
            if members.is_joint() {
                let halves = members.halves().map(|half| half.iter().map(|it| it.0).collect::<Vec<u64>>());
                layout.joint.insert(group, halves.collect());
            }
            layout.lags.insert(group, following.lags);
        }
        layout
    }

    /// The partitions of each open hub for which this node knows no leader.
    pub fn leaderless(&self) -> Vec<(String, Vec<PartitionId>)> {
        let of_hub = |hub: &Hub| -> Vec<PartitionId> {
            let partitions = hub.partition_ids();
            partitions.filter(|id| hub.route(*id).is_none_or(|route| !route.is_led())).collect()
        };
        let hubs = self.open_hub_list();
        let hubs = hubs.iter().map(|hub| (hub.name().to_owned(), of_hub(hub)));
        hubs.filter(|(_, partitions)| !partitions.is_empty()).collect()
    }
}

/// The sites that are drained for every hub. New and undeleted hubs avoid them too.
pub(crate) fn drained(layout: &Layout, leases: &[catalog::Lease]) -> Vec<String> {
    // A deleted hub missed the change.
    let there: BTreeSet<u32> =
        layout.hubs.iter().filter(|hub| hub.deleted.is_none()).map(|hub| hub.id.0).collect();
    let mut others = leases.iter().filter(|lease| there.contains(&lease.hub));
    let Some(first) = others.next() else { return Vec::new() };
    let is_everywhere = |site: &&String| others.clone().all(|lease| lease.policy.drained.contains(site));
    first.policy.drained.iter().filter(is_everywhere).cloned().collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt as _;

    use super::*;
    use crate::testing::cluster::{Net, TIMEOUT, about, open, start};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn placements_are_reread_only_after_a_catalog_change() {
        let net = Net::new();
        let member = start(&net, 1, platform::fault::SimDisk::new(1)).await;
        member.has_voters(1).await;
        let (hub, mut last) = (member.hub().await.id(), None::<LastAsked>);
        let stands_still = async {
            // A placement removed from the cache stays missing unless it is reread.
            loop {
                let layout = member.node.layout_after(&mut last).await.expect("an answer");
                if layout.placements.len() <= 1 {
                    break layout;
                }
                let asked = last.as_mut().expect("the catalog reports its position");
                asked.placements.clear();
                asked.full.push((NodeId(1), Timestamp::ZERO));
            }
        };
        let kept = tokio::time::timeout(TIMEOUT, stands_still).await.expect("no hub is asked about");
        assert!(kept.absent.full.is_empty(), "the report of a full disk ends all the same");
        let version = member.node.catalog().placements(hub).await.expect("an answer")[0].version;
        let place = catalog::PlaceReplicas { hub: hub.0, partition: 0, version, nodes: vec![1] };
        let reply = member.node.catalog().propose(catalog::Command::PlaceReplicas(place)).await;
        let Ok(catalog::Reply::Placement(placed)) = reply else { panic!("no placement but {reply:?}") };
        let layout = member.node.layout_after(&mut last).await.expect("an answer");
        assert_eq!(layout.placement(hub, PartitionId(0)), Some(&placed));
        member.end(&net).await;
        net.cable.unplug();
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn new_hub_waits_briefly_for_joining_nodes_and_names_unresponsive_ones() {
        let (net, wanted) = (Net::new(), ReplicasWanted::default());
        let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
        first.node.catalog().watch().wait_for(|layout| !layout.nodes.is_empty()).await;
        for id in [2, 3] {
            let join = catalog::RegisterNode { join: vec![id; 16].into(), ..about(NodeId(id.into())) };
            first.node.register(join).await.expect("an answer").expect("it may join");
        }
        let placed =
            async || first.node.layout_for(&wanted).await.expect("an answer").first_placements(1, &wanted);
        let refused = placed().await.expect_err("no replica could lead it").to_string();
        assert!(
            refused.ends_with(r#"1 of 3 nodes are eligible: "node-2" is silent, "node-3" is silent"#),
            "{refused}"
        );

        let second = open(&net, (2, "none"), &platform::fault::SimDisk::new(2)).await;
        // The future checks only when polled, so it cannot time out on a busy machine.
        let mut waiting = Box::pin(placed());
        for _ in 0..3 {
            assert!(waiting.as_mut().now_or_never().is_none(), "it waits");
            // Completes after the waiting future's first read.
            first.node.layout().await.expect("an answer");
        }
        net.join(NodeId(2), Arc::clone(second.gateway()));
        let is_reachable =
            async { while first.node.layout().await.expect("an answer").absent.is_silent(NodeId(2)) {} };
        tokio::time::timeout(TIMEOUT, is_reachable).await.expect("it is reachable");
        assert_eq!(waiting.await.expect("two are reachable")[0].nodes, [1, 2]);
        net.leave(NodeId(2));
        second.stop().await.expect("an orderly stop");
        first.end(&net).await;
        net.cable.unplug();
    }
}
