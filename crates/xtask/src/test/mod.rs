//! `cargo xtask test`: runs the basic sections, or with `--all` the full gate, and prints a summary.
//!
//! A failed section does not stop later ones. Tests that lack a tool are skipped, or fail if `CI` is set. Nothing is
//! installed outside the target directory.

mod alerts;
mod blackbox;
pub(crate) mod build;
mod conda;
mod deploy;
mod dotnet;
mod go;
mod java;
mod javascript;
pub(crate) mod kubernetes;
mod namespaces;
pub(crate) mod peers;
mod python;
mod sdks;
mod sections;
mod simulation;
mod tally;
mod tools;
pub(crate) mod upgrade;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

pub(crate) use sdks::python_packages;

use crate::process::cargo;
use crate::repository::in_target;
use sections::{BASIC, EXTENDED, Run, Section};
use tally::Tally;
use tools::Tool;

/// A section that hangs is ended after this, far over what it needs on two busy cores.
const LIMIT: Duration = Duration::from_secs(45 * 60);
const USAGE: &str = "usage: cargo xtask test [--all | --list | SECTION...]";

pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    if arguments.iter().any(|it| ["--list", "--help", "-h"].contains(it)) {
        println!("{USAGE}");
        list("`cargo xtask test` runs", BASIC);
        list("`cargo xtask test --all` adds", EXTENDED);
        return Ok(());
    }
    let chosen = select(&arguments)?;
    let is_ci = std::env::var("CI").is_ok_and(|it| !["", "0", "false"].contains(&it.as_str()));
    let needed: BTreeSet<Tool> = chosen.iter().flat_map(|section| section.tools).copied().collect();
    for tool in needed.into_iter().filter(|tool| tool.find().is_err()) {
        let effect = if is_ci { "fail" } else { "be skipped" };
        println!("missing: {tool:?}. Its tests will {effect}; {}", tool.remedy());
    }
    let total = run_sections(&chosen, is_ci)?;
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

fn list(title: &str, sections: &[Section]) {
    println!("\n{title}:");
    sections.iter().for_each(|section| println!("  {:<11} {}", section.name, section.about));
}

fn select(arguments: &[&str]) -> Result<Vec<&'static Section>> {
    // `--quick` is the former name of the default.
    let names = Vec::from_iter(arguments.iter().copied().filter(|it| !["--all", "--quick"].contains(it)));
    let all = || BASIC.iter().chain(EXTENDED);
    let known: Vec<&str> = all().map(|section| section.name).collect();
    if let Some(unknown) = names.iter().find(|name| !known.contains(name)) {
        bail!("unknown argument `{unknown}`\n{USAGE}\nsections: {}", known.join(", "));
    }
    if names.is_empty() && !arguments.contains(&"--all") {
        return Ok(BASIC.iter().collect());
    }
    Ok(all().filter(|section| names.is_empty() || names.contains(&section.name)).collect())
}

/// The profile that these sections need, unless they only read the sources.
fn profile_for(chosen: &[&Section]) -> Option<build::Profile> {
    let tests = Vec::from_iter(chosen.iter().filter(|section| !matches!(section.run, Run::Lint(_))));
    let are_basic = tests.iter().all(|section| BASIC.iter().any(|basic| basic.name == section.name));
    (!tests.is_empty()).then_some(if are_basic { build::DEV } else { build::OPTIMISED })
}

fn run_sections(chosen: &[&Section], is_ci: bool) -> Result<Tally> {
    let (began, mut total, mut rows) = (Instant::now(), Tally::default(), Vec::new());
    let row = |name: &str, since: Instant| format!("{name:<11} {:>5} s", since.elapsed().as_secs());
    if let Some(profile) = profile_for(chosen) {
        println!("=== build: the server, the simulator and the tests");
        build::tests(profile).context("the build failed, so no test was run")?;
        rows.push(row("build", began));
        if chosen.iter().any(|section| section.tools.contains(&Tool::Clippy)) {
            sections::begin_clippy();
        }
    }
    let mut simulation =
        chosen.iter().any(|section| matches!(section.run, Run::Simulation)).then(simulation::begin);
    for (number, Section { name, about, run, .. }) in (1..).zip(chosen) {
        println!("\n=== {number}/{} {name}: {about} (after {} s)", chosen.len(), began.elapsed().as_secs());
        let (began, mut tally) = (Instant::now(), Tally { requires_tools: is_ci, ..Tally::default() });
        let outcome = match run {
            Run::Lint(run) | Run::Test(run) => run(&mut tally),
            Run::Simulation => simulation.take().unwrap_or_else(simulation::begin).finish(&mut tally),
        };
        if outcome.is_err() {
            tally.check(&format!("section {name}"), outcome);
        }
        let (passed, failed, skipped) = (tally.passed, tally.failed(), tally.skipped.len());
        rows.push(format!("{} {passed:>6} passed {failed:>4} failed {skipped:>4} skipped", row(name, began)));
        total.add(tally);
    }
    // Often only the end of a log is kept, or read.
    total.reasons.iter().for_each(|reason| println!("\n{reason}"));
    println!("\n=== result\n{}\n{}", rows.join("\n"), row("total", began));
    Ok(total)
}

/// Measures how long task hubs pause when they move between sites.
pub(crate) fn measure_sites() -> Result<()> {
    cargo(&["build", "--release", "--package", "outlast"]).succeed()?;
    let test = blackbox::tests().args(&["--", "--nocapture", "sites::times::"]);
    test.env("OUTLAST_BIN", in_target("release/outlast")?).env("OUTLAST_PYTHON", sdks::python()?).succeed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_sections_need_no_tool_and_come_first_in_the_gate() {
        let names = |arguments: &[&str]| Vec::from_iter(select(arguments).unwrap().iter().map(|it| it.name));
        assert!(select(&[]).unwrap().iter().all(|section| section.tools.is_empty()));
        assert!(names(&["--all"]).starts_with(&names(&[])) && names(&["--all"]).contains(&"simulation"));
        assert_eq!(names(&["--all", "demo", "tidy"]), ["tidy", "demo"]);
        assert!(select(&["--al"]).is_err());
    }

    #[test]
    fn only_the_extended_tests_need_an_optimised_build() {
        let profile = |arguments: &[&str]| profile_for(&select(arguments).unwrap());
        assert_eq!(profile(&[]), Some(build::DEV));
        assert_eq!(profile(&["--all"]), Some(build::OPTIMISED));
        assert_eq!(profile(&["tidy"]), None);
    }
}
