//! The sections of `cargo xtask test`. Within a lane, they run in the order of this file.

use anyhow::Result;

use super::areas::Area;
use super::lanes::Lane::{self, *};
use super::tally::Tally;
use super::tools::Tool::{self, *};
use super::{
    LIMIT, alerts, blackbox, build, clippy, deploy, dotnet, javascript, namespaces, peers, python, simulation,
};
use crate::process::{Program, cargo, idle_cargo, program};
use crate::tidy;

pub(super) struct Section {
    /// Selects it on the command line.
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    /// The tools that some of its tests need.
    pub(super) tools: &'static [Tool],
    pub(super) lane: Lane,
    pub(super) needs_build: bool,
    pub(super) run: Run,
}

/// What a section does.
pub(super) enum Run {
    Whole(Check),
    /// Runs the tests of these areas, or all if there is none.
    ByArea(fn(&mut Tally, &[&Area]) -> Result<()>),
}

type Check = fn(&mut Tally) -> Result<()>;

/// A section that checks the sources.
const fn lint(name: &'static str, about: &'static str, tools: &'static [Tool], run: Check) -> Section {
    Section { name, about, tools, lane: Sources, needs_build: false, run: Run::Whole(run) }
}

/// A section that runs what [`BUILD`] has built.
const fn test(
    name: &'static str,
    about: &'static str,
    tools: &'static [Tool],
    lane: Lane,
    run: Run,
) -> Section {
    Section { name, about, tools, lane, needs_build: true, run }
}

/// Precedes the sections that need it. If it fails, they do not run.
pub(super) const BUILD: Section = test(
    "build",
    "the server, the simulator and the black-box tests",
    &[],
    Cargo,
    Run::Whole(|_| build::programs()),
);

/// The default sections, which need only Rust and a C compiler.
pub(super) const BASIC: &[Section] = &[
    test(
        "unit",
        "unit and integration tests, and a few seeds of each simulation",
        &[],
        Cargo,
        Run::ByArea(unit),
    ),
    test(
        "binary",
        "released formats, a cluster, backup and restore",
        &[],
        Servers,
        Run::Whole(blackbox::basic),
    ),
];

/// The sections that `--all` adds.
pub(super) const EXTENDED: &[Section] = &[
    lint("install", "the published SDKs, object stores and browser tools", &[], install),
    lint("tidy", "source rules", &[], tidy_rules),
    lint("format", "rustfmt", &[Rustfmt], format),
    lint("python", "ruff and mypy", &[Python], python::lint),
    lint("javascript", "eslint and tsc", &[Node], javascript::lint),
    lint("alerts", "the Prometheus alert rules", &[Promtool], alerts::run),
    lint("deploy", "the Helm chart and the dashboards", &[Helm, Promtool], deploy::run),
    // First, while the unit tests still compile at low priority: these tests need the most CPU time per second.
    test(
        "namespaces",
        "nodes with their own networks and clocks",
        &[Python, Namespaces, Faketime, Strace],
        Servers,
        Run::Whole(namespaces::run),
    ),
    test(
        "blackbox",
        "published SDKs, the browser, object stores and the other black-box tests",
        &[Python, Node, Java, Go, Chromium, Helm, Faketime],
        Servers,
        Run::ByArea(blackbox::rest),
    ),
    test("demo", "the demo with nine nodes and with one", &[], Servers, Run::Whole(demo)),
    test(
        "dotnet",
        "the .NET SDK and the Durable Functions storage provider",
        &[Dotnet, Python, Node],
        Servers,
        Run::Whole(dotnet::run),
    ),
    test("counts", "benchmarks that count commits and bytes", &[], Servers, Run::Whole(counts)),
    test("doc", "the examples in Rust documentation", &[], Cargo, Run::Whole(doc)),
    test("clippy", "Clippy, with warnings denied", &[Clippy], Cargo, Run::Whole(clippy::run)),
    test(
        "simulation",
        "fixed seeds, past failures and every seeded bug",
        &[],
        Simulation,
        Run::Whole(simulation::run),
    ),
];

pub(super) fn all() -> impl Iterator<Item = &'static Section> {
    [&BUILD].into_iter().chain(BASIC).chain(EXTENDED)
}

fn unit(tally: &mut Tally, areas: &[&Area]) -> Result<()> {
    let mut packages =
        Vec::from_iter(areas.iter().flat_map(|area| area.packages()).map(|it| format!("-p{it}")));
    if areas.is_empty() {
        packages.push("--workspace".to_owned());
    } else if packages.is_empty() {
        return Ok(());
    } else {
        // The binary's crate fixes the features, so that no dependency is compiled again.
        packages.push("-poutlast".to_owned());
    }
    build::wrapped(idle_cargo(&["test", "--tests", "--no-run"])).args(&packages).succeed()?;
    tally.harness(build::wrapped(cargo(&["test", "--tests", "--no-fail-fast"])).args(&packages), LIMIT)
}

fn doc(tally: &mut Tally) -> Result<()> {
    tally.harness(build::workspace("test").args(&["--doc", "--no-fail-fast"]), LIMIT)
}

fn install(_: &mut Tally) -> Result<()> {
    blackbox::install();
    Ok(())
}

fn tidy_rules(tally: &mut Tally) -> Result<()> {
    let (held, broken) = tidy::check()?;
    tally.passed += held;
    (0..broken).for_each(|_| tally.fail("a rule of tidy, see above".to_owned()));
    Ok(())
}

fn format(tally: &mut Tally) -> Result<()> {
    Rustfmt.find()?;
    tally.check("format", cargo(&["fmt", "--all", "--check"]).succeed());
    tally.check("format of the Restate handler", peers::handler_cargo("fmt").args(&["--check"]).succeed());
    Ok(())
}

fn demo(tally: &mut Tally) -> Result<()> {
    for nodes in ["9", "1"] {
        let run = program(build::binary("outlast")?).args(&["demo", "--once", "--nodes", nodes]);
        tally.check(&format!("demo --once --nodes {nodes}"), finished(run));
    }
    Ok(())
}

/// The counts of the other benchmarks depend on timing, or take minutes: `cargo xtask bench` runs those.
fn counts(tally: &mut Tally) -> Result<()> {
    let (server, bench) = (build::binary("outlast")?, build::examples()?.join("bench"));
    for name in ["event", "payloads", "long"] {
        let run = program(&bench).args(&[name]).env("OUTLAST_BIN", &server);
        tally.check(&format!("bench {name}"), finished(run));
    }
    Ok(())
}

/// Runs a program with its output shown, under the common limit.
fn finished(run: Program) -> Result<()> {
    let status = run.lines(LIMIT, |line| println!("{line}"))?;
    anyhow::ensure!(status.success(), "ended with {status}");
    Ok(())
}
