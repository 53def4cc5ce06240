//! `cargo xtask upgrade`: runs `crates/outlast/tests/it/upgrade` with an older binary and the current one.
//!
//! The older binary is built from Git history in its own target directory, which is too slow for the gate.

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};

use super::sections::{LIMIT, TESTED, built, in_target};
use super::tally::Tally;
use crate::process::{cargo, program};

/// Where the edition is named.
const ENGINE: &str = "crates/engine/src";
/// It is built once and runs for minutes.
const CHEAPLY: &[&str] = &[
    "--config=profile.dev.debug=false",
    "--config=profile.dev.incremental=false",
    r#"--config=profile.dev.package."*".opt-level=0"#,
];

/// Upgrades from the last commit of the edition before, from the revision named, or from a binary that is built.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let older = match arguments {
        [] => build(&last_of_the_edition_before()?)?,
        [revision] if !revision.starts_with('-') => build(revision)?,
        [flag, path] if flag == "--binary" => {
            std::fs::canonicalize(path).with_context(|| format!("find {path}"))?
        }
        _ => bail!("usage: cargo xtask upgrade [REVISION | --binary PATH]"),
    };
    let test = cargo(&["test", "--test", "it"]).args(TESTED).args(&["--", "upgrade::"]);
    let mut tally = Tally::default();
    tally.harness(test.env("OUTLAST_BIN", older).env("OUTLAST_NEWER", built("outlast")?), LIMIT)?;
    ensure!(tally.passed > 0 && tally.failed() == 0, "the upgrade has not passed");
    Ok(())
}

fn git(arguments: &[&str]) -> Result<String> {
    Ok(program("git").args(arguments).output()?.trim().to_owned())
}

/// The parent of the first commit that has this edition.
fn last_of_the_edition_before() -> Result<String> {
    ensure!(
        git(&["rev-parse", "--is-shallow-repository"])? == "false",
        "a shallow clone does not show where the edition began: run `git fetch --unshallow`, or name a revision or a binary"
    );
    let line = git(&["grep", "-h", "const EDITION: ", "--", ENGINE]).context("find the edition")?;
    let commits = git(&["log", "--format=%H", "-S", &line, "--", ENGINE])?;
    // None: it has been raised, and that is not committed yet.
    Ok(commits.lines().next_back().map_or_else(|| "HEAD".to_owned(), |first| format!("{first}^")))
}

/// Builds the server of a revision if need be, and says where it is.
fn build(revision: &str) -> Result<PathBuf> {
    let commit = git(&["rev-parse", "--verify", "--short=12", &format!("{revision}^{{commit}}")])?;
    println!("the older binary is that of {commit}");
    let sources = in_target(&format!("upgrade/{commit}"))?;
    std::fs::create_dir_all(&sources).with_context(|| format!("make {}", sources.display()))?;
    // Its files get the time of the commit, so a second run builds nothing.
    let archive = sources.with_extension("tar");
    program("git").args(&["archive", commit.as_str(), "--output"]).args(&[&archive]).succeed()?;
    program("tar").args(&["-xf"]).args(&[&archive]).directory(&sources).succeed()?;
    let target = sources.join("target");
    let build = cargo(&["build", "--locked", "--package", "outlast"]).args(CHEAPLY);
    build.directory(&sources).env("CARGO_TARGET_DIR", &target).succeed()?;
    Ok(target.join("debug/outlast"))
}
