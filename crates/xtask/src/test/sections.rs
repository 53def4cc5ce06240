//! The sections of `cargo xtask test`, in the order in which they run.

use anyhow::Result;

use super::tally::Tally;
use super::tools::Tool::{self, *};
use super::{LIMIT, alerts, blackbox, build, deploy, dotnet, javascript, namespaces, peers, python};
use crate::process::{Program, cargo, idle_cargo, program};
use crate::tidy;

pub(super) struct Section {
    /// Selects it on the command line.
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    /// The tools that some of its tests need.
    pub(super) tools: &'static [Tool],
    pub(super) run: Run,
}

/// What a section does.
pub(super) enum Run {
    /// Checks the sources.
    Lint(fn(&mut Tally) -> Result<()>),
    /// Needs the shared build.
    Test(fn(&mut Tally) -> Result<()>),
    /// Waits for the simulator, which uses idle CPU time from the end of the build on.
    Simulation,
}

const fn section(name: &'static str, about: &'static str, tools: &'static [Tool], run: Run) -> Section {
    Section { name, about, tools, run }
}

/// The default sections, which need only Rust and a C compiler.
pub(super) const BASIC: &[Section] = &[
    section("unit", "unit and integration tests, and a few seeds of each simulation", &[], Run::Test(unit)),
    section("binary", "released formats, a cluster, backup and restore", &[], Run::Test(blackbox::basic)),
];

/// The sections that `--all` adds.
pub(super) const EXTENDED: &[Section] = &[
    section("tidy", "source rules", &[], Run::Lint(tidy_rules)),
    section("format", "rustfmt", &[Rustfmt], Run::Lint(format)),
    section("python", "ruff and mypy", &[Python], Run::Lint(python::lint)),
    section("javascript", "eslint and tsc", &[Python], Run::Lint(javascript::lint)),
    section("alerts", "the Prometheus alert rules", &[Promtool], Run::Lint(alerts::run)),
    section("deploy", "the Helm chart and the dashboards", &[Helm, Promtool], Run::Lint(deploy::run)),
    section("doc", "the examples in Rust documentation", &[], Run::Test(doc)),
    section("demo", "the demo with nine nodes and with one", &[], Run::Test(demo)),
    section(
        "blackbox",
        "published SDKs, the browser, object stores and the other black-box tests",
        &[Python, Java, Go, Chromium, Helm, Faketime],
        Run::Test(blackbox::rest),
    ),
    section(
        "dotnet",
        "the .NET SDK and the Durable Functions storage provider",
        &[Dotnet, Python],
        Run::Test(dotnet::run),
    ),
    section("counts", "benchmarks that count commits and bytes", &[], Run::Test(counts)),
    section(
        "namespaces",
        "nodes with their own networks and clocks",
        &[Python, Namespaces, Faketime, Strace],
        Run::Test(namespaces::run),
    ),
    section("clippy", "Clippy, with warnings denied", &[Clippy], Run::Lint(clippy)),
    section("simulation", "all seeds, past failures and every seeded bug", &[], Run::Simulation),
];

fn unit(tally: &mut Tally) -> Result<()> {
    tally.harness(build::workspace("test").args(&["--tests", "--no-fail-fast"]), LIMIT)
}

fn doc(tally: &mut Tally) -> Result<()> {
    tally.harness(build::workspace("test").args(&["--doc", "--no-fail-fast"]), LIMIT)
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

/// `--all-targets` leaves out the black-box tests.
const CLIPPY_TARGETS: [&str; 2] = ["--all-targets", "--test=it"];

fn clippy_arguments(targets: &str) -> [&str; 7] {
    ["clippy", "--workspace", "--keep-going", targets, "--", "-D", "warnings"]
}

/// Runs Clippy while other sections leave the CPU idle. Its section then reports the results that Cargo has cached.
pub(super) fn begin_clippy() {
    std::thread::spawn(|| {
        for targets in CLIPPY_TARGETS {
            drop(idle_cargo(&clippy_arguments(targets)).lines(2 * LIMIT, |_| {}));
        }
    });
}

fn clippy(tally: &mut Tally) -> Result<()> {
    Clippy.find()?;
    for targets in CLIPPY_TARGETS {
        tally.check(&format!("clippy {targets}"), cargo(&clippy_arguments(targets)).succeed());
    }
    // Last, because it reuses dependencies that were checked above.
    let handler = peers::handler_cargo("clippy").args(&["--all-features", "--locked"]);
    tally.check("clippy of the Restate handler", handler.args(&["--", "-D", "warnings"]).succeed());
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
