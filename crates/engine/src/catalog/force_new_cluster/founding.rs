//! Starts the catalog's next lineage with only the surviving nodes.
//!
//! The lost catalog may have issued ids that no survivor has seen, so every counter leaps past them.

use std::collections::{BTreeMap, BTreeSet};

use super::{StoredReplicas, edit};
use crate::catalog::recovery::LineageStart;
use crate::catalog::rows::{self, HubRow, PlacementRow, ReplicaPart, approval_key, lease_key, placement_key};
use crate::catalog::{Approval, CATALOG, Lease, NodeView, State, leases};
use crate::cluster_version::CLUSTER_VERSION;
use crate::id::{HubId, NodeId, PartitionId, WITNESSES_FROM};
use crate::rows::{Loaded, Needs, WorkingSet};
use crate::serving::fencing::Fencing;
use crate::serving::{Group, Lineages};

/// Added to the highest known lineage.
pub const LINEAGE_LEAP: u64 = 16;
/// Small, because every node stores the list of unused ids.
const NODE_LEAP: u64 = 100;
const HUB_LEAP: u32 = 1_000;
/// For replica ids and versions.
const COUNTER_LEAP: u64 = 1_000_000;

/// The decisions of a cluster recovery.
#[derive(Debug, Clone)]
pub struct NewClusterPlan<'a> {
    /// The plan's id. It names the catalog's backups if their id is lost.
    pub plan: &'a str,
    /// The only first voter. Not a witness.
    pub founder: &'a NodeView,
    /// The catalog's new lineage.
    pub founded: LineageStart,
    /// All other nodes are removed.
    pub survivors: BTreeSet<NodeId>,
    /// What the survivors hold.
    pub stored: &'a StoredReplicas,
    /// Every fence that a survivor knows.
    pub fences: &'a Lineages,
    /// Epoch, site and app of the latest app lease in any partition of each hub.
    pub leases: BTreeMap<HubId, (u64, String, String)>,
    /// The names of the hubs to remove.
    pub abandoned: &'a [String],
}

/// Applies the decisions, and raises the cluster version to this build's.
pub fn found(rows: &mut WorkingSet, plan: &NewClusterPlan<'_>) -> Result<(), Needs> {
    let leases = leases(rows)?;
    edit(rows, |state| {
        state.leap_counters(plan);
        for lease in leases {
            state.tx.put(lease_key(HubId(lease.hub)), &caught_up(lease, plan))?;
        }
        for hub in state.all_rows::<HubRow>(rows::HUB)? {
            if plan.abandoned.contains(&hub.name) {
                state.erase_hub(&hub)?;
                continue;
            }
            for partition in (0..hub.partitions).map(PartitionId) {
                state.place_on_survivors((HubId(hub.number), partition), plan)?;
            }
        }
        state.pause_upgrades()?;
        state.count_placements()?;
        // The lost catalog may have used them up.
        for approval in state.all_rows::<Approval>(rows::APPROVAL)? {
            state.tx.remove(approval_key(approval.number))?;
        }
        state.retain_nodes(|id| plan.survivors.contains(&NodeId(id)))?;
        state.place_founder((CATALOG, PartitionId(0)), plan.founder.id.0, plan.founded)?;
        let key = placement_key(CATALOG, PartitionId(0));
        let seeds: PlacementRow = state.tx.get(&key)?.unwrap_or_default();
        state.tx.put(key, &PlacementRow { fencing: Fencing::only(plan.fences), ..seeds })
    })
}

/// A partition never accepts a lower epoch than it has, so the catalog follows it. Version 0 means that no lease is stored.
fn caught_up(mut lease: Lease, plan: &NewClusterPlan<'_>) -> Lease {
    let known = if lease.version == 0 { 0 } else { lease.given().0 };
    if let Some(seen) = plan.leases.get(&HubId(lease.hub)).filter(|seen| seen.0 > known) {
        (lease.epoch, lease.owner, lease.app) = seen.clone();
        (lease.moving, lease.returning) = (None, None);
    } else if lease.version == 0 {
        lease.owner.clone_from(&plan.founder.site);
    }
    Lease { version: lease.version + 1, ..lease }
}

impl State<'_> {
    fn leap_counters(&mut self, plan: &NewClusterPlan<'_>) {
        let (meta, replicas) = (&mut self.meta, plan.stored.values().flatten());
        meta.nodes += NODE_LEAP;
        meta.hubs = plan.stored.keys().map(|(hub, _)| hub.0).fold(meta.hubs, u32::max) + HUB_LEAP;
        meta.replicas =
            replicas.map(|it| it.replica % WITNESSES_FROM).fold(meta.replicas, u64::max) + COUNTER_LEAP;
        let settings = meta.cluster_settings.get_or_insert_default();
        settings.agreed = CLUSTER_VERSION;
        settings.version += COUNTER_LEAP;
        if settings.services_version > 0 {
            settings.services_version += COUNTER_LEAP;
        }
        if settings.backup_generation > 0 {
            settings.backup_generation += COUNTER_LEAP;
            if meta.backup_cluster.is_empty() {
                plan.plan.clone_into(&mut meta.backup_cluster);
            }
        }
    }

    /// Changes only the desired members: a group without a quorum cannot follow, and waits for its recovery.
    fn place_on_survivors(&mut self, (hub, partition): Group, plan: &NewClusterPlan<'_>) -> Loaded<()> {
        let before: Option<PlacementRow> = self.tx.get(&placement_key(hub, partition))?;
        let mut row = before.clone().unwrap_or_else(PlacementRow::implied);
        row.replicas.retain(|it| plan.survivors.contains(&NodeId(it.node)));
        row.left.retain(|node| plan.survivors.contains(&NodeId(*node)));
        row.version += 1;
        if row.replicas.iter().all(|it| it.replica >= WITNESSES_FROM) {
            // A placement needs a replica with rows: one that was moving away, or else an empty learner.
            self.meta.replicas += 1;
            let learner = ReplicaPart { replica: self.meta.replicas, node: plan.founder.id.0 };
            let leaving =
                plan.stored.get(&(hub, partition)).into_iter().flatten().find(|it| !it.is_witness());
            row.replicas
                .push(leaving.map_or(learner, |it| ReplicaPart { replica: it.replica, node: it.node.0 }));
        }
        self.store_placement(hub, partition, &before.unwrap_or_default().replicas, &row)
    }
}
