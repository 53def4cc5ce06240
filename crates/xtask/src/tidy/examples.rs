//! Checks that each public SDK item has a doc example. Macro support in `lib.rs` and sealing traits are exempt.

use super::Repository;

const SDK: &str = "crates/outlast-sdk/src/";
const ITEMS: [&str; 7] = ["fn ", "async fn ", "const ", "struct ", "enum ", "trait ", "type "];

pub(super) fn check(repository: &Repository) -> Vec<String> {
    let of_sdk =
        repository.rust().filter(|(path, _)| path.strip_prefix(SDK).is_some_and(|file| file != "lib.rs"));
    of_sdk
        .flat_map(|(path, text)| {
            without_example(text).map(move |line| format!("{path}:{line}: show how it is used"))
        })
        .collect()
}

/// The lines of public items whose documentation has no code.
fn without_example(text: &str) -> impl Iterator<Item = usize> {
    let mut is_shown = false;
    (1..).zip(text.lines().map(str::trim)).filter_map(move |(number, line)| {
        let item = line.strip_prefix("pub ").filter(|item| ITEMS.iter().any(|kind| item.starts_with(kind)));
        let lacks = !is_shown && item.is_some_and(|item| !item.starts_with("trait Sealed"));
        let continues = is_shown && item.is_none() && !line.is_empty();
        is_shown = continues
            || line.starts_with("/// ```")
            || line == "#[doc(hidden)]"
            || line.starts_with("#[deprecated");
        lacks.then_some(number)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_example_counts_for_the_next_item_alone() {
        let text = "/// ```\n/// a();\n/// ```\n#[must_use]\npub fn a() {}\n/// Words.\npub fn b() {}\n\npub(crate) fn c() {}\n";
        assert_eq!(without_example(text).collect::<Vec<_>>(), [7]);
    }
}
