//! Checks that every Rust file starts with a module comment.

use super::Repository;

pub(super) fn check(repository: &Repository) -> Vec<String> {
    let missing = repository.rust().filter(|(_, text)| !text.starts_with("//!"));
    missing.map(|(path, _)| format!("{path}: add a `//!` comment that states the file's purpose")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_without_a_header_is_found() {
        let found = |text| check(&Repository::of(&[("a.rs", text)])).len();
        assert_eq!(["// Purpose.\n", "use std::fs;\n", "//! Purpose.\n"].map(found), [1, 1, 0]);
    }
}
