//! A recovery run: partitions lose their quorum under load, and are recovered while nodes crash and return.
//!
//! It shares the task executor, the store and the unreplicated catalog with [backup runs](crate::backup).

mod cluster;
mod disaster;
mod founding;
mod host;
mod leases;
mod operator;
mod replicas;
mod runner;

use engine::partition::view::{self, InstancesFilter};
use engine::recovery::Loss;
use platform::fault::SimEntropy;

use self::cluster::{Cluster, NODES};
use crate::backup::archivers;
use crate::backup::tasks::{Run, Task, unless};
use crate::checkers::backup::cursors_agree;
use crate::checkers::recovery::Violation::RecoveryEndsInOneLineage;
use crate::checkers::reference::{Reference, all_rows};
use crate::cluster::World;
use crate::cluster::process::{BackupSetup, Setup};
use crate::cluster::queue::{MS, Micros};
use crate::scenario::{Options, positions};
use crate::violation::Violation;

/// The limit for a whole run, most of which take about two seconds.
const DEADLINE: Micros = 20_000 * MS;

/// Returns the verdict, and the world in which it was reached.
pub(crate) fn play(Options { seed, keep_trace, .. }: Options) -> (Result<(), Violation>, World) {
    let random = SimEntropy::new(seed ^ 0x0072_6563_6f76_6572);
    let partitions = 2 + u32::from(random.chance(250));
    let backup = Some(BackupSetup { unarchived_bytes: usize::MAX, origin: None, is_recovery: true });
    let mut setup =
        Setup { seed, voters: 0, nodes: NODES as u64, partitions, sites: 0, witness: false, backup };
    // A witness with a small log fills up and waits for the lost voter, which no placer replaces here.
    setup.witness = setup.limits().behind_bytes_max == u64::MAX && random.chance(500);
    let mut world = World::new(setup, Vec::new(), keep_trace);
    world.checkers.references =
        (0..partitions).map(|_| Reference::new(all_rows(Vec::new()), partitions)).collect();
    (world.network.lost, world.network.doubled, world.network.late) = (10, 10, 30);
    let run = Run::new(world, random);
    run.store.contents().is_faulty = false;
    let result = lose_and_recover(&run);
    (result, run.world.into_inner())
}

fn lose_and_recover(run: &Run) -> Result<(), Violation> {
    let cluster = &Cluster::new(run)?;
    let mut tasks: Vec<Task<'_>> = vec![
        Box::pin(cluster.catalog.deliver_late_commands()),
        Box::pin(leases::renew(cluster)),
        Box::pin(founding::watch(cluster)),
        Box::pin(disaster::load(cluster)),
        Box::pin(runner::lead(cluster)),
    ];
    for node in 0..NODES {
        tasks.push(Box::pin(runner::serve(cluster, node)));
        for partition in run.partitions().filter(|_| cluster.is_archived) {
            let archiver = unless(|| cluster.state().is_fencing, archivers::archive(run, node, partition));
            tasks.push(Box::pin(async { archiver.await.unwrap_or(Ok(())) }));
        }
    }
    let scenario = async {
        disaster::strike(cluster).await?;
        operator::recover(cluster).await?;
        disaster::end(cluster);
        work_resumes(cluster).await
    };
    let main = async {
        run.within(DEADLINE, Box::pin(scenario)).await.ok_or_else(|| {
            let (jobs, world) = (cluster.jobs(), run.world());
            let channels: Vec<_> = world.checkers.references.iter().map(|it| &it.last().1.channels).collect();
            RecoveryEndsInOneLineage
                .because(format_args!("stuck: {channels:?}; {jobs:?}; {}", positions(&world)))
        })?
    };
    run.drive(main, tasks)?;
    founding::sources_are_intact(cluster)?;
    run.world().check_all_replicas()
}

/// New orchestrations finish and every channel drains. If loss was impossible, the earlier ones finish too.
async fn work_resumes(cluster: &Cluster<'_>) -> Result<(), Violation> {
    let run = cluster.run;
    for partition in run.partitions() {
        let mut filter = InstancesFilter { prefix: "unsent".to_owned(), ..InstancesFilter::default() };
        loop {
            let rows = run.world().rows_at_leader(partition);
            match rows.and_then(|rows| view::instances(&rows, &filter, None, 1).ok()?.instances.pop()) {
                Some(probe) if probe.status.is_terminal() => break,
                Some(_) => {}
                None => {
                    filter.prefix = format!("bustle-{}-", run.now());
                    run.world().start_once(partition, "s0 s0 s0");
                }
            }
            cluster.sleep(80 * MS).await;
        }
    }
    let is_lossless = cluster.jobs().iter().all(|job| !job.has_founded() || job.loss() == Loss::Impossible);
    while !is_drained(&run.world())? || (is_lossless && run.world().open_instances() > 0) {
        cluster.sleep(50 * MS).await;
    }
    Ok(())
}

fn is_drained(world: &World) -> Result<bool, Violation> {
    let references = &world.checkers.references;
    cursors_agree(references, &Vec::from_iter(references.iter().map(|it| it.last().0)))?;
    Ok(references.iter().flat_map(|it| &it.last().1.channels).all(|it| it.acknowledged == it.sent))
}
