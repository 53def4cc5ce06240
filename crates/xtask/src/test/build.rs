//! The one build that all sections of a run share. It uses the `dev` profile, and so the output of `cargo run`.

use std::path::PathBuf;

use anyhow::{Context, Result};
use serde_json::Value;

use super::tools::Tool;
use crate::process::{Program, cargo, program};
use crate::repository::{in_target, root};

/// The name under which [`programs`] links the executable of the black-box tests.
pub(super) const BLACKBOX: &str = "blackbox-tests";
pub(super) const PROGRAMS: &[&str] = &["--bin=outlast", "--bin=sim", "--test=it", "--examples"];

/// Prepares a cargo command for all crates. Without the binary's crate, features would change and dependencies would be
/// compiled again.
pub(crate) fn workspace(command: &str) -> Program {
    wrapped(cargo(&[command, "--workspace"]))
}

/// Makes a cargo command compile through `rustc.sh`.
pub(super) fn wrapped(cargo: Program) -> Program {
    let cargo = cargo.env("OUTLAST_CLIPPY", if Tool::Clippy.find().is_ok() { "clippy-driver" } else { "" });
    match std::env::var_os("RUSTC_WRAPPER") {
        Some(_) => cargo,
        None => cargo.env("RUSTC_WRAPPER", root().join("crates/xtask/rustc.sh")),
    }
}

/// Builds the server, the simulator, the samples and the black-box tests.
///
/// Sections run these without Cargo, which would wait for the lock of another section's build.
pub(super) fn programs() -> Result<()> {
    workspace("build").args(PROGRAMS).succeed()?;
    let messages = workspace("build").args(PROGRAMS).args(&["--message-format=json"]).output()?;
    let mut messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let tests = messages.find(|it| it["target"]["name"] == "it" && it["executable"].is_string());
    let tests =
        tests.as_ref().and_then(|it| it["executable"].as_str()).context("find the black-box tests")?;
    program("ln").args(&["-sf", tests]).args(&[binary(BLACKBOX)?]).succeed()
}

/// The path of a program that [`programs`] has built.
pub(super) fn binary(name: &str) -> Result<PathBuf> {
    in_target(&format!("debug/{name}"))
}

/// The directory of the samples and the benchmark driver.
pub(super) fn examples() -> Result<PathBuf> {
    binary("examples")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn features(selection: &[&str]) -> BTreeSet<String> {
        let tree = cargo(&["tree", "--locked", "--color=never", "--prefix=none", "--format={p} {f}"]);
        tree.args(selection).output().unwrap().lines().map(|line| line.replace(" (*)", "")).collect()
    }

    #[test]
    fn tests_enable_no_feature_that_the_binary_lacks() {
        let (binary, tests) = (features(&["--edges=no-dev"]), features(&["--workspace"]));
        let rebuilt = Vec::from_iter(binary.difference(&tests));
        assert!(binary.len() > 100, "{binary:?}");
        assert!(rebuilt.is_empty(), "enable the tests' features in crates/outlast/Cargo.toml: {rebuilt:#?}");
    }
}
