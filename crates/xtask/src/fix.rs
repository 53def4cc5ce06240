//! `cargo xtask fix`: formats the sources and regenerates reference pages and expected outputs.
//!
//! Review the diff before committing it.

use anyhow::Result;

use crate::process::cargo;

/// Formats and regenerates what the tests of `crates` compare with, or of all crates if none is named.
pub(crate) fn run(crates: &[String]) -> Result<()> {
    cargo(&["fmt", "--all"]).succeed()?;
    crate::test::peers::handler_cargo("fmt").succeed()?;
    let mut chosen = Vec::new();
    for name in crates {
        chosen.extend(["--package", name]);
    }
    if chosen.is_empty() {
        chosen.push("--workspace");
    }
    cargo(&["test", "--quiet"]).args(&chosen).env("UPDATE", "1").env("UPDATE_DOCS", "1").succeed()
}
