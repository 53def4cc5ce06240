//! The one build that all sections share. It has the profile and features of `cargo run`, whose output it reuses.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::process::{Program, cargo};
use crate::repository::{in_target, root};

/// Prepares a cargo command for all crates. Selecting fewer would change features, and compile dependencies again.
pub(crate) fn workspace(command: &str) -> Program {
    let run = cargo(&[command, "--workspace"]);
    match std::env::var_os("RUSTC_WRAPPER") {
        Some(_) => run,
        None => run.env("RUSTC_WRAPPER", root().join("crates/xtask/rustc.sh")),
    }
}

/// Builds the server, the simulator and every test executable.
pub(super) fn tests() -> Result<()> {
    workspace("test").args(&["--no-run", "--lib", "--bins", "--test=*"]).succeed()
}

/// The path of a program that [`tests`] has built.
pub(super) fn binary(name: &str) -> Result<PathBuf> {
    in_target(&format!("debug/{name}"))
}

/// Builds the samples and the benchmark driver, and returns their directory.
pub(super) fn examples() -> Result<PathBuf> {
    workspace("build").args(&["--examples"]).succeed().context("build the samples")?;
    in_target("debug/examples")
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
