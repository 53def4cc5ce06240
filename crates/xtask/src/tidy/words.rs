//! Checks identifiers, comments and messages under `crates/` for synonyms of glossary terms and for vague names.

use super::source::{Kind, find};
use super::{Repository, crates};

/// Banned words and their replacements.
const SYNONYMS: &[(&str, &str)] = &[
    ("workflow", "orchestration"),
    ("saga", "orchestration"),
    ("master", "leader"),
    ("primary", "leader"),
    ("journal", "log, or WAL"),
    ("shard", "partition"),
];

/// Exemptions: a path prefix, the word (`*` for any) and the reason.
const EXEMPT: &[(&str, &str, &str)] = &[
    ("crates/xtask/src/tidy/words.rs", "*", "names the words it bans"),
    ("crates/outlast-proto/proto/", "*", "the wire contract is not ours to word"),
    (
        "crates/outlast/tests/it/samples.rs",
        "saga",
        "names the sample, which has the name that people look for",
    ),
    ("crates/outlast-sdk/Cargo.toml", "saga", "names the sample, which has the name that people look for"),
    ("crates/xtask/src/test/javascript.rs", "saga", "names the sample"),
    ("crates/outlast/tests/sdk/", "*", "programs for the published SDKs speak those SDKs' words"),
    ("crates/ingress/src/grpc/workers/dapr/", "workflow", "Dapr's term, in its dialect"),
    ("crates/engine/src/partition/apply/rewind/causes.rs", "workflow", "quotes an SDK's error"),
    ("crates/ingress/src/grpc/workers/replay_check.rs", "workflow", "quotes an SDK's error"),
    ("crates/ingress/src/grpc/service.rs", "workflow", "Dapr's method names"),
    ("crates/runtime/src/observe/codes/request.rs", "workflow", "an error for Dapr's users"),
    ("crates/outlast/examples/bench/python/temporal.py", "workflow", "Temporal's API"),
    ("crates/outlast/examples/bench/compare/temporal.rs", "journal", "a SQLite pragma"),
    ("crates/http-api/src/leases/tests.rs", "primary", "Azure's makeprimary"),
    ("crates/ingress/src/grpc/", "primary", "Azure's makeprimary"),
    ("crates/server/src/access_tests/app_lease.rs", "primary", "Azure's makeprimary"),
    ("crates/server/src/suites/access_page.rs", "primary", "Azure's makeprimary"),
    ("crates/outlast/tests/stores/", "*", "names of third-party packages"),
];

/// Former type names, and the standard terms that replaced them.
const RETIRED_NAMES: &[(&str, &str)] = &[
    ("Agreed", "cluster version"),
    ("Carrier", "transport"),
    ("Charter", "cluster settings"),
    ("Courier", "webhook sender"),
    ("Dozing", "idle mode"),
    ("Moment", "stored timestamp"),
    ("NodeLog", "WAL"),
    ("Outlook", "fault tolerance"),
    ("Porter", "authenticator"),
    ("Pulse", "progress counter"),
    ("Seat", "replica handle"),
    ("Tray", "runner handle"),
    ("Whose", "worker filter"),
];

const EMPTY_NAMES: &[&str] = &["manager", "helper", "helpers", "util", "utils", "common", "base", "impl"];

pub(super) fn check_synonyms(repository: &Repository) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in repository.texts.iter().filter(|(path, _)| path.starts_with("crates/")) {
        let lowercase = text.to_lowercase();
        for (word, instead) in
            SYNONYMS.iter().filter(|(word, _)| lowercase.contains(word) && !exempt(path, word))
        {
            for (number, _) in (1..).zip(text.lines()).filter(|(_, line)| uses(line, word)) {
                found.push(format!("{path}:{number}: `{word}`: use {instead}"));
            }
        }
    }
    found
}

pub(super) fn check_names(repository: &Repository) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in repository.rust().filter(|(path, _)| !exempt(path, "*")) {
        let stem = crates::file_name(path).trim_end_matches(".rs");
        if EMPTY_NAMES.contains(&stem) {
            found.push(format!("{path}: a file's name says what is in it"));
        }
        let mut before = "";
        for name in identifiers(text) {
            let defines = matches!(before, "struct" | "enum" | "trait" | "type" | "mod");
            if defines
                && words(name).any(|word| EMPTY_NAMES.contains(&word.as_str()))
                && !find(text, &format!("{before} {name}"), Kind::Code).is_empty()
            {
                found.push(format!("{path}: `{name}`: name it after what it does"));
            }
            if defines && let Some((_, term)) = RETIRED_NAMES.iter().find(|(retired, _)| *retired == name) {
                found.push(format!("{path}: `{name}`: the standard term is {term}"));
            }
            before = name;
        }
    }
    found
}

fn exempt(path: &str, word: &str) -> bool {
    EXEMPT
        .iter()
        .any(|(prefix, exempted, _)| path.starts_with(prefix) && (*exempted == "*" || *exempted == word))
}

/// Whether the line uses the word, alone or within a name, in the singular or the plural.
fn uses(line: &str, word: &str) -> bool {
    identifiers(line).flat_map(words).any(|used| used == word || used.strip_suffix('s') == Some(word))
}

fn identifiers(line: &str) -> impl Iterator<Item = &str> {
    line.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|name| !name.is_empty())
}

/// The words of `snake_case`, `CamelCase` and `SHOUTING` names, in lower case.
fn words(name: &str) -> impl Iterator<Item = String> {
    let mut words: Vec<String> = Vec::new();
    let mut before = '_';
    for character in name.chars() {
        let begins = character.is_uppercase() && !before.is_uppercase();
        if character == '_' {
            words.push(String::new());
        } else {
            if begins || words.is_empty() {
                words.push(String::new());
            }
            let word = words.last_mut().expect("one was pushed just above");
            word.extend(character.to_lowercase());
        }
        before = character;
    }
    words.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn synonyms(path: &str, text: &str) -> usize {
        check_synonyms(&Repository::of(&[(path, text)])).len()
    }

    fn names(path: &str, text: &str) -> usize {
        check_names(&Repository::of(&[(path, text)])).len()
    }

    #[test]
    fn a_banned_word_is_found_in_names_and_prose() {
        for text in [
            "// the workflow",
            "struct JournalReader;",
            "let shard_count = 1;",
            "const MASTER: u8 = 1;",
            "\"sagas\"",
        ] {
            assert_eq!(synonyms("crates/a/src/lib.rs", text), 1, "{text}");
        }
    }

    #[test]
    fn a_word_within_a_word_is_another_word() {
        assert_eq!(synonyms("crates/a/src/lib.rs", "// walk the mastery of disjoint sharding"), 0);
    }

    #[test]
    fn an_exempt_place_may_use_it() {
        assert_eq!(synonyms("crates/outlast-proto/proto/a.proto", "// workflow"), 0);
        assert_eq!(synonyms("docs/comparison.md", "workflow"), 0);
    }

    #[test]
    fn standard_raft_terms_are_allowed() {
        assert_eq!(synonyms("crates/a/src/lib.rs", "// the WAL in a new term"), 0);
    }

    #[test]
    fn a_name_that_says_nothing_is_found() {
        assert_eq!(names("a/lib.rs", "struct LogManager; mod utils; enum BaseKind {}"), 3);
        assert_eq!(names("a/helpers.rs", ""), 1);
        assert_eq!(names("a/lib.rs", "struct Courier;"), 1);
        assert_eq!(names("a/lib.rs", "impl Database { fn manage_common() {} }"), 0);
    }
}
