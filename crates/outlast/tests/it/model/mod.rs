//! Model-based test of backup, restore, recovery and links: seeded operations on real clusters that share a faulty store.
//!
//! `plan` turns a seed into steps. `operations`, `restores`, `recoveries`, `copies` and `links` run them on a `world`,
//! and `checks` compares the result with `history`, the model. `docs/contributing/testing.md` lists the `MODEL_*` variables.

mod checks;
mod client;
mod copies;
mod history;
mod links;
mod nodes;
mod operations;
mod plan;
mod recoveries;
mod restores;
pub(crate) mod store;
mod world;

use std::sync::Mutex;
use std::time::Instant;

use self::plan::Plan;
use self::world::World;

/// Short seeds that together run nearly every operation.
const GATE_SEEDS: &str = "3,6,8,130,371,412,512,10096,2000128";
const JOBS_DEFAULT: usize = 4;

/// Parses a list such as `3,10..20`.
fn parse_seeds(text: &str) -> Vec<u64> {
    let number = |text: &str| text.parse::<u64>().expect("MODEL_SEEDS is a list such as 3,10..20");
    let ranges = text.split(',').map(|part| match part.split_once("..") {
        Some((first, end)) => number(first)..number(end),
        None => number(part)..number(part) + 1,
    });
    ranges.flatten().collect()
}

/// Returns why the seed failed.
fn run_seed(seed: u64, plan: Plan) -> Option<String> {
    let run = move || {
        let mut world = World::start(seed, plan.topology);
        for step in plan.steps {
            world.run(step);
            world.check();
        }
        world.check_finally();
    };
    let panic = std::thread::Builder::new().name(format!("seed {seed}")).spawn(run).unwrap().join().err()?;
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    Some(text.unwrap_or("it panicked").replace('\n', " "))
}

#[test]
fn the_gate_runs_the_link_operations() {
    use plan::Operation::*;
    let steps = parse_seeds(GATE_SEEDS).into_iter().flat_map(|seed| Plan::generate(seed).steps);
    let operations = Vec::from_iter(steps.map(|it| it.operation));
    for wanted in
        [SwitchOver, FailOver, ForceDelete, SplitBrain, MoveBackup, LoseStore, LoseRegion, ReturnOwner]
    {
        assert!(operations.contains(&wanted), "no gate seed runs {wanted:?}; choose one with MODEL_WITH");
    }
}

#[test]
fn seeded_operations_agree_with_the_model() {
    let mut seeds = parse_seeds(&std::env::var("MODEL_SEEDS").unwrap_or_else(|_| GATE_SEEDS.to_owned()));
    if let Ok(wanted) = std::env::var("MODEL_WITH") {
        seeds.retain(|seed| {
            let steps = format!("{:?}", Plan::generate(*seed).steps);
            wanted.split(',').all(|name| steps.contains(name))
        });
    }
    let jobs =
        std::env::var("MODEL_JOBS").map_or(JOBS_DEFAULT, |it| it.parse().expect("MODEL_JOBS is a number"));
    assert!(jobs > 0 && !seeds.is_empty(), "the MODEL_* variables select nothing");
    let (waiting, failures) = (Mutex::new(seeds.iter()), Mutex::new(Vec::new()));
    let next = || waiting.lock().unwrap().next().copied();
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let plan = Plan::generate(seed);
                    let operations = Vec::from_iter(plan.steps.iter().map(|it| it.operation));
                    let (topology, began) = (plan.topology, Instant::now());
                    let failure = run_seed(seed, plan);
                    let result = if failure.is_some() { "FAILED" } else { "passed" };
                    // Formatted first, so that a panic in another seed cannot split it.
                    let line = format!(
                        "seed {seed} {result} in {:.0?}: {topology:?} {operations:?}\n",
                        began.elapsed()
                    );
                    eprint!("{line}");
                    failures.lock().unwrap().extend(failure.map(|why| format!("seed {seed}: {why:.500}")));
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(
        failures.is_empty(),
        "{} of {} seeds failed:\n{}",
        failures.len(),
        seeds.len(),
        failures.join("\n")
    );
}
