//! What the catalog says of the cluster: its nodes, and where the replicas of each partition are to be.
//!
//! Not here: choosing nodes (`engine::catalog::placement`), and making it so. A new hub's partitions begin
//! on nodes that are chosen here, as soon as there is more than one; on one node there is nothing to choose.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::catalog::placement::{self, Absent, Cluster, Level, NotPlaced, Passed, Requirements};
use engine::catalog::{
    self, ClusterSettings, HubView, NodeView, Placed, PlacementPolicy, PlacementView, Survive,
};
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;

use super::Node;
use super::cluster::leases::steps::BY;
use super::hub::{Hub, mismatch};
use super::opening::CATALOG;
use crate::partition::messages::{Outcome, Query, QueryResult, Request, Unavailable};

/// Hubs whose placements are asked for together: each question waits for a majority, which may be far away.
const HUBS_AT_ONCE: usize = 256;
/// After so long they are asked for although the catalog stands where it stood: a node that was put back may have
/// answered in its place.
const PLACEMENTS_AGE_MAX: Duration = Duration::from_secs(60);
/// How often it is looked whether nodes that a new hub needs are heard by now.
const LOOKS_FOR_NEW_NODES: u32 = 40;

/// The placements of hubs as they were asked for last. They hold until the catalog applies an entry.
#[derive(Debug)]
pub(super) struct LastAsked {
    /// Where the catalog stood *before* they were asked for: a change meanwhile shows at the next look.
    position: (u64, u64),
    /// By the node's own clock.
    at: Duration,
    hubs: Vec<HubView>,
    placements: Vec<PlacementView>,
    /// Nodes that have said that their disk is full, and until when that holds.
    full: Vec<(NodeId, Timestamp)>,
}

/// What somebody wants of a new hub's replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicasWanted {
    /// Which loss it is to survive.
    pub survive: Survive,
    /// How many replicas each partition should have; `None`: as many as is usual.
    pub target: Option<u32>,
    /// With how few it can do; `None`: as is usual.
    pub min: Option<u32>,
    /// One domain of the level to survive is enough.
    pub one_domain_is_fine: bool,
    /// Where they may be; `None`: anywhere.
    pub policy: Option<PlacementPolicy>,
}

impl Default for ReplicasWanted {
    fn default() -> Self {
        Self { survive: Survive::Host, target: None, min: None, one_domain_is_fine: false, policy: None }
    }
}

impl ReplicasWanted {
    fn wish(&self) -> Requirements<'_> {
        let policy = self.policy.as_ref().unwrap_or(PlacementPolicy::ANYWHERE);
        let count = |number: u32| usize::try_from(number).unwrap_or(usize::MAX);
        let target = count(self.target.unwrap_or(catalog::REPLICAS_TARGET));
        let min = count(self.min.unwrap_or(catalog::REPLICAS_MIN)).min(target);
        Requirements {
            survive: self.survive,
            target,
            min,
            one_domain_is_fine: self.one_domain_is_fine,
            policy,
        }
    }
}

/// The partitions whose leaders are asked who votes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VotersOf {
    /// The catalog's.
    Catalog,
    /// Those of the hub of this name.
    Hub(String),
    /// Every hub's, and the catalog's.
    All,
}

/// The catalog's nodes, hubs and placements, each as it stood when it was asked.
#[derive(Debug, Clone, Default)]
pub struct Layout {
    /// What holds for all of it.
    pub charter: ClusterSettings,
    /// Every node.
    pub nodes: Vec<NodeView>,
    /// Every hub, deleted ones too.
    pub hubs: Vec<HubView>,
    /// Every partition's placement, in order of the numbers of hubs and partitions: the catalog's own first.
    pub placements: Vec<PlacementView>,
    /// Who leads, as far as this node knows.
    pub leaders: BTreeMap<(HubId, PartitionId), NodeId>,
    /// The replicas that vote in some partitions, where somebody asked their leaders: during a change also those
    /// that are to go.
    pub voters: BTreeMap<(HubId, PartitionId), Vec<u64>>,
    /// Those of them that are in the middle of a change, with the new voters and the old: a majority of each is needed.
    pub joint: BTreeMap<(HubId, PartitionId), Vec<Vec<u64>>>,
    /// Of the same partitions: how many entries of its leader's log each replica lacks.
    pub lags: BTreeMap<(HubId, PartitionId), BTreeMap<u64, u64>>,
    /// Writes that nodes have queued, as far as this one was told.
    pub queued: BTreeMap<NodeId, u32>,
    /// When the catalog said so, since 1970.
    pub heard_at: Duration,
    /// Who nobody hears, and whose disk is full, as far as this node is told.
    pub absent: Absent,
    /// Where the partitions of hubs are to be that a plan would create.
    pub planned: Vec<Placed>,
    /// It is what was kept when the catalog was heard last, before this start.
    pub is_kept: bool,
}

impl Layout {
    /// Where a partition's replicas are to be.
    pub fn placement(&self, hub: HubId, partition: PartitionId) -> Option<&PlacementView> {
        let at = self.placements.binary_search_by_key(&(hub, partition), |it| (it.hub, it.partition));
        self.placements.get(at.ok()?)
    }

    /// Takes placements that the catalog has said, in whatever order.
    pub fn add_placements(&mut self, placements: Vec<PlacementView>) {
        self.placements.extend(placements);
        self.placements.sort_by_key(|it| (it.hub, it.partition));
    }

    /// All of it, for who wants to know what to change; `changing`: groups that are to be left alone.
    pub fn cluster<'a>(&'a self, changing: &'a BTreeSet<(HubId, PartitionId)>) -> Cluster<'a> {
        let Self { nodes, hubs, placements, absent, .. } = self;
        Cluster { nodes, hubs, placements, changing, absent }
    }

    /// How many entries a replica lacks; `None`: its leader was not asked, or has not said.
    pub fn lag(&self, group: (HubId, PartitionId), replica: u64) -> Option<u64> {
        self.lags.get(&group)?.get(&replica).copied()
    }

    /// Where the partitions of a new hub begin, each chosen with those before in mind; empty: all on the first node.
    pub(super) fn first_placements(
        &self,
        partitions: u32,
        wanted: &ReplicasWanted,
    ) -> Result<Vec<Placed>, NotPlaced> {
        let (nodes, wish) = (&self.nodes, wanted.wish());
        if nodes.len() <= 1 && (wish.survive == Survive::Host || wish.one_domain_is_fine) {
            let other = nodes.iter().filter(|only| only.id != NodeId(1));
            return Ok(other
                .flat_map(|only| (0..partitions).map(|_| Placed { nodes: vec![only.id.0] }))
                .collect());
        }
        if nodes.is_empty() {
            let (level, like) = (Level::of(wish.survive), "this node".to_owned());
            return Err(NotPlaced::OneDomain {
                level,
                domain: String::new(),
                like,
                of: 1,
                passed: Vec::new(),
            });
        }
        if let Some((level, domain)) = placement::only_named(nodes).filter(|_| !wish.one_domain_is_fine) {
            let like = nodes.first().map(|node| node.name.clone()).unwrap_or_default();
            let (domain, of) = (domain.to_owned(), nodes.len());
            return Err(NotPlaced::OneDomain { level, domain, like, of, passed: Vec::new() });
        }
        let (mut loads, mut placed) = (placement::loads(&self.placements), Vec::new());
        for node in self.planned.iter().flat_map(|planned| &planned.nodes) {
            *loads.entry(NodeId(*node)).or_default() += 1;
        }
        let only = placement::place_beside_catalog(nodes, &self.placements, wish);
        let is_able = |node: NodeId| self.absent.bars(node).is_none();
        let able: Vec<NodeView> = nodes.iter().filter(|node| is_able(node.id)).cloned().collect();
        // Only a leader changes a group, so one that begins without a majority stays so.
        let has_majority = |on: &[NodeId]| on.iter().filter(|node| is_able(**node)).count() > on.len() / 2;
        for _ in 0..partitions {
            let of_all = placement::place(nodes, &loads, wish, &[])?.nodes;
            let chosen = match placement::place(&able, &loads, wish, &[]) {
                Ok(of_able) => of_able.nodes,
                Err(_) if has_majority(only.as_ref().map_or(&of_all[..], std::slice::from_ref)) => of_all,
                Err(why) => return Err(self.with_the_absent(why)),
            };
            let chosen = only.map_or(chosen, |only| vec![only]);
            chosen.iter().for_each(|node| *loads.entry(*node).or_default() += 1);
            placed.push(Placed { nodes: chosen.into_iter().map(|node| node.0).collect() });
        }
        Ok(placed)
    }

    /// Why the nodes that are heard and have room will not do, as a reason about all nodes.
    fn with_the_absent(&self, mut why: NotPlaced) -> NotPlaced {
        let (NotPlaced::TooFew { of, passed, .. } | NotPlaced::OneDomain { of, passed, .. }) = &mut why;
        let absent =
            |node: &NodeView| Some(Passed { node: node.name.clone(), is: self.absent.bars(node.id)? });
        passed.extend(self.nodes.iter().filter_map(absent));
        *of = self.nodes.len();
        why
    }

    /// A node.
    pub fn node(&self, id: NodeId) -> Option<&NodeView> {
        self.nodes.iter().find(|node| node.id == id)
    }
}

impl Node {
    /// The whole layout.
    pub async fn layout(&self) -> Result<Layout, Unavailable> {
        self.layout_after(&mut None).await
    }

    /// The layout to place a new hub by. Nodes that it needs may have joined a moment ago, and not be heard yet: they
    /// have as long as any node may be silent.
    pub(super) async fn layout_for(&self, wanted: &ReplicasWanted) -> Result<Layout, Unavailable> {
        let mut layout = self.layout().await?;
        for _ in 0..LOOKS_FOR_NEW_NODES {
            if layout.absent.nodes.is_empty() || layout.first_placements(1, wanted).is_ok() {
                break;
            }
            tokio::time::sleep(self.config.peers.silence_max / LOOKS_FOR_NEW_NODES).await;
            layout.absent = Absent { full: layout.absent.full.clone(), ..self.absent(&layout.nodes) };
        }
        Ok(layout)
    }

    /// The whole layout for who asks again and again: while the catalog stands still there is no question for each hub.
    pub(super) async fn layout_after(&self, last: &mut Option<LastAsked>) -> Result<Layout, Unavailable> {
        // Together, so that the catalog's leader asks its followers once.
        let ((charter, nodes), hubs, mut placements, position) = tokio::try_join!(
            biased; self.chartered(), self.hubs(), self.placements(CATALOG), self.catalog_position()
        )?;
        let at = self.platform.clock.monotonic();
        let holds = last.take().filter(|last| {
            Some(last.position) == position && last.hubs == hubs && at < last.at + PLACEMENTS_AGE_MAX
        });
        let asked = if let Some(holds) = holds {
            holds
        } else {
            let (placements, full) =
                tokio::try_join!(biased; self.placements_of_hubs(&hubs), self.full_disks())?;
            LastAsked { position: position.unwrap_or_default(), at, hubs: hubs.clone(), placements, full }
        };
        placements.extend_from_slice(&asked.placements);
        let now = Timestamp::ZERO.plus(self.clock().wall());
        let full = asked.full.iter().filter(|(_, until)| now < *until).map(|(node, _)| *node).collect();
        *last = position.map(|_| asked);
        let leaders = self.leaders(&placements);
        let heard_at = self.platform.clock.wall();
        let (absent, mut queued) = (Absent { full, ..self.absent(&nodes) }, self.hearing.queued());
        queued.insert(self.gateway().me(), self.queued.waiting());
        let mut layout =
            Layout { charter, nodes, hubs, leaders, queued, heard_at, absent, ..Layout::default() };
        layout.add_placements(placements);
        Ok(layout)
    }

    /// The catalog's last applied entry, and the digest of its rows; `None`: its leader is older, and does not say.
    async fn catalog_position(&self) -> Result<Option<(u64, u64)>, Unavailable> {
        match self.ask_catalog(Query::Meta).await? {
            QueryResult::Meta(meta) => {
                Ok((meta.applied.index > 0).then_some((meta.applied.index, meta.digest)))
            }
            _ => Err(mismatch()),
        }
    }

    async fn placements_of_hubs(&self, hubs: &[HubView]) -> Result<Vec<PlacementView>, Unavailable> {
        let mut placements = Vec::new();
        for some in hubs.chunks(HUBS_AT_ONCE) {
            let asked = some.iter().map(|hub| self.ask_placements(hub.id, Some(hub.name.clone())));
            placements.extend(futures_util::future::try_join_all(asked).await?.into_iter().flatten());
        }
        Ok(placements)
    }

    /// Who leads these partitions, as far as this node knows.
    fn leaders(&self, placements: &[PlacementView]) -> BTreeMap<(HubId, PartitionId), NodeId> {
        let leader = |placement: &PlacementView| {
            let group = (placement.hub, placement.partition);
            let route = self.gateway().route(group);
            let here = route.at_home(|_| self.gateway().me());
            here.or_else(|| route.is_at()).map(|node| (group, node))
        };
        placements.iter().filter_map(leader).collect()
    }

    /// What the catalog said last, with who is silent and who leads as this node knows it now.
    pub fn layout_heard_last(&self) -> Layout {
        let layout = Layout::clone(&self.known.borrow());
        let (absent, leaders) = (self.absent(&layout.nodes), self.leaders(&layout.placements));
        Layout { absent, leaders, ..layout }
    }

    /// The whole layout, and who votes in some partitions, where their leaders say so in time.
    pub async fn layout_with_voters(&self, of: &VotersOf, within: Duration) -> Result<Layout, Unavailable> {
        Ok(self.with_voters(self.layout().await?, of, within).await)
    }

    /// Adds to a layout who votes in some partitions, where their leaders say so in time.
    pub async fn with_voters(&self, mut layout: Layout, of: &VotersOf, within: Duration) -> Layout {
        let hub = match of {
            VotersOf::Hub(name) => layout.hubs.iter().find(|view| view.name == *name).map(|view| view.id),
            VotersOf::Catalog | VotersOf::All => Some(CATALOG),
        };
        let is_meant = |placement: &&PlacementView| *of == VotersOf::All || Some(placement.hub) == hub;
        let asked = layout.placements.iter().filter(is_meant).map(async |placement| {
            let group = (placement.hub, placement.partition);
            Some((group, tokio::time::timeout(within, self.members_following(group)).await.ok()?.ok()?))
        });
        for (group, (members, following)) in futures_util::future::join_all(asked).await.into_iter().flatten()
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

    /// Partitions of open hubs that nobody leads, as far as this node hears: the hub, and which.
    pub fn leaderless(&self) -> Vec<(String, Vec<PartitionId>)> {
        let of_hub = |hub: &Hub| -> Vec<PartitionId> {
            let partitions = hub.partition_ids();
            partitions.filter(|id| hub.route(*id).is_none_or(|route| !route.is_led())).collect()
        };
        let hubs = self.open_hub_list();
        let hubs = hubs.iter().map(|hub| (hub.name().to_owned(), of_hub(hub)));
        hubs.filter(|(_, partitions)| !partitions.is_empty()).collect()
    }

    /// What holds for the whole cluster.
    pub async fn charter(&self) -> Result<ClusterSettings, Unavailable> {
        Ok(self.chartered().await?.0)
    }

    async fn chartered(&self) -> Result<(ClusterSettings, Vec<NodeView>), Unavailable> {
        match self.ask_catalog(Query::Nodes).await? {
            QueryResult::Nodes(charter, nodes) => Ok((charter, nodes)),
            _ => Err(mismatch()),
        }
    }

    /// Where the replicas of a hub's partitions are to be; hub 0 is the catalog.
    pub async fn placements(&self, hub: HubId) -> Result<Vec<PlacementView>, Unavailable> {
        self.ask_placements(hub, None).await
    }

    async fn ask_placements(
        &self,
        hub: HubId,
        name: Option<String>,
    ) -> Result<Vec<PlacementView>, Unavailable> {
        match self.ask_catalog(Query::Placements { hub, name }).await? {
            QueryResult::Placements(placements) => Ok(placements),
            _ => Err(mismatch()),
        }
    }

    /// Changes what the catalog says: all of its commands pass here.
    pub async fn change_layout(&self, command: catalog::Command) -> Result<catalog::Reply, Unavailable> {
        // Not into the log: an older node would pass over a field that it does not know, and do the rest.
        let since = catalog::since(&command);
        let agreed = self.gateway().agreed();
        if since > agreed.edition() {
            agreed.hear(self.charter().await?.edition());
        }
        if since > agreed.edition() {
            return Ok(catalog::Reply::Refused(catalog::Refusal::NodesOlder));
        }
        // One that was put back would give the number of a hub again, and what it takes is lost with it. It does
        // get reports: they are how its people hear of that.
        let is_report = matches!(command, catalog::Command::ReportHealth(_));
        if !is_report && self.catalog.route.at_home(|_| ()).is_none() {
            Box::pin(self.unless_older(std::future::ready(Ok(())))).await?;
        }
        let request = Request::Catalog(self.numbered(command));
        let outcome = self.catalog.route.ask(&self.catalog_admission, request, None).await;
        match outcome.inspect_err(|_| self.hubs_in_doubt.notify_one())? {
            Outcome::Catalog(reply) => Ok(*reply),
            Outcome::Partition(_) => Err(mismatch()),
        }
    }

    /// What somebody has asked for gets a number, with which it is sent again to the next leader.
    fn numbered(&self, mut command: catalog::Command) -> catalog::Command {
        let is_known = self.gateway().agreed().edition() >= catalog::REQUESTS_SINCE;
        let request = self.gateway().numbering().next().filter(|_| is_known);
        // What a leader has decided of a lease is not pressed on the next one: it may have been the one who was cut off.
        let is_asked_for = |audited: &catalog::Audited| {
            audited.by != BY || matches!(audited.command, Some(catalog::Command::CreateHub(_)))
        };
        match &mut command {
            catalog::Command::Audited(audited) if is_asked_for(audited) => audited.request = request,
            catalog::Command::ApplyPlan(plan) => plan.request = request,
            _ => {}
        }
        command
    }
}

/// The sites that no hub is to go to: a new one is kept from them too, and one that is brought back.
pub(super) fn drained(layout: &Layout, leases: &[catalog::Lease]) -> Vec<String> {
    // A deleted hub heard nothing of it.
    let there: BTreeSet<u32> =
        layout.hubs.iter().filter(|hub| hub.deleted.is_none()).map(|hub| hub.id.0).collect();
    let mut others = leases.iter().filter(|lease| there.contains(&lease.hub));
    let Some(first) = others.next() else { return Vec::new() };
    let is_everywhere = |site: &&String| others.clone().all(|lease| lease.policy.drained.contains(site));
    first.policy.drained.iter().filter(is_everywhere).cloned().collect()
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use engine::catalog::NodeState;
    use futures_util::FutureExt as _;

    use super::*;
    use crate::testing::cluster::{Net, PATIENCE, about, open, start};

    pub(in crate::node) fn node(id: u64) -> NodeView {
        NodeView {
            id: NodeId(id),
            name: format!("n{id}"),
            address: format!("10.0.0.{id}:4003"),
            incarnation: 1,
            fault_domain: format!("/eu/{}", id % 3),
            upgrade_domain: String::new(),
            site: String::new(),
            labels: BTreeMap::new(),
            state: NodeState::Active,
            joined: Timestamp::ZERO,
            witness: false,
            capacity: None,
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_placements_of_hubs_are_asked_for_again_only_when_the_catalog_has_changed() {
        let net = Net::new();
        let member = start(&net, 1, platform::fault::SimDisk::new(1)).await;
        member.has_voters(1).await;
        let (hub, mut last) = (member.hub().await.id(), None::<LastAsked>);
        let stands_still = async {
            // What is taken out of the last answer is missed unless it is asked for again.
            loop {
                let layout = member.node.layout_after(&mut last).await.expect("an answer");
                if layout.placements.len() <= 1 {
                    break layout;
                }
                let asked = last.as_mut().expect("the catalog says where it stands");
                asked.placements.clear();
                asked.full.push((NodeId(1), Timestamp::ZERO));
            }
        };
        let kept = tokio::time::timeout(PATIENCE, stands_still).await.expect("no hub is asked about");
        assert!(kept.absent.full.is_empty(), "the report of a full disk ends all the same");
        let version = member.node.placements(hub).await.expect("an answer")[0].version;
        let place = catalog::PlaceReplicas { hub: hub.0, partition: 0, version, nodes: vec![1] };
        let reply = member.node.change_layout(catalog::Command::PlaceReplicas(place)).await;
        let Ok(catalog::Reply::Placement(placed)) = reply else { panic!("no placement but {reply:?}") };
        let layout = member.node.layout_after(&mut last).await.expect("an answer");
        assert_eq!(layout.placement(hub, PartitionId(0)), Some(&placed));
        member.end(&net).await;
        net.cable.unplug();
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_new_hub_waits_a_moment_for_nodes_that_have_just_joined_and_names_those_that_stay_silent() {
        let (net, wanted) = (Net::new(), ReplicasWanted::default());
        let first = start(&net, 1, platform::fault::SimDisk::new(1)).await;
        first.node.known().wait_for(|layout| !layout.nodes.is_empty()).await.expect("it is registered");
        for id in [2, 3] {
            let join = catalog::RegisterNode { join: vec![id; 16].into(), ..about(NodeId(id.into())) };
            first.node.register(join).await.expect("an answer").expect("it may join");
        }
        let placed =
            async || first.node.layout_for(&wanted).await.expect("an answer").first_placements(1, &wanted);
        let refused = placed().await.expect_err("nobody could lead it").to_string();
        assert!(refused.ends_with(r#"1 of 3 are left: "node-2" is silent, "node-3" is silent"#), "{refused}");

        let second = open(&net, (2, "none"), &platform::fault::SimDisk::new(2)).await;
        // It looks only while it is polled, so its patience does not run out on a machine that is busy.
        let mut waiting = Box::pin(placed());
        for _ in 0..3 {
            assert!(waiting.as_mut().now_or_never().is_none(), "it waits");
            // Answered after the first look of the other.
            first.node.layout().await.expect("an answer");
        }
        net.join(NodeId(2), Arc::clone(second.gateway()));
        let is_heard =
            async { while first.node.layout().await.expect("an answer").absent.is_silent(NodeId(2)) {} };
        tokio::time::timeout(PATIENCE, is_heard).await.expect("it is heard");
        assert_eq!(waiting.await.expect("two are heard")[0].nodes, [1, 2]);
        net.leave(NodeId(2));
        second.stop().await.expect("an orderly stop");
        first.end(&net).await;
        net.cable.unplug();
    }

    #[test]
    fn the_partitions_of_a_new_hub_are_spread_over_zones_and_nodes() {
        let nodes: Vec<NodeView> = (1..=6).map(node).collect();
        let wanted = ReplicasWanted { survive: Survive::Zone, ..ReplicasWanted::default() };
        let placed = Layout { nodes, ..Layout::default() }.first_placements(4, &wanted).unwrap();
        let mut held: BTreeMap<u64, u32> = BTreeMap::new();
        for partition in &placed {
            let zones: BTreeSet<u64> = partition.nodes.iter().map(|id| id % 3).collect();
            assert_eq!((partition.nodes.len(), zones.len()), (3, 3), "{partition:?}");
            partition.nodes.iter().for_each(|id| *held.entry(*id).or_default() += 1);
        }
        assert_eq!(held.into_values().collect::<Vec<u32>>(), [2; 6]);
    }

    #[test]
    fn a_new_hub_gets_nothing_on_silent_nodes_unless_it_needs_them_and_begins_without() {
        let placed = |all: u64, silent: &[u64], min: Option<u32>| {
            let absence = placement::Absence { since: Duration::ZERO, replaced_at: None };
            let nodes = silent.iter().map(|id| (NodeId(*id), absence)).collect();
            let absent = Absent { nodes, ..Absent::default() };
            let layout = Layout { nodes: (1..=all).map(node).collect(), absent, ..Layout::default() };
            let placed = layout.first_placements(1, &ReplicasWanted { min, ..ReplicasWanted::default() });
            placed.ok().map(|mut placed| placed.remove(0).nodes)
        };
        assert_eq!(placed(5, &[1, 2], None), Some(vec![3, 4, 5]));
        assert_eq!(placed(3, &[1], None), Some(vec![2, 3]));
        assert_eq!(placed(3, &[1], Some(3)), Some(vec![1, 2, 3]));
        assert_eq!(placed(3, &[1, 2], None), None, "nobody could lead it");
    }

    #[test]
    fn a_new_hub_gets_nothing_on_a_full_disk_and_says_so_where_too_few_are_left() {
        let placed = |all: u64| {
            let absent = Absent { full: [NodeId(1), NodeId(2)].into(), ..Absent::default() };
            let layout = Layout { nodes: (1..=all).map(node).collect(), absent, ..Layout::default() };
            layout.first_placements(1, &ReplicasWanted::default())
        };
        assert_eq!(placed(5).unwrap()[0].nodes, [3, 4, 5]);
        let refused = placed(3).unwrap_err().to_string();
        assert!(refused.ends_with(r#""n1" is out of disk space, "n2" is out of disk space"#), "{refused}");
    }

    #[test]
    fn nodes_that_all_name_one_fault_domain_get_a_hub_only_where_somebody_says_so() {
        let layout = Layout { nodes: [3, 6, 9].map(node).into(), ..Layout::default() };
        let refused = layout.first_placements(1, &ReplicasWanted::default()).unwrap_err().to_string();
        assert!(refused.starts_with("3 of 3 nodes are in one zone, /eu/0,"), "{refused}");
        let said = ReplicasWanted { one_domain_is_fine: true, ..ReplicasWanted::default() };
        assert_eq!(layout.first_placements(1, &said).unwrap()[0].nodes, [3, 6, 9]);
    }

    #[test]
    fn a_placement_is_found_in_whatever_order_hubs_were_asked_about() {
        let placement = |(hub, partition): (u8, u32)| PlacementView {
            hub: HubId(hub.into()),
            partition: PartitionId(partition),
            first: vec![1],
            replicas: Vec::new(),
            version: 0,
            left: Vec::new(),
        };
        let (said, mut layout) = ([(0, 0), (3, 0), (3, 1), (1, 0), (2, 0)].map(placement), Layout::default());
        layout.add_placements(said.to_vec());
        for one in &said {
            assert_eq!(layout.placement(one.hub, one.partition), Some(one));
        }
        assert_eq!(layout.placement(HubId(1), PartitionId(1)), None);
    }

    #[test]
    fn the_last_node_takes_new_hubs_whatever_its_number() {
        let layout = Layout { nodes: vec![node(2)], ..Layout::default() };
        let placed = layout.first_placements(2, &ReplicasWanted::default()).unwrap();
        assert_eq!(placed.into_iter().map(|partition| partition.nodes).collect::<Vec<_>>(), [[2], [2]]);
    }

    #[test]
    fn a_new_hub_is_beside_the_catalog_until_there_is_a_third_node() {
        let nodes: Vec<NodeView> = (1..=3).map(node).collect();
        let catalog = PlacementView {
            hub: CATALOG,
            partition: PartitionId(0),
            first: vec![1],
            replicas: vec![catalog::ReplicaView { replica: 1, node: NodeId(1) }],
            version: 0,
            left: Vec::new(),
        };
        let placed = |nodes: &[NodeView]| {
            let layout =
                Layout { nodes: nodes.to_vec(), placements: vec![catalog.clone()], ..Layout::default() };
            let placed = layout.first_placements(2, &ReplicasWanted::default()).unwrap();
            placed.into_iter().map(|partition| partition.nodes).collect::<Vec<_>>()
        };
        assert_eq!(placed(&nodes[..2]), [[1], [1]]);
        assert_eq!(placed(&nodes), [[1, 2, 3], [1, 2, 3]]);
    }
}
