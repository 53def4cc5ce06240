//! `cargo xtask test`: runs the sections of the gate and prints a summary.
//!
//! A failed section does not stop later ones, and a missing prerequisite counts as a failure. Nothing is written to the
//! source tree.

mod alerts;
mod conda;
mod debian;
mod deploy;
mod go;
mod java;
mod javascript;
mod namespaces;
pub(crate) mod peers;
mod python;
mod sdks;
mod sections;
mod simulation;
mod tally;
pub(crate) mod upgrade;

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

pub(crate) use sdks::python_packages;
pub(crate) use sections::measure_sites;

use sections::{QUICK, Run, SECTIONS, Section};
use tally::Tally;

/// Runs the sections named, or all.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let (flags, names): (Vec<&str>, Vec<&str>) =
        arguments.iter().map(String::as_str).partition(|word| ["--list", "--quick"].contains(word));
    let chosen = select(if flags.contains(&"--quick") { QUICK } else { SECTIONS }, &names)?;
    if flags.contains(&"--list") {
        chosen.iter().for_each(|section| println!("{:<12} {}", section.name, section.about));
        return Ok(());
    }
    let began = Instant::now();
    let (mut total, mut times) = (Tally::default(), Vec::new());
    let mut simulation =
        chosen.iter().any(|section| matches!(section.run, Run::Simulation)).then(simulation::begin);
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

fn select(sections: &'static [Section], names: &[&str]) -> Result<Vec<&'static Section>> {
    let known: Vec<&str> = sections.iter().map(|section| section.name).collect();
    if let Some(unknown) = names.iter().find(|name| !known.contains(name)) {
        bail!("unknown section `{unknown}`: choose from {}", known.join(", "));
    }
    Ok(sections.iter().filter(|section| names.is_empty() || names.contains(&section.name)).collect())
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
