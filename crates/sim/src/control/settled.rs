//! Checks that a cluster has converged on its catalog: one owner in every partition, and exactly the placed replicas.

use std::collections::BTreeSet;

use control::Layout;
use control::placer::{has_settled, moves};
use engine::catalog::{self, Lease, NodeView};
use engine::id::PartitionId;
use node::node_lease::seeds;
use partition::dispatch::Owner;

use super::group;
use crate::cluster::World;
use crate::cluster::process::{CATALOG, HUB, HostedReplica};
use crate::violation::{Violation, require};

impl World {
    /// Describes what has not converged yet, if anything.
    pub fn unconverged(&mut self) -> Option<String> {
        let Some(layout) = self.layout_now() else { return Some("nobody leads the catalog".to_owned()) };
        if let Some(why) = self.tidy_up().or_else(|| self.unrepaired()) {
            return Some(why);
        }
        let Some(lease) = self.lease_now().filter(|lease| lease.moving.is_none()) else {
            return Some("the lease is on its way".to_owned());
        };
        let left = moves(&layout, &BTreeSet::new());
        if !left.is_empty() {
            return Some(format!("replicas are to move: {left:?}"));
        }
        let mut all = (0..self.setup.partitions).map(PartitionId).chain([CATALOG]);
        all.find_map(|partition| self.unconverged_in(&layout, &lease, partition))
    }

    /// ReplicasAreSpread: a partition spans as many sites and racks as the cluster and its replica count allow.
    pub fn check_spread(&self) -> Result<(), Violation> {
        let Some(layout) = self.layout_now() else { return Ok(()) };
        let sites: BTreeSet<_> = layout.nodes.iter().map(|node| &node.site).collect();
        for placement in layout.placements.iter().filter(|placement| placement.hub == HUB) {
            let holds = |node: &&NodeView| placement.replicas.iter().any(|replica| replica.node == node.id);
            // A partition has one witness at most, and only where it then survives the loss of a site.
            let counts =
                |node: &&NodeView| !node.witness || holds(node) || (self.setup.voters, sites.len()) == (3, 3);
            for level in 1..=2 {
                let domain =
                    |node: &NodeView| node.fault_domain.split('/').take(level + 1).collect::<String>();
                let all: BTreeSet<_> = layout.nodes.iter().filter(counts).map(domain).collect();
                let used: BTreeSet<_> = layout.nodes.iter().filter(holds).map(domain).collect();
                require(used.len() == all.len().min(placement.replicas.len()), "ReplicasAreSpread", || {
                    format!("{placement:?} is in {used:?} of {all:?}")
                })?;
            }
        }
        seeds_are_spread(&layout)
    }

    pub(super) fn layout_now(&self) -> Option<Layout> {
        let rows = self.catalog_rows()?;
        let hubs = [group(CATALOG).0, HUB];
        let placements = hubs.iter().filter_map(|hub| catalog::placements(&rows, *hub).ok()).flatten();
        Some(Layout {
            nodes: catalog::nodes(&rows, None, usize::MAX).ok()?,
            hubs: catalog::list(&rows, None, usize::MAX).ok()?,
            placements: placements.collect(),
            ..Layout::default()
        })
    }

    fn unconverged_in(&mut self, layout: &Layout, lease: &Lease, partition: PartitionId) -> Option<String> {
        let Some(process_id) = self.leader(partition).and_then(|node| self.process_id(node)) else {
            return Some(format!("{partition:?} is not led"));
        };
        let leader = self.hosted_replica(process_id, partition)?;
        let committed = leader.core.committed();
        if !has_settled(layout, group(partition), leader.core.group().members()) {
            return Some(format!("{partition:?} has other members: {:?}", leader.core.group().members()));
        }
        if partition != CATALOG {
            let meta = leader.core.meta().ok()?;
            let owner = Owner::from(&meta);
            if owner != Owner::from(lease) {
                return Some(format!("{partition:?} is owned by {} {}", owner.lease_owner(), owner.epoch));
            }
        }
        let placement = layout.placement(group(partition).0, group(partition).1)?;
        let placed: BTreeSet<_> = placement
            .replicas
            .iter()
            .map(|replica| (replica.node.0 - 1, replica.replica, committed))
            .collect();
        // A full witness accepts no more entries until the next write.
        let is_whole = |hosted: &HostedReplica| hosted.core.group().takes_commands();
        let at = |hosted: &HostedReplica| if is_whole(hosted) { hosted.core.committed() } else { committed };
        let of = |hosted: &HostedReplica| (hosted.replica, at(hosted));
        let here = self.nodes.iter().enumerate().filter_map(|(node, machine)| {
            let (replica, committed) = of(machine.process.as_ref()?.replicas.get(&partition)?);
            Some((node as u64, replica, committed))
        });
        let here: BTreeSet<_> = here.collect();
        (here != placed).then(|| format!("{partition:?} is at {here:?}, not at {placed:?}"))
    }
}

/// SeedsAreSpread: with three sites, a quorum of seed nodes survives the loss of any one.
fn seeds_are_spread(layout: &Layout) -> Result<(), Violation> {
    let seeds = seeds(layout).unwrap_or_default();
    let sites: BTreeSet<_> = layout.nodes.iter().map(|node| &node.site).collect();
    let held = |site| layout.nodes.iter().filter(|it| it.site == site && seeds.contains(&it.id)).count();
    let fatal = sites.iter().find(|site| 2 * held(site.as_str()) >= seeds.len());
    require(sites.len() < 3 || fatal.is_none(), "SeedsAreSpread", || {
        format!("the loss of {fatal:?} leaves no majority of {seeds:?}")
    })
}
