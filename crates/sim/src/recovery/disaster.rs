//! The load and the faults of a recovery run.

use engine::id::PartitionId;
use platform::fault::Restart;

use super::cluster::{CATALOG_GROUP, Cluster, NODES, NodeCondition, SEEDS, nodes_of};
use crate::backup::enable_backup;
use crate::backup::tasks::until;
use crate::cluster::group_on;
use crate::cluster::process::HUB;
use crate::cluster::queue::{MS, Micros};
use crate::violation::Violation;

/// The partition that certainly loses half of its replicas. The others may too.
const TARGET: PartitionId = PartitionId(0);
/// How long nodes crash and return after the loss.
const FAULT_PHASE: Micros = 1_200 * MS;

/// Starts orchestrations with children in other partitions, also on isolated leaders.
pub(super) async fn load(cluster: &Cluster<'_>) -> Result<(), Violation> {
    let run = cluster.run;
    while !run.is_healed() {
        let is_before_loss = cluster.state().faults_until == 0;
        for partition in run.partitions().filter(|_| is_before_loss || cluster.has_faults()) {
            run.world().start_once(partition, "s0 t20 s0");
        }
        run.pause(if is_before_loss { 200 * MS } else { 600 * MS }).await;
    }
    Ok(())
}

/// Lets the hub run, then takes away at least half of one partition's nodes.
pub(super) async fn strike(cluster: &Cluster<'_>) -> Result<(), Violation> {
    let (run, random) = (cluster.run, &cluster.run.random);
    let holders = nodes_of(&cluster.placement((HUB, TARGET)));
    let eligible = holders.iter().copied().filter(|node| !cluster.is_witness(*node) || random.chance(300));
    let lost = cluster.pick(eligible, holders.len().div_ceil(2) + usize::from(random.chance(150)));
    let first_seeds = if random.chance(600) { lost.clone() } else { vec![lost[0], SEEDS[0], SEEDS[1]] };
    cluster.place(CATALOG_GROUP, &first_seeds)?;
    until(|| run.partitions().all(|it| run.world().leader(it).is_some()).then_some(())).await;
    if cluster.is_archived {
        enable_backup(run).await;
    }
    let is_stale = random.chance(350);
    let bridges: &[usize] = if random.chance(500) { &SEEDS } else { &[] };
    for node in &lost {
        cluster.state().members[*node].leasing.disconnect(is_stale, bridges);
    }
    cluster.place(CATALOG_GROUP, &SEEDS)?;
    cluster.sleep(50 * MS + random.below(200 * MS)).await;
    if random.chance(250) {
        crash(cluster);
        run.pause(300 * MS).await;
    }
    let survivor = cluster.pick(holders.iter().copied().filter(|node| !lost.contains(node)), 1).pop();
    match (survivor, random.below(4)) {
        (Some(node), 0 | 1) => lag(cluster, node).await,
        // A crash during its next append may tear its log.
        (Some(node), 2) => {
            run.world().on_disk(node, |disk| disk.crash_at_io(disk.counters().ios + 1 + random.below(2)))
        }
        _ => {}
    }
    run.world().start_once(TARGET, "d0 d0 s0");
    if random.chance(400) {
        change_members(cluster, holders).await?;
    }
    run.pause(4 * MS).await;
    let condition = if random.chance(500) { NodeCondition::Isolated } else { NodeCondition::Down };
    lost.into_iter().for_each(|node| cluster.set_condition(node, condition));
    cluster.state().faults_until = run.now() + FAULT_PHASE;
    Ok(())
}

/// Cuts off one survivor until the loss. If it leads, it gets a tail that the next leader overwrites elsewhere.
async fn lag(cluster: &Cluster<'_>, node: usize) {
    let run = cluster.run;
    run.world().start_once(TARGET, "d0 d0 s0");
    run.pause(4 * MS).await;
    run.world().network.isolate(node, NODES);
    run.pause(500 * MS).await;
}

/// Adds, removes or replaces a replica, and returns when a log holds the joint configuration.
async fn change_members(cluster: &Cluster<'_>, mut nodes: Vec<usize>) -> Result<(), Violation> {
    let run = cluster.run;
    let full = |node: &usize| !cluster.is_witness(*node);
    let added =
        cluster.pick((0..NODES).filter(full).filter(|it| !nodes.contains(it)), run.random.chance(700).into());
    let may_shrink = nodes.len() + added.len() > 3 && run.random.chance(700);
    let removed = cluster.pick(nodes.iter().copied().filter(full), may_shrink.into());
    nodes.retain(|node| !removed.contains(node));
    nodes.extend(added);
    cluster.place((HUB, TARGET), &nodes)?;
    let is_changing = |node: &usize| {
        let summary = group_on(&run.world().nodes, *node, TARGET).map(replication::Group::summary);
        summary.is_some_and(|it| it.memberships.iter().any(|(_, members)| members.is_joint()))
    };
    run.within(200 * MS, until(|| (0..NODES).find(is_changing))).await;
    Ok(())
}

fn crash(cluster: &Cluster<'_>) {
    let how = if cluster.run.random.chance(500) { Restart::PowerCut } else { Restart::ProcessKilled };
    let node = cluster.pick(0..NODES, 1)[0];
    cluster.run.world().kill(node, how);
}

/// Sometimes crashes a node, or brings lost nodes back on either side of the network partition.
pub(super) fn aftershock(cluster: &Cluster<'_>) {
    match cluster.run.random.below(30) {
        _ if !cluster.has_faults() => {}
        0 | 1 => crash(cluster),
        2 | 3 => cluster
            .nodes(&[NodeCondition::Down])
            .into_iter()
            .for_each(|node| cluster.set_condition(node, NodeCondition::Isolated)),
        4 if cluster.run.random.chance(400) => reconnect(cluster, 1),
        _ => {}
    }
}

/// Brings back up to `count` lost nodes that are not attested dead.
pub(super) fn reconnect(cluster: &Cluster<'_>, count: usize) {
    for node in cluster.pick(cluster.nodes(&[NodeCondition::Isolated, NodeCondition::Down]), count) {
        cluster.state().members[node].leasing.disconnect(false, &[]);
        cluster.set_condition(node, NodeCondition::Connected);
    }
}

/// Ends all faults.
pub(super) fn end(cluster: &Cluster<'_>) {
    reconnect(cluster, NODES);
    cluster.run.world().heal();
}
