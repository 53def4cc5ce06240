//! Reads the cluster's [`Layout`] from the catalog, and sends commands to the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use control::layout::{Layout, ReplicasWanted};
use engine::catalog::placement::Absent;
use engine::catalog::{self, ClusterSettings, HubView, NodeView, PlacementView};
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;

use super::Node;
use super::cluster::leases::steps::BY;
use super::hub::{Hub, mismatch};
use super::opening::CATALOG;
use crate::partition::messages::{Outcome, Query, QueryResult, Request, Unavailable};

/// Placement queries issued concurrently, because each waits for a possibly distant quorum.
const HUBS_AT_ONCE: usize = 256;
/// After so long they are asked for although the catalog stands where it stood: a node that was put back may have
/// answered in its place.
const PLACEMENTS_AGE_MAX: Duration = Duration::from_secs(60);
/// How many times to check whether the nodes that a new hub needs are reachable.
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

impl Node {
    /// The whole layout.
    pub async fn layout(&self) -> Result<Layout, Unavailable> {
        self.layout_after(&mut None).await
    }

    /// The layout for placing a new hub. Waits up to the failure timeout for needed nodes that have
    /// just joined.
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

    /// The layout, for pollers: skips the per-hub queries while the catalog is unchanged.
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
        let now = self.now();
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

    /// The cached layout, with this node's current view of liveness and leaders.
    pub fn layout_heard_last(&self) -> Layout {
        let layout = Layout::clone(&self.known.borrow());
        self.with_liveness(layout)
    }

    /// Like [`Self::layout_heard_last`], but reads the on-disk cache if the node has only just started.
    pub fn layout_last_known(&self) -> Layout {
        self.with_liveness(Layout::clone(&self.last_accepted_layout()))
    }

    fn with_liveness(&self, layout: Layout) -> Layout {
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

    /// What holds for the whole cluster.
    pub async fn charter(&self) -> Result<ClusterSettings, Unavailable> {
        Ok(self.chartered().await?.0)
    }

    /// Whether the cluster version has reached `edition`. Asks the catalog unless this node knows that already.
    pub async fn has_edition(&self, edition: u32) -> Result<bool, Unavailable> {
        let agreed = self.gateway().agreed();
        if edition > agreed.edition() {
            agreed.hear(self.charter().await?.edition());
        }
        Ok(edition <= agreed.edition())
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
        if !self.has_edition(catalog::since(&command)).await? {
            return Ok(catalog::Reply::Refused(catalog::Refusal::NodesOlder));
        }
        // A catalog restored from an older copy would reuse hub ids, and its changes would be lost
        // with it. Health reports are allowed, because they alert the operators.
        let is_report = matches!(command, catalog::Command::ReportHealth(_));
        if !is_report && self.catalog.route.at_home(|_| ()).is_none() {
            Box::pin(self.unless_older(std::future::ready(Ok(())))).await?;
        }
        let request = Request::Catalog(self.numbered(command));
        let outcome = self.catalog.route.ask(&self.catalog_admission, request, None).await;
        self.catalog_commands.send_replace(());
        match outcome.inspect_err(|_| self.hubs_in_doubt.notify_one())? {
            Outcome::Catalog(reply) => Ok(*reply),
            Outcome::Partition(_) => Err(mismatch()),
        }
    }

    /// Assigns a request id to a caller's command, so that it can be retried on the next leader.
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
    use crate::testing::cluster::{Net, PATIENCE, about, open, start};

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
        assert!(
            refused.ends_with(r#"1 of 3 nodes are eligible: "node-2" is silent, "node-3" is silent"#),
            "{refused}"
        );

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
}
