//! The `clippy` section. `rustc.sh` lints while it compiles, and Cargo repeats the warnings of what is up to date.
//!
//! `cargo clippy --all-targets` finds the same, but reads every crate and dependency again.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::tally::Tally;
use super::tools::Tool;
use super::{build, peers};

pub(super) fn run(tally: &mut Tally) -> Result<()> {
    Tool::Clippy.find()?;
    tally.check("clippy of the programs", lint("build", build::PROGRAMS));
    tally.check("clippy of the unit tests", lint("test", &["--tests", "--no-run"]));
    let handler = peers::handler_cargo("clippy").args(&["--all-features", "--locked"]);
    tally.check("clippy of the Restate handler", handler.args(&["--", "-D", "warnings"]).succeed());
    Ok(())
}

fn lint(command: &str, targets: &[&str]) -> Result<()> {
    // Plain `cargo test` leaves executables that are up to date, but were not linted.
    for test in unlinted(&compile(command, targets)?)? {
        std::fs::remove_file(&test).with_context(|| format!("remove {test}"))?;
    }
    let messages = compile(command, targets)?;
    ensure!(unlinted(&messages)?.is_empty(), "another RUSTC_WRAPPER keeps Clippy from running; unset it");
    let warnings = warnings(&messages);
    warnings.iter().for_each(|it| println!("{it}"));
    ensure!(warnings.is_empty(), "{} warnings", warnings.len());
    Ok(())
}

fn compile(command: &str, targets: &[&str]) -> Result<Vec<Value>> {
    let output = build::workspace(command).args(targets).args(&["--message-format=json"]).output()?;
    Ok(output.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
}

/// The test executables that rustc alone has compiled. Clippy adds its variable to the list of their inputs.
fn unlinted(messages: &[Value]) -> Result<Vec<String>> {
    let (tests, mut unlinted) = (messages.iter().filter(|it| it["profile"]["test"] == true), Vec::new());
    for test in tests.filter_map(|it| it["executable"].as_str()) {
        let inputs = Path::new(test).with_extension("d");
        let inputs =
            std::fs::read_to_string(&inputs).with_context(|| format!("read {}", inputs.display()))?;
        unlinted.extend((!inputs.contains("env-dep:CLIPPY_ARGS")).then(|| test.to_owned()));
    }
    Ok(unlinted)
}

fn warnings(messages: &[Value]) -> Vec<&str> {
    let warnings = messages.iter().map(|it| &it["message"]).filter(|it| it["level"] == "warning");
    warnings.filter_map(|it| it["rendered"].as_str()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::repository::in_target;

    #[test]
    fn warnings_and_tests_that_clippy_has_not_seen_are_found() {
        let directory = in_target("tmp/clippy-section").unwrap();
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::write(directory.join("linted.d"), "linted: a.rs\n\n# env-dep:CLIPPY_ARGS\n").unwrap();
        std::fs::write(directory.join("plain.d"), "plain: a.rs\n").unwrap();
        let test = |name| json!({"profile": {"test": true}, "executable": directory.join(name)});
        let said = |level| json!({"message": {"level": level, "rendered": level}});
        let messages = [test("linted"), test("plain"), said("warning"), said("note")];

        assert_eq!(unlinted(&messages).unwrap(), [directory.join("plain").display().to_string()]);
        assert_eq!(warnings(&messages), ["warning"]);
    }
}
