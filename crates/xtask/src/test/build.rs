//! The one build that all sections of a run share. By default it reuses the output of `cargo run`.

use std::path::PathBuf;
use std::sync::OnceLock;

use anyhow::{Context, Result};

use crate::process::{Program, cargo};
use crate::repository::{in_target, root};

/// A cargo profile and its folder in the target directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Profile {
    name: &'static str,
    folder: &'static str,
}

pub(super) const DEV: Profile = Profile { name: "dev", folder: "debug" };
/// With several clusters on two cores, an unoptimised server misses its own deadlines.
pub(super) const OPTIMISED: Profile = Profile { name: "ci", folder: "ci" };

static PROFILE: OnceLock<Profile> = OnceLock::new();

fn profile() -> Profile {
    *PROFILE.get_or_init(|| DEV)
}

/// Prepares a cargo command for all crates. Selecting fewer would change features, and compile dependencies again.
pub(crate) fn workspace(command: &str) -> Program {
    let run = cargo(&[command, "--workspace", "--profile", profile().name]);
    match std::env::var_os("RUSTC_WRAPPER") {
        Some(_) => run,
        None => run.env("RUSTC_WRAPPER", root().join("crates/xtask/rustc.sh")),
    }
}

/// Fixes the profile of all later commands.
pub(super) fn select(profile: Profile) {
    PROFILE.set(profile).expect("a run builds one profile");
}

/// Selects a profile, and builds the server, the simulator and every test executable.
pub(super) fn tests(profile: Profile) -> Result<()> {
    select(profile);
    workspace("test").args(&["--no-run", "--lib", "--bins", "--test=*"]).succeed()
}

/// The path of a program that [`tests`] has built.
pub(super) fn binary(name: &str) -> Result<PathBuf> {
    in_target(&format!("{}/{name}", profile().folder))
}

/// Builds the samples and the benchmark driver, and returns their directory.
pub(super) fn examples() -> Result<PathBuf> {
    workspace("build").args(&["--examples"]).succeed().context("build the samples")?;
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
