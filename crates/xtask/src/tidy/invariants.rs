//! Checks that the rows of docs/internals/invariants.md match the variants of every `enum Violation`.
//!
//! A row may instead name, in italics, the type or test that enforces its invariant.

use std::collections::BTreeSet;

use super::Repository;
use super::source;

const TABLE: &str = "docs/internals/invariants.md";

pub(super) fn check(repository: &Repository) -> Vec<String> {
    let mut checked: BTreeSet<String> = BTreeSet::new();
    for (_, text) in repository.rust().filter(|(_, text)| text.contains("enum Violation")) {
        checked.extend(variants(text));
    }
    let page = repository.texts.get(TABLE).map(String::as_str).unwrap_or_default();
    let listed: BTreeSet<String> = page
        .lines()
        .filter_map(|line| line.strip_prefix("| `"))
        .filter_map(|line| line.split('`').next())
        .map(String::from)
        .collect();
    let unlisted = checked.difference(&listed).map(|name| format!("{name}: checked, but no row in {TABLE}"));
    let unchecked = listed
        .difference(&checked)
        .map(|name| format!("{name}: a row in {TABLE}, but no `Violation::{name}`"));
    unlisted.chain(unchecked).collect()
}

fn variants(text: &str) -> Vec<String> {
    let enums = source::items(text).into_iter().filter_map(|item| match item {
        syn::Item::Enum(found) if found.ident == "Violation" => Some(found.variants),
        _ => None,
    });
    enums.flatten().map(|variant| variant.ident.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CODE: &str = "pub enum Violation {\n    #[doc(hidden)]\n    OutboxContiguous { first: u64, last: u64 },\n    OneTurn(InstanceId),\n    Bare,\n}\nfn other() {}\n";

    #[test]
    fn variants_are_read_with_any_data() {
        assert_eq!(variants(CODE), ["OutboxContiguous", "OneTurn", "Bare"]);
    }

    #[test]
    fn table_and_checks_must_agree() {
        let found = |table: &str| check(&Repository::of(&[("a/invariants.rs", CODE), (TABLE, table)]));
        assert_eq!(found("| `OutboxContiguous` | a |\n| `OneTurn` | b |\n| `Bare` | c |\n"), [""; 0]);
        assert_eq!(found("| `OneTurn` | b |\n| `Bare` | c |\n").len(), 1);
        assert_eq!(
            found("| `OutboxContiguous` | a |\n| `OneTurn` | b |\n| `Bare` | c |\n| `Gone` | d |\n").len(),
            1
        );
    }
}
