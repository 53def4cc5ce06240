//! Installs Restate, Temporal and the Python SDKs of the benchmarks under `target/peers`.
//!
//! The gate lints the code that uses their SDKs, but installs neither server.

use std::path::PathBuf;

use anyhow::{Result, ensure};

use super::{conda, sdks};
use crate::process::{Program, cargo};
use crate::repository::{in_target, root, target};

pub(super) const SCRIPTS: &str = "crates/outlast/examples/bench/python";
const RESTATE: &str = "crates/outlast/examples/bench/restate";
const TEMPORAL_VERSION: &str = "1.7.0";

/// The tests' environment would not do: it has OpenTelemetry, which makes the Durable Task SDK do more work.
pub(crate) fn python() -> Result<PathBuf> {
    sdks::python_packages("peers/venv", &format!("{SCRIPTS}/requirements.txt"))
}

pub(crate) fn restate() -> Result<PathBuf> {
    let npm = sdks::node_packages("peers/restate", RESTATE)?;
    let cpu = if cfg!(target_arch = "aarch64") { "arm64" } else { "x64" };
    let server = npm.join(format!("node_modules/@restatedev/restate-server-linux-{cpu}/bin/restate-server"));
    ensure!(server.exists(), "npm installed no Restate for this platform; remove {} to retry", npm.display());
    Ok(server)
}

pub(crate) fn temporal() -> Result<PathBuf> {
    let prefix = in_target(&format!("peers/temporal-{TEMPORAL_VERSION}"))?;
    let cli = prefix.join("bin/temporal");
    if !cli.exists() {
        conda::install(&format!("temporalio-cli={TEMPORAL_VERSION}"), &prefix)?;
    }
    Ok(cli)
}

pub(crate) fn build_handler(profile: &str) -> Result<PathBuf> {
    let directory = in_target("peers/restate-target")?;
    handler_cargo("build")
        .args(&["--locked", "--profile", profile])
        .env("CARGO_TARGET_DIR", &directory)
        .succeed()?;
    Ok(directory.join(profile).join("restate-handler"))
}

/// Prepares a cargo command for the Restate handler, which is not a member of the workspace.
pub(crate) fn handler_cargo(command: &str) -> Program {
    cargo(&[command]).directory(&root().join(RESTATE)).env("CARGO_TARGET_DIR", target())
}
