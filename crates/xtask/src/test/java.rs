//! Downloads the Java SDK from Maven Central, pinned by hash in `jars.txt`, and compiles its test programs.
//!
//! Both steps repeat when the list or a program changes.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::sdks;
use super::tools::Tool;
use crate::process::program;
use crate::repository::{in_target, root};

const SOURCES: &str = "crates/outlast/tests/sdk/java";
const FETCH: &str = include_str!("jars.py");
/// The programs are written in the language of this version.
const VERSION_MIN: u32 = 25;

/// Returns the class path of the programs.
pub(super) fn install() -> Result<PathBuf> {
    let (compiler, place) = (Tool::Java.find()?, in_target("java")?);
    let (jars, classes) = (place.join("jars"), place.join("classes"));
    let all_jars = jars.join("*");
    let class_path = [all_jars.as_os_str(), classes.as_os_str()].join(":".as_ref()).into();
    let list = root().join(SOURCES).join("jars.txt");
    let programs = programs()?;
    let read =
        |file: &PathBuf| std::fs::read_to_string(file).with_context(|| format!("read {}", file.display()));
    let wanted = programs.iter().chain([&list]).map(read).collect::<Result<String>>()?;
    let installed = place.join(".installed");
    let _lock = sdks::lock("java")?;
    if std::fs::read_to_string(&installed).is_ok_and(|installed| installed == wanted) {
        return Ok(class_path);
    }
    println!("install the Java SDK in {}", place.display());
    program(sdks::python()?)
        .args(&["-c", FETCH])
        .args(&[&list, &jars])
        .succeed()
        .context("get the Java SDK from Maven Central")?;
    std::fs::create_dir_all(&classes).with_context(|| format!("create {}", classes.display()))?;
    program(compiler)
        .args(&["-nowarn", "-encoding", "UTF-8", "-cp"])
        .args(&[all_jars.as_os_str(), "-d".as_ref(), classes.as_os_str()])
        .args(&programs)
        .succeed()
        .context("compile the programs that drive the Java SDK")?;
    std::fs::write(&installed, wanted).context("note what is installed")?;
    Ok(class_path)
}

fn programs() -> Result<Vec<PathBuf>> {
    let files = std::fs::read_dir(root().join(SOURCES))?.collect::<std::io::Result<Vec<_>>>()?;
    let files = files.iter().map(std::fs::DirEntry::path);
    let mut programs: Vec<PathBuf> =
        files.filter(|path| path.extension().is_some_and(|e| e == "java")).collect();
    programs.sort();
    Ok(programs)
}

/// Whether this compiler can build the programs.
pub(super) fn is_recent(compiler: &Path) -> bool {
    program(compiler).args(&["-version"]).output().is_ok_and(|it| version(&it) >= Some(VERSION_MIN))
}

/// Parses the major version from output such as `javac 17.0.15`.
fn version(output: &str) -> Option<u32> {
    output.trim().strip_prefix("javac ")?.split(['.', '-', '+']).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_major_version_is_parsed() {
        assert_eq!(
            ["javac 17.0.15\n", "javac 25-ea", "javac 1.8.0_392"].map(version),
            [Some(17), Some(25), Some(1)]
        );
        assert_eq!(version("bash: javac"), None);
    }
}
