//! The restored hub: founded from the staged tables under crashes, replicated, thawed and run to the end.

use std::mem::swap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::RestoreJob;
use engine::partition::maintenance::{FROZEN_RESTORED, Operation};
use partition::dispatch::Owner;
use platform::Disk;
use platform::fault::{Restart, SimDisk};

use super::readers::read_table;
use super::tasks::Run;
use crate::checkers::backup::Violation::{FrozenHasNoEffects, RestoreEndsInOneLineage};
use crate::checkers::backup::{cursors_agree, fences_rise};
use crate::checkers::reference::Reference;
use crate::cluster::World;
use crate::cluster::node::EPOCH_SECONDS;
use crate::cluster::process::{BackupSetup, Setup, staged_path};
use crate::cluster::queue::MS;
use crate::scenario::{PEACE, agreed, everything_ends, positions};
use crate::violation::Violation;

/// Replaces the run's world with one whose first node has the founder's disk.
pub(super) fn play(run: &Run, job: &RestoreJob, disk: &SimDisk) -> Result<(), Violation> {
    let references = staged_tables(run, job, disk)?;
    let world = successor(&mut run.world(), job, references);
    run.world.replace(world);
    run.world().nodes[0].disk = disk.clone();
    run.trace(format_args!("the restored hub starts"));
    found(run, disk)?;
    let thaw = async {
        let thawed = run.within(PEACE, run.maintain_all(Operation::Thaw(FROZEN_RESTORED.to_owned()))).await;
        thawed.ok_or_else(|| RestoreEndsInOneLineage.because("the restored hub cannot be thawed"))
    };
    run.drive(thaw, Vec::new())?;
    let world = &mut *run.world();
    world.run(world.now + run.random.below(400 * MS), |_| false)?;
    world.kill(0, Restart::PowerCut);
    everything_ends(world)?;
    let parked: u64 = world.checkers.references.iter().map(|it| it.last().1.meta.orphans).sum();
    RestoreEndsInOneLineage.require(parked == 0, || format!("{parked} messages name another lineage"))?;
    world.check_all_replicas()
}

/// Checks what a power cut would leave of the staged tables against the receipt and the source.
fn staged_tables(run: &Run, job: &RestoreJob, disk: &SimDisk) -> Result<Vec<Reference>, Violation> {
    let copy = disk.fork(run.next_number());
    copy.restart(Restart::PowerCut);
    let (copy, mut references): (Arc<dyn Disk>, _) = (Arc::new(copy), Vec::new());
    for ((partition, point), digest) in run.partitions().zip(&job.origin.cut).zip(&job.digests) {
        let rows =
            read_table(&copy, &staged_path(partition)).map_err(|why| RestoreEndsInOneLineage.because(why))?;
        let reference = Reference::new(rows, job.hub.partitions);
        let (index, state) = reference.last();
        RestoreEndsInOneLineage.require((index, state.meta.digest) == (point.index + 1, *digest), || {
            format!("the founder holds {:?} for {job:?}", state.meta)
        })?;
        FrozenHasNoEffects.require(
            state.maintenance.freezes == [FROZEN_RESTORED] && !state.maintenance.is_archiving(),
            || format!("a staged table has {:?}", state.maintenance),
        )?;
        fences_rise(&run.world().checkers.references[partition.0 as usize], point.index, &state.meta)?;
        run.reach_if(
            "restored with messages in flight",
            state.channels.iter().any(|it| it.acknowledged < it.sent),
        );
        references.push(reference);
    }
    Ok(references)
}

/// The clients move to the new world and repeat their scripts, so every orchestration must reach the same result.
fn successor(source: &mut World, job: &RestoreJob, references: Vec<Reference>) -> World {
    let backup =
        Some(BackupSetup { unarchived_bytes: 0, origin: Some(job.origin.clone()), is_recovery: false });
    let setup = Setup { voters: 1, nodes: source.setup.voters, witness: false, backup, ..source.setup };
    let mut world = World::new(setup, Vec::new(), false);
    swap(&mut world.trace, &mut source.trace);
    swap(&mut world.marks, &mut source.marks);
    swap(&mut world.clients, &mut source.clients);
    swap(&mut world.checkers.outcomes, &mut source.checkers.outcomes);
    swap(&mut world.checkers.histories, &mut source.checkers.histories);
    world.clients.start_over();
    world.checkers.outcomes.on_restored();
    world.lease = Owner::from(&references[0].last().1.meta);
    world.checkers.references = references;
    world.wanted.values_mut().for_each(|wanted| wanted.extend(1..=source.setup.voters));
    let wall = Duration::from_secs(EPOCH_SECONDS.unsigned_abs()) + Duration::from_micros(source.now);
    world.nodes.iter().for_each(|node| node.clock.jump_wall(wall));
    world
}

/// Crashes the founder at random I/Os, then waits until every node is a voter.
fn found(run: &Run, disk: &SimDisk) -> Result<(), Violation> {
    let world = &mut *run.world();
    let deaths = world.marks.reached("process died while opening");
    for _ in 0..run.random.below(4) {
        if world.nodes[0].process.is_none() {
            world.nodes[0].bring_up_disk();
        }
        disk.crash_at_io(disk.counters().ios + run.random.below(120));
        world.run(world.now + 250 * MS, |_| disk.is_halted())?;
    }
    world.marks.reach_times(
        "founder crashed while opening its tables",
        world.marks.reached("process died while opening") - deaths,
    );
    world.run(world.now + run.random.below(300 * MS), |_| false)?;
    world.heal();
    let is_replicated = world.run(world.now + PEACE, agreed)?;
    RestoreEndsInOneLineage.require(is_replicated, || positions(world))?;
    world.marks.reach_times("restored with open orchestrations", u64::from(world.open_instances() > 0));
    let references = &world.checkers.references;
    cursors_agree(references, &Vec::from_iter(references.iter().map(|it| it.last().0)))
}
