//! Locates the repository and lists its files, including untracked files that are not ignored.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::process::program;

/// The root of the repository.
pub(crate) fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// Where cargo puts what it builds.
pub(crate) fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), |set| root().join(set))
}

/// Every regular file of the repository, as a path relative to its root, sorted.
pub(crate) fn files() -> Result<Vec<String>> {
    let listed =
        program("git").args(&["ls-files", "-z", "--cached", "--others", "--exclude-standard"]).output()?;
    let mut files: Vec<String> = listed
        .split('\0')
        .filter(|path| {
            !path.is_empty() && root().join(path).symlink_metadata().is_ok_and(|file| file.is_file())
        })
        .map(String::from)
        .collect();
    files.sort();
    files.dedup();
    Ok(files)
}
