//! One run with a control plane: nodes join, a hub is created and used under faults, and the
//! cluster must converge on the catalog, then again after a power failure on all nodes.
//!
//! On some seeds the catalog is paused for the entire workload. `scenario` runs partitions without
//! a control plane, with a replica on every node.

use platform::fault::{Restart, SimEntropy};

use crate::cluster::World;
use crate::cluster::process::{CATALOG, Setup};
use crate::cluster::queue::{MS, Micros};
use crate::control::node_lease::{DRIFT_MAX, LEASE};
use crate::faults::damage;
use crate::faults::whole::{ClusterSize, plan, plan_without_catalog};
use crate::scenario::{PEACE, everything_ends};
use crate::violation::{Violation, require};

/// The length of the fault phase.
const FAULT_PHASE: Micros = 3_000 * MS;
/// The polling interval while waiting for convergence.
const POLL_INTERVAL: Micros = 100 * MS;
/// How long the catalog is halted before the first client starts.
const HALTED_BEFORE: Micros = 4 * LEASE;

/// Whether a seed's catalog is halted. No auxiliary workload of a whole cluster has these seeds.
fn halts_catalog(seed: u64) -> bool {
    seed % 11 == 1
}

/// This seed's replica count per partition.
fn replicas(seed: u64) -> u64 {
    match SimEntropy::new(seed ^ 0x7265_706c_6963).below(24) {
        0 => 1,
        1 => 2,
        2 => 4,
        3..6 => 5,
        6 => 7,
        _ => 3,
    }
}

/// This seed's cluster, before bootstrap.
pub(crate) fn world(seed: u64, keep_trace: bool) -> World {
    let random = SimEntropy::new(seed ^ 0x636c_7573_7465_7200);
    let nodes = 3 + random.below(if random.chance(600) { 3 } else { 7 });
    let sites = if random.chance(800) { 3 } else { 1 + random.below(2) };
    let partitions = 2 + u32::from(random.chance(300));
    let of = ClusterSize { nodes: usize::try_from(nodes).unwrap_or(3), sites, partitions };
    // Two full sites, either of which may be lost, and a witness site.
    let witness = sites == 3 && seed % 4 == 3;
    let mut setup = Setup { seed, voters: 3, nodes, partitions, sites, witness, backup: None };
    setup.voters = replicas(seed).min(setup.capacity_without(&[]));
    let plan = if halts_catalog(seed) { plan_without_catalog } else { plan };
    let mut world = World::new(setup, plan(seed, of, FAULT_PHASE), keep_trace);
    if random.chance(300) {
        world.marks.reach("clocks go at different paces");
        for node in &mut world.nodes {
            node.drift = DRIFT_MAX.cast_signed() * (random.below(3).cast_signed() - 1);
        }
    }
    world
}

pub(crate) fn play(world: &mut World) -> Result<(), Violation> {
    world.found()?;
    let halted_at = halts_catalog(world.setup.seed).then(|| halt_catalog(world)).transpose()?;
    (world.network.lost, world.network.doubled, world.network.late) = (10, 10, 30);
    let clients = world.clients.len().max(1) as u64;
    world.begin(FAULT_PHASE / 2 / clients);
    world.run(world.now + FAULT_PHASE, |_| false)?;
    world.heal();
    if let Some(index) = halted_at {
        ends_without_catalog(world, index)?;
    }
    world.restart_after_lost_syncs()?;
    crate::forced_recovery::end_after_a_loss(world)?;
    everything_ends(world)?;
    settles(world)?;
    if let Some((partition, how)) = damage::of_several(world.setup.seed, world.setup.partitions) {
        world.corrupt_several(partition, how)?;
        settles(world)?;
    }
    if world.setup.witness {
        world.lose_one_while_the_witness_moves()?;
        settles(world)?;
    }
    if world.setup.seed % 5 == 2 {
        world.drain_and_lose_a_site()?;
        settles(world)?;
    }
    (0..world.nodes.len()).for_each(|node| world.kill(node, Restart::PowerCut));
    world.recheck(false);
    everything_ends(world)?;
    settles(world)?;
    if world.setup.seed % 4 >= 2 {
        world.put_an_only_replica_back()?;
    }
    Ok(())
}

/// Disconnects the catalog's replicas once all exist, and returns its commit index.
fn halt_catalog(world: &mut World) -> Result<u64, Violation> {
    settles(world)?;
    world.catalog_mute_until = Micros::MAX;
    world.run(world.now + HALTED_BEFORE, |_| false)?;
    Ok(world.checkers.committed.highest(CATALOG))
}

/// WorkNeedsNoCatalog: all work finishes while the catalog stays leaderless at `index`. The catalog then resumes.
fn ends_without_catalog(world: &mut World, index: u64) -> Result<(), Violation> {
    // All else is healed.
    world.catalog_mute_until = Micros::MAX;
    let ended = world.run(world.now + PEACE, |world| world.clients.all_ended())?;
    require(ended, "WorkNeedsNoCatalog", || format!("still open: {}", world.clients.waiting().join(", ")))?;
    everything_ends(world)?;
    let state = (world.leader(CATALOG), world.checkers.committed.highest(CATALOG));
    require(state == (None, index), "WorkNeedsNoCatalog", || {
        format!("the catalog was halted at {index}, and its leader and index are {state:?}")
    })?;
    world.marks.reach("all work ended without the catalog");
    world.catalog_mute_until = 0;
    Ok(())
}

/// ClusterSettles: after the faults end, the hub has one owner, each partition has its epoch, and replicas match the
/// catalog's placement.
pub(crate) fn settles(world: &mut World) -> Result<(), Violation> {
    let until = world.now + PEACE;
    while let Some(why) = world.unconverged() {
        require(world.now < until, "ClusterSettles", || {
            format!("{why}: {}", crate::scenario::positions(world))
        })?;
        world.run(world.now + POLL_INTERVAL, |_| false)?;
    }
    world.check_spread()?;
    world.check_audit_log()?;
    world.check_all_replicas()
}
