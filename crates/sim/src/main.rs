//! `cargo sim`: runs seeds and prints the command that reproduces the first failure.
//!
//! Progress and results go to stderr, traces to stdout.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool")]

mod arguments;
mod cores;

use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};

use clap::Parser as _;
use platform::Clock as _;
use platform::real::Allocator;
use sim::marks::Marks;
use sim::mutants::{self, Mutant};
use sim::{Failure, Options, run};

use arguments::Arguments;

/// The system allocator would take a fifth of the run time.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// If finding a seeded bug takes more seeds than this, the successful seed is worth recording.
const SEARCH_LONG: u64 = 20;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.mutants { each_mutant(&arguments) } else { seeds(&arguments) }
}

/// Totals of the runs so far.
#[derive(Default)]
struct Sum {
    marks: Marks,
    seeds: u64,
    runs: u64,
    simulated: u64,
}

/// Runs the requested seeds and reports the first failure.
fn seeds(arguments: &Arguments) -> ExitCode {
    let clock = platform::real::RealClock::new();
    let began = clock.monotonic();
    let sum = Mutex::new(Sum::default());
    let numbers = (arguments.first_seed()..).take_while(|seed| {
        let sum = sum.lock().unwrap_or_else(PoisonError::into_inner);
        let is_covered = arguments.must_reach().iter().all(|mark| sum.marks.reached(mark) > 0);
        arguments.wants(*seed, clock.monotonic() - began, is_covered)
    });
    let failure = cores::first(numbers, |seed| {
        mutants::set(arguments.mutant);
        for shape in arguments.shapes(mutants::PARTITIONS) {
            let options = Options { seed, shape: *shape, keep_trace: arguments.trace };
            match run(options) {
                Ok(report) => {
                    let mut sum = sum.lock().unwrap_or_else(PoisonError::into_inner);
                    sum.marks.add(&report.marks);
                    (sum.runs, sum.simulated) = (sum.runs + 1, sum.simulated + report.time);
                    print!("{}", report.text);
                }
                Err(failure) => return Some((options, failure)),
            }
        }
        let mut sum = sum.lock().unwrap_or_else(PoisonError::into_inner);
        sum.seeds += 1;
        if sum.seeds.is_multiple_of(500) {
            eprintln!("{} seeds clean", sum.seeds);
        }
        None
    });
    if let Some((_, (options, failure))) = failure {
        return failed(&options, &failure);
    }
    let Sum { marks, runs, simulated, .. } = sum.into_inner().unwrap_or_else(PoisonError::into_inner);
    let took = (clock.monotonic() - began).as_secs_f64();
    let must = arguments.must_reach();
    let missing: Vec<_> = must.iter().filter(|mark| marks.reached(mark) == 0).collect();
    if !arguments.quiet {
        eprint!("{}", marks.table());
        eprintln!(
            "{runs} runs clean in {took:.1} s ({:.0} a second), {:.0} simulated minutes",
            per_second(runs, took),
            per_second(simulated, 60e6)
        );
    }
    if !missing.is_empty() {
        eprintln!("coverage marks not reached; run more seeds or fix the generator: {missing:?}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

#[expect(clippy::cast_precision_loss, reason = "it is shown with no decimals")]
fn per_second(count: u64, seconds: f64) -> f64 {
    count as f64 / seconds
}

/// Enables each seeded bug in turn; the requested seeds must detect every one.
fn each_mutant(arguments: &Arguments) -> ExitCode {
    if cfg!(not(debug_assertions)) {
        eprintln!("a release build has no seeded bugs: use `cargo sim`");
        return ExitCode::from(2);
    }
    // Many seeded bugs trigger an assertion. That counts as detection, so suppress the panic message.
    std::panic::set_hook(Box::new(|_| {}));
    let all = mutants::sought();
    let missed = Mutex::new(Vec::new());
    let count = u64::try_from(all.len()).unwrap_or(u64::MAX);
    let _all = cores::first(0..count, |number| {
        let mutant = all[usize::try_from(number).ok()?];
        mutants::set(Some(mutant));
        match found(arguments, mutant) {
            Some((seeds, Options { seed, shape, .. }, failure)) => {
                let (name, violation) = (name(mutant), failure.violation.to_string());
                eprintln!("{name}: found after {seeds} seeds (--seed {seed} {shape}): {violation:.160}");
                if seeds > SEARCH_LONG {
                    eprintln!("  a long search; write ({:?}, {seed}) in FOUND_BY of mutants.rs", mutant.name);
                }
            }
            None => missed.lock().unwrap_or_else(PoisonError::into_inner).push(name(mutant)),
        }
        mutants::set(None);
        None::<()>
    });
    let missed = missed.into_inner().unwrap_or_else(PoisonError::into_inner);
    missed.iter().for_each(|name| eprintln!("{name}: NOT FOUND within {} seeds", arguments.seed_count()));
    if missed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn name(mutant: Mutant) -> String {
    format!("{}/{}", mutant.of, mutant.name)
}

/// The first run that fails, and how many seeds it took.
fn found(arguments: &Arguments, mutant: Mutant) -> Option<(u64, Options, Box<Failure>)> {
    for (tried, seed) in
        (1..).zip(mutant.search(arguments.first_seed()..arguments.first_seed() + arguments.seed_count()))
    {
        for shape in arguments.shapes(mutant.shapes()) {
            let options = Options { seed, shape: *shape, keep_trace: false };
            if let Err(failure) = run(options) {
                return Some((tried, options, failure));
            }
        }
    }
    None
}

fn failed(options: &Options, failure: &Failure) -> ExitCode {
    print!("{}", failure.report.text);
    eprintln!("seed {} fails at {} µs", options.seed, failure.at);
    eprintln!("  {}", failure.violation);
    eprintln!("run it again: cargo sim --seed {} {} --trace", options.seed, options.shape);
    ExitCode::FAILURE
}
