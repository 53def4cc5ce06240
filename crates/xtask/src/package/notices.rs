//! Collects the licence texts of the crates in the binary, and of the C libraries that they bundle.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::process::{cargo, program};

pub(super) const FILE: &str = "THIRD-PARTY-NOTICES";
const PREFIXES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];

/// Lists the crates, and then each distinct text with the crates that it applies to.
pub(crate) fn text() -> Result<String> {
    let tree =
        cargo(&["tree", "--locked", "--package=outlast", "--edges=normal", "--prefix=none"]).output()?;
    let host = program("rustc").args(&["--print=host-tuple"]).output()?;
    let metadata = cargo(&["metadata", "--locked", "--format-version=1", "--filter-platform", host.trim()]);
    let metadata: Value = serde_json::from_str(&metadata.output()?)?;
    let linked: BTreeSet<&str> = tree.lines().filter_map(|line| line.split(" (").next()).collect();
    let mut page =
        "Outlast contains the Rust standard library (MIT OR Apache-2.0) and these crates.\n\n".to_owned();
    let mut users: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for package in metadata["packages"].as_array().context("cargo lists no packages")? {
        let field = |key: &str| package[key].as_str().unwrap_or_default();
        let name = format!("{} v{}", field("name"), field("version"));
        if package["source"].is_null() || !linked.contains(name.as_str()) {
            continue;
        }
        page.push_str(&format!("{name} ({}) {}\n", field("license"), field("repository")));
        let texts = licence_texts(Path::new(field("manifest_path")).parent().context("find a crate")?)?;
        if texts.is_empty() {
            page.push_str(&format!("    It has no licence file. Authors: {}\n", package["authors"]));
        }
        for text in texts {
            users.entry(text).or_default().insert(name.clone());
        }
    }
    for (text, names) in users {
        page.push_str(&format!("\n==== {} ====\n\n{text}\n", Vec::from_iter(names).join(", ")));
    }
    Ok(page)
}

fn licence_texts(directory: &Path) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for entry in std::fs::read_dir(directory).with_context(|| format!("list {}", directory.display()))? {
        let entry = entry?;
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().to_uppercase());
        if path.is_dir() {
            texts.extend(licence_texts(&path)?);
        } else if PREFIXES.iter().any(|it| name.starts_with(it))
            && path.extension().is_none_or(|it| it != "rs")
        {
            texts.push(String::from_utf8_lossy(&std::fs::read(&path)?).trim().to_owned());
        }
    }
    Ok(texts)
}
