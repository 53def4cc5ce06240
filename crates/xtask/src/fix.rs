//! `cargo xtask fix`: formats the sources and regenerates reference pages and expected outputs.
//!
//! Review the diff before committing it.

use anyhow::Result;

use crate::process::cargo;

/// Formats and regenerates what the tests of `crates` compare with, or of all crates if none is named.
pub(crate) fn run(crates: &[String]) -> Result<()> {
    cargo(&["fmt", "--all"]).succeed()?;
    crate::test::peers::handler_cargo("fmt").succeed()?;
    let tests = match crates {
        [] => crate::test::build::workspace("test"),
        _ => crates.iter().fold(cargo(&["test"]), |run, name| run.args(&["--package", name])),
    };
    let tests = tests.args(&["--quiet", "--tests"]);
    if crates.is_empty() || crates.iter().any(|name| name == "outlast-http-api") {
        // Other tests read the embedded OpenAPI documents, so these must be written and compiled in first.
        let derive = crate::test::build::workspace("test").args(&[
            "--quiet",
            "--tests",
            "the_embedded_document_is_fresh",
        ]);
        derive.env("UPDATE_DOCS", "1").succeed()?;
    }
    tests.env("UPDATE", "1").env("UPDATE_DOCS", "1").succeed()
}
