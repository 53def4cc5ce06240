//! Runs the black-box tests that need network namespaces.
//!
//! If the kernel does not allow them, the section is reported as not run, or fails when `OUTLAST_NAMESPACES=required`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::tally::Tally;
use super::{debian, sdks};
use crate::process::program;

const LIMIT: Duration = Duration::from_secs(20 * 60);
/// Whoever runs this is root there, with a network and mounts that nobody else sees.
const INSIDE: &[&str] = &["--map-root-user", "--net", "--mount"];

/// Runs the tests against this binary.
pub(super) fn run(tally: &mut Tally, binary: &Path) -> Result<()> {
    if let Err(why) = are_allowed() {
        println!("NOT RUN: no hosts of our own can be made here: {why:#}");
        ensure!(
            std::env::var_os("OUTLAST_NAMESPACES").is_none_or(|it| it != "required"),
            "namespaces: {why:#}"
        );
        return Ok(());
    }
    let sdks = sdks::install()?;
    let runner =
        ["unshare"].iter().chain(INSIDE).chain(&["sh", "-c", "ip link set lo up && exec \"$0\" \"$@\""]);
    let runner = format!("target.'cfg(unix)'.runner = {:?}", runner.collect::<Vec<_>>());
    let options = (&["--config", &runner[..]][..], &["namespaces::", "--test-threads", "2"][..]);
    let run = sdks::black_box(&sdks, binary, options);
    tally.harness(run.env("OUTLAST_FAKETIME", faketime()?).env("OUTLAST_STRACE", strace()?), LIMIT)
}

fn are_allowed() -> Result<()> {
    let probe = "exec 3<>/dev/net/tun && ip link set lo up";
    program("unshare").args(INSIDE).args(&["sh", "-c", probe]).output().map(drop)
}

/// The library through which a program asks a clock that can be set.
fn faketime() -> Result<PathBuf> {
    debian::unpacked("libfaketime", |place| {
        let folders = std::fs::read_dir(place.join("usr/lib")).ok()?.filter_map(std::result::Result::ok);
        let mut libraries = folders.map(|folder| folder.path().join("faketime/libfaketime.so.1"));
        libraries.find(|library| library.exists())
    })
    .context("have a clock that can be set")
}

/// What lets a program's calls of the system fail.
fn strace() -> Result<PathBuf> {
    if program("strace").args(&["--version"]).output().is_ok() {
        return Ok("strace".into());
    }
    debian::unpacked("strace", |place| Some(place.join("usr/bin/strace")).filter(|tool| tool.exists()))
}
