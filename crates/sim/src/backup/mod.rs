//! A backup run: a hub is archived, pruned and restored under faults, and then the restored hub finishes its work.
//!
//! The source and the restored hub are two [`World`]s, one after the other. Everything that uses the store is an async
//! task beside the first.

pub(crate) mod archivers;
pub(crate) mod catalog;
mod founders;
mod lost_objects;
pub(crate) mod readers;
mod restored;
mod restores;
pub(crate) mod store;
pub(crate) mod tasks;

use archive::objects::Descriptor;
use engine::catalog::backup::{KEEP_DAYS, RestoreJob};
use engine::partition::maintenance::{BackupConfig, Barrier, FROZEN_MANUALLY, Operation};
use futures_util::future::try_join3;
use platform::fault::{Restart, SimDisk, SimEntropy};

use self::catalog::{Catalog, FOUNDERS, SOURCE, definition};
use self::founders::Founder;
use self::tasks::{Run, Task, until};
use crate::checkers::backup::Violation::RestoreEndsInOneLineage;
use crate::checkers::reference::{Reference, all_rows};
use crate::cluster::World;
use crate::cluster::process::{BackupSetup, Setup};
use crate::cluster::queue::{MS, Micros};
use crate::faults::{self, Fault};
use crate::scenario::{Options, PEACE, everything_ends};
use crate::violation::Violation;

/// How long faults are injected into the source and the store.
const FAULT_PHASE: Micros = 2_500 * MS;

/// Returns the verdict, and the world in which it was reached.
pub(crate) fn play(options: Options) -> (Result<(), Violation>, World) {
    let random = SimEntropy::new(options.seed ^ 0x6261_636b_7570);
    let run = Run::new(source(options, &random), random);
    let result = back_up_and_restore(&run);
    run.world().marks.add(&run.store.contents().marks);
    (result, run.world.into_inner())
}

fn source(Options { seed, keep_trace, .. }: Options, random: &SimEntropy) -> World {
    let nodes: usize = if random.chance(350) { 1 } else { 3 };
    let (voters, partitions) = (nodes as u64, 2 + u32::from(random.chance(300)));
    let unarchived_bytes = if random.chance(500) { 6 << 10 } else { usize::MAX };
    let backup = Some(BackupSetup { unarchived_bytes, origin: None, is_recovery: false });
    let setup = Setup {
        seed,
        voters,
        nodes: voters,
        partitions,
        sites: 0,
        witness: nodes > 1 && seed % 8 == 7,
        backup,
    };
    let mut plan = faults::plan(seed, nodes, partitions, FAULT_PHASE);
    // These may leave a node that refuses to start, which ends a run.
    plan.retain(|(_, fault)| !matches!(fault, Fault::CorruptTail { .. } | Fault::CorruptVote));
    let mut world = World::new(setup, plan, keep_trace);
    world.checkers.references =
        (0..partitions).map(|_| Reference::new(all_rows(Vec::new()), partitions)).collect();
    if nodes > 1 {
        (world.network.lost, world.network.doubled, world.network.late) = (10, 10, 30);
        let skew_ms = if random.chance(500) { 500 } else { 30 };
        (0..nodes).for_each(|node| world.jump(node, random.chance(500), random.below(skew_ms)));
    }
    world
}

fn back_up_and_restore(run: &Run) -> Result<(), Violation> {
    let catalog = Catalog::new(run)?;
    let disks = FOUNDERS.map(|_| SimDisk::new(run.random.below(u64::MAX)));
    let mut tasks: Vec<Task<'_>> = vec![
        Box::pin(inject_faults(run)),
        Box::pin(maintain(run)),
        Box::pin(catalog.deliver_late_commands()),
    ];
    for (node, disk) in FOUNDERS.into_iter().zip(&disks) {
        tasks.push(Box::pin(Founder { run, catalog: &catalog, node, disk }.serve()));
    }
    for node in 0..run.world().nodes.len() {
        for partition in run.partitions() {
            tasks.push(Box::pin(archivers::archive(run, node, partition)));
        }
    }
    let main = async {
        let ended = run.within(PEACE, Box::pin(restore(run, &catalog))).await;
        ended.ok_or_else(|| {
            RestoreEndsInOneLineage.because(format_args!("no restore ends: {:?}", catalog.job()))
        })?
    };
    let job = run.drive(main, tasks)?;
    catalog.restore_ends_in_one_lineage()?;
    if job.replaces == 0 {
        run.drive(thaw_source(run), Vec::new())?;
        everything_ends(&mut run.world())?;
    }
    run.world().check_all_replicas()?;
    let disk = &disks[usize::from(job.node != FOUNDERS[0])];
    disk.restart(Restart::ProcessKilled);
    disk.crash_at_io(u64::MAX);
    restored::play(run, &job, disk)
}

async fn restore(run: &Run, catalog: &Catalog<'_>) -> Result<RestoreJob, Violation> {
    let operate = async {
        run.pause(3 * FAULT_PHASE / 2).await;
        restores::operate(run, catalog).await
    };
    let (job, (), ()) =
        try_join3(Box::pin(operate), Box::pin(readers::read(run)), Box::pin(readers::prune(run))).await?;
    until(|| run.is_healed().then_some(())).await;
    readers::backup_catches_up(run).await?;
    if run.random.chance(400) {
        Box::pin(lost_objects::archive_heals(run)).await?;
    }
    Ok(job)
}

/// Does what `hub thaw` does. A founder that has lost its job may have frozen the hub after the abort thawed it.
async fn thaw_source(run: &Run) -> Result<(), Violation> {
    let thaw = async {
        // Orders the freezes that are still in flight before the thaws.
        run.pause(MS).await;
        run.maintain_all(Operation::Barrier(Barrier::default())).await;
        let reasons: Vec<String> = run
            .world()
            .checkers
            .references
            .iter()
            .flat_map(|it| it.last().1.maintenance.freezes.clone())
            .collect();
        for reason in reasons {
            run.maintain_all(Operation::Thaw(reason)).await;
        }
    };
    run.within(PEACE, thaw)
        .await
        .ok_or_else(|| RestoreEndsInOneLineage.because("the source cannot be thawed"))
}

/// Keeps messages flowing between the partitions and takes the store down now and then. Then it ends all faults.
async fn inject_faults(run: &Run) -> Result<(), Violation> {
    while run.now() < FAULT_PHASE {
        run.pause(150 * MS).await;
        for partition in run.partitions().filter(|_| run.random.chance(200)) {
            run.world().start_once(partition, "s0 t40 s0");
        }
        if run.random.chance(40) {
            run.store.contents().down_until = run.now() + run.random.below(600 * MS);
        }
    }
    run.store.contents().is_faulty = false;
    run.world().heal();
    Ok(())
}

pub(crate) fn backup_config(run: &Run) -> BackupConfig {
    BackupConfig {
        generation: archivers::GENERATION,
        url: "sim://".to_owned(),
        archive: run.archive.id.clone(),
        keep_days: KEEP_DAYS,
        ..BackupConfig::default()
    }
}

pub(crate) async fn enable_backup(run: &Run) {
    let (archive, hub) = (run.archive.id.clone(), definition(SOURCE, run.archive.partitions));
    let descriptor = Descriptor { archive, lineage: 1, hub, ..Descriptor::default() };
    while archive::history::describe(&run.archive.bucket, descriptor.clone()).await.is_err() {
        run.pause(20 * MS).await;
    }
    run.maintain_all(Operation::Configure(backup_config(run))).await;
}

/// Enables backup on the running hub, then requests snapshots and freezes it now and then.
async fn maintain(run: &Run) -> Result<(), Violation> {
    run.pause(if run.random.chance(300) { 600 * MS } else { MS }).await;
    enable_backup(run).await;
    loop {
        run.pause(700 * MS).await;
        if run.is_healed() {
            return Ok(());
        }
        if run.random.chance(750) {
            run.maintain_all(Operation::Barrier(Barrier { snapshot: true })).await;
        } else {
            run.maintain_all(Operation::Freeze(FROZEN_MANUALLY.to_owned())).await;
            run.pause(300 * MS).await;
            run.maintain_all(Operation::Thaw(FROZEN_MANUALLY.to_owned())).await;
            run.world().marks.reach("hub frozen and thawed");
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Options, Shape, run};

    #[test]
    fn a_restored_hub_finishes_its_work_on_every_seed() {
        for seed in 0..4 {
            if let Err(failure) = run(Options { seed, shape: Shape::Backup, keep_trace: false }) {
                panic!("{}: run it again: cargo sim --seed {seed} --backups --trace", failure.violation);
            }
        }
    }
}
