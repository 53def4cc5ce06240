//! The sections of `cargo xtask test`, cheapest first.
//!
//! All sections share one build of the `ci` profile. It contains the seeded bugs, switched off, and is not meant for
//! production.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};

use super::tally::Tally;
use super::{alerts, deploy, javascript, namespaces, peers, python, sdks};
use crate::process::{cargo, program};
use crate::repository::target;
use crate::tidy;

/// A part of the whole, with its name for the command line.
pub(super) struct Section {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) run: Run,
}

/// What a section does.
pub(super) enum Run {
    /// Runs in the foreground, while the simulator uses idle CPU time.
    InTurn(fn(&mut Tally) -> Result<()>),
    /// Waits for the background simulation.
    Simulation,
}

const TIDY: Section = Section { name: "tidy", about: "source rules", run: Run::InTurn(tidy_rules) };
const FORMAT: Section = Section { name: "format", about: "rustfmt", run: Run::InTurn(format) };
const PYTHON: Section = Section { name: "python", about: "ruff and mypy", run: Run::InTurn(python::lint) };
const JAVASCRIPT: Section =
    Section { name: "javascript", about: "eslint and tsc", run: Run::InTurn(javascript::lint) };
const CLIPPY: Section =
    Section { name: "clippy", about: "Clippy, with warnings denied", run: Run::InTurn(clippy) };

/// The sections of `--quick`. None needs the `ci` build.
pub(super) const QUICK: &[Section] = &[
    TIDY,
    FORMAT,
    PYTHON,
    JAVASCRIPT,
    CLIPPY,
    Section { name: "unit", about: "unit tests without the cluster suites", run: Run::InTurn(quick_unit) },
];

pub(super) const SECTIONS: &[Section] = &[
    TIDY,
    FORMAT,
    PYTHON,
    JAVASCRIPT,
    Section { name: "tools", about: "installs SDKs, emulators and a browser", run: Run::InTurn(tools) },
    Section { name: "build", about: "the server, simulator and samples", run: Run::InTurn(build) },
    CLIPPY,
    Section { name: "unit", about: "unit, integration and documentation tests", run: Run::InTurn(unit) },
    Section {
        name: "alerts",
        about: "Prometheus reads the alert rules, and they fire",
        run: Run::InTurn(alerts::run),
    },
    Section {
        name: "deploy",
        about: "the Helm chart and the dashboards' queries",
        run: Run::InTurn(deploy::run),
    },
    Section {
        name: "demo",
        about: "orders through lost nodes and a lost region, a verdict",
        run: Run::InTurn(demo),
    },
    Section {
        name: "blackbox",
        about: "the published SDKs against the real server",
        run: Run::InTurn(black_box),
    },
    Section {
        name: "counts",
        about: "benchmarks whose commits and bytes do not depend on the machine's pace",
        run: Run::InTurn(counts),
    },
    Section {
        name: "namespaces",
        about: "nodes on hosts with networks and clocks of their own",
        run: Run::InTurn(namespaces),
    },
    Section {
        name: "simulation",
        about: "fixed seeds, past failures and every seeded bug",
        run: Run::Simulation,
    },
];

/// A section that hangs is ended after this, far over what it needs on two busy cores.
pub(super) const LIMIT: Duration = Duration::from_secs(45 * 60);
/// The arguments of every build. With other packages or features, cargo would compile the dependencies again.
pub(super) const TESTED: &[&str] = &[
    "--profile=ci",
    "--workspace",
    "--features=outlast-sim/mutants",
    r#"--config=build.rustc-workspace-wrapper="crates/xtask/rustc.sh""#,
];

fn tidy_rules(tally: &mut Tally) -> Result<()> {
    let (held, broken) = tidy::check()?;
    tally.passed += held;
    (0..broken).for_each(|_| tally.fail("a rule of tidy, see above".to_owned()));
    Ok(())
}

fn format(tally: &mut Tally) -> Result<()> {
    tally.check("format", cargo(&["fmt", "--all", "--check"]).succeed());
    tally.check("format of the Restate handler", peers::handler_cargo("fmt").args(&["--check"]).succeed());
    Ok(())
}

fn clippy(tally: &mut Tally) -> Result<()> {
    // The black-box tests are not among all targets, since `cargo test` leaves them out.
    for targets in [&["--workspace", "--all-targets"][..], &["--workspace", "--test", "it"]] {
        let run = cargo(&["clippy", "--profile=ci"]).args(targets).args(&["--", "-D", "warnings"]);
        tally.check(&format!("clippy {}", targets.join(" ")), run.succeed());
    }
    // Last, because it reuses dependencies that were checked above.
    let handler = peers::handler_cargo("clippy").args(&["--profile=ci", "--all-features", "--locked"]);
    tally.check("clippy of the Restate handler", handler.args(&["--", "-D", "warnings"]).succeed());
    Ok(())
}

fn unit(tally: &mut Tally) -> Result<()> {
    tally.harness(cargo(&["test", "--no-fail-fast"]).args(TESTED), LIMIT)
}

fn quick_unit(tally: &mut Tally) -> Result<()> {
    let tests = cargo(&["test", "--lib", "--bins", "--workspace", "--features=outlast-sim/mutants"]);
    tally.harness(tests.args(&["--", "--skip=node::cluster::tests::", "--skip=node_tests::"]), LIMIT)
}

/// The sections that use them would install them too, but here the downloads overlap the background build.
fn tools(tally: &mut Tally) -> Result<()> {
    let sdks = sdks::install()?;
    tally.check("object stores", sdks::install_stores(&sdks).map(drop));
    tally.check("Helm", deploy::helm().map(drop));
    tally.check("Chromium", sdks::chromium().map(drop));
    Ok(())
}

fn build(tally: &mut Tally) -> Result<()> {
    tally.check("build", built("outlast").map(drop));
    Ok(())
}

/// Builds all programs if need be, and returns the path of one, or of the `examples` directory.
pub(super) fn built(name: &str) -> Result<PathBuf> {
    let build = cargo(&["build", "--bins", "--examples", "--test", "it"]).args(TESTED);
    build.succeed().with_context(|| format!("build {name}"))?;
    in_target(&format!("ci/{name}"))
}

fn demo(tally: &mut Tally) -> Result<()> {
    let server = built("outlast")?;
    for nodes in ["9", "1"] {
        let run = program(&server).args(&["demo", "--once", "--nodes", nodes]);
        tally.check(&format!("demo --once --nodes {nodes}"), finished(run));
    }
    Ok(())
}

fn black_box(tally: &mut Tally) -> Result<()> {
    let server = built("outlast")?;
    let examples = built("examples")?;
    let sdks = sdks::install()?;
    let tests = ["--test-threads", "4", "--skip", "namespaces::", "--skip", "upgrade::"];
    let run = sdks::black_box(&sdks, &server, (&[], &tests))
        .env("OUTLAST_STORES", sdks::install_stores(&sdks)?)
        .env("OUTLAST_BROWSER", sdks::install_browser_tools(&sdks.node)?)
        .env("OUTLAST_HELM", deploy::helm()?)
        .env("OUTLAST_CHROMIUM", sdks::chromium()?);
    tally.harness(run.env("OUTLAST_EXAMPLES", examples), LIMIT)
}

/// The other benchmarks count what has come together in time, or take minutes: `cargo xtask bench` runs those.
fn counts(tally: &mut Tally) -> Result<()> {
    let (server, bench) = (built("outlast")?, built("examples")?.join("bench"));
    for name in ["event", "payloads", "long"] {
        let run = program(&bench).args(&[name]).env("OUTLAST_BIN", &server);
        tally.check(&format!("bench {name}"), finished(run));
    }
    Ok(())
}

fn namespaces(tally: &mut Tally) -> Result<()> {
    namespaces::run(tally, &built("outlast")?)
}

/// Shows how long task hubs stand still when they change their site.
pub(crate) fn measure_sites() -> Result<()> {
    cargo(&["build", "--release", "--package", "outlast"]).succeed()?;
    let sdks = sdks::install()?;
    let tests = ["--nocapture", "how_long_work_stands_still"];
    sdks::black_box(&sdks, &in_target("release/outlast")?, (&[], &tests)).succeed()
}

/// Runs a program with its output shown, under the common limit.
fn finished(run: crate::process::Program) -> Result<()> {
    let status = run.lines(LIMIT, |line| println!("{line}"))?;
    anyhow::ensure!(status.success(), "ended with {status}");
    Ok(())
}

/// Absolute, because programs are run at other places too.
pub(super) fn in_target(path: &str) -> Result<PathBuf> {
    std::path::absolute(target().join(path)).context("find the target directory")
}
