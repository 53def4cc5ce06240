//! Locates the repository and lists its files, including untracked files that are not ignored.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::process::program;

/// Directories that `.gitignore` excludes, apart from the target directory.
const GENERATED: [&str; 3] = [".outlast", "__pycache__", "venv"];

/// The root of the repository.
pub(crate) fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// Where cargo puts what it builds.
pub(crate) fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), |set| root().join(set))
}

/// An absolute path in the target directory, for programs that run elsewhere.
pub(crate) fn in_target(path: &str) -> Result<PathBuf> {
    std::path::absolute(target().join(path)).context("find the target directory")
}

/// Every regular file of the repository, as a path relative to its root, sorted.
pub(crate) fn files() -> Result<Vec<String>> {
    let mut files = if root().join(".git").exists() {
        let listed = program("git").args(&["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
        listed.output()?.split('\0').map(String::from).collect()
    } else {
        walk("")?
    };
    files.retain(|path| root().join(path).symlink_metadata().is_ok_and(|file| file.is_file()));
    files.sort();
    files.dedup();
    Ok(files)
}

/// Lists the files below `folder` without Git, as in a source archive. `folder` is empty or ends with a slash.
pub(crate) fn walk(folder: &str) -> Result<Vec<String>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(root().join(folder)).with_context(|| format!("list ./{folder}"))? {
        let entry = entry?;
        let path = format!("{folder}{}", entry.file_name().display());
        if !entry.file_type()?.is_dir() {
            files.push(path);
        } else if !path.starts_with("target") && !GENERATED.iter().any(|name| entry.file_name() == *name) {
            files.extend(walk(&format!("{path}/"))?);
        }
    }
    Ok(files)
}
