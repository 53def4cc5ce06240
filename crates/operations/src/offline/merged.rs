//! Builds the most recent view of the lost catalog: its best replica, plus what the survivors have cached.

use control::Layout;
use engine::catalog::force_new_cluster::{self, CachedLayout, StoredReplicas};
use engine::catalog::recovery::Selection;
use engine::catalog::{CATALOG, ReplicaView};
use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::recovery::{self, Decision, Loss, Survivors};
use engine::serving::{Group, Lineages};
use engine::time::Timestamp;
use peers::Refusal;

use super::catalog::{Catalog, unusable};
use super::partitions::{evidence, outcome, replicas};
use super::{GroupOutcome, Report};

const GROUP: Group = (CATALOG, PartitionId(0));

/// What is known of the cluster before its dead nodes are expelled.
pub(super) struct MergedLayout {
    pub layout: Layout,
    /// The catalog's highest known lineage.
    pub lineage: Lineage,
    /// The chosen replica; `None` if only caches survive.
    pub selected: Option<Selection>,
    /// Whether the survivors can elect a catalog leader that all of them follow, and grant node leases.
    pub has_quorum: bool,
    /// What the caches contributed.
    pub changes: Vec<String>,
    pub stored: StoredReplicas,
    pub fences: Lineages,
}

fn lineage_of(layout: &Layout) -> Lineage {
    layout.placement(GROUP.0, GROUP.1).map_or(Lineage(1), |it| it.lineage(Lineage(1)))
}

/// The survivors of the last recovery that lack the plan which its founder applied. They never follow its catalog.
fn left_behind(reports: &[Report]) -> Vec<u64> {
    let founded = reports.iter().filter_map(|report| {
        let receipt = &report.receipt.as_ref()?.0;
        report.replicas.iter().any(|it| it.group() == GROUP).then_some(receipt)
    });
    let Some(last) = founded.max_by_key(|receipt| receipt.lineage) else { return Vec::new() };
    let lacks_plan = |it: &&Report| {
        it.receipt.as_ref().is_none_or(|own| own.0.plan != last.plan && own.0.lineage <= last.lineage)
    };
    reports.iter().filter(lacks_plan).map(|it| it.node).filter(|node| last.survivors.contains(node)).collect()
}

impl MergedLayout {
    pub(super) fn of(reports: &[Report]) -> Result<(Catalog, Self), Refusal> {
        let left_behind = left_behind(reports);
        let informed = || reports.iter().filter(|it| !left_behind.contains(&it.node));
        let (mut layouts, evidence) =
            (Vec::from_iter(informed().filter_map(Report::layout)), evidence(reports, GROUP));
        let lineages = evidence.iter().map(|it| Lineage(it.lineage)).chain(layouts.iter().map(lineage_of));
        let lineage = lineages.max().unwrap_or(Lineage(1));
        layouts.retain(|it| lineage_of(it) == lineage);
        let survivors = Survivors::new(lineage, &evidence, None);
        let (mut catalog, selected) = match survivors.assume_sealed().decide() {
            Ok(decision) => {
                (replay(reports, &decision)?, Some(Selection::new(&decision, &evidence, NodeId(0))))
            }
            Err(recovery::Refusal::NoData) if !layouts.is_empty() => (Catalog::default(), None),
            Err(why) => return Err(unusable(why)),
        };
        let mut stored = StoredReplicas::new();
        for replica in reports.iter().flat_map(|it| &it.replicas) {
            let view =
                ReplicaView { replica: replica.evidence.0.replica, node: NodeId(replica.evidence.0.node) };
            stored.entry(replica.group()).or_default().push(view);
        }
        let fences = fences(reports, layouts.iter().chain([&catalog.layout()?]));
        let caches = Vec::from_iter(layouts.iter().map(
            |Layout { cluster_settings, nodes, hubs, placements, .. }| CachedLayout {
                settings: *cluster_settings,
                nodes,
                hubs,
                placements,
            },
        ));
        let mut changes = catalog.run(|rows| force_new_cluster::merge(rows, &caches, &stored))?;
        let credentials = informed().filter_map(|it| it.credentials.clone()?.0.credentials());
        if let Some((received_at, cached)) = credentials.max_by_key(|(received_at, _)| *received_at) {
            changes.extend(catalog.run(|rows| {
                force_new_cluster::merge_credentials(rows, &cached, Timestamp::ZERO.plus(received_at))
            })?);
        }
        let layout = catalog.layout()?;
        let seeds = layout.placement(GROUP.0, GROUP.1).map_or(&[][..], |it| &it.replicas);
        let surviving = seeds.iter().filter(|seed| reports.iter().any(|it| it.node == seed.node.0)).count();
        let has_quorum = survivors.has_quorum() && surviving * 2 > seeds.len() && left_behind.is_empty();
        Ok((catalog, Self { layout, lineage, selected, has_quorum, changes, stored, fences }))
    }

    pub(super) fn outcome(&self, reports: &[Report]) -> GroupOutcome {
        let (group, data_loss) = ("catalog".to_owned(), Loss::Certain.to_string());
        let Some(selected) = &self.selected else {
            let reason =
                "no usable replica survived, so the audit log and the lease policies are lost".to_owned();
            return GroupOutcome { group, source: "cache".to_owned(), last_index: None, data_loss, reason };
        };
        let (chosen, reason) =
            (outcome(group, selected, reports), "the replica lacks changes that a survivor has cached");
        if self.changes.is_empty() {
            chosen
        } else {
            GroupOutcome { data_loss, reason: reason.to_owned(), ..chosen }
        }
    }
}

fn replay(reports: &[Report], Decision { choice, .. }: &Decision) -> Result<Catalog, Refusal> {
    let find = |source| {
        let found = replicas(reports, GROUP).find(|it| it.evidence.0.source() == source);
        found.ok_or_else(|| unusable(format!("{source} is in no report")))
    };
    let base = find(choice.base)?;
    let mut catalog = Catalog::load(&base.catalog.0)?;
    catalog.replay(&base.catalog.0, base.evidence.0.applied.index, choice.base_through)?;
    if let Some(tail) = choice.tail {
        catalog.replay(&find(tail)?.catalog.0, choice.base_through, choice.last.index)?;
    }
    Ok(catalog)
}

fn fences<'a>(reports: &[Report], layouts: impl Iterator<Item = &'a Layout>) -> Lineages {
    let mut all = Lineages::default();
    for (hub, partition, lineage) in reports.iter().flat_map(|it| &it.fences) {
        all.raise((HubId(*hub), PartitionId(*partition)), Lineage(*lineage));
    }
    for seeds in layouts.filter_map(|it| it.placement(GROUP.0, GROUP.1)) {
        seeds.fences().iter().for_each(|(group, lineage)| all.raise(group, lineage));
    }
    all
}
