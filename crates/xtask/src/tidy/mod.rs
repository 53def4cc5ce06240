//! `cargo xtask tidy`: source rules that the compiler and Clippy do not check.
//!
//! Each rule is a function from the repository's contents to a list of findings.

mod code;
mod crates;
mod cycles;
mod dependencies;
mod examples;
mod headers;
mod invariants;
mod links;
mod marks;
pub(crate) mod sdk_api;
mod source;
mod tree;
mod words;

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};

use crate::process::cargo;
use crate::repository;

/// What the rules look at.
struct Repository {
    /// All files, relative to the root.
    files: Vec<String>,
    /// The text files among them.
    texts: BTreeMap<String, String>,
    /// What `cargo metadata` says of the workspace and all its dependencies.
    metadata: serde_json::Value,
}

impl Repository {
    fn read(files: Vec<String>) -> Result<Self> {
        let mut texts = BTreeMap::new();
        for path in &files {
            let bytes =
                std::fs::read(repository::root().join(path)).with_context(|| format!("read {path}"))?;
            if let Ok(text) = String::from_utf8(bytes) {
                texts.insert(path.clone(), text);
            }
        }
        Ok(Self { files, texts, metadata: serde_json::Value::Null })
    }

    fn load() -> Result<Self> {
        let platform = "x86_64-unknown-linux-gnu";
        let metadata =
            cargo(&["metadata", "--format-version=1", "--locked", "--filter-platform", platform]).output()?;
        Ok(Self {
            metadata: serde_json::from_str(&metadata).context("parse cargo's metadata")?,
            ..Self::read(repository::files()?)?
        })
    }

    /// The texts whose path ends so, in order.
    fn ending(&self, ending: &str) -> impl Iterator<Item = (&str, &str)> {
        self.texts
            .iter()
            .filter(move |(path, _)| path.ends_with(ending))
            .map(|(path, text)| (path.as_str(), text.as_str()))
    }

    /// Our own Rust sources.
    fn rust(&self) -> impl Iterator<Item = (&str, &str)> {
        self.ending(".rs")
    }

    #[cfg(test)]
    fn of(texts: &[(&str, &str)]) -> Self {
        let texts: BTreeMap<String, String> =
            texts.iter().map(|(path, text)| ((*path).into(), (*text).into())).collect();
        Self { files: texts.keys().cloned().collect(), texts, metadata: serde_json::Value::Null }
    }
}

/// A rule: its name, and the function that finds what breaks it.
type Rule = (&'static str, fn(&Repository) -> Vec<String>);

const RULES: &[Rule] = &[
    ("every Rust file has a module comment", headers::check),
    ("code uses the glossary's terms", words::check_synonyms),
    ("names are specific", words::check_names),
    ("no unfinished code, #[path], ignored test or sleeping test", code::check_left_behind),
    ("select! is biased", code::check_select),
    ("every warning and error has a code", code::check_codes),
    ("crate dependencies follow the table in tidy/crates.rs", crates::check_table),
    ("no import cycles between the top-level modules of the crates in tidy/cycles.rs", cycles::check),
    ("the engine depends on no runtime, randomness or storage", crates::check_engine),
    ("raft, redb and object_store have one owner each", crates::check_owners),
    ("every crate has a description and the workspace lints", crates::check_manifests),
    ("every direct dependency is documented", dependencies::check_reasons),
    ("packages come from crates.io and are not denied", dependencies::check_lock),
    ("licences are allowed and the package count is within its limit", dependencies::check_licences),
    ("documented invariants match their checks", invariants::check),
    ("coverage marks are used, and those in the fault matrix exist", marks::check_marks),
    ("seeded bugs are used, and the tests in the fault matrix exist", marks::check_seeded),
    ("every public SDK item has an example", examples::check),
    ("the SDK keeps its released API", sdk_api::check),
    ("every page has one title and no broken links", links::check),
    ("few root entries, no large files, no generated code", tree::check),
];

/// Checks every rule and prints what was found.
pub(crate) fn run() -> Result<()> {
    let (_, broken) = check()?;
    if broken > 0 {
        bail!("{broken} of {} rules broken", RULES.len())
    }
    Ok(())
}

/// Checks every rule, prints what was found, and says how many hold and how many do not.
pub(crate) fn check() -> Result<(u64, u64)> {
    let repository = Repository::load()?;
    let (mut held, mut broken) = (0, 0);
    for (name, rule) in RULES {
        let found = rule(&repository);
        if found.is_empty() {
            held += 1;
            continue;
        }
        broken += 1;
        println!("rule broken: {name}");
        found.iter().for_each(|line| println!("  {line}"));
    }
    println!("tidy: {held} rules hold, {broken} broken");
    Ok((held, broken))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The other rules need the whole checkout, and run in the `tidy` section.
    #[test]
    fn the_sdk_keeps_its_released_api() {
        let repository = Repository::read(repository::walk("crates/").unwrap()).unwrap();
        assert_eq!(sdk_api::check(&repository), [""; 0]);
    }
}
