//! Runs the black-box tests in `crates/outlast/tests/it` with the tools that this machine has.
//!
//! Each tool reaches the tests in a variable. A test that finds one unset writes its name into a file in
//! `OUTLAST_UNMET` and fails. If that tool is known to be missing, the test counts as skipped.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result};

use super::areas::Area;
use super::tally::Tally;
use super::tools::{Missing, Tool};
use super::{LIMIT, build, go, java, sdks};
use crate::process::{Program, program};
use crate::repository::{in_target, root};

/// Tests of released formats, a cluster, backup and restore that need nothing but the binary.
const BASIC: &[&str] = &["released::", "stateful::clustered::", "backup::damage::", "backup::directory::"];
/// Modules that another section or task runs.
pub(super) const ELSEWHERE: [&str; 2] = ["namespaces", "upgrade"];
/// The tests mostly wait, so more of them run than a small machine has cores.
const THREADS: &str = "--test-threads=5";

/// A variable, and the function that installs or finds its tool.
pub(super) type Provider = (&'static str, fn() -> Result<PathBuf>);

pub(super) const PYTHON: Provider = ("OUTLAST_PYTHON", sdks::python);
const PROVIDERS: &[Provider] = &[
    PYTHON,
    ("OUTLAST_NODE", || Ok(Tool::Node.find()?)),
    ("OUTLAST_NPM", sdks::javascript),
    ("OUTLAST_JAVA_CLASSES", java::install),
    ("OUTLAST_GO", go::build),
    ("OUTLAST_STORES", sdks::stores),
    ("OUTLAST_BROWSER", sdks::browser_tools),
    ("OUTLAST_CHROMIUM", || Ok(Tool::Chromium.find()?)),
    ("OUTLAST_FAKETIME", || Ok(Tool::Faketime.find()?)),
    ("OUTLAST_HELM", || Ok(Tool::Helm.find()?)),
    ("OUTLAST_EXAMPLES", build::examples),
];

/// Prepares the black-box tests, started through the command `runner` unless that is empty.
pub(super) fn tests(runner: &[&str]) -> Result<Program> {
    let tests = program("env").args(runner).args(&[build::binary(build::BLACKBOX)?]);
    Ok(tests.directory(&root().join("crates/outlast")))
}

pub(super) fn basic(tally: &mut Tally) -> Result<()> {
    tally.harness(tests(&[])?.args(&[THREADS]).args(BASIC), LIMIT)
}

/// The tests of these areas, or without any, all tests that no other section or task runs.
pub(super) fn rest(tally: &mut Tally, areas: &[&Area]) -> Result<()> {
    let mut filters = Vec::from_iter(areas.iter().flat_map(|area| area.modules).map(|it| format!("{it}::")));
    if areas.is_empty() {
        filters.extend(BASIC.iter().map(|name| format!("--skip={name}")));
    } else if filters.is_empty() {
        return Ok(());
    }
    filters.extend(ELSEWHERE.map(|module| format!("--skip={module}::")));
    run(tally, tests(&[])?.args(&[THREADS]).args(&filters), PROVIDERS)
}

/// Installs the tools while the build runs. The sections that need them report what fails.
pub(super) fn install() {
    PROVIDERS.iter().for_each(|(_, provide)| drop(provide()));
}

/// A tool that fails to install fails only the tests that use it.
pub(super) fn run(tally: &mut Tally, mut tests: Program, providers: &[Provider]) -> Result<()> {
    let mut missing = BTreeMap::new();
    for &(variable, provide) in providers {
        tests = tests.env_remove(variable);
        match provide().map_err(anyhow::Error::downcast::<Missing>) {
            Ok(path) => tests = tests.env(variable, path),
            Err(Ok(tool)) => drop(missing.insert(variable, tool)),
            Err(Err(error)) => tally.fail(format!("{variable}: {error:#}")),
        }
    }
    let unmet = in_target(&format!("tmp/unmet-{}", std::process::id()))?;
    std::fs::create_dir_all(&unmet).with_context(|| format!("create {}", unmet.display()))?;
    let lacks = |test: &str| missing.get(std::fs::read_to_string(unmet.join(test)).ok()?.as_str()).copied();
    tally.harness_with_skips(tests.env("OUTLAST_UNMET", &unmet), LIMIT, &lacks)?;
    std::fs::remove_dir_all(&unmet).with_context(|| format!("remove {}", unmet.display()))
}
