//! A resize run: the production procedure copies a running hub into one with other partitions, under faults in both.
//!
//! Each hub is a [`World`], and they advance together. After the switch the clients go on with their scripts in the new
//! one, so the usual checkers see anything that was lost or repeated.

mod host;

use std::cell::{Cell, RefCell, RefMut};
use std::mem::swap;
use std::time::Duration;

use engine::catalog::Command;
use engine::catalog::backup::{BeginTransfer, ChangeTransfer, Transfer, TransferStage, TransferStep};
use engine::id::InstanceId;
use engine::partition::command::{Command as Request, Purge};
use platform::fault::{Restart, SimEntropy};
use procedures::transfer::{report, resize, settle};

use self::host::{Coordinator, Source};
use crate::backup::catalog::{Catalog, OPERATOR, SOURCE, definition};
use crate::backup::tasks::{Run, Task, unless, until};
use crate::checkers::backup::Violation::ResizeEndsInOneHub;
use crate::checkers::reference::{Reference, all_rows};
use crate::cluster::World;
use crate::cluster::process::{BackupSetup, HUB, Setup};
use crate::cluster::queue::{MS, Micros};
use crate::faults::{self, Fault};
use crate::scenario::{Options, PEACE, everything_ends, removals_reach_all};
use crate::violation::Violation;

const FAULT_PHASE: Micros = 2_000 * MS;
const LINEAGE: u64 = 2;
const ATTEMPTS_MAX: u32 = 40;

/// The orchestrations of the background traffic.
type Started = RefCell<Vec<InstanceId>>;

/// Returns the verdict, and the world in which it was reached.
pub(crate) fn play(Options { seed, keep_trace, .. }: Options) -> (Result<(), Violation>, World) {
    let random = SimEntropy::new(seed ^ 0x7265_7369_7a65);
    let nodes = if random.chance(300) { 1 } else { 3 };
    let backup = Some(BackupSetup { unarchived_bytes: 0, origin: None, is_recovery: false });
    let partitions = 2 + u32::from(random.chance(300));
    let setup = Setup { seed, voters: nodes, nodes, partitions, sites: 0, witness: false, backup };
    let mut old = world(setup, seed, keep_trace);
    old.clients.use_idempotency_keys();
    old.start_clients(MS);
    let run = Run::new(old, random);
    let result = resize_until_done(&run).and_then(|new| finish(&mut take_over(&run, new)));
    (result, run.world.into_inner())
}

/// A hub without clients.
fn world(setup: Setup, fault_seed: u64, keep_trace: bool) -> World {
    let (nodes, partitions) = (usize::try_from(setup.nodes).unwrap_or(1), setup.partitions);
    let mut plan = faults::plan(fault_seed, nodes, partitions, FAULT_PHASE);
    // These may leave a node that refuses to start, which ends a run.
    plan.retain(|(_, fault)| !matches!(fault, Fault::CorruptTail { .. } | Fault::CorruptVote));
    let mut world = World::idle(setup, plan, keep_trace);
    world.schedule_faults();
    world.checkers.references =
        (0..partitions).map(|_| Reference::new(all_rows(Vec::new()), partitions)).collect();
    if nodes > 1 {
        (world.network.lost, world.network.doubled, world.network.late) = (10, 10, 30);
    }
    world
}

fn resize_until_done(run: &Run) -> Result<World, Violation> {
    let (catalog, started) = (Catalog::new(run)?, Started::default());
    let mut begins = run.random.below(900 * MS);
    for _ in 0..ATTEMPTS_MAX {
        run.drive(until(|| (run.now() >= begins).then_some(Ok(()))), vec![traffic(run, &started)])?;
        if let Some(new) = attempt(run, &catalog, &started)? {
            return Ok(new);
        }
        begins = run.now() + run.random.below(100 * MS);
    }
    Err(ResizeEndsInOneHub.because(format_args!("no resize succeeds: {:?}", catalog.transfer())))
}

/// Keeps messages flowing between the partitions, purges what it has `started`, and then ends the faults.
fn traffic<'a>(run: &'a Run, started: &'a Started) -> Task<'a> {
    Box::pin(async move {
        while run.now() < FAULT_PHASE {
            run.pause(40 * MS).await;
            for partition in run.partitions().filter(|_| run.random.chance(200)) {
                started.borrow_mut().extend(InstanceId::parse(&run.world().next_start(partition)));
                run.world().start_once(partition, "s0 t40 s0");
            }
            let at = usize::try_from(run.random.below(30)).unwrap_or(0);
            let Some(id) = started.borrow().get(at).cloned() else { continue };
            let purge = Purge { instance: id.as_str().to_owned(), recursive: true, ..Purge::default() };
            drop(run.submit(id.partition(run.archive.partitions), Request::Purge(purge)).await);
        }
        run.world().heal();
        Ok(())
    })
}

/// Returns the new hub if it got the name.
fn attempt(run: &Run, catalog: &Catalog<'_>, started: &Started) -> Result<Option<World>, Violation> {
    let partitions = [1, 4, 5][usize::try_from(run.random.below(3)).unwrap_or(0)];
    let began = run.now();
    let setup = Setup { partitions, ..run.world().setup.clone() };
    let incoming = World { is_incoming: true, ..world(setup, run.random.below(u64::MAX), false) };
    let wall = run.time().since(engine::time::Timestamp::ZERO);
    incoming.nodes.iter().for_each(|node| node.clock.jump_wall(wall));
    let new = Run::new(incoming, SimEntropy::new(run.random.below(u64::MAX)));
    let (hub, by) = (definition(SOURCE, partitions), OPERATOR.to_owned());
    let step = TransferStep::Begin(Box::new(BeginTransfer { hub, lineage: LINEAGE, replaces: HUB.0, by }));
    catalog.must_apply(Command::ChangeTransfer(Box::new(ChangeTransfer { id: 0, step: Some(step) })))?;
    let host = Coordinator { old: run, new: &new, catalog, has_clients: &Cell::new(false) };
    let advance = async {
        loop {
            run.pause(1).await;
            new.world().run(run.now() - began, |_| false)?;
            if !new.is_healed() && new.now() > FAULT_PHASE {
                new.world().heal();
            }
        }
    };
    let tasks: Vec<Task<'_>> =
        vec![traffic(run, started), Box::pin(advance), Box::pin(catalog.deliver_late_commands())];
    let job = run.drive(run_job(&host), tasks)?;
    check_one_hub(&host, &job)?;
    if job.stage() != TransferStage::Done {
        return Ok(None);
    }
    for id in started.borrow().iter() {
        let has = |hub: &Run| hub.world().checkers.references.iter_mut().any(|it| it.has(id));
        ResizeEndsInOneHub.require(has(run) == has(&new), || format!("only one of the hubs has {id}"))?;
    }
    Ok(Some(new.world.into_inner()))
}

/// The coordinator may crash, and the catalog leader may give up on one that is only slow.
async fn run_job(host: &Coordinator<'_>) -> Result<Transfer, Violation> {
    let (Coordinator { old: run, catalog, .. }, has_stopped) = (*host, Cell::new(false));
    let current = || catalog.transfer().expect("it has begun");
    let (job, view, source) =
        (current(), catalog.hubs().into_iter().find(|it| it.id == HUB), Source::new(run));
    let view = view.expect("the hub has its name");
    // Both are more likely in the short pause.
    let strikes = || {
        let chance = if current().stage() == TransferStage::Copying { 1 } else { 12 };
        !run.is_healed() && run.random.chance(chance)
    };
    let coordinate = async {
        let work = async {
            resize(host, &job, (&view, &source)).await.ok()?;
            settle(host, &current()).await.ok()
        };
        let has_crashed = unless(strikes, Box::pin(work)).await.is_none();
        run.reach_if(
            "resize crashed in its pause",
            has_crashed && current().stage() == TransferStage::Paused,
        );
        run.reach_if("resize crashed after its switch", has_crashed && !current().is_open());
        has_stopped.set(true);
    };
    let watch = async {
        until(|| (has_stopped.get() || (run.random.chance(300) && strikes())).then_some(())).await;
        run.reach_if("running resize aborted", !has_stopped.get() && current().is_open());
        while current().is_running() {
            drop(report(host, &job, TransferStep::Abort("it is silent".to_owned())).await);
            drop(Box::pin(settle(host, &current())).await);
            run.sleep(Duration::from_millis(20)).await;
        }
    };
    let ended = run.within(PEACE, futures_util::future::join(Box::pin(coordinate), Box::pin(watch))).await;
    ResizeEndsInOneHub
        .require(ended.is_some(), || format!("it does not end: {:?}", current()))
        .map(|()| current())
}

fn check_one_hub(
    Coordinator { old, new, catalog, .. }: &Coordinator<'_>,
    job: &Transfer,
) -> Result<(), Violation> {
    let is_done = job.stage() == TransferStage::Done;
    let live = Vec::from_iter(catalog.hubs().into_iter().filter(|it| it.deleted.is_none()));
    let expected = (SOURCE, if is_done { job.id } else { HUB.0 });
    ResizeEndsInOneHub.require(live.iter().map(|it| (it.name.as_str(), it.id.0)).eq([expected]), || {
        format!("{live:?} after {job:?}")
    })?;
    let is_frozen = |run: &Run| {
        let references = &run.world().checkers.references;
        Vec::from_iter(references.iter().map(|it| !it.last().1.maintenance.freezes.is_empty()))
    };
    let holds =
        is_frozen(old).iter().all(|it| *it == is_done) && !(is_done && is_frozen(new).contains(&true));
    ResizeEndsInOneHub
        .require(holds, || format!("frozen: {:?} and {:?} after {job:?}", is_frozen(old), is_frozen(new)))
}

/// The clients retry their open calls in the new hub.
fn move_clients(old: &mut World, new: &mut World) {
    swap(&mut new.clients, &mut old.clients);
    swap(&mut new.checkers.outcomes, &mut old.checkers.outcomes);
    swap(&mut new.checkers.histories, &mut old.checkers.histories);
    new.checkers.histories.on_resized();
    new.clients.move_to(new.setup.partitions);
    new.start_clients(MS);
}

/// Replaces the run's world with the new hub.
fn take_over(run: &Run, new: World) -> RefMut<'_, World> {
    let (mut old, mut world) = (run.world.replace(new), run.world());
    world.marks.add(&old.marks);
    swap(&mut world.trace, &mut old.trace);
    world
}

fn finish(world: &mut World) -> Result<(), Violation> {
    world.marks.reach_times("resized with open orchestrations", u64::from(world.open_instances() > 0));
    world.run(world.now.max(FAULT_PHASE), |_| false)?;
    world.heal();
    everything_ends(world)?;
    (0..world.nodes.len()).for_each(|node| world.kill(node, Restart::PowerCut));
    world.recheck(true);
    everything_ends(world)?;
    removals_reach_all(world)?;
    world.check_all_replicas()
}

#[cfg(test)]
mod tests {
    use crate::{Options, Shape, run};

    #[test]
    fn a_resized_hub_finishes_its_work_on_every_seed() {
        for seed in 0..4 {
            if let Err(failure) = run(Options { seed, shape: Shape::Resize, keep_trace: false }) {
                panic!("{}: run it again: cargo sim --seed {seed} --resizes --trace", failure.violation);
            }
        }
    }
}
