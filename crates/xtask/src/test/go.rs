//! Builds the test program for the Go SDK, pinned by `go.mod` and `go.sum`, whenever its sources change.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::sdks;
use super::tools::Tool;
use crate::process::program;
use crate::repository::{in_target, root};

const SOURCES: &str = "crates/outlast/tests/sdk/go";

/// The program, built if need be.
pub(super) fn build() -> Result<PathBuf> {
    let (go, place) = (program(Tool::Go.find()?), in_target("go")?);
    let (built, noted) = (place.join("sdk"), place.join(".built"));
    let sources = sources(&root().join(SOURCES))?;
    let _lock = sdks::lock("go")?;
    if built.exists() && std::fs::read_to_string(&noted).is_ok_and(|noted| noted == sources) {
        return Ok(built);
    }
    println!("build the program for the Go SDK in {}", place.display());
    std::fs::create_dir_all(&place).with_context(|| format!("create {}", place.display()))?;
    // A writable module cache can be deleted with the rest of the target directory.
    go.args(&["build", "-modcacherw", "-buildvcs=false", "-o"])
        .args(&[&built])
        .env("GOPATH", place.join("path"))
        .env("GOMODCACHE", place.join("modules"))
        .env("GOCACHE", place.join("cache"))
        .env("CGO_ENABLED", "0")
        .directory(&root().join(SOURCES))
        .succeed()
        .context("build the program for the Go SDK: it takes Go 1.27 or later, and a proxy for Go modules")?;
    std::fs::write(noted, sources).context("note what is built")?;
    Ok(built)
}

/// The concatenated sources, for detecting changes.
fn sources(folder: &Path) -> Result<String> {
    let files = std::fs::read_dir(folder).with_context(|| format!("read {}", folder.display()))?;
    let mut files = files.map(|file| Ok(file?.path())).collect::<Result<Vec<_>>>()?;
    files.sort();
    files.iter().map(|file| std::fs::read_to_string(file).context("read a source of the program")).collect()
}
