//! Keeps the repository's generated pages in sync with the code.
//!
//! Test support only: a page is checked by default and written again with `UPDATE_DOCS=1`.

use std::path::{Path, PathBuf};

fn place(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// A file of the repository, by its path from the root.
#[expect(clippy::disallowed_methods, reason = "a test reads pages of the repository")]
pub fn read(path: &str) -> String {
    std::fs::read_to_string(place(path)).unwrap_or_default()
}

#[expect(clippy::disallowed_methods, reason = "a test reads and writes pages of the repository")]
/// Fails if the page at `path` (from the repository's root) is not `expected`.
pub fn assert_fresh(path: &str, expected: &str) {
    let file = place(path);
    if std::env::var_os("UPDATE_DOCS").is_some() {
        let folder = file.parent().expect("a page lies in a folder");
        std::fs::create_dir_all(folder).expect("create the docs folder");
        std::fs::write(&file, expected).expect("write the page");
    }
    let found = read(path);
    assert!(found == expected, "{path} is stale: run `cargo xtask fix`");
}
