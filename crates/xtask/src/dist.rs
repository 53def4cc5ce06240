//! `cargo xtask dist`: builds the release binary with profile-guided optimisation, trained on the benchmarks.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::bench;
use crate::process::{cargo, program};
use crate::repository::target;

/// The training workloads: each kind of work, both sequential and concurrent.
const WORK: [&str; 8] =
    ["latency", "latency_batched", "event", "entity", "payloads", "fan_out", "hello", "hello_batched"];

/// Builds the binary and returns its path.
pub(crate) fn run() -> Result<PathBuf> {
    let (counts, merge) = (target().join("dist-counts"), merger()?);
    if counts.exists() {
        std::fs::remove_dir_all(&counts).context("remove the last counts")?;
    }
    let counting = build(&format!("-Cprofile-generate={}", counts.display()))?;
    bench::measure(&counting, &WORK)?;
    let mut found = Vec::new();
    for entry in std::fs::read_dir(&counts).context("read what was counted")? {
        found.push(entry?.path());
    }
    let merged = counts.join("all.profdata");
    program(merge).args(&["merge", "--output"]).args(&[&merged]).args(&found).succeed()?;
    build(&format!("-Cprofile-use={}", merged.display()))
}

/// Builds the server with these flags. An explicit `--target` keeps them out of build scripts and macros.
fn build(flags: &str) -> Result<PathBuf> {
    let kind = program("rustc").args(&["--print", "host-tuple"]).output()?;
    let kind = kind.trim();
    cargo(&["build", "--profile", "dist", "--package", "outlast", "--target", kind])
        .env("RUSTFLAGS", flags)
        .succeed()?;
    Ok(target().join(kind).join("dist/outlast"))
}

/// Finds `llvm-profdata`, and installs its toolchain component if necessary.
fn merger() -> Result<PathBuf> {
    let libraries = program("rustc").args(&["--print", "target-libdir"]).output()?;
    let merger = PathBuf::from(libraries.trim()).with_file_name("bin").join("llvm-profdata");
    if !merger.exists() {
        program("rustup").args(&["component", "add", "llvm-tools"]).succeed()?;
    }
    Ok(merger)
}
