//! `cargo xtask install-test`: installs the last commit in every documented way and runs the result.
//!
//! It needs root on Debian. Packages are installed into a temporary overlay of the root file system, in namespaces
//! with only a loopback network, so the machine is not changed.

use anyhow::{Context, Result};

use super::{build, empty_directory};
use crate::process::{cargo, program};
use crate::repository::{root, target};

/// `options` go to `cargo install`, for example `--debug`.
pub(crate) fn run(options: &[String]) -> Result<()> {
    let scratch =
        empty_directory(std::env::temp_dir().join(format!("outlast-install-{}", std::process::id())))?;
    let url = format!("file://{}", root().canonicalize().context("find the repository")?.display());
    let commit = program("git").args(&["rev-parse", "HEAD"]).output()?;
    // Cargo assumes that the files of a Git checkout never change, and would reuse the crates of another commit.
    let builds = target().join("install");
    let profile = if options.iter().any(|it| it == "--debug") { "dev" } else { "release" };
    cargo(&["clean", "--workspace", "--profile", profile]).env("CARGO_TARGET_DIR", &builds).succeed()?;
    cargo(&["install", "--locked", "--git", &url, "--rev", commit.trim(), "outlast", "--root", "cargo"])
        .args(options)
        .env("CARGO_TARGET_DIR", builds)
        .directory(&scratch)
        .succeed()?;

    let packages = build(&scratch.join("cargo/bin/outlast"))?;
    program("cp").args(&["-R"]).args(&[&packages, &scratch]).succeed()?;
    program("unshare")
        .args(&["--mount", "--net", "--pid", "--fork", "--mount-proc", "python3", "-B"])
        .args(&[root().join("crates/xtask/tests/installed.py"), crate::test::sdk_python()?])
        .directory(&scratch)
        .succeed()
        .with_context(|| format!("check the installations in {}; this needs root", scratch.display()))?;
    std::fs::remove_dir_all(&scratch).context("remove the installations")
}
