//! One replica is lost and another has an unverified log tail, so there is no leader until an
//! operator forces recovery.
//!
//! The tail is intact here; forcing recovery with a corrupt one would lose data.

use std::path::Path;
use std::sync::Arc;

use engine::id::PartitionId;
use platform::fault::Restart;
use platform::{Disk as _, Mode};
use storage::Wal;

use crate::cluster::World;
use crate::cluster::process::{LOG, log_options};
use crate::cluster::queue::{MS, Micros};
use crate::scenario::{everything_ends, positions, replicas_agree};
use crate::violation::{Violation, require};

/// Enough time for a restart and an election.
const ELECTION: Micros = 1_500 * MS;

/// DoubtCanBeEnded: after forced recovery of one replica, two of three elect a leader and no
/// acknowledged write is lost.
pub(crate) fn play(world: &mut World) -> Result<(), Violation> {
    let partition = PartitionId(0);
    let is_of_three = world.wanted.get(&partition).is_some_and(|it| it.iter().copied().eq(1..=3));
    if world.setup.seed % 16 != 4 || !is_of_three {
        return Ok(());
    }
    let gone = world.any_below(3);
    world.start_once(partition, "a1");
    let soon = world.soon(0, 20 * MS);
    world.run(soon, |_| false)?;
    world.kill_for(gone, Restart::PowerCut, 2 * ELECTION);
    kill_at_a_new_segment(world, (gone + 1) % 3).map_err(|error| broken(&error))?;
    world.run(world.now + ELECTION / 2, |_| false)?;
    end_leaderless_recovery(world)?;
    let is_led = world.run(world.now + ELECTION, |world| world.leader(partition).is_some())?;
    require(is_led, "DoubtCanBeEnded", || format!("nobody leads: {}", positions(world)))?;
    everything_ends(world)?;
    replicas_agree(world)
}

/// Forces recovery, as an operator would, if the cluster stalls after losing a node or replica.
pub(crate) fn end_after_a_loss(world: &mut World) -> Result<(), Violation> {
    // A node that lost synced writes stays away if the others could not elect a leader without it.
    let is_permanently_lost =
        world.lying_disk.map_or(!world.lost.is_empty(), |node| world.lost.contains(&node));
    if is_permanently_lost || !world.faulty_disks.is_empty() {
        world.run(world.now + 2 * ELECTION, |_| false)?;
        end_leaderless_recovery(world)?;
    }
    Ok(())
}

/// As `outlast doctor --force-end-recovery` does, after which the machine loses power.
fn end_leaderless_recovery(world: &mut World) -> Result<(), Violation> {
    for node in 0..world.nodes.len() {
        let mut replicas = world.nodes[node].process.iter().flat_map(|process| &process.replicas);
        if world.faulty_disks.contains(&node)
            || !replicas.any(|(of, it)| it.core.group().is_recovering() && world.leader(*of).is_none())
        {
            continue;
        }
        world.marks.reach("doubt ended by a person");
        let disk = world.stop_for_its_disk(node);
        Wal::open(Arc::new(disk.clone()), Path::new(LOG), log_options())
            .and_then(|(log, found)| node::doctor::end_doubt_in(log, &found))
            .map_err(|error| broken(&error))?;
        disk.restart(Restart::PowerCut);
    }
    Ok(())
}

/// Crashes after the next segment is named but before it has content.
fn kill_at_a_new_segment(world: &mut World, node: usize) -> std::io::Result<()> {
    let disk = world.stop_for_its_disk(node);
    let files = disk.list(Path::new(LOG))?;
    let newest = files.iter().filter_map(|path| path.file_stem()?.to_str()?.parse::<u64>().ok()).max();
    let named = |ordinal: u64| Path::new(LOG).join(format!("{ordinal:020}.log"));
    let newest = newest.ok_or(std::io::ErrorKind::NotFound)?;
    disk.open(&named(newest), Mode::ReadWrite)?.sync_all()?;
    disk.open(&named(newest + 1), Mode::CreateNew)?.allocate(0, log_options().segment_bytes)
}

fn broken(error: &dyn std::error::Error) -> Violation {
    Violation { invariant: "DoubtCanBeEnded", detail: error.to_string() }
}
