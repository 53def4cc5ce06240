//! Reads the cluster's [`Layout`] from the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::placement::UnresponsiveNodes;
use engine::catalog::{self, CATALOG, HubView, NodeState, NodeView, PlacementView};
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;
use partition::messages::Unavailable;
use partition::query;
use peers::gateway::Gateway;
use platform::Clock;
use runtime::config::Config;

use crate::catalog::CatalogClient;
use crate::liveness::FailureDetector;
use crate::queued::Queued;
use crate::time::TrustedTime;

pub use control::layout::{Layout, ReplicasWanted};

/// Placement queries issued concurrently, because each waits for a possibly distant quorum.
const CONCURRENT_HUBS: usize = 256;
/// Placements are reread at this age even if the catalog's position is unchanged, because a node restored from an older
/// copy may have served them.
const PLACEMENTS_AGE_MAX: Duration = Duration::from_secs(60);
/// How many times to check whether the nodes that a new hub needs are reachable.
const NEW_NODE_CHECKS: u32 = 40;

/// Cached hub placements, valid until the catalog applies another entry.
#[derive(Debug)]
pub(crate) struct CachedPlacements {
    /// The catalog's position *before* the queries, so that the next read detects a concurrent change.
    pub(crate) position: (u64, u64),
    /// When they were read, by the local clock.
    at: Duration,
    hubs: Vec<HubView>,
    placements: Vec<PlacementView>,
    /// Nodes that reported a full disk, each with its report's expiry time.
    full: Vec<(NodeId, Timestamp)>,
}

/// Reads the layout, and adds this node's view of liveness and leaders.
#[derive(Debug)]
pub struct LayoutReader {
    pub(crate) config: Arc<Config>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) queued: Arc<Queued>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
}

impl LayoutReader {
    /// Reads the whole layout from the catalog.
    pub async fn read(&self) -> Result<Layout, Unavailable> {
        self.read_after(&mut None).await
    }

    /// The layout for placing a new hub. Waits up to the failure timeout for needed nodes that have
    /// just joined.
    pub async fn read_for_new_hub(&self, wanted: &ReplicasWanted) -> Result<Layout, Unavailable> {
        let mut layout = self.read().await?;
        for _ in 0..NEW_NODE_CHECKS {
            if layout.absent.nodes.is_empty() || layout.first_placements(1, wanted).is_ok() {
                break;
            }
            tokio::time::sleep(self.config.peers.failure_timeout / NEW_NODE_CHECKS).await;
            layout.absent =
                UnresponsiveNodes { full: layout.absent.full.clone(), ..self.detector.absent(&layout.nodes) };
        }
        Ok(layout)
    }

    /// The layout, for pollers: skips the per-hub queries while the catalog is unchanged.
    pub(crate) async fn read_after(
        &self,
        last: &mut Option<CachedPlacements>,
    ) -> Result<Layout, Unavailable> {
        // Concurrently, so that the catalog leader needs only one quorum check.
        let ((cluster_settings, nodes), hubs, mut placements, position) = tokio::try_join!(
            biased; self.catalog.query(query::Nodes), self.catalog.hubs(), self.catalog.placements(CATALOG), self.catalog.position()
        )?;
        let at = self.clock.monotonic();
        let unchanged = last.take().filter(|last| {
            last.position == position && last.hubs == hubs && at < last.at + PLACEMENTS_AGE_MAX
        });
        let cached = if let Some(unchanged) = unchanged {
            unchanged
        } else {
            let (placements, full) =
                tokio::try_join!(biased; self.placements_of_hubs(&hubs), self.catalog.full_disks())?;
            CachedPlacements { position, at, hubs: hubs.clone(), placements, full }
        };
        placements.extend_from_slice(&cached.placements);
        let now = self.time.now();
        let full = cached.full.iter().filter(|(_, until)| now < *until).map(|(node, _)| *node).collect();
        *last = Some(cached);
        let leaders = self.leaders(&placements);
        let heard_at = self.clock.wall();
        let (absent, mut queued) =
            (UnresponsiveNodes { full, ..self.detector.absent(&nodes) }, self.detector.queued());
        queued.insert(self.gateway.me(), self.queued.waiting());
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
            Some((group, self.gateway.leader_of(group)?))
        };
        placements.iter().filter_map(leader).collect()
    }

    /// The cached layout, with this node's current view of liveness and leaders.
    pub fn cached(&self) -> Layout {
        let layout = Layout::clone(&self.catalog.cached());
        self.with_liveness(layout)
    }

    /// Like [`Self::cached`], but reads the on-disk cache if the node has only just started.
    pub fn last_accepted(&self) -> Layout {
        self.with_liveness(Layout::clone(&self.catalog.last_accepted_layout()))
    }

    fn with_liveness(&self, layout: Layout) -> Layout {
        let (absent, leaders) = (self.detector.absent(&layout.nodes), self.leaders(&layout.placements));
        Layout { absent, leaders, ..layout }
    }

    /// The cluster's nodes as last read. A single server is not registered, and appears as `local`.
    pub fn service_hosts(&self) -> Vec<NodeView> {
        if self.gateway.is_clustered() {
            return self.catalog.last_accepted_layout().nodes.clone();
        }
        let location = &self.config.location;
        let view = alone(self.gateway.me(), &location.site);
        vec![NodeView { name: "local".to_owned(), labels: location.labels.clone(), ..view }]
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

/// The catalog entry that a single-node deployment would have.
pub fn alone(id: NodeId, site: &str) -> NodeView {
    NodeView {
        id,
        name: String::new(),
        address: String::new(),
        incarnation: 1,
        fault_domain: String::new(),
        upgrade_domain: String::new(),
        site: site.to_owned(),
        labels: BTreeMap::new(),
        state: NodeState::Active,
        joined: Timestamp::ZERO,
        witness: false,
        capacity: None,
        reserve: 0,
    }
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
        let (hub, mut last) = (member.hub().await.id(), None::<CachedPlacements>);
        let stands_still = async {
            // A placement removed from the cache stays missing unless it is reread.
            loop {
                let layout = member.node.layouts.read_after(&mut last).await.expect("an answer");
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
        let layout = member.node.layouts.read_after(&mut last).await.expect("an answer");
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
            first.node.catalog.register(join).await.expect("an answer").expect("it may join");
        }
        let placed = async || {
            first
                .node
                .layouts
                .read_for_new_hub(&wanted)
                .await
                .expect("an answer")
                .first_placements(1, &wanted)
        };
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
            first.node.layouts.read().await.expect("an answer");
        }
        net.join(NodeId(2), Arc::clone(second.gateway()));
        let is_reachable = async {
            while first.node.layouts.read().await.expect("an answer").absent.is_silent(NodeId(2)) {}
        };
        tokio::time::timeout(TIMEOUT, is_reachable).await.expect("it is reachable");
        assert_eq!(waiting.await.expect("two are reachable")[0].nodes, [1, 2]);
        net.leave(NodeId(2));
        second.stop().await.expect("an orderly stop");
        first.end(&net).await;
        net.cable.unplug();
    }
}
