//! Builds the test program for the Go SDK, pinned by `go.mod` and `go.sum`, whenever its sources change.
//!
//! If Go is not installed, Debian's package is unpacked into the target directory.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::debian;
use crate::process::{Program, program};
use crate::repository::{root, target};

const SOURCES: &str = "crates/outlast/tests/sdk/go";

/// The program, built if need be.
pub(super) fn build() -> Result<PathBuf> {
    let place = std::path::absolute(target().join("go")).context("find the target directory")?;
    let (built, noted) = (place.join("sdk"), place.join(".built"));
    let sources = sources(&root().join(SOURCES))?;
    if built.exists() && std::fs::read_to_string(&noted).is_ok_and(|noted| noted == sources) {
        return Ok(built);
    }
    println!("build the program for the Go SDK in {}", place.display());
    std::fs::create_dir_all(&place).with_context(|| format!("create {}", place.display()))?;
    let go = if program("go").args(&["version"]).output().is_ok() { program("go") } else { debians()? };
    // What is fetched can be removed like all else in the target directory.
    go.args(&["build", "-modcacherw", "-buildvcs=false", "-o"])
        .args(&[&built])
        .env("GOPATH", place.join("path"))
        .env("GOCACHE", place.join("cache"))
        .env("CGO_ENABLED", "0")
        .directory(&root().join(SOURCES))
        .succeed()
        .context("build the program for the Go SDK: it takes Go 1.19 or later, and a proxy for Go modules")?;
    std::fs::write(noted, sources).context("note what is built")?;
    Ok(built)
}

/// All that the program is built from.
fn sources(folder: &Path) -> Result<String> {
    let files = std::fs::read_dir(folder).with_context(|| format!("read {}", folder.display()))?;
    let mut files = files.map(|file| Ok(file?.path())).collect::<Result<Vec<_>>>()?;
    files.sort();
    files.iter().map(|file| std::fs::read_to_string(file).context("read a source of the program")).collect()
}

/// Debian has Go in two packages that belong in one place.
fn debians() -> Result<Program> {
    let depends = program("apt-cache").args(&["depends", "golang-go"]).output();
    let depends = depends.context("find Debian's Go: install Go 1.19 or later yourself")?;
    let package =
        depends.lines().find_map(|line| line.trim().strip_prefix("Depends: ")).unwrap_or("golang-go");
    let version = package.trim_start_matches("golang-").trim_end_matches("-go");
    let home = Path::new("usr/lib").join(format!("go-{version}"));
    let go =
        debian::unpacked(package, |place| Some(place.join(&home).join("bin/go")).filter(|go| go.exists()))?;
    let home = go.ancestors().nth(2).context("Go is in a folder")?;
    if !home.join("src/fmt").exists() {
        let place = home.ancestors().nth(3).context("Go is in the package's place")?;
        let library = format!("golang-{version}-src");
        debian::unpack(place, &library).with_context(|| format!("get Debian's package `{library}`"))?;
    }
    Ok(program(&go).env("GOROOT", home))
}
