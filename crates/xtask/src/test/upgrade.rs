//! `cargo xtask upgrade`: runs `crates/outlast/tests/it/upgrade` with an older binary and the current one.
//!
//! The older binary is built from Git history, which is too slow for the gate, and is kept for later runs.

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};

use super::tally::Tally;
use super::{LIMIT, blackbox, build};
use crate::process::{cargo, program};
use crate::repository::in_target;

/// The release with the previous cluster version.
const LAST_RELEASE: &str = "d9eafcd8";
/// Released manifests lack these settings for a short build.
const PROFILE: &[&str] = &["--config=profile.dev.debug=false", "--config=profile.dev.incremental=false"];

/// Upgrades from the last release, from the named revision, or from an existing binary.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let older = match arguments {
        [] => binary_of(LAST_RELEASE)?,
        [revision] if !revision.starts_with('-') => binary_of(revision)?,
        [flag, path] if flag == "--binary" => {
            std::fs::canonicalize(path).with_context(|| format!("find {path}"))?
        }
        _ => bail!("usage: cargo xtask upgrade [REVISION | --binary PATH]"),
    };
    println!("upgrading from {}", older.display());
    build::programs()?;
    let (test, mut tally) = (blackbox::tests(&[])?.args(&["upgrade::"]), Tally::default());
    tally.harness(test.env("OUTLAST_BIN", older).env("OUTLAST_NEWER", build::binary("outlast")?), LIMIT)?;
    ensure!(tally.passed > 0 && tally.failed() == 0, "the upgrade test failed");
    Ok(())
}

/// Returns `target/releases/outlast-COMMIT`, after building it if necessary.
fn binary_of(revision: &str) -> Result<PathBuf> {
    let commit = program("git").args(&["rev-parse", "--verify", &format!("{revision}^{{commit}}")]).output();
    let commit = commit.context("find the revision: use a full clone, or pass --binary PATH")?;
    let binary = in_target(&format!("releases/outlast-{commit:.8}"))?;
    if binary.exists() {
        return Ok(binary);
    }
    let sources = binary.with_extension("sources");
    std::fs::create_dir_all(&sources).with_context(|| format!("create {}", sources.display()))?;
    let (archive, target) = (sources.join("sources.tar"), sources.join("target"));
    program("git").args(&["archive", commit.trim(), "--output"]).args(&[&archive]).succeed()?;
    program("tar").args(&["-xf"]).args(&[&archive]).directory(&sources).succeed()?;
    let build = cargo(&["build", "--locked", "--package", "outlast"]).args(PROFILE);
    build.directory(&sources).env("CARGO_TARGET_DIR", &target).succeed()?;
    std::fs::rename(target.join("debug/outlast"), &binary).context("keep the binary")?;
    std::fs::remove_dir_all(&sources).with_context(|| format!("remove {}", sources.display()))?;
    Ok(binary)
}
