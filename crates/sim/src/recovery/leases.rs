//! Node leases and fences. The decisions are production code; messages arrive at once, and storage never fails.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::catalog::recovery::RecoveryJob;
use engine::catalog::{Command, PlacementView};
use engine::id::{NodeId, PartitionId};
use engine::serving::Lineages;
use engine::serving::lease::{GrantOutcome, Lease};
use engine::serving::seed::Seed;
use partition::messages::Event;

use super::cluster::{CATALOG_GROUP, Cluster, NODES, NodeCondition, SEEDS, index_of, nodes_of};
use crate::checkers::recovery::Violation::OneLineageAcknowledges;
use crate::cluster::process::{HUB, node_id};
use crate::cluster::queue::{MS, ProcessId};
use crate::violation::Violation;

const LEASE: Duration = Duration::from_millis(250);

/// One node's roles as holder and grantor.
pub(super) struct LeaseRoles {
    /// The catalog's placement, as cached on its disk.
    cached: PlacementView,
    seed: Seed,
    lease: Lease,
    holder: Option<ProcessId>,
    /// It must close its replicas of lineages before these.
    pub(super) fences: Lineages,
    /// It no longer reads the catalog.
    is_stale: bool,
    /// The nodes that it reaches even while it is isolated.
    bridges: &'static [usize],
}

impl LeaseRoles {
    pub(super) fn new(cached: PlacementView) -> Self {
        let seed = Seed::new((LEASE, LEASE), Lineages::default(), Duration::ZERO);
        Self {
            cached,
            seed,
            lease: Lease::default(),
            holder: None,
            fences: Lineages::default(),
            is_stale: false,
            bridges: &[],
        }
    }

    pub(super) fn disconnect(&mut self, is_stale: bool, bridges: &'static [usize]) {
        (self.is_stale, self.bridges) = (is_stale, bridges);
    }
}

fn now(cluster: &Cluster<'_>) -> Duration {
    Duration::from_micros(cluster.run.now())
}

pub(super) async fn renew(cluster: &Cluster<'_>) -> Result<(), Violation> {
    loop {
        cluster.run.pause(20 * MS).await;
        let seeds = cluster.placement(CATALOG_GROUP);
        for node in (0..NODES).chain(SEEDS).filter(|node| runs(cluster, *node)) {
            if cluster.condition(node) == NodeCondition::Connected && cluster.run.random.chance(600) {
                read_catalog(cluster, node, &seeds)?;
            }
            cluster.process(node).map_or(Ok(()), |process| submit(cluster, process))?;
        }
        cluster
            .jobs()
            .iter()
            .filter(|job| job.fenced.is_some())
            .try_for_each(|job| fence_holds(cluster, job))?;
    }
}

fn runs(cluster: &Cluster<'_>, node: usize) -> bool {
    node >= NODES || cluster.process(node).is_some()
}

fn read_catalog(cluster: &Cluster<'_>, node: usize, seeds: &PlacementView) -> Result<(), Violation> {
    let leasing = &mut cluster.state().members[node].leasing;
    if leasing.is_stale {
        return Ok(());
    }
    let has_switched =
        leasing.cached.version == seeds.version && leasing.lease.is_from_current_seeds(now(cluster));
    leasing.cached = seeds.clone();
    seeds.fences().iter().for_each(|(group, lineage)| leasing.seed.raise(group, lineage, now(cluster)));
    let report = seeds.seed_set_report(node_id(node)).filter(|_| has_switched && node < NODES);
    report.map_or(Ok(()), |report| cluster.catalog.must_apply(Command::NoteSeedSet(report)))
}

fn submit(cluster: &Cluster<'_>, process: ProcessId) -> Result<(), Violation> {
    let (node, now) = (process.node, now(cluster));
    let (mut seeds, bridges) = {
        let leasing = &mut cluster.state().members[node].leasing;
        if leasing.holder.replace(process) != Some(process) {
            leasing.lease = Lease::default();
        }
        leasing.lease.learn(&leasing.cached.fences());
        leasing.lease.know(leasing.cached.replicas.iter().map(|it| it.node).collect());
        (nodes_of(&leasing.cached), leasing.bridges)
    };
    seeds.retain(|seed| {
        runs(cluster, *seed)
            && (cluster.condition(*seed) == cluster.condition(node) || bridges.contains(seed))
    });
    let (members, world) = (&mut cluster.state().members, &mut *cluster.run.world());
    world.nodes[node].catch_up(world.now);
    let Some(running) = world.process(process) else { return Ok(()) };
    let served = running.serving.lasts();
    for seed in seeds {
        let grant = members[seed].leasing.seed.grant(members[node].leasing.lease.mark());
        let leasing = &mut members[node].leasing;
        match leasing.lease.granted(node_id(seed), (now, now), &grant, Duration::ZERO) {
            GrantOutcome::Until(until) => running.serving.extend(until),
            GrantOutcome::LineagesEnded(newer) => {
                newer.iter().for_each(|(group, lineage)| leasing.fences.raise(group, lineage));
                if running.replicas.iter().all(|(id, it)| newer.count((HUB, *id), it.core.lineage())) {
                    leasing.lease.adopt(&newer);
                }
            }
        }
    }
    if served == running.serving.lasts() {
        return Ok(());
    }
    world.partitions_on(process).into_iter().try_for_each(|it| world.feed(process, it, Event::Woke))
}

/// One attempt of `Fences::fence`. Returns whether the fence is proven.
pub(super) fn fence(
    cluster: &Cluster<'_>,
    lineages: &Lineages,
    lost: &BTreeSet<NodeId>,
) -> Result<bool, Violation> {
    if !cluster.placement(CATALOG_GROUP).fences().new_in(lineages).is_empty() {
        cluster.catalog.must_apply(lineages.into())?;
    }
    let mut confirmed = cluster.connected();
    confirmed.retain(|node| {
        let seed = &cluster.state().members[index_of(node.0)].leasing.seed;
        lineages.iter().all(|(group, lineage)| seed.is_over(group, lineage, now(cluster)))
    });
    Ok(cluster.placement(CATALOG_GROUP).unfenced(lost, &confirmed).is_empty())
}

/// No node with a lease runs an old lineage, and no lost node has a lease under which it would open one.
fn fence_holds(cluster: &Cluster<'_>, job: &RecoveryJob) -> Result<(), Violation> {
    for process in (0..NODES).filter_map(|node| cluster.process(node)) {
        let lease = cluster.state().members[process.node].leasing.lease.clone();
        let is_sealed = job.sealed.contains(&node_id(process.node).0);
        for partition in job.partitions.iter().map(|it| PartitionId(it.partition)) {
            let old = job.old_lineage(partition.0);
            let is_open = cluster
                .run
                .world()
                .hosted_replica(process, partition)
                .is_some_and(|it| it.core.lineage() == old);
            let may_run = is_open || (!is_sealed && lease.lineages().count((HUB, partition), old));
            cluster.run.reach_if("old lineage runs behind the fence", is_open);
            OneLineageAcknowledges.require(!may_run || lease.until() <= now(cluster), || {
                format!("node {} can serve the fenced lineage of {partition:?}: {lease:?}", process.node)
            })?;
        }
    }
    Ok(())
}
