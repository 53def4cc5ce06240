//! Asks the leaders and replicas of Raft groups for their state, on whichever node they are.

use std::sync::Arc;
use std::time::Duration;

use control::Layout;
use control::protocol::{MembersQuery, MembersReport};
use engine::catalog::{CATALOG, PlacementView};
use engine::serving::Group;
use futures_util::future::join_all;
use partition::messages::Unavailable;
use partition::query;
use peers::gateway::Gateway;

use crate::catalog::CatalogClient;
use crate::catalog::layout::LayoutReader;
use crate::liveness::FailureDetector;
use crate::replicas::Replicas;

/// How long a leader may take to report its group's members.
const MEMBERS_WAIT: Duration = Duration::from_secs(1);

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

/// Reads the members, progress and evidence of groups.
#[derive(Debug)]
pub struct GroupInspector {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) layouts: Arc<LayoutReader>,
    pub(crate) replicas: Arc<Replicas>,
}

impl GroupInspector {
    /// Queries a group's leader for its members and their replication progress.
    pub async fn members_following(&self, (hub, partition): Group) -> Result<MembersReport, Unavailable> {
        let member = self.replicas.member_of(hub, partition)?;
        member.route.query(&self.catalog.admission, query::Members).await
    }

    pub(crate) async fn query_members(&self, queries: Vec<MembersQuery>) -> Vec<control::Event> {
        let reports = join_all(queries.iter().map(|query| self.members_soon(*query))).await;
        queries.into_iter().zip(reports).filter_map(|(query, report)| query.response(report)).collect()
    }

    async fn members_soon(&self, query: MembersQuery) -> Option<MembersReport> {
        // Only a repair is worth waiting for an election.
        if !matches!(query, MembersQuery::Repair(..)) {
            self.gateway.leader_of(query.group())?;
        }
        tokio::time::timeout(MEMBERS_WAIT, self.members_following(query.group())).await.ok()?.ok()
    }

    /// Reads the whole layout, with the voters of the selected groups whose leaders respond in time.
    pub async fn layout_with_voters(&self, of: &VotersOf, within: Duration) -> Result<Layout, Unavailable> {
        Ok(self.with_voters(self.layouts.read().await?, of, within).await)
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
        for (group, (members, following)) in join_all(requests).await.into_iter().flatten() {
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
}
