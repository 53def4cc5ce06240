//! `cargo xtask test`: everything CI runs, section by section, and one line of result at the end.
//!
//! Not here: what a section does (`sections`) and what the SDKs need (`sdks`). A section that fails
//! does not hide the later ones; what cannot be run because something is missing counts as failed,
//! never as passed. Nothing is written outside the target directory.

mod alerts;
mod debian;
mod go;
mod java;
mod namespaces;
mod sdks;
mod sections;
mod simulation;
mod tally;
pub(crate) mod upgrade;

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

pub(crate) use sections::measure_sites;

use sections::{Run, SECTIONS};
use tally::Tally;

/// Runs the sections named, or all.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    if arguments.iter().any(|argument| argument == "--list") {
        SECTIONS.iter().for_each(|section| println!("{:<12} {}", section.name, section.about));
        return Ok(());
    }
    if let Some(unknown) = arguments.iter().find(|name| SECTIONS.iter().all(|section| section.name != **name))
    {
        bail!("no section `{unknown}`: cargo xtask test --list names them");
    }
    let is_chosen = |name: &str| arguments.is_empty() || arguments.iter().any(|argument| argument == name);
    let chosen = SECTIONS.iter().filter(|section| is_chosen(section.name));
    let began = Instant::now();
    let (mut total, mut times) = (Tally::default(), Vec::new());
    let mut simulation = is_chosen("simulation").then(simulation::begin);
    for section in chosen {
        println!("\n=== {}: {} (after {} s)", section.name, section.about, began.elapsed().as_secs());
        let began = Instant::now();
        let mut tally = Tally::default();
        let outcome = match section.run {
            Run::InTurn(run) => run(&mut tally),
            Run::Simulation => simulation.take().unwrap_or_else(simulation::begin).finish(&mut tally),
        };
        if let Err(error) = outcome {
            tally.fail(format!("{}: {error:#}", section.name));
        }
        times.push((section.name, began.elapsed(), tally.passed, tally.failed()));
        total.add(tally);
    }
    report(&times, &total, began.elapsed());
    if total.failed() > 0 {
        bail!("{} failed", total.failed())
    }
    Ok(())
}

fn report(times: &[(&str, Duration, u64, u64)], total: &Tally, took: Duration) {
    // Often only the end of a log is kept, or read.
    total.reasons.iter().for_each(|reason| println!("\n{reason}"));
    println!("\n=== result");
    for (name, took, passed, failed) in times {
        println!("{name:<12} {:>7.1} s  {passed:>5} passed  {failed:>3} failed", took.as_secs_f64());
    }
    println!("{:<12} {:>7.1} s", "all", took.as_secs_f64());
    total.failures.iter().for_each(|failure| println!("failed: {failure}"));
    println!("{} passed, {} failed", total.passed, total.failed());
}
