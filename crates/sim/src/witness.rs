//! FullWitnessLetsVotersGo: a voter is down, under client load, until the witness log is full. The
//! group can still remove that voter, which needs the witness's vote.
//!
//! FullWitnessComesBack: if the full witness restarts instead, it rejoins when the voter returns.
//!
//! Runs in the fault-free phase, on seeds with a small witness limit.

use engine::id::PartitionId;
use engine::partition::command::{Command, RaiseEvent};
use platform::fault::Restart;
use replication::{Group, Membership, ReplicaId};

use crate::cluster::queue::{MS, Micros, Requester};
use crate::cluster::{World, group_on};
use crate::scenario::{positions, replicas_agree};
use crate::violation::{Violation, require};
use crate::workloads::background::name_in;

const PARTITION: PartitionId = PartitionId(0);
/// The witness's node. The two before it have full replicas.
const WITNESS: usize = 2;
/// Enough requests to fill a witness several times over.
const REQUESTS: u64 = 100;
/// Longer than a round trip. The witness's reserve covers one round trip of proposals, and is tiny here.
const EVERY: Micros = 8 * MS;
/// The time allowed for a membership change.
const CHANGED_WITHIN: Micros = 500 * MS;

/// Keeps a voter down until the witness is full, then checks that the group recovers.
pub(crate) fn outlast_a_voter(world: &mut World) -> Result<(), Violation> {
    if !world.setup.witness || world.setup.limits().behind_bytes_max == u64::MAX {
        return Ok(());
    }
    want_all(world)?;
    // All at once: the leader has sent them before it learns that the witness is full.
    (0..REQUESTS).for_each(|_| submit(world));
    world.run(world.now + EVERY, |_| false)?;
    let has_room = keep_asking(world, has_capacity)?;
    let Some(leader) = world.leader(PARTITION).filter(|_| has_room) else { return Ok(()) };
    world.kill_for(1 - leader, Restart::ProcessKilled, REQUESTS * EVERY + CHANGED_WITHIN);
    if world.setup.seed % 16 < 8 {
        return restart_while_full(world);
    }
    keep_asking(world, |_| false)?;
    if group(world, WITNESS).is_some_and(Group::is_full) {
        world.marks.reach("voter to go while its witness is full");
    }
    world.want_members(PARTITION, [leader, WITNESS].map(|node| node as u64 + 1).into())?;
    let left = Membership::of_voters(world.wanted[&PARTITION].iter().copied().map(ReplicaId));
    let is_removed = |world: &World| group(world, leader).is_some_and(|group| group.members() == &left);
    let is_removed = world.run(world.now + CHANGED_WITHIN, is_removed)?;
    require(is_removed, "FullWitnessLetsVotersGo", || positions(world))?;
    want_all(world)
}

fn restart_while_full(world: &mut World) -> Result<(), Violation> {
    // Use up its reserve too.
    (0..REQUESTS).for_each(|_| submit(world));
    world.run(world.now + REQUESTS * EVERY, |_| false)?;
    world.kill_for(WITNESS, Restart::ProcessKilled, EVERY);
    world.run(world.now + CHANGED_WITHIN, |_| false)?;
    replicas_agree(world)?;
    let last = |world: &World, node| group(world, node).map(Group::last);
    let missed = last(world, 0);
    require(keep_asking(world, |world| last(world, WITNESS) > missed)?, "FullWitnessComesBack", || {
        positions(world)
    })?;
    replicas_agree(world)
}

/// Whether the witness has caught up and is not full. It compacts only after further writes.
fn has_capacity(world: &World) -> bool {
    let leader = world.leader(PARTITION).and_then(|leader| group(world, leader));
    let both = group(world, WITNESS).zip(leader);
    both.is_some_and(|(witness, leader)| !witness.is_full() && witness.last() == leader.last())
}

fn want_all(world: &mut World) -> Result<(), Violation> {
    world.want_members(PARTITION, (1..=world.setup.voters).collect())?;
    replicas_agree(world)
}

/// Sends requests until `done` holds, and returns whether it did.
fn keep_asking(world: &mut World, done: impl Fn(&World) -> bool) -> Result<bool, Violation> {
    for _ in 0..REQUESTS {
        if done(world) {
            return Ok(true);
        }
        submit(world);
        world.run(world.now + EVERY, |_| false)?;
    }
    Ok(false)
}

/// Raises an event that no instance awaits, which writes one entry and has no other effect.
fn submit(world: &mut World) {
    let Some(leader) = world.leader(PARTITION) else { return };
    let instance = name_in("nobody", PARTITION, world.setup.partitions);
    let event = RaiseEvent { instance, name: "in vain ".repeat(8), ..RaiseEvent::default() };
    world.upload_and_send(world.now, (leader, PARTITION), Command::RaiseEvent(event), Requester::Peer);
}

fn group(world: &World, node: usize) -> Option<&Group> {
    group_on(&world.nodes, node, PARTITION)
}
