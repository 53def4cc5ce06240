//! Compatibility with every release. Their interfaces, data directories and backups are recorded in `tests/released`.
//!
//! Records are never edited. With `RECORD=1`, a test first writes its record if it is missing; do that only on a
//! released commit. `removed.txt` lists the recorded lines that were dropped on purpose, which the changelog names. A
//! test in `xtask` checks the SDK's API.

#[cfg(target_os = "linux")]
mod backup;
mod cli;
mod data;
mod deployment;
#[cfg(target_os = "linux")]
mod encrypted;
#[cfg(target_os = "linux")]
mod forks;
#[cfg(target_os = "linux")]
mod history;
#[cfg(target_os = "linux")]
mod moves;
#[cfg(target_os = "linux")]
mod pending_fence;
#[cfg(target_os = "linux")]
mod points;
mod reference;
mod workload;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Where each release has its text records, newest first.
const FOLDERS: [&str; 3] = ["edition-6/", "edition-5/", ""];
/// The cluster versions that have records of backups.
#[cfg(target_os = "linux")]
const BACKUP_VERSIONS: [u32; 2] = [5, 6];

/// Returns the path of a record, after calling `write` if it is to be recorded.
fn record(name: &str, write: impl FnOnce(&Path)) -> PathBuf {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(name);
    if std::env::var_os("RECORD").is_some() && !path.exists() {
        write(&path);
    }
    path
}

/// The lines of a text record in all releases that have it.
fn released(name: &str, current: impl FnOnce() -> BTreeSet<String>) -> Vec<String> {
    let newest = record(&format!("{}{name}", FOLDERS[0]), |path| {
        std::fs::write(path, Vec::from_iter(current()).join("\n") + "\n").expect("the record is writable");
    });
    let older = FOLDERS[1..].iter().map(|folder| record(&format!("{folder}{name}"), |_| ()));
    let mut lines = BTreeSet::new();
    for path in older.filter(|path| path.exists()).chain([newest]) {
        let text = std::fs::read_to_string(path).expect("the record exists");
        assert!(!text.trim().is_empty(), "{name} is empty");
        lines.extend(text.lines().map(str::to_owned));
    }
    lines.into_iter().collect()
}

/// Checks that each released line is supported, and that each removed one is not.
#[track_caller]
fn assert_supported(released: &[String], is_supported: impl Fn(&str) -> bool) {
    let is_removed = |line: &str| include_str!("../../released/removed.txt").lines().any(|it| it == line);
    let wrong: Vec<_> = released.iter().filter(|line| is_supported(line) == is_removed(line)).collect();
    assert!(wrong.is_empty(), "released but unsupported, or in removed.txt but supported: {wrong:#?}");
}
