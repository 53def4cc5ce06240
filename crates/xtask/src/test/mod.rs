//! `cargo xtask test`: runs the basic sections, or with `--all` the full gate, and prints a summary.
//!
//! A failed section does not stop the others. Tests that lack a tool are skipped, or fail if `CI` is set. Nothing is
//! installed outside the target directory.

mod alerts;
mod areas;
mod blackbox;
pub(crate) mod build;
mod clippy;
mod conda;
mod deploy;
mod dotnet;
mod go;
mod java;
mod javascript;
pub(crate) mod kubernetes;
pub(crate) mod lanes;
mod namespaces;
pub(crate) mod peers;
mod python;
mod sdks;
mod sections;
mod selection;
mod simulation;
mod tally;
mod tools;
pub(crate) mod upgrade;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

pub(crate) use sdks::{python as sdk_python, python_packages};

use crate::process::cargo;
use crate::repository::in_target;
use areas::AREAS;
use lanes::{Finished, Lane};
use sections::{BASIC, EXTENDED, Run, Section};
use selection::{Selection, USAGE};
use tally::Tally;
use tools::Tool;

/// A program that hangs is ended after this, far over what it needs on two busy cores.
const LIMIT: Duration = Duration::from_secs(60 * 60);

pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    if arguments.iter().any(|it| ["--list", "--help", "-h"].contains(it)) {
        println!("{USAGE}");
        list("`cargo xtask test` runs", BASIC);
        list("`cargo xtask test --all` adds", EXTENDED);
        println!("\n`cargo xtask test AREA` runs the unit and black-box tests of:");
        AREAS.iter().for_each(|area| println!("  {:<11} {}", area.name, area.about));
        return Ok(());
    }
    let chosen = Selection::parse(&arguments)?;
    let needed: BTreeSet<Tool> = chosen.sections.iter().flat_map(|section| section.tools).copied().collect();
    for tool in needed.into_iter().filter(|tool| tool.find().is_err()) {
        let effect = if is_ci() { "fail" } else { "be skipped" };
        println!("missing: {tool:?}. Its tests will {effect}; {}", tool.remedy());
    }
    let began = Instant::now();
    let total = summarise(run_lanes(&chosen, began)?, began);
    total.reasons.iter().flat_map(|reason| &reason.panic).for_each(|line| println!("{line}"));
    total.skipped.iter().for_each(|test| println!("skipped: {test}"));
    total.failures.iter().for_each(|failure| println!("failed: {failure}"));
    println!("{} passed, {} failed, {} skipped", total.passed, total.failed(), total.skipped.len());
    ensure!(total.failed() == 0, "{} failed", total.failed());
    if arguments.is_empty() {
        list("`cargo xtask test --all` adds", EXTENDED);
    }
    Ok(())
}

/// Runs one section in this process. The arguments are its name, and the areas to which it is narrowed.
pub(crate) fn run_section(arguments: &[String]) -> Result<()> {
    let (name, areas) = arguments.split_first().context("name a section")?;
    let section = sections::all().find(|section| section.name == name).context("find the section")?;
    let areas = Vec::from_iter(AREAS.iter().filter(|area| areas.iter().any(|name| name == area.name)));
    let mut tally = Tally { requires_tools: is_ci(), ..Tally::default() };
    let outcome = match section.run {
        Run::Whole(run) => run(&mut tally),
        Run::ByArea(run) => run(&mut tally, &areas),
    };
    if outcome.is_err() {
        tally.check(&format!("section {name}"), outcome);
    }
    lanes::report(&tally);
    Ok(())
}

fn is_ci() -> bool {
    std::env::var("CI").is_ok_and(|it| !["", "0", "false"].contains(&it.as_str()))
}

fn list(title: &str, sections: &[Section]) {
    println!("\n{title}:");
    sections.iter().for_each(|section| println!("  {:<11} {}", section.name, section.about));
}

/// Returns the sections in the order in which they started.
fn run_lanes(chosen: &Selection, began: Instant) -> Result<Vec<Finished>> {
    let xtask = &std::env::current_exe().context("find xtask's executable")?;
    let mut finished = Vec::new();
    std::thread::scope(|scope| {
        let start = |lane| scope.spawn(move || lanes::run(lane, chosen, xtask, began));
        let mut running = vec![start(Lane::Sources)];
        if chosen.sections.iter().any(|section| section.needs_build) {
            let build = Selection { sections: vec![&sections::BUILD], areas: Vec::new() };
            finished = lanes::run(sections::BUILD.lane, &build, xtask, began);
        }
        if finished.iter().all(|build| build.tally.failed() == 0) {
            running.extend(Lane::AFTER_BUILD.map(start));
        }
        finished.extend(running.into_iter().flat_map(|lane| lane.join().expect("a lane does not panic")));
    });
    finished.sort_by_key(|section| section.started);
    Ok(finished)
}

/// Prints each section's times and counts, and returns their sum.
fn summarise(finished: Vec<Finished>, began: Instant) -> Tally {
    // Often only the end of a log is kept, or read.
    finished.iter().flat_map(|section| &section.tally.reasons).for_each(|reason| println!("\n{reason}"));
    println!("\n=== result, in seconds\nsection      start  elapsed    CPU  passed  failed  skipped");
    let (mut total, mut total_cpu) = (Tally::default(), Duration::ZERO);
    for Finished { name, tally, started, elapsed, cpu } in finished {
        let (started, elapsed) = (started.as_secs(), elapsed.as_secs());
        let (passed, failed, skipped) = (tally.passed, tally.failed(), tally.skipped.len());
        total_cpu += cpu.unwrap_or_default();
        let cpu = cpu.map_or_else(|| "-".to_owned(), |cpu| cpu.as_secs().to_string());
        println!("{name:<11} {started:>6} {elapsed:>8} {cpu:>6} {passed:>7} {failed:>7} {skipped:>8}");
        total.add(tally);
    }
    println!("total {:>21} {:>6}", began.elapsed().as_secs(), total_cpu.as_secs());
    total
}

/// Measures how long task hubs pause when they move between sites.
pub(crate) fn measure_sites() -> Result<()> {
    cargo(&["build", "--release", "--package", "outlast"]).succeed()?;
    build::programs()?;
    let test = blackbox::tests(&[])?.args(&["--nocapture", "sites::times::"]);
    test.env("OUTLAST_BIN", in_target("release/outlast")?).env("OUTLAST_PYTHON", sdks::python()?).succeed()
}
